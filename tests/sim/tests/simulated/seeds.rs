//! Runs some seeds, and checks that violated invariants are detected.

use std::{ops::RangeInclusive, path::Path, process::Command};

use jaco_sim::{
    mix::WorkloadKind,
    runner::{RunKind, SeedPlan, run_all, run_one},
    sabotage::Sabotage,
    scenario::Scenario,
};

/// These seeds run without a sabotage in [`the_first_seeds_hold`].
const FIRST_SEEDS: RangeInclusive<u64> = 1..=8;

/// These seeds have found bugs: a member that was removed before the leader had reached it, and two data
/// keys with the same number. In seed 115, a node resumes a service without a quorum. In 1031, a restart
/// follows a small step of the clock, and must not repeat a scheduled run. In the last one, a node with a full
/// disk stops, and gets a further call of the leader.
const FOUND_SOMETHING: [u64; 6] = [100, 115, 362, 835, 1031, 1_816_810_373];

/// These seeds have found bugs about data.
const FOUND_DATA_BUGS: [u64; 22] = [
    9,             // a host directory on the wrong node
    36,            // a deleted volume that a deployment with a spare still needed
    51,            // an anonymous volume left behind
    75,            // two replicas on one anonymous volume
    228,           // a rollback to a volume that another deployment had taken
    237,           // a completed replica that blocked every plan for its deployment
    327,           // a completed replica that stayed behind its volume
    465,           // a waiting writer that started after a rollback
    633,           // containers that were newer than the restored state
    828,           // a draining writer that started again beside its successor
    831,           // a writer that restarted beside its successor
    882,           // a volume that was taken while a rollout could return to it
    7170,          // an older anonymous volume instead of the last one
    2_809_374_609, // an anonymous volume that the manifest had declared, and then the image
    1_568_829_129, // a rollback to a directory of a removed node
    1_568_829_396, // a shared volume that was found away from an anonymous one
    1_568_829_717, // a writer that had outlived the reinstallation of its node
    2_034_095_859, // a volume that the restored backup had planned on another node
    3_337_734_363, // a lost response to a join after a restore
    4_171_250_667, // a rollback to the directory that a volume had replaced before its first use
    400_227,       // a dropped volume that was listed as an anonymous one
    402_171,       // an anonymous volume that was taken up again while the quorum was lost
];

/// Runs the first seeds of a kind. Such a seed is another run whenever a workload learns something.
fn check_first(count: u64, kind: RunKind) {
    for seed in 1..=count {
        let ran = run_one(program(), seed, kind).unwrap();
        assert!(ran.ok, "seed {seed}: {}", ran.output);
    }
}

#[test]
fn mixed_workloads_hold_for_the_first_seeds() {
    check_first(8, RunKind::default());
}

#[test]
fn the_ledger_holds_for_the_first_seeds() {
    check_first(12, WorkloadKind::Ledger.into());
}

#[test]
fn failovers_do_no_harm_in_the_first_seeds() {
    check_first(22, WorkloadKind::Failover.into());
}

#[test]
fn the_reports_are_true_in_the_first_seeds() {
    check_first(20, WorkloadKind::Reports.into());
}

#[test]
fn clients_find_the_cluster_in_the_first_seeds() {
    check_first(21, WorkloadKind::Edge.into());
}

#[test]
fn each_commit_is_applied_once_in_the_first_seeds() {
    check_first(7, WorkloadKind::Repos.into());
}

#[test]
fn harmful_updates_are_undone_in_the_first_seeds() {
    check_first(7, WorkloadKind::Updates.into());
}

#[test]
fn a_safety_point_that_was_taken_is_logged_as_a_success() {
    let arguments = ["--updates", "--seed=1", "--log=jaco_engine::node::transfers=info"];
    let output = Command::new(program()).args(arguments).output().unwrap();
    let log = String::from_utf8_lossy(&output.stdout);

    let mut lines = log.lines().filter(|line| line.contains("safety_point"));
    assert!(lines.any(|line| line.contains("a transfer has succeeded")), "{log}");
}

