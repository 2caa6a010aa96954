//! Finds the process of the daemon, and how it was started.

use std::{
    ffi::{OsStr, OsString},
    fs,
    os::unix::{ffi::OsStrExt as _, fs::MetadataExt as _},
    path::{Path, PathBuf},
};

use tokio::net::UnixStream;

use super::install::Installation;
use crate::daemon_start::{DaemonStart, find_config};

/// The program of a process, and how it was started.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct DaemonProcess {
    pub(super) pid: i32,
    /// The path of its program, without links.
    pub(super) program: PathBuf,
    pub(super) start: DaemonStart,
    /// The unit of systemd that it belongs to.
    pub(super) unit: Option<String>,
}

impl DaemonProcess {
    /// Reads the properties of a process. Returns `None` if it has ended, or belongs to another user.
    pub(super) fn read(pid: i32) -> Option<Self> {
        let file = |name: &str| fs::read(format!("/proc/{pid}/{name}")).ok();
        let program = fs::read_link(format!("/proc/{pid}/exe")).ok()?;
        let directory = fs::read_link(format!("/proc/{pid}/cwd")).ok()?;
        let arguments = split(&file("cmdline")?).into_iter().skip(1).collect();
        let config = find_config(&split(&file("environ")?));
        Some(Self {
            pid,
            program: without_mark(program),
            start: DaemonStart { directory, arguments, config },
            unit: unit(&String::from_utf8_lossy(&file("cgroup")?)),
        })
    }
}

/// Returns the process that listens on a socket.
pub(super) async fn listener(socket: &Path) -> Result<i32, String> {
    let failed = |error: std::io::Error| format!("{}: {error}", socket.display());
    let stream = UnixStream::connect(socket).await.map_err(failed)?;
    let pid = stream.peer_cred().map_err(failed)?.pid().filter(|pid| *pid > 0);
    pid.ok_or_else(|| format!("{}: its process is in another container", socket.display()))
}

/// Returns whether a process exists and has not ended.
pub(super) fn is_running(pid: i32) -> bool {
    let stat = fs::read_to_string(format!("/proc/{pid}/stat")).unwrap_or_default();
    // The name of the program, in parentheses, may contain anything.
    let state = stat.rsplit_once(") ").and_then(|(_, rest)| rest.chars().next());
    state.is_some_and(|state| !matches!(state, 'Z' | 'X'))
}

/// Finds a daemon of this installation that does not answer. One that another user has started does not count, nor does one in
/// a container, which may have the same path and user there: the caller follows its configuration.
pub(super) fn find_silent(installation: &Installation) -> Option<i32> {
    let owner = |process: &str| {
        let directory = Path::new("/proc").join(process);
        let user = fs::metadata(&directory).ok()?.uid();
        // Containers have process IDs of their own.
        Some((user, fs::read_link(directory.join("ns/pid")).ok()?))
    };
    let own = owner("self")?;
    let entries = fs::read_dir("/proc").into_iter().flatten().flatten();
    let mut pids = entries.filter_map(|entry| entry.file_name().to_str()?.parse().ok());
    pids.find(|pid: &i32| {
        let program = fs::read_link(format!("/proc/{pid}/exe")).map(without_mark);
        let is_daemon = program.is_ok_and(|program| {
            program.ends_with("jacod")
                && Installation::of_program(&program).as_ref() == Some(installation)
        });
        is_daemon && owner(&pid.to_string()).as_ref() == Some(&own)
    })
}

/// Splits texts that end with a zero byte.
fn split(bytes: &[u8]) -> Vec<OsString> {
    let texts = bytes.split(|byte| *byte == 0).filter(|text| !text.is_empty());
    texts.map(|text| OsStr::from_bytes(text).to_owned()).collect()
}

/// Removes the mark of the kernel from the path of a program that was replaced while it ran.
fn without_mark(program: PathBuf) -> PathBuf {
    match program.as_os_str().as_bytes().strip_suffix(b" (deleted)") {
        Some(path) => OsStr::from_bytes(path).into(),
        None => program,
    }
}

/// Returns the service in the list of a process's control groups. Only the last part of a path names the unit itself.
fn unit(cgroups: &str) -> Option<String> {
    let paths = cgroups.lines().filter_map(|line| {
        let (controllers, path) = line.split_once(':')?.1.split_once(':')?;
        ["", "name=systemd"].contains(&controllers).then_some(path)
    });
    let mut units = paths.filter_map(|path| path.rsplit('/').next());
    units.find(|unit| unit.ends_with(".service")).map(str::to_owned)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_process_directly_in_a_service_is_one() {
        for (cgroups, expected) in [
            ("0::/system.slice/jaco.service\n", Some("jaco.service")),
            (
                "4:cpu:/x.service\n1:name=systemd:/system.slice/jacod.service\n",
                Some("jacod.service"),
            ),
            ("0::/user.slice/user-0.slice/user@0.service/app.slice/terminal.scope", None),
            ("0::/", None),
        ] {
            assert_eq!(unit(cgroups).as_deref(), expected, "{cgroups}");
        }
    }

    #[test]
    fn this_process_is_read_like_a_daemon() {
        let own = i32::try_from(std::process::id()).unwrap();
        let found = DaemonProcess::read(own).unwrap();
        assert_eq!(found.program, std::env::current_exe().unwrap());
        assert_eq!(found.start.directory, std::env::current_dir().unwrap());
        assert_eq!(found.start.arguments, std::env::args_os().skip(1).collect::<Vec<_>>());
        assert!(is_running(own) && !is_running(0));
        assert_eq!(without_mark("/bin/jacod (deleted)".into()), Path::new("/bin/jacod"));
    }
}
