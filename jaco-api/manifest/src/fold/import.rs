//! Merges included files into the file that includes them. Included files cannot override each
//! other.

use std::collections::BTreeMap;

use super::{
    FileContext, Folding,
    overlay::{self, same},
};
use crate::{
    report::{ProblemList, cut},
    yaml::{MappingEntry, Value, YamlNode},
};

/// The sections that are imported from an included file, each with the name of an entry.
const RESOURCES: [(&str, &str); 6] = [
    ("services", "service"),
    ("networks", "network"),
    ("volumes", "volume"),
    ("secrets", "secret"),
    ("configs", "config"),
    ("models", "model"),
];

impl Folding<'_> {
    /// Merges a file over everything that it includes. It may change an included service; other
    /// entries that both define must be equal.
    pub(super) fn merge_over_included(
        &mut self,
        own: YamlNode,
        include: &YamlNode,
        scope: &FileContext,
        report: &mut ProblemList<'_>,
    ) -> YamlNode {
        let mut base = self.included_model(include, scope, report);
        for (section, what) in RESOURCES {
            let Some(Value::Map(entries)) = base.get_mut(section).map(|n| &mut n.value) else {
                continue;
            };
            let Some(Value::Map(present)) = own.get(section).map(|n| &n.value) else { continue };
            let present: BTreeMap<&str, &MappingEntry> =
                present.iter().map(|e| (e.key.as_str(), e)).collect();
            entries.retain(|entry| {
                let Some(present) = present.get(entry.key.as_str()) else { return true };
                // Equal entries are not merged, because lists would then contain each item twice.
                if self.are_equal(&present.value, &entry.value) {
                    return false;
                }
                // With an image it does not change the included service but defines another one.
                let changes = section == "services" && present.value.get("image").is_none();
                if !changes {
                    report.within(section, |report| refuse(present, entry, what, report));
                }
                changes
            });
        }
        overlay::files(base, own, report)
    }

    /// Adds the entries of an included file. Entries that several included files define must be
    /// equal.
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
            let Some((_, what)) = RESOURCES.iter().find(|(key, _)| *key == section.key) else {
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
            let path = section.key.clone();
            if let (Value::Map(own), Value::Map(more)) = (&mut own.value.value, section.value.value)
            {
                report.within(&path, |report| self.add_resources(own, more, what, report));
            }
        }
    }

    fn add_resources(
        &self,
        own: &mut Vec<MappingEntry>,
        more: Vec<MappingEntry>,
        what: &str,
        report: &mut ProblemList<'_>,
    ) {
        for entry in more {
            let Some(present) = own.iter().find(|e| e.key == entry.key) else {
                own.push(entry);
                continue;
            };
            if !self.are_equal(&present.value, &entry.value) {
                refuse(present, &entry, what, report);
            }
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

/// Reports an entry that two files define differently.
fn refuse(present: &MappingEntry, entry: &MappingEntry, what: &str, report: &mut ProblemList<'_>) {
    let there = format!("{}:{}", report.file_of(entry.mark), entry.mark.line);
    let key = cut(&entry.key);
    report.within(&entry.key, |report| {
        report.error_hint(
            present.mark,
            format!("the {what} `{key}` is also defined in {there}, which is included"),
            "rename one of them, or override the included one with a further file: \
             `path: [included.yml, changes.yml]`",
        );
    });
}
