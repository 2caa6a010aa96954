//! Tests the removal of single volumes.

use std::{collections::BTreeMap, sync::Arc};

use jaco_model::{
    error::ErrorCode,
    model::{DeploymentName, Digest, NodeFacts, NodeId, Report, Sealed, StorageName, VolumeSpec},
};

use super::refused;
use crate::{
    command::{
        ApplyDeployment, Command, DeleteDeployment, NoteVolumes, Outcome, RollbackDeployment,
        SetStopped, UpdateNode, VolumeRemoval,
    },
    testing::world::{World, name, service, stateful},
};

const NODE: NodeId = NodeId(1);
const DATA: &str = "shop_data";

fn remove(world: &mut World, volume: &str, force: bool) -> Outcome {
    let removal = Some(VolumeRemoval { volume: volume.to_owned().into(), force });
    let note = NoteVolumes { node: NODE, replicas: BTreeMap::new(), removal };
    world.command(Command::NoteVolumes(note))
}

/// Returns the message and the hint of a refusal.
fn explained(outcome: &Outcome) -> (&str, &str) {
    let Outcome::Rejected(error) = outcome else { panic!("was not refused: {outcome:?}") };
    (&error.message, &error.details["hint"])
}

#[test]
fn a_volume_is_removed_when_nothing_needs_it() {
    let mut world = World::new(&["a"]);
    let web = ("web", service(1), "web:1");
    world.deploy("shop", &[web.clone(), ("db", stateful(1, DATA), "db:1")]);
    world.settle(&[]);
    assert_eq!(refused(&remove(&mut world, "other", true)), ErrorCode::VolumeNotFound);
    let used = remove(&mut world, DATA, true);
    assert_eq!(explained(&used).0, "shop/db uses volume shop/shop_data");

    world.deploy("shop", &[web]);
    world.settle(&[]);
    let kept = remove(&mut world, DATA, false);
    let (message, hint) = explained(&kept);
    assert!(message.starts_with("revision 1 of shop uses volume shop/shop_data"), "{message}");
    assert!(hint.contains("`--force`"), "{hint}");
    assert_eq!(remove(&mut world, DATA, true), Outcome::Done);
    assert!(world.state().volume(&DATA.into()).is_some_and(|volume| volume.removing));
    assert_eq!(remove(&mut world, DATA, false), Outcome::Done, "it is being removed");

    let removed_volumes = vec![DATA.to_owned()];
    let report = Report { node: NODE, replicas: Vec::new(), removed_volumes };
    assert_eq!(world.command(Command::Report(report)), Outcome::Done);
    assert_eq!(world.state().volume(&DATA.into()), None);
    assert_eq!(world.state().replicas().count(), 1, "the deployment runs on");
}

#[test]
fn a_volume_that_is_being_removed_is_not_used_again() {
    let mut world = World::new(&["a"]);
    let web = ("web", service(1), "web:1");
    world.deploy("shop", &[web.clone(), ("db", stateful(1, DATA), "db:1")]);
    world.settle(&[]);
    world.deploy("shop", &[web]);
    world.settle(&[]);
    assert_eq!(remove(&mut world, DATA, true), Outcome::Done);
    let restore = || {
        Command::RollbackDeployment(RollbackDeployment { deployment: name("shop"), to: Some(1) })
    };
    let outcome = world.command(restore());
    assert_eq!(explained(&outcome).0, "volume shop_data is being removed from a");

    let removed_volumes = vec![DATA.to_owned()];
    let report = Report { node: NODE, replicas: Vec::new(), removed_volumes };
    assert_eq!(world.command(Command::Report(report)), Outcome::Done);
    assert!(matches!(world.command(restore()), Outcome::RolledBack { restored: 1, .. }));
}

#[test]
fn a_volume_that_another_deployment_uses_is_not_deleted_with_its_own() {
    for is_stopped in [false, true] {
        let mut world = World::new(&["a"]);
        for deployment in ["shop", "stats"] {
            world.deploy(deployment, &[("db", stateful(1, DATA), "db:1")]);
            world.settle(&[]);
        }
        if is_stopped {
            let stop = SetStopped { deployment: name("stats"), stopped: true };
            world.command(Command::HoldDeployment(stop));
            world.settle(&[]);
        }
        let delete = DeleteDeployment { deployment: name("shop"), volumes: true };
        let deleted = world.command(Command::DeleteDeployment(delete));
        assert_eq!(deleted, Outcome::Deleted { volumes: Vec::new() });
        world.settle(&[]);
        assert_eq!(world.state().deployment(&name("shop")), None);
        let volume = world.state().volume(&DATA.into()).unwrap();
        assert!(!volume.removing, "{}", world.transcript());
        assert_eq!(volume.deployment, name::<DeploymentName>("stats"));
        // An update needs the volume as well.
        world.deploy("stats", &[("db", stateful(1, DATA), "db:2")]);
    }
}

