//! Authorizes images that clients send, and checks that a node can run them.
//!
//! A caller that may apply manifests may also send the images that they name. One that is limited to some deployments sends
//! only images that belong to them by their names, so that it replaces no image of the others.

pub(super) mod builds;
pub(super) mod platforms;
pub(super) mod ports;
pub(super) mod registries;
pub(super) mod tags;

use std::collections::BTreeSet;

use jaco_model::{
    convert::parse,
    error::{ApiError, ErrorCode},
    model::{Digest, ImageName, Node, Principal, Role, runs_on},
};
use jaco_state::state::State;

use super::{covers, permit_role};

/// Checks that the caller may send an image with this name.
///
/// # Errors
/// `permission_denied`.
pub(crate) fn permit_push(who: &Principal, name: &ImageName) -> Result<(), ApiError> {
    permit_role(who, Role::Deployer)?;
    let is_covered = |deployment: &str| covers(&who.deployments, deployment);
    if who.deployments.is_empty() || name.deployment().is_some_and(is_covered) {
        return Ok(());
    }
    let message = format!(
        "{} may only send images whose names begin with one of its deployments and a dot, \
         and {name} does not",
        who.identity
    );
    Err(ApiError::new(ErrorCode::PermissionDenied, message)
        .with("allowed", who.deployments.join(", ")))
}

/// Checks the id of an image in the sender's engine. It becomes a part of the path of a request to the receiver's engine, so
/// any other text could name something else there.
///
/// # Errors
/// `validation_failed`.
pub(crate) fn check_image_id(id: &str) -> Result<(), ApiError> {
    // Not every engine names the algorithm.
    let digits = id.strip_prefix("sha256:").unwrap_or(id);
    let _: Digest = parse("id", digits)?;
    Ok(())
}

/// Checks that a node can run images for a platform, and that the receiver is one of them: an image for another platform
/// would replace its own one with the same name.
///
/// # Errors
/// `validation_failed`.
pub(crate) fn check_platform(
    state: &State,
    receiver: &Node,
    platform: &str,
) -> Result<(), ApiError> {
    let runs = |node: &Node| runs_on(platform, &node.facts.platform);
    if runs(receiver) {
        return Ok(());
    }
    let invalid = |message: String| ApiError::new(ErrorCode::ValidationFailed, message);
    if let Some(other) = state.servers().find(|node| runs(node)) {
        let message = format!(
            "node {} does not run images for {platform}, and {} does",
            receiver.name, other.name
        );
        let hint = format!("use a context or `--server` with the address of {}", other.name);
        return Err(invalid(message).with("hint", hint));
    }
    let platforms: BTreeSet<&str> =
        state.servers().map(|node| node.facts.platform.as_str()).collect();
    let platforms: Vec<&str> = platforms.into_iter().collect();
    let message =
        format!("no node runs images for {platform}: the nodes are {}", platforms.join(" and "));
    Err(invalid(message).with("hint", "build the image with `--platform`"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::admission::tests::deployer;
    use jaco_raft::testing::world::World;

    #[test]
    fn a_limited_caller_sends_only_images_of_its_deployments() {
        for (role, globs, name, allowed) in [
            (Role::Viewer, &[][..], "shop.web", false),
            (Role::Deployer, &[][..], "ghcr.io/acme/web", true),
            (Role::Deployer, &["shop"][..], "shop.web:2", true),
            (Role::Deployer, &["sh*"][..], "shop.web", true),
            (Role::Deployer, &["shop"][..], "blog.web", false),
            (Role::Deployer, &["shop"][..], "shop/web", false),
            (Role::Deployer, &["*"][..], "nginx", false),
        ] {
            let deployments = globs.iter().map(|glob| (*glob).to_owned()).collect();
            let who = Principal { role, deployments, ..deployer() };
            let result = permit_push(&who, &name.parse().unwrap());
            assert_eq!(result.is_ok(), allowed, "{role:?} {globs:?} {name}");
        }
    }

    #[test]
    fn the_id_of_an_image_is_a_digest_and_no_path() {
        let digits = "0f".repeat(32);
        for (id, allowed) in [
            (format!("sha256:{digits}"), true),
            (digits.clone(), true),
            (format!("sha256:{digits}/json"), false),
            (format!("../{digits}"), false),
            ("web:1".to_owned(), false),
            (String::new(), false),
        ] {
            let result = check_image_id(&id).map_err(|error| error.code);
            let expected = if allowed { Ok(()) } else { Err(ErrorCode::ValidationFailed) };
            assert_eq!(result, expected, "{id}");
        }
    }

    #[test]
    fn an_image_that_the_receiver_cannot_run_is_refused_with_advice() {
        let mut world = World::new(&["a", "b"]);
        world.set_node("a", |row| row.facts.platform = "linux/amd64".to_owned());
        world.set_node("b", |row| row.facts.platform = "linux/arm64".to_owned());
        let state = world.state();
        let receiver = state.nodes().find(|node| node.name == "a").unwrap();
        let advice = |platform: &str| {
            let error = check_platform(state, receiver, platform).err()?;
            Some(error.details["hint"].clone())
        };
        assert_eq!(advice("linux/amd64"), None);
        assert!(advice("linux/arm64").unwrap().contains("address of b"));
        assert!(advice("linux/riscv64").unwrap().contains("--platform"));
    }
}
