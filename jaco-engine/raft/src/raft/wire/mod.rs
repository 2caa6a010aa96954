//! The messages of raft between members, in postcard.
//!
//! Members of different versions exchange them during a rolling upgrade. The structs are therefore
//! our own: an update of openraft must not change a byte. Postcard stores no names, so the order of
//! fields and variants is the format.

use bytes::Bytes;
use openraft::raft::{
    AppendEntriesRequest, AppendError, AppendResult, SnapshotResponse, TransferLeaderError,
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

impl WireAppendResponse {
    /// Returns the result of a request whose entries follow `previous`, and end with `last`.
    pub(super) fn into_result(
        self,
        previous: Option<LogId>,
        last: Option<LogId>,
    ) -> Option<AppendResult<C>> {
        Some(match self {
            Self::Success => Ok(last),
            Self::PartialSuccess(accepted) => Ok(accepted.map(LogId::from)),
            // Nothing conflicts with the beginning of the log.
            Self::Conflict => Err(AppendError::Conflict { log_id: previous?, hint: None }),
            Self::HigherVote(vote) => Err(AppendError::HigherVote(vote.into())),
        })
    }
}

impl From<AppendResult<C>> for WireAppendResponse {
    fn from(result: AppendResult<C>) -> Self {
        match result {
            // A follower accepts all entries of a request, or none.
            Ok(_) => Self::Success,
            Err(AppendError::Conflict { log_id: _, hint: _ }) => Self::Conflict,
            Err(AppendError::HigherVote(vote)) => Self::HigherVote(vote.into()),
        }
    }
}

impl RaftMessage for WireAppendResponse {
    type Wire = Self;

    fn into_wire(self) -> Self {
        self
    }

    fn from_wire(wire: Self) -> Result<Self, FormatError> {
        Ok(wire)
    }
}

#[derive(Serialize, Deserialize)]
pub(super) struct WireVoteRequest {
    vote: Ballot,
    last: Option<Position>,
    is_leadership_transfer: bool,
}

impl WireVoteRequest {
    /// Returns the request for a voter with this vote. Its leader has authorised a transfer if the
    /// candidate asks for the very next term.
    pub(super) fn into_request(self, own: Vote) -> VoteRequest<C> {
        let vote = Vote::from(self.vote);
        let is_next = vote.leader_id.term.checked_sub(1) == Some(own.leader_id.term);
        VoteRequest {
            vote,
            last_log_id: self.last.map(LogId::from),
            leadership_transfer_from: (self.is_leadership_transfer && is_next).then_some(own),
        }
    }
}

impl From<VoteRequest<C>> for WireVoteRequest {
    fn from(request: VoteRequest<C>) -> Self {
        let VoteRequest { vote, last_log_id, leadership_transfer_from } = request;
        Self {
            vote: vote.into(),
            last: last_log_id.map(Position::from),
            is_leadership_transfer: leadership_transfer_from.is_some(),
        }
    }
}

impl RaftMessage for WireVoteRequest {
    type Wire = Self;

    fn into_wire(self) -> Self {
        self
    }

    fn from_wire(wire: Self) -> Result<Self, FormatError> {
        Ok(wire)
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
