//! Names and lists the files of one deployment's logs.
//!
//! A segment's name is its index entry, so that listing a directory is enough to plan a read:
//! `<first>-<last line number>-<last>-<lines>-<bytes>-<generation>@<replica>`.

use std::{
    fs, io,
    path::{Path, PathBuf},
};

/// The file with the time up to which lines were lost.
const LOSS_FILE: &str = "gone";

/// Consecutive lines of one container. The order of the fields sorts segments by age.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Segment {
    /// The time of its first line.
    pub(super) first_at: u64,
    /// The position of its last line in its container, which orders segments of the same instant.
    pub(super) last_line_number: u64,
    /// The time of its newest line.
    pub(super) last_at: u64,
    pub(super) lines: u64,
    pub(super) bytes: u64,
    pub(super) generation: u64,
    pub(super) replica: String,
}

impl Segment {
    /// Returns `None` for other files, such as drafts.
    fn from_path(path: &Path) -> Option<Self> {
        let (numbers, replica) = path.file_name()?.to_str()?.split_once('@')?;
        let mut numbers = numbers.split('-');
        let mut take_number = || numbers.next()?.parse().ok();
        Some(Self {
            first_at: take_number()?,
            last_line_number: take_number()?,
            last_at: take_number()?,
            lines: take_number()?,
            bytes: take_number()?,
            generation: take_number()?,
            replica: replica.to_owned(),
        })
    }

    pub(super) fn path_in(&self, directory: &Path) -> PathBuf {
        let Self { first_at, last_line_number, last_at, lines, bytes, generation, replica } = self;
        directory.join(format!(
            "{first_at}-{last_line_number}-{last_at}-{lines}-{bytes}-{generation}@{replica}"
        ))
    }
}

/// Lists a directory, which does not exist before it has received its first lines.
pub(super) fn list_paths(directory: &Path) -> Vec<PathBuf> {
    match fs::read_dir(directory) {
        Ok(entries) => entries.flatten().map(|entry| entry.path()).collect(),
        Err(error) => {
            if error.kind() != io::ErrorKind::NotFound {
                let directory = directory.display();
                tracing::warn!(%directory, %error, "cannot list archived logs");
            }
            Vec::new()
        }
    }
}

/// Lists the segments of a deployment, the oldest first.
pub(super) fn list_segments(directory: &Path) -> Vec<Segment> {
    let paths = list_paths(directory);
    let mut segments: Vec<_> = paths.iter().filter_map(|path| Segment::from_path(path)).collect();
    segments.sort();
    segments
}

/// Returns the time up to which a deployment has lost lines, or 0 if no loss is known.
pub(super) fn read_loss(directory: &Path) -> u64 {
    let path = directory.join(LOSS_FILE);
    // Most deployments have lost nothing, and therefore have no such file.
    let Ok(content) = fs::read_to_string(&path) else { return 0 };
    content.parse().unwrap_or_else(|error| {
        tracing::debug!(path = %path.display(), %error, "ignoring a damaged record of lost logs");
        0
    })
}

/// Records that lines up to this time are lost. It writes in place, which also works on a full disk.
pub(super) fn record_loss(directory: &Path, until: u64) -> io::Result<()> {
    fs::write(directory.join(LOSS_FILE), until.max(read_loss(directory)).to_string())
}
