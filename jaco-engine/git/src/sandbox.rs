//! Runs the tools that read a stranger's data: without privileges, without the host's
//! configuration, in a temporary directory, and with limits of time, memory and disk.

use std::{
    env,
    fs::{self, File},
    io::{self, Read as _, Seek as _, Write as _},
    os::unix::{
        fs::{MetadataExt as _, OpenOptionsExt as _, PermissionsExt as _, chown},
        process::CommandExt as _,
    },
    path::{Path, PathBuf},
    process::{Child, Command, Stdio},
    time::{Duration, Instant},
};

use rustix::{
    fs::{MemfdFlags, memfd_create},
    process::{Pid, Signal, geteuid, kill_process_group},
};
use tempfile::TempDir;
use tokio_util::sync::CancellationToken;

use crate::GitError;

/// Unlike `/tmp`, it is on a disk, and unlike the data directory, an unprivileged user can enter it.
const PARENT: &str = "/var/tmp";
const PREFIX: &str = "jaco-git-";
/// The age at which a directory must have been left by a daemon that was killed.
const MAX_DIRECTORY_AGE: Duration = Duration::from_hours(24);
/// The first of these users that exists runs the tools.
const USERS: [&str; 2] = ["jaco-git", "nobody"];
const NOBODY: Account = Account { uid: 65_534, gid: 65_534 };
/// Sets the limits that Rust cannot set without `unsafe`: no core dumps, and 1 GiB of memory. The
/// tool's arguments never become a part of this script.
const LAUNCHER: &str = "ulimit -c 0; ulimit -d 1048576; exec nice \"$@\"";
const MAX_OUTPUT_BYTES: u64 = 32 << 20;
const MAX_MESSAGE_BYTES: u64 = 8 << 10;
const POLL_INTERVAL: Duration = Duration::from_millis(10);

#[derive(Clone, Copy)]
struct Account {
    uid: u32,
    gid: u32,
}

/// A temporary home. The tools can write only to its subdirectory `work`, so they cannot place a
/// link where the daemon writes.
pub(crate) struct Sandbox {
    home: TempDir,
    /// Absent if the daemon has no privileges to drop.
    account: Option<Account>,
    cancel: CancellationToken,
    /// The limit for the files that the tools write.
    pub(crate) max_bytes: u64,
}

/// A process, which is killed with its children when it is dropped.
pub(crate) struct ProcessGroup(pub(crate) Child);

impl Drop for ProcessGroup {
    fn drop(&mut self) {
        // Both fail if it has ended.
        let _ = kill_process_group(Pid::from_child(&self.0), Signal::KILL);
        let _ = self.0.wait();
    }
}

impl Sandbox {
    pub(crate) fn create(cancel: CancellationToken) -> io::Result<Self> {
        let home = create_temporary_directory()?;
        fs::set_permissions(home.path(), fs::Permissions::from_mode(0o711))?;
        let account = geteuid().is_root().then(find_account);
        let sandbox = Self { home, account, cancel, max_bytes: MAX_OUTPUT_BYTES };

        let work = sandbox.locate("work");
        fs::create_dir(&work)?;
        fs::set_permissions(&work, fs::Permissions::from_mode(0o700))?;
        sandbox.hand_over(&work)?;
        Ok(sandbox)
    }

    pub(crate) fn locate(&self, name: &str) -> PathBuf {
        self.home.path().join(name)
    }

    fn hand_over(&self, path: &Path) -> io::Result<()> {
        self.account.map_or(Ok(()), |account| chown(path, Some(account.uid), Some(account.gid)))
    }

    /// Creates a file that only the tools can read.
    pub(crate) fn write(&self, name: &str, content: impl AsRef<[u8]>) -> io::Result<()> {
        let path = self.locate(name);
        let mut file = File::options().write(true).create_new(true).mode(0o600).open(&path)?;
        file.write_all(content.as_ref())?;
        self.hand_over(&path)
    }

    pub(crate) fn prepare(&self, program: &'static str) -> Result<Command, GitError> {
        let mut command = Command::new("/bin/sh");
        command.args(["-c", LAUNCHER, program]).arg(find_program(program)?);
        command.env_clear().envs(inherit(&["PATH"]));
        command.env("HOME", self.home.path()).env("LC_ALL", "C");
        command.current_dir(self.locate("work")).stdin(Stdio::null()).process_group(0);
        if let Some(account) = self.account {
            command.uid(account.uid).gid(account.gid);
        }
        Ok(command)
    }

