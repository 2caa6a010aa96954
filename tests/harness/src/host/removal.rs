//! Removes hosts completely, even if they exist only in part.

use std::{fs, io::ErrorKind, os::unix::fs::MetadataExt, path::Path};

use super::{Host, HostRecord};
use crate::{
    HarnessError, Result, Signal, Timeout,
    process::{alive, parent, signal_pid},
    run, until,
};

/// Removes everything that exists of a host.
pub(crate) fn remove(record: &HostRecord) -> Result<()> {
    let mut host = Host::open(record.clone());
    if host.dockerd.is_some() {
        host.engine.remove_everything();
    }
    let mut outcome = host.stop_engine();
    outcome = outcome.and(kill_rest(record));
    remove_cgroups(&record.cgroup());
    remove_cgroups(&record.service_cgroup());
    unmount_below(&record.directory);
    if record.namespace_path().exists() {
        outcome = outcome.and(run("ip", &["netns", "del", &record.namespace()]).map(drop));
    }
    outcome = outcome.and(remove_link(&record.link()));
    match fs::remove_dir_all(&record.directory) {
        Err(error) if error.kind() != ErrorKind::NotFound => {
            outcome.and(Err(HarnessError::file("remove", &record.directory)(error)))
        }
        _ => outcome,
    }
}

/// Removes an interface.
///
/// The kernel also removes it some time after the namespace of its other end. While it does, `ip` no longer finds the
/// interface although sysfs still lists it, so a failure counts only if the interface stays.
pub(crate) fn remove_link(link: &str) -> Result<()> {
    until(Timeout::SHORT, "an interface to be removed", || {
        if !Path::new("/sys/class/net").join(link).exists() {
            return Ok(());
        }
        run("ip", &["link", "del", link]).map(drop).map_err(|error| error.to_string())
    })
}

/// Kills the remaining processes in the host's network and in the control groups of its containers.
pub(super) fn kill_rest(record: &HostRecord) -> Result<()> {
    until(Timeout::SHORT, "the host's processes to end", || {
        let left = processes(record);
        for pid in &left {
            signal_pid(*pid, Signal::KILL);
        }

        // In version 1 of control groups, a paused container dies only once it is thawed.
        let groups = fs::read_dir(Path::new("/sys/fs/cgroup/freezer").join(record.cgroup()));
        for group in groups.into_iter().flatten().flatten() {
            let _ = fs::write(group.path().join("freezer.state"), "THAWED");
        }

        if left.is_empty() { Ok(()) } else { Err(format!("still there: {left:?}")) }
    })
}

fn processes(record: &HostRecord) -> Vec<i32> {
    let namespace = fs::metadata(record.namespace_path()).map(|m| (m.dev(), m.ino())).ok();
    let cgroup = format!("/{}/", record.cgroup());
    let list = fs::read_dir("/proc").into_iter().flatten().flatten();
    let pids = list.filter_map(|entry| entry.file_name().to_str()?.parse::<i32>().ok());
    pids.filter(|pid| {
        let own = fs::metadata(format!("/proc/{pid}/ns/net")).map(|m| (m.dev(), m.ino())).ok();
        let inside = own.is_some() && own == namespace;
        let groups = || fs::read_to_string(format!("/proc/{pid}/cgroup")).unwrap_or_default();
        (inside || groups().contains(&cgroup)) && alive(*pid)
    })
    .collect()
}

/// Returns the process that manages a running container of the host.
pub(super) fn container_shim(record: &HostRecord) -> Option<i32> {
    // The kernel cuts the name `containerd-shim-runc-v2` off after 15 bytes.
    let is_shim = |pid: &i32| {
        let name = fs::read_to_string(format!("/proc/{pid}/comm")).unwrap_or_default();
        name.trim_end() == "containerd-shim"
    };
    processes(record).into_iter().filter_map(parent).find(is_shim)
}

fn remove_cgroups(name: &str) {
    let roots = fs::read_dir("/sys/fs/cgroup").into_iter().flatten().flatten();
    let parents = roots.map(|root| root.path().join(name));
    for parent in parents.chain([Path::new("/sys/fs/cgroup").join(name)]) {
        remove_cgroup(&parent);
    }
}

/// Removes a control group and its children. This fails if a process is still in it.
fn remove_cgroup(directory: &Path) {
    for entry in fs::read_dir(directory).into_iter().flatten().flatten() {
        if entry.file_type().is_ok_and(|kind| kind.is_dir()) {
            remove_cgroup(&entry.path());
        }
    }
    let _ = fs::remove_dir(directory);
}

/// Empties a directory as far as possible.
pub(super) fn empty(directory: &Path) {
    for entry in fs::read_dir(directory).into_iter().flatten().flatten() {
        let path = entry.path();
        let _ = if path.is_dir() { fs::remove_dir_all(path) } else { fs::remove_file(path) };
    }
}

pub(super) fn unmount_below(directory: &Path) {
    let mounts = fs::read_to_string("/proc/self/mounts").unwrap_or_default();
    let points = mounts.lines().filter_map(|line| line.split(' ').nth(1)).map(Path::new);
    let mut below: Vec<&Path> = points.filter(|point| point.starts_with(directory)).collect();
    below.sort();
    for point in below.into_iter().rev() {
        let _ = run("umount", &["-l".as_ref(), point.as_os_str()]);
    }
}
