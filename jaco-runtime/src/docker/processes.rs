//! Finds and kills the processes of a container without the engine, by their control groups.

use std::{fs, io, path::Path};

use rustix::process::{Pid, Signal, kill_process};
use tokio::task::spawn_blocking;

use crate::container::RuntimeError;

/// A shorter id, or a name, could also occur in another control group.
pub(super) const ID_LENGTH: usize = 64;

pub(super) async fn list(id: &str) -> Result<Vec<Pid>, RuntimeError> {
    let id = id.to_owned();
    let found = spawn_blocking(move || search(Path::new("/proc"), &id)).await;

    found
        .unwrap_or_else(|stopped| Err(io::Error::other(stopped)))
        .map_err(|source| RuntimeError::Files { operation: "list processes", source })
}

pub(super) async fn kill(id: &str) -> Result<(), RuntimeError> {
    for process in list(id).await? {
        match kill_process(process, Signal::KILL) {
            Ok(()) | Err(rustix::io::Errno::SRCH) => {}
            Err(error) => {
                return Err(RuntimeError::Files {
                    operation: "kill a process",
                    source: error.into(),
                });
            }
        }
    }
    Ok(())
}

fn search(proc: &Path, id: &str) -> io::Result<Vec<Pid>> {
    if id.len() != ID_LENGTH || !id.bytes().all(|byte| byte.is_ascii_hexdigit()) {
        return Err(io::Error::other("this is not the full id of a container"));
    }

    let mut found = Vec::new();
    for entry in fs::read_dir(proc)? {
        let entry = entry?;
        let number = entry.file_name().to_str().and_then(|name| name.parse().ok());
        let Some(pid) = number.and_then(Pid::from_raw) else { continue };

        // A process may end at any time.
        let read = |file: &str| fs::read_to_string(entry.path().join(file)).unwrap_or_default();
        if read("cgroup").contains(id) && !is_zombie(&read("status")) {
            found.push(pid);
        }
    }
    Ok(found)
}

/// Returns whether a process has ended, and only waits for its parent, which may be dead too.
fn is_zombie(status: &str) -> bool {
    let has_line = |line: &str| status.lines().any(|found| found == line);

    // The first thread may end before the others.
    has_line("State:\tZ (zombie)") && has_line("Threads:\t1")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_living_processes_of_the_container_are_found() {
        let proc = tempfile::tempdir().unwrap();
        let id = "a".repeat(ID_LENGTH);
        let group = format!("0::/system.slice/docker-{id}.scope\n");
        let processes = [
            ("7", group.as_str(), "State:\tS (sleeping)\nThreads:\t1\n"),
            ("8", group.as_str(), "State:\tZ (zombie)\nThreads:\t1\n"),
            ("9", "0::/system.slice/containerd.service\n", "State:\tS (sleeping)\n"),
            ("self", group.as_str(), "State:\tR (running)\n"),
        ];
        for (name, group, status) in processes {
            let directory = proc.path().join(name);
            fs::create_dir(&directory).unwrap();
            fs::write(directory.join("cgroup"), group).unwrap();
            fs::write(directory.join("status"), status).unwrap();
        }

        assert_eq!(search(proc.path(), &id).unwrap(), [Pid::from_raw(7).unwrap()]);
        assert!(search(proc.path(), "system").is_err());
    }
}
