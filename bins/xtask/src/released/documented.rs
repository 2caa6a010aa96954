//! Lists the items that the top-level crates document, from the JSON output of rustdoc.
//!
//! These are the items that a release offers. Items that are hidden from the documentation, or reachable only through a
//! part such as `jaco-state`, are left out. Rustdoc describes each crate alone, so this module follows the re-exports.

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    fs,
};

use serde_json::Value;

use super::items::Item;
use crate::{
    error::{Result, TaskError, file_error},
    machine::{cargo, run, target},
};

/// The crates that applications depend on. Each comes before the crates that re-export it.
const TOP_LEVEL_CRATES: &[&str] = &[
    "jaco-api",
    "jaco-backup",
    "jaco-client",
    "jaco-dashboard",
    "jaco-ingress",
    "jaco-net",
    "jaco-runtime",
    "jaco-volumes",
    "jaco-engine",
    "jaco",
];
/// The crates that offer only what a top-level crate re-exports.
const PARTS: &[&str] =
    &["jaco-control", "jaco-https", "jaco-manifest", "jaco-model", "jaco-raft", "jaco-state"];
/// `docsrs` hides the internal modules of the engine, as in the published documentation.
const RUSTDOC_FLAGS: &str = "-Zunstable-options --output-format=json --cfg=docsrs";

/// Documents the crates of this checkout with all features, and returns their items.
pub(super) fn list_items() -> Result<BTreeSet<Item>> {
    let packages = [TOP_LEVEL_CRATES, PARTS].concat();
    let mut doc = cargo(&["doc", "-q", "--no-deps", "--lib", "--all-features"]);
    doc.args(packages.iter().flat_map(|package| ["-p", package]));
    // The JSON output is unstable. This variable lets a stable toolchain write it.
    doc.env("RUSTC_BOOTSTRAP", "1");
    run(doc.env("RUSTDOCFLAGS", RUSTDOC_FLAGS))?;

    let mut crates = BTreeMap::new();
    for package in packages {
        let name = package.replace('-', "_");
        let path = target().join("doc").join(&name).with_extension("json");
        let bytes = fs::read(&path).map_err(file_error("read", &path))?;
        let json = serde_json::from_slice(&bytes).map_err(|error| TaskError::Check {
            what: format!("{} is not JSON: {error}", path.display()),
        })?;
        crates.insert(name, json);
    }

    let mut walk = ItemWalk::new(&crates);
    for package in TOP_LEVEL_CRATES {
        walk.visit_crate(&package.replace('-', "_"))?;
    }
    Ok(walk.items)
}

/// An item in the JSON of a crate.
#[derive(Clone, Copy)]
struct Definition<'a> {
    crate_name: &'a str,
    crate_json: &'a Value,
    json: &'a Value,
}

impl<'a> Definition<'a> {
    /// Returns another item of the same crate, unless it is private or hidden.
    fn find(self, id: &Value) -> Option<Self> {
        let json = self.crate_json["index"].get(id.to_string())?;
        Some(Self { json, ..self })
    }

    /// Returns the documented items among a list of IDs.
    fn find_all(self, ids: &Value) -> Vec<Self> {
        ids.as_array().into_iter().flatten().filter_map(|id| self.find(id)).collect()
    }

    /// Returns rustdoc's word for the kind of item, such as `struct` or `use`.
    fn kind(self) -> &'a str {
        let kind = self.json["inner"].as_object().and_then(|inner| inner.keys().next());
        kind.map_or("", String::as_str)
    }

    /// Returns the properties that depend on the kind.
    fn details(self) -> &'a Value {
        &self.json["inner"][self.kind()]
    }

    /// Returns the items of a module or a trait, the variants and named fields of a type, and its inherent methods.
    fn list_members(self) -> Vec<Self> {
        let details = self.details();
        let mut members = self.find_all(&details["items"]);
        members.extend(self.find_all(&details["variants"]));
        members.extend(self.find_all(&details["kind"]["plain"]["fields"]));
        members.extend(self.find_all(&details["kind"]["struct"]["fields"]));

        for block in self.find_all(&details["impls"]) {
            if block.details()["trait"].is_null() {
                members.extend(block.list_members());
            }
        }
        members
    }
}

/// Returns the disambiguator with which a link names an item of this kind.
fn to_disambiguator(kind: &str) -> Option<&'static str> {
    match kind {
        "module" | "struct" | "enum" | "trait" | "type_alias" | "assoc_type" => Some("type"),
        "function" | "constant" | "static" | "assoc_const" => Some("value"),
        "macro" => Some("macro"),
        "struct_field" => Some("field"),
        "variant" => Some("variant"),
        _ => None,
    }
}

