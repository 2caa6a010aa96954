//! Tests the state with a revision whose stored settings cannot be read.

use jaco_model::model::{BackupRetention, ServiceDefinition, Timestamp, VolumeRef};

use crate::{
    summary::problems::find_symptoms,
    testing::world::{World, name, stateful},
};

/// Deploys a database whose volume has this text as its policy.
fn deploy_with_policy(world: &mut World, policy: &str) {
    let mut stored = serde_json::to_value(stateful(1, "data")).unwrap();
    stored["service_labels"]["jaco.io/copy.data"] = policy.into();
    let schedule: ServiceDefinition = serde_json::from_value(stored).unwrap();
    world.deploy("shop", &[("db", schedule, "db 1")]);
}

#[test]
fn an_unreadable_policy_is_a_problem_and_prunes_nothing_until_the_next_apply() {
    let mut world = World::new(&["a"]);
    let volume =
        VolumeRef { id: "shop/data".into(), name: "data".into(), deployment: name("shop") };
    let find_problem = |world: &World| {
        let mut symptoms = find_symptoms(world.state(), Timestamp(0)).into_iter();
        symptoms.find(|symptom| symptom.problem.id == "settings/shop").map(|found| found.problem)
    };

    deploy_with_policy(&mut world, r#"{"consistency":"pause","backup":{"off":"never"}}"#);
    let problem = find_problem(&world).unwrap();
    assert_eq!(problem.title, "A stored setting of shop cannot be read");
    assert!(problem.cause.starts_with("`jaco.io/copy.data` of shop/db: "), "{}", problem.cause);
    assert_eq!(world.state().backup_policy(&volume).keep, Some(BackupRetention::EVERYTHING));

    deploy_with_policy(&mut world, r#"{"consistency":"pause"}"#);
    assert_eq!(find_problem(&world), None);
    assert_eq!(world.state().backup_policy(&volume).keep, None);
}
