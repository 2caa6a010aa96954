//! Tests the table of the phases of transfers.

use jaco_model::{
    error::ErrorCode,
    model::{
        CopyConsistency, CopyRole, NodeCondition, Span, StopCause,
        TransferKind::{self, *},
        TransferPhase::{self, *},
        VolumeCopy, VolumeRef, VolumeTransfer,
    },
};

use super::refused;
use crate::{
    command::{
        AdvanceTransfer, Command, Outcome, RecordVolumes, ReportStandby, StandbyReport,
        StartTransfer, TransferEvent,
    },
    state::Transfer,
    testing::world::{World, name, stateful},
};

const DATA: &str = "shop_data";

/// The events by which each kind succeeds, each with the phase to which it leads.
#[rustfmt::skip]
const PATHS: &[(TransferKind, &[(&str, TransferPhase)])] = &[
    (Move, &[("begin", Copying), ("stop", Stopped), ("resume", Copying), ("stop", Stopped),
             ("copied", Installing), ("installed", Retiring), ("retired", Done)]),
    (Copy, &[("begin", Copying), ("stop", Stopped), ("resume", Copying), ("copied", Done)]),
    (Export, &[("begin", Copying), ("copied", Done)]),
    (Clone, &[("begin", Copying), ("copied", Ready), ("stop", Installing), ("installed", Done)]),
    (Import, &[("begin", Copying), ("copied", Ready), ("stop", Installing), ("installed", Done)]),
    (Backup, &[("begin", Copying), ("copied", Archiving), ("archived", Done)]),
    (Dump, &[("begin", Archiving), ("archived", Done)]),
    (Restore, &[("begin", Copying), ("extracted", Ready), ("stop", Stopped), ("halted", Installing),
                ("installed", Retiring), ("retired", Done)]),
    (Failover, &[("begin", Installing), ("installed", Retiring), ("retired", Done)]),
];

/// The events that a node may report in a phase.
fn list_accepted(kind: TransferKind, phase: TransferPhase) -> &'static [&'static str] {
    match phase {
        Queued => &["begin", "fail"],
        Copying if kind == Move => &["stop", "extracted", "fail"],
        Copying => &["stop", "copied", "extracted", "fail"],
        Stopped if kind == Move => &["resume", "copied", "halted", "fail"],
        Stopped => &["resume", "halted", "fail"],
        Archiving => &["archived", "fail"],
        Ready => &["stop", "fail"],
        Installing => &["installed", "fail"],
        Retiring => &["retired", "diverged", "unreadable"],
        _ => &[],
    }
}

fn list_events() -> Vec<(&'static str, TransferEvent)> {
    vec![
        ("begin", TransferEvent::Begin),
        ("stop", TransferEvent::Stop),
        ("resume", TransferEvent::Resume),
        (
            "copied",
            TransferEvent::Copied { age: Span(0), not_before: None, pause: Span(0), bytes: 1 },
        ),
        ("archived", TransferEvent::Archived { backup: Box::default(), warning: None }),
        ("extracted", TransferEvent::Extracted(None)),
        ("halted", TransferEvent::Halted),
        ("installed", TransferEvent::Installed),
        ("retired", TransferEvent::Retired),
        ("diverged", TransferEvent::Diverged { age: Span(0) }),
        ("unreadable", TransferEvent::Unreadable),
        ("fail", TransferEvent::Fail("broken".to_owned())),
    ]
}

fn event(wanted: &str) -> TransferEvent {
    list_events().into_iter().find(|(name, _)| *name == wanted).expect("a known event").1
}

/// A cluster whose service `shop/db` runs on `a`, and a transfer of its volume.
#[derive(Debug, Clone)]
struct TransferFixture {
    world: World,
    id: String,
}

