//! Tests the state with revisions in the form in which earlier releases store them.

use jaco_model::model::{BackupRetention, ServiceSchedule, Timestamp, VolumeRef};

use crate::{
    summary::problems::find_symptoms,
    testing::world::{World, name, stateful},
};

/// Deploys a database whose volume has this text as its policy.
fn deploy_with_policy(world: &mut World, policy: &str) {
    let mut schedule = ServiceSchedule::from(stateful(1, "data"));
    schedule.service_labels.insert("jaco.io/copy.data".to_owned(), policy.to_owned());
    world.deploy("shop", &[("db", schedule.into(), "db 1")]);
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

#[test]
#[expect(deprecated, reason = "released programs call these methods")]
fn released_programs_get_the_labels_of_the_current_revision() {
    let mut world = World::new(&["a"]);
    for policy in [r#"{"consistency":"pause"}"#, r#"{"consistency":"stop"}"#] {
        deploy_with_policy(&mut world, policy);

        let revision = world.state().revision_in_force(&name("shop")).unwrap();
        let service = world.state().service(&name("shop"), &name("db")).unwrap();
        assert_eq!(service.schedule.service_labels["jaco.io/copy.data"], policy);
        assert_eq!(revision.services["db"], *service);
    }
}
