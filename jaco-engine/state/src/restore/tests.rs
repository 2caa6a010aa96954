use jaco_model::model::{AuditKind, JoinToken, ReplicaState};

use super::*;
use crate::{
    command::{Action, AdmitNode, DeleteDeployment, IssueJoinToken, Outcome, ReserveKey},
    state::snapshot,
    testing::builders::{Scenario, Stack, name, node},
};

/// 2026-05-28.
const AT: Timestamp = Timestamp(1_780_000_000_000);
const INCARNATION: u64 = 1_780_000_000;

fn host(named: &str) -> RestoredHost {
    RestoredHost { name: name(named), facts: node(9).facts }
}

fn restore(scenario: &mut Scenario, named: &str) -> NodeId {
    let (state, id) = begin_incarnation(&scenario.state, &host(named), AT).unwrap();
    scenario.state = state;
    scenario.now = AT;
    id
}

fn join(scenario: &mut Scenario, named: &str) -> Outcome {
    let hash = jaco_model::model::Digest::of(named.as_bytes());
    let expires_at = Timestamp(scenario.now.0 + 1_000);
    let token = JoinToken { hash, issued_at: scenario.now, expires_at, consumed_by: None };
    scenario.run(Command::IssueJoinToken(IssueJoinToken { token }));
    let name = name(named);
    let facts = node(8).facts;
    scenario.run(Command::AdmitNode(Box::new(AdmitNode { token: hash, name, facts })))
}

#[test]
fn a_fresh_host_knows_everything_and_waits_for_the_others() {
    let mut s = Scenario::new().with_nodes(2);
    let ids = s.deploy(Stack::new("shop").service("web", "web:1", 2).stateful("db", "db:1"));
    let former = s.state.clone();
    let id = restore(&mut s, "fresh");
    assert_eq!(id, NodeId(INCARNATION + 1));
    assert!(s.state.nodes().count() == 3 && !s.state.is_former_member(id));
    let down = s.state.nodes().filter(|node| node.condition == NodeCondition::Down);
    assert!(down.map(|node| node.id).eq([NodeId(1), NodeId(2)]));
    assert!(s.state.is_former_member(NodeId(1)) && s.state.is_former_member(NodeId(3)));
    for id in &ids {
        let now = s.replica(id);
        let then = former.replica(id).unwrap();
        assert_eq!((now.node, now.generation), (then.node, then.generation));
        assert_eq!(now.observed.state, ReplicaState::Lost);
    }
    assert!(s.state.tokens.same_as(&former.tokens) && s.state.revisions.same_as(&former.revisions));
    assert!(s.state.subnets.same_as(&former.subnets) && s.state.volumes.same_as(&former.volumes));
    let read = snapshot::read(&snapshot::write(&s.state)).unwrap();
    assert_eq!(read.incarnation(), INCARNATION);
}

#[test]
fn a_host_that_joins_again_has_what_it_had_under_a_new_number() {
    for first in ["node-1", "fresh"] {
        let mut s = Scenario::new().with_nodes(2);
        let ids = s.deploy(Stack::new("shop").service("web", "web:1", 2).stateful("db", "db:1"));
        let former = s.state.clone();
        let id = restore(&mut s, first);
        let id = match first {
            "fresh" => match join(&mut s, "node-1") {
                Outcome::Admitted { node } => node,
                other => panic!("{other:?}"),
            },
            _ => id,
        };
        assert!(s.state.node(NodeId(1)).is_none());
        assert_eq!(s.state.node_named(&name("node-1")).unwrap().id, id);
        for replica in &ids {
            let now = s.replica(replica);
            let then = former.replica(replica).unwrap();
            assert_eq!(now.node, id);
            assert_eq!((now.generation, now.container), (then.generation, then.container));
        }
        assert_eq!(s.state.replicas_on(id).count(), ids.len());
        assert!(s.state.volumes().all(|volume| volume.node == id));
        let prefixes = |state: &State, node| -> Vec<_> {
            state.subnets_on(node).map(|subnet| (subnet.prefix, subnet.released)).collect()
        };
        assert_eq!(prefixes(&s.state, id), prefixes(&former, NodeId(1)));
        let again = join(&mut s, "node-1");
        assert!(matches!(again, Outcome::Rejected(_)), "it is a member now: {again:?}");
    }
}

