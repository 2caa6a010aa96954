//! Stores the logs of removed containers within a fixed size.
//!
//! Each deployment has a directory of segments, whose names are their index. The file `gone` has the time up to which lines were lost.

use std::{
    collections::{BTreeMap, VecDeque},
    fs, io,
    path::{Path, PathBuf},
    sync::Mutex,
};

use jaco_model::{
    model::{ReplicaId, Timestamp},
    pb,
    sync::LockExt as _,
};
use prost::Message as _;

/// The size in memory at which a segment or a message is complete.
pub const SEGMENT_BYTES: usize = 512 << 10;
/// Small segments count as larger, so that there are never more.
const MAX_SEGMENTS: u64 = 4096;

#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Segment {
    first: u64,
    /// The position of its last line in its container.
    number: u64,
    last: u64,
    lines: u64,
    bytes: u64,
    generation: u64,
    replica: String,
    path: PathBuf,
}

fn list_paths(directory: &Path) -> impl Iterator<Item = PathBuf> + use<> {
    fs::read_dir(directory).into_iter().flatten().flatten().map(|entry| entry.path())
}

/// Lists the segments of a deployment, the oldest first.
fn list_segments(directory: &Path) -> Vec<Segment> {
    let parse = |path: PathBuf| {
        let (numbers, replica) = path.file_name()?.to_str()?.split_once('@')?;
        let [first, number, last, lines, bytes, generation] =
            Vec::from_iter(numbers.split('-').flat_map(str::parse)).try_into().ok()?;
        Some(Segment {
            first,
            number,
            last,
            lines,
            bytes,
            generation,
            replica: replica.to_owned(),
            path,
        })
    };
    let mut segments: Vec<_> = list_paths(directory).filter_map(parse).collect();
    segments.sort();
    segments
}

fn read_loss(directory: &Path) -> u64 {
    fs::read_to_string(directory.join("gone"))
        .ok()
        .and_then(|text| text.parse().ok())
        .unwrap_or_default()
}

fn record_loss(directory: &Path, until: u64) -> io::Result<()> {
    fs::write(directory.join("gone"), until.max(read_loss(directory)).to_string())
}

pub struct LogArchive {
    directory: PathBuf,
    pub max_bytes: u64,
    writer: Mutex<()>,
}

impl LogArchive {
    pub fn new(directory: PathBuf, max_bytes: u64) -> Self {
        Self { directory, max_bytes, writer: Mutex::default() }
    }

    /// Stores the lines of a container up to the line `number`, and records if lines up to a time are `gone`.
    pub fn store(
        &self,
        replica: &ReplicaId,
        generation: u64,
        number: u32,
        lines: Vec<pb::LogLine>,
        gone: Option<Timestamp>,
    ) {
        let _turn = self.writer.lock_anyway();
        let directory = self.directory.join(replica.deployment.as_str());
        let write = || {
            jaco_durable::create_private_directory(&directory)?;
            gone.map_or(Ok(()), |until| record_loss(&directory, until.0))?;
            let Some((first, last)) =
                lines.first().map(|line| line.at).zip(lines.iter().map(|line| line.at).max())
            else {
                return Ok(());
            };
            let count = lines.len();
            let content = pb::RelayLines { lines, gap: None }.encode_to_vec();
            // The raft log needs the disk more.
            if jaco_volumes::usable_bytes(&directory)? < content.len() as u64 {
                return record_loss(&directory, last);
            }
            fs::write(directory.join("new"), &content)?;
            fs::rename(
                directory.join("new"),
                directory.join(format!(
                    "{first}-{number}-{last}-{count}-{}-{generation}@{replica}",
                    content.len()
                )),
            )?;
            self.evict()
        };
        if let Err(error) = write() {
            tracing::warn!(%replica, %error, "cannot archive the logs of a container");
        }
    }

    /// Deletes the oldest segments of the deployments that take the most space, so that a noisy one cannot displace the others.
    fn evict(&self) -> io::Result<()> {
        let weigh = |segment: &Segment| {
            segment.bytes.next_multiple_of(4096).max(self.max_bytes / MAX_SEGMENTS)
        };
        let measure = |directory: PathBuf| {
            let segments = list_segments(&directory);
            (segments.iter().map(weigh).sum::<u64>(), segments.into_iter(), directory)
        };
        let mut all: Vec<_> = list_paths(&self.directory).map(measure).collect();
        while all.iter().map(|(bytes, ..)| bytes).sum::<u64>() > self.max_bytes
            && let Some((bytes, segments, directory)) =
                all.iter_mut().max_by_key(|(bytes, ..)| *bytes)
            && let Some(oldest) = segments.next()
        {
            *bytes -= weigh(&oldest);
            fs::remove_file(oldest.path).and_then(|()| record_loss(directory, oldest.last))?;
        }
        Ok(())
    }

    /// Deletes the logs of other deployments, and whatever exceeds a limit that was lowered.
    pub fn retain(&self, exists: impl Fn(&str) -> bool) {
        let _turn = self.writer.lock_anyway();
        let mut deleted = list_paths(&self.directory)
            .filter(|path| !exists(&path.file_name().unwrap_or_default().to_string_lossy()));
        let _ = deleted.try_for_each(fs::remove_dir_all).and_then(|()| self.evict());
    }

