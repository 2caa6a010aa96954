//! Writes the package for Fedora, openSUSE and their relatives.

use std::collections::BTreeSet;

use rpm::{BuildConfig, CompressionWithLevel, Dependency, FileOptions, PackageBuilder, Scriptlet};

use super::{
    description::{DESCRIPTION, LICENCE, MAINTAINER, NAME, SUMMARY, Scripts},
    programs::Programs,
    release::Release,
    tree::{Content, FileKind, FileTree},
};
use crate::error::Result;

/// The number of this package among those of the same version.
const REVISION: &str = "1";
/// Container engines: that of Fedora or Docker's own, whichever there is, and that of openSUSE. Elsewhere, `docker` can be a
/// name of Podman. As on Debian, none is required.
const RECOMMENDED: [&str; 2] = ["(moby-engine or docker-ce)", "(docker if zypper)"];
/// Higher levels take minutes and save little.
const COMPRESSION: CompressionWithLevel = CompressionWithLevel::Zstd(9);

pub(super) fn file_name(programs: &Programs, release: &Release) -> String {
    format!("{NAME}-{}-{REVISION}.{}.rpm", release.version, programs.architecture.name())
}

pub(super) fn build(
    tree: &FileTree,
    programs: &Programs,
    scripts: &Scripts,
    release: &Release,
) -> Result<Vec<u8>> {
    let version = release.package_version();
    let architecture = programs.architecture.name();
    let mut package = PackageBuilder::new(NAME, &version, LICENCE, architecture, SUMMARY);
    // This comes first: files get the time that is configured when they are added.
    package.using_config(BuildConfig::default().compression(COMPRESSION).source_date(release.time));
    package.release(REVISION).description(DESCRIPTION).vendor(MAINTAINER);
    package.requires(Dependency::any("git-core"));
    package.requires(Dependency::any("nftables"));
    for engine in RECOMMENDED {
        package.recommends(Dependency::any(engine));
    }
    if let Some(minor) = programs.needed_glibc {
        package.requires(Dependency::greater_eq("glibc", format!("2.{minor}")));
    }
    package.post_install_script(Scriptlet::new(scripts.after_install.as_str()));
    package.pre_uninstall_script(Scriptlet::new(scripts.before_removal.as_str()));
    package.post_uninstall_script(Scriptlet::new(scripts.after_removal.as_str()));
    for directory in own_directories(tree) {
        package.with_dir_entry(FileOptions::dir(format!("/{directory}")).permissions(0o755))?;
    }
    for (path, file) in tree {
        let path = format!("/{path}");
        match &file.content {
            Content::Link(target) => {
                package.with_symlink(FileOptions::symlink(path, *target))?;
            }
            Content::Bytes(bytes) => {
                let is_documentation = path.contains("/share/doc/") || path.contains("/share/man/");
                let mut options = FileOptions::new(path).permissions(file.kind.mode());
                if file.kind == FileKind::Configuration {
                    options = options.config().noreplace();
                } else if is_documentation {
                    options = options.doc();
                }
                package.with_file_contents(bytes.clone(), options)?;
            }
        }
    }
    let mut bytes = Vec::new();
    package.build()?.write(&mut bytes)?;
    Ok(bytes)
}

/// Returns the directories that only this package has. rpm removes a directory only with the package that lists it.
fn own_directories(tree: &FileTree) -> BTreeSet<&str> {
    let above =
        tree.keys().flat_map(|path| path.match_indices('/').map(move |(end, _)| &path[..end]));
    above.filter(|directory| directory.split('/').any(|part| part == NAME)).collect()
}

#[cfg(test)]
mod unit_tests {
    use super::*;
    use crate::dist::tree::InstalledFile;

    #[test]
    fn directories_of_the_system_are_not_listed() {
        let file = |path: &str| (path.to_owned(), InstalledFile::new(FileKind::Data, ""));
        let tree = FileTree::from(
            ["usr/bin/jaco", "etc/jaco/a.yaml", "usr/share/doc/jaco/docs/a"].map(file),
        );
        let expected = ["etc/jaco", "usr/share/doc/jaco", "usr/share/doc/jaco/docs"];
        assert_eq!(own_directories(&tree), expected.into());
    }
}
