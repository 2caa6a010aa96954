use std::sync::Arc;

use jaco_model::model::{
    CopyRole::{Diverged, Previous, Standing, Trash},
    Lineage,
};

use super::*;
use crate::testing::rows::{SOON, SOURCE, VolumeRows, volume};

/// Gives `shop/data` a standing, a previous and a diverged copy, and describes them after a change.
fn follow_copies(mut rows: VolumeRows, change: impl FnOnce(&mut Transaction<'_>)) -> [String; 3] {
    rows.put_copy("standing", Standing, &["data"], None);
    rows.put_copy("previous", Previous, &["data"], Some(SOON));
    rows.put_copy("diverged", Diverged, &["data"], None);
    rows.put_copy("other", Standing, &["other"], None);
    rows.put_copy("trash", Trash, &["data"], Some(SOON));

    rows.change(change);
    let bystanders = ["other", "trash"].map(|id| rows.describe_copy(id));
    assert_eq!(bystanders, ["standing", "trash for 0 days"]);
    ["standing", "previous", "diverged"].map(|id| rows.describe_copy(id))
}

fn remove_data(tx: &mut Transaction<'_>) {
    remove_volume(tx, &volume("data").name, SOURCE);
}

#[test]
fn the_copies_of_data_that_is_given_up_stay_for_good() {
    for (mut rows, has_existed, expected) in [
        (VolumeRows::new(), true, ["previous", "previous", "diverged"]),
        (VolumeRows::new(), false, ["standing", "previous for 0 days", "diverged"]),
        (VolumeRows::with_older_members(), false, ["previous"; 3]),
    ] {
        rows.put_volume("data", |record| record.confirmed = has_existed);
        assert_eq!(follow_copies(rows, remove_data), expected);
    }
}

#[test]
fn a_deletion_never_takes_a_diverged_copy_and_only_a_purge_skips_the_trash() {
    for (is_purged, previous) in [(false, "trash for 0 days"), (true, "deleted")] {
        let mut rows = VolumeRows::new();
        rows.put_deleted("data", |record| record.disposal.is_purged = is_purged);
        assert_eq!(follow_copies(rows, remove_data), ["deleted", previous, "diverged"]);
    }
}

#[test]
fn copies_get_the_week_of_a_volume_that_never_reaches_the_trash() {
    let mut rows = VolumeRows::new();
    rows.put_deleted("data", |record| record.disposal.trash = Some("bin".into()));
    let expected = ["trash for 7 days", "trash for 7 days", "diverged"];
    assert_eq!(follow_copies(rows, remove_data), expected);
}

#[test]
fn a_copy_keeps_the_volumes_that_were_not_deleted() {
    let mut rows = VolumeRows::new();
    rows.put_deleted("data", |_| {});
    rows.put_copy("both", Standing, &["data", "wal"], None);

    rows.change(remove_data);
    assert_eq!(rows.copy("both").volumes, [volume("wal")]);
}

#[test]
fn the_copies_of_replaced_data_expire_only_if_that_data_is_at_hand() {
    for (former, expected) in [
        (FormerData::Kept, ["previous for 7 days", "previous for 0 days", "diverged"]),
        (FormerData::OutOfReach, ["previous", "previous", "diverged"]),
    ] {
        let described = follow_copies(VolumeRows::new(), |tx| {
            // This makes it the newest copy.
            tx.edit_copy(&"previous".into(), |copy| copy.taken_at = Some(SOON));
            detach_standing_copies(tx, &volume("data").name, former);
        });
        assert_eq!(described, expected, "{former:?}");
    }
}

#[test]
fn the_copies_of_a_volume_without_a_row_still_tell_which_data_came_last() {
    let data = volume("data").name;
    let restored = Lineage::inherited(&data).fork("restore", SOON, None);

    for is_deleted in [false, true] {
        let mut rows = VolumeRows::new();
        rows.put_volume("data", |record| {
            record.lineage = Some(restored.clone());
            Arc::make_mut(&mut record.volume).removing = is_deleted;
        });
        rows.put_copy("last", Previous, &["data"], None);
        rows.edit_copy("last", |copy| copy.lineages.0.extend([(data.clone(), restored.clone())]));
        rows.put_copy("replaced", Previous, &["data"], None);
        rows.edit_copy("replaced", |copy| copy.taken_at = Some(SOON));

        rows.change(remove_data);

        assert_eq!(rows.state.find_promotable_copy(&data).unwrap().id, "last");
    }
}
