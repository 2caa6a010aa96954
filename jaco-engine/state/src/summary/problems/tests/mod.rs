mod messages;
mod routes;

use std::time::Duration;

use jaco_model::model::{
    Availability, ClusterProblem, DependencyCondition, ForwardAuth, Health, NodeCondition, NodeId,
    NotificationFilter, NotificationKind, Observation, OperatorAction, QueuedMessage, ReplicaState,
    RouteDefinition, Span, Timestamp, TlsMode,
};

use super::{
    ClockHistory, ProblemTracker, consult_records, find_symptoms, fold_symptoms, list_ended,
};
use crate::{
    command::{
        Command, DeleteDeployment, ProblemChange, RestartDeployment, ScaleDeployment, SetStopped,
        UpdateMode, UpdateMonitoring,
    },
    state::{EntranceFailure, FailingEntrance, StoredTarget},
    summary::explain,
    testing::{
        builders::sealed,
        world::{World, name, seen, service, stateful},
    },
};

const WEB: &str = "shop.web.1";

/// A cluster whose leader tracks its problems, with the target `ops` and a running `shop`.
struct Watch {
    world: World,
    tracker: ProblemTracker,
    elapsed: Duration,
}

impl Watch {
    fn new() -> Self {
        let world = World::new(&["a", "b"]);
        let mut watch = Self { world, tracker: ProblemTracker::default(), elapsed: Duration::ZERO };
        watch.add_target("ops", |_| ());
        watch.deploy("shop", "v1");
        watch
    }

    fn deploy(&mut self, deployment: &str, version: &str) {
        self.world.deploy(deployment, &[("web", service(1), version)]);
        self.settle();
    }

    fn settle(&mut self) {
        for _ in 0..3 {
            self.world.settle(&[]);
            self.pass(10);
        }
    }

    fn add_target(&mut self, target: &str, choose: impl FnOnce(&mut NotificationFilter)) {
        let mut stored = StoredTarget {
            kind: NotificationKind::Slack,
            host: String::new(),
            channel: sealed(b""),
            outbox: Default::default(),
            failure: None,
            filter: NotificationFilter::default(),
        };
        choose(&mut stored.filter);
        self.world.command(UpdateMonitoring::SetTarget(target.to_owned(), Some(stored)).into());
    }

    fn pass(&mut self, seconds: u64) {
        for _ in 0..seconds {
            let state = self.world.state().clone();
            let now = self.world.now();
            let changes =
                self.tracker.update(&state, find_symptoms(&state, now), now, self.elapsed);
            if !changes.is_empty() {
                self.world.command(UpdateMonitoring::Track(changes).into());
            }
            self.world.pass_time(Span::secs(1));
            self.elapsed += Duration::from_secs(1);
        }
    }

    fn fail_check(&mut self, replica: &str) {
        let failed = seen(ReplicaState::Degraded, "its health check fails");
        self.world.observe(replica, Observation { health: Health::Unhealthy, ..failed });
    }

    fn list(&self) -> Vec<ClusterProblem> {
        let state = self.world.state();
        let now = self.world.now();
        let symptoms = consult_records(state, find_symptoms(state, now), now);
        fold_symptoms(symptoms, |_| true).into_iter().map(|symptom| symptom.problem).collect()
    }

    fn list_failing(&self) -> Vec<String> {
        let failing = self.list().into_iter().filter(|problem| problem.recovered_at.is_none());
        failing.map(|problem| problem.title).collect()
    }

    /// Lists the messages of a target: `+` and a title, `-` for a resolution, or `deployed`.
    fn list_messages(&self, target: &str) -> Vec<String> {
        let outbox = &self.world.state().monitoring().targets[target].outbox;
        let describe = |message: &QueuedMessage| match message.as_problem() {
            Some(own) if own.is_resolved => format!("- {}", own.problem.title),
            Some(own) => format!("+ {}", own.problem.title),
            None => "deployed".to_owned(),
        };
        outbox.iter().map(describe).collect()
    }
}

#[test]
fn neither_a_restart_nor_an_update_hides_or_resolves_an_outage() {
    for is_restart in [true, false] {
        let mut watch = Watch::new();
        watch.fail_check(WEB);
        watch.pass(70);

        if is_restart {
            let restart = RestartDeployment { deployment: name("shop"), services: [].into() };
            watch.world.command(Command::RestartDeployment(restart));
        } else {
            watch.world.deploy("shop", &[("web", service(1), "v2")]);
        }
        // The new container stays in its start period.
        for _ in 0..120 {
            watch.world.settle(&["v1", "v2"]);
            watch.pass(1);
            assert_eq!(watch.list_failing().len(), 1, "{:?}", watch.list());
        }
        assert_eq!(watch.list_messages("ops"), ["+ shop/web is unhealthy"]);

        watch.settle();
        watch.pass(70);
        assert_eq!(watch.list(), []);
        assert_eq!(watch.list_messages("ops")[1..], ["- shop/web is unhealthy"]);
    }
}

