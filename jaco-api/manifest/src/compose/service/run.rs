//! The attributes of a service for its image, command, environment, lifecycle and mounts.

use super::{ServiceDraft, sorted};
use crate::{
    compose::{
        depends, files, health, hooks, image, mounts, restart,
        scheduler_labels::{LabelPlace, is_scheduler_label},
        tmpfs,
        toplevel::texts,
        undecoded::{BUILD, DEVELOP},
        unresolved,
    },
    fields::{Attribute, accepted, ignored},
    report::{ProblemList, cut},
    values,
    yaml::YamlNode,
};
use jaco_model::{
    error::ErrorCode,
    model::{FileKind, Span},
};

/// Attributes for the program, its lifecycle and its mounts.
pub(super) const RUN: &[Attribute<ServiceDraft>] = &[
    accepted(
        "image",
        "Image: `[registry/]name[:tag][@digest]`. Required unless `jaco apply --build` builds it.",
        image::image,
    ),
    accepted(
        "pull_policy",
        "When to pull the image: `missing` (default, also `if_not_present`), `always`, `never`, \
         or by age, checked for each new container: `daily`, `weekly`, `every_12h`, `refresh`.",
        image::pull_policy,
    ),
    accepted(
        "pull_refresh_after",
        "Maximum age of the image with `pull_policy: refresh`, such as `12h`.",
        image::pull_refresh_after,
    ),
    accepted(
        "platform",
        "Platform of the image, such as `linux/arm64`. \
         The service runs only on nodes of this platform.",
        |s, n, r| s.spec.platform = image::platform(n, r),
    ),
    accepted(
        "command",
        "Overrides the image's command: a list, or a string that is split as in a shell.",
        |s, n, r| s.spec.command = values::command(n, r),
    ),
    accepted(
        "entrypoint",
        "Overrides the image's entrypoint: a list, or a string that is split as in a shell.",
        |s, n, r| s.spec.entrypoint = values::command(n, r),
    ),
    accepted(
        "environment",
        "Environment variables: a mapping or a list of `KEY=value`. \
         A key without a value takes the value of `${KEY}`.",
        environment,
    ),
    accepted(
        "env_file",
        "Files with variables, which the client adds to `environment`: a path, a list, \
         or `{path, required, format}`.",
        |_, n, r| {
            let message = "the document still carries `env_file`, which only the client can read";
            r.coded(ErrorCode::EnvFileUnresolved, n.mark, message, None);
        },
    ),
    accepted(
        "extends",
        "Inherits the attributes of another service: its name, or `{service, file}`. \
         Read by the client.",
        |_, n, r| unresolved(n, r),
    ),
    accepted(
        "label_file",
        "Files with labels, which the client adds to `labels`: a path, or a list.",
        |_, n, r| unresolved(n, r),
    ),
    accepted(
        "secrets",
        "Secrets to mount as in-memory files: names from the top-level `secrets`, \
         or the long form.",
        |s, n, r| files::uses(&mut s.files, FileKind::Secret, n, r),
    ),
    accepted(
        "configs",
        "Configs to mount as in-memory files: names from the top-level `configs`, \
         or the long form.",
        |s, n, r| files::uses(&mut s.files, FileKind::Config, n, r),
    ),
    accepted(
        "user",
        "User that the container runs as: `user` or `user:group`, by name or ID.",
        |s, n, r| s.spec.user = values::some_text(n, r),
    ),
    accepted("group_add", "Supplementary groups of the user.", |s, n, r| {
        s.spec.group_add = sorted(n, r)
    }),
    accepted("working_dir", "Working directory of the command.", |s, n, r| {
        s.spec.working_dir = values::some_text(n, r)
    }),
    accepted(
        "labels",
        "Container labels: a mapping or a list of `key=value`. \
         Some labels that begin with `jaco.io/` configure JACO.",
        |s, n, r| {
            s.spec.labels = texts(n, r);
            s.spec.labels.retain(|label, _| !is_scheduler_label(label));
            s.deploy.scheduler_labels.read(n, LabelPlace::Container, r);
        },
    ),
    accepted(
        "annotations",
        "Annotations for the OCI runtime: a mapping or a list. Needs Docker 24.",
        |s, n, r| s.spec.annotations = texts(n, r),
    ),
    accepted(
        "profiles",
        "Profiles of the service. It runs only if `COMPOSE_PROFILES` activates one of them, \
         or if `services` or `routes` in jaco.yaml name the service.",
        |s, n, r| {
            s.profiles = values::string_list(n, r).unwrap_or_default();
        },
    ),
    accepted(
        "init",
        "`true` runs an init process that forwards signals and reaps zombies.",
        |s, n, r| s.spec.init = values::boolean(n, r),
    ),
    accepted("tty", "`true` allocates a terminal.", |s, n, r| {
        s.spec.tty = values::boolean(n, r).unwrap_or_default()
    }),
    accepted("stdin_open", "`true` keeps standard input open.", |s, n, r| {
        s.spec.stdin_open = values::boolean(n, r).unwrap_or_default();
    }),
    accepted(
        "stop_signal",
        "Signal that stops the container, such as `SIGINT`; default: the image's stop signal, \
         or `SIGTERM`.",
        |s, n, r| s.spec.stop_signal = values::some_text(n, r),
    ),
    accepted(
        "stop_grace_period",
        "Time between the stop signal and `SIGKILL`, such as `1m30s`; default 10s.",
        |s, n, r| {
            // Omitting the default value keeps the digest the same as without the attribute.
            s.spec.stop_grace_period = values::duration(n, r).filter(|g| *g != Span::secs(10));
        },
    ),
    accepted(
        "post_start",
        "Commands that run in the container after each start, in order. The replica is `running` \
         when all have succeeded; a failure stops it and counts as a failed start.",
        hooks::post_start,
    ),
    accepted(
        "pre_stop",
        "Commands that run in the container before the stop signal, in order, \
         within `stop_grace_period`. A failure is reported and, unlike in Compose, \
         does not cancel the stop.",
        hooks::pre_stop,
    ),
    accepted(
        "healthcheck",
        "Health check for the replicas; overrides the image's health check.",
        |s, n, r| s.spec.healthcheck = health::decode(n, r),
    ),
    accepted(
        "depends_on",
        "Services that must start first: names, or names with a condition.",
        |s, n, r| s.depends_on = depends::decode(n, r),
    ),
    accepted(
        "links",
        "Aliases for other services: `service:alias`. Linked services start first, \
         as with `depends_on`.",
        |s, n, r| s.links = depends::links(n, r),
    ),
    accepted(
        "container_name",
        "Network alias of the service. It does not set the name of the containers.",
        |s, n, r| s.container_name = values::some_text(n, r),
    ),
    ignored("build", "How the image is built.", BUILD),
    accepted(
        "restart",
        "Restart policy: `no`, `on-failure[:retries]`, `always` or `unless-stopped`. Default: \
         `always` for a service with a route, port or health check, otherwise `on-failure`.",
        |s, n, r| s.restart = restart::decode(n, r),
    ),
    ignored("develop", "Actions to take when source files change.", DEVELOP),
    ignored(
        "attach",
        "`false` hides the service's output in `docker compose up`.",
        "`jaco logs` shows the output",
    ),
    // Storage.
    accepted(
        "volumes",
        "Mounts: `[source:]target[:options]`, or the long form. \
         A service with a volume or host path stays on its node.",
        mounts::decode,
    ),
    accepted(
        "tmpfs",
        "In-memory file systems: `/path` or `/path:size=64m,mode=1777,uid=1000`, \
         or a list of them.",
        tmpfs::decode,
    ),
    accepted("read_only", "`true` makes the root file system read-only.", |s, n, r| {
        s.spec.read_only = values::boolean(n, r).unwrap_or_default()
    }),
    accepted("shm_size", "Size of `/dev/shm`, such as `64m`.", |s, n, r| {
        s.spec.shm_size_bytes = values::bytes(n, r).unwrap_or_default();
    }),
];

fn environment(draft: &mut ServiceDraft, node: &YamlNode, report: &mut ProblemList<'_>) {
    let Some(pairs) = values::pairs(node, report) else { return };
    for name in pairs.keys() {
        if name.is_empty() || name.contains('=') {
            let message = format!("`{}` is not a valid variable name", cut(name));
            report.error(node.mark, message);
        }
    }
    draft.spec.environment = pairs;
}
