//! The messages of raft between members, in postcard.
//!
//! Members of different versions exchange them during a rolling upgrade. The structs are therefore
//! our own: an update of openraft must not change a byte. Postcard stores no names, so the order of
//! fields and variants is the format.

use bytes::Bytes;
use openraft::raft::{
    AppendEntriesRequest, AppendEntriesResponse, SnapshotResponse, TransferLeaderError,
    TransferLeaderRequest, TransferLeaderResponse, VoteRequest, VoteResponse,
};
use serde::{Deserialize, Serialize, de::DeserializeOwned};

use super::{
    error::FormatError,
    format::{self, Ballot, Frame, Line, Position},
    types::{C, LogId, SnapshotMeta, Vote},
};

/// A request or response of openraft that members exchange.
pub(super) trait RaftMessage: Sized {
    /// The struct that defines the bytes.
    type Wire: Serialize + DeserializeOwned;

    fn into_wire(self) -> Self::Wire;

    fn from_wire(wire: Self::Wire) -> Result<Self, FormatError>;
}

pub(super) fn encode(message: impl RaftMessage) -> Bytes {
    format::write(&message.into_wire())
}

pub(super) fn decode<M: RaftMessage>(bytes: &[u8]) -> Result<M, FormatError> {
    M::from_wire(format::read(bytes)?)
}

#[derive(Serialize, Deserialize)]
pub(super) struct WireAppendRequest {
    vote: Ballot,
    previous: Option<Position>,
    entries: Vec<Line>,
    committed: Option<Position>,
}

impl RaftMessage for AppendEntriesRequest<C> {
    type Wire = WireAppendRequest;

    fn into_wire(self) -> Self::Wire {
        let Self { vote, prev_log_id, entries, leader_commit } = self;
        WireAppendRequest {
            vote: vote.into(),
            previous: prev_log_id.map(Position::from),
            entries: entries.iter().map(Line::from).collect(),
            committed: leader_commit.map(Position::from),
        }
    }

    fn from_wire(wire: Self::Wire) -> Result<Self, FormatError> {
        Ok(Self {
            vote: wire.vote.into(),
            prev_log_id: wire.previous.map(LogId::from),
            entries: wire.entries.into_iter().map(Line::into_entry).collect::<Result<_, _>>()?,
            leader_commit: wire.committed.map(LogId::from),
        })
    }
}

#[derive(Serialize, Deserialize)]
pub(super) enum WireAppendResponse {
    Success,
    PartialSuccess(Option<Position>),
    Conflict,
    HigherVote(Ballot),
}

impl RaftMessage for AppendEntriesResponse<C> {
    type Wire = WireAppendResponse;

    fn into_wire(self) -> Self::Wire {
        match self {
            Self::Success => WireAppendResponse::Success,
            Self::PartialSuccess(last) => {
                WireAppendResponse::PartialSuccess(last.map(Position::from))
            }
            Self::Conflict => WireAppendResponse::Conflict,
            Self::HigherVote(vote) => WireAppendResponse::HigherVote(vote.into()),
        }
    }

    fn from_wire(wire: Self::Wire) -> Result<Self, FormatError> {
        Ok(match wire {
            WireAppendResponse::Success => Self::Success,
            WireAppendResponse::PartialSuccess(last) => Self::PartialSuccess(last.map(LogId::from)),
            WireAppendResponse::Conflict => Self::Conflict,
            WireAppendResponse::HigherVote(vote) => Self::HigherVote(vote.into()),
        })
    }
}

#[derive(Serialize, Deserialize)]
pub(super) struct WireVoteRequest {
    vote: Ballot,
    last: Option<Position>,
    is_leadership_transfer: bool,
}

impl RaftMessage for VoteRequest<C> {
    type Wire = WireVoteRequest;

    fn into_wire(self) -> Self::Wire {
        let Self { vote, last_log_id, leadership_transfer } = self;
        WireVoteRequest {
            vote: vote.into(),
            last: last_log_id.map(Position::from),
            is_leadership_transfer: leadership_transfer,
        }
    }

    fn from_wire(wire: Self::Wire) -> Result<Self, FormatError> {
        Ok(Self {
            vote: wire.vote.into(),
            last_log_id: wire.last.map(LogId::from),
            leadership_transfer: wire.is_leadership_transfer,
        })
    }
}

