//! Replaces the variables in all values of a tree.

use std::collections::BTreeSet;

use super::{
    ProjectVariables,
    known::LayeredVariables,
    project::{HOME_MARKER, PWD_MARKER, warn_shell_differs},
    unset::UnsetVariables,
};
use crate::{
    interpolate::interpolate,
    report::{Mark, ProblemList, cut},
    yaml::{MappingEntry, Scalar, Value, YamlNode},
};
use jaco_model::model::is_system_path;

/// The state while the variables of compose files are replaced.
pub(super) struct InterpolationState {
    /// The number of bytes that variables may still add.
    pub(super) left: usize,
    /// Values that begin with the home directory or the working directory, so that they are paths
    /// of this machine.
    pub(super) client_paths: BTreeSet<Mark>,
    /// The paths of this machine that begin with the home directory.
    pub(super) home_paths: BTreeSet<Mark>,
    /// See [`crate::ResolveOptions::host_paths`].
    pub(super) host_paths: BTreeSet<String>,
    pub(super) unset: UnsetVariables,
}

impl InterpolationState {
    /// Records a path if it derives from a directory of this machine, such as `${DATA:-$PWD/data}`.
    fn trace_path(&mut self, mark: Mark, written: &str, value: &str, known: &ProjectVariables) {
        let source = value.split(':').next().unwrap_or_default().trim_end_matches('/');
        let traced = interpolate(written, &LayeredVariables(&known.traced, known), self.left);
        let first = traced.ok().and_then(|traced| traced.text.chars().next());
        if matches!(first, Some(HOME_MARKER | PWD_MARKER)) && !self.host_paths.contains(source) {
            self.client_paths.insert(mark);
            if first == Some(HOME_MARKER) {
                self.home_paths.insert(mark);
            }
        }
    }
}

/// Replaces the variables in every value below a node. If the variables are unknown, which was
/// reported, values with variables are not checked any further.
pub(super) fn variables(
    node: &mut YamlNode,
    known: Option<&ProjectVariables>,
    interpolation: &mut InterpolationState,
    report: &mut ProblemList<'_>,
) {
    let mark = node.mark;
    match &mut node.value {
        Value::Scalar(scalar) => scalar_variables(scalar, mark, known, interpolation, report),
        Value::List(items) => {
            for (index, item) in items.iter_mut().enumerate() {
                report.item(index, |report| variables(item, known, interpolation, report));
            }
        }
        Value::Map(entries) => {
            for MappingEntry { key, value, .. } in entries {
                report.within(key, |report| variables(value, known, interpolation, report));
            }
        }
    }
}

fn scalar_variables(
    scalar: &mut Scalar,
    mark: Mark,
    known: Option<&ProjectVariables>,
    interpolation: &mut InterpolationState,
    report: &mut ProblemList<'_>,
) {
    if !scalar.text.contains('$') {
        return;
    }
    if begins_on_client(&scalar.text) {
        interpolation.client_paths.insert(mark);
        if scalar.text.trim_start_matches(['$', '{']).starts_with("HOME") {
            interpolation.home_paths.insert(mark);
        }
    }
    let Some(known) = known else { return report.suppress(mark) };
    match interpolate(&scalar.text, known, interpolation.left) {
        Ok(done) => {
            let is_reference = names_image_or_path(report.path());
            // The daemon does not show the devices of volumes, so their present paths are unknown.
            if is_reference && !report.path().ends_with(".device") {
                interpolation.trace_path(mark, &scalar.text, &done.text, known);
            }
            let needed = is_reference && is_incomplete(report.path(), &scalar.text, &done.text);
            if needed && !done.unset.is_empty() {
                refuse_unset(&done.unset, mark, known, report);
            } else {
                interpolation.unset.add(mark, done.unset, report);
            }
            for name in done.other_in_shell {
                let at = reference(report, mark, &scalar.text, &name);
                warn_shell_differs(&name, at, known.file(), report);
            }
            interpolation.left = interpolation.left.saturating_sub(done.text.len());
            // The value of a variable is always a text, never null.
            *scalar = Scalar { text: done.text, plain: false };
        }
        Err(problem) => {
            // Otherwise every further value would be built up to the limit again.
            if problem.is_too_long {
                interpolation.left = 0;
            }
            let snippet = scalar.text.get(problem.start..problem.end).unwrap_or_default();
            let at = find(report, mark, &scalar.text[..problem.start], snippet).unwrap_or(mark);
            let set = |_: &String| format!("set it in `{}` or in the shell", cut(known.file()));
            let hint = problem.hint.or_else(|| problem.missing.as_ref().map(set));
            let say = |report: &mut ProblemList<'_>| match hint {
                Some(hint) => report.error_hint(at, problem.message, hint),
                None => report.error(at, problem.message),
            };
            match problem.missing {
                Some(name) => report.once(format!("missing {name}"), at, say),
                None => say(report),
            }
            report.suppress(mark);
        }
    }
}

