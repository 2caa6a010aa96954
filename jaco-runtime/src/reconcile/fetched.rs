//! Stores when this node fetched its images, so that it is known after a restart of the daemon.
//!
//! Engines do not report these times reliably. Docker's classic image store has none for a pulled image, and no engine
//! counts a pull that found the same image at the registry. A small file in the agent's directory has one line per
//! assigned image. Without a directory the times are lost with the agent.

use std::{
    collections::BTreeMap,
    fmt::Write as _,
    fs, io,
    path::{Path, PathBuf},
    sync::{Arc, Mutex, MutexGuard},
};

use jaco_model::{model::Timestamp, sync::LockExt as _};

use super::marks::{blocking, write};
use crate::container::ImageRef;

/// Name of the file.
const FILE: &str = "images";

type Times = BTreeMap<ImageRef, Timestamp>;

/// Times at which images were fetched.
#[derive(Debug)]
pub(crate) struct FetchTimes {
    directory: Option<Arc<Path>>,
    known: Mutex<Times>,
    /// Locked while the file is written, so that the newest version is written last.
    writing: Mutex<()>,
}

impl FetchTimes {
    /// Stores the times in this directory, which is created when it is needed.
    pub(crate) fn at(directory: Option<PathBuf>) -> Self {
        let directory = directory.map(Into::into);
        Self { directory, known: Mutex::default(), writing: Mutex::default() }
    }

    fn known(&self) -> MutexGuard<'_, Times> {
        self.known.lock_anyway()
    }

    /// Reads the file of an earlier agent.
    pub(crate) fn load(&self) {
        let Some(directory) = self.directory.clone() else { return };
        match blocking(|| read(&directory.join(FILE))) {
            Ok(found) => *self.known() = found,
            Err(error) => tracing::warn!(%error, "cannot read when images were fetched"),
        }
    }

    /// Returns when an image was last fetched.
    pub(crate) fn get(&self, image: &ImageRef) -> Option<Timestamp> {
        self.known().get(image).copied()
    }

    /// Records that an image was fetched. Forgets the images that are not `needed`.
    pub(crate) fn set(&self, image: &ImageRef, at: Timestamp, needed: impl Fn(&ImageRef) -> bool) {
        let _guard = self.writing.lock_anyway();
        let text = {
            let mut known = self.known();
            known.retain(|image, _| needed(image));
            known.insert(image.clone(), at);
            text_of(&known)
        };
        let Some(directory) = self.directory.clone() else { return };
        if let Err(error) = blocking(|| write(&directory, FILE, &text)) {
            tracing::warn!(%error, "cannot save when an image was fetched");
        }
    }
}

fn text_of(times: &Times) -> String {
    let mut text = String::new();
    for (image, at) in times {
        let platform = image.platform.as_deref().unwrap_or("-");
        let _ = writeln!(text, "{at} {platform} {}", image.name);
    }
    text
}

fn read(file: &Path) -> io::Result<Times> {
    let text = match fs::read_to_string(file) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Times::new()),
        text => text?,
    };
    // An image with an invalid line has no known time.
    let line = |line: &str| {
        let mut words = line.splitn(3, ' ');
        let at = words.next()?;
        let platform = words.next()?;
        let name = words.next()?;
        let platform = Some(platform.to_owned()).filter(|platform| platform != "-");
        Some((ImageRef { name: name.to_owned(), platform }, at.parse().ok()?))
    };
    Ok(text.lines().filter_map(line).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn times_outlive_the_agent_and_go_with_the_need() {
        let scratch = tempfile::tempdir().unwrap();
        let directory = scratch.path().join("agent");
        let image = |name: &str, platform: Option<&str>| ImageRef {
            name: name.to_owned(),
            platform: platform.map(str::to_owned),
        };
        let old = image("app:1", None);
        let new = image("app:1", Some("linux/arm64"));
        let fetched = FetchTimes::at(Some(directory.clone()));
        fetched.load();
        fetched.set(&old, Timestamp(5_000), |_| true);
        fetched.set(&new, Timestamp(7_000), |_| true);

        let later = FetchTimes::at(Some(directory.clone()));
        later.load();
        assert_eq!(
            (later.get(&old), later.get(&new)),
            (Some(Timestamp(5_000)), Some(Timestamp(7_000)))
        );
        later.set(&new, Timestamp(8_000), |image| *image == new);
        fs::write(directory.join("none"), "").unwrap();
        assert_eq!(read(&directory.join(FILE)).unwrap(), [(new, Timestamp(8_000))].into());
        assert_eq!(later.get(&old), None);
    }

    #[tokio::test]
    async fn a_file_that_makes_no_sense_is_no_obstacle() {
        let scratch = tempfile::tempdir().unwrap();
        fs::write(scratch.path().join(FILE), "x\n\n2026-01-01T00:00:00Z - app:1\nsoon - app:2\n")
            .unwrap();
        let fetched = FetchTimes::at(Some(scratch.path().to_owned()));
        fetched.load();
        assert_eq!(fetched.known().len(), 1);
    }
}
