use std::num::NonZeroU32;

use jaco_model::model::{
    CopyConsistency,
    TransferKind::{Backup, Clone, Copy, Dump, Export, Failover, Import, Move, Restore},
    VolumeBackup,
};

use super::*;
use crate::testing::{
    rows::{NOW, SOON, volume},
    world::name,
};

type Edit = fn(&mut VolumeTransfer);

fn build_flat(kind: TransferKind, edit: Edit) -> VolumeTransfer {
    let mut flat = VolumeTransfer::new("seed", kind, vec![volume("data")], name("a"), name("b"));
    edit(&mut flat);
    flat
}

/// The combinations of fields that 0.1.2 and 0.1.3 write.
const RELEASED: &[(&str, TransferKind, Edit)] = &[
    ("a move", Move, |_| {}),
    ("the last update of a copy", Copy, |flat| flat.is_final = true),
    ("a safety point", TransferKind::SafetyPoint, |_| {}),
    ("an export of a group", Export, |flat| flat.volumes.push(volume("wal"))),
    ("a clone of a copy into its own volume", Clone, |flat| {
        flat.source_copy = Some("old".into());
        flat.consistency = CopyConsistency::Live;
        flat.destination = Some(volume("data"));
    }),
    ("a rollback with data, which lists its only destination twice", Clone, |flat| {
        flat.source_copy = Some("old".into());
        flat.destination = Some(volume("data"));
        flat.destinations = vec![volume("data")];
    }),
    ("a clone of a group", Clone, |flat| {
        flat.volumes.push(volume("wal"));
        flat.destination = Some(volume("data2"));
        flat.destinations = vec![volume("data2"), volume("wal2")];
    }),
    ("an import", Import, |flat| {
        flat.destination = Some(volume("data"));
        flat.strip_components = NonZeroU32::new(2);
    }),
    ("a finished backup", Backup, |flat| {
        flat.archived = vec![volume("data").name.into()];
        flat.is_manual = true;
        flat.backup = Some(Box::default());
    }),
    ("a dump, which has a consistency", Dump, |flat| {
        flat.consistency = CopyConsistency::Pause;
        flat.backup = Some(Box::default());
    }),
    ("the restore of an application", Restore, |flat| {
        flat.backup = Some(Box::default());
        flat.further_backups = vec![VolumeBackup::default()];
        flat.emptied = vec![volume("data")];
        flat.is_partial = true;
        flat.holds_clients = true;
        flat.has_lost_source = true;
    }),
    ("a restore without a backup", Restore, |flat| flat.emptied = vec![volume("data")]),
    ("the restore of a copy", Restore, |flat| {
        flat.source_copy = Some(flat.copy.clone());
        flat.consistency = CopyConsistency::Pause;
        flat.has_lost_source = true;
    }),
    ("a failover", Failover, |flat| {
        flat.emptied = vec![volume("data")];
        flat.has_lost_source = true;
        flat.has_vanished_source = true;
        flat.assumed_loss = Some(NOW..SOON);
    }),
];

#[test]
fn what_a_release_has_written_is_written_again_unchanged() {
    for &(case, kind, edit) in RELEASED {
        let flat = build_flat(kind, edit);
        let message = pb::VolumeTransfer::from(flat.clone());

        let transfer = Transfer::try_from(message.clone()).expect(case);

        assert_eq!(pb::VolumeTransfer::from(transfer.clone()), message, "{case}");
        let json = serde_json::to_string(&transfer).unwrap();
        assert_eq!(json, serde_json::to_string(&flat).unwrap(), "{case}");
    }
}

#[test]
fn both_forms_derive_the_same_ids() {
    let volumes = vec![volume("data")];
    let transfer = Transfer::new("seed", TransferOperation::Move, volumes, name("a"), name("b"));
    assert_eq!(VolumeTransfer::from(transfer), build_flat(Move, |_| {}));
}

#[test]
fn the_warnings_for_a_caller_are_not_part_of_a_transfer() {
    let warned = build_flat(Move, |flat| flat.warnings.push("b has the backups".to_owned()));
    assert_eq!(Transfer::try_from(warned), Transfer::try_from(build_flat(Move, |_| {})));
}

#[test]
fn fields_that_do_not_fit_the_kind_are_refused() {
    let cases: [(TransferKind, Edit, &str); 7] = [
        (Clone, |_| {}, "destination"),
        (
            Clone,
            |flat| {
                flat.destination = Some(volume("clone"));
                flat.volumes.push(volume("wal"));
            },
            "destinations",
        ),
        (Import, |_| {}, "kind"),
        (Import, |flat| flat.volumes.clear(), "volumes"),
        (Move, |flat| flat.is_final = true, "kind"),
        (Export, |flat| flat.emptied.push(volume("data")), "kind"),
        (Restore, |flat| flat.source_copy = Some("another".into()), "kind"),
    ];

    for (kind, edit, field) in cases {
        let error = Transfer::try_from(build_flat(kind, edit)).unwrap_err();
        assert_eq!(error.field, field, "{kind}: {error}");
    }
}
