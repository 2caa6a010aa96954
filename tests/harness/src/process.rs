//! Runs programs in the background. Sends signals by process ID, never by name.

use std::{
    fs::{self, File, OpenOptions},
    io::{self, Read as _, Seek as _, SeekFrom},
    os::unix::process::CommandExt,
    path::{Path, PathBuf},
    process::{Child, Command, Stdio},
};

use crate::{HarnessError, Result, Timeout, shell::start_error, wait::until};

pub use rustix::process::Signal;

/// Number of bytes that are read first for the last lines of a file. Waits read them again and again, and daemons write
/// megabytes.
const TAIL_BYTES: u64 = 64 << 10;

/// A running program. Dropping it kills the program, unless it is detached.
#[derive(Debug)]
pub struct Process {
    pid: i32,
    /// `None` for a process that another run of the harness started.
    child: Option<Child>,
    log: PathBuf,
    detached: bool,
}

impl Process {
    /// Starts `command` in its own process group and appends the output to `log`.
    ///
    /// # Errors
    /// The log cannot be opened or the program cannot be started.
    pub fn start(command: &mut Command, log: &Path) -> Result<Self> {
        let open = || OpenOptions::new().create(true).append(true).open(log);
        let out = open().map_err(HarnessError::file("open", log))?;
        let err = open().map_err(HarnessError::file("open", log))?;
        command.stdin(Stdio::null()).stdout(out).stderr(err).process_group(0);
        let child = command.spawn().map_err(|source| start_error(command, source))?;
        let pid = i32::try_from(child.id()).expect("the kernel numbers processes below 2^22");
        Ok(Self { pid, child: Some(child), log: log.to_owned(), detached: false })
    }

    /// Takes over a process that another run of the harness started.
    pub(crate) fn adopt(pid: i32, log: &Path) -> Self {
        Self { pid, child: None, log: log.to_owned(), detached: true }
    }

    /// Keeps the process running when this value is dropped.
    pub fn detach(&mut self) {
        self.detached = true;
    }

    /// Returns the process ID.
    #[must_use]
    pub fn pid(&self) -> i32 {
        self.pid
    }

    /// Returns the path of the log file.
    #[must_use]
    pub fn log(&self) -> &Path {
        &self.log
    }

    /// Returns true while the process runs.
    pub fn alive(&mut self) -> bool {
        match &mut self.child {
            Some(child) => matches!(child.try_wait(), Ok(None)),
            None => alive(self.pid),
        }
    }

    /// Returns the exit code, or `None` while it runs or if another run of the harness started it.
    pub fn exit_code(&mut self) -> Option<i32> {
        self.child.as_mut()?.try_wait().ok()??.code()
    }

    /// Sends a signal. Does nothing if the process has ended.
    pub fn signal(&mut self, signal: Signal) {
        if self.alive() {
            signal_pid(self.pid, signal);
        }
    }

    /// Waits until the process has ended.
    ///
    /// # Errors
    /// The process still runs after the timeout. The error contains its last log lines.
    pub fn wait(&mut self, timeout: Timeout) -> Result<()> {
        let what = format!("process {} to end", self.pid);
        until(timeout, &what, || if self.alive() { Err(self.tail(20)) } else { Ok(()) })
    }

    /// Stops the process with SIGTERM, or kills it after the timeout.
    ///
    /// # Errors
    /// The process did not even end after SIGKILL.
    pub fn stop(&mut self, timeout: Timeout) -> Result<()> {
        self.signal(Signal::TERM);
        if self.wait(timeout).is_err() {
            self.kill()?;
        }
        Ok(())
    }

    /// Kills the process and waits until it has ended.
    ///
    /// # Errors
    /// The process still exists after ten seconds.
    pub fn kill(&mut self) -> Result<()> {
        self.signal(Signal::KILL);
        self.wait(Timeout::SHORT)
    }

    /// Returns the last lines of the log.
    #[must_use]
    pub fn tail(&self, lines: usize) -> String {
        tail(&self.log, lines)
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        if !self.detached {
            // Errors cannot be reported here. The next rig removes what is left.
            let _ = self.kill();
        }
    }
}

/// Returns true if a process with this ID exists and is not a zombie.
pub(crate) fn alive(pid: i32) -> bool {
    let Ok(stat) = fs::read_to_string(format!("/proc/{pid}/stat")) else { return false };
    stat.rsplit_once(") ").is_some_and(|(_, rest)| !rest.starts_with('Z'))
}

/// Returns the parent of a process.
pub(crate) fn parent(pid: i32) -> Option<i32> {
    let stat = fs::read_to_string(format!("/proc/{pid}/stat")).ok()?;
    // The name of the program, in parentheses, may contain spaces.
    stat.rsplit_once(") ")?.1.split(' ').nth(1)?.parse().ok()
}

pub(crate) fn signal_pid(pid: i32, signal: Signal) {
    if let Some(pid) = rustix::process::Pid::from_raw(pid) {
        // The process may have ended meanwhile.
        let _ = rustix::process::kill_process(pid, signal);
    }
}

/// Returns the last lines of a file, or an empty text if it cannot be read.
pub(crate) fn tail(path: &Path, lines: usize) -> String {
    let mut bytes = TAIL_BYTES;
    loop {
        let (text, is_whole) = read_end(path, bytes).unwrap_or_else(|_| (String::new(), true));
        let all: Vec<&str> = text.lines().collect();
        // The first line may be incomplete.
        if is_whole || all.len() > lines {
            return all[all.len().saturating_sub(lines)..].join("\n");
        }
        bytes = bytes.saturating_mul(8);
    }
}

/// Returns the last bytes of a file as text, and true if it has no others.
fn read_end(path: &Path, bytes: u64) -> io::Result<(String, bool)> {
    let mut file = File::open(path)?;
    let start = file.metadata()?.len().saturating_sub(bytes);
    file.seek(SeekFrom::Start(start))?;
    let mut end = Vec::new();
    file.read_to_end(&mut end)?;
    Ok((String::from_utf8_lossy(&end).into_owned(), start == 0))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_last_lines_are_complete_however_long_the_file_is() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("log");
        assert_eq!(tail(&path, 2), "");
        let lines: Vec<String> = (0..30_000).map(|n| format!("line {n} of the log")).collect();
        fs::write(&path, lines.join("\n")).unwrap();
        for count in [0, 1, 20, 10_000, usize::MAX] {
            let first = lines.len().saturating_sub(count);
            assert!(tail(&path, count) == lines[first..].join("\n"), "{count} lines");
        }
    }

    #[test]
    fn the_parent_of_this_process_is_found() {
        let own = i32::try_from(std::process::id()).unwrap();
        let expected = i32::try_from(std::os::unix::process::parent_id()).unwrap();
        assert_eq!(parent(own), Some(expected));
    }
}
