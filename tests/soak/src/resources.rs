//! Measures what a daemon uses, and judges whether that grows.

use std::time::SystemTime;

use jaco_harness::Daemon;

/// With one sample every five seconds, this is about half an hour. Caches fill for longer.
const MIN_SAMPLES: usize = 360;

#[derive(Debug, Clone, Copy)]
pub(crate) struct Usage {
    pub(crate) at: SystemTime,
    /// Resident memory without mapped code.
    pub(crate) memory_mib: u64,
    pub(crate) descriptors: u64,
    /// The data directory.
    pub(crate) disk_mib: u64,
}

pub(crate) struct Resource {
    pub(crate) name: &'static str,
    read: fn(&Usage) -> u64,
    /// The largest rise from the second to the last quarter of a run that is not a leak.
    tolerance: u64,
}

pub(crate) const RESOURCES: [Resource; 3] = [
    // Raft's log is in memory, and grows until the next snapshot.
    Resource { name: "memory (MiB)", read: |usage| usage.memory_mib, tolerance: 6 },
    Resource { name: "descriptors", read: |usage| usage.descriptors, tolerance: 12 },
    // The log archive grows too, and Raft deletes its log in segments.
    Resource { name: "data directory (MiB)", read: |usage| usage.disk_mib, tolerance: 48 },
];

impl Usage {
    /// Returns `None` while the daemon or its host is down.
    pub(crate) fn measure(node: &Daemon) -> Option<Self> {
        let pid = node.service.find_pid().ok()??;
        let script = format!(
            "awk '/^RssAnon/ {{ print int($2 / 1024) }}' /proc/{pid}/status
             ls /proc/{pid}/fd | wc -l; du -sm state/data | cut -f1"
        );
        let printed = node.machine.run_script(&script).ok()?;
        let mut lines = printed.lines();
        let mut next = || lines.next()?.parse().ok();
        let at = SystemTime::now();
        Some(Self { at, memory_mib: next()?, descriptors: next()?, disk_mib: next()? })
    }
}

impl Resource {
    /// Returns the median of each quarter of the samples.
    pub(crate) fn summarize(&self, samples: &[Usage]) -> [u64; 4] {
        std::array::from_fn(|quarter| {
            let part = &samples[samples.len() * quarter / 4..samples.len() * (quarter + 1) / 4];
            let mut values: Vec<_> = part.iter().map(self.read).collect();
            values.sort_unstable();
            values.get(values.len() / 2).copied().unwrap_or(0)
        })
    }

    /// Returns `None` if there are too few samples to tell.
    pub(crate) fn is_growing(&self, samples: &[Usage]) -> Option<bool> {
        let [_warming_up, early, _, late] = self.summarize(samples);
        (samples.len() >= MIN_SAMPLES).then_some(late > early + self.tolerance)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_leak_is_told_from_warming_up_and_from_peaks() {
        let judge = |count, memory: fn(u64) -> u64| {
            let at = SystemTime::UNIX_EPOCH;
            let sample = |n| Usage { at, memory_mib: memory(n), descriptors: 0, disk_mib: 0 };
            RESOURCES[0].is_growing(&Vec::from_iter((0..count).map(sample)))
        };
        assert_eq!(judge(1000, |n| n / 30), Some(true));
        assert_eq!(judge(1000, |n| n.min(200)), Some(false));
        assert_eq!(judge(1000, |n| if n > 950 { 500 } else { 20 }), Some(false));
        assert_eq!(judge(3, |n| n * 100), None);
    }
}
