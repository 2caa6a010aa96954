//! Finds the mirror of Debian that this machine uses, and unpacks packages of a suite into a directory of their own.
//! Installs nothing.

use std::{fs, io::ErrorKind, path::Path, process::Command};

use jaco_harness::Run as _;

use crate::{
    error::{Result, TaskError, file_error},
    machine::{has, run},
};

/// The keys with which Debian signs its packages.
const KEYS: &str = "/usr/share/keyrings/debian-archive-keyring.gpg";
/// The file that describes this machine's release.
const OS_RELEASE: &str = "/etc/os-release";

/// Downloads packages of a suite and those that they depend on, and unpacks them into `root`. The directory exists only
/// after all of them are unpacked. Uses the mirror and the proxy of this machine's `apt`, but none of its files.
pub(crate) fn unpack_packages(suite: &str, packages: &[&str], root: &Path) -> Result<()> {
    if !has("apt-get") {
        return Err(TaskError::NoApt { packages: packages.join(" ") });
    }
    let source = format!("{}\n", source_line(suite)?);
    let work = root.with_extension("download");
    remove_directory(&work)?;
    remove_directory(root)?;
    let archives = work.join("cache/archives");
    let unpacked = work.join("root");
    for path in [&work.join("lists/partial"), &archives.join("partial"), &unpacked] {
        fs::create_dir_all(path).map_err(file_error("create", path))?;
    }
    // Without installed packages, `apt` downloads all that are needed.
    for (name, text) in [("sources.list", source.as_str()), ("status", "")] {
        let path = work.join(name);
        fs::write(&path, text).map_err(file_error("write", &path))?;
    }
    run(&mut apt_in(&work, &["update"]))?;
    let install = ["install", "-y", "--no-install-recommends", "--download-only"];
    run(&mut apt_in(&work, &[&install[..], packages].concat()))?;
    for entry in fs::read_dir(&archives).map_err(file_error("list", &archives))?.flatten() {
        let archive = entry.path();
        if archive.extension().is_some_and(|extension| extension == "deb") {
            Command::new("dpkg").arg("-x").arg(&archive).arg(&unpacked).text()?;
        }
    }
    fs::rename(&unpacked, root).map_err(file_error("rename", &unpacked))?;
    remove_directory(&work)
}

/// Removes a directory if it exists.
pub(crate) fn remove_directory(path: &Path) -> Result<()> {
    match fs::remove_dir_all(path) {
        Err(error) if error.kind() != ErrorKind::NotFound => Err(file_error("remove", path)(error)),
        _ => Ok(()),
    }
}

/// Returns an `apt-get` command that has all its files in `directory`.
fn apt_in(directory: &Path, arguments: &[&str]) -> Command {
    let mut command = Command::new("apt-get");
    let below = |path: &str| directory.join(path).display().to_string();
    for option in [
        format!("Dir::State::Lists={}", below("lists")),
        format!("Dir::State::status={}", below("status")),
        format!("Dir::Cache={}", below("cache")),
        format!("Dir::Etc::SourceList={}", below("sources.list")),
        "Dir::Etc::SourceParts=/dev/null".to_owned(),
        "Acquire::Languages=none".to_owned(),
        // The user of apt's sandbox cannot write to this directory.
        "APT::Sandbox::User=root".to_owned(),
    ] {
        command.args(["-o", &option]);
    }
    command.arg("-q").args(arguments);
    command
}

/// Returns the line for `sources.list` with which `apt` finds the packages of a suite, at the mirror of this machine.
pub(crate) fn source_line(suite: &str) -> Result<String> {
    let mirror = debian_mirror()?;
    let signed =
        if Path::new(KEYS).exists() { format!("[signed-by={KEYS}] ") } else { String::new() };
    Ok(format!("deb {signed}{mirror} {suite} main"))
}

/// Returns the codename of this machine's release.
pub(crate) fn own_suite() -> Result<String> {
    let release = read(Path::new(OS_RELEASE));
    let unknown = || TaskError::Check { what: format!("{OS_RELEASE} has no VERSION_CODENAME") };
    codename(&release).map(str::to_owned).ok_or_else(unknown)
}

/// Returns the settings with which this machine's `apt` reaches mirrors, such as proxies.
pub(crate) fn connection_settings() -> Result<Vec<String>> {
    let settings = Command::new("apt-config").arg("dump").text()?;
    let is_set = |line: &&str| line.starts_with("Acquire::http") && !line.ends_with(" \"\";");
    Ok(settings.lines().filter(is_set).map(str::to_owned).collect())
}

/// Returns the content of a file, or nothing if it cannot be read.
fn read(path: &Path) -> String {
    fs::read_to_string(path).unwrap_or_default()
}

/// Returns the mirror from which `apt` gets this machine's release.
fn debian_mirror() -> Result<String> {
    let mut sources = read(Path::new("/etc/apt/sources.list"));
    for entry in fs::read_dir("/etc/apt/sources.list.d").into_iter().flatten().flatten() {
        sources += "\n\n";
        sources += &read(&entry.path());
    }
    let release = read(Path::new(OS_RELEASE));
    mirror_of_release(&sources, &release).ok_or_else(|| TaskError::Check {
        what: "no mirror of this machine's release in /etc/apt/sources.list and sources.list.d"
            .to_owned(),
    })
}

fn codename(release: &str) -> Option<&str> {
    let codename = release.lines().find_map(|line| line.strip_prefix("VERSION_CODENAME="))?;
    Some(codename.trim_matches('"'))
}

/// Finds the mirror of a release in the sources of `apt`. These are single lines or, in the newer format, paragraphs.
fn mirror_of_release(sources: &str, release: &str) -> Option<String> {
    let codename = codename(release)?;
    let of_line = |line: &str| {
        let source = line.strip_prefix("deb ")?;
        // The options in brackets come first.
        let source = source.split_once("] ").map_or(source, |(_, source)| source);
        let mut words = source.split_whitespace();
        let uri = words.next()?;
        (words.next() == Some(codename)).then(|| uri.to_owned())
    };
    let of_paragraph = |paragraph: &str| {
        let field = |name: &str| paragraph.lines().find_map(|line| line.strip_prefix(name));
        let is_of_release = field("Suites:")?.split_whitespace().any(|suite| suite == codename);
        let uri = field("URIs:")?.split_whitespace().next()?;
        is_of_release.then(|| uri.to_owned())
    };
    sources.lines().find_map(of_line).or_else(|| sources.split("\n\n").find_map(of_paragraph))
}

#[cfg(test)]
mod unit_tests {
    use super::*;

    const RELEASE: &str = "NAME=Debian\nVERSION_CODENAME=bookworm\n";

    #[test]
    fn the_mirror_is_the_one_of_the_own_release() {
        let lines = "# deb http://old.example/debian bookworm main\n\
                     deb http://updates.example/debian bookworm-updates main\n\
                     deb [arch=amd64 signed-by=/k.gpg] \
                     http://mirror.example/debian bookworm main\n";
        let paragraphs = "Types: deb\nURIs: http://other.example/\nSuites: nodistro\n\n\
                          Types: deb\n# Since May\nURIs: http://mirror.example/debian\n\
                          Suites: bookworm bookworm-updates\nComponents: main\n";
        for sources in [lines, paragraphs] {
            let mirror = mirror_of_release(sources, RELEASE);
            assert_eq!(mirror.as_deref(), Some("http://mirror.example/debian"), "{sources}");
            assert_eq!(mirror_of_release(sources, "NAME=Other\n"), None);
        }
        assert_eq!(mirror_of_release("", RELEASE), None);
    }
}
