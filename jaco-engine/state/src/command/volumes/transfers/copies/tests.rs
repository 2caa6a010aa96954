use std::sync::Arc;

use jaco_model::model::CopyRole::{Previous, Standing, Temporary};

use super::*;
use crate::{
    state::{BackupOperation, CloneDestination, FailoverOperation, RestoreOperation},
    testing::{
        rows::{NOW, SOURCE, VolumeRows, volume},
        world::name,
    },
};

#[test]
fn a_copy_is_dated_by_the_later_of_the_two_times_that_it_cannot_precede() {
    for (case, not_before, expected) in [
        ("a report of 0.1.2", None, 99_000),
        ("a report that waited for an election", Some(96_000), 96_000),
        ("a source that was restarted during the phase", Some(1_000), 89_000),
        ("a new leader whose clock is behind", Some(500_000), 99_000),
    ] {
        let taken_at = date_copy(Timestamp(100_000), Span::secs(1), not_before.map(Timestamp));
        assert_eq!(taken_at, Timestamp(expected), "{case}");
    }
}

#[test]
fn a_witness_removes_only_its_own_volumes_from_a_copy() {
    let mut rows = VolumeRows::new();
    rows.put_volume("data", |_| {});
    rows.put_volume("wal", |record| Arc::make_mut(&mut record.volume).node = NodeId(3));
    rows.put_copy("old", Previous, &["data", "wal"], Some(NOW));
    rows.edit_copy("old", |copy| {
        for VolumeRef { name, .. } in &copy.volumes {
            copy.lineages.0.insert(name.clone(), copy.lineages.of(name));
        }
    });

    let mut removal = RemoveCopy::new("old".into(), DeletionCause::Expired);
    removal.witness = Some(SOURCE);
    rows.change(|tx| removal.apply(tx)).unwrap();
    assert_eq!(rows.copy("old").volumes, [volume("wal")]);
    assert!(rows.copy("old").lineages.0.keys().eq([&volume("wal").name]));
    let audited = &rows.state.audit_after(0).last().unwrap().payload;
    assert_eq!([&audited["volume"], &audited["reason"]], ["shop/data", "expired"]);
}

#[test]
fn a_copy_cannot_be_removed_while_a_transfer_reads_or_writes_it() {
    for (id, phase, is_refused) in [
        ("written", TransferPhase::Copying, true),
        ("read", TransferPhase::Copying, true),
        ("other", TransferPhase::Copying, false),
        ("written", TransferPhase::Done, false),
    ] {
        let mut rows = VolumeRows::new();
        rows.put_copy(id, Previous, &["data"], Some(NOW));
        let clone = TransferOperation::Clone {
            source_copy: Some("read".into()),
            destination: CloneDestination::Volume(volume("clone")),
        };
        rows.put_transfer(clone, "written", |transfer| transfer.phase = phase);

        let removal = RemoveCopy::new(id.into(), DeletionCause::Requested);
        assert_eq!(rows.change(|tx| removal.apply(tx)).is_err(), is_refused, "{id} {phase}");
    }
}

#[test]
fn a_superseded_copy_is_deleted_only_if_nothing_in_it_is_needed() {
    for (keys, is_complete, is_read, expected) in [
        (&["data"][..], true, false, "deleted"),
        (&["data"], true, true, "previous for 0 days"),
        (&["data", "wal"], true, false, "previous for 0 days"),
        (&["data", "wal"], false, false, "deleted"),
        (&["data", "lost"], true, false, "previous"),
    ] {
        let mut rows = VolumeRows::with_failover();
        rows.put_volume("wal", |_| {});
        rows.put_copy("older", Standing, keys, None);
        rows.edit_copy("older", |copy| copy.taken_at = is_complete.then_some(NOW));
        if is_read {
            let backup = TransferOperation::Backup(BackupOperation::default());
            rows.put_transfer(backup, "older", |transfer| {
                transfer.phase = TransferPhase::Archiving
            });
        }

        let [older, newer] = ["older", "standing"].map(|id| rows.copy(id).clone());
        rows.change(|tx| supersede(tx, older, &newer));
        assert_eq!(rows.describe_copy("older"), expected, "{keys:?} {is_complete} {is_read}");
    }
}

#[test]
fn a_failed_transfer_deletes_only_a_temporary_copy() {
    let update = TransferOperation::StandingCopy { is_final: false };
    for (operation, role, phase, expected) in [
        (TransferOperation::Move, Temporary, TransferPhase::Copying, "deleted"),
        (TransferOperation::Move, Standing, TransferPhase::Copying, "standing"),
        (TransferOperation::Move, Standing, TransferPhase::Installing, "forgotten"),
        (update, Standing, TransferPhase::Copying, "standing"),
    ] {
        let mut rows = VolumeRows::new();
        rows.put_copy("own", role, &["data"], None);
        let transfer = rows.put_transfer(operation, "own", |transfer| {
            transfer.phase = phase;
            transfer.reason = Some("broken".to_owned());
        });

        rows.change(|tx| abandon(tx, &transfer));
        assert_eq!(rows.describe_copy("own"), expected, "{role} {phase}");
        let has_error = rows.state.copies().any(|copy| copy.error.is_some());
        assert_eq!(has_error, transfer.operation.is_standing_copy());
    }
}

#[test]
fn replaced_data_never_expires_if_it_may_have_the_last_writes() {
    let restore = |has_lost_source| {
        TransferOperation::Restore(RestoreOperation { has_lost_source, ..Default::default() })
    };
    for (operation, expected, reason) in [
        (restore(false), "previous for 7 days", None),
        (restore(true), "diverged", Some("a was down during a restore")),
        (TransferOperation::Failover(FailoverOperation::default()), "diverged", None),
    ] {
        let mut rows = VolumeRows::new();
        let transfer = rows.put_transfer(operation, "new", |_| {});
        let record = VolumeRecord::new(&volume("data").name, SOURCE, &name("shop"), false);

        rows.change(|tx| keep_previous(tx, &transfer, &name("a"), &[(volume("data"), record)]));
        assert_eq!(rows.describe_copy(&transfer.id), expected);
        assert_eq!(rows.copy(&transfer.id).reason.as_deref(), reason);
    }
}
