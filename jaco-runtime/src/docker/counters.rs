//! Reads a container's counters from the kernel. Asking the engine for them is too expensive to do
//! all the time.

use std::{
    fs::{self, File},
    io::Read as _,
    path::{Path, PathBuf},
};

use bollard::query_parameters::InspectContainerOptions;
use jaco_model::sync::LockExt as _;

use super::{DockerRuntime, error::EngineResult as _};
use crate::container::{RuntimeError, Stats};

// The columns of `/proc/net/dev` after the name of a device.
const RECEIVED_BYTES_COLUMN: usize = 0;
const SENT_BYTES_COLUMN: usize = 8;

#[derive(Debug)]
pub(super) struct CounterFiles {
    cpu: PathBuf,
    memory: PathBuf,
    caches: PathBuf,
    /// Absent if the container uses the network of the host or of another container.
    network: Option<PathBuf>,
}

/// Reads a file of the kernel, which returns all of it in one call.
fn read_file<T>(path: &Path, parse: impl FnOnce(&str) -> Option<T>) -> Option<T> {
    let mut buffer = [0; 4096];
    let length = File::open(path).ok()?.read(&mut buffer).ok()?;
    parse(str::from_utf8(&buffer[..length]).ok()?)
}

/// Returns the number after the last occurrence of a key. In version 1 of `memory.stat`, that is
/// the one with the prefix `total_`.
fn find_value(text: &str, key: &str) -> Option<u64> {
    let (_, rest) = text.rsplit_once(key)?;
    rest.lines().next()?.parse().ok()
}

/// Parses the CPU time in nanoseconds: a single number in version 1, and a key with microseconds in
/// version 2.
fn parse_cpu_time(text: &str) -> Option<u64> {
    if let Ok(nanoseconds) = text.trim().parse() {
        return Some(nanoseconds);
    }
    Some(find_value(text, "usage_usec ")? * 1000)
}

/// Adds up a column of `/proc/net/dev`.
fn sum_traffic(text: &str, column: usize) -> u64 {
    let devices = text
        .lines()
        .filter_map(|line| line.split_once(':'))
        .filter(|(name, _)| name.trim() != "lo");
    devices
        .filter_map(|(_, numbers)| {
            numbers.split_ascii_whitespace().nth(column)?.parse::<u64>().ok()
        })
        .sum()
}

/// Finds the control group of a container from one of its processes, which may be in a child of
/// that group. In version 2, the controller is empty.
pub(super) fn find_group(
    root: &Path,
    process: &Path,
    id: &str,
    controller: &str,
) -> Option<PathBuf> {
    let groups = fs::read_to_string(process.join("cgroup")).ok()?;

    // A line has a number, controllers and a path: `2:cpu,cpuacct:/docker/ID`.
    let (_, path) = groups
        .lines()
        .filter_map(|line| line.split_once(':')?.1.split_once(":/"))
        .find(|(names, _)| names.split(',').any(|name| name == controller))?;
    let group =
        Path::new(path).ancestors().filter(|group| group.to_string_lossy().contains(id)).last()?;
    Some(root.join("sys/fs/cgroup").join(controller).join(group))
}

impl CounterFiles {
    /// Finds the files of a container below `root`, for both versions of control groups.
    fn find(root: &Path, id: &str, pid: i64, has_network: bool) -> Option<Self> {
        let process = root.join(format!("proc/{pid}"));
        let locate = |controller| find_group(root, &process, id, controller);

        let cpu;
        let memory;
        if let Some(cpu_group) = locate("cpuacct")
            && let Some(memory_group) = locate("memory")
        {
            cpu = cpu_group.join("cpuacct.usage");
            memory = memory_group.join("memory.usage_in_bytes");
        } else {
            let group = locate("")?;
            cpu = group.join("cpu.stat");
            memory = group.join("memory.current");
        }

        Some(Self {
            cpu,
            caches: memory.with_file_name("memory.stat"),
            memory,
            network: has_network.then(|| process.join("net/dev")),
        })
    }

