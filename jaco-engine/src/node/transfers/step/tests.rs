use jaco_model::model::TransferKind::{self, *};
use jaco_state::state::RestoreOperation;

use super::{
    TransferPhase::*,
    TransferRole::{Both, Source, Target},
    *,
};
use crate::node::transfers::test_rows::{row, volume};

const KINDS: [TransferKind; 10] =
    [Move, Copy, Export, Clone, Import, Backup, Dump, Restore, Failover, SafetyPoint];

/// The steps of the source and the target in each phase that a kind reaches. `watch` is a wait that
/// fails the transfer if the other node is down; `wait` lasts.
#[rustfmt::skip]
const TABLE: &[(TransferKind, TransferPhase, &str, &str)] = &[
    (Move,     Queued,     "begin",      "wait"),
    (Move,     Copying,    "send",       "wait"),
    (Move,     Stopped,    "resume",     "wait"),
    (Move,     Installing, "wait 30s",   "install"),
    (Move,     Retiring,   "retire",     "wait"),

    (Copy,     Queued,     "begin",      "watch"),
    (Copy,     Copying,    "send",       "watch"),
    (Copy,     Stopped,    "resume",     "watch"),

    (Export,   Queued,     "begin",      "watch"),
    (Export,   Copying,    "send",       "watch"),
    (Export,   Stopped,    "resume",     "watch"),

    (Clone,    Queued,     "begin",      "watch"),
    (Clone,    Copying,    "send",       "watch"),
    (Clone,    Stopped,    "resume",     "watch"),
    (Clone,    Ready,      "watch",      "check disk"),
    (Clone,    Installing, "wait",       "install"),

    (Import,   Queued,     "begin",      "watch"),
    (Import,   Copying,    "wait 10s",   "watch"),
    (Import,   Ready,      "watch",      "check disk"),
    (Import,   Installing, "wait",       "install"),

    (Backup,   Queued,     "begin",      "watch"),
    (Backup,   Copying,    "send",       "watch"),
    (Backup,   Stopped,    "resume",     "watch"),
    (Backup,   Archiving,  "watch",      "archive files"),

    (Dump,     Queued,     "begin",      "watch"),
    (Dump,     Archiving,  "watch",      "archive dump"),

    (Restore,  Queued,     "watch",      "begin"),
    (Restore,  Copying,    "watch",      "extract"),
    (Restore,  Ready,      "watch",      "check disk"),
    (Restore,  Stopped,    "await stop", "wait, or go on alone"),
    (Restore,  Installing, "wait",       "install"),
    (Restore,  Retiring,   "retire",     "wait"),

    (Failover, Queued,     "watch",      "check copy"),
    (Failover, Installing, "wait",       "install"),
    (Failover, Retiring,   "retire",     "wait"),

    (SafetyPoint, Queued,  "check space", "watch"),
    (SafetyPoint, Copying, "send",        "watch"),
    (SafetyPoint, Stopped, "resume",      "watch"),
];

fn row_in(kind: TransferKind, phase: TransferPhase) -> Transfer {
    let mut row = row(kind);
    row.phase = phase;
    row
}

fn decide(row: &Transfer, role: TransferRole) -> TransferStep {
    next(row, role, &TransferFacts::default()).unwrap()
}

/// Names the step of a node as the table does.
fn name_step(row: &Transfer, role: TransferRole) -> String {
    let step = decide(row, role);
    let peer_down = TransferFacts { is_peer_down: true, ..TransferFacts::default() };
    let alone = next(row, role, &peer_down).unwrap();

    if alone != step {
        assert_eq!(step, TransferStep::Wait(None), "only a waiting node minds a lost peer");
        if alone == TransferStep::Report(TransferEvent::Halted) {
            return "wait, or go on alone".to_owned();
        }
        let peer = if role == Source { "b" } else { "a" };
        assert_eq!(alone, report_failure(format!("{peer} is down")));
        return "watch".to_owned();
    }

    let name = match step {
        TransferStep::Wait(Some(limit)) => return format!("wait {limit:?}"),
        TransferStep::Wait(None) => "wait",
        TransferStep::Report(TransferEvent::Begin) => "begin",
        TransferStep::Report(TransferEvent::Resume) => "resume",
        TransferStep::CheckCopy => "check copy",
        TransferStep::CheckSpace => "check space",
        TransferStep::CheckDisk => "check disk",
        TransferStep::Send(_) => "send",
        TransferStep::Extract(_) => "extract",
        TransferStep::Archive(BackupContent::Files) => "archive files",
        TransferStep::Archive(BackupContent::Dump) => "archive dump",
        TransferStep::AwaitStop => "await stop",
        TransferStep::Install(_) => "install",
        TransferStep::Retire => "retire",
        other => return format!("{other:?}"),
    };
    name.to_owned()
}

#[test]
fn each_kind_phase_and_role_has_its_step() {
    for &(kind, phase, source, target) in TABLE {
        let row = row_in(kind, phase);
        assert_eq!(name_step(&row, Source), source, "source of {kind} in {phase}");
        assert_eq!(name_step(&row, Target), target, "target of {kind} in {phase}");
    }
}

