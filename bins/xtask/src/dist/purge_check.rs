//! Purges the package with `apt-get`, and the archive with `install.sh`, in root directories of their own.
//!
//! apt runs the scripts of a package with its own search path, so a test with `dpkg` alone is not enough. The scripts run
//! in the root directory and in an empty network namespace, and apt reads none of this machine's configuration.

use std::{
    collections::BTreeMap,
    ffi::OsStr,
    fs,
    path::{Path, PathBuf},
    process::Command,
};

use jaco_harness::{Run as _, busybox_image_with};

use super::check::expect;
use crate::error::{Result, file_error};

/// Replaces `docker`: lists one container and one network, and records the calls.
const FAKE_DOCKER: &str = "#!/bin/sh\necho \"$*\" >>/calls\necho 1a2b\n";
/// The programs that the scripts run.
const BUSYBOX_PROGRAMS: [&str; 9] =
    ["cat", "dirname", "grep", "id", "rm", "rmdir", "sed", "sh", "sort"];
/// The package depends on these. The root directory only lists them as installed.
const DEPENDENCIES: [&str; 3] = ["git", "libc6", "nftables"];
const SETTINGS: &str = "etc/jaco/jacod.yaml";
const DATA: &str = "var/lib/jaco/node/member.json";
const UNIT: &str = "etc/systemd/system/jaco.service";

/// Checks a package and an unpacked archive. `directory` must not exist.
pub(super) fn run(deb: &Path, archive: &Path, directory: &Path) -> Result<()> {
    for (name, prefix) in [("local", "/usr/local"), ("opt", "/opt/jaco")] {
        let root = PurgeRoot::with_removed_package(&directory.join(name), deb)?;
        root.install_archive(archive, prefix)?;
        root.run_apt("purge", "jaco")?;
        root.expect_files(&[DATA, SETTINGS], &format!("apt purge beside JACO in {prefix}"))?;
    }

    let root = PurgeRoot::with_removed_package(&directory.join("without-unit"), deb)?;
    root.install_archive(archive, "/usr/local")?;
    let unit = root.path.join(UNIT);
    fs::remove_file(&unit).map_err(file_error("remove", &unit))?;
    root.run_apt("purge", "jaco")?;
    root.expect_files(&[DATA], "apt purge beside a jacod without a unit")?;

    // `systemctl edit --full` copies the package's unit, which is not another installation.
    let root = PurgeRoot::with_removed_package(&directory.join("alone"), deb)?;
    root.write(UNIT, "[Service]\nExecStart=/usr/bin/jacod\n")?;
    root.run_apt("purge", "jaco")?;
    root.expect_purged("apt purge")?;

    let root = PurgeRoot::with_removed_package(&directory.join("two-prefixes"), deb)?;
    root.install_archive(archive, "/opt/old")?;
    root.install_archive(archive, "/opt/new")?;
    let refused = root.run_installed_script("/opt/old", "--purge").is_err();
    root.expect_files(&[DATA, SETTINGS], "install.sh --purge of another prefix")?;
    expect(refused, || "install.sh --purge keeps the data, and reports success".to_owned())?;
    root.run_installed_script("/opt/old", "--uninstall")?;
    root.expect_files(&[UNIT], "install.sh --uninstall of another prefix")?;
    root.run_installed_script("/opt/new", "--purge")?;
    root.expect_purged("install.sh --purge")
}

/// A root directory with the data of a node, and with `docker` where its snap installs it.
struct PurgeRoot {
    path: PathBuf,
}

impl PurgeRoot {
    /// Creates the root directory, and installs and removes the package.
    fn with_removed_package(path: &Path, deb: &Path) -> Result<Self> {
        let root = Self { path: path.to_owned() };
        for directory in
            ["dev", "etc/apt/apt.conf.d", "var/cache/apt", "var/lib/dpkg", "var/log/apt"]
        {
            let directory = path.join(directory);
            fs::create_dir_all(&directory).map_err(file_error("create", &directory))?;
        }

        let files = BTreeMap::from([("/snap/bin/docker".to_owned(), FAKE_DOCKER.to_owned())]);
        let links = BUSYBOX_PROGRAMS.map(|name| (format!("/bin/{name}"), "busybox".to_owned()));
        let image = busybox_image_with(path, &files, &BTreeMap::from(links))?;
        Command::new("tar").arg("-xf").arg(image).arg("-C").arg(path).text()?;

        let fields =
            "Status: install ok installed\nVersion: 99\nArchitecture: all\nMulti-Arch: foreign";
        let status = DEPENDENCIES.map(|name| format!("Package: {name}\n{fields}\n\n"));
        root.write("var/lib/dpkg/status", &status.concat())?;

        let shown = path.display();
        let options = format!("\"--root={shown}\"; \"--log={shown}/var/log/dpkg.log\";");
        let directories =
            format!("Dir \"{shown}\";\nDir::State::status \"{shown}/var/lib/dpkg/status\";");
        root.write("apt.conf", &format!("{directories}\nDPkg::Options {{ {options} }};\n"))?;

        root.run_apt("install", deb)?;
        root.write(DATA, "{}\n")?;
        root.run_apt("remove", "jaco")?;
        Ok(root)
    }

    fn run_apt(&self, action: &str, package: impl AsRef<OsStr>) -> Result<String> {
        let mut command = Command::new("unshare");
        command.args(["--net", "apt-get", "--yes", action]).arg(package);
        Ok(command.env("APT_CONFIG", self.path.join("apt.conf")).text()?)
    }

    fn install_archive(&self, archive: &Path, prefix: &str) -> Result<String> {
        let mut command = Command::new("sh");
        command.arg(archive.join("install.sh")).args(["--prefix", prefix]);
        Ok(command.env("DESTDIR", &self.path).text()?)
    }

    fn run_installed_script(&self, prefix: &str, action: &str) -> Result<String> {
        let mut command = Command::new("unshare");
        command.arg("--net").arg("--root").arg(&self.path);
        command.arg(format!("{prefix}/lib/jaco/install.sh")).arg(action);
        Ok(command.env("PATH", "/usr/bin:/bin").text()?)
    }

    fn write(&self, file: &str, content: &str) -> Result<()> {
        let path = self.path.join(file);
        let directory = path.parent().unwrap_or(&self.path);
        fs::create_dir_all(directory).map_err(file_error("create", directory))?;
        fs::write(&path, content).map_err(file_error("write", &path))
    }

    fn expect_files(&self, files: &[&str], action: &str) -> Result<()> {
        let deleted: Vec<_> = files.iter().filter(|file| !self.path.join(file).exists()).collect();
        expect(deleted.is_empty(), || format!("{action} deletes {deleted:?}"))
    }

    fn expect_purged(&self, action: &str) -> Result<()> {
        expect(!self.path.join(DATA).exists(), || format!("{action} leaves {DATA}"))?;
        let calls = fs::read_to_string(self.path.join("calls")).unwrap_or_default();
        expect(calls.contains("rm --force 1a2b"), || format!("{action} leaves the containers"))
    }
}