#[test]
fn a_new_crash_loop_does_not_flicker_and_stays_on_record() {
    let mut watch = Watch::new();
    let began = watch.world.now();
    for _ in 0..4 {
        watch.world.enter(WEB, ReplicaState::Degraded, "killed for lack of memory");
        watch.pass(5);
        watch.world.enter(WEB, ReplicaState::Starting, "");
        for _ in 0..15 {
            watch.pass(1);
            assert_eq!(watch.list_failing().len(), 1);
        }
    }
    assert_eq!(watch.list_messages("ops"), ["+ shop/web keeps crashing"]);

    watch.world.enter(WEB, ReplicaState::Running, "");
    watch.pass(30);
    assert!(watch.list()[0].recovered_at.is_some());
    watch.pass(400);

    assert_eq!(watch.list(), []);
    assert_eq!(watch.list_messages("ops").len(), 2);
    let ended = list_ended(watch.world.state(), &[], began);
    let durations = ended.iter().map(|problem| problem.measure_duration(watch.world.now()));
    assert_eq!(Vec::from_iter(durations), [Duration::from_secs(80)]);
}

#[test]
fn brief_planned_stops_do_not_keep_a_problem_open_but_a_long_one_does() {
    for (stop, expected) in [(5, 2), (100, 1)] {
        let mut watch = Watch::new();
        watch.fail_check(WEB);
        watch.pass(70);

        for _ in 0..5 {
            watch.world.enter(WEB, ReplicaState::Running, "");
            watch.pass(10);
            watch.world.enter(WEB, ReplicaState::Starting, "");
            watch.pass(stop);
        }
        assert_eq!(watch.list_messages("ops").len(), expected, "{:?}", watch.list_messages("ops"));
    }
}

/// Returns a cluster in which a crash loop and the failure that caused it have just ended.
fn recover_with_effect() -> Watch {
    let mut watch = Watch::new();
    let mut web = service(1);
    web.depends_on.insert(name("db"), DependencyCondition::Started);
    watch.world.deploy("wiki", &[("db", stateful(1, "data"), "db"), ("web", web, "web")]);
    watch.settle();

    watch.fail_check("wiki.db.1");
    for _ in 0..8 {
        watch.world.enter("wiki.web.1", ReplicaState::Running, "");
        watch.world.enter("wiki.web.1", ReplicaState::Degraded, "no database");
        watch.pass(10);
    }
    for replica in ["wiki.db.1", "wiki.web.1"] {
        watch.world.enter(replica, ReplicaState::Running, "");
    }
    watch
}

#[test]
fn an_effect_that_has_recovered_is_not_announced() {
    let mut watch = recover_with_effect();
    watch.pass(600);

    assert_eq!(watch.list_messages("ops"), ["+ wiki/db is unhealthy", "- wiki/db is unhealthy"]);
}

#[test]
fn an_effect_that_fails_again_must_last_a_minute_of_its_own() {
    let mut watch = recover_with_effect();
    watch.pass(120);
    let is_announced =
        |watch: &Watch| watch.world.state().monitoring().announced.contains_key("service/wiki/web");

    watch.world.enter("wiki.web.1", ReplicaState::Degraded, "no database");
    watch.pass(50);
    assert!(!is_announced(&watch));

    watch.pass(20);
    assert!(is_announced(&watch));
}

#[test]
fn an_automatic_rollback_blames_the_failed_revision_and_advises_no_other() {
    let mut watch = Watch::new();
    watch.deploy("shop", "v2");
    watch.world.deploy("shop", &[("web", service(1), "bad")]);
    watch.world.settle(&["bad"]);
    let replica = watch
        .world
        .state()
        .replicas()
        .find(|replica| replica.revision == 3)
        .unwrap()
        .id
        .to_string();
    watch.world.enter(&replica, ReplicaState::Failed, "exited with code 1");
    watch.settle();

    let [problem] = &watch.list()[..] else { panic!("{:?}", watch.list()) };
    assert_eq!(problem.title, "Revision 3 of shop was rolled back");
    let mut actions = problem.remedies.iter().map(|remedy| &remedy.action);
    assert!(!actions.any(|action| matches!(action, OperatorAction::Rollback { .. })));

    // The files are still not what runs.
    let restart = RestartDeployment { deployment: name("shop"), services: [].into() };
    let scale = ScaleDeployment { deployment: name("shop"), replicas: [(name("web"), 2)].into() };
    let back = ScaleDeployment { replicas: [(name("web"), 1)].into(), ..scale.clone() };
    let listed = watch.list_failing();
    for command in [
        Command::RestartDeployment(restart),
        Command::ScaleDeployment(scale),
        Command::ScaleDeployment(back),
    ] {
        watch.world.command(command);
        watch.settle();
        assert_eq!(watch.list_failing(), listed);
    }

    // The good files change nothing else.
    watch.deploy("shop", "v2");
    assert_eq!(watch.list(), []);
}

