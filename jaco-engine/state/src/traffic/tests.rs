use std::{collections::BTreeMap, ops::Range};

use jaco_model::model::{NodeId, ProblemSubject, RequestOutcomes, RouteDefinition, Span};
use rand::{RngExt as _, SeedableRng as _, rngs::StdRng};

use super::{RequestTrial, TrafficHistory, TrafficReport, TrialVerdict, series::OutcomeSeries};
use crate::{
    command::{Command, ScaleDeployment, SetStopped, UpdateMode, UpdateMonitoring},
    testing::world::{World, name, service},
};

/// The second at which the rollouts of these tests begin.
const BEGIN: u64 = 100;

fn draw(requests: u64, failure_share: f64, rng: &mut StdRng) -> RequestOutcomes {
    let errors = (0..requests).filter(|_| rng.random_bool(failure_share)).count() as u64;
    RequestOutcomes { served: requests - errors, errors, timeouts: 0 }
}

/// Judges a rollout in each of its seconds, and returns the first at which the new version is blamed.
/// The closures give the share of failures by the second.
fn find_blame(
    seed: u64,
    rate: u64,
    old_seconds: Range<u64>,
    old_share: impl Fn(u64) -> f64,
    new_share: impl Fn(u64) -> f64,
) -> Option<u64> {
    let mut rng = StdRng::seed_from_u64(seed);
    let mut old = OutcomeSeries::default();
    let mut new = OutcomeSeries::default();
    (0..BEGIN + 60).find(|second| {
        if old_seconds.contains(second) {
            old.add(*second, draw(rate, old_share(*second), &mut rng));
        }
        if *second >= BEGIN {
            new.add(*second, draw(rate, new_share(*second), &mut rng));
        }
        RequestTrial::new(&new, &old, BEGIN, false).judge() == TrialVerdict::Worse
    })
}

#[test]
fn a_version_that_fails_as_often_as_the_old_one_is_never_blamed() {
    for seed in 0..100 {
        for (rate, share) in [(1, 0.02), (5, 0.02), (50, 0.02), (5, 0.3)] {
            let end = if seed % 2 == 0 { BEGIN } else { BEGIN + 60 };
            let blame = find_blame(seed, rate, 0..end, |_| share, |_| share);
            assert_eq!(blame, None, "seed {seed}, {rate} requests a second, {share}");
        }
    }
}

#[test]
fn a_version_that_fails_clearly_more_is_blamed_within_seconds() {
    for seed in 0..100 {
        for (rate, share, limit) in [(1, 1.0, 10), (10, 1.0, 1), (20, 0.3, 10)] {
            let blame = find_blame(seed, rate, 0..BEGIN + 60, |_| 0.02, |_| share);
            assert!(blame.is_some_and(|at| at <= BEGIN + limit), "seed {seed}, {rate}: {blame:?}");
        }
    }
}

#[test]
fn an_outage_that_both_versions_share_blames_neither() {
    for (seed, start) in (0..50).zip(BEGIN - 20..) {
        let share = |second| if second >= start { 1.0 } else { 0.02 };
        assert_eq!(find_blame(seed, 10, 0..BEGIN + 60, share, share), None, "from {start}");
    }
}

#[test]
fn a_version_without_a_measure_is_not_blamed() {
    assert_eq!(find_blame(1, 10, 0..0, |_| 0.0, |_| 1.0), None);
}

/// A leader with one route.
struct Leader {
    world: World,
    history: TrafficHistory,
    second: u64,
}

impl Leader {
    fn new() -> Self {
        let mut world = World::new(&["a"]);
        let route = RouteDefinition::new("shop.example", "/", name("web"), 80);
        world.deploy_with("shop", &[("web", service(1), "v1")], vec![route]);
        world.settle(&[]);
        Self { world, history: TrafficHistory::default(), second: 0 }
    }

    fn route() -> ProblemSubject {
        ProblemSubject::from_route("shop.example", "/")
    }

    /// Receives a report in each of some seconds, and returns whether the route fails afterwards.
    fn receive(&mut self, seconds: u64, report: &TrafficReport) -> bool {
        for _ in 0..seconds {
            self.second += 1;
            self.world.pass_time(Span::secs(1));
            self.history.record(NodeId(1), report.clone(), self.second);
            self.history.prune(self.second);

            let changes =
                self.history.judge_entrances(self.world.state(), self.world.now(), self.second);
            self.world.command(UpdateMonitoring::Track(changes).into());
        }
        !self.world.state().monitoring().failing_entrances.is_empty()
    }

    fn serve(&mut self, seconds: u64, served: u64, errors: u64) -> bool {
        let outcomes = RequestOutcomes { served, errors, timeouts: 0 };
        let entrances =
            BTreeMap::from_iter((!outcomes.is_empty()).then(|| (Self::route(), outcomes)));
        self.receive(seconds, &TrafficReport { entrances, ..TrafficReport::default() })
    }
}

#[test]
fn a_route_fails_while_most_requests_do_and_recovers_only_with_good_ones() {
    let mut leader = Leader::new();
    assert!(!leader.serve(120, 7, 3), "a minority of errors");
    assert!(!leader.serve(8, 0, 10) && !leader.serve(60, 10, 0), "a burst");

    assert!(leader.serve(30, 0, 10));
    assert!(leader.serve(2_000, 0, 0), "silence shows no health");
    let checked =
        TrafficReport { passed_checks: vec![Leader::route()], ..TrafficReport::default() };
    assert!(leader.receive(120, &checked), "and neither does a check of another path");
    assert!(leader.serve(60, 6, 4), "it does not flap around a half");
    assert!(!leader.serve(11, 10, 0));
}

#[test]
fn a_stray_client_is_no_problem_but_a_quiet_site_is_judged() {
    let mut leader = Leader::new();
    for _ in 0..10 {
        assert!(!leader.serve(1, 0, 1) && !leader.serve(19, 0, 0));
    }
    let fails = (0..6).map(|_| leader.serve(1, 0, 1) | leader.serve(9, 0, 0));
    assert_eq!(fails.last(), Some(true));
}

#[test]
fn the_requests_to_a_closed_site_do_not_count_when_it_opens() {
    let closings: [fn(bool) -> Command; 3] = [
        |stopped| Command::HoldDeployment(SetStopped { deployment: name("shop"), stopped }),
        |is_closed| UpdateMode::Maintain(name("shop"), is_closed.then(Vec::new)).into(),
        |is_closed| {
            let replicas = [(name("web"), u32::from(!is_closed))].into();
            Command::ScaleDeployment(ScaleDeployment { deployment: name("shop"), replicas })
        },
    ];

    for set_closed in closings {
        let mut leader = Leader::new();
        leader.world.command(set_closed(true));
        assert!(!leader.serve(60, 0, 10));

        leader.world.command(set_closed(false));
        assert!(!leader.serve(10, 0, 10), "the time for a start");
        assert!(leader.serve(20, 0, 10));
    }
}

#[test]
fn a_report_survives_the_wire() {
    let outcomes = RequestOutcomes { served: 1, errors: 2, timeouts: 3 };
    let port = ProblemSubject::Port { name: "5432/tcp".to_owned() };
    let report = TrafficReport {
        entrances: [(Leader::route(), outcomes), (port, outcomes)].into(),
        failed_checks: [(Leader::route(), "the status is 500".to_owned())].into(),
        passed_checks: vec![Leader::route()],
        ..TrafficReport::default()
    };
    assert_eq!(TrafficReport::from(jaco_model::pb::TrafficReport::from(report.clone())), report);
}