    /// Runs a command, and returns its output.
    pub(crate) fn run(
        &self,
        program: &'static str,
        command: &mut Command,
        limit: Duration,
    ) -> Result<Vec<u8>, GitError> {
        // Unlike pipes, these need no readers, and unlike other files, they keep secrets off the disk.
        let output = create_memory_file()?;
        let errors = create_memory_file()?;
        let mut process = spawn(command.stdout(output.try_clone()?).stderr(errors.try_clone()?))?;

        let deadline = Instant::now() + limit;
        let status = loop {
            let status = process.0.try_wait()?;
            if output.metadata()?.len() + errors.metadata()?.len() > MAX_OUTPUT_BYTES {
                return Err(GitError::TooManyEntries);
            }
            if measure(&self.locate("work")) > self.max_bytes {
                return Err(GitError::TooLarge(self.max_bytes));
            }
            if let Some(status) = status {
                break status;
            }
            if Instant::now() >= deadline || self.cancel.is_cancelled() {
                return Err(GitError::Timeout { program, limit });
            }
            #[allow(clippy::disallowed_methods, reason = "this thread may block")]
            std::thread::sleep(POLL_INTERVAL);
        };

        if status.success() {
            return Ok(read_from_start(output, MAX_OUTPUT_BYTES)?);
        }
        let errors = read_from_start(errors, MAX_MESSAGE_BYTES)?;
        let text = Vec::from_iter(String::from_utf8_lossy(&errors).split_whitespace()).join(" ");
        let message = if text.is_empty() { status.to_string() } else { text };
        Err(GitError::Failed { program, message })
    }
}

pub(crate) fn spawn(command: &mut Command) -> Result<ProcessGroup, GitError> {
    match command.spawn() {
        Err(error) if error.kind() == io::ErrorKind::PermissionDenied => {
            Err(GitError::Privileges(error))
        }
        result => Ok(ProcessGroup(result?)),
    }
}

/// Returns some of the daemon's variables, in either case.
pub(crate) fn inherit(names: &[&str]) -> Vec<(String, String)> {
    let names = names.iter().flat_map(|name| [(*name).to_owned(), name.to_lowercase()]);
    names.filter_map(|name| Some((name.clone(), env::var(name).ok()?))).collect()
}

pub(crate) fn find_program(program: &'static str) -> Result<PathBuf, GitError> {
    let search = env::var_os("PATH").unwrap_or_else(|| "/usr/local/bin:/usr/bin:/bin".into());
    let mut candidates = env::split_paths(&search).map(|directory| directory.join(program));
    candidates.find(|path| path.is_file()).ok_or(GitError::NotInstalled(program))
}

/// Creates a private directory, and deletes those that a crash has left behind.
pub(crate) fn create_temporary_directory() -> io::Result<TempDir> {
    for entry in fs::read_dir(PARENT)?.flatten() {
        let is_abandoned = |found: fs::Metadata| {
            let age = found.modified().ok().and_then(|time| time.elapsed().ok());
            found.uid() == geteuid().as_raw() && age > Some(MAX_DIRECTORY_AGE)
        };
        if entry.file_name().to_string_lossy().starts_with(PREFIX)
            && entry.metadata().is_ok_and(is_abandoned)
            && let Err(error) = fs::remove_dir_all(entry.path())
        {
            tracing::debug!(%error, "cannot delete an abandoned directory");
        }
    }
    let private = fs::Permissions::from_mode(0o700);
    tempfile::Builder::new().prefix(PREFIX).permissions(private).tempdir_in(PARENT)
}

fn find_account() -> Account {
    // The binary may be static, so it cannot ask the name service.
    let users = fs::read_to_string("/etc/passwd").unwrap_or_default();
    let find = |name: &str| {
        let line = users.lines().find(|line| line.split(':').next() == Some(name))?;
        let mut ids = line.split(':').skip(2).map(str::parse);
        Some(Account { uid: ids.next()?.ok()?, gid: ids.next()?.ok()? })
    };
    USERS.into_iter().find_map(find).unwrap_or(NOBODY)
}

fn create_memory_file() -> io::Result<File> {
    Ok(memfd_create("output", MemfdFlags::CLOEXEC)?.into())
}

fn read_from_start(mut file: File, max_bytes: u64) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    file.rewind()?;
    file.take(max_bytes).read_to_end(&mut bytes)?;
    Ok(bytes)
}

/// Adds up the sizes of the files in a directory. Files may vanish meanwhile.
fn measure(directory: &Path) -> u64 {
    let entries = fs::read_dir(directory).into_iter().flatten().flatten();
    let sizes = entries.map(|entry| match entry.metadata() {
        Ok(found) if found.is_dir() => measure(&entry.path()),
        Ok(found) => found.len(),
        Err(_) => 0,
    });
    sizes.sum()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_tool_has_neither_the_privileges_nor_the_variables_of_the_daemon() {
        let sandbox = Sandbox::create(CancellationToken::new()).unwrap();
        let mut command = sandbox.prepare("sh").unwrap();
        command.args(["-c", "id -u; id -G; echo \"${CARGO_MANIFEST_DIR:-unset}\""]);
        let output = sandbox.run("sh", &mut command, Duration::from_mins(1)).unwrap();

        let output = String::from_utf8(output).unwrap();
        assert!(output.split_whitespace().all(|id| id != "0"), "{output}");
        assert!(output.ends_with("unset\n"), "{output}");
    }
}
