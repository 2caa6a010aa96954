//! The installed programs. Both are links into the directory of one version, so that one rename changes both.
//!
//! | path below the prefix | content |
//! |---|---|
//! | `bin/jaco`, `bin/jacod` | links to `../lib/jaco/current/<program>` |
//! | `lib/jaco/versions/<version>/` | the two programs of a version |
//! | `lib/jaco/current` | link to the version in use |
//! | `lib/jaco/previous` | link to the version before it |
//!
//! Each method changes one thing at a time: after a crash, both programs are there and belong together.

use std::{
    fs::{self, File},
    io,
    path::{Path, PathBuf},
    time::SystemTime,
};

use jaco_model::model::NodeVersion;

use super::{
    disk::{
        check_space, create_directory, has_same_content, label_as_programs, replace_link,
        write_program,
    },
    error::UpgradeError,
    version::is_same_build,
};

/// The programs of a release.
pub(super) const PROGRAMS: [&str; 2] = ["jaco", "jacod"];
/// Number of versions that are kept besides the present one.
const OLD_VERSIONS: usize = 2;
/// Directories for versions that are not complete yet: a new one, and a copy of the installed programs.
const NEW_VERSION: &str = ".new";
const COPIED_VERSION: &str = ".copy";

/// The programs below a prefix such as `/usr/local`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Installation {
    prefix: PathBuf,
}

/// A version that is not installed yet. Dropping it removes its files.
#[derive(Debug)]
pub(super) struct StagedVersion {
    pub(super) directory: PathBuf,
}

impl Drop for StagedVersion {
    fn drop(&mut self) {
        // What is left is removed by the next upgrade. The two parents stay unless they are empty.
        let _ = fs::remove_dir_all(&self.directory);
        for parent in self.directory.ancestors().skip(1).take(2) {
            let _ = fs::remove_dir(parent);
        }
    }
}

/// A step from two plain files to links into the directory of one version. None of them changes what the programs are.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Conversion {
    /// Copy the installed programs to a version of their own.
    Copy,
    /// Make the version that equals the installed programs the present one.
    Select(String),
    /// Replace a program by a link.
    Link(&'static str),
}

impl Installation {
    pub(super) fn new(prefix: PathBuf) -> Self {
        Self { prefix }
    }

    /// Returns the installation that a program belongs to, by its path without links.
    pub(super) fn of_program(program: &Path) -> Option<Self> {
        let directory = program.parent()?;
        if directory.ends_with("bin") {
            return Some(Self::new(directory.parent()?.to_owned()));
        }
        let versions = directory.parent().filter(|path| path.ends_with("lib/jaco/versions"))?;
        Some(Self::new(versions.ancestors().nth(3)?.to_owned()))
    }

    /// Returns the directory by which the programs are called.
    pub(super) fn programs(&self) -> PathBuf {
        self.prefix.join("bin")
    }

    fn library(&self) -> PathBuf {
        self.prefix.join("lib/jaco")
    }

    pub(super) fn versions(&self) -> PathBuf {
        self.library().join("versions")
    }

    /// Returns the name of the present version's directory.
    pub(super) fn current(&self) -> Option<String> {
        self.linked_version("current")
    }

    /// Returns the version that the present directory has its name from.
    pub(super) fn installed_version(&self) -> Option<NodeVersion> {
        self.current().map(|name| version_in_name(&name))
    }

    /// Returns the name of the former version's directory, if it is still there.
    pub(super) fn previous(&self) -> Option<String> {
        let current = self.current()?;
        let (mut present, mut others): (Vec<_>, Vec<_>) =
            self.list().into_iter().partition(|(_, name)| *name == current);
        let linked = self.linked_version("previous");
        if let Some(former) = others.iter().position(|(_, name)| linked.as_ref() == Some(name)) {
            return Some(others.swap_remove(former).1);
        }
        // `install.sh` keeps the former version without a link. A later one comes from an interrupted upgrade.
        let (installed_at, _) = present.pop()?;
        others.retain(|(time, _)| *time < installed_at);
        others.into_iter().max().map(|(_, name)| name)
    }

    /// Returns the name of a version's directory.
    pub(super) fn find(&self, version: &str) -> Option<String> {
        let version = NodeVersion::from(version);
        let mut names = self.list().into_iter().map(|(_, name)| name);
        names.find(|name| is_same_build(&version_in_name(name), &version))
    }