impl TransferFixture {
    fn new(kind: TransferKind) -> Self {
        let mut world = World::new(&["a", "b"]);
        world.deploy("shop", &[("db", stateful(1, DATA), "db:1")]);
        world.settle(&[]);

        // The node reports that the volume exists.
        let node = world.state().node_named(&name("a")).expect("the node").id;
        let confirmed = [(DATA.into(), false)].into();
        let found = RecordVolumes { node, found: Vec::new(), confirmed, is_inventory: false };
        world.command(Command::RecordVolumes(found));

        let mut fixture = Self { world, id: String::new() };
        if kind == Failover {
            assert_eq!(fixture.start(Copy, "standing"), Outcome::Done);
            fixture.pass(&["begin", "copied"]);
            fixture.world.node_condition("a", NodeCondition::Down);
            fixture.world.pass_time(Span::secs(60));
        }
        assert_eq!(fixture.start(kind, "first"), Outcome::Done);
        fixture
    }

    /// Proposes a transfer, which becomes the one that the fixture follows.
    fn start(&mut self, kind: TransferKind, seed: &str) -> Outcome {
        let state = self.world.state();
        let volume =
            state.volume_ref(state.live_volume(&DATA.into(), &name("a")).expect("the volume"));
        let to = if matches!(kind, Export | Import) { "a" } else { "b" };
        let mut transfer =
            VolumeTransfer::new(seed, kind, vec![volume.clone()], name("a"), name(to));

        transfer.consistency = CopyConsistency::Pause;
        match kind {
            Import => transfer.destination = Some(volume),
            Clone => {
                let id = "drill/data".to_owned();
                let destination =
                    VolumeRef { id: id.into(), name: "drill".into(), deployment: name("drill") };
                transfer.destination = Some(destination);
            }
            Failover => transfer.copy = self.list_copies()[0].id.clone(),
            _ => {}
        }
        let transfer = Transfer::try_from(transfer).expect("its fields fit its kind");
        self.id = transfer.id.clone();
        self.world.command(Command::StartTransfer(Box::new(StartTransfer(transfer))))
    }

    fn row(&self) -> &Transfer {
        self.world.state().transfer(&self.id).expect("the transfer has a row")
    }

    /// Returns the phase. Only the update of a standing copy loses its row when it ends.
    fn phase(&self) -> Option<TransferPhase> {
        self.world.state().transfer(&self.id).map(|row| row.phase)
    }

    fn submit(&mut self, step: Option<u32>, event: TransferEvent) -> Outcome {
        let advance = AdvanceTransfer { id: self.id.clone(), step, event };
        self.world.command(Command::AdvanceTransfer(advance))
    }

    fn report(&mut self, event: TransferEvent) -> Outcome {
        self.submit(Some(self.row().step), event)
    }

    fn pass(&mut self, events: &[&str]) {
        for name in events {
            assert_eq!(self.report(event(name)), Outcome::Done, "{name}");
        }
    }

    fn list_copies(&self) -> Vec<&VolumeCopy> {
        self.world.state().copies().collect()
    }

    /// Returns the node of the service's replica, and whether a transfer holds it.
    fn locate_replica(&self) -> (String, bool) {
        let state = self.world.state();
        let replica = state.replica(&name("shop.db.1")).expect("the replica");
        (state.node_name(replica.node).to_string(), state.holding_transfer(replica).is_some())
    }
}

/// Lists each kind in each phase of its path, before the event that continues the path.
fn list_open_transfers() -> Vec<(TransferFixture, &'static str)> {
    let mut open = Vec::new();
    for &(kind, path) in PATHS {
        let mut fixture = TransferFixture::new(kind);
        for &(event, _) in path {
            open.push((fixture.clone(), event));
            fixture.pass(&[event]);
        }
    }
    open
}

