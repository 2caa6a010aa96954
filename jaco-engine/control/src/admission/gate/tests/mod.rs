//! Tests the rules of the gate that need no running node. `jaco-engine/tests/nodes/teams` has the table of all rules.

mod ownership;
mod previews;
mod stored;
mod warnings;

use jaco_manifest::Source;
use jaco_model::error::ErrorCode;
use jaco_raft::testing::world::{World, name};
use jaco_state::{
    command::{Command, Outcome, RecordVolumes, SetFile},
    seal::Keyring,
    state::VolumeRecord,
};

use super::*;
use crate::admission::{
    AdmittedManifest, admit_manifest,
    tests::{deployer, world},
};

fn limited() -> Principal {
    Principal { deployments: vec!["b-*".to_owned()], allow_privileged: false, ..deployer() }
}

fn source(text: &str) -> Source {
    Source { name: String::new(), text: text.to_owned() }
}

fn admit(
    world: &World,
    who: &Principal,
    jaco: &str,
    compose: &str,
) -> Result<AdmittedManifest, ApiError> {
    admit_manifest(world.state(), who, &Keyring::ephemeral(), &source(jaco), &source(compose))
}

/// Reads the manifest of `b-app`, without the gate.
fn read_document(compose: &str) -> DeploymentDefinition {
    let read = jaco_manifest::read_storage(&source("deployment: b-app"), &source(compose), None);
    read.unwrap().0.document
}

/// Stores a secret or a config for some deployments, or for all.
fn set_file(world: &mut World, id: &str, deployments: &[&str]) {
    let content = jaco_state::testing::builders::sealed(b"x");
    let deployments = deployments.iter().map(ToString::to_string).collect();
    world.command(Command::SetFile(SetFile { id: name(id), content, size: 1, deployments }));
}

/// Records a volume of `a-app` that people know as `a-app/data`.
fn record_volume(world: &mut World, volume: &str) {
    let node = world.node_id("a");
    let mut record = VolumeRecord::new(&volume.into(), node, &name("a-app"), false);
    record.key = "data".to_owned();
    let confirmed = BTreeMap::new();
    let records = RecordVolumes { node, found: vec![record], confirmed, is_inventory: false };
    assert_eq!(world.command(Command::RecordVolumes(records)), Outcome::Done);
}

fn try_service(world: &World, keys: &str, rest: &str) -> Option<ErrorCode> {
    let compose = format!("services: {{web: {{{keys}}}}}\n{rest}");
    admit(world, &limited(), "deployment: b-app", &compose).err().map(|error| error.code)
}

#[test]
fn every_spelling_of_an_image_has_the_same_owner() {
    let world = world(&["a"]);
    let digest = "0".repeat(64);
    let try_image = |image: &str| try_service(&world, &format!("image: '{image}'"), "");
    for image in [
        "a-app.web",
        "library/a-app.web:1",
        "index.docker.io/a-app.web",
        &format!("a-app.web@sha256:{digest}"),
    ] {
        assert_eq!(try_image(image), Some(ErrorCode::PermissionDenied), "{image}");
    }
    assert_eq!(try_image(&format!("sha256:{digest}")), Some(ErrorCode::PrivilegeDenied));
    for image in ["b-api.web:1", "nginx", "cafe:1", "ghcr.io/a-app.web", "team/a-app.web"] {
        assert_eq!(try_image(image), None, "{image}");
    }
    let mounted = "image: nginx, volumes: [{type: image, source: 'a-app.web:1', target: /src}]";
    assert_eq!(try_service(&world, mounted, ""), Some(ErrorCode::PermissionDenied));
}

#[test]
fn a_domain_below_a_wildcard_belongs_to_the_owner_of_the_wildcard() {
    let mut world = world(&["a"]);
    let route = |world: &World, who: &Principal, deployment: &str, domain: &str| {
        let jaco = format!(
            "deployment: {deployment}\nroutes: [{{domain: '{domain}', service: web, port: 80, tls: off}}]"
        );
        admit(world, who, &jaco, "services: {web: {image: nginx}}")
    };
    let wildcard = route(&world, &deployer(), "a-app", "*.shop.example").unwrap();
    world.command(wildcard.into_command());
    let error = route(&world, &limited(), "b-app", "pay.shop.example").unwrap_err();
    assert_eq!(error.message, "ci may not use domain pay.shop.example of deployment a-app");
    assert!(route(&world, &limited(), "b-app", "blog.example").is_ok());
}

#[test]
fn the_ports_of_the_cluster_are_protected() {
    let world = world(&["a"]);
    let port = world.state().nodes().next().unwrap().facts.raft_addr.port();
    let publish = |port| try_service(&world, &format!("image: nginx, ports: ['{port}:80']"), "");
    assert_eq!((publish(port), publish(2222)), (Some(ErrorCode::PrivilegeDenied), None));
}

#[test]
fn a_named_volume_waits_for_the_nodes_that_may_have_it() {
    let world = world(&["a"]);
    let mount = |volume| try_service(&world, "image: nginx, volumes: ['data:/data']", volume);
    assert_eq!(mount("volumes: {data: {name: pgdata}}"), Some(ErrorCode::NodeUnreachable));
    assert_eq!(mount("volumes: {data: {}}"), None);
}

#[test]
fn a_running_deployment_keeps_what_it_was_given_except_for_secrets() {
    let with_image = |image| {
        format!(
            "services: {{web: {{image: {image}, secrets: [db]}}}}\nsecrets: {{db: {{external: true}}}}"
        )
    };
    let mut world = world(&["a"]);
    set_file(&mut world, "secret/db", &[]);
    let given = with_image("a-app.web");
    world.command(admit(&world, &deployer(), "deployment: b-app", &given).unwrap().into_command());

    let is_permitted = |world: &World, compose: &str| {
        let proposal = Proposal {
            document: &read_document(compose),
            active: Some(&read_document(&given)),
            effect: Effect::Activate,
            external_networks: &BTreeSet::new(),
            preview_of: None,
        };
        review(world.state(), &limited(), &StorageFacts::default(), proposal).is_ok()
    };
    assert!(is_permitted(&world, &given));
    assert!(!is_permitted(&world, &with_image("a-app.db")));

    set_file(&mut world, "secret/db", &["a-*"]);
    assert!(!is_permitted(&world, &given));
}

#[test]
fn an_anonymous_volume_needs_no_permission() {
    assert_eq!(try_service(&world(&["a"]), "image: nginx, volumes: [/data]", ""), None);
}
