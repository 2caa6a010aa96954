//! The options of a repository together with its decrypted secrets.

use std::collections::BTreeMap;

use globset::{GlobBuilder, GlobSet, GlobSetBuilder};
use jaco_git::{ForgeApi, GitRemote, GitUrl, RemoteBranches};
use jaco_model::{
    error::{ApiError, ErrorCode, ErrorSubcode},
    model::{Digest, Forge, units},
};
use jaco_state::{
    command::RepoChange,
    seal::{self, Keyring},
    state::{RepoSettings, StoredRepo},
};
use serde::{Deserialize, Serialize};
use zeroize::Zeroizing;

const DEFAULT_MAX_BYTES: u64 = 256 << 20;
const MAX_LISTED_BRANCHES: usize = 5;

/// The options that are stored encrypted. An empty value is not set.
#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct RepoSecrets {
    pub(crate) token: String,
    pub(crate) private_key: String,
    pub(crate) sops_key: String,
    pub(crate) webhook_secret: String,
    /// Keeps the digests in the state from confirming a guessed password.
    pub(crate) digest_key: String,
    pub(crate) variables: BTreeMap<String, String>,
    pub(crate) preview_variables: BTreeMap<String, String>,
}

/// All options of a repository.
#[derive(Clone, Default)]
pub(crate) struct RepoConfig {
    pub(crate) settings: RepoSettings,
    pub(crate) secrets: RepoSecrets,
}

pub(super) fn invalid(message: impl ToString) -> ApiError {
    ApiError::new(ErrorCode::ValidationFailed, message.to_string())
}

/// Returns the error for a repository that cannot be read.
pub(crate) fn unreadable(reason: impl ToString) -> ApiError {
    ApiError::from_subcode(ErrorSubcode::RepoUnreadable, reason.to_string())
}

/// Compiles globs in which only `**` matches a slash.
pub(crate) fn compile_globs(globs: &[String]) -> Result<GlobSet, ApiError> {
    let mut set = GlobSetBuilder::new();
    for glob in globs {
        set.add(GlobBuilder::new(glob).literal_separator(true).build().map_err(invalid)?);
    }
    set.build().map_err(invalid)
}

impl RepoConfig {
    pub(crate) fn open(keyring: &Keyring, repo: &StoredRepo) -> Result<Self, ApiError> {
        let failed = || ApiError::new(ErrorCode::Internal, "the credentials cannot be decrypted");
        let plain = keyring.open(seal::REPO, &repo.secrets).map_err(|_| failed())?;
        let secrets = jaco_model::json::decode_stored(&plain).map_err(|_| failed())?;
        Ok(Self { settings: repo.settings.clone(), secrets })
    }

    /// Returns the change that stores it in place of the options with an epoch.
    pub(crate) fn seal(self, keyring: &Keyring, replaces: Option<u64>) -> RepoChange {
        let plain = Zeroizing::new(serde_json::to_vec(&self.secrets).expect("it has only strings"));
        let secrets = keyring.seal(seal::REPO, &plain);
        RepoChange::Configure { replaces, settings: Box::new(self.settings), secrets }
    }

    pub(crate) fn url(&self) -> Result<GitUrl, ApiError> {
        Ok(GitUrl::parse(&self.settings.url).map_err(invalid)?.0)
    }

    pub(super) fn forge_url(&self) -> Result<Option<GitUrl>, ApiError> {
        match self.settings.forge_url.as_str() {
            "" => Ok(None),
            text => Ok(Some(GitUrl::parse(text).map_err(invalid)?.0)),
        }
    }

    pub(crate) fn remote(&self) -> Result<GitRemote, ApiError> {
        let Self { settings, secrets } = self;
        Ok(GitRemote {
            url: self.url()?,
            username: settings.username.clone(),
            token: secrets.token.clone(),
            ca_pem: settings.ca_pem.clone(),
            private_key: secrets.private_key.clone(),
            host_key: settings.host_key.clone().unwrap_or_default(),
            max_bytes: if settings.max_bytes == 0 { DEFAULT_MAX_BYTES } else { settings.max_bytes },
        })
    }

    pub(crate) fn forge_api(&self) -> Result<ForgeApi, ApiError> {
        Ok(ForgeApi::new(self.settings.forge, self.forge_url()?.as_ref(), &self.remote()?))
    }

    /// Returns a digest that can be stored unencrypted.
    pub(crate) fn digest(&self, value: &impl Serialize) -> Digest {
        let keyed = serde_json::to_vec(&(&self.secrets.digest_key, value));
        Digest::of(&Zeroizing::new(keyed.expect("all keys are strings")))
    }

    /// Returns the followed branch.
    pub(crate) fn choose_branch(&self, branches: &RemoteBranches) -> Result<String, ApiError> {
        let wanted = match self.settings.branch.as_str() {
            "" => branches.default.as_deref().unwrap_or("main"),
            named => named,
        };
        if branches.heads.contains_key(wanted) {
            return Ok(wanted.to_owned());
        }
        if branches.heads.is_empty() {
            return Err(unreadable("the repository is empty; push a commit"));
        }
        let known = units::join(branches.heads.keys().take(MAX_LISTED_BRANCHES));
        Err(unreadable(format!("there is no branch {wanted}; `--branch` selects another: {known}")))
    }

    /// Describes the options that are set, by their names in the CLI.
    pub(crate) fn describe(&self) -> BTreeMap<String, String> {
        let Self { settings, secrets } = self;
        let show_if =
            |is_set: bool, text: &str| if is_set { text.to_owned() } else { String::new() };
        let all = [
            ("path", units::join(&settings.paths)),
            ("env-file", units::join(secrets.variables.keys())),
            ("username", settings.username.clone()),
            ("token-file", show_if(!secrets.token.is_empty(), "set")),
            ("ca-file", show_if(!settings.ca_pem.is_empty(), "set")),
            ("insecure", show_if(settings.insecure, "true")),
            ("max-size", show_if(settings.max_bytes > 0, &units::bytes(settings.max_bytes))),
            ("deployments", units::join(&settings.deployments)),
            ("allow-privileged", show_if(settings.allow_privileged, "true")),
            ("allow-builds", show_if(settings.allow_builds, "true")),
            ("previews", units::join(&settings.previews)),
            ("preview-path", units::join(&settings.preview_paths)),
            ("preview-env-file", units::join(secrets.preview_variables.keys())),
            ("preview-data", show_if(settings.preview_data, "true")),
            ("preview-secrets", show_if(settings.preview_secrets, "true")),
            ("forge", show_if(settings.forge != Forge::None, settings.forge.as_str())),
            ("forge-url", settings.forge_url.clone()),
            ("sops-key-file", show_if(!secrets.sops_key.is_empty(), "set")),
        ];
        let set = all.into_iter().filter(|(_, value)| !value.is_empty());
        set.map(|(name, value)| (name.to_owned(), value)).collect()
    }

    /// Returns the test for the directories of a preview's branch, or of the followed branch.
    pub(crate) fn compile_paths(
        &self,
        is_preview: bool,
    ) -> Result<impl Fn(&str) -> bool, ApiError> {
        let settings = &self.settings;
        let has_own_paths = is_preview && !settings.preview_paths.is_empty();
        let globs = if has_own_paths { &settings.preview_paths } else { &settings.paths };
        let matcher = compile_globs(globs)?;

        // As in a shell, `*` does not match the directory itself.
        let includes_root =
            globs.is_empty() || globs.iter().any(|glob| glob == "." || glob == "**");
        Ok(move |path: &str| if path == "." { includes_root } else { matcher.is_match(path) })
    }
}
