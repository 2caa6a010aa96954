//! Decodes the check of a route.

use jaco_model::model::{RouteCheck, Span};

use super::RouteDraft;
use crate::{
    fields::{Schema, accepted},
    report::{Mark, ProblemList},
    values,
    yaml::{Value, YamlNode},
};

const MIN_INTERVAL: Span = Span::secs(1);
const MAX_INTERVAL: Span = Span::secs(3_600);
const MAX_PATH_BYTES: usize = 1024;

/// A check before the path of its route is known.
#[derive(Default)]
pub(super) struct CheckDraft {
    mark: Mark,
    path: Option<String>,
    status: Option<u16>,
    interval: Option<Span>,
}

pub(super) static CHECK: Schema<CheckDraft> = Schema {
    what: "a check",
    at: &["routes.check"],
    extensions: false,
    attributes: &[
        accepted(
            "path",
            "Path to request, as a client would send it; default: the path of the route.",
            |d, n, r| d.path = path(n, r),
        ),
        accepted("status", "Expected status; default: any status below 400.", |d, n, r| {
            let status = values::integer(n, 200..=599, r);
            d.status = status.and_then(|status| u16::try_from(status).ok());
        }),
        accepted(
            "interval",
            "Time between two requests, from 1s to 1h; default 30s.",
            |d, n, r| {
                d.interval = interval(n, r);
            },
        ),
    ],
};

/// Decodes a check: a path, or a mapping.
pub(super) fn decode(node: &YamlNode, report: &mut ProblemList<'_>) -> CheckDraft {
    let mut draft = CheckDraft { mark: node.mark, ..CheckDraft::default() };
    if matches!(node.value, Value::Map(_)) {
        CHECK.decode(node, &mut draft, report);
    } else {
        draft.path = path(node, report);
    }
    draft
}

fn path(node: &YamlNode, report: &mut ProblemList<'_>) -> Option<String> {
    let path = values::some_text(node, report)?;
    let is_allowed = |c: char| c.is_ascii_graphic() && !"#<>`\"".contains(c);
    if !path.starts_with('/') || path.len() > MAX_PATH_BYTES || !path.chars().all(is_allowed) {
        let hint = "write a path such as /health, and percent-encode special characters";
        report.error_hint(node.mark, "the check has no valid path", hint);
        return None;
    }
    Some(path)
}

fn interval(node: &YamlNode, report: &mut ProblemList<'_>) -> Option<Span> {
    let interval = values::duration(node, report)?;
    if !(MIN_INTERVAL..=MAX_INTERVAL).contains(&interval) {
        report.error(node.mark, "the `interval` of a check must be from 1s to 1h");
        return None;
    }
    Some(interval)
}

/// Gives a route its check, unless no client could send the check's request through the route.
pub(super) fn attach(draft: CheckDraft, route: &mut RouteDraft, report: &mut ProblemList<'_>) {
    if route.options.redirect_to.is_some() {
        let message = "a route with `redirect_to` reaches no service, so it cannot have a `check`";
        return report.error_hint(draft.mark, message, "check the route that it redirects to");
    }

    let own_path = route.options.literal_path.as_deref().or(route.path.as_deref()).unwrap_or("/");
    let mut check = RouteCheck::new(draft.path.as_deref().unwrap_or(own_path));
    check.status = draft.status;
    check.interval = draft.interval.unwrap_or(check.interval);

    let requested = check.path.split('?').next().unwrap_or_default();
    if !route.matches_path(requested) {
        let message = format!("the route for {own_path} does not match the path of its check");
        let hint = "write the path as a client would send it, with the path of the route";
        return report.error_hint(draft.mark, message, hint);
    }

    route.options.check = Some(check);
}
