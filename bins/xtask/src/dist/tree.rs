//! The table of the files that a release installs. Packages and archive are made from it.

use std::{collections::BTreeMap, fs, io, path::Path};

use flate2::Compression;

use super::{archive::gzip, licences, pages, programs::Programs};
use crate::{
    error::{Result, file_error},
    machine::workspace,
};

/// Files by their path in a package, without the first slash.
pub(super) type FileTree = BTreeMap<String, InstalledFile>;

pub(super) struct InstalledFile {
    pub(super) kind: FileKind,
    pub(super) content: Content,
}

pub(super) enum Content {
    Bytes(Vec<u8>),
    /// A link with this target.
    Link(&'static str),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum FileKind {
    Program,
    Data,
    /// Keeps the changes of the operator in an upgrade.
    Configuration,
}

impl FileKind {
    pub(super) fn mode(self) -> u16 {
        if self == Self::Program { 0o755 } else { 0o644 }
    }
}

impl InstalledFile {
    pub(super) fn new(kind: FileKind, bytes: impl Into<Vec<u8>>) -> Self {
        Self { kind, content: Content::Bytes(bytes.into()) }
    }

    /// Returns the bytes in the file; none for a link.
    pub(super) fn bytes(&self) -> &[u8] {
        match &self.content {
            Content::Bytes(bytes) => bytes,
            Content::Link(_) => &[],
        }
    }
}

/// Files of the repository, with their paths in a package.
const FILES: &[(&str, &str, FileKind)] = &[
    ("packaging/service.sh", "usr/lib/jaco/service", FileKind::Program),
    ("packaging/purge.sh", "usr/lib/jaco/purge", FileKind::Program),
    ("packaging/jaco.service", "usr/lib/systemd/system/jaco.service", FileKind::Data),
    ("packaging/jaco-upgrade.path", "usr/lib/systemd/system/jaco-upgrade.path", FileKind::Data),
    (
        "packaging/jaco-upgrade.service",
        "usr/lib/systemd/system/jaco-upgrade.service",
        FileKind::Data,
    ),
    ("packaging/jacod.yaml", "etc/jaco/jacod.yaml", FileKind::Configuration),
    ("packaging/copyright", "usr/share/doc/jaco/copyright", FileKind::Data),
    ("LICENSE", "usr/share/doc/jaco/LICENSE", FileKind::Data),
];
/// The other name of the unit. Once it is enabled, `Alias=` provides the name too.
const ALIAS: (&str, &str) = ("usr/lib/systemd/system/jacod.service", "jaco.service");
/// The directory of the manual, here and below that of the package.
const MANUAL: &str = "docs";
const DOCUMENTATION: &str = "usr/share/doc/jaco";

/// Collects all files. `jaco` is a program that runs on this machine, and prints its own documentation.
pub(super) fn collect(programs: &Programs, jaco: &Path) -> Result<FileTree> {
    let mut tree = FileTree::new();
    for (name, program) in [("jaco", &programs.jaco), ("jacod", &programs.jacod)] {
        let file = InstalledFile::new(FileKind::Program, program.as_slice());
        tree.insert(format!("usr/bin/{name}"), file);
    }
    for (source, path, kind) in FILES {
        tree.insert(
            (*path).to_owned(),
            InstalledFile::new(*kind, read(&workspace().join(source))?),
        );
    }
    let (path, target) = ALIAS;
    let alias = InstalledFile { kind: FileKind::Data, content: Content::Link(target) };
    tree.insert(path.to_owned(), alias);
    add_directory(&mut tree, &workspace().join(MANUAL), &format!("{DOCUMENTATION}/{MANUAL}"))?;
    let changes = read(&workspace().join("CHANGELOG.md"))?;
    add_compressed(&mut tree, format!("{DOCUMENTATION}/changelog.gz"), &changes);
    let licences = licences::of_dependencies()?;
    add_compressed(&mut tree, format!("{DOCUMENTATION}/dependencies.gz"), licences.as_bytes());
    pages::add(&mut tree, jaco)?;
    Ok(tree)
}

/// Adds a text that programs read compressed.
pub(super) fn add_compressed(tree: &mut FileTree, path: String, text: &[u8]) {
    tree.insert(path, InstalledFile::new(FileKind::Data, gzip(text, Compression::best())));
}

fn add_directory(tree: &mut FileTree, directory: &Path, path: &str) -> Result<()> {
    let list = fs::read_dir(directory).and_then(Iterator::collect::<io::Result<Vec<_>>>);
    for entry in list.map_err(file_error("list", directory))? {
        let source = entry.path();
        let path = format!("{path}/{}", entry.file_name().display());
        if source.is_dir() {
            add_directory(tree, &source, &path)?
        } else {
            drop(tree.insert(path, InstalledFile::new(FileKind::Data, read(&source)?)))
        }
    }
    Ok(())
}

fn read(path: &Path) -> Result<Vec<u8>> {
    fs::read(path).map_err(file_error("read", path))
}
