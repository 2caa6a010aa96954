//! Decodes `volumes` of `jaco.yaml`, and attaches its options to the services that mount the
//! volumes.

mod application;
mod protection;

use std::collections::BTreeSet;

use jaco_model::model::{
    BackupPolicy, CopyConsistency, CopyHookPoint, CopyPolicy, DeploymentDefinition, Hook, Mode,
    MountSource, ServiceName, Span, StorageName, match_path_suffix, network_address, path_below,
};

use super::{
    compose,
    fields::{Schema, Supported, accepted},
    report::{Mark, ProblemList, cut},
    suggest, values,
    yaml::{Value, YamlNode},
};

pub(super) use application::{decode_default, spread_failover};

/// Limit of the entries, each of which is compared with every volume.
const MAX_VOLUMES: usize = 2000;
const MIN_INTERVAL: Span = Span::secs(1);
const MAX_PAUSE: Span = Span::secs(3600);
/// Runs the script in `$0`, and fails if any part of a pipeline does. Otherwise, `pg_dump | gzip`
/// would succeed without a database. Debian's `sh` lacks that option.
const RUN_PIPELINE: &str = concat!(
    r#"(set -o pipefail) 2>/dev/null || exec bash -eo pipefail -c "$0"; "#,
    r#"set -eo pipefail; eval "$0""#
);

/// The entry of a volume in `jaco.yaml`.
#[derive(Default)]
pub(super) struct CopyDraft {
    key: String,
    mark: Mark,
    policy: CopyPolicy,
    hooks: Vec<CopyHookDraft>,
    /// True if the entry says whether the volume fails over, so that the deployment's `failover`
    /// does not apply.
    decides_failover: bool,
}

/// The purpose of a command in a volume's writer.
#[derive(Clone, Copy, Default, PartialEq)]
enum HookRole {
    Copy(CopyHookPoint),
    #[default]
    Dump,
    Load,
}

#[derive(Default)]
struct CopyHookDraft {
    role: HookRole,
    mark: Mark,
    service: Option<String>,
    hook: Hook,
}

static VOLUME: Schema<CopyDraft> = Schema {
    what: "a volume of jaco.yaml",
    at: &["volumes.*"],
    extensions: false,
    attributes: &[
        accepted(
            "copy",
            "Keeps a standing copy on another node, and updates it at this interval, such as `5m`; \
             default `off`.",
            |d, n, r| {
                if values::text(n, r)
                    .is_some_and(|text| !matches!(&*text.to_lowercase(), "off" | "false"))
                {
                    d.policy.interval = values::duration(n, r);
                }
                if d.policy.interval.is_some_and(|interval| interval < MIN_INTERVAL) {
                    r.error(n.mark, format!("`copy` must be at least {MIN_INTERVAL}, or `off`"));
                }
            },
        ),
        accepted(
            "consistency",
            "Treatment of the volume's writers during the last pass of a copy, backup, \
             export or clone: `pause` (default), `stop` or `live`.",
            |d, n, r| {
                let words = [CopyConsistency::Pause, CopyConsistency::Stop, CopyConsistency::Live]
                    .map(|mode| (mode.as_str(), mode));
                d.policy.consistency = values::one_of(n, &words, r).unwrap_or_default();
            },
        ),
        accepted(
            "max_pause",
            "Longest pause; default `5s`. A copy that needs more time fails.",
            |d, n, r| {
                d.policy.max_pause = values::duration(n, r);
                if d.policy.max_pause.is_some_and(|pause| pause == Span(0) || pause > MAX_PAUSE) {
                    r.error(
                        n.mark,
                        format!("`max_pause` must be more than 0 and at most {MAX_PAUSE}"),
                    );
                }
            },
        ),
        accepted(
            "before",
            "Command that runs in the volume's writer before the last pass, \
             or `{command, service, user}`.",
            |d, n, r| d.hooks.push(decode_hook(HookRole::Copy(CopyHookPoint::Before), n, r)),
        ),
        accepted(
            "after",
            "Like `before`, but runs after the last pass, even if the copy has failed.",
            |d, n, r| d.hooks.push(decode_hook(HookRole::Copy(CopyHookPoint::After), n, r)),
        ),
        accepted(
            "backup",
            "Backs the volume up: a cron expression in UTC, \
             `{schedule, timezone, keep, dump, load}`, or `off`.",
            protection::decode_backup,
        ),
        accepted(
            "failover",
            "Starts the volume's services on the standing copy when their node is lost: \
             `{after, max_loss}`, `on` or `off` (default).",
            protection::decode_failover,
        ),
        accepted(
            "disposable",
            "`true` marks a cache. It is neither copied nor backed up, and its services start \
             empty on another node when theirs is lost or drained.",
            |d, n, r| d.policy.is_disposable = values::boolean(n, r) == Some(true),
        ),
        accepted("safety_point", "`false` leaves the volume out of safety points.", |d, n, r| {
            d.policy.skips_safety_points = values::boolean(n, r) == Some(false);
        }),
    ],
};

