//! Remembers which warnings `jaco apply` has shown, so that later applies count them in one line.
//!
//! The cache has one file for each deployment of each cluster. It holds only digests, because a
//! warning may quote a manifest. No failure here may fail a command: without the file, every
//! warning is shown.

use std::{
    collections::BTreeSet,
    fs,
    os::unix::fs::MetadataExt as _,
    path::{Path, PathBuf},
    time::Duration,
};

use jaco_client::{Client, Diagnostic, write_private};
use jaco_model::model::{DeploymentName, Digest};

use crate::{dial::Environment, output::Output};

/// Time limit for the request that identifies the cluster.
const CLUSTER_ID_TIMEOUT: Duration = Duration::from_secs(2);

/// Returns the user's cache directory for JACO, if the environment specifies a home.
pub(crate) fn find_cache_directory(env: &Environment) -> Option<PathBuf> {
    let path = |name| env.var(name).map(PathBuf::from).filter(|path| path.is_absolute());
    // Accounts of services often have a home such as /nonexistent, which must not be created.
    let in_home = || path("HOME").filter(|home| home.is_dir()).map(|home| home.join(".cache"));
    Some(path("XDG_CACHE_HOME").or_else(in_home)?.join("jaco"))
}

/// The warnings that earlier applies have shown for one deployment of one cluster.
#[derive(Default)]
pub(crate) struct ShownWarnings {
    /// `None` if nothing can be remembered.
    file: Option<PathBuf>,
    digests: BTreeSet<Digest>,
}

impl ShownWarnings {
    /// Reads the record of a deployment. It is empty if there is no cache or the cluster cannot be
    /// identified.
    pub(crate) async fn load(deployment: &DeploymentName, client: &Client, out: &Output) -> Self {
        let Some(cache) = &out.cache_directory else { return Self::default() };
        let status = tokio::time::timeout(CLUSTER_ID_TIMEOUT, client.cluster_status()).await;
        let Ok(Ok(status)) = status else { return Self::default() };
        let Some(cluster) = status.cluster_id else { return Self::default() };

        let name = Digest::of(format!("{cluster}/{deployment}").as_bytes());
        let file = cache.join("warnings").join(name.to_string());
        let text = fs::read_to_string(&file).unwrap_or_default();
        let digests = text.lines().filter_map(|line| line.parse().ok()).collect();
        Self { file: Some(file), digests }
    }

    /// Prints the warnings that are new or about data, and counts the others in one line. `-v`
    /// prints all of them.
    pub(crate) fn print(&self, warnings: &[Diagnostic], out: &Output) {
        let (folded, shown): (Vec<_>, Vec<_>) = warnings.iter().cloned().partition(|warning| {
            !out.verbose && !warning.is_about_data() && self.digests.contains(&digest(warning))
        });
        out.warnings(&shown);
        match folded.len() {
            0 => {}
            1 => out.say("1 warning from an earlier apply still holds; -v shows it."),
            n => out.say(&format!("{n} warnings from earlier applies still hold; -v shows them.")),
        }
    }

    /// Records the warnings of a successful apply, and forgets those that no longer hold. `-q` has
    /// shown no new warning.
    pub(crate) fn save(self, warnings: &[Diagnostic], out: &Output) {
        let current = warnings.iter().filter(|warning| !warning.is_about_data()).map(digest);
        let shown: BTreeSet<_> =
            current.filter(|digest| !out.quiet || self.digests.contains(digest)).collect();
        let Some(file) = self.file else { return };
        if shown == self.digests || !is_own(&file) {
            return;
        }

        let lines: Vec<_> = shown.iter().map(ToString::to_string).collect();
        // If this fails, the next apply shows the warnings again.
        let _ = write_private(&file, &lines.join("\n"));
    }
}

/// Identifies a warning without its position, which changes with every edit above it.
fn digest(warning: &Diagnostic) -> Digest {
    Digest::of(format!("{}\0{}", warning.path, warning.message).as_bytes())
}

/// Returns whether a path, or its nearest existing parent, belongs to this user. With `sudo -E`,
/// root must not create directories in another user's home.
pub(crate) fn is_own(path: &Path) -> bool {
    let nearest = path.ancestors().find_map(|ancestor| fs::metadata(ancestor).ok());
    nearest.is_some_and(|metadata| metadata.uid() == rustix::process::geteuid().as_raw())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_cache_is_where_the_environment_says() {
        let home = tempfile::tempdir().unwrap();
        let find = |variables: &[(&str, &str)]| {
            find_cache_directory(&Environment::new(variables.iter().copied(), "/nonexistent"))
        };
        let at_home = ("HOME", home.path().to_str().unwrap());
        assert_eq!(find(&[at_home, ("XDG_CACHE_HOME", "")]), Some(home.path().join(".cache/jaco")));
        assert_eq!(find(&[at_home, ("XDG_CACHE_HOME", "/cache")]), Some("/cache/jaco".into()));
        assert_eq!(find(&[("HOME", home.path().join("absent").to_str().unwrap())]), None);
        assert_eq!(find(&[]), None);
    }
}