/// Reports the variables without which a value is invalid.
fn refuse_unset(
    names: &BTreeSet<String>,
    mark: Mark,
    known: &ProjectVariables,
    report: &mut ProblemList<'_>,
) {
    for name in names {
        let at = reference(report, mark, "", name);
        let message = format!("the variable `{name}` is not set, but required here");
        let hint = format!(
            "set it in `{}` or in the shell, or write a default: `${{NAME:-default}}`",
            cut(known.file())
        );
        report.once(format!("unset {name}"), at, |report| report.error_hint(at, message, hint));
    }
    report.suppress(mark);
}

/// Returns true if a value is an image or a path.
fn names_image_or_path(path: &str) -> bool {
    let Some((service, attribute)) = path.strip_prefix("services.").and_then(|p| p.split_once('.'))
    else {
        return path.ends_with(".driver_opts.device");
    };
    // The name of a service may contain dots.
    let attribute = attribute.rsplit('.').next().unwrap_or(attribute);
    !service.is_empty()
        && (attribute == "image" || attribute.starts_with("volumes[") || path.ends_with("].source"))
}

/// Returns whether what remains of an image or a mount without its variables is invalid, or would
/// write to another place of the host: `${DATA}/db` becomes `/db`.
fn is_incomplete(path: &str, written: &str, value: &str) -> bool {
    let mut parts = value.split(':');
    if path.ends_with(".image") {
        return value
            .split(['/', ':', '@'])
            .any(|part| !part.starts_with(|c: char| c.is_ascii_alphanumeric()));
    }
    let source = parts.next().unwrap_or_default();
    let is_read_only =
        parts.clone().skip(1).any(|options| options.split(',').any(|option| option == "ro"));
    let is_harmless = !source.starts_with('/')
        || is_read_only
        || is_system_path(source)
        || written.split(':').next() == Some(source);
    source.is_empty() || parts.any(str::is_empty) || !is_harmless
}

/// Returns true if a path begins with the variable of the home directory or the working directory.
fn begins_on_client(text: &str) -> bool {
    ["$HOME", "${HOME}", "$PWD", "${PWD}"].iter().any(|variable| {
        let rest = text.strip_prefix(variable);
        rest.is_some_and(|rest| rest.is_empty() || rest.starts_with(['/', ':']))
    })
}

/// Finds the first reference to a variable in the source of a scalar.
pub(super) fn reference(report: &ProblemList<'_>, mark: Mark, text: &str, name: &str) -> Mark {
    find(report, mark, text, &format!("{{{name}"))
        .or_else(|| find(report, mark, text, name))
        .unwrap_or(mark)
}

/// Finds the position of `snippet` in the source of a scalar. Skips as many occurrences as `before`
/// contains. Returns `None` if the snippet is escaped there.
fn find(report: &ProblemList<'_>, mark: Mark, before: &str, snippet: &str) -> Option<Mark> {
    if snippet.is_empty() || report.full() {
        return None;
    }
    let source = report.slice(mark);
    let skip = before.matches(snippet).count();
    let (at, _) =
        source.match_indices(snippet).nth(skip).or_else(|| source.match_indices(snippet).next())?;
    let start = mark.start as usize + at;
    Some(report.mark_at(mark.file, start, start + snippet.len()))
}
