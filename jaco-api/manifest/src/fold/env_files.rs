//! Inserts the content of env files and label files into `environment` and `labels`.

use std::collections::{BTreeMap, BTreeSet};

use super::{
    Folding, ProjectVariables, known::LayeredVariables, load::CopyBudget,
    project::warn_shell_differs,
};
use crate::{
    FileProblem,
    dotenv::{self, Entries, EnvFileContent, OuterVariables},
    fields::{Schema, accepted},
    interpolate::Variables as _,
    report::{Mark, ProblemList, cut},
    values,
    yaml::{MappingEntry, Value, YamlNode},
};

/// An attribute that names files, and the attribute that gets their content.
pub(super) struct FileAttribute {
    name: &'static str,
    into: &'static str,
    /// True if an entry may be a mapping with options.
    long: bool,
    /// True if variables of the project, and values that the attribute itself sets, have precedence over those of the
    /// files in references.
    variables_win: bool,
}

/// `env_file`.
pub(super) const ENV_FILE: FileAttribute =
    FileAttribute { name: "env_file", into: "environment", long: true, variables_win: true };
/// `label_file`.
pub(super) const LABEL_FILE: FileAttribute =
    FileAttribute { name: "label_file", into: "labels", long: false, variables_win: false };

pub(super) struct EnvFile {
    path: String,
    mark: Mark,
    required: bool,
    raw: bool,
}

pub(super) static LONG: Schema<EnvFile> = Schema {
    what: "an env file",
    at: &["services.*.env_file"],
    extensions: true,
    attributes: &[
        accepted("path", "Path of the file, relative to the compose file.", |f, n, r| {
            f.mark = n.mark;
            f.path = values::some_text(n, r).unwrap_or_default();
        }),
        accepted(
            "required",
            "`false` allows the file to be missing; default `true`.",
            |f, n, r| {
                f.required = values::boolean(n, r).unwrap_or(true);
            },
        ),
        accepted(
            "format",
            "`raw`: quotes and variables in values have no special meaning.",
            |f, n, r| f.raw = values::one_of(n, &[("raw", true)], r).unwrap_or_default(),
        ),
    ],
};

impl Folding<'_> {
    /// Inserts the values from the files of an attribute into the target attribute. Values that are set there have
    /// precedence, then those of later files. If the variables are unknown, which was reported, the files are skipped.
    pub(super) fn fold_files(
        &mut self,
        service: &mut YamlNode,
        attribute: &FileAttribute,
        known: Option<&ProjectVariables>,
        report: &mut ProblemList<'_>,
    ) {
        let Some(entry) = service.take(attribute.name) else { return };
        if entry.value.is_null() {
            return;
        }
        let explicit = service.get(attribute.into).map(set_values).unwrap_or_default();
        let Value::Map(entries) = &mut service.value else { return };
        let mut values = Entries::new();
        let mut marks: BTreeMap<String, Mark> = BTreeMap::new();
        report.within(attribute.name, |report| {
            for file in file_list(&entry.value, attribute.long, report) {
                if self.expanded_bytes.is_exceeded() || self.inserted_bytes.is_exceeded() {
                    break;
                }
                let Some(text) = self.text_of(&file, report) else { continue };
                let Some(known) = known else { continue };
                let above = LayeredVariables(known, &explicit);
                let around = if attribute.variables_win {
                    OuterVariables { above: &above, below: &values }
                } else {
                    OuterVariables { above: &values, below: known }
                };
                let more = self.variables_in(&file, &text, around, known, report);
                self.expanded_bytes.take(dotenv::weigh(&more), file.mark, report);
                marks.extend(more.keys().map(|name| (name.clone(), file.mark)));
                values.extend(more);
            }
            if self.inserted_bytes.take(dotenv::weigh(&values), entry.mark, report).is_none() {
                values.clear();
            }
        });
        let folded = values.into_iter().map(|(key, value)| {
            let mark = marks.get(&key).copied().unwrap_or(entry.mark);
            MappingEntry { key, mark, value: YamlNode::text(mark, value) }
        });
        match entries.iter_mut().find(|e| e.key == attribute.into) {
            Some(explicit) => add_below(&mut explicit.value, folded),
            None => entries.push(MappingEntry {
                key: attribute.into.to_owned(),
                mark: entry.mark,
                value: YamlNode::new(entry.mark, Value::Map(folded.collect())),
            }),
        }
    }

    fn text_of(&mut self, file: &EnvFile, report: &mut ProblemList<'_>) -> Option<String> {
        match self.read_relative(file.mark.file, &file.path) {
            Ok(text) => Some(text),
            Err(FileProblem::NotFound) if !file.required => None,
            Err(problem) => {
                let message = format!("the file `{}` {problem}", cut(&file.path));
                report.once(format!("file {}", file.path), file.mark, |report| {
                    report.error(file.mark, message);
                });
                None
            }
        }
    }

    fn variables_in(
        &mut self,
        file: &EnvFile,
        text: &str,
        around: OuterVariables<'_>,
        known: &ProjectVariables,
        report: &mut ProblemList<'_>,
    ) -> Entries {
        let read = if file.raw {
            dotenv::read_raw(text, around)
                .map(|entries| EnvFileContent { entries, ..EnvFileContent::default() })
        } else {
            dotenv::read(text, around)
        };
        match read {
            Ok(EnvFileContent { entries, warnings, .. }) => {
                let shown = self.place_at(file.mark.file, &file.path).shown;
                self.warn_references_in(shown, &warnings, known, report);
                entries
            }
            Err(problem) => {
                let message = format!("{}:{}: {}", cut(&file.path), problem.line, problem.message);
                report.error(file.mark, message);
                Entries::new()
            }
        }
    }
}

