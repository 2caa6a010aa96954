//! Decodes `restart`: the rules for restarting an exited container.

use crate::{report::ProblemList, values, yaml::YamlNode};
use jaco_model::model::RestartCondition;

/// The value of `restart`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct RestartValue {
    /// The exits after which the container restarts.
    pub(crate) condition: RestartCondition,
    /// Consecutive failures after which it is not restarted any more; 0 means no limit.
    pub(crate) max_failures: u32,
}

/// Decodes `no`, `always`, `unless-stopped` and `on-failure[:N]`.
pub(super) fn decode(node: &YamlNode, report: &mut ProblemList<'_>) -> Option<RestartValue> {
    let text = values::some_text(node, report)?;
    let value = |condition, max_failures| Some(RestartValue { condition, max_failures });
    match text.as_str() {
        "" => return None,
        "no" | "none" => return value(RestartCondition::None, 0),
        "always" | "any" | "unless-stopped" => return value(RestartCondition::Any, 0),
        "on-failure" => return value(RestartCondition::OnFailure, 0),
        _ => {}
    }
    if let Some(retries) = text.strip_prefix("on-failure:").and_then(|n| n.parse::<u32>().ok()) {
        // The first start does not count as a retry.
        let max_failures = if retries == 0 { 0 } else { retries.saturating_add(1) };
        return value(RestartCondition::OnFailure, max_failures);
    }
    let message = format!("`{}` is not a restart policy", crate::report::cut(&text));
    let hint = "write \"no\", always, unless-stopped, on-failure or on-failure:<retries>";
    report.error_hint(node.mark, message, hint);
    None
}
