//! Finds a manifest that would replace another project of the same name.

use std::collections::BTreeSet;

use jaco_model::model::{DeploymentDefinition, DeploymentPhase, Hazard, image_repository};

use super::{Comparison, Finding};
use crate::admission::volumes::list_names;

/// Lists the repositories of a manifest's images. Those that are built get the deployment's name,
/// and prove nothing.
fn list_repositories(document: &DeploymentDefinition) -> BTreeSet<&str> {
    let prefix = format!("{}.", document.deployment);
    let all = document.services.values().map(|(_, container)| image_repository(&container.image));
    all.filter(|repository| !repository.starts_with(&prefix)).collect()
}

impl Comparison<'_> {
    pub(super) fn find_replaced_project(&self) -> Option<Finding> {
        let name = self.deployment;
        let stays = !matches!(self.state.deployment(name)?.phase, DeploymentPhase::Deleting { .. });
        // A new directory of a repository may name any deployment.
        let takes_over = self.facts.commit.as_ref().is_some_and(|commit| commit.takes_over);
        let origin = if takes_over {
            "which this repository has not created"
        } else {
            "whose name comes from the directory"
        };
        if !stays || !(takes_over || self.facts.named_after_directory) {
            return None;
        }

        let active = self.active?;
        let next = self.next;
        let old = &active.services;
        let removed =
            Vec::from_iter(old.keys().filter(|service| !next.services.contains_key(*service)));

        // Many projects have a service `web` and a volume `data`, so names in common prove little.
        let leaves_data = removed.iter().any(|service| !old[*service].0.written_data().is_empty());
        let adds_service = next.services.keys().any(|service| !old.contains_key(service));
        let shares_volume = next.volumes.keys().any(|key| active.volumes.contains_key(key));
        let [images, next_images] = [active, next].map(list_repositories);
        let has_data = old.values().any(|(schedule, _)| !schedule.written_data().is_empty());
        let replaces_images =
            !images.is_empty() && !next_images.is_empty() && images.is_disjoint(&next_images);

        let consequence = format!("{} would be removed", list_names(&removed));
        let difference = if !old.is_empty() && removed.len() == old.len() {
            format!("none of this file's services; {consequence}")
        } else if leaves_data && adds_service && !active.volumes.is_empty() && !shares_volume {
            format!("none of this file's volumes; {consequence}")
        } else if takes_over && !removed.is_empty() {
            format!("services that are not committed; {consequence}")
        } else if replaces_images && has_data {
            format!("none of this file's images; {} would get its data", list_names(next_images))
        } else {
            return None;
        };
        let message = format!("the deployment {name}, {origin}, has {difference}");
        let hint = "if this is another project, give it a `name` in the compose file";
        Some(Finding::new(true, Hazard::ProjectReplaced, message, hint))
    }
}