    pub fn read(&self, request: pb::LogsRequest) -> ArchiveReader {
        let directory = self.directory.join(&request.deployment);
        let service = request.service.parse().ok();
        let mut newer = BTreeMap::new();
        let selected = list_segments(&directory).into_iter().rev().filter_map(|segment| {
            let id: ReplicaId = segment.replica.parse().ok()?;
            let is_selected = if request.replica.is_empty() {
                service.iter().all(|service| id.belongs_to(service))
            } else {
                request.replica == segment.replica
            };
            let since = request
                .after
                .iter()
                .find(|read| read.replica == segment.replica)
                .map_or(0, |read| read.at.saturating_add(1))
                .max(request.since);
            let from_end = newer.entry((id, segment.generation)).or_insert(0_u64);
            *from_end += segment.lines;
            let skipped = request.tail.map_or(0, |tail| from_end.saturating_sub(tail.into()));
            (is_selected && segment.last >= since && skipped < segment.lines)
                .then_some((segment, since, skipped))
        });
        ArchiveReader {
            unopened: selected.collect(),
            open: BTreeMap::new(),
            gone: Some(read_loss(&directory)).filter(|until| *until >= request.since),
        }
    }
}

/// Merges segments by time, and has only those in memory that overlap.
pub struct ArchiveReader {
    /// The newest first, each with the time and the index of its first wanted line.
    unopened: Vec<(Segment, u64, u64)>,
    /// By the time of the next line, and then by age.
    open: BTreeMap<(u64, usize), VecDeque<pb::LogLine>>,
    gone: Option<u64>,
}

impl ArchiveReader {
    fn enqueue(&mut self, rank: usize, lines: VecDeque<pb::LogLine>) {
        self.open.extend(lines.front().map(|line| (line.at, rank)).map(|key| (key, lines)));
    }

    fn take_line(&mut self) -> Option<pb::LogLine> {
        while let Some((segment, since, skipped)) = self
            .unopened
            .pop_if(|(next, ..)| self.open.keys().next().is_none_or(|(at, _)| next.first < *at))
        {
            let lines = pb::RelayLines::decode(&*fs::read(&segment.path).unwrap_or_default())
                .unwrap_or_default()
                .lines;
            self.gone =
                self.gone.max((lines.len() as u64 != segment.lines).then_some(segment.last));
            let wanted = lines.into_iter().skip(skipped as usize).filter(|line| line.at >= since);
            self.enqueue(
                usize::MAX - self.unopened.len(),
                wanted
                    .map(|line| pb::LogLine {
                        replica: segment.replica.clone(),
                        generation: segment.generation,
                        ..line
                    })
                    .collect(),
            );
        }
        let ((_, rank), mut lines) = self.open.pop_first()?;
        let line = lines.pop_front();
        self.enqueue(rank, lines);
        line
    }
}

impl Iterator for ArchiveReader {
    type Item = pb::RelayLines;

    fn next(&mut self) -> Option<pb::RelayLines> {
        let mut message = pb::RelayLines::default();
        let mut bytes = 0;
        while bytes < SEGMENT_BYTES / 4
            && let Some(line) = self.take_line()
        {
            bytes += line.encoded_len();
            message.lines.push(line);
        }
        if bytes == 0 {
            message.gap = Some(format!(
                "some lines of removed containers up to {} are gone; see `log_archive_size` in jacod.yaml",
                Timestamp(self.gone.take()?)
            ));
        }
        Some(message)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn store(archive: &LogArchive, replica: &str, times: &[u64]) {
        let lines =
            times.iter().map(|at| pb::LogLine { at: *at, ..pb::LogLine::default() }).collect();
        archive.store(&replica.parse().unwrap(), 1, 0, lines, None);
    }

    fn read(
        archive: &LogArchive,
        deployment: &str,
        since: u64,
        tail: Option<u32>,
    ) -> (Vec<u64>, bool) {
        let messages: Vec<_> = archive
            .read(pb::LogsRequest {
                deployment: deployment.to_owned(),
                since,
                tail,
                ..Default::default()
            })
            .collect();
        (
            messages.iter().flat_map(|message| &message.lines).map(|line| line.at).collect(),
            messages.iter().any(|message| message.gap.is_some()),
        )
    }

    #[test]
    fn lines_are_merged_and_a_noisy_deployment_loses_only_its_own() {
        let directory = tempfile::tempdir().unwrap();
        let archive = LogArchive::new(directory.path().to_owned(), 8 * 4096);
        store(&archive, "shop.web.1", &[1, 3]);
        store(&archive, "shop.web.1", &[6]);
        store(&archive, "shop.db.1", &[2, 4, 5]);
        (10..30).for_each(|at| store(&archive, "noisy.web.1", &[at]));
        assert_eq!(read(&archive, "shop", 2, None), (vec![2, 3, 4, 5, 6], false));
        assert_eq!(read(&archive, "shop", 1, Some(2)), (vec![3, 4, 5, 6], false));
        assert_eq!(
            [24, 25].map(|since| read(&archive, "noisy", since, None)),
            [true, false].map(|has_gap| (Vec::from_iter(25..30), has_gap))
        );

        fs::write(&list_segments(&directory.path().join("shop"))[0].path, "damaged").unwrap();
        archive.retain(|name| name == "shop");
        assert_eq!(
            [read(&archive, "shop", 1, None), read(&archive, "noisy", 1, None)],
            [(vec![2, 4, 5, 6], true), (vec![], false)]
        );
    }
}
