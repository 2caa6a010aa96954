//! Tells the runtime agent which images the cluster needs, so that it can remove the others from this node.

use std::{
    collections::BTreeMap,
    sync::{Arc, Weak},
};

use jaco_control::{admission::revisions_with_images, rpc::Membership};
use jaco_model::{
    error::{ApiError, ErrorCode},
    model::{DeploymentName, Digest, PrunedImage},
};
use jaco_runtime::{
    container::ImageRef,
    reconcile::{ImageCleaner, ImageNeeds, NeededImages},
};
use jaco_state::{
    assignment::Documents,
    state::{State, StoredRevision, StoredService},
    version_gate::{OutdatedMembers, has_outdated_member},
};
use tokio::sync::watch;

use super::convert_image_error;
use crate::node::containers::documents::OpenedDocuments;

/// Removes the images that the cluster does not need from this node, while it is a member.
pub(crate) struct NodeImageCleaner {
    pub(crate) cleaner: Arc<ImageCleaner>,
    pub(crate) membership: Arc<Membership>,
    /// True when this node has applied everything that was committed at its start.
    pub(crate) caught_up: watch::Receiver<bool>,
}

/// Receives the cleaner from the member's tasks. It is gone while the node is not a member.
pub(crate) type ImageCleanerWatch = watch::Receiver<Weak<NodeImageCleaner>>;

impl NodeImageCleaner {
    /// Keeps the disk of the images free until the node stops.
    pub(crate) async fn run(self: Arc<Self>) {
        self.cleaner.run(&*self).await;
    }

    /// Removes the images that nothing needs, or only finds them in a dry run. Returns all images.
    pub(crate) async fn prune(&self, dry_run: bool) -> Result<Vec<PrunedImage>, ApiError> {
        if let Some(members) = OutdatedMembers::find(&self.membership.state.newest()) {
            return Err(members.into());
        }
        let images = self.cleaner.prune(self, dry_run).await.map_err(convert_image_error)?;
        images.ok_or_else(|| {
            let message = "this node does not know yet which images the cluster needs";
            ApiError::new(ErrorCode::Conflict, message).with("hint", "try again in a moment")
        })
    }
}

impl ImageNeeds for NodeImageCleaner {
    fn needed_images(&self) -> Option<NeededImages> {
        // An outdated state lacks the newest deployments.
        if !*self.caught_up.borrow() {
            return None;
        }
        let state = self.membership.state.newest();
        if has_outdated_member(&state) {
            return None;
        }
        let mut documents = OpenedDocuments::new(self.membership.keyring.clone());
        documents.project_with(&state, |documents| needed_images(&state, documents))
    }
}

/// Container documents, each with a deployment that has it.
type DocumentUsers<'a> = BTreeMap<Digest, &'a DeploymentName>;

/// Returns the images that the cluster needs. `None` if a container document cannot be opened.
fn needed_images(state: &State, documents: &dyn Documents) -> Option<NeededImages> {
    let mut kept = DocumentUsers::new();
    let mut restorable = DocumentUsers::new();
    // The schedule does not have the digest.
    let image = |service: &StoredService| {
        let container = documents.container(&service.container);
        container.map_or_else(|| service.schedule.image.clone(), |found| found.image.clone())
    };
    for deployment in state.deployments() {
        let name = &deployment.name;
        for revision in revisions_with_images(state, deployment, image) {
            kept.extend(documents_of(revision).map(|digest| (digest, name)));
        }
        for replica in state.replicas_of(name) {
            let next = replica.preparation.as_ref().map(|preparation| preparation.container);
            let containers = std::iter::once(replica.container).chain(next);
            kept.extend(containers.map(|digest| (digest, name)));
        }
        for revision in state.stored_revisions(name) {
            restorable.extend(documents_of(revision).map(|digest| (digest, name)));
        }
    }
    let mut kept = images_in(kept, documents)?;
    let restorable = images_in(restorable, documents)?;
    for name in state.deployments().map(|deployment| &deployment.name) {
        let images = state.inactive_services(name).into_iter().flat_map(|row| &row.images);
        kept.extend(images.map(|image| (image.clone(), name.to_string())));
    }
    Some(NeededImages { kept, restorable })
}

fn documents_of(revision: &StoredRevision) -> impl Iterator<Item = Digest> {
    revision.services.values().map(|service| service.container)
}

/// Returns the images in these documents, each with the name of a deployment. `None` if a document cannot be opened.
fn images_in(
    users: DocumentUsers<'_>,
    documents: &dyn Documents,
) -> Option<BTreeMap<String, String>> {
    let mut images = BTreeMap::new();
    for (digest, deployment) in users {
        let container = documents.container(&digest)?;
        for image in ImageRef::all(&container) {
            images.entry(image.name).or_insert_with(|| deployment.to_string());
        }
    }
    Some(images)
}

#[cfg(test)]
mod tests {
    use jaco_model::model::{ContainerSpec, FileContent, Mount, MountSource, NamedFile};

    use super::*;
    use crate::testing::world::{World, service};

    /// Opens the documents of these images. All containers also mount another image.
    struct ImageDocuments {
        images: Vec<&'static str>,
    }

    impl Documents for ImageDocuments {
        fn container(&self, digest: &Digest) -> Option<Arc<ContainerSpec>> {
            let mut images = self.images.iter();
            let image = images.find(|image| Digest::of(image.as_bytes()) == *digest)?;
            let source = MountSource::Image { name: "tools:1".to_owned(), subpath: None };
            let tools = Mount { source, target: "/tools".to_owned(), read_only: true };
            let spec = ContainerSpec {
                image: (*image).to_owned(),
                mounts: vec![tools],
                ..ContainerSpec::default()
            };
            Some(Arc::new(spec))
        }
        fn file(&self, _: &NamedFile) -> Option<FileContent> {
            None
        }
    }

    #[test]
    fn every_image_of_a_kept_version_is_needed_and_an_unknown_one_stops_the_search() {
        let mut world = World::with_health_checks(&["a"]);
        for image in ["web:1", "web:2", "web:3", "web:4"] {
            world.deploy("shop", &[("web", service(1), image)]);
            world.settle(&[]);
        }
        world.deploy("blog", &[("web", service(1), "blog:1")]);
        let mut documents =
            ImageDocuments { images: vec!["web:1", "web:2", "web:3", "web:4", "blog:1"] };
        let needed = needed_images(world.state(), &documents).unwrap();
        let images: Vec<&String> = needed.kept.keys().collect();
        assert_eq!(images, ["blog:1", "tools:1", "web:2", "web:3", "web:4"]);
        assert_eq!((&*needed.kept["blog:1"], &*needed.kept["web:2"]), ("blog", "shop"));
        assert_eq!(needed.restorable["web:1"], "shop", "`jaco rollback --to` can restore it");
        documents.images.remove(1);
        assert_eq!(needed_images(world.state(), &documents), None);
    }
}
