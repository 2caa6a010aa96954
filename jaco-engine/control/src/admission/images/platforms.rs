//! Tells the scheduler for which platforms the images of a manifest exist.

use std::collections::{BTreeMap, BTreeSet};

use super::builds::has_content_tag;
use jaco_model::{
    error::{ApiError, ErrorCode},
    model::{Node, PullPolicy, runs_on},
};
use jaco_state::state::State;

use crate::admission::AdmittedManifest;

/// Adds the platforms on which engines fall back to a listed 32-bit image.
pub(crate) fn add_fallback_platforms(listed: &mut BTreeSet<String>) {
    for (narrow, wide) in [("linux/386", "linux/amd64"), ("linux/arm", "linux/arm64")] {
        if listed.iter().any(|built_for| !built_for.is_empty() && runs_on(narrow, built_for)) {
            listed.insert(wide.to_owned());
        }
    }
}

impl AdmittedManifest {
    /// Returns the images that `jaco apply --build` has sent.
    pub(crate) fn built_images(&self) -> BTreeSet<String> {
        let images = self.document.services.values().map(|(_, spec)| spec);
        let built = images
            .filter(|spec| spec.pull_policy == PullPolicy::Never && has_content_tag(&spec.image));
        built.map(|spec| spec.image.clone()).collect()
    }

    /// Records the platforms of pinned images, and refuses an image that no node can run.
    pub(crate) fn record_platforms(
        &mut self,
        state: &State,
        platforms: &BTreeMap<String, BTreeSet<String>>,
    ) -> Result<(), ApiError> {
        let deployment = &self.document.deployment;
        for (name, (schedule, spec)) in &mut self.document.services {
            let is_chosen = schedule.platform.is_some();
            let old = state.active_service(deployment, name);
            let known = old.map(|old| old.schedule.image_platforms.clone()).unwrap_or_default();
            // The digest stays while its registry is unreachable.
            let is_same = schedule.image != spec.image
                && old.is_some_and(|old| old.schedule.image == schedule.image);
            schedule.image_platforms = match platforms.get(&spec.image) {
                _ if is_chosen => BTreeSet::new(),
                Some(listed) => listed.clone(),
                None if is_same => known.clone(),
                None => BTreeSet::new(),
            };

            let fits = |node: &Node| schedule.has_image_for(&node.facts.platform);
            let mut replicas = state.replicas_of_service(deployment, name);
            let is_stuck = replicas.any(|r| {
                r.running_since.is_none() && state.node(r.node).is_some_and(|node| !fits(node))
            });
            if !is_stuck && old.is_some_and(|old| spec.is_stored_as(old.container)) {
                // What has become known since the last apply is no change by itself.
                schedule.image_platforms = known;
            } else if !state.servers().any(|node| fits(node)) {
                let image = &schedule.image;
                let listed = Vec::from_iter(schedule.image_platforms.iter().map(String::as_str));
                let listed = listed.join(" and ");
                let message = format!(
                    "no node can run {deployment}/{name}: {image} exists only for {listed}"
                );
                let hint = "build it for the platform that `jaco node inspect` shows";
                return Err(ApiError::new(ErrorCode::ValidationFailed, message).with("hint", hint));
            }

            if let Some((planned, _)) = self.command.services.get_mut(name) {
                planned.clone_from(schedule);
            }
        }
        Ok(())
    }
}
