//! Builds the disk of a Debian system with systemd and Docker, without mounting it.

use std::{
    fs,
    hash::{DefaultHasher, Hash as _, Hasher as _},
    io::ErrorKind,
    os::unix::fs::symlink,
    path::{Path, PathBuf},
    process::Command,
};

use super::root::Root;
use crate::{
    debian::{connection_settings, own_suite, source_line},
    error::{Result, file_error},
    machine::{run, succeeds},
    say,
};

/// A host as the documentation expects it.
const PACKAGES: &[&str] = &[
    "systemd",
    "systemd-sysv",
    "udev",
    "dbus",
    "docker.io",
    "apparmor",
    "iptables",
    "git",
    "nftables",
    "iproute2",
    "kmod",
    "procps",
    "ca-certificates",
    "curl",
    "sudo",
    "openssh-server",
];
/// Files with their content.
const FILES: &[(&str, &str)] = &[
    ("etc/hostname", "node-a\n"),
    ("etc/hosts", "127.0.0.1 localhost node-a\n"),
    ("etc/resolv.conf", "nameserver 127.0.0.1\n"),
    // Without one, systemd takes the first start for that of a new system and enables services.
    ("etc/machine-id", "6a61636f000000000000000000000001\n"),
    ("etc/apt/apt.conf.d/90assume-yes", "APT::Get::Assume-Yes \"true\";\n"),
    ("etc/systemd/system/lan.service", include_str!("system/lan.service")),
    (
        "etc/systemd/system/installation-test.service",
        include_str!("system/installation-test.service"),
    ),
    (
        "etc/systemd/system/serial-getty@ttyS0.service.d/shell.conf",
        include_str!("system/shell.conf"),
    ),
];
/// The services among them that start with the system.
const ENABLED: &[&str] = &["lan.service", "installation-test.service"];
/// Size of the disk. Unused blocks take no space.
const DISK_SIZE: &str = "10G";

/// Returns the disk, and builds it first unless there is one of the same recipe.
pub(super) fn disk(directory: &Path, kernel: &Root) -> Result<PathBuf> {
    let suite = own_suite()?;
    let modules = kernel.kernel_modules();
    let mut packages = PACKAGES.to_vec();
    // In older releases, docker.io contains the client.
    if succeeds("apt-cache", &["show", "docker-cli"]) {
        packages.push("docker-cli");
    }
    let mut recipe = DefaultHasher::new();
    (&suite, modules.file_name(), &packages, FILES, ENABLED, DISK_SIZE).hash(&mut recipe);
    let disk = directory.join(format!("debian-{:016x}.img", recipe.finish()));
    if disk.is_file() {
        return Ok(disk);
    }
    say::step(&format!("Building a Debian system ({suite}) with systemd and Docker"));
    remove_former_disks(directory)?;
    let tree = directory.join("debian");
    remove_tree(&tree)?;
    install_packages(&suite, &packages, &tree)?;
    let target = tree.join("lib/modules");
    fs::create_dir_all(&target).map_err(file_error("create", &target))?;
    run(Command::new("cp").arg("-r").arg(&modules).arg(&target))?;
    write_files(&tree)?;
    // An interrupted run leaves no partial disk under the name of a complete one.
    let unfinished = directory.join("debian.new");
    write_disk(&tree, &unfinished, DISK_SIZE)?;
    fs::rename(&unfinished, &disk).map_err(file_error("rename", &unfinished))?;
    remove_tree(&tree)?;
    Ok(disk)
}

/// Writes an ext4 file system with the content of a directory.
pub(super) fn write_disk(from: &Path, disk: &Path, size: &str) -> Result<()> {
    remove_file(disk)?;
    run(Command::new("mke2fs").args(["-q", "-t", "ext4", "-d"]).arg(from).arg(disk).arg(size))
}

/// Removes a file if it exists.
pub(super) fn remove_file(path: &Path) -> Result<()> {
    match fs::remove_file(path) {
        Err(error) if error.kind() != ErrorKind::NotFound => Err(file_error("remove", path)(error)),
        _ => Ok(()),
    }
}

/// Removes the files of the system. An interrupted build may have left mounts among them, whose content must stay.
fn remove_tree(tree: &Path) -> Result<()> {
    run(Command::new("rm").args(["-rf", "--one-file-system"]).arg(tree))
}

fn install_packages(suite: &str, packages: &[&str], tree: &Path) -> Result<()> {
    let mut command = Command::new("mmdebstrap");
    command.args(["--mode=root", "--variant=minbase", "--format=directory"]);
    command.arg(format!("--include={}", packages.join(",")));
    command.args(connection_settings()?.iter().map(|setting| format!("--aptopt={setting}")));
    run(command.arg(suite).arg(tree).arg(source_line(suite)?))
}

fn write_files(tree: &Path) -> Result<()> {
    for (name, text) in FILES {
        let path = tree.join(name);
        if let Some(parent) = path.parent() {
            fs::create_dir_all(parent).map_err(file_error("create", parent))?;
        }
        // It may be a link to a file of this machine.
        remove_file(&path)?;
        fs::write(&path, text).map_err(file_error("write", &path))?;
    }
    let started = tree.join("etc/systemd/system/multi-user.target.wants");
    fs::create_dir_all(&started).map_err(file_error("create", &started))?;
    for name in ENABLED {
        let link = started.join(name);
        symlink(format!("/etc/systemd/system/{name}"), &link).map_err(file_error("link", &link))?;
    }
    Ok(())
}

fn remove_former_disks(directory: &Path) -> Result<()> {
    for entry in fs::read_dir(directory).map_err(file_error("list", directory))?.flatten() {
        let name = entry.file_name();
        let name = name.to_string_lossy();
        if name.starts_with("debian-") && name.ends_with(".img") {
            remove_file(&entry.path())?;
        }
    }
    Ok(())
}
