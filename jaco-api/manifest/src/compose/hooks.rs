//! Decodes hooks: commands that run in a container after its start and before its stop.

use super::ServiceDraft;
use crate::{
    fields::{Schema, accepted},
    report::{Mark, ProblemList, cut},
    values,
    yaml::{Value, YamlNode},
};
use jaco_model::model::Hook;

/// Limit of the hooks in a list.
const MAX_HOOKS: usize = 32;

/// A hook with the position of `privileged`.
#[derive(Default)]
pub(super) struct HookDraft {
    hook: Hook,
    privileged_at: Option<Mark>,
}

pub(super) static HOOK: Schema<HookDraft> = Schema {
    what: "a hook",
    at: &["services.*.post_start", "services.*.pre_stop"],
    extensions: true,
    attributes: &[
        accepted(
            "command",
            "Command to run in the container: a list, or a string that is split as in a shell. \
             Required.",
            |d, n, r| d.hook.command = command(n, r),
        ),
        accepted(
            "user",
            "User that runs the command; default: the container's user.",
            |d, n, r| d.hook.user = values::some_text(n, r),
        ),
        accepted(
            "privileged",
            "`true` runs the command with full root privileges on the host. \
             Requires `allow-privileged`.",
            |d, n, r| {
                d.hook.privileged = values::boolean(n, r).unwrap_or_default();
                d.privileged_at = d.hook.privileged.then_some(n.mark);
            },
        ),
        accepted(
            "working_dir",
            "Working directory; default: the container's working directory.",
            |d, n, r| d.hook.working_dir = values::some_text(n, r),
        ),
        accepted(
            "environment",
            "Additional variables: a mapping or a list of `KEY=value`. \
             A key without a value takes the value of `${KEY}`, or else the container's value.",
            environment,
        ),
    ],
};

/// Decodes `post_start`.
pub(super) fn post_start(draft: &mut ServiceDraft, node: &YamlNode, report: &mut ProblemList<'_>) {
    draft.spec.post_start = hooks(&mut draft.privileged_at, node, report);
}

/// Decodes `pre_stop`.
pub(super) fn pre_stop(draft: &mut ServiceDraft, node: &YamlNode, report: &mut ProblemList<'_>) {
    draft.spec.pre_stop = hooks(&mut draft.privileged_at, node, report);
}

fn hooks(
    privileged_at: &mut Vec<Mark>,
    node: &YamlNode,
    report: &mut ProblemList<'_>,
) -> Vec<Hook> {
    let mut out = Vec::new();
    values::items(node, report, |item, report| {
        let mut draft = HookDraft::default();
        HOOK.decode(item, &mut draft, report);
        if let Value::Map(_) = item.value
            && HOOK.lacks(item, "command")
        {
            report.error_hint(item.mark, "the hook has no `command`", "write `command: [...]`");
        }
        privileged_at.extend(draft.privileged_at);
        out.push(draft.hook);
    });
    values::at_most(&mut out, MAX_HOOKS, node, report);
    out
}

pub(crate) fn command(node: &YamlNode, report: &mut ProblemList<'_>) -> Vec<String> {
    let words = values::command(node, report);
    if words.as_ref().is_some_and(|words| words.first().is_none_or(String::is_empty)) {
        report.error(node.mark, "the command of the hook is empty");
    }
    words.unwrap_or_default()
}

fn environment(draft: &mut HookDraft, node: &YamlNode, report: &mut ProblemList<'_>) {
    let pairs = values::pairs(node, report).unwrap_or_default();
    for name in pairs.keys().filter(|name| name.is_empty() || name.contains('=')) {
        report.error(node.mark, format!("`{}` is not a valid variable name", cut(name)));
    }
    draft.hook.environment =
        pairs.into_iter().filter_map(|(name, value)| Some((name, value?))).collect();
}
