//! Merges included files with each other, and with the file that includes them.

use std::collections::BTreeMap;

use jaco_model::model::image_repository;

use super::{
    FileContext, Folding,
    overlay::{self, same},
};
use crate::{
    report::{Mark, ProblemList, cut},
    yaml::{MappingEntry, Value, YamlNode},
};

/// The sections that are imported from an included file.
const RESOURCES: [&str; 6] = ["services", "networks", "volumes", "secrets", "configs", "models"];

impl Folding<'_> {
    /// Merges a file over everything that it includes, like an override file.
    pub(super) fn merge_over_included(
        &mut self,
        own: YamlNode,
        include: &YamlNode,
        scope: &FileContext,
        report: &mut ProblemList<'_>,
    ) -> YamlNode {
        let mut base = self.included_model(include, scope, report);
        for section in RESOURCES {
            let Some(Value::Map(entries)) = base.get_mut(section).map(|n| &mut n.value) else {
                continue;
            };
            let Some(Value::Map(present)) = own.get(section).map(|n| &n.value) else { continue };
            let present: BTreeMap<&str, &MappingEntry> =
                present.iter().map(|e| (e.key.as_str(), e)).collect();

            entries.retain(|entry| {
                let Some(present) = present.get(entry.key.as_str()) else { return true };
                // Another tag is an ordinary override, unlike another application.
                if let (Some(own), Some(included)) = (image(present), image(entry))
                    && image_repository(own) != image_repository(included)
                {
                    let path = format!("{section}.{}", entry.key);
                    report
                        .within(&path, |report| warn_about_name_clash(present.mark, entry, report));
                }
                // Equal entries are not merged, because lists would then contain each item twice.
                !self.are_equal(&present.value, &entry.value)
            });
        }
        overlay::files(base, own, report)
    }

    /// Adds the entries of an included file. As in Compose, an earlier file's entry is merged
    /// over a later file's.
    pub(super) fn import(
        &self,
        model: &mut YamlNode,
        more: YamlNode,
        report: &mut ProblemList<'_>,
    ) {
        let Value::Map(sections) = more.value else {
            let message = format!("the included file must be a mapping, not {}", more.kind());
            if !more.is_null() {
                report.error(more.mark, message);
            }
            return;
        };
        if model.is_null() {
            model.value = Value::Map(Vec::new());
        }
        let Value::Map(entries) = &mut model.value else { return };
        for section in sections {
            let Some(name) = RESOURCES.into_iter().find(|name| *name == section.key) else {
                let known =
                    section.key.starts_with("x-") || ["name", "version"].contains(&&*section.key);
                // Unknown sections are kept and reported later, with the other unknown keys.
                if !known {
                    entries.push(section);
                }
                continue;
            };
            let Some(own) = entries.iter_mut().find(|e| e.key == section.key) else {
                entries.push(section);
                continue;
            };
            if own.value.is_null() {
                own.value = section.value;
                continue;
            }
            if let (Value::Map(own), Value::Map(more)) = (&mut own.value.value, section.value.value)
            {
                report.within(name, |report| self.add_resources(own, more, name, report));
            }
        }
    }

    fn add_resources(
        &self,
        own: &mut Vec<MappingEntry>,
        more: Vec<MappingEntry>,
        section: &str,
        report: &mut ProblemList<'_>,
    ) {
        let places: BTreeMap<String, usize> =
            own.iter().enumerate().map(|(at, entry)| (entry.key.clone(), at)).collect();
        for entry in more {
            let Some(present) = places.get(&entry.key).map(|at| &mut own[*at]) else {
                own.push(entry);
                continue;
            };
            if self.are_equal(&present.value, &entry.value) {
                continue;
            }

            let is_clash = image(present).is_some() && image(&entry).is_some();
            report.within(&present.key, |report| {
                if is_clash {
                    warn_about_name_clash(present.mark, &entry, report);
                }
                let over = std::mem::replace(&mut present.value, YamlNode::null(present.mark));
                present.value = overlay::entry(section, entry.value, over, report);
            });
        }
    }

    /// Returns true if two definitions are equal and name the same files.
    fn are_equal(&self, a: &YamlNode, b: &YamlNode) -> bool {
        same(a, b) && self.named_files(a) == self.named_files(b)
    }

    /// Lists the paths of the files that a service, secret or config names.
    fn named_files(&self, node: &YamlNode) -> Vec<String> {
        let mut out = Vec::new();
        let mut add = |node: &YamlNode| {
            let path = node.get("path").unwrap_or(node);
            out.extend(path.as_text().map(|text| self.place_at(path.mark.file, text).directory));
        };
        for key in ["env_file", "label_file", "file"] {
            match node.get(key) {
                Some(YamlNode { value: Value::List(items), .. }) => items.iter().for_each(&mut add),
                Some(one) => add(one),
                None => {}
            }
        }
        out
    }
}

/// Returns the image of an entry that is a service.
fn image(entry: &MappingEntry) -> Option<&str> {
    entry.value.get("image")?.as_text()
}

/// Warns about two complete services with one name, whose authors may not know of each other.
fn warn_about_name_clash(first: Mark, later: &MappingEntry, report: &mut ProblemList<'_>) {
    let there = format!("{}:{}", report.file_of(later.mark), later.mark.line);
    let message = format!(
        "the service `{}` is also defined in {there}; they become one, with the image from here",
        cut(&later.key)
    );
    report.warn(first, message, Some("rename one of them to run both".to_owned()));
}