#[test]
fn the_table_has_every_kind() {
    // The error of the parser lists all names.
    let error = "".parse::<TransferKind>().unwrap_err();
    assert!(error.ends_with(&format!(" of {}", KINDS.map(TransferKind::as_str).join(", "))));

    for kind in KINDS {
        assert!(TABLE.iter().any(|line| line.0 == kind), "{kind}");
    }
}

#[test]
fn a_node_with_both_roles_takes_the_step_of_the_active_one() {
    for &(kind, phase, source, target) in TABLE {
        let is_target_active = !target.starts_with("wait") && target != "watch";
        let expected = if is_target_active { target } else { source };
        assert_eq!(name_step(&row_in(kind, phase), Both), expected, "{kind} in {phase}");
    }
}

#[test]
fn an_ended_transfer_has_no_step() {
    for kind in KINDS {
        for phase in [Done, Failed] {
            for role in [Source, Target, Both] {
                assert_eq!(name_step(&row_in(kind, phase), role), "wait", "{kind} in {phase}");
            }
        }
    }
}

#[test]
fn an_obstacle_delays_the_beginning_and_the_stop_of_services() {
    let obstacle = "waiting for shop.job.1 to end".to_owned();
    let facts = TransferFacts { obstacle: Some(obstacle.clone()), ..TransferFacts::default() };

    for &(kind, phase, ..) in TABLE.iter().filter(|line| matches!(line.1, Queued | Ready)) {
        let step = next(&row_in(kind, phase), Both, &facts);
        assert_eq!(step, Ok(TransferStep::WaitFor(obstacle.clone())), "{kind} in {phase}");
    }
}

#[test]
fn waits_with_a_time_limit_end_in_a_failure() {
    let wait = |seconds| TransferStep::Wait(Some(Duration::from_secs(seconds)));
    let fail = |reason: &str| report_failure(reason.to_owned());
    let cases = [
        (Move, Installing, 29, false, wait(1)),
        (Move, Installing, 30, false, fail("b has not taken over in time")),
        (Restore, Installing, 3600, false, TransferStep::Wait(None)),
        (Import, Copying, 9, false, wait(1)),
        (Import, Copying, 10, false, fail("the upload was interrupted")),
        (Import, Copying, 3600, true, wait(10)),
    ];

    for (kind, phase, seconds, is_receiving, expected) in cases {
        let time_in_phase = Duration::from_secs(seconds);
        let facts = TransferFacts { time_in_phase, is_receiving, ..TransferFacts::default() };
        assert_eq!(next(&row_in(kind, phase), Source, &facts), Ok(expected), "{kind} {seconds}");
    }
}

#[test]
fn the_last_pass_follows_the_origin_and_the_consistency() {
    use CopyConsistency::{Live, Pause, Stop};
    let cases = [
        (Move, Stop, None, LastPass::StoppedUntilSwitch),
        (Copy, Stop, None, LastPass::Stopped),
        (Backup, Pause, None, LastPass::Paused),
        (Export, Live, None, LastPass::Live),
        (Clone, Stop, None, LastPass::Stopped),
        (Clone, Stop, Some("c1"), LastPass::WithoutWriters),
    ];

    for (kind, consistency, source_copy, last_pass) in cases {
        let mut row = row_in(kind, Copying);
        row.consistency = consistency;
        if let TransferOperation::Clone { source_copy: read, .. } = &mut row.operation {
            *read = source_copy.map(Into::into);
        }

        let TransferStep::Send(plan) = decide(&row, Source) else { panic!("{kind} sends nothing") };
        assert_eq!(plan.last_pass, last_pass, "{kind}");
        assert_eq!(plan.needs_recovery_key, kind == Backup);
    }
}

#[test]
fn services_are_stopped_three_times_at_most() {
    let mut row = row_in(Move, Copying);
    row.step = 5;
    assert!(matches!(decide(&row, Source), TransferStep::Send(_)));

    row.step = 7;
    let step = next(&row, Source, &TransferFacts::default());
    assert!(matches!(step, Err(TransferError::Fail(_))), "{step:?}");
}

#[test]
fn an_installation_keeps_the_data_that_it_replaces() {
    let cases = [
        (Move, "data", false),
        (Clone, "clone", true),
        (Import, "data", true),
        (Restore, "data", true),
        (Failover, "data", true),
    ];

    for (kind, key, replaces_data) in cases {
        let installed = InstalledVolume {
            root: "jaco_shop_data".to_owned(),
            volume: volume(key),
            keeps_previous: replaces_data,
        };
        let plan = InstallPlan {
            created: Vec::new(),
            volumes: vec![installed],
            awaits_stop: replaces_data,
        };
        assert_eq!(decide(&row_in(kind, Installing), Target), TransferStep::Install(plan));
    }
}

#[test]
fn a_move_sets_aside_a_sent_file_that_the_target_has() {
    let mut row = row_in(Move, Installing);
    row.volumes[0].name = format!("{FILE_VOLUME_PREFIX}users").into();

    let TransferStep::Install(plan) = decide(&row, Target) else { panic!("nothing is installed") };
    assert!(plan.volumes[0].keeps_previous);
}

#[test]
fn a_malformed_row_fails_before_it_begins() {
    let mut row = row(Restore);
    row.operation = TransferOperation::Restore(RestoreOperation::default());

    let step = next(&row, Target, &TransferFacts::default());
    assert_eq!(step, Err(TransferError::fail("the restore has no backup")));
}
