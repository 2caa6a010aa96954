//! Decodes the health check of a service.

use crate::{
    fields::{Schema, accepted},
    report::ProblemList,
    values,
    yaml::{Value, YamlNode},
};
use jaco_model::model::{Healthcheck, Span};

#[derive(Default)]
pub(super) struct HealthcheckDraft {
    disabled: bool,
    test: Vec<String>,
    interval: Option<Span>,
    timeout: Option<Span>,
    start_period: Option<Span>,
    start_interval: Option<Span>,
    retries: Option<u32>,
}

pub(super) static HEALTHCHECK: Schema<HealthcheckDraft> = Schema {
    what: "a health check",
    at: &["services.*.healthcheck"],
    extensions: true,
    attributes: &[
        accepted(
            "test",
            "Command: `[CMD, …]`, `[CMD-SHELL, …]`, a string for the shell, or `NONE`; \
             default: the image's test.",
            test,
        ),
        accepted("disable", "`true` disables health checks, including the image's.", |d, n, r| {
            d.disabled |= values::boolean(n, r).unwrap_or_default()
        }),
        accepted("interval", "Interval between checks, such as `30s`.", |d, n, r| {
            d.interval = values::duration(n, r)
        }),
        accepted("timeout", "Time after which a check fails, such as `5s`.", |d, n, r| {
            d.timeout = values::duration(n, r)
        }),
        accepted(
            "start_period",
            "Grace period after the start, during which failures are ignored, such as `1m`.",
            |d, n, r| d.start_period = values::duration(n, r),
        ),
        accepted(
            "retries",
            "Number of consecutive failures after which the container is unhealthy.",
            |d, n, r| d.retries = values::count(n, 1_000_000_000, r),
        ),
        accepted(
            "start_interval",
            "Interval between checks during `start_period`. Needs Docker 25.",
            |d, n, r| d.start_interval = values::duration(n, r),
        ),
    ],
};

/// Decodes `healthcheck`.
pub(super) fn decode(node: &YamlNode, report: &mut ProblemList<'_>) -> Option<Healthcheck> {
    let mut d = HealthcheckDraft::default();
    HEALTHCHECK.decode(node, &mut d, report);
    if d.disabled {
        return Some(Healthcheck::Disabled);
    }
    Some(Healthcheck::Check {
        test: d.test,
        interval: d.interval,
        timeout: d.timeout,
        start_period: d.start_period,
        start_interval: d.start_interval,
        retries: d.retries,
    })
}

fn test(draft: &mut HealthcheckDraft, node: &YamlNode, report: &mut ProblemList<'_>) {
    let Value::List(_) = node.value else {
        match values::text(node, report) {
            Some("") | None => {}
            Some("NONE") => draft.disabled = true,
            Some(line) => draft.test = vec!["CMD-SHELL".to_owned(), line.to_owned()],
        }
        return;
    };
    let Some(words) = values::string_list(node, report) else { return };
    match words.first().map(String::as_str) {
        None => {}
        Some("NONE") => draft.disabled = true,
        Some("CMD") if words.len() > 1 => draft.test = words,
        Some("CMD-SHELL") if words.len() == 2 => draft.test = words,
        Some("CMD-SHELL") if words.len() > 2 => {
            let message = "`CMD-SHELL` runs only the first word after it; the others become `$0`, \
                           `$1` and so on";
            report.warn(node.mark, message, Some("write `CMD`, or join the words".to_owned()));
            draft.test = words;
        }
        Some(kind @ ("CMD" | "CMD-SHELL")) => {
            report.error(node.mark, format!("`{kind}` needs a command after it"))
        }
        Some(_) => report.error_hint(
            node.mark,
            "the list of `test` must begin with CMD, CMD-SHELL or NONE",
            "write [\"CMD\", …], or the command as one text",
        ),
    }
}
