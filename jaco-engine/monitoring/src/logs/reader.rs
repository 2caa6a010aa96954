//! Merges the segments of a deployment by time.

use std::{
    collections::{BTreeMap, VecDeque},
    fs, io,
    path::{Path, PathBuf},
};

use jaco_model::{
    model::{ReplicaId, Timestamp},
    pb,
};
use prost::Message as _;

use super::segment::{Segment, list_segments, read_loss};

/// The size at which a message is complete.
const MESSAGE_BYTES: usize = 128 << 10;

/// Yields the lines of a request in messages, and finally a gap if lines are lost. It blocks, and
/// has only segments that overlap in time in memory.
#[derive(Debug)]
pub struct ArchiveReader {
    directory: PathBuf,
    /// The newest first.
    unopened: Vec<SelectedSegment>,
    /// The remaining lines of the open segments.
    open: BTreeMap<MergePosition, VecDeque<pb::LogLine>>,
    opened_count: usize,
    /// The time up to which selected lines are missing.
    lost_until: Option<u64>,
}

/// A segment that has lines which the request selects.
#[derive(Debug)]
struct SelectedSegment {
    segment: Segment,
    /// The time of the first wanted line.
    since: u64,
    /// The number of lines at its start that are not among the requested last ones.
    skipped_lines: u64,
}

/// Orders open segments by the time of their next line. Of equal times, the older segment is first.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct MergePosition {
    next_at: u64,
    rank: usize,
}

impl ArchiveReader {
    pub(super) fn new(directory: PathBuf, request: &pb::LogsRequest) -> Self {
        Self {
            unopened: select_segments(list_segments(&directory), request),
            open: BTreeMap::new(),
            opened_count: 0,
            lost_until: Some(read_loss(&directory)).filter(|until| *until >= request.since),
            directory,
        }
    }

    fn take_line(&mut self) -> Option<pb::LogLine> {
        while let Some(selected) = self.take_due_segment() {
            self.open_segment(&selected);
        }

        let (position, mut lines) = self.open.pop_first()?;
        let line = lines.pop_front();
        self.enqueue(position.rank, lines);
        line
    }

    /// Takes the oldest unopened segment, if it begins before the next line of the open ones.
    fn take_due_segment(&mut self) -> Option<SelectedSegment> {
        let next_at = self.open.keys().next().map(|position| position.next_at);
        self.unopened.pop_if(|oldest| next_at.is_none_or(|at| oldest.segment.first_at < at))
    }

    fn open_segment(
        &mut self,
        SelectedSegment { segment, since, skipped_lines }: &SelectedSegment,
    ) {
        // It may have been evicted since it was listed, or damaged by a crash.
        let path = segment.path_in(&self.directory);
        let lines = read_lines(&path).unwrap_or_else(|error| {
            tracing::debug!(path = %path.display(), %error, "cannot read archived logs");
            Vec::new()
        });
        if lines.len() as u64 != segment.lines {
            self.lost_until = self.lost_until.max(Some(segment.last_at));
        }

        let mut wanted = VecDeque::new();
        for mut line in lines.into_iter().skip(*skipped_lines as usize) {
            if line.at >= *since {
                // The file has these only in its name.
                line.replica.clone_from(&segment.replica);
                line.generation = segment.generation;
                wanted.push_back(line);
            }
        }
        self.opened_count += 1;
        self.enqueue(self.opened_count, wanted);
    }

    fn enqueue(&mut self, rank: usize, lines: VecDeque<pb::LogLine>) {
        if let Some(next) = lines.front() {
            self.open.insert(MergePosition { next_at: next.at, rank }, lines);
        }
    }
}

impl Iterator for ArchiveReader {
    type Item = pb::RelayLines;

    fn next(&mut self) -> Option<pb::RelayLines> {
        let mut lines = Vec::new();
        let mut bytes = 0;
        while bytes < MESSAGE_BYTES
            && let Some(line) = self.take_line()
        {
            bytes += line.encoded_len();
            lines.push(line);
        }
        if !lines.is_empty() {
            return Some(pb::RelayLines { lines, gap: None });
        }

        let until = Timestamp(self.lost_until.take()?);
        let gap = format!(
            "some lines of removed containers up to {until} are gone; \
             see `log_archive_size` in jacod.yaml"
        );
        Some(pb::RelayLines { lines, gap: Some(gap) })
    }
}

fn read_lines(path: &Path) -> io::Result<Vec<pb::LogLine>> {
    Ok(pb::RelayLines::decode(fs::read(path)?.as_slice())?.lines)
}

/// Returns the segments with lines that a request selects, the newest first.
fn select_segments(oldest_first: Vec<Segment>, request: &pb::LogsRequest) -> Vec<SelectedSegment> {
    let mut selected = Vec::new();
    // `tail` counts from the end of each container.
    let mut lines_to_end: BTreeMap<(ReplicaId, u64), u64> = BTreeMap::new();
    for segment in oldest_first.into_iter().rev() {
        let Ok(replica) = segment.replica.parse::<ReplicaId>() else { continue };
        if !selects_replica(request, &replica) {
            continue;
        }

        let to_end = lines_to_end.entry((replica, segment.generation)).or_default();
        *to_end += segment.lines;
        let skipped_lines = request.tail.map_or(0, |tail| to_end.saturating_sub(tail.into()));

        // A client that reconnects continues after the last line that it has received.
        let received = request.after.iter().find(|position| position.replica == segment.replica);
        let since = received.map_or(0, |position| position.at.saturating_add(1)).max(request.since);

        if segment.last_at >= since && skipped_lines < segment.lines {
            selected.push(SelectedSegment { segment, since, skipped_lines });
        }
    }
    selected
}

fn selects_replica(request: &pb::LogsRequest, replica: &ReplicaId) -> bool {
    if !request.replica.is_empty() {
        return request.replica == replica.to_string();
    }
    match request.service.parse() {
        Ok(service) => replica.belongs_to(&service),
        // The name is empty in a request for the whole deployment.
        Err(_) => true,
    }
}
