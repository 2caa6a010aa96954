//! Checks that the crates still have every public item of each release, as a step of `cargo xtask test`, and builds
//! the binaries of the releases.
//!
//! `tests/released/items.txt` lists the items. Each becomes a link in the documentation of an empty crate, and rustdoc
//! resolves the links against the built libraries. Like the compiler, it follows re-exports and aliases. This takes
//! seconds, but does not notice another signature, or a field or method that has become private.

use std::{collections::BTreeSet, env, fs, path::PathBuf, process::Command};

use crate::{
    error::{Result, TaskError, file_error},
    machine::{cargo, run, target, workspace},
    say,
};

/// The commits of the releases, oldest first.
pub(crate) const RELEASES: &[&str] = &["f211ff6", "6d25d42"];
/// The commit of the latest release.
pub(crate) const LATEST_RELEASE: &str = RELEASES[RELEASES.len() - 1];
/// The list of the items, in the workspace.
const ITEMS: &str = "tests/released/items.txt";

/// Fails if a library that [`crate::programs::build`] has built lacks an item. Rustdoc names each one.
pub(crate) fn check() -> Result<()> {
    let list = workspace().join(ITEMS);
    let list = fs::read_to_string(&list).map_err(file_error("read", &list))?;
    let items = parse(&list)?;
    let built = target().join("debug");
    let directory = target().join("released-items");
    fs::create_dir_all(&directory).map_err(file_error("create", &directory))?;
    let source = directory.join("items.rs");
    let links: String = items.iter().map(Item::to_doc_line).collect();
    fs::write(&source, links).map_err(file_error("write", &source))?;

    let mut rustdoc = Command::new(env::var_os("RUSTDOC").unwrap_or_else(|| "rustdoc".into()));
    rustdoc.arg(&source).args(["--edition=2024", "--deny=rustdoc::broken_intra_doc_links"]);
    rustdoc.arg("--out-dir").arg(&directory).arg("-L").arg(built.join("deps"));
    for name in items.iter().map(Item::crate_name).collect::<BTreeSet<_>>() {
        rustdoc.arg(format!("--extern={name}={}/lib{name}.rlib", built.display()));
    }
    run(rustdoc.current_dir(workspace()))?;
    say::note(&format!("all {} released items exist", items.len()));
    Ok(())
}

/// Returns a directory with `jaco` and `jacod` of a release. Builds them from its commit the first time.
pub(crate) fn build_binaries(release: &str) -> Result<PathBuf> {
    let directory = target().join("released").join(release);
    let binaries = directory.join("target/debug");
    if !["jaco", "jacod"].iter().all(|name| binaries.join(name).exists()) {
        fs::create_dir_all(&directory).map_err(file_error("create", &directory))?;
        let archive = directory.join("source.tar");
        let mut export = Command::new("git");
        run(export.args(["archive", release, "-o"]).arg(&archive).current_dir(workspace()))?;
        run(Command::new("tar").arg("-xf").arg(&archive).current_dir(&directory))?;
        let cli = if release == RELEASES[0] { "jaco" } else { "jaco-cli" };
        let mut build = cargo(&["build", "-q", "--locked", "-p", cli, "-p", "jacod"]);
        run(build.current_dir(&directory).env("CARGO_TARGET_DIR", directory.join("target")))?;
    }
    Ok(binaries)
}

/// A public item of a crate.
#[derive(Debug)]
struct Item<'a> {
    /// The path of its module or type.
    parent: &'a str,
    /// Its kind, as a disambiguator of rustdoc: `type`, `value`, `field` or `variant`.
    kind: &'a str,
    name: &'a str,
}

impl<'a> Item<'a> {
    fn crate_name(&self) -> &'a str {
        self.parent.split_once("::").map_or(self.parent, |(name, _)| name)
    }

    fn to_doc_line(&self) -> String {
        format!("//! [`{}@{}::{}`]\n", self.kind, self.parent, self.name)
    }
}

/// Reads lines with a parent, a kind and the names of items. Skips comments and empty lines.
fn parse(list: &str) -> Result<Vec<Item<'_>>> {
    let mut items = Vec::new();
    for (number, line) in (1..).zip(list.lines()).filter(|(_, line)| !line.starts_with('#')) {
        match line.split_whitespace().collect::<Vec<_>>()[..] {
            [] => {}
            [parent, kind, ref names @ ..] if !names.is_empty() => {
                items.extend(names.iter().map(|name| Item { parent, kind, name }));
            }
            _ => {
                let what = format!("{ITEMS}:{number}: expected a path, a kind and names");
                return Err(TaskError::Check { what });
            }
        }
    }
    Ok(items)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_name_becomes_a_link() {
        let items = parse("# Items\n\njaco_api::model::Node field id name\r\n").unwrap();
        let links: String = items.iter().map(Item::to_doc_line).collect();
        let expected =
            "//! [`field@jaco_api::model::Node::id`]\n//! [`field@jaco_api::model::Node::name`]\n";
        assert_eq!(links, expected);
        assert_eq!(items[0].crate_name(), "jaco_api");
    }

    #[test]
    fn a_line_without_names_is_refused() {
        let error = parse("jaco_api type model\njaco_api::model type\n").unwrap_err();
        assert!(error.to_string().contains("items.txt:2: expected"), "{error}");
    }
}
