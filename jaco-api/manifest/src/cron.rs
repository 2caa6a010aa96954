//! Decodes `services[].schedule` of jaco.yaml: a cron expression, or a mapping with one.

use super::{
    fields::{Schema, Supported, accepted},
    report::{Mark, ProblemList},
    values,
    yaml::{Value, YamlNode},
};
use jaco_model::model::{
    Concurrency, CronSchedule, InvalidCron, Span, check_expression, check_timezone,
};

/// Limit of the runs that are kept, both of successful and of other ones.
const MAX_KEPT_RUNS: u32 = 100;
/// Least value of `starting_deadline`.
const MIN_DEADLINE: Span = Span::secs(10);

/// A schedule as the file describes it.
#[derive(Default)]
struct CronDraft {
    expression: Option<String>,
    timezone: Option<String>,
    concurrency: Option<Concurrency>,
    history: HistoryDraft,
    starting_deadline: Option<Span>,
}

#[derive(Default)]
struct HistoryDraft {
    succeeded: Option<u32>,
    failed: Option<u32>,
}

static SCHEDULE: Schema<CronDraft> = Schema {
    what: "a schedule",
    at: &["services.schedule"],
    extensions: false,
    attributes: &[
        accepted(
            "cron",
            "Cron expression: five fields (or six, with seconds first), or `@hourly`, `@daily`, \
             … Quote it if it begins with `*`.",
            |c, n, r| c.expression = expression(n, r),
        ),
        accepted("timezone", "Time zone, for example `Europe/Berlin`; default UTC.", |c, n, r| {
            c.timezone = timezone(n, r);
        }),
        accepted(
            "concurrency",
            "Policy if the previous run is still active: `forbid` (default) skips the new run, \
             `replace` stops the old run, `allow` runs both.",
            |c, n, r| {
                let words = [
                    ("forbid", Concurrency::Forbid),
                    ("replace", Concurrency::Replace),
                    ("allow", Concurrency::Allow),
                ];
                c.concurrency = values::one_of(n, &words, r);
            },
        ),
        accepted(
            "history",
            "Number of finished runs to keep with their output, or `{succeeded, failed}`.",
            |c, n, r| match &n.value {
                Value::Map(_) => HISTORY.decode(n, &mut c.history, r),
                _ => {
                    let kept = kept(n, r);
                    c.history = HistoryDraft { succeeded: kept, failed: kept };
                }
            },
        ),
        accepted(
            "starting_deadline",
            "How late a missed run may still start, such as `10m`.",
            |c, n, r| {
                c.starting_deadline = deadline(n, r);
            },
        ),
    ],
};

static HISTORY: Schema<HistoryDraft> = Schema {
    what: "the history of a schedule",
    at: &["services.schedule.history"],
    extensions: false,
    attributes: &[
        accepted("succeeded", "Number of successful runs to keep.", |h, n, r| {
            h.succeeded = kept(n, r);
        }),
        accepted("failed", "Number of failed runs to keep.", |h, n, r| {
            h.failed = kept(n, r);
        }),
    ],
};

/// Decodes the name of a time zone.
pub(super) fn timezone(node: &YamlNode, report: &mut ProblemList<'_>) -> Option<String> {
    let text = values::text(node, report)?;
    check_timezone(text).map_err(|problem| refuse(node, text, problem, report)).ok()
}

/// Lists every key of a schedule.
pub(super) fn describe() -> impl Iterator<Item = Supported> {
    SCHEDULE.describe().chain(HISTORY.describe())
}

/// Decodes a schedule.
pub(super) fn schedule(node: &YamlNode, report: &mut ProblemList<'_>) -> Option<CronSchedule> {
    let mut draft = CronDraft::default();
    match &node.value {
        Value::List(_) => {
            let message = format!("{} must be one cron expression, not a list", report.subject());
            report.error_hint(
                node.mark,
                message,
                "a list of times is one expression: 0 9,17 * * *",
            );
        }
        Value::Map(_) => {
            SCHEDULE.decode(node, &mut draft, report);
            if node.get("cron").is_none_or(YamlNode::is_null) {
                let hint = "add `cron: \"<minute> <hour> <day> <month> <weekday>\"`";
                report.error_hint(node.mark, "the schedule has no `cron`", hint);
            }
        }
        Value::Scalar(_) => draft.expression = expression(node, report),
    }
    let unset = CronSchedule::new(draft.expression?);
    Some(CronSchedule {
        timezone: draft.timezone.unwrap_or_else(|| unset.timezone.clone()),
        concurrency: draft.concurrency.unwrap_or(unset.concurrency),
        keep_succeeded: draft.history.succeeded.unwrap_or(unset.keep_succeeded),
        keep_failed: draft.history.failed.unwrap_or(unset.keep_failed),
        starting_deadline: draft.starting_deadline.unwrap_or(unset.starting_deadline),
        ..unset
    })
}

fn kept(node: &YamlNode, report: &mut ProblemList<'_>) -> Option<u32> {
    values::count(node, MAX_KEPT_RUNS, report)
}

fn deadline(node: &YamlNode, report: &mut ProblemList<'_>) -> Option<Span> {
    let span = values::duration(node, report)?;
    if span < MIN_DEADLINE {
        let message = format!("{} must be at least {MIN_DEADLINE}", report.subject());
        let hint = "a cluster may need that long to find another leader";
        report.error_hint(node.mark, message, hint);
        return None;
    }
    Some(span)
}

/// Decodes an expression and normalizes its spaces.
pub(super) fn expression(node: &YamlNode, report: &mut ProblemList<'_>) -> Option<String> {
    let text = values::text(node, report)?;
    match check_expression(text) {
        Ok(()) => Some(text.split_ascii_whitespace().collect::<Vec<_>>().join(" ")),
        Err(problem) => {
            refuse(node, text, problem, report);
            None
        }
    }
}

/// Reports a problem with its exact position in the value.
fn refuse(node: &YamlNode, text: &str, problem: InvalidCron, report: &mut ProblemList<'_>) {
    let InvalidCron { start, end, message, hint } = problem;
    let mark = part(report, node.mark, text, start, end);
    let message = format!("{} {message}", report.subject());
    match hint {
        Some(hint) => report.error_hint(mark, message, hint),
        None => report.error(mark, message),
    }
}

/// Returns the position of some bytes of a value, or that of the whole value if it is escaped in the file.
fn part(report: &ProblemList<'_>, whole: Mark, text: &str, start: usize, end: usize) -> Mark {
    match report.slice(whole).find(text) {
        Some(offset) if end > start => {
            let from = whole.start as usize + offset;
            report.mark_at(whole.file, from + start, from + end)
        }
        _ => whole,
    }
}
