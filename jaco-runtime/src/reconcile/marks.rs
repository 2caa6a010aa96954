//! Stores which container starts have run all their hooks, so that it is known after a restart of the daemon.
//!
//! The agent's directory has a small file for each container: its name is the container's id, its content the time of
//! the start. After a restart the daemon does not repeat hooks that have ended. Hooks that were running are run again.
//! Without a directory the marks are lost with the agent. Commands and output of hooks are never written here.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs, io,
    path::{Path, PathBuf},
    sync::{Arc, Mutex, MutexGuard},
};

use jaco_model::{model::Timestamp, sync::LockExt as _};
use tokio::runtime::{Handle, RuntimeFlavor};

use super::memory::RunId;

/// The container starts whose hooks have ended.
#[derive(Debug)]
pub(crate) struct HookMarks {
    directory: Option<Arc<Path>>,
    known: Mutex<BTreeMap<String, String>>,
}

/// Returns the text that identifies a start.
fn text_of(started_at: Option<Timestamp>) -> String {
    started_at.map(|at| at.to_string()).unwrap_or_default()
}

/// Returns true when an id can be used as a file name.
fn is_name(id: &str) -> bool {
    !id.is_empty() && id.len() <= 128 && id.bytes().all(|b| b.is_ascii_alphanumeric() || b == b'-')
}

impl HookMarks {
    /// Stores the marks below this directory of the agent, which is created when it is needed.
    pub(crate) fn at(directory: Option<PathBuf>) -> Self {
        let directory = directory.map(|directory| directory.join("hooks"));
        Self { directory: directory.map(Into::into), known: Mutex::default() }
    }

    fn known(&self) -> MutexGuard<'_, BTreeMap<String, String>> {
        self.known.lock_anyway()
    }

    /// Reads the marks of an earlier agent.
    pub(crate) fn load(&self) {
        let Some(directory) = self.directory.clone() else { return };
        match blocking(|| read(&directory)) {
            Ok(found) => *self.known() = found,
            Err(error) => tracing::warn!(%error, "cannot read which hooks have ended"),
        }
    }

    /// Returns true when all hooks of this start have ended.
    pub(crate) fn has(&self, run: &RunId) -> bool {
        self.known().get(&run.0).is_some_and(|start| *start == text_of(run.1))
    }

    /// Records that all hooks of this start have ended. The mark is on disk when this returns.
    pub(crate) fn set(&self, run: &RunId) {
        let id = run.0.clone();
        let start = text_of(run.1);
        self.known().insert(id.clone(), start.clone());
        let Some(directory) = self.directory.clone() else { return };
        if !is_name(&id) {
            return;
        }
        if let Err(error) = blocking(|| write(&directory, &id, &start)) {
            tracing::warn!(%error, "cannot save that the hooks of a container have ended");
        }
    }

    /// Returns the containers that have marks.
    pub(crate) fn containers(&self) -> BTreeSet<String> {
        self.known().keys().cloned().collect()
    }

    /// Removes the marks of containers.
    pub(crate) fn forget(&self, gone: BTreeSet<String>) {
        self.known().retain(|id, _| !gone.contains(id));
        if gone.is_empty() {
            return;
        }
        let Some(directory) = self.directory.clone() else { return };
        let removed = blocking(|| {
            gone.iter().filter(|id| is_name(id)).try_for_each(|id| {
                match fs::remove_file(directory.join(id)) {
                    Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
                    _ => Ok(()),
                }
            })
        });
        if let Err(error) = removed {
            tracing::warn!(%error, "cannot remove the hook marks of removed containers");
        }
    }
}

/// Runs a file operation. In a runtime with several threads, other tasks continue meanwhile. With one thread, the
/// operation runs directly, so that a simulation always takes the same steps.
pub(super) fn blocking<T>(work: impl FnOnce() -> io::Result<T>) -> io::Result<T> {
    match Handle::current().runtime_flavor() {
        RuntimeFlavor::CurrentThread => work(),
        _ => tokio::task::block_in_place(work),
    }
}

fn read(directory: &Path) -> io::Result<BTreeMap<String, String>> {
    let entries = match fs::read_dir(directory) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(BTreeMap::new()),
        entries => entries?,
    };
    let mut known = BTreeMap::new();
    for entry in entries {
        let entry = entry?;
        let Some(id) = entry.file_name().to_str().filter(|id| is_name(id)).map(str::to_owned)
        else {
            continue;
        };
        known.insert(id, fs::read_to_string(entry.path())?);
    }
    Ok(known)
}

/// Writes a file atomically. It survives a crash.
pub(super) fn write(directory: &Path, name: &str, text: &str) -> io::Result<()> {
    jaco_durable::create_private_directory(directory)?;
    jaco_durable::write_file(&directory.join(name), 0o644, text.as_bytes())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn marks_outlive_the_agent_and_go_with_the_container() {
        let scratch = tempfile::tempdir().unwrap();
        let agent = scratch.path().join("agent");
        let directory = agent.join("hooks");
        let run = |id: &str, at: u64| (id.to_owned(), Some(Timestamp(at)));
        let marks = HookMarks::at(Some(agent.clone()));
        marks.load();
        assert!(!marks.has(&run("a1", 5)));
        marks.set(&run("a1", 5));
        marks.set(&run("b2", 6));
        marks.set(&run("b2", 7));

        let later = HookMarks::at(Some(agent));
        later.load();
        assert!(later.has(&run("a1", 5)) && later.has(&run("b2", 7)));
        // Marks of another start or another container do not count.
        assert!(!later.has(&run("a1", 6)) && !later.has(&run("b2", 6)) && !later.has(&run("c", 5)));
        later.forget(["a1".to_owned()].into());
        assert!(!later.has(&run("a1", 5)));
        assert_eq!(read(&directory).unwrap().into_keys().collect::<Vec<_>>(), ["b2"]);
    }

    #[tokio::test]
    async fn what_cannot_be_kept_is_known_for_the_life_of_the_agent() {
        let run = ("../../etc/passwd".to_owned(), None);
        let scratch = tempfile::tempdir().unwrap();
        let marks = HookMarks::at(Some(scratch.path().to_owned()));
        marks.set(&run);
        assert!(marks.has(&run));
        assert_eq!(fs::read_dir(scratch.path()).unwrap().count(), 0);
        let marks = HookMarks::at(None);
        marks.set(&run);
        assert!(marks.has(&run) && marks.containers().len() == 1);
    }
}
