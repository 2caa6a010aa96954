//! Checks the arrows between the modules of the engine, as `docs/architecture.md` draws them.

use crate::source_text;

use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    path::{Path, PathBuf},
};

/// The crates that act on the host.
const NODE_SIDE_CRATES: &[&str] = &["jaco_runtime", "jaco_net", "jaco_ingress"];
/// The sources of the engine's parts, relative to those of the engine.
const PARTS: &[&str] = &["../state/src", "../raft/src", "../control/src", "../monitoring/src"];
/// The only module of these parts that may name such a crate.
const ISSUER: &str = "../control/src/control/certificates/";

fn source() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../../jaco-engine/src")
}

/// Returns every source file below a folder of the engine, by its path in `src`, without its inline tests.
fn sources(folder: &str) -> BTreeMap<String, String> {
    let mut folders = vec![source().join(folder)];
    let mut found = BTreeMap::new();
    while let Some(folder) = folders.pop() {
        for entry in fs::read_dir(&folder).expect("a readable source folder") {
            let path = entry.expect("a readable entry").path();
            if path.is_dir() {
                folders.push(path);
            } else if path.extension().is_some_and(|e| e == "rs") {
                let name = path.strip_prefix(source()).expect("a file of this crate");
                let text = fs::read_to_string(&path).expect("a readable source file");
                found.insert(name.display().to_string(), source_text::without_test_module(&text));
            }
        }
    }
    found
}

#[test]
fn only_the_node_and_the_issuer_name_crates_that_act_on_the_host() {
    assert!(source().join(ISSUER).is_dir(), "{ISSUER} has moved: correct this test");
    let mut found = Vec::new();
    let files = PARTS.iter().flat_map(|part| sources(part));
    for (file, text) in files.filter(|(file, _)| !file.starts_with(ISSUER)) {
        let named = NODE_SIDE_CRATES.iter().filter(|name| text.contains(**name));
        found.extend(named.map(|name| format!("{file} names {name}")));
    }
    assert!(found.is_empty(), "{}", found.join("\n"));
}

/// The modules of `node`, each with the modules that it imports.
struct Imports(BTreeMap<String, BTreeSet<String>>);

impl Imports {
    fn of_node() -> Self {
        let files = sources("node");
        let module =
            |file: &str| file.trim_end_matches(".rs").trim_end_matches("/mod").replace('/', "::");
        let modules: BTreeSet<String> = files.keys().map(|file| module(file)).collect();
        let shipped = files.iter().filter(|(file, _)| !file.contains("tests"));
        let imports = shipped.map(|(file, text)| {
            let own = module(file);
            let parent = own.rsplit_once("::").map_or("", |(parent, _)| parent);
            let named = paths(text, &own, parent);
            let imported = named.iter().filter_map(|path| defining_module(path, &modules));
            (own.clone(), imported.filter(|other| *other != own).collect())
        });
        Self(imports.collect())
    }

    /// Returns the modules that a module reaches through imports.
    fn reached_from(&self, start: &str) -> BTreeSet<&str> {
        let mut open = vec![start];
        let mut reached = BTreeSet::new();
        while let Some(module) = open.pop() {
            for next in self.0.get(module).into_iter().flatten() {
                if reached.insert(next.as_str()) {
                    open.push(next);
                }
            }
        }
        reached
    }
}

/// Returns the module that a path leads to: the longest part of it that is one.
fn defining_module(path: &str, modules: &BTreeSet<String>) -> Option<String> {
    let mut path = path;
    loop {
        if modules.contains(path) {
            return Some(path.to_owned());
        }
        path = path.rsplit_once("::")?.0;
    }
}

/// Returns the paths of all items that a file imports from this crate, from the root of the crate.
fn paths(text: &str, own: &str, parent: &str) -> Vec<String> {
    let uses = text.split("\nuse ").skip(1).filter_map(|rest| rest.split_once(';'));
    let mut found = Vec::new();
    for (tree, _) in uses {
        let tree: String = tree.split_whitespace().collect::<Vec<_>>().join(" ");
        let root = [("crate::", ""), ("super::", parent), ("self::", own)];
        for (prefix, base) in root {
            if let Some(rest) = tree.strip_prefix(prefix) {
                let base = if base.is_empty() { String::new() } else { format!("{base}::") };
                expand(&base, rest, &mut found);
            }
        }
    }
    found
}

/// Writes out the paths of `a::{b, c::d}`.
fn expand(prefix: &str, tree: &str, found: &mut Vec<String>) {
    let Some((head, list)) = tree.split_once('{') else {
        found.push(format!("{prefix}{}", tree.trim()));
        return;
    };
    let mut depth = 0_usize;
    let mut part = String::new();
    let inner = list.trim_end().strip_suffix('}').unwrap_or(list);
    for letter in inner.chars().chain([',']) {
        match letter {
            ',' if depth == 0 => {
                if !part.trim().is_empty() {
                    expand(&format!("{prefix}{head}"), part.trim(), found);
                }
                part.clear();
                continue;
            }
            '{' => depth += 1,
            '}' => depth -= 1,
            _ => {}
        }
        part.push(letter);
    }
}

#[test]
fn no_circle_of_imports_crosses_the_folders_of_the_node() {
    let imports = Imports::of_node();
    assert!(imports.0.len() > 40, "only {} modules found", imports.0.len());
    let folder = |module: &str| module.split("::").nth(1).map(str::to_owned);
    let folder_of = |module: &str| match module.split("::").count() {
        // A file directly in `node` belongs to that folder.
        ..3 if !source().join(module.replace("::", "/")).is_dir() => None,
        _ => folder(module),
    };
    let mut circles = Vec::new();
    for module in imports.0.keys() {
        for other in imports.reached_from(module) {
            let back = imports.reached_from(other).contains(module.as_str());
            if back && folder_of(module) != folder_of(other) {
                circles.push(format!("{module} and {other} import each other"));
            }
        }
    }
    assert!(circles.is_empty(), "{}", circles.join("\n"));
}

#[test]
fn imports_are_written_out() {
    let text = "\nuse super::{a::B, c::{self, D}};\nuse crate::node::{e, f::{G}};\nuse std::fs;\n";
    let found = paths(text, "node::x::y", "node::x");
    let expected = ["node::x::a::B", "node::x::c::self", "node::x::c::D", "node::e", "node::f::G"];
    assert_eq!(found, expected);
}
