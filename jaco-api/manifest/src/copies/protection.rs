//! Decodes `backup` and `failover` of a volume.

use jaco_model::model::{BackupPolicy, BackupRetention, CopyConsistency, FailoverPolicy, Span};

use super::{CopyDraft, HookRole, MIN_INTERVAL, decode_hook};
use crate::{
    cron,
    fields::{Schema, Supported, accepted},
    report::ProblemList,
    values,
    yaml::{Value, YamlNode},
};

const MAX_KEPT: u32 = 1000;
/// A node that is cut off must have stopped its services by then.
const MIN_FAILOVER_DELAY: Span = Span::secs(5);

static BACKUP: Schema<CopyDraft> = Schema {
    what: "the backup of a volume",
    at: &["volumes.*.backup"],
    extensions: false,
    attributes: &[
        accepted(
            "schedule",
            "Cron expression; default: the setting `volume_backup_schedule`.",
            |d, n, r| d.backup().schedule = cron::expression(n, r),
        ),
        accepted(
            "timezone",
            "Time zone of the schedule, for example `Europe/Berlin`; default UTC.",
            |d, n, r| d.backup().timezone = cron::timezone(n, r),
        ),
        accepted(
            "keep",
            "Number of backups to keep, or a mapping; default `{last: 7, daily: 7, weekly: 4}`.",
            |d, n, r| d.backup().keep = decode_retention(n, r),
        ),
        accepted(
            "dump",
            "Backs up a dump instead of the files: `postgres`, `mariadb`, `mysql`, `sqlite`, \
             `redis`, a command that prints one, or `{command, service, user}`.",
            |d, n, r| {
                d.backup().is_dump = true;
                d.hooks.push(decode_hook(HookRole::Dump, n, r));
            },
        ),
        accepted(
            "load",
            "Command that reads the output of `dump` from standard input during a restore, \
             or `{command, service, user}`.",
            |d, n, r| d.hooks.push(decode_hook(HookRole::Load, n, r)),
        ),
    ],
};

static KEEP: Schema<BackupRetention> = Schema {
    what: "the retention of backups",
    at: &["volumes.*.backup.keep"],
    extensions: false,
    attributes: &[
        accepted("last", "Number of newest backups to keep.", |d, n, r| {
            d.last = decode_count(n, r)
        }),
        accepted("hourly", "Number of hours whose newest backup is kept.", |d, n, r| {
            d.hourly = decode_count(n, r)
        }),
        accepted("daily", "Number of days whose newest backup is kept.", |d, n, r| {
            d.daily = decode_count(n, r)
        }),
        accepted("weekly", "Number of weeks whose newest backup is kept.", |d, n, r| {
            d.weekly = decode_count(n, r)
        }),
        accepted("monthly", "Number of months whose newest backup is kept.", |d, n, r| {
            d.monthly = decode_count(n, r)
        }),
        accepted("yearly", "Number of years whose newest backup is kept.", |d, n, r| {
            d.yearly = decode_count(n, r)
        }),
    ],
};

static FAILOVER: Schema<FailoverPolicy> = Schema {
    what: "the failover of a volume",
    at: &["volumes.*.failover", "failover"],
    extensions: false,
    attributes: &[
        accepted(
            "after",
            "Time for which the node must have been down; default `2m`.",
            |d, n, r| {
                d.after = values::duration(n, r).unwrap_or(d.after);
                if d.after < MIN_FAILOVER_DELAY {
                    r.error(n.mark, format!("`after` must be at least {MIN_FAILOVER_DELAY}"));
                }
            },
        ),
        accepted(
            "max_loss",
            "Longest period of writes that may be lost; default `15m`. \
             An older copy waits for `jaco volume promote`.",
            |d, n, r| d.max_loss = values::duration(n, r).unwrap_or(d.max_loss),
        ),
    ],
};

pub(super) fn describe() -> impl Iterator<Item = Supported> {
    BACKUP.describe().chain(KEEP.describe()).chain(FAILOVER.describe())
}

impl CopyDraft {
    fn backup(&mut self) -> &mut BackupPolicy {
        self.policy.backup.get_or_insert_default()
    }
}

