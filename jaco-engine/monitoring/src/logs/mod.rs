//! Stores the logs of removed containers within a fixed size.
//!
//! Each deployment has a directory of segments, and a record of the time up to which it has lost
//! lines. All methods block.

mod reader;
mod segment;
#[cfg(test)]
mod tests;

use std::{collections::VecDeque, fs, io, path::PathBuf, sync::Mutex};

use jaco_model::{
    model::{ReplicaId, Timestamp},
    pb,
    sync::LockExt as _,
};
use prost::Message as _;

pub use self::reader::ArchiveReader;
use self::segment::{Segment, list_paths, list_segments, record_loss};

/// The size in memory at which a segment is complete.
pub const SEGMENT_BYTES: usize = 512 << 10;
/// Small segments count as larger, so that there are never more than this.
const MAX_SEGMENTS: u64 = 4096;
/// A file takes whole blocks of the disk.
const BLOCK_BYTES: u64 = 4096;
/// The name of a segment while it is written.
const DRAFT: &str = "new";

/// The archived logs of one node.
#[derive(Debug)]
pub struct LogArchive {
    directory: PathBuf,
    max_bytes: u64,
    /// Allows one change at a time. Readers need no lock, because segments never change.
    writer: Mutex<()>,
}

/// Consecutive lines of one container, to be stored as one segment.
#[derive(Debug)]
#[non_exhaustive]
pub struct LogChunk {
    replica: ReplicaId,
    generation: u64,
    /// The lines, the oldest first.
    pub lines: Vec<pb::LogLine>,
    /// The position of the last line among those that were read from the container.
    pub last_line_number: u32,
    /// The time up to which lines of the container could not be read.
    pub lost_until: Option<Timestamp>,
}

/// The segments of one deployment, the oldest first, and the space that they take.
struct DeploymentLogs {
    directory: PathBuf,
    segments: VecDeque<Segment>,
    bytes: u64,
}

impl LogChunk {
    /// Creates an empty chunk for a container.
    #[must_use]
    pub fn new(replica: ReplicaId, generation: u64) -> Self {
        Self { replica, generation, lines: Vec::new(), last_line_number: 0, lost_until: None }
    }
}

impl LogArchive {
    /// Refers to an archive, whose directory need not exist yet.
    #[must_use]
    pub fn new(directory: PathBuf, max_bytes: u64) -> Self {
        Self { directory, max_bytes, writer: Mutex::default() }
    }

    /// Returns the space that the archive may take.
    #[must_use]
    pub fn max_bytes(&self) -> u64 {
        self.max_bytes
    }

    /// Stores lines, and deletes old ones to make room. It logs a failure instead of returning it,
    /// because the container must be removed in any case.
    pub fn store(&self, chunk: LogChunk) {
        let _turn = self.writer.lock_anyway();
        let replica = chunk.replica.clone();
        if let Err(error) = self.write_segment(chunk) {
            tracing::warn!(%replica, %error, "cannot archive the logs of a container");
        }
    }

    /// Deletes the logs of deployments that no longer exist, and whatever exceeds a lowered limit.
    pub fn retain(&self, exists: impl Fn(&str) -> bool) {
        let _turn = self.writer.lock_anyway();
        if let Err(error) = self.delete_obsolete(exists) {
            tracing::warn!(%error, "cannot delete archived logs");
        }
    }

    /// Returns the lines that a request selects, ordered by time.
    #[must_use]
    pub fn read(&self, request: &pb::LogsRequest) -> ArchiveReader {
        ArchiveReader::new(self.directory.join(&request.deployment), request)
    }

    fn write_segment(&self, chunk: LogChunk) -> io::Result<()> {
        let directory = self.directory.join(chunk.replica.deployment.as_str());
        jaco_durable::create_private_directory(&directory)?;
        if let Some(until) = chunk.lost_until {
            record_loss(&directory, until.0)?;
        }

        let Some(first_at) = chunk.lines.first().map(|line| line.at) else { return Ok(()) };
        let last_at = chunk.lines.iter().map(|line| line.at).fold(first_at, u64::max);
        let lines = chunk.lines.len() as u64;
        let content = pb::RelayLines { lines: chunk.lines, gap: None }.encode_to_vec();
        let segment = Segment {
            first_at,
            last_line_number: chunk.last_line_number.into(),
            last_at,
            lines,
            bytes: content.len() as u64,
            generation: chunk.generation,
            replica: chunk.replica.to_string(),
        };

        // The raft log needs the disk more.
        if jaco_volumes::usable_bytes(&directory)? < segment.bytes {
            tracing::debug!(replica = segment.replica, "the disk is too full to archive logs");
            return record_loss(&directory, last_at);
        }

        // A successor may be waiting for the container's removal, so nothing is flushed. Readers
        // report a segment that a crash has damaged as a gap.
        let draft = directory.join(DRAFT);
        fs::write(&draft, &content)?;
        fs::rename(&draft, segment.path_in(&directory))?;
        self.evict()
    }

    fn delete_obsolete(&self, exists: impl Fn(&str) -> bool) -> io::Result<()> {
        for directory in list_paths(&self.directory) {
            let deployment = directory.file_name().unwrap_or_default().to_string_lossy();
            if !exists(&deployment) {
                fs::remove_dir_all(&directory)?;
            }
        }
        self.evict()
    }

    /// Deletes the oldest segments of the deployments that take the most space, so that a noisy
    /// deployment cannot displace the others.
    fn evict(&self) -> io::Result<()> {
        let mut deployments = Vec::new();
        for directory in list_paths(&self.directory) {
            let segments = VecDeque::from(list_segments(&directory));
            let bytes = segments.iter().map(|segment| self.weigh(segment)).sum();
            deployments.push(DeploymentLogs { directory, segments, bytes });
        }

        while deployments.iter().map(|logs| logs.bytes).sum::<u64>() > self.max_bytes {
            let Some(largest) = deployments.iter_mut().max_by_key(|logs| logs.bytes) else { break };
            let Some(oldest) = largest.segments.pop_front() else { break };
            largest.bytes -= self.weigh(&oldest);
            fs::remove_file(oldest.path_in(&largest.directory))?;
            record_loss(&largest.directory, oldest.last_at)?;
        }
        Ok(())
    }

    /// Returns the space that a segment counts for.
    fn weigh(&self, segment: &Segment) -> u64 {
        segment.bytes.next_multiple_of(BLOCK_BYTES).max(self.max_bytes / MAX_SEGMENTS)
    }
}
