//! Limits the steps of a build, so that the daemon and the containers keep their memory and CPU.

use std::{fs, io, path::Path};

const CGROUP_ROOT: &str = "/sys/fs/cgroup";
const CGROUP: &str = "jaco-builds";
/// A quarter of the default weight, in the units of cgroup v1 and of v2.
const CPU_SHARES: u64 = 256;
const CPU_WEIGHT: u64 = 25;
const MAX_PROCESSES: u64 = 4_096;

/// Returns half of this host's memory.
#[allow(clippy::useless_conversion, reason = "the type depends on the platform")]
pub(super) fn default_memory() -> u64 {
    let host = rustix::system::sysinfo();
    u64::from(host.totalram) * u64::from(host.mem_unit) / 2
}

/// Returns the options that limit Docker's classic builder.
pub(super) fn limit_classic_builder(memory: u64) -> [String; 3] {
    [
        format!("--memory={memory}"),
        format!("--memory-swap={memory}"),
        format!("--cpu-shares={CPU_SHARES}"),
    ]
}

/// Creates a cgroup with the limits, because BuildKit ignores those options. Returns its option.
pub(super) fn limit_buildkit(memory: u64) -> io::Result<String> {
    let root = Path::new(CGROUP_ROOT);
    let write = |hierarchy: &str, file: &str, value: u64| {
        let group = root.join(hierarchy).join(CGROUP);
        fs::create_dir_all(&group)?;
        // Outside of a cgroup file system, a new file would pass for a limit.
        fs::metadata(group.join(file))?;
        fs::write(group.join(file), value.to_string())
    };

    if root.join("cgroup.controllers").exists() {
        fs::write(root.join("cgroup.subtree_control"), "+cpu +memory +pids")?;
        write("", "memory.max", memory)?;
        write("", "cpu.weight", CPU_WEIGHT)?;
        write("", "pids.max", MAX_PROCESSES)?;
    } else {
        write("memory", "memory.limit_in_bytes", memory)?;
        write("cpu", "cpu.shares", CPU_SHARES)?;
        write("pids", "pids.max", MAX_PROCESSES)?;
    }
    Ok(format!("--cgroup-parent=/{CGROUP}"))
}