fn program() -> &'static Path {
    Path::new(env!("CARGO_BIN_EXE_jaco-sim"))
}

fn with_sabotage(sabotage: Sabotage) -> RunKind {
    RunKind { sabotage: Some(sabotage), ..WorkloadKind::Services.into() }
}

/// Returns the result of a run: the violated invariant and the hash of all events.
fn verdict(output: &str) -> Vec<&str> {
    let ends = |line: &&str| line.starts_with("seed ") || line.starts_with("trace ");
    output.lines().filter(ends).collect()
}

/// Runs the seeds of the sabotage's kind of scenario until one reports a violation, and returns it with its output.
fn caught(sabotage: Sabotage, seeds: RangeInclusive<u64>) -> (u64, String) {
    let is_about_data = matches!(sabotage, Sabotage::IgnoredHazards | Sabotage::EmptiedVolumes);
    for seed in seeds.clone().filter(|seed| Scenario::is_about_data(*seed) == is_about_data) {
        let ran = run_one(program(), seed, with_sabotage(sabotage)).unwrap();
        if !ran.ok {
            return (seed, ran.output);
        }
    }
    panic!("no seed of {seeds:?} noticed {sabotage:?}");
}

/// Checks that the fault violates this invariant, that the seed repeats the violation exactly, and that it
/// succeeds without the fault. Another test does the last for the first seeds.
fn breaks(sabotage: Sabotage, seeds: RangeInclusive<u64>, promise: &str) {
    let (seed, output) = caught(sabotage, seeds);
    assert!(output.contains(&format!("BROKEN {promise}")), "{output}");
    let again = run_one(program(), seed, with_sabotage(sabotage)).unwrap();
    assert_eq!(verdict(&again.output), verdict(&output), "seed {seed} replays");
    if !FIRST_SEEDS.contains(&seed) {
        assert!(
            run_one(program(), seed, WorkloadKind::Services.into()).unwrap().ok,
            "seed {seed} holds without it"
        );
    }
}

#[test]
fn the_first_seeds_hold() {
    let plan = SeedPlan {
        program: program().to_owned(),
        first: *FIRST_SEEDS.start(),
        count: Some(FIRST_SEEDS.count() as u64),
        time: None,
        jobs: 1,
        keep_going: true,
        kind: WorkloadKind::Services.into(),
    };
    let summary = run_all(&plan, |_| ()).unwrap();
    assert_eq!(summary.ran, FIRST_SEEDS.count() as u64);
    assert!(summary.failed.is_empty(), "{:#?}", summary.failed);
}

#[test]
fn seeds_that_found_something_hold() {
    for seed in FOUND_SOMETHING.into_iter().chain(FOUND_DATA_BUGS) {
        let ran = run_one(program(), seed, WorkloadKind::Services.into()).unwrap();
        assert!(ran.ok, "{}", ran.output);
    }
}

#[test]
fn a_second_owner_is_noticed() {
    breaks(Sabotage::SecondOwner, 1..=20, "one owner per replica slot and generation");
}

#[test]
fn disks_that_forget_are_noticed() {
    breaks(Sabotage::ForgetfulDisks, 1..=20, "state equal on all nodes at equal index");
}

#[test]
fn a_write_that_never_was_is_noticed() {
    // Only the end of a run shows it, so this begins with a seed that has few hosts.
    breaks(Sabotage::InventedWrite, 5..=20, "acknowledged writes survive");
}

#[test]
fn a_second_database_on_a_volume_is_noticed() {
    breaks(Sabotage::IgnoredHazards, 1..=120, "never two unrelated writers on a volume");
}

#[test]
fn a_volume_that_was_emptied_is_noticed() {
    breaks(Sabotage::EmptiedVolumes, 1..=120, "no token changes unless a command said so");
}

#[test]
fn an_engine_that_does_not_kill_is_noticed() {
    // Few seeds disconnect the node with the singleton for longer than its lease. These begin shortly
    // before one that does.
    breaks(Sabotage::DeafEngine, 84..=200, "a fenced singleton never runs twice");
}
