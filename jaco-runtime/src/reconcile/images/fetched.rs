//! Stores which images this node has fetched or received, so that it removes no others.
//!
//! A small file in the agent's directory has one line per image: its id, the time since which nothing needs it, its
//! origin, and the names by which it came. Without the file, the images stay until an operator removes them.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt::Write as _,
    fs, io,
    path::{Path, PathBuf},
    sync::{Arc, Mutex, MutexGuard},
};

use jaco_model::{
    model::{ImageOrigin, Timestamp},
    sync::LockExt as _,
};

use crate::reconcile::marks::{blocking, write};

/// Name of the file.
const FILE: &str = "fetched-images";
/// All origins.
const ORIGINS: [ImageOrigin; 4] =
    [ImageOrigin::Registry, ImageOrigin::Cluster, ImageOrigin::Sent, ImageOrigin::Client];

/// An image that this node has fetched or received.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct FetchedImage {
    /// The references by which it came, in full.
    pub(crate) names: BTreeSet<String>,
    /// From where it came. Of several origins, the last one in the order of the type.
    pub(crate) origin: ImageOrigin,
    /// Time since which nothing needs it. Absent while something does.
    pub(crate) unneeded_since: Option<Timestamp>,
}

/// The fetched images by their ids in the engine.
pub(crate) type ImageRecords = BTreeMap<String, FetchedImage>;

/// The images that this node has fetched or received.
#[derive(Debug)]
pub(crate) struct FetchedImages {
    directory: Option<Arc<Path>>,
    known: Mutex<ImageRecords>,
    /// Locked while the file is written, so that the newest version is written last.
    writing: Mutex<()>,
}

impl FetchedImages {
    /// Stores the records in this directory, which is created when it is needed.
    pub(crate) fn at(directory: Option<PathBuf>) -> Self {
        let directory = directory.map(Into::into);
        Self { directory, known: Mutex::default(), writing: Mutex::default() }
    }

    fn known(&self) -> MutexGuard<'_, ImageRecords> {
        self.known.lock_anyway()
    }

    /// Reads the file of an earlier agent.
    pub(crate) fn load(&self) {
        let Some(directory) = self.directory.clone() else { return };
        match blocking(|| read(&directory.join(FILE))) {
            Ok(found) => *self.known() = found,
            Err(error) => tracing::warn!(%error, "cannot read which images were fetched"),
        }
    }

    /// Returns true when no image is recorded.
    pub(crate) fn is_empty(&self) -> bool {
        self.known().is_empty()
    }

    /// Returns the record of an image by its id in the engine.
    pub(crate) fn get(&self, id: &str) -> Option<FetchedImage> {
        self.known().get(id).cloned()
    }

    /// Changes the records. They are on disk when this returns.
    pub(crate) fn change<T>(&self, change: impl FnOnce(&mut ImageRecords) -> T) -> T {
        let _guard = self.writing.lock_anyway();
        let (result, text) = {
            let mut known = self.known();
            let before = known.clone();
            let result = change(&mut known);
            (result, (*known != before).then(|| text_of(&known)))
        };
        if let (Some(text), Some(directory)) = (text, &self.directory)
            && let Err(error) = blocking(|| write(directory, FILE, &text))
        {
            tracing::warn!(%error, "cannot save which images were fetched");
        }
        result
    }
}

/// Returns the word for an origin in the file.
fn word_of(origin: ImageOrigin) -> &'static str {
    match origin {
        ImageOrigin::Registry => "registry",
        ImageOrigin::Cluster => "cluster",
        ImageOrigin::Sent => "sent",
        ImageOrigin::Client => "client",
    }
}

fn text_of(records: &ImageRecords) -> String {
    let mut text = String::new();
    for (id, image) in records {
        let since = image.unneeded_since.map_or_else(|| "-".to_owned(), |at| at.to_string());
        let _ = write!(text, "{id} {since} {}", word_of(image.origin));
        for name in &image.names {
            let _ = write!(text, " {name}");
        }
        text.push('\n');
    }
    text
}

fn read(file: &Path) -> io::Result<ImageRecords> {
    let text = match fs::read_to_string(file) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(ImageRecords::new()),
        text => text?,
    };
    // An image with an invalid line stays.
    let line = |line: &str| {
        let mut words = line.split(' ');
        let id = words.next()?;
        let since = words.next()?;
        let origin = words.next()?;
        let origin = ORIGINS.into_iter().find(|known| word_of(*known) == origin)?;
        let unneeded_since = match since {
            "-" => None,
            since => Some(since.parse().ok()?),
        };
        let names = words.map(str::to_owned).collect();
        Some((id.to_owned(), FetchedImage { names, origin, unneeded_since }))
    };
    Ok(text.lines().filter_map(line).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn records_outlive_the_agent() {
        let scratch = tempfile::tempdir().unwrap();
        let directory = scratch.path().join("agent");
        let record = |names: &[&str], origin, unneeded_since| FetchedImage {
            names: names.iter().map(|name| (*name).to_owned()).collect(),
            origin,
            unneeded_since,
        };
        let fetched = FetchedImages::at(Some(directory.clone()));
        fetched.load();
        assert!(fetched.is_empty());
        let expected = ImageRecords::from([
            ("sha256:aa".to_owned(), record(&["app:1", "app:2"], ImageOrigin::Client, None)),
            (
                "sha256:bb".to_owned(),
                record(&["db:1"], ImageOrigin::Registry, Some(Timestamp(5_000))),
            ),
        ]);
        fetched.change(|records| records.clone_from(&expected));

        let later = FetchedImages::at(Some(directory.clone()));
        later.load();
        assert_eq!(later.change(|records| records.clone()), expected);
        let text =
            "x\n\nsha256:aa soon registry app:1\nsha256:bb - db:1\nsha256:cc - cluster db:2\n";
        fs::write(directory.join(FILE), text).unwrap();
        later.load();
        assert_eq!(later.change(|records| records.len()), 1);
    }
}