/// Returns the values of a mapping, or of a list of `KEY=value`.
fn set_values(node: &YamlNode) -> Entries {
    let pair = |name: &str, value: &str| (name.to_owned(), value.to_owned());
    match &node.value {
        Value::Map(entries) => {
            entries.iter().filter_map(|e| Some(pair(&e.key, e.value.as_text()?))).collect()
        }
        Value::List(items) => {
            let split = items.iter().filter_map(|item| item.as_text()?.split_once('='));
            split.map(|(name, value)| pair(name, value)).collect()
        }
        Value::Scalar(_) => Entries::new(),
    }
}

/// Adds the entries that a mapping or list does not have yet.
fn add_below(target: &mut YamlNode, folded: impl Iterator<Item = MappingEntry>) {
    match &mut target.value {
        Value::Map(own) => {
            let names: BTreeSet<String> = own.iter().map(|e| e.key.clone()).collect();
            own.extend(folded.filter(|f| !names.contains(&f.key)));
        }
        Value::List(own) => {
            let name =
                |n: &YamlNode| n.as_text().and_then(|t| t.split('=').next()).map(str::to_owned);
            let names: BTreeSet<String> = own.iter().filter_map(name).collect();
            let folded = folded.filter(|f| !names.contains(&f.key));
            own.extend(folded.map(|f| match f.value.as_text() {
                Some(text) => YamlNode::text(f.mark, format!("{}={text}", f.key)),
                None => YamlNode::text(f.mark, f.key),
            }));
        }
        Value::Scalar(s) if s.is_null() => target.value = Value::Map(folded.collect()),
        Value::Scalar(_) => {}
    }
}

fn file_list(node: &YamlNode, long: bool, report: &mut ProblemList<'_>) -> Vec<EnvFile> {
    let mut out = Vec::new();
    let mut one = |item: &YamlNode, report: &mut ProblemList<'_>| {
        let mut file = EnvFile { path: String::new(), mark: item.mark, required: true, raw: false };
        match &item.value {
            Value::Map(_) if long => {
                LONG.decode(item, &mut file, report);
                if item.get("path").is_none_or(YamlNode::is_null) {
                    report.error(item.mark, "the env file has no `path`");
                }
            }
            _ => file.path = values::text(item, report).unwrap_or_default().to_owned(),
        }
        if !file.path.is_empty() {
            out.push(file);
        }
    };
    match &node.value {
        Value::List(_) => values::items(node, report, one),
        _ => one(node, report),
    }
    out
}

/// Does the same as [`env_names`] for the hooks of a service.
pub(super) fn hook_env_names(
    service: &mut YamlNode,
    known: Option<&ProjectVariables>,
    budget: &mut CopyBudget,
    report: &mut ProblemList<'_>,
) {
    for point in ["post_start", "pre_stop"] {
        if let Some(Value::List(hooks)) = service.get_mut(point).map(|n| &mut n.value) {
            for hook in hooks.iter_mut() {
                env_names(hook, known, budget, report);
            }
        }
    }
}

/// Sets build arguments without a value to the value of the variable. Removes them if there is no such variable.
pub(super) fn build_arg_names(
    model: &mut YamlNode,
    known: Option<&ProjectVariables>,
    budget: &mut CopyBudget,
    report: &mut ProblemList<'_>,
) {
    let Some(Value::Map(services)) = model.get_mut("services").map(|n| &mut n.value) else {
        return;
    };
    for service in services {
        let args = service.value.get_mut("build").and_then(|build| build.get_mut("args"));
        let Some(args) = args else { continue };
        take_values(args, known, budget, report);
        match &mut args.value {
            Value::Map(entries) => entries.retain(|entry| !entry.value.is_null()),
            Value::List(items) => items.retain(|i| i.as_text().is_some_and(|t| t.contains('='))),
            Value::Scalar(_) => {}
        }
    }
}

/// Sets names without a value in `environment` to the value of the variable, if there is one.
pub(super) fn env_names(
    service: &mut YamlNode,
    known: Option<&ProjectVariables>,
    budget: &mut CopyBudget,
    report: &mut ProblemList<'_>,
) {
    if let Some(environment) = service.get_mut("environment") {
        take_values(environment, known, budget, report);
    }
}

fn take_values(
    environment: &mut YamlNode,
    known: Option<&ProjectVariables>,
    budget: &mut CopyBudget,
    report: &mut ProblemList<'_>,
) {
    let Some(known) = known else { return };
    let mut value = |name: &str, mark: Mark| {
        let value = known.value(name)?;
        budget.take(value.len(), mark, report)?;
        if known.differs_in_shell(name) {
            warn_shell_differs(name, mark, known.file(), report);
        }
        Some(value)
    };
    match &mut environment.value {
        Value::Map(entries) => {
            for entry in entries.iter_mut().filter(|e| e.value.is_null()) {
                if let Some(value) = value(&entry.key, entry.mark) {
                    entry.value = YamlNode::text(entry.value.mark, value);
                }
            }
        }
        Value::List(items) => {
            for item in items {
                let mark = item.mark;
                let text = item.as_text().and_then(|n| Some(format!("{n}={}", value(n, mark)?)));
                if let Some(text) = text {
                    *item = YamlNode::text(mark, text);
                }
            }
        }
        Value::Scalar(_) => {}
    }
}
