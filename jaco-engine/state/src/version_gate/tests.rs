use jaco_model::model::{
    Actor, Assignment, AuditKind, Availability, Digest, Intent, NodeCondition, NodeFacts, NodeId,
    ProblemKind, ProblemSubject, Report, Span, Timestamp,
};

use super::*;
use crate::{
    command::{
        Action, DeleteDeployment, Envelope, Outcome, Reconcile, RecordAudit, RemoveNode,
        SetAvailability, SetSetting, UpdateNode, encode,
    },
    scheduler::drain::remaining_replicas,
    summary::problems::find_symptoms,
    testing::{
        CURRENT_VERSION,
        builders::{self, Stack},
        world::{World, name, service},
    },
};

const HELD_AT_0_1_2: &str = "0.1.2+runs.0.1.4";
const B: NodeId = NodeId(2);

/// Returns a cluster in which `a` and `b` run one replica each, and `b` has this version.
fn cluster(version: &str) -> World {
    let mut world = World::new(&["a", "b"]);
    world.deploy("shop", &[("web", service(2), "web:1")]);
    world.settle(&[]);
    set_version(&mut world, "b", version);
    world
}

fn set_version(world: &mut World, node: &str, version: &str) {
    world.set_node(node, |row| version.clone_into(&mut row.facts.version));
}

fn check(world: &World, command: &Command) -> Result<(), ApiError> {
    let actor = Actor::system(None);
    let envelope = Envelope { at: Timestamp(1), actor, request_id: None, command: command.clone() };
    check_entry(world.state(), command, &encode(&envelope))
}

/// Applies a command as a node does: only if the gate lets it through.
fn submit(world: &mut World, command: Command) {
    check(world, &command).unwrap();
    assert_eq!(world.command(command), Outcome::Done);
}

fn set(key: &str) -> Command {
    Command::SetSetting(SetSetting { key: key.to_owned(), value: "7".to_owned() })
}

fn make(availability: Availability, forced: bool) -> Command {
    Command::SetAvailability(SetAvailability { node: B, availability, forced })
}

fn update(facts: Option<NodeFacts>) -> UpdateNode {
    UpdateNode { node: B, facts, condition: None, closed_listeners: None }
}

fn facts(version: &str) -> NodeFacts {
    NodeFacts { version: version.to_owned(), ..builders::node(2).facts }
}

fn join(version: &str) -> Command {
    let token = Digest::of(b"token");
    Command::AdmitNode(Box::new(AdmitNode { token, name: name("c"), facts: facts(version) }))
}

fn remove_replica_on(world: &World, node: &str) -> Command {
    let state = world.state();
    let replica = state.replicas_on(world.node_id(node)).next().unwrap().id.clone();
    let version = state.deployment(&replica.deployment).unwrap().version;
    let actions = vec![Action::Remove { replica }];
    Command::Reconcile(Reconcile { deployment: name("shop"), version, actions })
}

#[test]
fn an_addition_waits_until_every_member_runs_this_version() {
    for (version, shown) in [("0.1.3", "0.1.3"), ("0.1.3+runs.0.1.4", "0.1.4, held at 0.1.3")] {
        let world = cluster(version);
        check(&world, &set("revision_retention")).unwrap();
        check(&world, &Stack::new("blog").stateful("db", "db:1").into()).unwrap();

        let error = check(&world, &set("colour")).unwrap_err();
        assert_eq!(error.code, ErrorCode::VersionMismatch);
        let expected = format!("this change needs JACO 0.1.4 on every node, but b runs {shown}");
        assert_eq!(error.message, expected);
    }
    check(&cluster(CURRENT_VERSION), &set("colour")).unwrap();
}

#[test]
fn a_cluster_with_an_outdated_member_only_reports() {
    let world = cluster("0.1.2");
    let report = Report { node: B, replicas: Vec::new(), removed_volumes: Vec::new() };
    let audit = RecordAudit { kind: AuditKind::LeaderElected, payload: Default::default() };
    for command in
        [Command::Report(report), Command::RecordAudit(audit), Command::UpdateNode(update(None))]
    {
        assert_eq!(check(&world, &command), Ok(()), "{command:?}");
    }

    let listeners = UpdateNode { closed_listeners: Some(Default::default()), ..update(None) };
    for command in [
        set("revision_retention"),
        Stack::new("blog").service("web", "web:1", 1).into(),
        Command::DeleteDeployment(DeleteDeployment { deployment: name("shop"), volumes: true }),
        remove_replica_on(&world, "b"),
        make(Availability::Draining, true),
        make(Availability::Active, false),
        Command::UpdateNode(listeners),
        join(CURRENT_VERSION),
    ] {
        let error = check(&world, &command).unwrap_err();
        assert_eq!(error.code, ErrorCode::VersionMismatch, "{command:?}");
        assert_eq!(
            error.message,
            "the cluster accepts no changes: every node needs JACO 0.1.3 or later, \
             but b runs 0.1.2"
        );
    }
}

#[test]
fn an_outdated_member_is_a_problem_but_a_member_of_0_1_3_is_not() {
    let find = |world: World| find_symptoms(world.state(), world.now());
    assert!(find(cluster("0.1.3")).is_empty());

    let problem = find(cluster("0.1.2")).remove(0).problem;
    assert_eq!(problem.kind, ProblemKind::NodeOutdated);
    assert_eq!(problem.about(), Some(ProblemSubject::Versions));
    assert_eq!(
        problem.cause,
        "every node needs JACO 0.1.3 or later, but b runs 0.1.2; \
         upgrade b to 0.1.3, or remove it with `jaco node remove b`"
    );
}