#[test]
fn each_kind_passes_through_its_phases() {
    for &(kind, path) in PATHS {
        let mut fixture = TransferFixture::new(kind);
        assert_eq!(fixture.phase(), Some(Queued));

        for &(event, phase) in path {
            fixture.pass(&[event]);
            let expected = if kind == Copy && phase == Done { None } else { Some(phase) };
            assert_eq!(fixture.phase(), expected, "{kind} after {event}");
        }

        let node = if matches!(kind, Move | Restore | Failover) { "b" } else { "a" };
        assert_eq!(fixture.locate_replica(), (node.to_owned(), false), "{kind}");
    }
}

#[test]
fn each_phase_accepts_only_its_events() {
    for (fixture, _) in list_open_transfers() {
        let row = fixture.row();

        let mut accepted = Vec::new();
        for (name, event) in list_events() {
            match fixture.clone().report(event) {
                Outcome::Done => accepted.push(name),
                other => assert_eq!(refused(&other), ErrorCode::Conflict, "{name}"),
            }
        }
        assert_eq!(
            accepted,
            list_accepted(row.kind(), row.phase),
            "{} in {}",
            row.kind(),
            row.phase
        );
    }
}

#[test]
fn a_report_about_another_step_changes_nothing() {
    for (mut fixture, next) in list_open_transfers() {
        let before = fixture.row().clone();
        for name in [next, "fail"] {
            let outcome = fixture.submit(Some(before.step.wrapping_sub(1)), event(name));
            assert_eq!(refused(&outcome), ErrorCode::Conflict);
        }
        assert_eq!(*fixture.row(), before);
    }
}

#[test]
fn a_transfer_can_be_cancelled_until_its_target_may_have_replaced_data() {
    for (mut fixture, _) in list_open_transfers() {
        let kind = fixture.row().kind();
        let phase = fixture.row().phase;
        let is_too_late = phase == Retiring || (phase == Installing && kind != Move);

        let outcome = fixture.submit(None, event("fail"));
        if is_too_late {
            assert_eq!(refused(&outcome), ErrorCode::Conflict, "{kind} in {phase}");
            continue;
        }

        let expected = if kind == Copy { None } else { Some(Failed) };
        assert_eq!(fixture.phase(), expected, "{kind} in {phase}");
        assert_eq!(fixture.locate_replica(), ("a".to_owned(), false), "{kind} in {phase}");
        assert!(fixture.list_copies().iter().all(|copy| copy.role == CopyRole::Standing));
    }
}

#[test]
fn replicas_are_held_from_the_stop_until_the_switch() {
    for (fixture, _) in list_open_transfers() {
        let kind = fixture.row().kind();
        let phase = fixture.row().phase;
        // The destination of the clone has no services.
        let expected = matches!(phase, Stopped | Installing) && kind != Clone;

        let (_, is_held) = fixture.locate_replica();
        assert_eq!(is_held, expected, "{kind} in {phase}");
    }
}

#[test]
fn only_the_data_that_a_failover_leaves_behind_never_expires() {
    for &(kind, path) in PATHS.iter().filter(|(kind, _)| matches!(kind, Move | Restore | Failover))
    {
        let mut fixture = TransferFixture::new(kind);
        for (event, _) in path {
            fixture.pass(&[event]);
        }

        let [copy] = fixture.list_copies()[..] else { panic!("{kind} leaves other copies") };
        let role = if kind == Failover { CopyRole::Diverged } else { CopyRole::Previous };
        assert_eq!((copy.node.as_str(), copy.role), ("a", role), "{kind}");
        assert_eq!(copy.expires_at.is_none(), kind == Failover, "{kind}");
    }
}

#[test]
fn a_failover_corrects_its_loss_only_for_writes_after_the_assumed_stop() {
    // The source has been down for a minute, and should have stopped after five seconds.
    for (age, expected) in [
        (Span::secs(3600), "up to 6s of writes on a are lost"),
        (Span::secs(55), "up to 6s of writes on a are lost"),
        (Span::secs(20), "up to 41s of writes on a are lost, because it kept running there"),
    ] {
        let mut fixture = TransferFixture::new(Failover);
        fixture.pass(&["begin", "installed"]);
        let announced = fixture.row().reason.clone().expect("the loss");

        assert_eq!(fixture.report(TransferEvent::Diverged { age }), Outcome::Done);
        let reason = fixture.row().reason.clone().expect("the loss");
        assert!(reason.contains(expected), "{age}: {reason}");
        assert_eq!(reason != announced, expected.contains("because"), "{age}: {reason}");
        assert_eq!(fixture.row().operation.assumed_loss().is_none(), reason == announced, "{age}");
        assert_eq!(fixture.list_copies()[0].role, CopyRole::Diverged);
    }
}

