//! Checks the packages and the archive, as a step of `cargo xtask test`.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    path::{Path, PathBuf},
    process::Command,
};

use super::{Programs, Release, pack, purge_check, rpm_check};
use crate::{
    debian::remove_directory,
    error::{Result, TaskError, file_error},
    machine::{has, is_root, target},
    programs::output,
    say,
};

/// Files that each of them must have, by their paths in a package.
const EXPECTED: [&str; 8] = [
    "/usr/bin/jaco",
    "/usr/bin/jacod",
    "/usr/lib/systemd/system/jaco.service",
    "/usr/share/bash-completion/completions/jaco",
    "/usr/share/doc/jaco/dependencies.gz",
    "/usr/share/doc/jaco/docs/getting-started.md",
    "/usr/share/man/man1/jaco-cluster-init.1.gz",
    "/etc/jaco/jacod.yaml",
];
/// The beginning of each program is enough here: the whole ones are large without optimisation.
const PROGRAM_BYTES: usize = 64 << 10;
/// The configuration that a unit of before the first package names.
const FORMER_CONFIG: &str = "/srv/jacod.yaml";

/// Packs the programs in a directory twice, and checks that the results are equal and complete.
pub(crate) fn run(binaries: &Path) -> Result<()> {
    let mut programs = Programs::read(binaries)?;
    programs.jaco.truncate(PROGRAM_BYTES);
    programs.jacod.truncate(PROGRAM_BYTES);
    let jaco = binaries.join("jaco");
    let release = Release { version: "1.2.3-rc.4".to_owned(), commit: None, time: 1_700_000_000 };
    let output = target().join("dist-check");
    remove_directory(&output)?;
    let files = pack(&programs, &jaco, &release, &output.join("first"))?;
    let again = pack(&programs, &jaco, &release, &output.join("second"))?;
    for (first, second) in files.iter().zip(&again) {
        let read = |path: &PathBuf| fs::read(path).map_err(file_error("read", path));
        let name = second.file_name().unwrap_or_default().display();
        expect(read(first)? == read(second)?, || format!("{name} is different each time"))?;
    }
    let [deb, rpm, archive] = &files;
    check_rpm(rpm)?;
    check_archive(archive)?;
    check_installation(archive, &release, &output.join("unpacked"))?;
    if is_root() && has("rpm") && has("busybox") {
        rpm_check::run(rpm, &programs, &release, &output.join("rpm"))?;
    } else {
        say::loud("SKIPPED installing the package for Fedora: needs root and `cargo xtask setup`");
    }
    if is_root() && has("apt-get") && has("busybox") {
        purge_check::run(deb, &output.join("unpacked"), &output.join("purge"))?;
    } else {
        say::loud("SKIPPED purging the package for Debian: needs root and `cargo xtask setup`");
    }
    if has("dpkg-deb") {
        return check_deb(deb, &output.join("control"));
    }
    say::loud("SKIPPED reading the package for Debian: there is no dpkg-deb");
    Ok(())
}

pub(super) fn expect(is_met: bool, what: impl FnOnce() -> String) -> Result<()> {
    if is_met { Ok(()) } else { Err(TaskError::Check { what: what() }) }
}

fn expect_files(package: &Path, found: &BTreeSet<String>) -> Result<()> {
    let missing: Vec<_> = EXPECTED.iter().filter(|path| !found.contains(**path)).collect();
    expect(missing.is_empty(), || format!("{} has no {missing:?}", package.display()))
}

fn check_deb(deb: &Path, control: &Path) -> Result<()> {
    let dpkg = |action: &str| output(Command::new("dpkg-deb").arg(action).arg(deb));
    let fields = dpkg("--field")?;
    let fields: BTreeMap<_, _> = fields.lines().filter_map(|line| line.split_once(": ")).collect();
    let expected = [("Package", "jaco"), ("Version", "1.2.3~rc.4"), ("Priority", "optional")];
    for (field, value) in expected {
        expect(fields.get(field) == Some(&value), || format!("{field} of {fields:?}"))?;
    }
    expect(fields.get("Depends").is_some_and(|all| all.ends_with("nftables")), || {
        format!("Depends of {fields:?}")
    })?;
    // The last column is the path, as `./usr/bin/jaco`.
    let contents = dpkg("--contents")?;
    let paths = contents.lines().filter_map(|line| line.split_whitespace().nth(5));
    let paths = paths.map(|path| format!("/{}", path.trim_start_matches("./")));
    expect_files(deb, &paths.collect())?;
    output(Command::new("dpkg-deb").arg("--control").arg(deb).arg(control))?;
    for script in ["postinst", "prerm", "postrm"] {
        output(Command::new("sh").arg("-n").arg(control.join(script)))?;
    }
    let conffiles = control.join("conffiles");
    let conffiles = fs::read_to_string(&conffiles).map_err(file_error("read", &conffiles))?;
    expect(conffiles == "/etc/jaco/jacod.yaml\n", || format!("conffiles: {conffiles}"))
}

