//! Finds the images that would be lost with the hosts, because no registry has them.

use std::collections::{BTreeMap, BTreeSet};

use jaco_model::{error::ApiError, model::StoredImage};

use super::members::ask;
use crate::{
    admission::{image_names, open_definition},
    rpc::{Api, Membership},
};

/// Returns the images of the deployments that no registry is known to have, by name, with a build
/// for each platform that a node has. An image that is on no node that responds has no builds.
///
/// # Errors
/// `internal` if a revision cannot be opened.
pub async fn list_unregistered(
    api: &Api,
    membership: &Membership,
) -> Result<BTreeMap<String, Vec<StoredImage>>, ApiError> {
    let state = membership.state.newest();
    let mut names = BTreeSet::new();
    for deployment in state.deployments().filter(|row| state.preview(&row.name).is_none()) {
        // A restored cluster continues a rollout, and may have to take it back.
        let open = deployment.rollout.iter().filter(|rollout| rollout.ended_at.is_none());
        for number in open.map(|rollout| rollout.from).chain([deployment.revision]) {
            let Some(revision) = state.stored_revision(&deployment.name, number) else { continue };
            let document =
                open_definition(&state, &membership.keyring, &deployment.name, revision)?;
            let images = document.services.values().flat_map(|(_, spec)| image_names(spec));
            // Only a registry gives an image a digest.
            names.extend(images.filter(|name| !name.contains('@')).map(str::to_owned));
        }
    }

    let nodes: Vec<_> = state.nodes().filter(|node| !state.is_down(&node.name)).cloned().collect();
    let mut images = BTreeMap::new();
    for name in names {
        let mut found = ask(api, nodes.clone(), &name, "").await.found;
        if found.iter().any(|build| build.in_registry) {
            continue;
        }

        // Of the builds for one platform, the newest counts.
        found.sort_by_key(|build| build.image.created);
        let builds = found.into_iter().map(|build| (build.image.platform.clone(), build.image));
        let mut builds: BTreeMap<_, _> = builds.collect();
        // An engine cannot export an image that it cannot describe.
        builds.remove("");
        images.insert(name, builds.into_values().collect());
    }
    Ok(images)
}
