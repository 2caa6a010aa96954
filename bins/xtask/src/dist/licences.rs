//! Collects the licences of the crates that the programs contain.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt::Write as _,
    fs,
    path::Path,
};

use serde_json::Value;

use crate::{
    error::{Result, TaskError},
    machine::{cargo, workspace},
    programs::output,
};

/// The beginnings of the names of files with licences, in lower case.
const FILE_NAMES: [&str; 5] = ["license", "licence", "copying", "notice", "unlicense"];
/// Crates for other systems are not in the programs. Those for the two architectures do not differ.
const PLATFORM: &str = "x86_64-unknown-linux-gnu";

/// Returns all licences, each text once after the names of its crates.
pub(super) fn of_dependencies() -> Result<String> {
    let arguments = ["metadata", "--format-version", "1", "--filter-platform", PLATFORM];
    let metadata: Value =
        serde_json::from_str(&output(&mut cargo(&arguments))?).map_err(|error| {
            TaskError::Release(format!("cannot read the output of cargo metadata: {error}"))
        })?;
    let mut texts: BTreeMap<String, BTreeSet<String>> = BTreeMap::new();
    for package in dependencies(&metadata) {
        let text = |key: &str| package[key].as_str().unwrap_or_default();
        let name = format!("{} {} ({})", text("name"), text("version"), text("license"));
        let directory = Path::new(text("manifest_path")).parent();
        for licence in directory.map(read_licences_of_crate).unwrap_or_default() {
            texts.entry(licence).or_default().insert(name.clone());
        }
    }
    for licence in read_licences(&workspace().join("jaco-dashboard/assets/vendor")) {
        texts.entry(licence).or_default().insert("xterm.js (MIT)".to_owned());
    }
    let mut texts: Vec<_> = texts.into_iter().map(|(text, names)| (names, text)).collect();
    texts.sort();
    let mut all = "jaco and jacod contain these libraries under these licences.\n".to_owned();
    for (names, text) in texts {
        let names: Vec<String> = names.into_iter().collect();
        let _ = write!(all, "\n{}\n{}\n\n{}\n", "=".repeat(80), names.join("\n"), text.trim_end());
    }
    Ok(all)
}

/// Returns the packages from a registry that `jaco` and `jacod` are linked with.
fn dependencies(metadata: &Value) -> Vec<&Value> {
    let packages = elements(&metadata["packages"]);
    let nodes = elements(&metadata["resolve"]["nodes"]).iter();
    let nodes: BTreeMap<_, _> = nodes.map(|node| (node["id"].as_str(), &node["deps"])).collect();
    let is_program =
        |package: &&Value| matches!(package["name"].as_str(), Some("jaco-cli" | "jacod"));
    let mut open: Vec<_> = packages.iter().filter(is_program).map(|p| p["id"].as_str()).collect();
    let mut linked = BTreeSet::new();
    while let Some(id) = open.pop() {
        if !linked.insert(id) {
            continue;
        }
        // Others are only used to build or to test it.
        let is_linked = |dependency: &&Value| {
            elements(&dependency["dep_kinds"]).iter().any(|kind| kind["kind"].is_null())
        };
        let next = nodes.get(&id).into_iter().flat_map(|all| elements(all)).filter(is_linked);
        open.extend(next.map(|dependency| dependency["pkg"].as_str()));
    }
    let is_foreign = |package: &&Value| !package["source"].is_null();
    packages.iter().filter(|p| linked.contains(&p["id"].as_str())).filter(is_foreign).collect()
}

fn elements(value: &Value) -> &[Value] {
    value.as_array().map(Vec::as_slice).unwrap_or_default()
}

/// Returns the licences of a crate and of the C libraries in its directories, such as jemalloc.
fn read_licences_of_crate(directory: &Path) -> Vec<String> {
    let mut licences = read_licences(directory);
    for entry in fs::read_dir(directory).into_iter().flatten().flatten() {
        licences.extend(read_licences(&entry.path()));
    }
    licences
}

/// Returns the texts of the licences in a directory.
fn read_licences(directory: &Path) -> Vec<String> {
    let entries = fs::read_dir(directory).into_iter().flatten().flatten();
    let is_licence = |path: &Path| {
        let name = path.file_name().unwrap_or_default().to_string_lossy().to_lowercase();
        FILE_NAMES.iter().any(|beginning| name.starts_with(beginning)) && path.is_file()
    };
    let paths = entries.map(|entry| entry.path()).filter(|path| is_licence(path));
    paths
        .filter_map(|path| fs::read(path).ok())
        .map(|t| String::from_utf8_lossy(&t).into())
        .collect()
}

#[cfg(test)]
mod unit_tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn only_crates_that_are_linked_with_the_programs_count() {
        let package =
            |name: &str, source: Option<&str>| json!({"id": name, "name": name, "source": source});
        let node = |id: &str, deps: &[(&str, Option<&str>)]| {
            let deps =
                deps.iter().map(|(id, kind)| json!({"pkg": id, "dep_kinds": [{"kind": kind}]}));
            json!({"id": id, "deps": deps.collect::<Vec<_>>()})
        };
        let registry = Some("registry");
        let metadata = json!({
            "packages": [
                package("jacod", None), package("own", None), package("linked", registry),
                package("below", registry), package("builds", registry), package("other", registry),
            ],
            "resolve": {"nodes": [
                node("jacod", &[("own", None), ("builds", Some("build"))]),
                node("own", &[("linked", None)]),
                node("linked", &[("below", None), ("jacod", Some("dev"))]),
            ]},
        });
        let names: Vec<_> = dependencies(&metadata).iter().map(|p| p["name"].as_str()).collect();
        assert_eq!(names, [Some("linked"), Some("below")]);
    }
}
