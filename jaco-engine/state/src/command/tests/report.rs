use jaco_model::{
    error::ErrorCode,
    model::{
        NodeId, Observation, Reason, ReplicaId, ReplicaReport, ReplicaState, Report, Span,
        Timestamp,
    },
};

use super::refused;
use crate::{
    command::{Action, Command, Outcome, RolloutEnd},
    state::snapshot,
    testing::{
        CURRENT_VERSION,
        builders::{Scenario, Stack, name, replica_id, sealed},
    },
};

fn started(replicas: u32) -> (Scenario, Vec<ReplicaId>) {
    let mut s = Scenario::new();
    s.run(Stack::new("shop").service("web", "web:1", replicas));
    let ids = s.create("shop", "web", replicas as usize);
    (s, ids)
}

fn seen(generation: u64, state: ReplicaState) -> Option<Observation> {
    Some(Observation { generation, state, ..Observation::default() })
}

#[test]
fn what_was_seen_of_another_generation_or_by_another_node_counts_for_nothing() {
    let (mut s, ids) = started(1);
    s.reconcile("shop", vec![Action::Advance { replica: ids[0].clone() }]);
    let before = s.state.clone();
    s.report(&ids[0], seen(1, ReplicaState::Running));
    s.report(&ids[0], seen(3, ReplicaState::Running));
    assert_eq!(snapshot::write(&before.at_index(s.state.index())), snapshot::write(&s.state));

    let mut s = s.with_nodes(2);
    let part = ReplicaReport {
        id: ids[0].clone(),
        observation: seen(2, ReplicaState::Running),
        prepared: None,
        log_tail: None,
    };
    let report = |node| {
        Command::Report(Report { node, replicas: vec![part.clone()], removed_volumes: vec![] })
    };
    assert_eq!(s.run(report(NodeId(2))), Outcome::Done);
    assert!(!s.replica(&ids[0]).is_running());
    assert_eq!(refused(&s.run(report(NodeId(3)))), ErrorCode::UnknownNode);
    s.run(report(NodeId(1)));
    assert!(s.replica(&ids[0]).is_running());
}

#[test]
fn times_are_those_of_the_command() {
    let (mut s, ids) = started(1);
    let id = &ids[0];
    let times = |s: &Scenario| {
        let r = s.replica(id);
        (r.starting_at, r.running_since)
    };
    s.observe(id, ReplicaState::Pulling);
    assert_eq!(times(&s), (None, None), "fetching an image is not starting");
    s.pass(Span::secs(100));
    let start = s.now;
    s.observe(id, ReplicaState::Starting);
    s.pass(Span::secs(1));
    let running = s.now;
    s.observe(id, ReplicaState::Running);
    s.pass(Span::secs(1));
    let restarted = Observation {
        generation: 1,
        state: ReplicaState::Running,
        restarts: 1,
        ..Default::default()
    };
    s.report(id, Some(restarted));
    assert_eq!(times(&s), (Some(start), Some(running)), "it did not leave running");
    s.observe(id, ReplicaState::Degraded);
    assert_eq!(times(&s), (Some(start), Some(running)), "it ran before, and that is still known");
    s.pass(Span::secs(1));
    s.observe(id, ReplicaState::Running);
    assert_eq!(times(&s), (Some(start), Some(s.now)));
    s.reconcile("shop", vec![Action::Advance { replica: id.clone() }]);
    assert_eq!(times(&s), (None, None));
}

#[test]
fn events_are_transitions_and_the_last_twenty_are_kept() {
    let (mut s, ids) = started(1);
    s.observe(&ids[0], ReplicaState::Running);
    let restarted = Observation {
        generation: 1,
        state: ReplicaState::Running,
        restarts: 1,
        ..Default::default()
    };
    s.report(&ids[0], Some(restarted));
    assert_eq!(s.state.events_of(&ids[0]).count(), 1);
    for n in 0..30 {
        let state = if n % 2 == 0 { ReplicaState::Degraded } else { ReplicaState::Running };
        s.observe(&ids[0], state);
    }
    let kept: Vec<_> = s.state.events_of(&ids[0]).map(|e| e.sequence).collect();
    assert_eq!(kept, (12..=31).collect::<Vec<_>>());
    let reason = Some(Reason { code: None, message: "waits".into() });
    let why =
        Observation { generation: 1, state: ReplicaState::Running, reason, ..Default::default() };
    s.report(&ids[0], Some(why));
    assert_eq!(s.state.events_of(&ids[0]).last().unwrap().sequence, 32);
}