#[test]
fn no_number_is_given_out_that_the_former_cluster_can_have_given_out() {
    let mut s = Scenario::new();
    let ids = s.deploy(Stack::new("shop").stateful("db", "db:1"));
    let audit = s.state.cluster().unwrap().last_audit;
    let index = s.state.index();
    restore(&mut s, "node-1");
    let position = first_position(INCARNATION);
    assert!(s.state.index() > position && position > index && position > audit);
    assert!(s.state.cluster().unwrap().last_audit >= position);
    assert_eq!(join(&mut s, "next"), Outcome::Admitted { node: NodeId(INCARNATION + 2) });
    let key_id = u32::try_from(INCARNATION).unwrap() + 1;
    assert_eq!(s.run(Command::ReserveKey(ReserveKey)), Outcome::KeyReserved { key_id });
    let revision = s.run(Stack::new("shop").stateful("db", "db:2"));
    assert_eq!(revision, Outcome::Revision { number: INCARNATION + 1, changed: true });
    let replica = Action::Advance { replica: ids[0].clone() };
    assert_eq!(s.reconcile("shop", vec![replica]), Outcome::Done);
    assert!(s.replica(&ids[0]).generation > INCARNATION);
    s.run(Stack::new("new").service("web", "web:1", 1));
    let node = s.state.node_named(&name("node-1")).unwrap().id;
    let service = name("web");
    let slot = None;
    let create = Action::Create { service, node, slot };
    s.run(ready(node));
    assert_eq!(s.reconcile("new", vec![create]), Outcome::Done);
    assert!(s.replicas("new").iter().all(|replica| replica.generation > INCARNATION));
    // A second restoration within the same second.
    let (again, _) = begin_incarnation(&s.state, &host("node-1"), AT).unwrap();
    assert!(again.incarnation() > s.state.cluster().unwrap().last_node);
}

fn ready(node: NodeId) -> Command {
    let condition = Some((NodeCondition::Ready, None));
    Command::UpdateNode(UpdateNode { node, facts: None, condition, closed_listeners: None })
}

#[test]
fn a_volume_that_was_being_removed_stays_because_it_may_have_new_data() {
    for is_stopped in [true, false] {
        let mut s = Scenario::new();
        let id = s.deploy(Stack::new("shop").stateful("db", "db:1")).remove(0);
        let deployment = name("shop");
        s.run(Command::DeleteDeployment(DeleteDeployment { deployment, volumes: true }));
        s.reconcile("shop", vec![Action::Remove { replica: id.clone() }]);
        if is_stopped {
            s.report(&id, None);
        }
        assert_eq!(s.state.volume(&"jaco_shop_db".into()).unwrap().removing, is_stopped);
        restore(&mut s, "node-1");
        if !is_stopped {
            s.report(&id, None);
        }
        assert!(s.state.deployment(&name("shop")).is_none(), "it is still deleted");
        assert!(!s.state.volume(&"jaco_shop_db".into()).unwrap().removing);
    }
}

#[test]
fn tokens_that_may_have_been_used_since_admit_nobody() {
    let mut s = Scenario::new();
    let hash = jaco_model::model::Digest::of(b"x");
    let expires_at = Timestamp(AT.0 + 1_000);
    let token = JoinToken { hash, issued_at: s.now, expires_at, consumed_by: None };
    s.run(Command::IssueJoinToken(IssueJoinToken { token }));
    restore(&mut s, "node-1");
    assert!(s.state.join_token(&hash).is_none());
    let kinds: Vec<_> = s.state.audit_after(0).map(|event| event.kind).collect();
    assert_eq!(kinds.last(), Some(&AuditKind::RestoreCompleted));
    assert!(begin_incarnation(&State::default(), &host("node-1"), AT).is_none());
}

/// The answer to a host may be lost together with the majority. A backup without a leader has its admission nevertheless.
#[test]
fn a_host_that_repeats_its_join_gets_no_number_of_the_former_cluster() {
    let mut s = Scenario::new();
    let token = jaco_model::model::Digest::of(b"x");
    let expires_at = Timestamp(AT.0 + 1_000);
    let issued = JoinToken { hash: token, issued_at: s.now, expires_at, consumed_by: None };
    s.run(Command::IssueJoinToken(IssueJoinToken { token: issued }));
    let name = name("next");
    let facts = node(8).facts;
    let join = Command::AdmitNode(Box::new(AdmitNode { token, name, facts }));
    let first = s.run_as(Some("join"), join.clone());
    assert!(matches!(first, Outcome::Admitted { .. }), "{first:?}");
    assert_eq!(s.run_as(Some("join"), join.clone()), first);
    restore(&mut s, "node-1");
    let again = s.run_as(Some("join"), join);
    assert!(matches!(again, Outcome::Rejected(_)), "{again:?}");
}
