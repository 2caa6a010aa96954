//! Writes the package for Debian and its relatives.

use std::{collections::BTreeMap, fmt::Write as _};

use flate2::Compression;

use super::{
    archive::{ar, gzip, tar},
    description::{DESCRIPTION, MAINTAINER, NAME, SUMMARY, Scripts},
    programs::Programs,
    release::Release,
    tree::{FileKind, FileTree, InstalledFile},
};
use crate::error::Result;

/// Other packages have an engine too, so none is required.
const RECOMMENDED: &str =
    "docker.io (>= 20.10) | docker-ce (>= 5:20.10), ca-certificates, ssh-client";
/// Where zsh finds completions of packages on Debian, and where on other systems.
const ZSH_DIRECTORIES: (&str, &str) = ("/zsh/vendor-completions/", "/zsh/site-functions/");

pub(super) fn file_name(programs: &Programs, release: &Release) -> String {
    format!("{NAME}_{}_{}.deb", release.version, programs.architecture.debian_name())
}

pub(super) fn build(
    tree: &FileTree,
    programs: &Programs,
    scripts: &Scripts,
    release: &Release,
) -> Result<Vec<u8>> {
    let control = FileTree::from([
        file("control", FileKind::Data, &control(tree, programs, release)),
        file("conffiles", FileKind::Data, &conffiles(tree)),
        file("postinst", FileKind::Program, &scripts.after_install),
        file("prerm", FileKind::Program, &scripts.before_removal),
        file("postrm", FileKind::Program, &scripts.after_removal),
    ]);
    let (debian, other) = ZSH_DIRECTORIES;
    let control = pack(control.iter().map(|(path, file)| (path.clone(), file)), release)?;
    let data = tree.iter().map(|(path, file)| (path.replace(other, debian), file));
    let data = pack(data, release)?;
    let members: [(&str, &[u8]); 3] =
        [("debian-binary", b"2.0\n"), ("control.tar.gz", &control), ("data.tar.gz", &data)];
    Ok(ar(&members, release.time))
}

fn file(name: &str, kind: FileKind, text: &str) -> (String, InstalledFile) {
    (name.to_owned(), InstalledFile::new(kind, text))
}

fn pack<'a>(
    files: impl Iterator<Item = (String, &'a InstalledFile)>,
    release: &Release,
) -> Result<Vec<u8>> {
    let files: BTreeMap<_, _> = files.collect();
    Ok(gzip(&tar(&files, release.time)?, Compression::default()))
}

fn control(tree: &FileTree, programs: &Programs, release: &Release) -> String {
    let libc = programs.needed_glibc.map(|minor| format!("libc6 (>= 2.{minor}), "));
    let bytes: usize = tree.values().map(|file| file.bytes().len()).sum();
    let mut text = String::new();
    let mut write = |field: &str, value: &str| {
        let _ = writeln!(text, "{field}: {value}");
    };
    write("Package", NAME);
    write("Version", &release.package_version());
    write("Architecture", programs.architecture.debian_name());
    // Debian requires an address.
    let address = std::env::var("DEBEMAIL").unwrap_or_else(|_| "root@localhost".to_owned());
    write("Maintainer", &format!("{MAINTAINER} <{address}>"));
    write("Installed-Size", &bytes.div_ceil(1024).to_string());
    write("Depends", &format!("{}git, nftables", libc.unwrap_or_default()));
    write("Recommends", RECOMMENDED);
    write("Section", "admin");
    write("Priority", "optional");
    write("Description", &format!("{SUMMARY}\n {}", DESCRIPTION.replace('\n', "\n ")));
    text
}

/// Lists the files whose changes dpkg keeps.
fn conffiles(tree: &FileTree) -> String {
    let files = tree.iter().filter(|(_, file)| file.kind == FileKind::Configuration);
    files.map(|(path, _)| format!("/{path}\n")).collect()
}