fn check_rpm(rpm: &Path) -> Result<()> {
    let package = rpm::Package::open(rpm)?;
    let name = package.metadata.get_name()?;
    let version = package.metadata.get_version()?;
    expect((name, version) == ("jaco", "1.2.3~rc.4"), || format!("{name} {version}"))?;
    let paths = package.metadata.get_file_paths()?;
    expect_files(rpm, &paths.iter().map(|path| path.display().to_string()).collect())
}

/// Writes a unit as operators have installed it by hand, and the configuration that it names.
fn write_former_unit(root: &Path) -> Result<()> {
    let command = format!("/usr/local/bin/jacod \\\n\t--config {FORMER_CONFIG}");
    let unit = format!("[Service]\nExecStart = {command}\n");
    for (path, text) in [("/etc/systemd/system/jacod.service", unit.as_str()), (FORMER_CONFIG, "")]
    {
        let path = root.join(path.trim_start_matches('/'));
        let directory = path.parent().unwrap_or(root);
        fs::create_dir_all(directory).map_err(file_error("create", directory))?;
        fs::write(&path, text).map_err(file_error("write", &path))?;
    }
    Ok(())
}

/// Installs the archive below a directory, and removes it again.
fn check_installation(archive: &Path, release: &Release, directory: &Path) -> Result<()> {
    fs::create_dir_all(directory).map_err(file_error("create", directory))?;
    let mut unpack = Command::new("tar");
    unpack.arg("-xzf").arg(archive).args(["--strip-components=1", "-C"]).arg(directory);
    output(&mut unpack)?;
    // The archive has only the beginnings of the programs. The script asks one for its version.
    for name in ["bin/jaco", "bin/jacod"] {
        let path = directory.join(name);
        fs::write(&path, "#!/bin/sh\necho 1.2.3\n").map_err(file_error("write", &path))?;
    }
    let root = directory.join("root");
    let script = |arguments: &[&str]| {
        let mut command = Command::new("sh");
        command.arg(directory.join("install.sh")).args(arguments).env("DESTDIR", &root);
        output(&mut command)
    };
    write_former_unit(&root)?;
    let manuals = root.join("usr/local/share/man");
    fs::create_dir_all(&manuals).map_err(file_error("create", &manuals))?;
    script(&[])?;
    let settings = root.join("etc/systemd/system/jaco.service.d/configuration.conf");
    let kept = fs::read_to_string(&settings).map_err(file_error("read", &settings))?;
    expect(kept.contains(FORMER_CONFIG), || {
        format!("install.sh replaces a unit that names {FORMER_CONFIG}, and keeps only {kept:?}")
    })?;
    let prefix = root.join("usr/local");
    let version = format!("versions/{}", release.full_version());
    for (link, expected) in [
        ("lib/jaco/current", version.as_str()),
        ("bin/jaco", "../lib/jaco/current/jaco"),
        ("bin/jacod", "../lib/jaco/current/jacod"),
    ] {
        let path = prefix.join(link);
        let found = fs::read_link(&path).map_err(file_error("read", &path))?;
        expect(found == Path::new(expected), || format!("{link} leads to {}", found.display()))?;
    }
    // The next version has one file less. It is installed twice.
    let next = directory.join("VERSION");
    let licence = "share/doc/jaco/LICENSE";
    fs::write(&next, "1.2.4\n").map_err(file_error("write", &next))?;
    let removed = directory.join(licence);
    fs::remove_file(&removed).map_err(file_error("remove", &removed))?;
    script(&[])?;
    script(&[])?;
    let is_kept = prefix.join("lib/jaco").join(&version).exists();
    expect(is_kept, || format!("install.sh removes {version}, to which a host can return"))?;
    let is_left = prefix.join(licence).exists();
    expect(!is_left, || format!("install.sh leaves {licence} of the version before"))?;
    script(&["--uninstall"])?;
    let left = output(Command::new("find").arg(".").current_dir(&prefix))?;
    expect(left.lines().eq([".", "./share", "./share/man"]), || {
        format!("install.sh --uninstall leaves other directories than it has found:\n{left}")
    })?;
    let is_removed = !prefix.join("lib/jaco").exists() && root.join("etc/jaco/jacod.yaml").exists();
    expect(is_removed, || "install.sh --uninstall removes the programs and no settings".to_owned())
}

fn check_archive(archive: &Path) -> Result<()> {
    let listed = output(Command::new("tar").arg("-tzf").arg(archive))?;
    let paths: BTreeSet<_> =
        listed.lines().filter_map(|line| Some(line.split_once('/')?.1)).collect();
    let below = |path: &str| path.trim_start_matches("/usr").trim_start_matches('/').to_owned();
    let expected =
        EXPECTED.map(below).into_iter().chain(["VERSION", "install.sh"].map(str::to_owned));
    let missing: Vec<_> = expected.filter(|path| !paths.contains(path.as_str())).collect();
    expect(missing.is_empty(), || format!("{} has no {missing:?}", archive.display()))
}
