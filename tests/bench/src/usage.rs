//! Measures the resources that a program uses. The numbers of the kernel are added up for all processes of
//! its process group.

use std::{fs, path::PathBuf, time::Duration};

use rustix::process::{Resource, getrlimit, setrlimit};

/// The kernel reports processor times in hundredths of a second.
const CLOCK_TICK: Duration = Duration::from_millis(10);

/// Raises the limit of open files to the maximum, for this process and its children.
pub(crate) fn raise_descriptors() {
    let mut limit = getrlimit(Resource::Nofile);
    limit.current = limit.maximum;
    // If the limit is too low, connections fail and the benchmark reports them.
    let _ = setrlimit(Resource::Nofile, limit);
}

/// Returns the processor time that a process group has used.
pub(crate) fn read_cpu_time(group: i32) -> Duration {
    let ticks = members(group).into_iter().filter_map(|(_, stat)| {
        // After the name come state, parent and group. User and system time are fields 12 and 13.
        let mut times = stat.split(' ').skip(11).map(|time| time.parse::<u32>().ok());
        Some(times.next()?? + times.next()??)
    });
    CLOCK_TICK * ticks.sum::<u32>()
}

/// Returns the memory of a process group in KiB. Shared memory counts once.
pub(crate) fn memory(group: i32) -> u64 {
    let kib = members(group).into_iter().filter_map(|(process, _)| {
        let rollup = fs::read_to_string(process.join("smaps_rollup")).ok()?;
        let line = rollup.lines().find_map(|line| line.strip_prefix("Pss:"))?;
        line.trim().trim_end_matches(" kB").parse::<u64>().ok()
    });
    kib.sum()
}

/// Returns the ids of the processes of a group.
pub(crate) fn list_processes(group: i32) -> Vec<String> {
    let directories = members(group).into_iter().map(|(directory, _)| directory);
    directories.filter_map(|path| Some(path.file_name()?.to_str()?.to_owned())).collect()
}

/// Returns the `/proc` directory of each process of a group, and the part of its `stat` file after the name.
fn members(group: i32) -> Vec<(PathBuf, String)> {
    let Ok(processes) = fs::read_dir("/proc") else { return Vec::new() };
    let member = |path: PathBuf| {
        let stat = fs::read_to_string(path.join("stat")).ok()?;
        let (_, rest) = stat.rsplit_once(") ")?;
        let its_group: i32 = rest.split(' ').nth(2)?.parse().ok()?;
        (its_group == group).then(|| (path, rest.to_owned()))
    };
    processes.filter_map(|entry| member(entry.ok()?.path())).collect()
}

/// Returns a size from the status of one process, such as `VmRSS`.
pub(crate) fn read_mebibytes(pid: i32, key: &str) -> f64 {
    let status = fs::read_to_string(format!("/proc/{pid}/status")).unwrap_or_default();
    let line = status.lines().find(|line| line.starts_with(key));
    let kibibytes = line.and_then(|line| line.split_whitespace().nth(1)?.parse::<f64>().ok());
    kibibytes.unwrap_or(f64::NAN) / 1024.0
}

/// Leaves the measured programs alone for some time.
#[allow(clippy::disallowed_methods, reason = "the time is part of the measurement")]
pub(crate) fn observe(time: Duration) {
    std::thread::sleep(time);
}
