//! Helpers for tests that apply manifests without running nodes.

mod permits;

use jaco_manifest::Source;
use jaco_model::{
    error::ApiError,
    model::{Principal, Role},
};
use jaco_raft::testing::world::{World, name};
use jaco_state::seal::Keyring;

use super::{AdmittedManifest, admit_manifest};

/// Returns a deployer that may give containers rights over the hosts.
pub(crate) fn deployer() -> Principal {
    Principal {
        identity: name("ci"),
        role: Role::Deployer,
        deployments: Vec::new(),
        allow_privileged: true,
        uid: None,
    }
}

/// Builds a cluster whose nodes all run this version.
pub(crate) fn world(nodes: &[&str]) -> World {
    World::new(nodes)
}

/// Applies a compose file as a deployment of this name.
pub(crate) fn apply_named(
    deployment: &str,
    world: &World,
    who: &Principal,
    compose: &Source,
) -> Result<AdmittedManifest, ApiError> {
    let jaco = Source { name: "jaco.yaml".to_owned(), text: format!("deployment: {deployment}\n") };
    admit_manifest(world.state(), who, &Keyring::ephemeral(), &jaco, compose)
}

pub(crate) fn apply_to(
    world: &World,
    who: &Principal,
    compose: &Source,
) -> Result<AdmittedManifest, ApiError> {
    apply_named("shop", world, who, compose)
}