fn decode_count(node: &YamlNode, report: &mut ProblemList<'_>) -> u32 {
    values::count(node, MAX_KEPT, report).unwrap_or(1)
}

fn decode_retention(node: &YamlNode, report: &mut ProblemList<'_>) -> Option<BackupRetention> {
    let mut keep = BackupRetention::default();
    if let Value::Map(_) = node.value {
        KEEP.decode(node, &mut keep, report);
    } else {
        keep.last = decode_count(node, report);
    }
    if keep == BackupRetention::default() {
        report.error(node.mark, "`keep` must keep at least one backup");
    }
    Some(keep)
}

pub(super) fn decode_backup(draft: &mut CopyDraft, node: &YamlNode, report: &mut ProblemList<'_>) {
    if let Value::Map(_) = node.value {
        BACKUP.decode(node, draft, report);
        pair_load_with_dump(draft, report);
    } else if values::parse_boolean(node) == Some(false) {
        draft.backup().is_off = true;
    } else {
        draft.backup().schedule = cron::expression(node, report);
    }
}

/// Makes `load` run in the service of `dump`, unless it names one.
fn pair_load_with_dump(draft: &mut CopyDraft, report: &mut ProblemList<'_>) {
    let dump = draft.hooks.iter().find(|hook| hook.role == HookRole::Dump);
    let service = dump.map(|dump| dump.service.clone());
    let Some(load) = draft.hooks.iter_mut().find(|hook| hook.role == HookRole::Load) else {
        return;
    };

    match service {
        Some(service) => load.service = load.service.take().or(service),
        None => report.error(load.mark, "`load` needs a `dump` whose output it reads"),
    }
}

pub(super) fn decode_failover(
    draft: &mut CopyDraft,
    node: &YamlNode,
    report: &mut ProblemList<'_>,
) {
    draft.decides_failover = true;
    if let Value::Map(_) = node.value {
        FAILOVER.decode(node, draft.policy.failover.insert(FailoverPolicy::default()), report);
        return;
    }

    let expected = "`on`, `off`, or a mapping such as `{after: 2m, max_loss: 15m}`";
    if values::parse_boolean(node).or_else(|| values::wrong(node, expected, report)) == Some(true) {
        draft.policy.failover = Some(FailoverPolicy::default());
    }
}

/// Checks that a failover has a usable copy. If the volume `lacks_copy`, it gets three copies within `max_loss`.
pub(super) fn check_failover(
    CopyDraft { policy, mark, .. }: &mut CopyDraft,
    lacks_copy: bool,
    report: &mut ProblemList<'_>,
) {
    let Some(FailoverPolicy { after, max_loss, .. }) = policy.failover else { return };
    if lacks_copy {
        policy.interval = Some(Span(max_loss.0 / 3).max(MIN_INTERVAL));
    }
    if policy.interval.is_none_or(|interval| interval >= max_loss) {
        report.error(
            *mark,
            format!("`failover` needs a `copy` interval below its `max_loss` of {max_loss}"),
        );
    } else if let Some(delay) = policy.fence_delay().filter(|delay| delay.0 < after.0 / 2) {
        let message = format!(
            "a node that is cut off kills the services after {delay} to keep `max_loss`, but they \
             fail over only after {after}"
        );
        report.warn(*mark, message, Some("raise `max_loss`, or lower `after`".to_owned()));
    }
    if policy.consistency == CopyConsistency::Live {
        report.error(
            *mark,
            "`failover` needs a copy of one instant, so `consistency` cannot be `live`",
        );
    }
}

/// Checks that a disposable volume asks for no protection, and turns its backups off.
pub(super) fn check_disposable(draft: &mut CopyDraft, report: &mut ProblemList<'_>) {
    let policy = &draft.policy;
    if !policy.is_disposable {
        return;
    }

    let has_backup = policy.backup.as_ref().is_some_and(|backup| !backup.is_off);
    if has_backup || policy.interval.is_some() || !draft.hooks.is_empty() {
        report.error_hint(
            draft.mark,
            "a `disposable` volume has no `copy`, `backup`, `failover` or hooks",
            "remove these, or `disposable` if the data matters",
        );
    }
    draft.backup().is_off = true;
}
