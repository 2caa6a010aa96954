//! Maintains and checks `tests/released/items.txt`, the list of the public items of all releases.
//!
//! For the check, each item becomes a link in the documentation of an empty crate, and rustdoc resolves the links against
//! the built libraries. Like the compiler, it follows re-exports and aliases. This takes seconds, but does not notice
//! another signature, or a field or method that has become private.

use std::{collections::BTreeSet, env, fs, process::Command};

use crate::{
    error::{Result, TaskError, file_error},
    machine::{run, target, workspace},
    say,
};

/// The list of the items, in the workspace.
const ITEMS: &str = "tests/released/items.txt";
/// The first lines of the list.
const HEADER: &str = "\
# The public items of all releases with all features. Every later version must have them.
# Each line has a module or a type, a kind of item, and the names of its items of this kind.
# `cargo xtask released add-items` adds those of a new release. Do not remove any.
";

/// A public item of a crate. The list is sorted by these fields, in their order.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Item {
    /// The path of its module or type.
    pub(super) parent: String,
    /// Its kind, as a disambiguator of rustdoc: `type`, `value`, `macro`, `field` or `variant`.
    pub(super) kind: String,
    pub(super) name: String,
}

impl Item {
    pub(super) fn new(parent: &str, kind: &str, name: &str) -> Self {
        Self { parent: parent.to_owned(), kind: kind.to_owned(), name: name.to_owned() }
    }

    fn crate_name(&self) -> &str {
        self.parent.split_once("::").map_or(&self.parent, |(name, _)| name)
    }

    fn to_doc_line(&self) -> String {
        format!("//! [`{}@{}::{}`]\n", self.kind, self.parent, self.name)
    }
}

/// Fails if a library that [`crate::programs::build`] has built lacks an item. Rustdoc names each one.
pub(crate) fn check() -> Result<()> {
    let items = read()?;

    let directory = target().join("released-items");
    fs::create_dir_all(&directory).map_err(file_error("create", &directory))?;
    let source = directory.join("items.rs");
    let links: String = items.iter().map(Item::to_doc_line).collect();
    fs::write(&source, links).map_err(file_error("write", &source))?;

    let built = target().join("debug");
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

/// Adds items to the list, and keeps all that it has.
pub(super) fn add(offered: BTreeSet<Item>) -> Result<()> {
    let mut items = read()?;
    let before = items.len();
    items.extend(offered);

    let path = workspace().join(ITEMS);
    fs::write(&path, render(&items)).map_err(file_error("write", &path))?;

    say::note(&format!("{ITEMS} has {} items; {} are new", items.len(), items.len() - before));
    Ok(())
}

fn read() -> Result<BTreeSet<Item>> {
    let path = workspace().join(ITEMS);
    let list = fs::read_to_string(&path).map_err(file_error("read", &path))?;
    parse(&list)
}

/// Reads lines with a parent, a kind and the names of items. Skips comments and empty lines.
fn parse(list: &str) -> Result<BTreeSet<Item>> {
    let mut items = BTreeSet::new();
    for (number, line) in (1..).zip(list.lines()).filter(|(_, line)| !line.starts_with('#')) {
        match line.split_whitespace().collect::<Vec<_>>()[..] {
            [] => {}
            [parent, kind, ref names @ ..] if !names.is_empty() => {
                items.extend(names.iter().map(|name| Item::new(parent, kind, name)));
            }
            _ => {
                let what = format!("{ITEMS}:{number}: expected a path, a kind and names");
                return Err(TaskError::Check { what });
            }
        }
    }
    Ok(items)
}

/// Returns the list with one line for each parent and kind.
fn render(items: &BTreeSet<Item>) -> String {
    let items: Vec<&Item> = items.iter().collect();
    let mut list = HEADER.to_owned();
    for line in items.chunk_by(|a, b| a.parent == b.parent && a.kind == b.kind) {
        let mut words = vec![line[0].parent.as_str(), line[0].kind.as_str()];
        words.extend(line.iter().map(|item| item.name.as_str()));
        list.push_str(&words.join(" "));
        list.push('\n');
    }
    list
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
        assert_eq!(items.first().unwrap().crate_name(), "jaco_api");
    }

    #[test]
    fn a_line_without_names_is_refused() {
        let error = parse("jaco_api type model\njaco_api::model type\n").unwrap_err();
        assert!(error.to_string().contains("items.txt:2: expected"), "{error}");
    }

    #[test]
    fn names_of_one_parent_and_kind_share_a_line() {
        let items = parse("a::B value new\na type C\na::B field id\na type B C\n").unwrap();
        let expected = "a type B C\na::B field id\na::B value new\n";
        assert_eq!(render(&items), format!("{HEADER}{expected}"));
    }
}