/// Collects items breadth first. An item is listed under each of its paths, but its members only under the first.
struct ItemWalk<'a> {
    /// The JSON of each crate, by its name with underscores.
    crates: &'a BTreeMap<String, Value>,
    /// The items whose members are still to be listed, with their paths.
    queue: VecDeque<(String, Definition<'a>)>,
    /// The crates and IDs of the items that have been queued.
    queued: BTreeSet<(&'a str, String)>,
    items: BTreeSet<Item>,
}

impl<'a> ItemWalk<'a> {
    fn new(crates: &'a BTreeMap<String, Value>) -> Self {
        Self { crates, queue: VecDeque::new(), queued: BTreeSet::new(), items: BTreeSet::new() }
    }

    fn visit_crate(&mut self, name: &str) -> Result<()> {
        let before = self.items.len();
        if let Some(root) = self.find_root(name) {
            self.enqueue(name.to_owned(), root);
        }
        while let Some((path, parent)) = self.queue.pop_front() {
            self.visit_members(&path, parent);
        }

        if self.items.len() == before {
            let what = format!("{name} documents no items; has rustdoc changed its JSON format?");
            return Err(TaskError::Check { what });
        }
        Ok(())
    }

    fn visit_members(&mut self, path: &str, parent: Definition<'a>) {
        for member in parent.list_members() {
            if member.kind() == "use" {
                self.visit_reexport(path, member);
            } else if let Some(name) = member.json["name"].as_str() {
                self.record(path, name, member);
            }
        }
    }

    fn visit_reexport(&mut self, path: &str, reexport: Definition<'a>) {
        let Some(original) = self.find_original(reexport) else { return };
        if reexport.details()["is_glob"] == true {
            self.visit_members(path, original);
        } else if let Some(name) = reexport.details()["name"].as_str() {
            self.record(path, name, original);
        }
    }

    fn record(&mut self, path: &str, name: &str, definition: Definition<'a>) {
        let Some(kind) = to_disambiguator(definition.kind()) else { return };
        self.items.insert(Item::new(path, kind, name));
        self.enqueue(format!("{path}::{name}"), definition);
    }

    fn enqueue(&mut self, path: String, definition: Definition<'a>) {
        let is_new = self.queued.insert((definition.crate_name, definition.json["id"].to_string()));
        if is_new {
            self.queue.push_back((path, definition));
        }
    }

    fn find_root(&self, name: &str) -> Option<Definition<'a>> {
        let (crate_name, crate_json) = self.crates.get_key_value(name)?;
        let json = crate_json["index"].get(crate_json["root"].to_string())?;
        Some(Definition { crate_name, crate_json, json })
    }

    /// Returns the item that a `pub use` names, unless it is hidden or belongs to another project.
    fn find_original(&self, reexport: Definition<'a>) -> Option<Definition<'a>> {
        let id = &reexport.details()["id"];
        if let Some(local) = reexport.find(id) {
            return Some(local);
        }

        // IDs differ between crates, but the path and the kind of a definition are the same in all.
        let wanted = &reexport.crate_json["paths"][id.to_string()];
        let root = self.find_root(wanted["path"][0].as_str()?)?;
        let (id, _) = root.crate_json["paths"].as_object()?.iter().find(|(_, summary)| {
            summary["path"] == wanted["path"] && summary["kind"] == wanted["kind"]
        })?;
        let json = root.crate_json["index"].get(id)?;
        Some(Definition { json, ..root })
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_part_offers_only_what_is_reexported() {
        let facade = json!({
            "root": 0,
            "index": {
                "0": {"id": 0, "inner": {"module": {"items": [1]}}},
                "1": {"id": 1, "inner": {"use": {"name": "Renamed", "id": 9, "is_glob": false}}},
            },
            "paths": {"9": {"path": ["part", "Node"], "kind": "struct"}},
        });
        // The field 3 is hidden, so the index lacks it.
        let node = json!({"kind": {"plain": {"fields": [2, 3]}}, "impls": [4, 6]});
        let part = json!({
            "root": 0,
            "index": {
                "0": {"id": 0, "inner": {"module": {"items": [1, 8]}}},
                "1": {"id": 1, "name": "Node", "inner": {"struct": node}},
                "2": {"id": 2, "name": "name", "inner": {"struct_field": {}}},
                "4": {"id": 4, "inner": {"impl": {"trait": null, "items": [5]}}},
                "5": {"id": 5, "name": "new", "inner": {"function": {}}},
                "6": {"id": 6, "inner": {"impl": {"trait": {"path": "Clone"}, "items": [7]}}},
                "7": {"id": 7, "name": "clone", "inner": {"function": {}}},
                "8": {"id": 8, "name": "internal", "inner": {"function": {}}},
            },
            "paths": {"1": {"path": ["part", "Node"], "kind": "struct"}},
        });
        let crates = BTreeMap::from([("facade".to_owned(), facade), ("part".to_owned(), part)]);

        let mut walk = ItemWalk::new(&crates);
        walk.visit_crate("facade").unwrap();

        let expected = [
            Item::new("facade", "type", "Renamed"),
            Item::new("facade::Renamed", "field", "name"),
            Item::new("facade::Renamed", "value", "new"),
        ];
        assert_eq!(walk.items, BTreeSet::from(expected));
    }

    #[test]
    fn an_unknown_format_is_an_error() {
        let crates = BTreeMap::from([("facade".to_owned(), json!({"items": []}))]);
        assert!(ItemWalk::new(&crates).visit_crate("facade").is_err());
    }
}
