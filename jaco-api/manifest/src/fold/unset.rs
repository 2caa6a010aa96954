//! Collects the variables that are not set, so that one warning can list them.

use std::collections::{BTreeMap, BTreeSet};

use super::variables::reference;
use crate::{
    DiagnosticTopic,
    report::{Mark, ProblemList, cut, list_quoted},
    yaml::{Value, YamlNode},
};

/// A value that refers to variables that are not set.
struct IncompleteValue {
    path: String,
    names: BTreeSet<String>,
}

/// The values that refer to variables that are not set, by their positions.
#[derive(Default)]
pub(super) struct UnsetVariables(BTreeMap<Mark, IncompleteValue>);

impl UnsetVariables {
    /// Records the variables that the value at the report's path lacks.
    pub(super) fn add(
        &mut self,
        mark: Mark,
        names: BTreeSet<String>,
        report: &mut ProblemList<'_>,
    ) {
        if names.is_empty() {
            return;
        }
        report.explain_errors(mark, describe(&Vec::from_iter(names.iter().map(String::as_str))));
        self.0.entry(mark).or_insert_with(|| IncompleteValue { path: report.path().into(), names });
    }

    /// Warns about the variables that affect the deployed part of a merged model. `file` is the
    /// file in which they can be set.
    pub(super) fn warn(&self, model: &YamlNode, file: &str, report: &mut ProblemList<'_>) {
        if self.0.is_empty() {
            return;
        }
        let deployed = find_deployed_values(model, report);

        // The paths of other compose files are not part of the model any more.
        let names_file = |path: &str| path.starts_with("include") || path.contains(".extends");
        let mut values: Vec<_> = self.0.iter().collect();
        values.retain(|(mark, value)| deployed.contains(*mark) || names_file(&value.path));
        values.sort_by_key(|(mark, _)| (mark.file, mark.start));
        let Some((mark, first)) = values.first() else { return };

        let mut seen = BTreeSet::new();
        let names = values.iter().flat_map(|(_, value)| &value.names).map(String::as_str);
        let names: Vec<&str> = names.filter(|name| seen.insert(*name)).collect();
        let hint = format!(
            "set {} in `{}` or in the shell, or write a default: `${{NAME:-default}}`",
            if names.len() == 1 { "it" } else { "them" },
            cut(file)
        );

        // An alias may have brought the value from an unused service into a deployed one.
        let path = if report.is_unused(&first.path) { "services" } else { &first.path };
        let at = reference(report, **mark, "", names[0]);
        report.within(path, |report| warn_about_replacement(at, &names, hint, report));
    }
}

/// Says that variables are not set.
fn describe(names: &[&str]) -> String {
    match names {
        [name] => format!("the variable `{}` is not set", cut(name)),
        _ => format!("the variables {} are not set", list_quoted(names)),
    }
}

/// Warns that variables are not set, and says what replaces them.
pub(super) fn warn_about_replacement(
    mark: Mark,
    names: &[&str],
    hint: String,
    report: &mut ProblemList<'_>,
) {
    let replacement = if names.len() == 1 { "an empty string" } else { "empty strings" };
    let message = format!("{}; using {replacement}", describe(names));
    report.warn_about(DiagnosticTopic::UnsetVariable, mark, message, Some(hint));
}

/// Returns the positions of all values outside extensions and unused entries.
fn find_deployed_values(model: &YamlNode, report: &ProblemList<'_>) -> BTreeSet<Mark> {
    let mut marks = BTreeSet::new();
    for section in model.entries().iter().filter(|section| !section.key.starts_with("x-")) {
        marks.insert(section.value.mark);
        for entry in section.value.entries() {
            if !report.is_unused(&format!("{}.{}", section.key, entry.key)) {
                add_marks(&entry.value, &mut marks);
            }
        }
    }
    marks
}

fn add_marks(node: &YamlNode, marks: &mut BTreeSet<Mark>) {
    match &node.value {
        Value::Scalar(_) => {
            marks.insert(node.mark);
        }
        Value::List(items) => {
            for item in items {
                add_marks(item, marks);
            }
        }
        Value::Map(entries) => {
            for entry in entries {
                add_marks(&entry.value, marks);
            }
        }
    }
}
