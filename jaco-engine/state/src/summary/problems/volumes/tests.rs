use jaco_model::model::NodeId;

use super::*;
use crate::testing::{
    rows::{NOW, VolumeRows, volume},
    world::{World, name, stateful},
};

fn with_database() -> VolumeRows {
    let mut world = World::new(&["a", "b"]);
    world.deploy("shop", &[("db", stateful(1, "jaco_shop_data"), "v1")]);
    world.settle(&[]);
    let mut rows = VolumeRows::from_world(&world);
    rows.put_volume("data", |_| {});
    rows
}

fn list_titles(rows: &VolumeRows) -> Vec<String> {
    check_volumes(&rows.state, NOW).into_iter().map(|symptom| symptom.problem.title).collect()
}

#[test]
fn a_copy_on_the_node_of_its_volume_is_reported_until_a_successor_protects_it() {
    let mut rows = with_database();
    rows.put_copy("first", CopyRole::Standing, &["data"], None);
    rows.edit_copy("first", |copy| copy.node = name("a"));
    assert_eq!(list_titles(&rows), ["a has both shop/data and its standing copy"]);

    rows.put_copy("second", CopyRole::Standing, &["data"], None);
    rows.edit_copy("second", |copy| {
        copy.taken_at = None;
        copy.error = Some("the disk is full".to_owned());
    });
    assert_eq!(list_titles(&rows), ["The copy of shop/data has failed"]);

    rows.put_copy("second", CopyRole::Standing, &["data"], None);
    assert_eq!(list_titles(&rows), [""; 0]);
}

#[test]
fn a_spare_that_has_succeeded_the_data_of_a_restored_cluster_is_reported() {
    let mut rows = with_database();
    let used = VolumeRecord::clone(rows.state.used_volume(&"jaco_shop_data".into()).unwrap());
    let mut spare = VolumeRecord::new(&"jaco_shop_data".into(), NodeId(2), &name("shop"), false);
    spare.lineage = Some(used.data_lineage().fork("failover", NOW, None));
    spare.confirmed = true;
    spare.spare = true;
    rows.change(|tx| tx.put_volume_record(spare));
    // Only an operator can have chosen the older data here.
    assert_eq!(list_titles(&rows), [""; 0]);

    rows.mark_restored();

    assert_eq!(list_titles(&rows), ["b has writes that shop/data lacks"]);
}

#[test]
fn copies_whose_nodes_have_reported_the_same_failure_are_one_problem() {
    let mut world = World::new(&["a", "b"]);
    let services = ["data", "logs", "wal"].map(|key| (key, stateful(1, &volume(key).name), "v1"));
    world.deploy("shop", &services);
    world.settle(&[]);

    let mut rows = VolumeRows::from_world(&world);
    for (key, error) in
        [("data", "b is full"), ("logs", "its hook has failed"), ("wal", "b is full")]
    {
        rows.put_copy(key, CopyRole::Standing, &[key], None);
        rows.edit_copy(key, |copy| copy.error = Some(error.to_owned()));
    }

    let symptoms = check_volumes(&rows.state, NOW);
    let effects = symptoms.iter().filter(|symptom| symptom.origin.is_some());
    assert_eq!((symptoms.len(), effects.count()), (3, 1));
}
