use jaco_model::model::CopyRole;

use super::*;
use crate::testing::{
    rows::{NOW, SOON, VolumeRows, volume},
    world::name,
};

/// Adds a copy whose id is the revision, and returns a safety point that consists of it.
fn take_point(rows: &mut VolumeRows, revision: u64) -> StoredSafetyPoint {
    let copy = revision.to_string();
    rows.put_copy(&copy, CopyRole::Previous, &["data"], Some(SOON));
    let parts =
        vec![SafetyPointPart { copy: copy.into(), node: name("b"), volumes: vec![volume("data")] }];
    StoredSafetyPoint { revision, parts, is_implied: true, ..StoredSafetyPoint::default() }
}

fn list_revisions(rows: &VolumeRows) -> Vec<u64> {
    rows.state.list_saved_revisions(&name("shop")).collect()
}

#[test]
fn a_point_ends_with_its_copy_or_as_the_fourth_that_is_implied() {
    let shop = name("shop");
    let mut rows = VolumeRows::with_failover();
    let mut points = Vec::from_iter((1..=5).map(|revision| take_point(&mut rows, revision)));
    points[0].is_implied = false;
    rows.change(|tx| tx.edit_updates(&shop, |record| record.points = points));

    let copies = ["1", "2", "3"].map(|id| rows.copy(id).clone());
    let extended = copies.map(|copy| rows.change(|tx| extend_if_recent(tx, &copy)));
    assert_eq!(extended, [false, false, true]);
    let tomorrow = NOW.after(IMPLIED_LIFETIME);
    assert_eq!(["1", "2", "3"].map(|id| rows.copy(id).expires_at.unwrap()), [SOON, SOON, tomorrow]);

    for id in ["2", "4"] {
        rows.change(|tx| tx.discard_copy(&id.into(), DeletionCause::Requested));
    }
    rows.change(|tx| forget_expired(tx, &shop));
    assert_eq!(list_revisions(&rows), [1, 3, 5]);
}

#[test]
fn a_pending_point_starts_over_without_disturbing_other_transfers() {
    let shop = name("shop");
    let mut rows = VolumeRows::with_failover();
    let pending = PendingSafetyPoint { point: take_point(&mut rows, 7), ..Default::default() };
    rows.change(|tx| tx.edit_updates(&shop, |record| record.pending = Some(pending)));
    let transfers =
        ["7", "other"].map(|copy| rows.put_transfer(TransferOperation::Export, copy, |_| {}));

    rows.change(|tx| discard_copies(tx, &shop));
    assert_eq!(rows.describe_copy("7"), "deleted");
    assert_eq!(
        transfers.map(|transfer| rows.state.transfer(&transfer.id).unwrap().has_ended()),
        [true, false]
    );
    let point = &rows.state.updates(&shop).pending.as_ref().unwrap().point;
    assert_eq!((point.revision, point.parts.len()), (7, 0));
}