#[test]
fn events_of_former_replicas_are_bounded_together() {
    let (mut s, _) = started(0);
    for round in 0..30 {
        let id = s.create("shop", "web", 1).remove(0);
        for n in 0..10 {
            let state = if n % 2 == 0 { ReplicaState::Starting } else { ReplicaState::Running };
            s.pass(Span(1));
            s.observe(&id, state);
        }
        s.reconcile("shop", vec![Action::Remove { replica: id.clone() }]);
        s.report(&id, None);
        assert!(s.state.replica(&id).is_none(), "round {round}");
        assert!(s.state.events.len() <= 200);
    }
    assert_eq!(s.state.events.len(), 200);
    assert_eq!(
        s.state.events_of(&replica_id("shop", "web", 1)).count(),
        0,
        "the oldest went first"
    );
    assert_eq!(s.state.events().last().unwrap().state, ReplicaState::Stopped);
}

#[test]
fn a_container_that_is_gone_ends_only_a_replica_that_was_to_go() {
    let (mut s, ids) = started(1);
    s.report(&ids[0], None);
    assert!(s.state.replica(&ids[0]).is_some());
    s.reconcile("shop", vec![Action::Remove { replica: ids[0].clone() }]);
    s.report(&ids[0], seen(1, ReplicaState::Stopping));
    assert_eq!(s.replica(&ids[0]).observed.state, ReplicaState::Stopping);
    s.report(&ids[0], None);
    assert!(s.state.replica(&ids[0]).is_none());
    assert!(s.state.deployment(&name("shop")).is_some());
    assert_ne!(s.now, Timestamp(0));
}

/// Reports a failure with the last line of the container.
fn fail(s: &mut Scenario, id: &ReplicaId, state: ReplicaState, line: &str) {
    let row = s.replica(id);
    let reason = Some(Reason { code: None, message: format!("exited with code 1: {line}") });
    let generation = row.generation;
    let observation = Observation { generation, state, reason, ..Observation::default() };
    let part = ReplicaReport {
        id: id.clone(),
        observation: Some(observation),
        prepared: None,
        log_tail: Some(sealed(line.as_bytes())),
    };
    let report = Report { node: row.node, replicas: vec![part], removed_volumes: Vec::new() };
    assert_eq!(s.run(Command::Report(report)), Outcome::Done);
}

#[test]
fn the_last_lines_of_a_failed_container_outlive_it() {
    let (mut s, ids) = started(2);
    let kept = |s: &Scenario, id: &ReplicaId| {
        let row = s.state.failed_replica(id)?;
        let line = row.log_tail.clone()?;
        Some((row.generation, row.observed.state, line))
    };
    fail(&mut s, &ids[0], ReplicaState::Failed, "no table");
    assert_eq!(kept(&s, &ids[0]), None, "the container still exists");
    s.reconcile("shop", vec![Action::Advance { replica: ids[0].clone() }]);
    assert_eq!(kept(&s, &ids[0]), Some((1, ReplicaState::Failed, sealed(b"no table"))));
    fail(&mut s, &ids[0], ReplicaState::Degraded, "no column");
    s.reconcile("shop", vec![Action::Remove { replica: ids[0].clone() }]);
    s.report(&ids[0], None);
    assert!(s.state.replica(&ids[0]).is_none());
    assert_eq!(kept(&s, &ids[0]), Some((2, ReplicaState::Failed, sealed(b"no column"))));
    assert_eq!(s.state.failed_replicas_of(&name("shop")).count(), 2);

    // A replica that has recovered did not fail.
    fail(&mut s, &ids[1], ReplicaState::Degraded, "no database yet");
    s.observe(&ids[1], ReplicaState::Running);
    s.reconcile("shop", vec![Action::Remove { replica: ids[1].clone() }]);
    s.report(&ids[1], None);
    assert_eq!(kept(&s, &ids[1]), None);
    let read = snapshot::read(&snapshot::write(&s.state)).unwrap();
    assert_eq!(read.failed_replicas_of(&name("shop")).count(), 2);
}

#[test]
fn failures_are_bounded_and_forgotten_after_a_successful_rollout() {
    let (mut s, _) = started(0);
    let fail_one = |s: &mut Scenario| {
        let id = s.create("shop", "web", 1).remove(0);
        s.pass(Span::secs(1));
        fail(s, &id, ReplicaState::Failed, "BOOM");
        s.reconcile("shop", vec![Action::Remove { replica: id.clone() }]);
        s.report(&id, None);
        id
    };
    s.set_version("0.1.0");
    fail_one(&mut s);
    let count = |s: &Scenario| s.state.failed_replicas_of(&name("shop")).count();
    assert_eq!(count(&s), 0, "a member of an earlier version could not read a snapshot with it");
    s.set_version(CURRENT_VERSION);
    let ids: Vec<_> = (0..15).map(|_| fail_one(&mut s)).collect();
    assert_eq!(count(&s), 10);
    assert!(ids[5..].iter().all(|id| s.state.failed_replica(id).is_some()), "the newest are kept");

    s.deploy(Stack::new("shop").service("web", "web:1", 1));
    s.run(Stack::new("shop").service("web", "web:2", 1));
    assert_eq!(count(&s), 10);
    let end = Action::EndRollout(RolloutEnd::Completed);
    assert_eq!(s.reconcile("shop", vec![end]), Outcome::Done);
    assert_eq!(count(&s), 0);
}
