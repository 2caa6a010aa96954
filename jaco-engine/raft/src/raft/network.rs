//! Implements openraft's network with a `PeerTransport`.

use std::{
    future::Future,
    sync::{Arc, OnceLock},
    time::Duration,
};

use bytes::Bytes;
use jaco_model::{model::NodeId, pb};
use openraft::{
    RaftNetworkFactory,
    errors::{NetworkError, RPCError, ReplicationClosed, StreamingError, Timeout, Unreachable},
    network::{RPCOption, RPCTypes, v2::RaftNetworkV2},
    raft::{
        AppendEntriesRequest, AppendResult, SnapshotResponse, TransferLeaderRequest,
        TransferLeaderResponse, VoteRequest, VoteResponse,
    },
};
use tokio::{sync::watch, time::Instant};

use super::{
    addresses::LearnedAddresses,
    contacts::Contacts,
    status::RaftStatus,
    transport::{PeerReply, PeerRequest, PeerTransport, TransportError},
    types::{C, Member, Peer, Snapshot, Vote},
    wire::{RaftMessage, SnapshotHeader, WireAppendResponse, WireVoteRequest, decode, encode},
};

/// Creates openraft's connections to members.
#[derive(Clone)]
pub(super) struct PeerNetwork {
    pub(super) me: NodeId,
    pub(super) transport: Arc<dyn PeerTransport>,
    pub(super) contacts: Contacts,
    pub(super) learned: LearnedAddresses,
    /// The present addresses of the members; known once raft runs.
    pub(super) group: Arc<OnceLock<watch::Receiver<RaftStatus>>>,
}

/// openraft's connection to one member. openraft keeps it when the member's address changes.
pub(super) struct PeerConnection {
    network: PeerNetwork,
    peer: Peer,
}

impl RaftNetworkFactory<C> for PeerNetwork {
    type Network = PeerConnection;
    async fn new_client(&mut self, target: u64, member: &Member) -> PeerConnection {
        let peer = Peer { id: NodeId(target), member: member.clone() };
        PeerConnection { network: self.clone(), peer }
    }
}

impl PeerNetwork {
    /// Makes one call and records its result in the contacts.
    pub(super) async fn call(
        &self,
        peer: &Peer,
        request: PeerRequest,
        timeout: Duration,
    ) -> Result<PeerReply, TransportError> {
        let called = Instant::now();
        let result = self.transport.call(&self.learned.current(peer), request, timeout).await;
        match &result {
            Ok(_) | Err(TransportError::Refused { .. }) => self.contacts.record_answer(peer.id),
            Err(_) => {
                self.contacts.record_silence(peer.id, called);
                self.learned.record_silence(peer.id, self.contacts.of(peer.id).silent_since);
            }
        }
        result
    }

    /// Returns the addresses at which this node calls the members.
    pub(super) fn addresses(&self) -> Vec<pb::MemberAddress> {
        let Some(status) = self.group.get() else { return Vec::new() };
        let status = status.borrow();
        let addresses = status.members.iter().map(|(id, seen)| {
            let logged = Peer { id: *id, member: seen.member.clone() };
            let Member { api_addr, raft_addr, .. } = self.learned.current(&logged).member;
            let api_addr = api_addr.to_string();
            let raft_addr = raft_addr.to_string();
            pb::MemberAddress { id: id.0, api_addr, raft_addr }
        });
        addresses.collect()
    }

    /// Records addresses of other members that may not be in the log yet.
    pub(super) fn learn(&self, addresses: Vec<pb::MemberAddress>) {
        let Some(status) = self.group.get() else { return };
        let status = status.borrow();
        for pb::MemberAddress { id, api_addr, raft_addr } in addresses {
            let id = NodeId(id);
            let logged = status.members.get(&id).filter(|_| id != self.me);
            if let (Some(logged), Ok(api_addr), Ok(raft_addr)) =
                (logged, api_addr.parse(), raft_addr.parse())
            {
                self.learned.learn(id, &logged.member, api_addr, raft_addr);
            }
        }
    }
}

impl PeerConnection {
    /// Returns the member with its present address.
    fn peer(&self) -> Peer {
        let moved = self.network.group.get().and_then(|group| {
            let member = group.borrow().members.get(&self.peer.id)?.member.clone();
            Some(Peer { id: self.peer.id, member })
        });
        moved.unwrap_or_else(|| self.peer.clone())
    }

    async fn ask<A: RaftMessage>(
        &self,
        action: RPCTypes,
        request: PeerRequest,
        timeout: Duration,
    ) -> Result<A, RPCError<C>> {
        match self.network.call(&self.peer(), request, timeout).await {
            Ok(PeerReply::Message(bytes)) => {
                decode(&bytes).map_err(|error| NetworkError::new(&error).into())
            }
            Ok(PeerReply::Applied { .. } | PeerReply::ReadIndex(_) | PeerReply::Told(_)) => {
                Err(refuse_mismatch())
            }
            Err(TransportError::TimedOut { after, .. }) => Err(Timeout {
                action,
                id: self.network.me.0,
                target: self.peer.id.0,
                timeout: after,
            }
            .into()),
            Err(error) => Err(Unreachable::new(&error).into()),
        }
    }
}

fn refuse_mismatch() -> RPCError<C> {
    NetworkError::from_string("the response does not match the request").into()
}

impl RaftNetworkV2<C> for PeerConnection {
    type SnapshotData = Bytes;

    async fn append_entries(
        &mut self,
        rpc: AppendEntriesRequest<C>,
        option: RPCOption,
    ) -> Result<AppendResult<C>, RPCError<C>> {
        let previous = rpc.prev_log_id;
        let last = rpc.entries.last().map(|entry| entry.log_id).or(previous);
        let request = PeerRequest::AppendEntries(encode(rpc));
        let response: WireAppendResponse =
            self.ask(RPCTypes::AppendEntries, request, option.hard_ttl()).await?;
        response.into_result(previous, last).ok_or_else(refuse_mismatch)
    }

    async fn vote(
        &mut self,
        rpc: VoteRequest<C>,
        option: RPCOption,
    ) -> Result<VoteResponse<C>, RPCError<C>> {
        let request = PeerRequest::Vote(encode(WireVoteRequest::from(rpc)));
        self.ask(RPCTypes::Vote, request, option.hard_ttl()).await
    }

    async fn pre_vote(
        &mut self,
        rpc: VoteRequest<C>,
        option: RPCOption,
    ) -> Result<VoteResponse<C>, RPCError<C>> {
        let request = PeerRequest::PreVote(encode(WireVoteRequest::from(rpc)));
        self.ask(RPCTypes::Vote, request, option.hard_ttl()).await
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: Snapshot,
        cancel: impl Future<Output = ReplicationClosed> + Send + 'static,
        option: RPCOption,
    ) -> Result<SnapshotResponse<C>, StreamingError<C>> {
        let header = encode(SnapshotHeader { vote, meta: snapshot.meta });
        let request = PeerRequest::Snapshot { header, data: snapshot.snapshot };
        let sent = self.ask(RPCTypes::InstallSnapshot, request, option.hard_ttl());
        tokio::select! {
            closed = cancel => Err(closed.into()),
            answer = sent => Ok(answer?),
        }
    }

    async fn transfer_leader(
        &mut self,
        request: TransferLeaderRequest<C>,
        option: RPCOption,
    ) -> Result<TransferLeaderResponse<C>, RPCError<C>> {
        let request = PeerRequest::TransferLeader(encode(request));
        self.ask(RPCTypes::TransferLeader, request, option.hard_ttl()).await
    }
}