    fn read(&self) -> Option<Stats> {
        let cpu_ns = read_file(&self.cpu, parse_cpu_time)?;

        // Like `docker stats`, this leaves out the cache that the kernel can reclaim.
        let used: u64 = read_file(&self.memory, |text| text.trim().parse().ok())?;
        let cached = read_file(&self.caches, |text| find_value(text, "inactive_file "))?;
        let memory_bytes = used.saturating_sub(cached);

        let mut stats = Stats { cpu_ns, memory_bytes, received_bytes: 0, sent_bytes: 0 };
        if let Some(network) = &self.network {
            read_file(network, |text| {
                stats.received_bytes = sum_traffic(text, RECEIVED_BYTES_COLUMN);
                stats.sent_bytes = sum_traffic(text, SENT_BYTES_COLUMN);
                Some(())
            })?;
        }
        Some(stats)
    }
}

impl DockerRuntime {
    /// Measures a container. It asks the engine only if this host does not see the container's
    /// processes.
    pub(super) async fn measure(&self, id: &str) -> Result<Stats, RuntimeError> {
        if let Some(stats) = self.counters.lock_anyway().get(id).and_then(CounterFiles::read) {
            return Ok(stats);
        }

        let client = self.client().await?;
        let found = client.inspect_container(id, None::<InspectContainerOptions>).await;
        let found = found.engine(self, "stats")?;
        let has_network = found
            .host_config
            .and_then(|host| host.network_mode)
            .is_none_or(|mode| mode != "host" && !mode.starts_with("container:"));
        let files = found.state.and_then(|state| {
            CounterFiles::find(Path::new("/"), &found.id?, state.pid?, has_network)
        });
        let Some(files) = files else { return self.read_stats(id).await };
        let Some(stats) = files.read() else { return self.read_stats(id).await };

        // A new container is the occasion to forget those that have ended.
        let mut known = self.counters.lock_anyway();
        known.retain(|_, files| files.cpu.exists());
        known.insert(id.to_owned(), files);
        Ok(stats)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn both_versions_of_control_groups_give_the_same_counters() {
        let root = tempfile::tempdir().unwrap();
        let devices = "face |bytes\n  lo: 9 0 0 0 0 0 0 0 9\neth0: 1 0 0 0 0 0 0 0 2\neth1:10 0 0 0 0 0 0 0 20\n";
        for (path, text) in [
            ("proc/1/cgroup", "4:memory:/docker/abc\n2:cpu,cpuacct:/docker/abc\n0::/docker/abc\n"),
            ("proc/1/net/dev", devices),
            ("sys/fs/cgroup/cpuacct/docker/abc/cpuacct.usage", "5000\n"),
            ("sys/fs/cgroup/memory/docker/abc/memory.usage_in_bytes", "100\n"),
            (
                "sys/fs/cgroup/memory/docker/abc/memory.stat",
                "inactive_file 1\ntotal_inactive_file 30\n",
            ),
            ("proc/2/cgroup", "0::/system.slice/docker-abc.scope/init.scope\n"),
            ("proc/2/net/dev", devices),
            ("sys/fs/cgroup/system.slice/docker-abc.scope/cpu.stat", "usage_usec 5\nuser_usec 4\n"),
            ("sys/fs/cgroup/system.slice/docker-abc.scope/memory.current", "100\n"),
            (
                "sys/fs/cgroup/system.slice/docker-abc.scope/memory.stat",
                "inactive_file 30\nactive_file 7\n",
            ),
        ] {
            let path = root.path().join(path);
            fs::create_dir_all(path.parent().unwrap())
                .and_then(|()| fs::write(path, text))
                .unwrap();
        }
        for pid in [1, 2] {
            let stats = CounterFiles::find(root.path(), "abc", pid, true).unwrap().read();
            assert_eq!(
                stats,
                Some(Stats { cpu_ns: 5000, memory_bytes: 70, received_bytes: 11, sent_bytes: 22 })
            );
            assert!(CounterFiles::find(root.path(), "other", pid, true).is_none());
        }
    }
}