#[test]
fn a_transfer_queues_behind_another_one_unless_that_is_a_move() {
    let mut fixture = TransferFixture::new(Backup);
    fixture.pass(&["begin"]);
    assert_eq!(fixture.start(Export, "second"), Outcome::Done);
    assert_eq!(refused(&fixture.report(event("begin"))), ErrorCode::Conflict);

    let mut fixture = TransferFixture::new(Move);
    assert_eq!(refused(&fixture.start(Export, "second")), ErrorCode::Conflict);
}

#[test]
fn a_failover_is_given_up_if_its_source_has_returned() {
    let mut fixture = TransferFixture::new(Failover);
    fixture.world.node_condition("a", NodeCondition::Ready);

    assert_eq!(refused(&fixture.report(event("begin"))), ErrorCode::TransferFailed);
}

#[test]
fn a_standing_copy_is_updated_beside_a_dump_and_an_export_but_not_a_restore() {
    for (kind, may_begin) in [(Dump, true), (Export, true), (Clone, true), (Restore, false)] {
        let mut fixture = TransferFixture::new(kind);
        fixture.pass(&["begin"]);

        assert_eq!(fixture.start(Copy, "update"), Outcome::Done);
        assert_eq!(fixture.report(event("begin")) == Outcome::Done, may_begin, "{kind}");
    }
}

#[test]
fn a_copy_that_a_backup_reads_gets_a_successor_and_stays_until_the_backup_has_ended() {
    let mut fixture = TransferFixture::new(Copy);
    fixture.pass(&["begin", "copied"]);
    let read = fixture.list_copies()[0].id.clone();
    assert_eq!(fixture.start(Backup, "backup"), Outcome::Done);
    fixture.pass(&["begin", "copied"]);

    assert_eq!(fixture.start(Copy, "update"), Outcome::Done);
    fixture.pass(&["begin", "copied"]);

    let state = fixture.world.state();
    let (old, new): (Vec<_>, Vec<_>) = state.copies().partition(|copy| copy.id == read);
    assert_eq!((old[0].role, new[0].role), (CopyRole::Previous, CopyRole::Standing));
    assert!(old[0].expires_at.is_some() && state.is_copy_in_use(old[0]));
}

#[test]
fn only_an_update_that_began_after_the_stop_of_the_writers_completes_a_copy() {
    let mut fixture = TransferFixture::new(Copy);
    let report = |fixture: &mut TransferFixture, report| {
        let copy = fixture.list_copies()[0].id.clone();
        let command = Command::ReportStandby(ReportStandby { copy, node: name("a"), report });
        assert_eq!(fixture.world.command(command), Outcome::Done);
    };
    let is_complete =
        |fixture: &TransferFixture| fixture.list_copies()[0].standby.writers.is_copied();

    fixture.pass(&["begin"]);
    report(&mut fixture, StandbyReport::Stopping(StopCause::Idle));
    report(&mut fixture, StandbyReport::Stopped);
    fixture.pass(&["copied"]);
    assert!(!is_complete(&fixture));

    fixture.start(Copy, "final");
    fixture.pass(&["begin", "copied"]);
    assert!(is_complete(&fixture));

    fixture.start(Copy, "abandoned");
    fixture.pass(&["begin"]);
    report(&mut fixture, StandbyReport::Released);
    assert_eq!((is_complete(&fixture), fixture.phase()), (false, None));
}