/// Deletes the deployment `shop` with its volumes. Returns the names of these.
fn delete_with_volumes(world: &mut World) -> Vec<StorageName> {
    let delete = DeleteDeployment { deployment: name("shop"), volumes: true };
    let outcome = world.command(Command::DeleteDeployment(delete));
    world.settle(&[]);
    let Outcome::Deleted { volumes } = outcome else { panic!("was not deleted: {outcome:?}") };
    volumes
}

#[test]
fn a_used_volume_that_an_earlier_version_has_marked_is_kept_when_the_upgrade_is_finished() {
    let mut world = World::new(&["a"]);
    world.set_version("0.1.0");
    for deployment in ["shop", "stats"] {
        world.deploy(deployment, &[("db", stateful(1, DATA), "db:1")]);
        world.settle(&[]);
    }
    assert_eq!(delete_with_volumes(&mut world), [DATA]);
    assert!(world.state().volume(&DATA.into()).unwrap().removing);

    let facts = world.state().node(NODE).unwrap().facts.clone();
    let facts = Some(NodeFacts { version: "0.1.1".to_owned(), ..facts });
    let update = UpdateNode { node: NODE, facts, condition: None, closed_listeners: None };
    assert_eq!(world.command(Command::UpdateNode(update)), Outcome::Done);
    assert_eq!(world.state().deployment(&name("shop")), None);
    let volume = world.state().volume(&DATA.into()).unwrap();
    assert_eq!((volume.removing, &volume.deployment), (false, &name::<DeploymentName>("stats")));
    // An update needs the volume as well.
    world.deploy("stats", &[("db", stateful(1, DATA), "db:2")]);
}

#[test]
fn a_volume_that_another_deployment_may_return_to_is_not_deleted_with_its_own() {
    let mut world = World::new(&["a"]);
    for deployment in ["shop", "stats"] {
        world.deploy(deployment, &[("db", stateful(1, DATA), "db:1")]);
        world.settle(&[]);
    }
    // The rollout of a revision without the volume has begun.
    world.deploy("stats", &[("db", service(1), "db:2")]);
    assert_eq!(delete_with_volumes(&mut world), [""; 0]);
    assert!(!world.state().volume(&DATA.into()).unwrap().removing, "{}", world.transcript());
}

/// Deploys a service that uses the volume as an external one.
fn deploy_with_external_volume(world: &mut World, deployment: &str) {
    let container = Digest::of(b"db:1");
    let sealed = Sealed { key_id: 1, bytes: Arc::from(&b"sealed"[..]) };
    let spec = VolumeSpec { engine_name: DATA.into(), external: true, ..Default::default() };
    let apply = ApplyDeployment {
        deployment: name(deployment),
        services: [(name("db"), (stateful(1, DATA), container))].into(),
        networks: BTreeMap::new(),
        volumes: [(name("data"), spec)].into(),
        routes: Vec::new(),
        acme_email: None,
        documents: [(container, sealed)].into(),
        privileged: BTreeMap::new(),
    };
    let outcome = world.command(Command::from(apply));
    assert!(matches!(outcome, Outcome::Revision { changed: true, .. }), "{outcome:?}");
    world.settle(&[]);
}

/// Checks that the volume is external and belongs to `stats`.
fn assert_external(world: &World) {
    let volume = world.state().volume(&DATA.into()).expect("its node is known");
    let owner: DeploymentName = name("stats");
    assert_eq!((&volume.deployment, volume.external, volume.removing), (&owner, true, false));
}

#[test]
fn a_volume_is_external_for_the_deployment_that_takes_it_over() {
    for is_updated in [false, true] {
        let mut world = World::new(&["a"]);
        world.deploy("shop", &[("db", stateful(1, DATA), "db:1")]);
        world.settle(&[]);
        deploy_with_external_volume(&mut world, "stats");
        if is_updated {
            // If the rollout fails, the revision with the volume returns.
            world.deploy("stats", &[("db", service(1), "db:2")]);
        }
        assert_eq!(delete_with_volumes(&mut world), [""; 0]);
        assert_external(&world);
    }
}

#[test]
fn the_node_of_an_external_volume_is_known_until_no_deployment_uses_it() {
    let mut world = World::new(&["a"]);
    for deployment in ["shop", "stats"] {
        deploy_with_external_volume(&mut world, deployment);
    }
    assert_eq!(delete_with_volumes(&mut world), [""; 0]);
    assert_external(&world);
}