/// Returns a cluster in which `wiki/web` runs on `a`, and `wiki/db` on `b`.
fn with_wiki_on_both_nodes() -> Watch {
    let mut watch = Watch::new();
    let db = || ("db", stateful(1, "data"), "db");
    watch.world.node_availability("a", Availability::Cordoned, false);
    watch.world.deploy("wiki", &[db()]);
    watch.settle();
    watch.world.node_availability("a", Availability::Active, false);
    watch.world.node_availability("b", Availability::Cordoned, false);
    watch.world.deploy("wiki", &[db(), ("web", service(1), "web")]);
    watch.settle();
    watch
}

#[test]
fn a_lost_node_does_not_explain_a_crash_loop_that_began_earlier() {
    let mut watch = with_wiki_on_both_nodes();
    for crash in 0..6 {
        if crash == 3 {
            watch.world.node_condition("b", NodeCondition::Down);
            watch.world.settle(&[]);
        }
        watch.world.enter("wiki.web.1", ReplicaState::Degraded, "exited with code 1");
        watch.pass(5);
        watch.world.enter("wiki.web.1", ReplicaState::Starting, "");
        watch.pass(15);
    }

    let failing = watch.list_failing();
    assert!(failing.iter().any(|title| title == "wiki/web keeps crashing"), "{:?}", watch.list());
}

#[test]
fn a_lost_node_explains_only_the_failures_that_follow_it_soon() {
    for (seconds_between, problems) in [(20, 1), (400, 2)] {
        let mut watch = with_wiki_on_both_nodes();
        watch.world.node_condition("b", NodeCondition::Down);
        watch.settle();
        watch.pass(seconds_between);
        watch.fail_check("wiki.web.1");
        watch.pass(70);

        assert_eq!(watch.list_failing().len(), problems, "{:?}", watch.list());
    }
}

#[test]
fn a_restart_does_not_take_the_advice_to_roll_back_away() {
    let mut watch = Watch::new();
    watch.deploy("shop", "v2");
    let fail_and_list = |watch: &mut Watch| {
        let replica = watch.world.state().replicas().next().unwrap().id.to_string();
        watch.fail_check(&replica);
        watch.pass(5);
        watch.list()[0].remedies[1].command.clone()
    };
    assert_eq!(fail_and_list(&mut watch), "jaco rollback shop --to 1");

    let restart = RestartDeployment { deployment: name("shop"), services: [].into() };
    watch.world.command(Command::RestartDeployment(restart));
    watch.settle();
    assert_eq!(fail_and_list(&mut watch), "jaco rollback shop --to 1");
}

#[test]
fn a_forgotten_maintenance_mode_is_a_problem() {
    let mut watch = Watch::new();
    watch.world.command(UpdateMode::Maintain(name("shop"), Some(Vec::new())).into());
    watch.world.pass_time(Span::secs(3_500));
    assert_eq!(watch.list(), []);

    watch.world.pass_time(Span::secs(200));
    assert_eq!(watch.list()[0].command, "jaco maintenance shop off");
}

#[test]
fn the_clock_that_has_jumped_is_blamed_until_it_is_corrected() {
    const JUMP_MS: i64 = 20 * 86_400_000;

    for (jumps, expected) in [
        ([0, JUMP_MS], vec!["The clock of b is 20d ahead of the others"]),
        ([JUMP_MS, 0], vec!["The clock of a is 20d ahead of the others"]),
        ([JUMP_MS, JUMP_MS], vec!["The clock of a has jumped ahead by 20d"]),
        ([0, 30_000], vec![]),
    ] {
        let mut watch = Watch::new();
        let mut clocks = ClockHistory::default();
        let mut report = |watch: &mut Watch, jumps: [i64; 2]| {
            for (node, jump_ms) in ["a", "b"].into_iter().zip(jumps) {
                let node: NodeId = watch.world.node_id(node);
                let now = Timestamp(watch.world.now().0 + jump_ms.unsigned_abs());
                clocks.record(node, now, jump_ms, watch.elapsed);
            }
            let changes = clocks.judge(watch.world.state(), watch.elapsed);
            watch.world.command(UpdateMonitoring::Track(changes).into());
            watch.pass(20);
        };

        report(&mut watch, jumps);
        assert_eq!(watch.list_failing(), expected);
        report(&mut watch, [0, 0]);
        assert_eq!(watch.list(), []);
    }
}