#[derive(Serialize, Deserialize)]
pub(super) struct WireVoteResponse {
    vote: Ballot,
    is_granted: bool,
    last: Option<Position>,
}

impl RaftMessage for VoteResponse<C> {
    type Wire = WireVoteResponse;

    fn into_wire(self) -> Self::Wire {
        let Self { vote, vote_granted, last_log_id } = self;
        WireVoteResponse {
            vote: vote.into(),
            is_granted: vote_granted,
            last: last_log_id.map(Position::from),
        }
    }

    fn from_wire(wire: Self::Wire) -> Result<Self, FormatError> {
        Ok(Self {
            vote: wire.vote.into(),
            vote_granted: wire.is_granted,
            last_log_id: wire.last.map(LogId::from),
        })
    }
}

/// The first part of a snapshot transfer.
#[derive(Debug, Clone)]
pub(super) struct SnapshotHeader {
    /// The leader's vote.
    pub(super) vote: Vote,
    pub(super) meta: SnapshotMeta,
}

#[derive(Serialize, Deserialize)]
pub(super) struct WireSnapshotHeader {
    vote: Ballot,
    meta: Frame,
    /// Always empty, but the released versions expect it.
    snapshot_id: String,
}

impl RaftMessage for SnapshotHeader {
    type Wire = WireSnapshotHeader;

    fn into_wire(self) -> Self::Wire {
        WireSnapshotHeader {
            vote: self.vote.into(),
            meta: Frame::from(&self.meta),
            snapshot_id: String::new(),
        }
    }

    fn from_wire(wire: Self::Wire) -> Result<Self, FormatError> {
        Ok(Self { vote: wire.vote.into(), meta: wire.meta.try_into()? })
    }
}

impl RaftMessage for SnapshotResponse<C> {
    type Wire = Ballot;

    fn into_wire(self) -> Ballot {
        self.vote.into()
    }

    fn from_wire(vote: Ballot) -> Result<Self, FormatError> {
        Ok(Self { vote: vote.into() })
    }
}

#[derive(Serialize, Deserialize)]
pub(super) struct WireTransferRequest {
    leader_vote: Ballot,
    successor: u64,
    last: Option<Position>,
}

impl RaftMessage for TransferLeaderRequest<C> {
    type Wire = WireTransferRequest;

    fn into_wire(self) -> Self::Wire {
        WireTransferRequest {
            leader_vote: Ballot::from(*self.from_leader()),
            successor: *self.to_node_id(),
            last: self.last_log_id().copied().map(Position::from),
        }
    }

    fn from_wire(wire: Self::Wire) -> Result<Self, FormatError> {
        Ok(Self::new(wire.leader_vote.into(), wire.successor, wire.last.map(LogId::from)))
    }
}

#[derive(Serialize, Deserialize)]
pub(super) enum WireTransferRefusal {
    VoteChanged { expected: Ballot, actual: Ballot },
    LogNotFlushed { expected: Option<Position>, actual: Option<Position> },
}

impl RaftMessage for TransferLeaderResponse<C> {
    type Wire = Result<(), WireTransferRefusal>;

    fn into_wire(self) -> Self::Wire {
        self.map_err(|refusal| match refusal {
            TransferLeaderError::VoteChanged { expected, actual } => {
                WireTransferRefusal::VoteChanged {
                    expected: expected.into(),
                    actual: actual.into(),
                }
            }
            TransferLeaderError::LogNotFlushed { expected, actual } => {
                WireTransferRefusal::LogNotFlushed {
                    expected: expected.map(Position::from),
                    actual: actual.map(Position::from),
                }
            }
        })
    }

    fn from_wire(wire: Self::Wire) -> Result<Self, FormatError> {
        Ok(wire.map_err(|refusal| match refusal {
            WireTransferRefusal::VoteChanged { expected, actual } => {
                TransferLeaderError::VoteChanged {
                    expected: expected.into(),
                    actual: actual.into(),
                }
            }
            WireTransferRefusal::LogNotFlushed { expected, actual } => {
                TransferLeaderError::LogNotFlushed {
                    expected: expected.map(LogId::from),
                    actual: actual.map(LogId::from),
                }
            }
        }))
    }
}

#[cfg(test)]
mod tests;
