//! Knows the releases, and builds their binaries.

use std::{fs, path::PathBuf, process::Command};

use crate::{
    error::{Result, file_error},
    machine::{cargo, run, target, workspace},
};

/// The commits of the releases, oldest first.
pub(crate) const RELEASES: &[&str] = &["f211ff6", "6d25d42", "a3453f5", "7d58c15"];
/// The commit of the oldest release that may share a cluster with this version.
pub(crate) const OLDEST_SUPPORTED_RELEASE: &str = "7d58c15";
/// The commit of the release before that one.
pub(crate) const OUTDATED_RELEASE: &str = "a3453f5";
/// The commit of the latest release.
pub(crate) const LATEST_RELEASE: &str = RELEASES[RELEASES.len() - 1];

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