    fn linked_version(&self, link: &str) -> Option<String> {
        let target = fs::read_link(self.library().join(link)).ok()?;
        Some(target.file_name()?.to_str()?.to_owned())
    }

    /// Creates a directory for a new version.
    pub(super) fn stage(&self) -> Result<StagedVersion, UpgradeError> {
        self.create_staged(NEW_VERSION)
    }

    fn create_staged(&self, name: &str) -> Result<StagedVersion, UpgradeError> {
        let library = self.library();
        let versions = self.versions();
        let directory = versions.join(name);
        match fs::remove_dir_all(&directory) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => {
                return Err(UpgradeError::file("remove", &directory)(error));
            }
            _ => {}
        }
        for path in [&self.prefix.join("lib"), &library] {
            create_directory(path).map_err(UpgradeError::file("create", path))?;
        }
        label_as_programs(&library);
        for path in [&versions, &directory] {
            create_directory(path).map_err(UpgradeError::file("create", path))?;
        }
        Ok(StagedVersion { directory })
    }

    /// Adds a complete version, and returns the name of its directory. Another build with the same version is kept.
    pub(super) fn add(
        &self,
        staged: &StagedVersion,
        version: &str,
    ) -> Result<String, UpgradeError> {
        let versions = self.versions();
        let failed = |error| UpgradeError::file("write to", &versions)(error);
        // The times tell the order in which versions were installed.
        let directory = File::open(&staged.directory).map_err(failed)?;
        directory.set_modified(SystemTime::now()).map_err(failed)?;
        directory.sync_all().map_err(failed)?;
        let mut name = version.to_owned();
        let mut builds = 1;
        loop {
            let target = versions.join(&name);
            if !target.exists() {
                jaco_durable::rename(&staged.directory, &target).map_err(failed)?;
                return Ok(name);
            }
            if has_same_programs(&staged.directory, &target) {
                return Ok(name);
            }
            builds += 1;
            name = format!("{version}~{builds}");
        }
    }

    /// Returns what is left to do until one rename changes both programs.
    pub(super) fn next_conversion(&self) -> Option<Conversion> {
        let is_linked = |program: &str| {
            let target = fs::read_link(self.programs().join(program));
            target.is_ok_and(|target| target == link_target(program))
        };
        let plain = PROGRAMS.into_iter().find(|program| !is_linked(program))?;
        let is_installed =
            |name: &String| has_same_programs(&self.programs(), &self.versions().join(name));
        if self.current().is_some_and(|name| is_installed(&name)) {
            return Some(Conversion::Link(plain));
        }
        let equal = self.list().into_iter().map(|(_, name)| name).find(is_installed);
        Some(equal.map_or(Conversion::Copy, Conversion::Select))
    }

    /// Carries out one step. `version` is that of the installed programs.
    pub(super) fn convert(&self, step: &Conversion, version: &str) -> Result<(), UpgradeError> {
        match step {
            Conversion::Copy => self.copy_programs(version),
            Conversion::Select(name) => self.select(name),
            Conversion::Link(program) => {
                replace_link(&link_target(program), &self.programs().join(program))
            }
        }
    }

    fn copy_programs(&self, version: &str) -> Result<(), UpgradeError> {
        let staged = self.create_staged(COPIED_VERSION)?;
        for program in PROGRAMS {
            let from = self.programs().join(program);
            let to = staged.directory.join(program);
            let mut content = File::open(&from).map_err(UpgradeError::file("read", &from))?;
            let size = content.metadata().map_err(UpgradeError::file("read", &from))?.len();
            check_space(&staged.directory, size)?;
            write_program(&mut content, &to).map_err(UpgradeError::file("write", &to))?;
        }
        self.add(&staged, version)?;
        Ok(())
    }

    /// Makes a version the present one, for both programs at once.
    pub(super) fn select(&self, name: &str) -> Result<(), UpgradeError> {
        replace_link(&Path::new("versions").join(name), &self.library().join("current"))
    }

    /// Stores which version [`Self::previous`] returns.
    pub(super) fn set_previous(&self, name: Option<&str>) -> Result<(), UpgradeError> {
        let link = self.library().join("previous");
        match name {
            Some(name) => replace_link(&Path::new("versions").join(name), &link),
            None => match fs::remove_file(&link) {
                Err(error) if error.kind() != io::ErrorKind::NotFound => {
                    Err(UpgradeError::file("remove", &link)(error))
                }
                _ => Ok(()),
            },
        }
    }

    /// Removes a version, unless it is the present one.
    pub(super) fn remove(&self, name: &str) -> Result<(), UpgradeError> {
        if self.current().is_some_and(|current| current == name) {
            return Ok(());
        }
        let path = self.versions().join(name);
        fs::remove_dir_all(&path).map_err(UpgradeError::file("remove", &path))
    }

    /// Removes all versions except for the present one and the last ones before it.
    pub(super) fn remove_old_versions(&self) -> Result<(), UpgradeError> {
        let linked = [self.current(), self.previous()];
        let mut others = self.list();
        others.retain(|(_, name)| !linked.contains(&Some(name.clone())));
        others.sort_unstable();
        let surplus = others.len().saturating_sub(OLD_VERSIONS - 1);
        for (_, name) in others.drain(..surplus) {
            self.remove(&name)?;
        }
        Ok(())
    }

    /// Lists the versions, with the time at which each was installed.
    fn list(&self) -> Vec<(SystemTime, String)> {
        let entries = fs::read_dir(self.versions()).into_iter().flatten().flatten();
        let version = |entry: fs::DirEntry| {
            let name = entry.file_name().into_string().ok()?;
            let installed_at = entry.metadata().ok()?.modified().ok()?;
            (!name.starts_with('.')).then_some((installed_at, name))
        };
        entries.filter_map(version).collect()
    }
}

