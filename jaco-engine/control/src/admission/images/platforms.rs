//! Tells the scheduler for which platforms the images of a manifest exist.

use std::collections::{BTreeMap, BTreeSet};

use jaco_api::{
    error::{ApiError, ErrorCode},
    model::{Feature, Node},
};

use crate::{admission::Admitted, state::State};

impl Admitted {
    /// Records the platforms of pinned images, and refuses an image that no node can run.
    pub(crate) fn record_platforms(
        &mut self,
        state: &State,
        platforms: &BTreeMap<String, BTreeSet<String>>,
    ) -> Result<(), ApiError> {
        let deployment = &self.document.deployment;
        for (name, (schedule, spec)) in &mut self.document.services {
            let is_chosen = schedule.platform.is_some() || !state.supports(Feature::PinnedBuilds);
            let listed = platforms.get(&spec.image).filter(|_| !is_chosen);
            schedule.set_image_platforms(listed.unwrap_or(&BTreeSet::new()));
            let fits = |node: &Node| schedule.has_image_for(&node.facts.platform);
            let mut replicas = state.replicas_of_service(deployment, name);
            let is_stuck = replicas.any(|r| {
                r.running_since.is_none() && state.node(r.node).is_some_and(|node| !fits(node))
            });
            let unchanged =
                state.service(deployment, name).filter(|old| old.container == spec.digest());
            if let Some(old) = unchanged.filter(|_| !is_stuck) {
                // What has become known since the last apply is no change by itself.
                schedule.set_image_platforms(
                    &old.schedule.image_platforms().into_iter().map(str::to_owned).collect(),
                );
            } else if !state.nodes().any(|node| fits(node)) {
                let (image, listed) = (&schedule.image, schedule.image_platforms().join(" and "));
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