static HOOK: Schema<CopyHookDraft> = Schema {
    what: "a hook of a volume",
    at: &["volumes.*.before", "volumes.*.after", "volumes.*.backup.dump", "volumes.*.backup.load"],
    extensions: false,
    attributes: &[
        accepted(
            "command",
            "A list, or a string. One with pipes, redirections or variables runs in `sh`. \
             Required.",
            |d, n, r| d.hook.command = decode_command(n, r),
        ),
        accepted(
            "service",
            "Service in which it runs. Required if several services write to the volume.",
            |d, n, r| d.service = values::some_text(n, r),
        ),
        accepted("user", "User that runs it; default: the container's user.", |d, n, r| {
            d.hook.user = values::some_text(n, r)
        }),
    ],
};

pub(super) fn describe() -> impl Iterator<Item = Supported> {
    VOLUME.describe().chain(HOOK.describe()).chain(protection::describe())
}

pub(super) fn decode(node: &YamlNode, report: &mut ProblemList<'_>) -> Option<Vec<CopyDraft>> {
    let Value::Map(entries) = &node.value else {
        return values::wrong(node, "a mapping such as `data: {copy: 5m}`", report);
    };
    if entries.len() > MAX_VOLUMES {
        report.error(node.mark, format!("`volumes` has more than {MAX_VOLUMES} entries"));
        return None;
    }
    let mut keys = BTreeSet::new();
    let drafts = entries.iter().map(|entry| {
        let mut draft =
            CopyDraft { key: entry.key.clone(), mark: entry.mark, ..CopyDraft::default() };
        report.within(&entry.key, |report| {
            if !keys.insert(entry.key.trim_end_matches('/')) {
                report.error(entry.mark, format!("`{}` is listed twice", cut(&entry.key)));
            }
            VOLUME.decode(&entry.value, &mut draft, report);
            warn_about_unused_pause(&draft, &entry.value, report);
            let lacks_copy = VOLUME.lacks(&entry.value, "copy");
            draft.decides_failover |= !lacks_copy && draft.policy.interval.is_none();
            protection::check_failover(&mut draft, lacks_copy, report);
            protection::check_disposable(&mut draft, report);
        });
        draft
    });
    Some(drafts.collect())
}

fn warn_about_unused_pause(draft: &CopyDraft, node: &YamlNode, report: &mut ProblemList<'_>) {
    let CopyPolicy { consistency, max_pause, .. } = draft.policy;
    if let Some(written) = max_pause.and(node.get("max_pause"))
        && consistency != CopyConsistency::Pause
    {
        let message =
            format!("`max_pause` has no effect with `consistency: {}`", consistency.as_str());
        report.within("max_pause", |report| report.warn(written.mark, message, None));
    }
}

fn decode_hook(role: HookRole, node: &YamlNode, report: &mut ProblemList<'_>) -> CopyHookDraft {
    let mut draft = CopyHookDraft { role, mark: node.mark, ..CopyHookDraft::default() };
    if let Value::Map(_) = node.value {
        HOOK.decode(node, &mut draft, report);
        if HOOK.lacks(node, "command") {
            report.error(node.mark, "the hook has no `command`");
        }
    } else {
        draft.hook.command = decode_command(node, report);
    }
    draft
}

fn decode_command(node: &YamlNode, report: &mut ProblemList<'_>) -> Vec<String> {
    let words = match node.as_text().filter(|text| values::needs_shell(text)) {
        Some(script) if script.contains('|') => vec!["sh", "-c", RUN_PIPELINE, script],
        Some(script) => vec!["sh", "-ec", script],
        None => return compose::hooks::command(node, report),
    };
    words.into_iter().map(str::to_owned).collect()
}

impl CopyDraft {
    /// Attaches the options to a document, and returns the services that get them. Relative paths
    /// have a volume only once the daemon `knows_storage`.
    pub(super) fn attach(
        &self,
        document: &mut DeploymentDefinition,
        knows_storage: bool,
        report: &mut ProblemList<'_>,
    ) -> Vec<ServiceName> {
        if let Some((service, path)) = self.split_anonymous_key() {
            return Vec::from_iter(self.attach_to_anonymous(document, (service, path), report));
        }
        let Some(name) = self.find_volume(document, knows_storage, report) else {
            return Vec::new();
        };

        self.attach_to_named(document, &name, knows_storage, report);
        let users =
            document.services.iter().filter(|(_, (service, _))| service.volumes.contains(&name));
        users.map(|(service, _)| service.clone()).collect()
    }

