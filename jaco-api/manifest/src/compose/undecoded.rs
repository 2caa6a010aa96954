//! Tables of mappings that are never decoded, because their parent key is ignored or refused.
//!
//! Only the documentation and explanations use them. Keys below an ignored key are not checked.

use crate::fields::{Schema, Supported, ignored, rejected};

/// The reason why `build` has no effect.
pub(super) const BUILD: &str = "images are built only on request, as with `jaco apply --build`";
/// The reason why `develop` has no effect.
pub(super) const DEVELOP: &str = "it is for local development";
/// The reason why `credential_spec` is refused.
pub(super) const WINDOWS: &str = "it exists on Windows only";
/// The reason why `provider` is refused.
pub(super) const PROVIDER: &str = "would run a program on the client";
/// The alternative to `provider`.
pub(super) const NO_PROVIDER: &str = "run it as a service with an `image`";
/// The reason why `models` are refused.
pub(super) const MODELS: &str = "are not supported: they are run by Docker Desktop";
/// The alternative to `models`.
pub(super) const NO_MODELS: &str = "run a model server as a service, and name it in `environment`";

static BUILDS: Schema<()> = Schema {
    what: "`build`",
    at: &["services.*.build"],
    extensions: true,
    attributes: &[
        ignored("context", "Directory or repository with the sources of the image.", BUILD),
        ignored("dockerfile", "Path of the Dockerfile.", BUILD),
        ignored("dockerfile_inline", "The Dockerfile itself.", BUILD),
        ignored("target", "Stage of the Dockerfile that is built.", BUILD),
        ignored("args", "Arguments of the build.", BUILD),
        ignored("additional_contexts", "Additional named contexts.", BUILD),
        ignored("cache_from", "Sources of cached layers.", BUILD),
        ignored("cache_to", "Targets for cached layers.", BUILD),
        ignored("no_cache", "Builds without cached layers.", BUILD),
        ignored("pull", "Always pulls base images.", BUILD),
        ignored("platforms", "Platforms of the image.", BUILD),
        ignored("tags", "Additional tags for the image.", BUILD),
        ignored("labels", "Labels of the image.", BUILD),
        ignored("network", "Network of the build's commands.", BUILD),
        ignored("extra_hosts", "Additional hostnames for the build.", BUILD),
        ignored("isolation", "Isolation of the build.", BUILD),
        ignored("privileged", "Builds with full root privileges on the host.", BUILD),
        ignored("entitlements", "Extra privileges for the build.", BUILD),
        ignored("secrets", "Secrets for the build.", BUILD),
        ignored("ssh", "SSH keys for the build.", BUILD),
        ignored("shm_size", "Size of `/dev/shm` in the build.", BUILD),
        ignored("ulimits", "Limits of the build's processes.", BUILD),
        ignored("provenance", "Provenance attestation of the image.", BUILD),
        ignored("sbom", "Software bill of materials of the image.", BUILD),
    ],
};

static BUILD_SECRET: Schema<()> = Schema {
    what: "a secret of `build`",
    at: &["services.*.build.secrets"],
    extensions: true,
    attributes: &[
        ignored("source", "Key of the secret at the top level.", BUILD),
        ignored("target", "Name in the build.", BUILD),
        ignored("uid", "Owner of the file.", BUILD),
        ignored("gid", "Group of the file.", BUILD),
        ignored("mode", "Mode of the file.", BUILD),
    ],
};

static BUILD_LIMIT: Schema<()> = Schema {
    what: "a limit of `build`",
    at: &["services.*.build.ulimits.*"],
    extensions: true,
    attributes: &[ignored("soft", "Soft limit.", BUILD), ignored("hard", "Hard limit.", BUILD)],
};

static DEVELOPS: Schema<()> = Schema {
    what: "`develop`",
    at: &["services.*.develop"],
    extensions: true,
    attributes: &[ignored("watch", "Files to watch for changes.", DEVELOP)],
};

static WATCH: Schema<()> = Schema {
    what: "a watch of `develop`",
    at: &["services.*.develop.watch"],
    extensions: true,
    attributes: &[
        ignored("path", "Watched path.", DEVELOP),
        ignored("action", "Action to take on a change.", DEVELOP),
        ignored("target", "Target path in the container.", DEVELOP),
        ignored("include", "Patterns of files to include.", DEVELOP),
        ignored("ignore", "Patterns of files to ignore.", DEVELOP),
        ignored("initial_sync", "Copies all files at the start.", DEVELOP),
        ignored("exec", "Command that runs after a change.", DEVELOP),
    ],
};

static WATCH_COMMAND: Schema<()> = Schema {
    what: "the command of a watch",
    at: &["services.*.develop.watch.exec"],
    extensions: true,
    attributes: &[
        ignored("command", "Command.", DEVELOP),
        ignored("user", "User that runs the command.", DEVELOP),
        ignored("privileged", "Runs the command with full root privileges on the host.", DEVELOP),
        ignored("working_dir", "Working directory.", DEVELOP),
        ignored("environment", "Additional variables.", DEVELOP),
    ],
};

static CREDENTIALS: Schema<()> = Schema {
    what: "`credential_spec`",
    at: &["services.*.credential_spec"],
    extensions: true,
    attributes: &[
        ignored("config", "The credentials, from a config.", WINDOWS),
        ignored("file", "The credentials, from a file.", WINDOWS),
        ignored("registry", "The credentials, from Windows.", WINDOWS),
    ],
};

static PROVIDERS: Schema<()> = Schema {
    what: "`provider`",
    at: &["services.*.provider"],
    extensions: true,
    attributes: &[
        rejected("type", "The tool to run.", PROVIDER, NO_PROVIDER),
        rejected("options", "Options for the tool.", PROVIDER, NO_PROVIDER),
    ],
};

static MODEL_OF_SERVICE: Schema<()> = Schema {
    what: "a model of a service",
    at: &["services.*.models.*"],
    extensions: true,
    attributes: &[
        rejected("endpoint_var", "Variable with the address.", MODELS, NO_MODELS),
        rejected("model_var", "Variable with the name of the model.", MODELS, NO_MODELS),
    ],
};

static MODEL: Schema<()> = Schema {
    what: "a model",
    at: &["models.*"],
    extensions: true,
    attributes: &[
        rejected("name", "Name of the model.", MODELS, NO_MODELS),
        rejected("model", "Image of the model.", MODELS, NO_MODELS),
        rejected("context_size", "Context size in tokens.", MODELS, NO_MODELS),
        rejected("runtime_flags", "Flags for the inference engine.", MODELS, NO_MODELS),
    ],
};

/// Lists every key of these mappings.
pub(super) fn describe() -> Vec<Supported> {
    let all = [
        &CREDENTIALS,
        &PROVIDERS,
        &MODEL_OF_SERVICE,
        &MODEL,
        &BUILDS,
        &BUILD_SECRET,
        &BUILD_LIMIT,
        &DEVELOPS,
        &WATCH,
        &WATCH_COMMAND,
    ];
    all.into_iter().flat_map(Schema::describe).collect()
}
