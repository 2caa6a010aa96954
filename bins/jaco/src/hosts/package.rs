//! Chooses the package for a host by the file names of a release, and installs it.

use std::{
    env, fs, io,
    path::{Path, PathBuf},
};

use jaco_model::{
    build,
    model::{Digest, release_numbers},
};

use super::{HostFacts, RootShell, glibc::find_needed_glibc};
use crate::{error::Error, output::Output};

const FORMATS: [&str; 4] = ["deb", "rpm", "apk", "tar.gz"];
/// The names of a CPU architecture in the names of files.
struct ArchitectureNames {
    uname: &'static str,
    debian: &'static str,
}

const ARCHITECTURES: [ArchitectureNames; 2] = [
    ArchitectureNames { uname: "x86_64", debian: "amd64" },
    ArchitectureNames { uname: "aarch64", debian: "arm64" },
];
const HINT: &str = "pass --package with a file of the release, such as jaco_<version>_amd64.deb, \
                    or with its directory";

/// A file of a release.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Package {
    path: PathBuf,
    pub(crate) version: String,
    architecture: &'static str,
    format: &'static str,
}

impl Package {
    /// Parses a name such as `jaco_0.1.2_amd64.deb` or `jaco-0.1.2-linux-x86_64.tar.gz`.
    fn from_path(path: &Path) -> Option<Self> {
        let name = path.file_name()?.to_str()?.to_ascii_lowercase();
        let version = name.strip_prefix("jaco")?.split(['-', '_']).nth(1)?;
        if release_numbers(version).is_none() || name.contains("macos") {
            return None;
        }

        let architecture = ARCHITECTURES
            .iter()
            .find(|names| name.contains(names.uname) || name.contains(names.debian))?;
        let format = FORMATS.into_iter().find(|format| name.ends_with(format))?;
        Some(Self {
            path: path.to_owned(),
            version: version.to_owned(),
            architecture: architecture.uname,
            format,
        })
    }

    fn read(&self) -> Result<Vec<u8>, Error> {
        fs::read(&self.path).map_err(|source| Error::Local {
            operation: "read",
            path: self.path.clone(),
            source,
        })
    }

    /// Returns whether an earlier run has installed exactly this file.
    pub(crate) fn is_installed(&self, facts: &HostFacts) -> Result<bool, Error> {
        let Some(installed) = &facts.installed_checksum else { return Ok(false) };
        Ok(*installed == compute_checksum(&self.read()?))
    }

    /// Checks that its programs run with the host's C library.
    pub(crate) fn check_libc(&self, shell: &RootShell, facts: &HostFacts) -> Result<(), Error> {
        let needed = find_needed_glibc(self.format, &self.read()?);
        match needed.and_then(|needed| facts.find_libc_obstacle(&self.file_name(), needed)) {
            Some(obstacle) => Err(shell.refuse(&obstacle.problem, obstacle.hint)),
            None => Ok(()),
        }
    }

    fn file_name(&self) -> String {
        self.path.file_name().unwrap_or_default().display().to_string()
    }

    /// Sends and installs it. A daemon that runs is restarted.
    pub(crate) async fn install(&self, shell: &RootShell, out: &Output) -> Result<(), Error> {
        let bytes = self.read()?;
        let checksum = compute_checksum(&bytes);

        let activity = format!("installing {}", self.file_name());
        shell.run(&activity, &["install_package", self.format, &checksum], &bytes, out).await?;
        Ok(())
    }
}

/// Returns the checksum as `sha256sum` prints it.
fn compute_checksum(bytes: &[u8]) -> String {
    Digest::of(bytes).to_string().trim_start_matches("sha256:").to_owned()
}

/// The packages to choose from.
pub(crate) struct Packages(Vec<Package>);

impl Packages {
    /// Lists the named files and directories. Without any, lists the packages of this version
    /// beside this program.
    pub(crate) fn find(named: &[PathBuf]) -> Result<Self, Error> {
        if named.is_empty() {
            return Ok(Self(list_beside_binary()));
        }

        let mut found = Vec::new();
        for path in named {
            let unreadable =
                |source| Error::Local { operation: "read", path: path.clone(), source };
            let listed = if fs::metadata(path).map_err(unreadable)?.is_dir() {
                list(path).map_err(unreadable)?
            } else {
                Vec::from_iter(Package::from_path(path))
            };

            if listed.is_empty() {
                let path = path.display();
                let problem =
                    format!("{path} is not named like a package of JACO, and contains none");
                return Err(Error::refused(problem, HINT));
            }
            found.extend(listed);
        }
        Ok(Self(found))
    }

    /// Returns the newest package for a host. An installation keeps its format.
    pub(crate) fn choose(&self, shell: &RootShell, facts: &HostFacts) -> Result<Package, Error> {
        self.select(facts).cloned().map_err(|problem| shell.refuse(&problem, HINT))
    }

    fn select(&self, facts: &HostFacts) -> Result<&Package, String> {
        // The preferred format is first.
        let formats = match (facts.installed_format.as_deref(), facts.native_format.as_deref()) {
            (Some(installed), _) => vec![installed],
            (None, Some(native)) => vec![native, "tar.gz"],
            (None, None) => vec!["tar.gz"],
        };

        let architecture = facts.architecture.as_str();
        let fitting = self.0.iter().filter(|package| {
            package.architecture == architecture && formats.contains(&package.format)
        });
        let best = fitting.max_by_key(|package| {
            (release_numbers(&package.version), package.format == formats[0])
        });
        best.ok_or_else(|| {
            format!(
                "found no .{} package for its architecture, {architecture}",
                formats.join(" or .")
            )
        })
    }
}

/// Lists the packages of this version in the directory of this binary. A host that has JACO needs
/// none.
fn list_beside_binary() -> Vec<Package> {
    let Ok(binary) = env::current_exe() else { return Vec::new() };
    let Some(directory) = binary.parent() else { return Vec::new() };

    // Nobody has named this directory, so it may be unreadable.
    let mut found = list(directory).unwrap_or_default();
    found.retain(|package| release_numbers(&package.version) == release_numbers(build::VERSION));
    found
}

fn list(directory: &Path) -> io::Result<Vec<Package>> {
    let mut packages = Vec::new();
    for entry in fs::read_dir(directory)? {
        packages.extend(Package::from_path(&entry?.path()));
    }
    Ok(packages)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::hosts::StepReport;

    #[test]
    fn a_host_gets_the_newest_package_of_its_kind() {
        let names = [
            "jaco_0.1.10_amd64 (1).DEB",
            "jaco-0.1.10-linux-x86_64.tar.gz",
            "jaco-0.1.10-1.aarch64.rpm",
            "jaco_0.1.9_amd64.deb",
            "jaco-0.1.10-macos-aarch64.tar.gz",
            "jacod",
        ];
        let packages =
            Packages(names.iter().filter_map(|name| Package::from_path(name.as_ref())).collect());
        let select = |architecture, more| {
            let report =
                StepReport::parse(&format!("jaco.architecture={architecture}\njaco.native={more}"));
            packages
                .select(&HostFacts::from_report(&report))
                .map(|package| package.path.to_str().unwrap())
        };
        assert_eq!(select("x86_64", "deb"), Ok(names[0]));
        assert_eq!(select("x86_64", "deb\njaco.installed=tar.gz"), Ok(names[1]));
        assert_eq!(select("x86_64", ""), Ok(names[1]));
        assert_eq!(select("aarch64", "rpm"), Ok(names[2]));
        assert_eq!(
            select("aarch64", "deb").unwrap_err(),
            "found no .deb or .tar.gz package for its architecture, aarch64"
        );
    }
}