#[test]
fn the_advice_depends_on_what_the_outdated_members_run() {
    let advise = |a, b| {
        let mut world = cluster(b);
        set_version(&mut world, "a", a);
        OutdatedMembers::find(world.state()).unwrap().advise()
    };
    assert_eq!(
        advise("0.1.3", "0.1.0"),
        "upgrade b to 0.1.3, or remove it with `jaco node remove b`"
    );
    assert_eq!(
        advise(HELD_AT_0_1_2, HELD_AT_0_1_2),
        "finish the upgrade with `jaco cluster upgrade finish`"
    );
    assert_eq!(
        advise(HELD_AT_0_1_2, "0.1.2"),
        "upgrade every older node to 0.1.3 and finish the upgrade with \
         `jaco cluster upgrade finish`; if b is gone for good, remove it with `jaco node remove b`"
    );
}

#[test]
fn only_other_members_that_need_0_1_3_first_prevent_an_upgrade() {
    for (version, prevents) in
        [("0.1.2", true), ("0.1.2+runs.0.1.3", true), (HELD_AT_0_1_2, false), ("0.1.3", false)]
    {
        let world = cluster(version);
        let find = |node| OutdatedMembers::find_before_upgrade(world.state(), world.node_id(node));
        assert_eq!(find("a").is_some(), prevents, "{version}");
        assert!(find("b").is_none(), "{version}");
    }
}

#[test]
fn an_old_cluster_passes_with_the_report_of_its_last_member() {
    let mut world = cluster("0.1.0");
    set_version(&mut world, "a", "0.1.0");
    assert!(!awaits_own_report(world.state(), B));
    set_version(&mut world, "a", CURRENT_VERSION);
    assert!(awaits_own_report(world.state(), B));
    assert!(!awaits_own_report(world.state(), world.node_id("a")));

    submit(&mut world, Command::UpdateNode(update(Some(facts(HELD_AT_0_1_2)))));
    assert!(has_outdated_member(world.state()) && !awaits_own_report(world.state(), B));

    submit(&mut world, Command::UpdateNode(update(Some(facts(CURRENT_VERSION)))));
    submit(&mut world, set("revision_retention"));
}

#[test]
fn an_outdated_member_with_replicas_is_removed_by_force() {
    for is_down in [false, true] {
        let mut world = cluster("0.1.2");
        if is_down {
            world.node_condition("b", NodeCondition::Down);
        }
        let error = check(&world, &make(Availability::Leaving, false)).unwrap_err();
        assert!(error.details["hint"].starts_with("`jaco node remove b --force`"), "{error:?}");
        assert_eq!(plan_removals(world.state()), []);

        submit(&mut world, make(Availability::Leaving, true));
        check(&world, &make(Availability::Active, false)).unwrap();
        check(&world, &remove_replica_on(&world, "a")).unwrap_err();
        for batch in plan_removals(world.state()) {
            submit(&mut world, Command::Reconcile(batch));
        }
        assert_eq!(plan_removals(world.state()), []);
        world.agents(&[]);
        assert_eq!(remaining_replicas(world.state(), B, world.now()), []);

        submit(&mut world, Command::RemoveNode(RemoveNode { node: B }));
        assert!(!has_outdated_member(world.state()));
        world.pass_time(Span::secs(1));
        world.settle(&[]);
        let running = world.state().replicas().filter(|replica| replica.intent == Intent::Run);
        assert_eq!(running.count(), 2, "{}", world.transcript());
    }
}

#[test]
fn an_outdated_member_without_replicas_needs_no_force() {
    let mut world = World::new(&["a", "b"]);
    set_version(&mut world, "b", "0.1.2");
    submit(&mut world, make(Availability::Leaving, false));
    submit(&mut world, Command::RemoveNode(RemoveNode { node: B }));
    submit(&mut world, set("revision_retention"));
}

#[test]
fn no_volume_is_removed_while_a_member_is_outdated() {
    for (version, removals) in [("0.1.2", 0), ("0.1.3", 1)] {
        let world = cluster(version);
        let mut assignment = Assignment {
            cluster: world.state().cluster().unwrap().id,
            node: name("a"),
            index: 1,
            caught_up: true,
            replicas: Default::default(),
            networks: Default::default(),
            remove_volumes: [name("shop_data")].into(),
        };
        postpone_volume_removals(world.state(), &mut assignment);
        assert_eq!(assignment.remove_volumes.len(), removals, "{version}");
    }
}

#[test]
fn a_node_joins_only_if_it_knows_the_rules_of_the_cluster() {
    for (lowest, joining, needed) in [
        ("0.1.3", "0.1.2", Some("0.1.3")),
        ("0.1.3", "0.1.3", None),
        ("0.1.3+runs.0.1.4", "0.1.3", None),
        ("0.1.3", "0.1.4", None),
        ("0.1.4", "0.1.0", Some("0.1.4")),
        ("0.1.4", "0.1.3", Some("0.1.4")),
        ("0.1.4", "0.2.0", None),
    ] {
        let refusal = check(&cluster(lowest), &join(joining)).err().map(|error| error.message);
        let describe =
            |needed| format!("c runs JACO {joining}, but this cluster needs {needed} or later");
        assert_eq!(refusal, needed.map(describe), "{joining} joins {lowest}");
    }
}
