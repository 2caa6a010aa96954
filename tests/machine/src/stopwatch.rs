//! Measures time as if the machine had nothing else to do.

use std::{
    collections::BTreeMap,
    fs,
    path::{Path, PathBuf},
    time::{Duration, Instant},
};

/// Measures the time that has passed, less the time in which threads were ready to run but had no processor.
///
/// Work and waiting for timers, files or answers count. So an upper limit is as strict on an idle machine as with
/// [`Instant`], and also holds on a busy one. For a lower limit, use [`Instant`].
#[derive(Debug)]
pub struct Stopwatch {
    started: Instant,
    /// The folder of each watched thread in `/proc`, with its time without a processor before the start.
    threads: BTreeMap<PathBuf, Duration>,
}

impl Stopwatch {
    /// Starts to measure the work of this thread.
    #[must_use]
    pub fn start() -> Self {
        // The link leads to another folder in each thread.
        Self::watch(fs::canonicalize("/proc/thread-self"))
    }

    /// Starts to measure the work of all threads that this process has now. It must run no other test.
    #[must_use]
    pub fn start_for_process() -> Self {
        let threads = fs::read_dir("/proc/self/task").into_iter().flatten().flatten();
        Self::watch(threads.map(|thread| thread.path()))
    }

    fn watch(folders: impl IntoIterator<Item = PathBuf>) -> Self {
        let mut threads = BTreeMap::new();
        for folder in folders {
            let queued = read_queued_time(&folder);
            threads.insert(folder, queued);
        }
        Self { started: Instant::now(), threads }
    }

    /// Also watches the first thread of a child process that was started later. Call [`Self::elapsed`] before you collect
    /// its exit status, which deletes the kernel's record.
    pub fn watch_child(&mut self, pid: u32) {
        self.threads.insert(format!("/proc/{pid}").into(), Duration::ZERO);
    }

    /// Returns the time since the start.
    #[must_use]
    pub fn elapsed(&self) -> Duration {
        let passed = self.started.elapsed();
        let mut queued = Duration::ZERO;
        for (folder, before) in &self.threads {
            queued += read_queued_time(folder).saturating_sub(*before);
        }
        passed.saturating_sub(queued)
    }
}

/// Returns how long a thread has waited for a processor. If the thread has ended, or the kernel keeps no such record,
/// returns zero, which only makes a limit stricter.
fn read_queued_time(thread: &Path) -> Duration {
    let Ok(record) = fs::read_to_string(thread.join("schedstat")) else { return Duration::ZERO };
    // The record has the nanoseconds on a processor, those in its queue, and the number of turns.
    let nanoseconds = record.split_whitespace().nth(1).expect("the record has three numbers");
    Duration::from_nanos(nanoseconds.parse().expect("a number"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_time_without_a_processor_is_left_out() {
        let folder = std::env::temp_dir().join(format!("jaco-stopwatch-{}", std::process::id()));
        fs::create_dir_all(&folder).unwrap();
        fs::write(folder.join("schedstat"), "0 7000000000 1\n").unwrap();
        let mut stopwatch = Stopwatch::watch([folder.clone()]);

        // Of ten minutes, the thread has worked for one and queued for six.
        stopwatch.started -= Duration::from_mins(10);
        fs::write(folder.join("schedstat"), "60000000000 367000000000 9\n").unwrap();
        let elapsed = stopwatch.elapsed();
        fs::remove_dir_all(&folder).unwrap();

        assert_eq!(elapsed.as_secs() / 60, 4);
    }
}
