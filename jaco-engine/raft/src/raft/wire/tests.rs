//! Pins the bytes that 0.1.3 sends, which are openraft's own structs in postcard. They never change.

use std::collections::{BTreeMap, BTreeSet};

use openraft::{EntryPayload, Membership, alias::CommittedLeaderIdOf, vote::RaftLeaderId as _};

use super::*;
use crate::raft::types::{Entry, Member, Proposal, StoredMembership};

/// Asserts that a message has these bytes, and that no part of it is lost by decoding them.
#[track_caller]
fn assert_bytes<M: RaftMessage>(message: M, released: &str) {
    assert_eq!(hex::encode(encode(message)), released);

    let decoded: M = decode(&hex::decode(released).unwrap()).unwrap();
    assert_eq!(hex::encode(encode(decoded)), released);
}

fn build_vote(term: u64, committed: bool) -> Vote {
    Vote { leader_id: CommittedLeaderIdOf::<C>::new(term, 2), committed }
}

fn build_log_id(index: u64) -> LogId {
    LogId::new(CommittedLeaderIdOf::<C>::new(3, 1), index)
}

/// Builds a group with a learner, during a change of its voters.
fn build_membership() -> Membership<u64, Member> {
    let build_member = |name: &str| Member {
        name: name.parse().unwrap(),
        raft_addr: "10.0.0.1:7001".parse().unwrap(),
        api_addr: "[fd00::1]:7000".parse().unwrap(),
    };
    let voters = vec![BTreeSet::from([1]), BTreeSet::from([1, 2])];
    let members = [(1, build_member("a")), (2, build_member("b")), (300, build_member("c"))];
    Membership::new(voters, BTreeMap::from(members)).unwrap()
}

#[test]
fn appends_have_the_released_bytes() {
    let heartbeat = AppendEntriesRequest::<C> {
        vote: build_vote(4, true),
        prev_log_id: None,
        entries: Vec::new(),
        leader_commit: None,
    };
    assert_bytes(heartbeat, "040201000000");

    let command = Proposal(Bytes::from_static(b"abc"));
    let append = AppendEntriesRequest::<C> {
        vote: build_vote(4, true),
        prev_log_id: Some(build_log_id(300)),
        entries: vec![
            Entry { log_id: build_log_id(301), payload: EntryPayload::Blank },
            Entry { log_id: build_log_id(302), payload: EntryPayload::Normal(command) },
            Entry {
                log_id: build_log_id(303),
                payload: EntryPayload::Membership(build_membership()),
            },
        ],
        leader_commit: Some(build_log_id(299)),
    };
    assert_bytes(
        append,
        "040201010301ac02030301ad02000301ae0201036162630301af020202010102010203010161000a0000\
         01d93601fd000000000000000000000000000001d836020162000a000001d93601fd0000000000000000\
         00000000000001d836ac020163000a000001d93601fd000000000000000000000000000001d836010301\
         ab02",
    );

    assert_bytes(WireAppendResponse::Success, "00");
    assert_bytes(WireAppendResponse::PartialSuccess(None), "0100");
    assert_bytes(
        WireAppendResponse::PartialSuccess(Some(build_log_id(301).into())),
        "01010301ad02",
    );
    assert_bytes(WireAppendResponse::Conflict, "02");
    assert_bytes(WireAppendResponse::HigherVote(build_vote(5, false).into()), "03050200");
}

#[test]
fn votes_have_the_released_bytes() {
    let vote = build_vote(4, false);
    let last_log_id = Some(build_log_id(300));

    let election = VoteRequest { vote, last_log_id: None, leadership_transfer_from: None };
    assert_bytes(WireVoteRequest::from(election), "0402000000");
    let leadership_transfer_from = Some(build_vote(3, true));
    let transfer = VoteRequest { vote, last_log_id, leadership_transfer_from };
    assert_bytes(WireVoteRequest::from(transfer), "040200010301ac0201");
    assert_bytes(VoteResponse { vote, vote_granted: false, last_log_id: None }, "0402000000");
    assert_bytes(VoteResponse { vote, vote_granted: true, last_log_id }, "04020001010301ac02");
}

#[test]
fn snapshots_have_the_released_bytes() {
    let vote = build_vote(4, true);
    let meta = SnapshotMeta {
        last_log_id: Some(build_log_id(5000)),
        last_membership: StoredMembership::new(Some(build_log_id(303)), build_membership()),
    };

    assert_bytes(
        SnapshotHeader { vote, meta },
        "0402010103018827010301af0202010102010203010161000a000001d93601fd00000000000000000000\
         0000000001d836020162000a000001d93601fd000000000000000000000000000001d836ac020163000a\
         000001d93601fd000000000000000000000000000001d83600",
    );
    assert_bytes(SnapshotHeader { vote, meta: SnapshotMeta::default() }, "0402010000000000");
    assert_bytes(SnapshotResponse { vote }, "040201");
}

#[test]
fn transfers_of_leadership_have_the_released_bytes() {
    let vote = build_vote(4, true);
    let last = Some(build_log_id(300));
    let changed = TransferLeaderError::VoteChanged { expected: vote, actual: build_vote(5, false) };
    let behind = TransferLeaderError::LogNotFlushed { expected: last, actual: None };

    assert_bytes(TransferLeaderRequest::new(vote, 7, last), "04020107010301ac02");
    assert_bytes(TransferLeaderResponse::<C>::Ok(()), "00");
    assert_bytes(TransferLeaderResponse::<C>::Err(changed), "0100040201050200");
    assert_bytes(TransferLeaderResponse::<C>::Err(behind), "0101010301ac0200");
}

#[test]
fn only_the_leader_of_the_previous_term_has_authorised_a_transfer() {
    let authoriser = build_vote(3, true);
    for (own, expected) in [(authoriser, Some(authoriser)), (build_vote(4, true), None)] {
        let sent = VoteRequest {
            vote: build_vote(4, false),
            last_log_id: None,
            leadership_transfer_from: Some(authoriser),
        };
        let received = WireVoteRequest::from(sent).into_request(own);
        assert_eq!(received.leadership_transfer_from, expected);
    }
}
