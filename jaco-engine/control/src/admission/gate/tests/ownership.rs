//! Tests the evidence from which the owner of a volume or a sent file is found.

use jaco_model::model::{Digest, ResourceName, Role};
use jaco_raft::testing::world::name;
use jaco_state::{
    command::{AdoptVolumes, Command, Outcome},
    state::VolumeRecord,
};

use super::*;
use crate::admission::{FoundVolume, NodeInventory, VolumeCreator, setting};

fn share(world: &mut World, resources: &str) {
    let admin = Principal { role: Role::Admin, ..deployer() };
    let key = "shared_resources".to_owned();
    let command = setting::set(world.state(), &admin, key, resources.to_owned()).unwrap();
    assert_eq!(world.command(command), Outcome::Done);
}

/// Returns the facts after the node `a` has answered that it has these volumes.
fn take_inventory(world: &World, found: &[(&str, VolumeCreator)]) -> StorageFacts {
    let mut inventory = NodeInventory::default();
    for (volume, creator) in found {
        let found = FoundVolume { creator: creator.clone(), ..FoundVolume::default() };
        inventory.volumes.insert((*volume).into(), found);
    }
    let inventories = Some([(world.node_id("a"), inventory)].into());
    StorageFacts { inventories, ..StorageFacts::default() }
}

#[test]
fn a_volume_without_a_row_belongs_to_whoever_has_labelled_or_declared_it() {
    let mut world = world(&["a"]);
    let compose = "services: {web: {image: nginx, volumes: ['new:/new']}}\n\
                   volumes: {new: {name: declared}}";
    let admitted = admit(&world, &deployer(), "deployment: a-app", compose).unwrap();
    world.command(admitted.into_command());

    let found =
        [("labelled", VolumeCreator::Cluster(name("c-app"))), ("old", VolumeCreator::Other)];
    let facts = take_inventory(&world, &found);
    let owners = Owners::new(world.state(), &facts);
    for (volume, owner) in [
        ("labelled", Owner::Deployment(name("c-app"))),
        ("old", Owner::Host),
        ("declared", Owner::Deployment(name("a-app"))),
        ("unused", Owner::Nobody),
    ] {
        assert_eq!(
            owners.find_for_volume(&volume.into(), &name("b-app"), false),
            owner,
            "{volume}"
        );
    }
}

#[test]
fn a_volume_that_two_deployments_declare_is_not_the_callers_alone() {
    let mut world = world(&["a"]);
    let compose = "services: {web: {image: nginx}}\nvolumes: {data: {name: common}}";
    let mounted = compose.replace("nginx", "nginx, volumes: ['data:/data:ro']");
    for deployment in ["deployment: a-app", "deployment: b-app"] {
        let admitted = admit(&world, &deployer(), deployment, &mounted).unwrap();
        world.command(admitted.into_command());
    }

    let facts = take_inventory(&world, &[]);
    let owner =
        Owners::new(world.state(), &facts).find_for_volume(&"common".into(), &name("b-app"), false);
    assert_eq!(owner, Owner::Deployment(name("a-app")));
}

#[test]
fn an_external_volume_and_an_unknown_file_are_not_the_callers() {
    let world = world(&["a"]);
    let compose = "services: {web: {image: nginx, volumes: ['data:/data']}}\n\
                   volumes: {data: {name: pgdata, external: true}}";
    let document = read_document(compose);
    let [sent, unknown] = [b"sent", b"else"].map(|content| Digest::of(content));
    let facts = StorageFacts { sent_files: Some([sent].into()), ..take_inventory(&world, &[]) };
    let find = |resource| Owners::new(world.state(), &facts).find(&resource, &document);

    let volume = |name: &str| Resource::Volume { name: name.to_owned(), writes: true };
    assert_eq!((find(volume("pgdata")), find(volume("other"))), (Owner::Host, Owner::Nobody));
    assert_eq!(find(Resource::SentFile(sent)), Owner::Nobody);
    assert_eq!(find(Resource::SentFile(unknown)), Owner::Sender);
}

#[test]
fn a_shared_wildcard_shares_the_domains_directly_below_it() {
    let mut world = world(&["a"]);
    share(&mut world, "domain:*.apps.example");
    let facts = StorageFacts::default();
    let is_shared = |domain| {
        let claim = ResourceName::new(ResourceKind::Domain, domain);
        Owners::new(world.state(), &facts).is_shared(&Resource::Claim(claim))
    };

    assert!(is_shared("wiki.apps.example"));
    assert!(!is_shared("apps.example"));
}

#[test]
fn a_team_adopts_a_volume_of_the_host_only_once_it_is_shared() {
    let mut world = world(&["a"]);
    let adopt = |world: &World, who: &Principal, volume: &str, adopted| {
        let record = VolumeRecord::new(&volume.into(), world.node_id("a"), &name("b-app"), false);
        let volumes = vec![VolumeRecord { adopted, ..record }];
        let command = Command::AdoptVolumes(AdoptVolumes { volumes });
        permit_command(world.state(), who, &Keyring::ephemeral(), &command).is_ok()
    };

    assert!(!adopt(&world, &limited(), "pgdata", true));
    assert!(adopt(&world, &limited(), "pgdata", false), "the cluster has created it");
    assert!(adopt(&world, &limited(), "jaco_b-app_data", true), "it has the deployment's name");
    assert!(adopt(&world, &deployer(), "pgdata", true));
    assert!(adopt(&world, &Principal { allow_privileged: true, ..limited() }, "pgdata", true));
    assert!(adopt(&world, &Principal { allow_privileged: false, ..deployer() }, "pgdata", true));

    share(&mut world, "volume:pgdata");
    assert!(adopt(&world, &limited(), "pgdata", true));
}

#[test]
fn a_read_only_mount_uses_a_volume_without_writing_to_it() {
    let world = world(&["a"]);
    let writes = |mount: &str| {
        let compose = format!("services: {{web: {{image: nginx, volumes: ['{mount}']}}}}");
        let document = read_document(&format!("{compose}\nvolumes: {{data: {{name: rows}}}}"));
        let written = Resource::Volume { name: "rows".into(), writes: true };
        list_resources(world.state(), &document).contains_key(&written)
    };

    assert_eq!((writes("data:/data"), writes("data:/data:ro")), (true, false));
}

#[test]
fn a_volume_can_be_shared_under_the_name_that_people_know() {
    let mut world = world(&["a"]);
    record_volume(&mut world, "pgdata");
    share(&mut world, "volume:a-app/data");

    let volume = Resource::Volume { name: "pgdata".into(), writes: true };
    assert!(Owners::new(world.state(), &StorageFacts::default()).is_shared(&volume));
}
