//! Finds the files of a release, and makes a later build from them.

use std::{
    fs,
    path::{Path, PathBuf},
    process::Command,
};

use super::system::remove_file;
use crate::{
    debian::remove_directory,
    error::{Result, TaskError, file_error},
    machine::run,
    programs::output,
};

/// The first digits of the commit of the later build.
const LATER_COMMIT: &str = "facade00";
/// A daemon that passes the checks before an upgrade, and then ends.
const BROKEN_DAEMON: &str = r#"#!/bin/sh
case "$*" in
*--version) exec "${0%/*}/jaco" --version ;;
*--check-*) exit 0 ;;
esac
exit 1
"#;
/// Replaces a text in all files below the working directory, also in programs, which stay as long as they are.
const REPLACE: &str = r#"grep -rlF "$1" . | xargs -d '\n' sed -i "s/$1/$2/g""#;

/// The package and the tarball for the machine.
pub(super) struct ReleaseFiles {
    package: PathBuf,
    tarball: PathBuf,
}

impl ReleaseFiles {
    /// Finds both files in a directory.
    pub(super) fn find(directory: &Path) -> Result<Self> {
        Ok(Self {
            package: find_file(directory, "jaco_", "_amd64.deb")?,
            tarball: find_file(directory, "jaco-", "-linux-x86_64.tar.gz")?,
        })
    }

    /// Copies both files into a directory.
    pub(super) fn copy_to(&self, directory: &Path) -> Result<()> {
        fs::create_dir_all(directory).map_err(file_error("create", directory))?;
        for file in [&self.package, &self.tarball] {
            let target = directory.join(file.file_name().unwrap_or_default());
            fs::copy(file, target).map_err(file_error("copy", file))?;
        }
        Ok(())
    }

    /// Writes a later build into a directory: the same programs with another commit, and a package with a higher version. The
    /// tarball in `broken` has a daemon that ends. Signs both with a new key, whose public half gets the path `public_key`.
    pub(super) fn write_later(
        &self,
        directory: &Path,
        broken: &Path,
        public_key: &Path,
    ) -> Result<()> {
        let work = directory.with_extension("work");
        for path in [directory, broken, &work] {
            remove_directory(path)?;
            fs::create_dir_all(path).map_err(file_error("create", path))?;
        }
        let tree = work.join("tarball");
        let commit = self.write_later_tarball(&tree, directory)?;
        self.write_later_package(&work.join("package"), directory, Some(&commit))?;
        let daemon = tree.join(self.top_directory()).join("bin/jacod");
        fs::write(&daemon, BROKEN_DAEMON).map_err(file_error("write", &daemon))?;
        self.pack(&tree, broken)?;
        let secret_key = work.join("signing.key");
        let mut create = Command::new("minisign");
        run(create.args(["-G", "-W", "-f", "-p"]).arg(public_key).arg("-s").arg(&secret_key))?;
        sign(directory, &secret_key)?;
        sign(broken, &secret_key)?;
        remove_directory(&work)
    }

    /// Returns the name of the directory in the tarball.
    fn top_directory(&self) -> String {
        let name = self.tarball.file_name().unwrap_or_default();
        name.to_string_lossy().trim_end_matches(".tar.gz").to_owned()
    }

    /// Packs the changed files of the tarball under the same name into a directory.
    fn pack(&self, tree: &Path, directory: &Path) -> Result<()> {
        let packed = directory.join(self.tarball.file_name().unwrap_or_default());
        let mut tar = Command::new("tar");
        tar.args(["--use-compress-program=gzip -1", "-cf"]).arg(packed);
        run(tar.arg("-C").arg(tree).arg(self.top_directory()))
    }

    /// Returns the first digits of the commit of this release.
    fn write_later_tarball(&self, tree: &Path, directory: &Path) -> Result<String> {
        fs::create_dir_all(tree).map_err(file_error("create", tree))?;
        run(Command::new("tar").arg("-xzf").arg(&self.tarball).arg("-C").arg(tree))?;
        let top = tree.join(self.top_directory());
        let version = top.join("VERSION");
        let text = fs::read_to_string(&version).map_err(file_error("read", &version))?;
        let commit = text.trim().split_once('+').and_then(|(_, c)| c.get(..LATER_COMMIT.len()));
        let commit = commit.ok_or_else(|| TaskError::Check {
            what: format!("{text:?} names no commit: build the release with `cargo xtask dist`"),
        })?;
        replace_commit(tree, commit)?;
        for program in ["jaco", "jacod"] {
            let reported = output(Command::new(top.join("bin").join(program)).arg("--version"))?;
            if !reported.contains(LATER_COMMIT) {
                let what = format!("the later {program} still calls itself {}", reported.trim());
                return Err(TaskError::Check { what });
            }
        }
        self.pack(tree, directory)?;
        Ok(commit.to_owned())
    }

    pub(super) fn write_later_package(
        &self,
        tree: &Path,
        directory: &Path,
        commit: Option<&str>,
    ) -> Result<()> {
        run(Command::new("dpkg-deb").arg("-R").arg(&self.package).arg(tree))?;
        if let Some(commit) = commit {
            replace_commit(tree, commit)?;
        }
        let control = tree.join("DEBIAN/control");
        run(Command::new("sed").args(["-i", "s/^Version: .*/&+later/"]).arg(control))?;
        // Without them, dpkg computes the checksums of the new files.
        remove_file(&tree.join("DEBIAN/md5sums"))?;
        let name = self.package.file_name().unwrap_or_default();
        let build = ["--root-owner-group", "-Zgzip", "-z1", "-b"];
        run(Command::new("dpkg-deb").args(build).arg(tree).arg(directory.join(name)))
    }
}

fn replace_commit(tree: &Path, commit: &str) -> Result<()> {
    let mut replace = Command::new("sh");
    replace.args(["-c", REPLACE, "sh", commit, LATER_COMMIT]);
    run(replace.current_dir(tree).env("LC_ALL", "C"))
}

/// Signs all files of a directory as a release.
fn sign(directory: &Path, secret_key: &Path) -> Result<()> {
    let sums = output(Command::new("sh").args(["-c", "sha256sum *"]).current_dir(directory))?;
    let path = directory.join("SHA256SUMS");
    fs::write(&path, sums).map_err(file_error("write", &path))?;
    run(Command::new("minisign").arg("-S").arg("-s").arg(secret_key).arg("-m").arg(&path))
}

fn find_file(directory: &Path, prefix: &str, suffix: &str) -> Result<PathBuf> {
    let entries = fs::read_dir(directory).map_err(file_error("list", directory))?;
    let is_requested = |path: &PathBuf| {
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        name.starts_with(prefix) && name.ends_with(suffix)
    };
    let found: Vec<_> = entries.flatten().map(|entry| entry.path()).filter(is_requested).collect();
    match &found[..] {
        [path] => Ok(path.clone()),
        [] => Err(TaskError::Check {
            what: format!(
                "no {prefix}…{suffix} in {}: run `cargo xtask dist` first",
                directory.display()
            ),
        }),
        _ => Err(TaskError::Check {
            what: format!("several versions: {found:?}. Use --packages with only one"),
        }),
    }
}
