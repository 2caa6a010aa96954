//! Reads from the containers of a deployment which tags it follows.

use std::collections::BTreeSet;

use jaco_model::{
    error::ApiError,
    model::{
        ContainerSpec, DeploymentName, PullPolicy, RegistryBuild, RevisionOrigin, ServiceName,
    },
};
use jaco_state::{
    seal::Keyring,
    state::{ImageFinding, State, StoredService, TagVerdict, was_rolled_back},
};

use crate::admission::deploy::{missing_deployment, open_container};

const WATCHTOWER_PREFIX: &str = "com.centurylinklabs.watchtower.";

/// A tag about which a registry can be asked.
pub(crate) struct FollowedTag {
    /// The reference without its digest.
    pub(crate) image: String,
    /// The digests that the service ran before it first got its current digest.
    pub(crate) superseded: BTreeSet<String>,
}

/// Lists each service with what is known before a check, and with its tag if it follows one.
pub(crate) fn list_tags(
    state: &State,
    keyring: &Keyring,
    name: &DeploymentName,
) -> Result<Vec<(ServiceName, ImageFinding, Option<FollowedTag>)>, ApiError> {
    let revision = state.active_revision(name).ok_or_else(|| missing_deployment(name))?;
    let mut tags = Vec::new();
    for (service, planned) in &revision.services {
        let spec = open_container(state, keyring, service, planned)?;
        let (image, digest) = spec.image.split_once('@').unwrap_or((&spec.image, ""));
        let verdict = match spec.pull_policy {
            _ if planned.schedule.image.contains('@') => TagVerdict::Pinned,
            PullPolicy::Always | PullPolicy::Refresh(_) => TagVerdict::PulledByNodes,
            PullPolicy::Missing if !digest.is_empty() => TagVerdict::Current,
            PullPolicy::Missing | PullPolicy::Never => TagVerdict::Local,
        };
        let mut finding = ImageFinding {
            container: planned.container,
            current: RegistryBuild::from_digest(digest),
            platforms: list_platforms(state, name, service, planned),
            has_opted_out: has_opted_out(&spec),
            undone: list_undone(state, keyring, name, service)?,
            verdict,
            candidate: None,
            failure: None,
        };

        let mut tag = None;
        if finding.verdict == TagVerdict::Current {
            if let Some(earlier) = state.updates(name).findings.get(service) {
                continue_finding(&mut finding, earlier);
            }
            let superseded = list_superseded(state, keyring, name, service, &spec.image)?;
            tag = Some(FollowedTag { image: image.to_owned(), superseded });
        }
        tags.push((service.clone(), finding, tag));
    }
    Ok(tags)
}

/// Keeps what an earlier check has found out, as far as it concerns the same build.
fn continue_finding(finding: &mut ImageFinding, earlier: &ImageFinding) {
    if earlier.current.digest == finding.current.digest {
        finding.current.clone_from(&earlier.current);
        finding.verdict.clone_from(&earlier.verdict);
        finding.candidate.clone_from(&earlier.candidate);
        finding.failure.clone_from(&earlier.failure);
    } else if let Some(installed) = &earlier.candidate
        && installed.build.digest == finding.current.digest
    {
        finding.current.clone_from(&installed.build);
    }
}

/// Returns whether the labels of a container would keep Watchtower from updating it.
fn has_opted_out(spec: &ContainerSpec) -> bool {
    let is_one_of = |key: &str, words: [&str; 3]| {
        let value = spec.labels.get(&format!("{WATCHTOWER_PREFIX}{key}"));
        value.is_some_and(|value| words.contains(&value.trim().to_lowercase().as_str()))
    };
    is_one_of("enable", ["false", "f", "0"])
        || is_one_of("monitor-only", ["true", "t", "1"])
        || is_one_of("no-pull", ["true", "t", "1"])
}

/// Lists the platforms on which a service runs, or could run if it has no replica.
fn list_platforms(
    state: &State,
    name: &DeploymentName,
    service: &ServiceName,
    planned: &StoredService,
) -> BTreeSet<String> {
    if let Some(platform) = &planned.schedule.platform {
        return BTreeSet::from([platform.clone()]);
    }

    let replicas = state.replicas_of_service(name, service);
    let mut nodes = Vec::from_iter(replicas.filter_map(|replica| state.node(replica.node)));
    if nodes.is_empty() {
        nodes.extend(
            state.servers().filter(|server| planned.schedule.has_image_for(&server.facts.platform)),
        );
    }
    nodes.into_iter().map(|node| node.facts.platform.clone()).collect()
}

/// Lists the digests that a service had in the applies that were rolled back.
fn list_undone(
    state: &State,
    keyring: &Keyring,
    name: &DeploymentName,
    service: &ServiceName,
) -> Result<BTreeSet<String>, ApiError> {
    let mut digests = BTreeSet::new();
    let mut restored = u64::MAX;
    for revision in state.stored_revisions(name).rev() {
        match revision.origin {
            RevisionOrigin::Rollback(to) | RevisionOrigin::AutoRollback(to) => {
                restored = restored.min(to)
            }
            RevisionOrigin::Apply if revision.number > restored && revision.update.is_none() => {
                let Some(planned) = revision.services.get(service) else { continue };
                let image = open_container(state, keyring, service, planned)?.image;
                digests.extend(image.split_once('@').map(|(_, digest)| digest.to_owned()));
            }
            _ => {}
        }
    }
    Ok(digests)
}

fn list_superseded(
    state: &State,
    keyring: &Keyring,
    name: &DeploymentName,
    service: &ServiceName,
    current: &str,
) -> Result<BTreeSet<String>, ApiError> {
    let mut digests = BTreeSet::new();
    for revision in state.stored_revisions(name) {
        let Some(planned) = revision.services.get(service) else { continue };
        let image = open_container(state, keyring, service, planned)?.image;
        if image == current {
            break;
        }
        if !was_rolled_back(state, name, revision.number) {
            digests.extend(image.split_once('@').map(|(_, digest)| digest.to_owned()));
        }
    }
    Ok(digests)
}
