use jaco_model::model::NodeId;

use super::*;
use crate::{
    state::PreviewLease,
    testing::{
        builders::{Scenario, Stack},
        rows::{SOON, SOURCE, VolumeRows, volume},
        world::{World, name, service, stateful},
    },
};

#[test]
fn a_deletion_ends_the_rollout_that_runs() {
    let mut scenario = Scenario::new();
    scenario.deploy(Stack::new("shop").service("web", "web:1", 1));
    scenario.run(Stack::new("shop").service("web", "web:2", 1).command());
    let mut rows = VolumeRows { state: State::clone(&scenario.state) };
    let has_rollout = |rows: &VolumeRows| rows.state.deployments().all(|row| row.rollout.is_some());
    assert!(has_rollout(&rows));

    rows.change(|tx| DeleteDeployment { deployment: name("shop"), volumes: false }.apply(tx))
        .unwrap();
    assert!(!has_rollout(&rows));
}

#[test]
fn a_late_volume_is_deleted_too_if_it_holds_a_sent_file_or_belongs_to_a_preview() {
    let mut rows = VolumeRows::new();
    let file = format!("{FILE_VOLUME_PREFIX}shop_settings");
    rows.put_volume("data", |_| {});
    rows.put_volume("file", |record| Arc::make_mut(&mut record.volume).name = file.into());
    let list_spared = |state: &State| -> Vec<String> {
        let spared = state.volumes().filter(|volume| has_come_later(state, volume));
        spared.map(|volume| volume.name.to_string()).collect()
    };
    assert_eq!(list_spared(&rows.state), [volume("data").name.as_str()]);

    let lease = PreviewLease { of: name("production"), expires_at: SOON };
    rows.change(|tx| tx.edit_mode(&name("shop"), |mode| mode.preview = Some(lease)));
    assert_eq!(list_spared(&rows.state), [""; 0]);
}

/// Returns a cluster in which `blog` names `shop/data` for this many replicas, beside a web server.
fn share_data(replicas: u32) -> VolumeRows {
    let data = volume("data").name;
    let mut world = World::new(&["a"]);
    world.deploy("shop", &[("db", stateful(1, &data), "v1")]);
    world.settle(&[]);
    world.deploy("blog", &[("db", stateful(replicas, &data), "v2"), ("web", service(1), "v3")]);
    world.settle(&[]);
    VolumeRows::from_world(&world)
}

fn is_shared(rows: &VolumeRows) -> bool {
    has_other_user(&rows.state, rows.state.volume_on(&volume("data").name, SOURCE).unwrap())
}

#[test]
fn a_deployment_with_a_namesake_elsewhere_uses_a_volume_only_by_mounting_it() {
    for (replicas, own_key, expected) in [(0, "pages", true), (0, "data", false), (1, "data", true)]
    {
        let mut rows = share_data(replicas);
        rows.put_volume(own_key, |record| {
            let own = Arc::make_mut(&mut record.volume);
            own.deployment = name("blog");
            own.node = NodeId(2);
        });
        assert_eq!(is_shared(&rows), expected, "{replicas} {own_key}");
    }
}

#[test]
fn a_spare_has_no_user_and_a_deleted_deployment_is_none() {
    let mut rows = share_data(1);
    rows.put_volume("data", |record| record.spare = true);
    assert!(!is_shared(&rows));

    let mut rows = share_data(1);
    rows.change(|tx| DeleteDeployment { deployment: name("blog"), volumes: false }.apply(tx))
        .unwrap();
    assert!(!is_shared(&rows));
}

#[test]
fn only_the_volume_that_is_declared_as_external_is_external() {
    let mut apply = Stack::new("shop").stateful("data", "db:1").stateful("wal", "db:2").command();
    apply.volumes.values_mut().next().unwrap().external = true;
    let mut scenario = Scenario::new();
    scenario.run(apply);

    let check = |key| is_external(&scenario.state, &name("shop"), &volume(key).name);
    assert_eq!(["data", "wal"].map(check), [true, false]);
}