    /// Reports a relative path that has nothing in common with the `mounted` paths. Whether any
    /// other one is a volume depends on the storage that the cluster has.
    pub(super) fn check_relative_path(
        &self,
        mounted: &BTreeSet<&str>,
        report: &mut ProblemList<'_>,
    ) {
        let key = self.key.trim_end_matches('/');
        let is_related = |path: &&str| {
            path_below(path, key).is_some()
                || path_below(key, path).is_some()
                || match_path_suffix(path, key).is_some()
        };
        if key.starts_with(['.', '~']) && !mounted.iter().any(is_related) {
            self.refuse_key(mounted.iter().copied(), report);
        }
    }

    fn attach_to_named(
        &self,
        document: &mut DeploymentDefinition,
        name: &StorageName,
        knows_storage: bool,
        report: &mut ProblemList<'_>,
    ) {
        let has_backup = self.policy.backup.as_ref().is_some_and(|backup| !backup.is_off);
        let is_copied = has_backup || self.policy.interval.is_some();
        let is_remote = document
            .volumes
            .values()
            .any(|spec| spec.engine_name == *name && network_address(&spec.driver_opts).is_some());

        let mut writers = Vec::new();
        for (service, (schedule, spec)) in &mut document.services {
            if !schedule.volumes.contains(name) {
                continue;
            }
            if is_copied && (is_remote || schedule.is_global()) {
                return report.error(
                    self.mark,
                    "network volumes and volumes of global services cannot have a standing \
                     copy or backups",
                );
            }
            schedule.copy_policies.insert(name.clone(), self.policy.clone());

            let is_written = |source: &MountSource| match source {
                MountSource::Volume { name: other, .. } => name == other.as_str(),
                _ => false,
            };
            let writes = if knows_storage {
                schedule.written_data().contains(&name)
            } else {
                spec.mounts.iter().any(|m| !m.read_only && is_written(&m.source))
            };
            if writes && schedule.mode == Mode::Service && schedule.cron.is_none() {
                writers.push((service.as_str(), &mut spec.labels));
            }
        }

        let names = Vec::from_iter(writers.iter().map(|(service, _)| *service)).join(", ");
        for CopyHookDraft { role, mark, service, hook } in &self.hooks {
            if matches!(role, HookRole::Copy(_)) && self.policy.consistency == CopyConsistency::Stop
            {
                report.error_hint(
                    *mark,
                    "hooks do not run with `consistency: stop`",
                    "use `pre_stop` and `post_start` in the compose file",
                );
                continue;
            }
            if writers.is_empty() {
                let message =
                    "no long-running service writes to the volume, so the hook cannot run";
                report.error(*mark, message);
                continue;
            }

            // Exactly one writer must fit.
            let mut fitting = writers
                .iter_mut()
                .filter(|(name, _)| service.as_ref().is_none_or(|service| service == name));
            let (Some((_, labels)), None) = (fitting.next(), fitting.next()) else {
                report.error_hint(
                    *mark,
                    "the hook needs a service that writes to the volume",
                    format!("set `service` to one of: {names}"),
                );
                continue;
            };
            match role {
                HookRole::Copy(point) => point.add(hook.clone(), labels),
                HookRole::Dump => BackupPolicy::set_dump(name, hook, labels),
                HookRole::Load => BackupPolicy::set_load(name, hook, labels),
            }
        }
    }

    /// Returns the engine's name for the volume with this entry's key, and reports an unknown key.
    fn find_volume(
        &self,
        document: &DeploymentDefinition,
        knows_storage: bool,
        report: &mut ProblemList<'_>,
    ) -> Option<StorageName> {
        let key = self.key.trim_end_matches('/');
        let named = document.volumes.iter().map(|(key, spec)| (&spec.engine_name, key.as_str()));
        let relative =
            document.services.values().flat_map(|(schedule, _)| schedule.relative_paths());
        let known: Vec<_> = named.chain(relative).collect();
        if let Some((name, _)) = known.iter().find(|(_, other)| *other == key) {
            return Some((*name).clone());
        }

        let is_relative_path = key.starts_with(['.', '~']);
        if is_relative_path && !knows_storage {
            return None;
        }

        self.refuse_key(known.iter().map(|(_, key)| *key), report);
        None
    }

    fn refuse_key<'k>(&self, known: impl Iterator<Item = &'k str>, report: &mut ProblemList<'_>) {
        let key = self.key.trim_end_matches('/');
        let near = if report.full() { None } else { suggest::nearest(key, known) };
        let hint = match near {
            Some(near) => format!("did you mean `{near}`?"),
            None => "use a key of `volumes` in the compose file, a relative directory such as \
                     `./data`, or a service and a path such as `redis:/data`"
                .to_owned(),
        };
        report.error_hint(self.mark, format!("no service mounts the volume `{}`", cut(key)), hint);
    }
}
