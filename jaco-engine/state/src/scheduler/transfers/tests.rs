use super::*;
use crate::testing::rows::{NOW, VolumeRows};

#[test]
fn an_unwanted_copy_stays_while_it_is_the_last_or_in_use() {
    let mut rows = VolumeRows::new();
    rows.put_copy("standing", CopyRole::Standing, &["data"], None);
    let judge = |rows: &VolumeRows| find_deletion_cause(&rows.state, rows.copy("standing"), NOW);
    assert_eq!(judge(&rows), None);

    rows.put_volume("data", |_| {});
    assert_eq!(judge(&rows), Some(DeletionCause::Unwanted));

    rows.put_transfer(TransferOperation::Move, "standing", |_| {});
    assert_eq!(judge(&rows), None);
}

#[test]
fn only_the_node_that_sees_a_volume_decides_about_its_copy() {
    let rows = VolumeRows::with_failover();
    for node in rows.state.nodes() {
        assert_eq!(is_witness(&rows.state, rows.copy("standing"), node), node.name == "a");
    }
}
