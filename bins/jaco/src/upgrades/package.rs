//! Finds out if a package manager owns the installed programs. It would undo what another program changes.

use std::{env, path::Path, time::Duration};

use tokio::process::Command;

use super::{program::run, source::ReleaseSource};

/// Maximum time for an answer of a package manager.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(10);

/// A package manager, named after the program that installs packages.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum PackageManager {
    Apt,
    Dnf,
    Zypper,
}

impl PackageManager {
    /// Returns the one that owns a file.
    pub(super) async fn owning(file: &Path) -> Option<Self> {
        if owns("dpkg", "-S", file).await {
            return Some(Self::Apt);
        }
        owns("rpm", "-qf", file).await.then(|| Self::of_rpm_system(is_installed))
    }

    /// Chooses between the two that install rpm packages. `install.sh` chooses in the same way.
    fn of_rpm_system(is_installed: impl Fn(&str) -> bool) -> Self {
        if !is_installed("dnf") && is_installed("zypper") { Self::Zypper } else { Self::Dnf }
    }

    /// Returns the name of the program that knows the installed files.
    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Apt => "dpkg",
            Self::Dnf | Self::Zypper => "rpm",
        }
    }

    /// Returns the command that installs the package of the same release.
    pub(super) fn command(self, source: Option<&ReleaseSource>) -> String {
        let Some((package, name)) = source.and_then(|source| self.find_package(source)) else {
            // These also return to an earlier version.
            let command = match self {
                Self::Apt => "apt install --allow-downgrades ./jaco_<version>.deb",
                Self::Dnf | Self::Zypper => {
                    "rpm -U --oldpackage --nosignature ./jaco-<version>.rpm"
                }
            };
            return format!("sudo {command}");
        };
        match (self, &package) {
            (Self::Apt, ReleaseSource::Web(_)) => {
                format!("curl -fLO {package} && sudo apt install ./{name}")
            }
            (Self::Apt, ReleaseSource::File(_)) => format!("sudo apt install {package}"),
            (Self::Dnf, _) => format!("sudo dnf install {package}"),
            (Self::Zypper, _) => format!("sudo zypper install --allow-unsigned-rpm {package}"),
        }
    }

    /// Returns the place and the name of the package beside the archive of a release.
    fn find_package(self, archive: &ReleaseSource) -> Option<(ReleaseSource, String)> {
        let (version, architecture) = archive.named_release()?;
        let name = match (self, architecture) {
            (Self::Apt, "x86_64") => format!("jaco_{version}_amd64.deb"),
            (Self::Apt, "aarch64") => format!("jaco_{version}_arm64.deb"),
            (Self::Apt, _) => return None,
            (Self::Dnf | Self::Zypper, _) => format!("jaco-{version}-1.{architecture}.rpm"),
        };
        let package = match archive.beside(&name) {
            // Package managers take a name without a slash for that of a package in their lists.
            ReleaseSource::File(path) => {
                ReleaseSource::File(std::path::absolute(&path).unwrap_or(path))
            }
            web => web,
        };
        Some((package, name))
    }
}

/// Asks a package manager if it has installed a file.
async fn owns(program: &str, flag: &str, file: &Path) -> bool {
    let mut command = Command::new(program);
    let answer = run(command.arg(flag).arg(file), ANSWER_TIMEOUT).await;
    answer.ok().flatten().is_some_and(|output| output.status.success())
}

/// Returns whether a program can be started by its name.
fn is_installed(program: &str) -> bool {
    let directories = env::var_os("PATH").unwrap_or_default();
    env::split_paths(&directories).any(|directory| directory.join(program).is_file())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_command_installs_the_same_release() {
        let url = "https://example.com/v1/jaco-0.1.2-linux-x86_64.tar.gz";
        let file = "/srv/jaco-0.1.2-linux-aarch64.tar.gz";
        for (manager, source, expected) in [
            (
                PackageManager::Apt,
                url,
                "curl -fLO https://example.com/v1/jaco_0.1.2_amd64.deb && sudo apt install ./jaco_0.1.2_amd64.deb",
            ),
            (PackageManager::Apt, file, "sudo apt install /srv/jaco_0.1.2_arm64.deb"),
            (
                PackageManager::Dnf,
                url,
                "sudo dnf install https://example.com/v1/jaco-0.1.2-1.x86_64.rpm",
            ),
            (
                PackageManager::Zypper,
                file,
                "sudo zypper install --allow-unsigned-rpm /srv/jaco-0.1.2-1.aarch64.rpm",
            ),
        ] {
            assert_eq!(manager.command(Some(&source.parse().unwrap())), expected);
        }
        let relative = "jaco-0.1.2-linux-x86_64.tar.gz".parse().unwrap();
        let command = PackageManager::Dnf.command(Some(&relative));
        assert!(command.starts_with("sudo dnf install /"), "{command}");
        let unnamed = "/srv/other.tar.gz".parse().unwrap();
        for source in [Some(&unnamed), None] {
            assert!(PackageManager::Zypper.command(source).contains("--oldpackage"));
        }
    }

    #[test]
    fn the_installed_program_installs_rpm_packages() {
        let choose = |installed: &[&str]| {
            PackageManager::of_rpm_system(|program| installed.contains(&program))
        };
        assert_eq!(choose(&["zypper"]), PackageManager::Zypper);
        assert_eq!(choose(&["zypper", "dnf"]), PackageManager::Dnf);
        assert_eq!(choose(&[]), PackageManager::Dnf);
        assert!(is_installed("sh") && !is_installed("no-such-program"));
    }

    #[tokio::test]
    async fn a_file_of_nobody_has_no_owner() {
        let dir = tempfile::tempdir().unwrap();
        assert_eq!(PackageManager::owning(&dir.path().join("jacod")).await, None);
    }
}
