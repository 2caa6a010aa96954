//! Decides about an apply from one state and the facts that have been collected so far.
//!
//! Some facts depend on others: only an authorized manifest says which paths and images matter, and
//! only a pinned image has ports. So a decision may name what it lacks, and is then made again.

use std::collections::{BTreeMap, BTreeSet};

use jaco_manifest::Diagnostic;
use jaco_model::{
    error::{ApiError, ErrorCode},
    model::{Principal, Timestamp},
    pb,
};
use jaco_state::{seal::Keyring, state::State};

use super::{
    AdmittedManifest, ImagePorts, PathsOfNodes, RequestedManifest, Review, RevisionCause,
    RouteImage, StorageFacts, TagMeanings, TagUse, TaggedImage, open_definition,
    port_probes::{PortProbe, list_port_probes},
};

/// The facts about the images of an apply. They outlive an attempt, because registries count every
/// lookup of a tag.
#[derive(Debug, Default)]
pub(crate) struct ImageFacts {
    /// The builds that tags stand for; `None` until they have been looked up.
    pub(crate) tags: Option<TagMeanings>,
    /// The platforms of these builds and of built images, by reference.
    pub(crate) platforms: BTreeMap<String, BTreeSet<String>>,
    pub(crate) ports: ImagePorts,
}

/// The facts about an apply that neither its manifest nor the state has.
#[derive(Debug, Default)]
pub(crate) struct ApplyFacts {
    pub(crate) storage: StorageFacts,
    pub(crate) images: ImageFacts,
    /// The mounted paths that each node has; `None` until the nodes have been asked.
    pub(crate) paths: Option<PathsOfNodes>,
    /// True once the nodes have been asked for the ports of the images that they hold.
    pub(crate) has_held_ports: bool,
    /// The hazards that the probes have found; `None` until they have run.
    pub(crate) closed_ports: Option<Vec<Diagnostic>>,
}

/// The facts without which a decision cannot go on.
pub(crate) enum MissingFacts {
    /// What the nodes and the registries say about the images and the paths of a manifest.
    Sources {
        tagged: BTreeMap<TaggedImage, TagUse>,
        built: BTreeSet<String>,
        paths: BTreeSet<String>,
    },
    /// The ports of these images, if a node has them.
    HeldPorts { images: Vec<RouteImage>, tags: TagMeanings },
    /// The ports of images that no node has. The warnings are those that are certain already.
    FetchedPorts { images: Vec<RouteImage>, tags: TagMeanings, warnings: Vec<Diagnostic> },
    /// Whether new destinations accept connections.
    OpenPorts(Vec<PortProbe>),
}

/// A manifest that nothing changes any more, with all its warnings.
pub(crate) struct ApplyDecision {
    pub(crate) admitted: AdmittedManifest,
    pub(crate) review: Review,
    /// The builds that its containers get.
    pub(crate) tags: TagMeanings,
}

/// The result of a decision that has not refused the manifest.
pub(crate) enum Admission {
    Decided(Box<ApplyDecision>),
    Lacks(MissingFacts),
}

impl RequestedManifest<'_> {
    /// Decides what an apply does, or names the facts that this needs first.
    pub(crate) fn decide(
        &self,
        (stored, now): (&State, Timestamp),
        (who, keyring): (&Principal, &Keyring),
        request: &pb::ApplyRequest,
        facts: &ApplyFacts,
    ) -> Result<Admission, ApiError> {
        let deployment = self.deployment();
        // The caller needs the same permissions for data that has lost its row as for foreign data.
        let mut admitted = self.admit(stored, who, keyring, &facts.storage)?;
        let recalled = self.recall_data(stored, &facts.storage, &admitted.found);
        let state = &stored.rehearse_records(&recalled, now);
        if !recalled.is_empty() {
            admitted = self.admit(state, who, keyring, &facts.storage)?;
        }

        // An old document that cannot be read must not prevent a new one.
        let in_force = state
            .active_revision(deployment)
            .and_then(|revision| open_definition(state, keyring, deployment, revision).ok());
        let tagged = admitted.tagged_images(in_force.as_ref());
        let paths = admitted.host_paths();
        let lacks_paths = facts.paths.is_none() && !paths.is_empty();
        let Some(mut tags) = facts.images.tags.clone().filter(|_| !lacks_paths) else {
            let built = admitted.built_images();
            return Ok(Admission::Lacks(MissingFacts::Sources { tagged, built, paths }));
        };

        // Data keeps its rejected builds and its earlier versions when its deployment is renamed.
        let as_heir = &state.rehearse_records(&admitted.list_inherited(state), now);
        if !tagged.is_empty() || admitted.is_unattended() {
            admitted.skip_rejected_builds(as_heir, keyring, &mut tags);
            admitted.pin_images(state, keyring, in_force.as_ref(), &tags);
        }
        if admitted.is_unattended() {
            refuse_missing_images(&admitted.warnings)?;
        }
        let review = admitted.compare(state, keyring, who, &facts.storage, RevisionCause::Apply);
        admitted.warnings.extend_from_slice(review.findings());
        admitted.record_platforms(state, &facts.images.platforms)?;
        if let Some(found) = facts.paths.as_ref().filter(|_| !paths.is_empty()) {
            admitted.follow_paths(state, found)?;
        }

        let images = admitted.list_route_images(state);
        if !images.is_empty() && !facts.has_held_ports {
            return Ok(Admission::Lacks(MissingFacts::HeldPorts { images, tags }));
        }
        let images = admitted.list_images_to_fetch(state, &facts.images.ports);
        if !images.is_empty() && !request.dry_run {
            let warnings = admitted.warnings;
            return Ok(Admission::Lacks(MissingFacts::FetchedPorts { images, tags, warnings }));
        }
        admitted.set_route_ports(state, &facts.images.ports, request.dry_run)?;
        admitted.choose_safety_point(as_heir, keyring, &facts.storage, request.safety_point)?;

        let (after, _) = admitted.simulate(state, now);
        let probes = list_port_probes(deployment, state, &after);
        if !probes.is_empty() && facts.closed_ports.is_none() {
            return Ok(Admission::Lacks(MissingFacts::OpenPorts(probes)));
        }
        admitted.warnings.extend(facts.closed_ports.iter().flatten().cloned());

        if let Some(repo) = state.find_repo_of(deployment)
            && facts.storage.commit.is_none()
        {
            let message = format!("{deployment} is deployed from repository {repo}");
            let hint = "this apply holds until a commit changes the deployment".to_owned();
            admitted.warnings.push(Diagnostic::of_cluster(message, Some(hint)));
        }
        admitted.inactive = self.seal_inactive(keyring, &facts.storage, request);
        admitted.include_recalled(stored, recalled);
        Ok(Admission::Decided(Box::new(ApplyDecision { admitted, review, tags })))
    }
}

/// Keeps a commit waiting whose image a pipeline may not have pushed yet. A failed rollout would
/// not be tried again.
fn refuse_missing_images(warnings: &[Diagnostic]) -> Result<(), ApiError> {
    let Some(image) = warnings.iter().find_map(Diagnostic::missing_image) else { return Ok(()) };
    let message = format!("neither its registry nor a node provides the image {image}");
    let hint = "push it, or check its name and `jaco registry login`";
    Err(ApiError::new(ErrorCode::ImagePullFailed, message).with("hint", hint))
}