/// Returns what the link to a program contains.
fn link_target(program: &str) -> PathBuf {
    Path::new("../lib/jaco/current").join(program)
}

/// Reads the name of a version's directory. Further builds have a number behind it.
fn version_in_name(name: &str) -> NodeVersion {
    name.split('~').next().unwrap_or(name).into()
}

/// Returns whether two directories have the same programs.
fn has_same_programs(one: &Path, other: &Path) -> bool {
    let is_same = |program: &str| has_same_content(&one.join(program), &other.join(program));
    PROGRAMS.into_iter().all(|program| is_same(program).unwrap_or(false))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_prefix_follows_from_the_path_of_the_daemon() {
        for (program, prefix) in [
            ("/usr/local/bin/jacod", Some("/usr/local")),
            ("/usr/local/lib/jaco/versions/0.1.1+ab12cd34ef56/jacod", Some("/usr/local")),
            ("/src/target/release/jacod", None),
        ] {
            let found = Installation::of_program(Path::new(program));
            assert_eq!(found, prefix.map(|prefix| Installation::new(prefix.into())), "{program}");
        }
    }

    fn installation(dir: &tempfile::TempDir) -> Installation {
        Installation::new(dir.path().to_owned())
    }

    fn add(installation: &Installation, version: &str, content: &str) -> String {
        let staged = installation.stage().unwrap();
        for program in PROGRAMS {
            write_program(&mut content.as_bytes(), &staged.directory.join(program)).unwrap();
        }
        installation.add(&staged, version).unwrap()
    }

    #[test]
    fn builds_with_the_same_version_do_not_replace_each_other() {
        let dir = tempfile::tempdir().unwrap();
        let installation = installation(&dir);
        assert_eq!(add(&installation, "0.1.1", "one"), "0.1.1");
        assert_eq!(add(&installation, "0.1.1", "two"), "0.1.1~2");
        assert_eq!(add(&installation, "0.1.1", "two"), "0.1.1~2");
        assert!(!installation.versions().join(NEW_VERSION).exists());
    }

    #[test]
    fn the_versions_in_use_and_the_last_other_one_are_kept() {
        let dir = tempfile::tempdir().unwrap();
        let installation = installation(&dir);
        for seconds in 1..=6 {
            let version = format!("0.1.{seconds}");
            add(&installation, &version, &version);
            let installed_at = SystemTime::UNIX_EPOCH + std::time::Duration::from_secs(seconds);
            let directory = File::open(installation.versions().join(version)).unwrap();
            directory.set_modified(installed_at).unwrap();
        }
        installation.select("0.1.5").unwrap();
        assert_eq!(installation.previous().as_deref(), Some("0.1.4"), "the last one before it");
        installation.set_previous(Some("0.1.2")).unwrap();
        assert_eq!(installation.previous().as_deref(), Some("0.1.2"));
        installation.remove_old_versions().unwrap();
        let mut left: Vec<_> = installation.list().into_iter().map(|(_, name)| name).collect();
        left.sort();
        assert_eq!(left, ["0.1.2", "0.1.5", "0.1.6"]);
    }
}
