use jaco_model::model::{
    CopyRole::{Diverged, Previous},
    Timestamp,
};

use super::*;
use crate::testing::rows::{SOON, VolumeRows, volume};

const DATA: &str = "jaco_shop_data";

/// Adds a copy of `shop/data` with a lineage.
fn put_copy(rows: &mut VolumeRows, id: &str, lineage: &Lineage, taken_at: Timestamp) {
    rows.put_copy(id, Previous, &["data"], None);
    rows.edit_copy(id, |copy| {
        copy.lineages.0.insert(DATA.into(), lineage.clone());
        copy.taken_at = Some(taken_at);
    });
}

fn find_promotable(rows: &VolumeRows) -> Option<&str> {
    rows.state.find_promotable_copy(&DATA.into()).map(|copy| copy.id.as_str())
}

#[test]
fn a_restored_cluster_promotes_the_data_that_has_followed_its_backup() {
    let known = Lineage::inherited(&DATA.into()).fork("known", SOON, None);
    let child = known.fork("child", SOON, None);
    let grandchild = child.fork("grandchild", SOON, None);
    let sibling = Lineage::inherited(&DATA.into()).fork("sibling", SOON, None);
    let mut rows = VolumeRows::new();
    rows.change(|tx| {
        tx.update_backup_status(&volume("data"), |status| {
            status.awaited_by = vec!["shop/db".to_owned()];
            status.lineage = Some(known);
        });
    });

    put_copy(&mut rows, "child", &child, Timestamp(1));
    put_copy(&mut rows, "grandchild", &grandchild, Timestamp(2));
    put_copy(&mut rows, "sibling", &sibling, Timestamp(3));

    assert_eq!(find_promotable(&rows), Some("grandchild"));
}

#[test]
fn a_lineage_that_is_its_own_parent_is_other_data() {
    let mut damaged = Lineage::new("damaged", SOON, None);
    damaged.parent = Some(damaged.id.clone());
    let mut rows = VolumeRows::new();
    rows.put_volume("data", |_| {});

    put_copy(&mut rows, "damaged", &damaged, SOON);

    assert_eq!(find_promotable(&rows), None);
}

#[test]
fn a_diverged_copy_is_not_promoted_even_if_nothing_else_is_known() {
    let mut rows = VolumeRows::new();
    rows.put_copy("diverged", Diverged, &["data"], None);
    assert_eq!(find_promotable(&rows), None);

    rows.put_copy("found", Previous, &["data"], None);
    assert_eq!(find_promotable(&rows), Some("found"));
}
