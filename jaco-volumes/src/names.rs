//! Lists a directory in sorted order. Large directories are sorted in runs on disk.

use std::{
    cmp::Reverse,
    collections::BinaryHeap,
    fs::{self, File},
    io::{self, BufReader, BufWriter, Seek as _},
    os::unix::{ffi::OsStringExt as _, fs::DirEntryExt as _},
    path::Path,
};

use crate::format::{read_frame, write_frame};

/// The memory for sorting one run.
const MAX_RUN_BYTES: usize = 1 << 20;
/// The number of names that stay in memory while subdirectories are read.
const MAX_KEPT_NAMES: usize = 256;
/// The memory for reading one run.
const RUN_BUFFER_BYTES: usize = 2048;

/// A name that may be the next in order.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct PendingName {
    name: Vec<u8>,
    /// The run that it was read from, unless it has stayed in memory.
    run: Option<usize>,
}

#[derive(Debug, Default)]
pub(crate) struct SortedNames {
    /// The next name of each run, and the names that are in no run.
    next: BinaryHeap<Reverse<PendingName>>,
    runs: Vec<BufReader<File>>,
}

impl SortedNames {
    /// Reads the names of the entries whose inode numbers are wanted.
    pub(crate) fn read(
        directory: &Path,
        scratch: &Path,
        is_wanted: impl Fn(u64) -> bool,
    ) -> io::Result<Self> {
        let mut sorted = Self::default();
        let mut names = Vec::new();
        let mut bytes = 0;
        for entry in fs::read_dir(directory)? {
            let entry = entry?;
            if !is_wanted(entry.ino()) {
                continue;
            }

            let name = entry.file_name().into_vec();
            bytes += name.len() + size_of_val(&name);
            names.push(name);
            if bytes > MAX_RUN_BYTES {
                sorted.spill(&mut names, scratch)?;
                bytes = 0;
            }
        }

        if names.len() > MAX_KEPT_NAMES {
            sorted.spill(&mut names, scratch)?;
        }
        sorted.next.extend(names.into_iter().map(|name| Reverse(PendingName { name, run: None })));
        Ok(sorted)
    }

    /// Moves names into a new run.
    fn spill(&mut self, names: &mut Vec<Vec<u8>>, scratch: &Path) -> io::Result<()> {
        let mut run = BufWriter::new(tempfile::tempfile_in(scratch)?);
        names.sort_unstable();
        for name in names.drain(..) {
            write_frame(&mut run, &name)?;
        }
        run.rewind()?;

        self.runs.push(BufReader::with_capacity(RUN_BUFFER_BYTES, run.into_inner()?));
        self.refill(self.runs.len() - 1)
    }

    /// Reads the next name of a run, if it has one.
    fn refill(&mut self, run: usize) -> io::Result<()> {
        if let Some(name) = read_frame(&mut self.runs[run])? {
            self.next.push(Reverse(PendingName { name, run: Some(run) }));
        }
        Ok(())
    }

    /// Returns the next name in sorted order.
    pub(crate) fn take(&mut self) -> io::Result<Option<Vec<u8>>> {
        while let Some(Reverse(PendingName { name, run })) = self.next.pop() {
            if let Some(run) = run {
                self.refill(run)?;
            }

            // A name that is recreated during the listing may appear twice.
            if self.next.peek().is_none_or(|Reverse(next)| next.name != name) {
                return Ok(Some(name));
            }
        }
        Ok(None)
    }
}
