//! Repairs the deployments like an operator after the faults.

use jaco_model::model::{DeploymentPhase, RunHistory};

use crate::{
    scenario::{Deployment, Layout, Operation, Recipe},
    site::VolumeSupport,
    world::{World, data::commands::phase_of},
};

impl World {
    /// Applies a manifest that can run to each existing deployment, and gives up destroyed volumes.
    pub(super) fn repair_deployments(&mut self, round: u32) {
        let Some(leader) = self.site.cluster.leader() else { return };
        let Some(state) = self.site.cluster.host(leader).state() else { return };
        // Only among other workloads can a fault destroy the volumes of these deployments.
        let may_lose_volumes = self.site.plan.volumes == VolumeSupport::Files;
        if may_lose_volumes && !self.list_missing_volumes().is_empty() {
            self.operate(Operation::ForgetMissingVolumes, leader);
        }

        for deployment in Deployment::ALL {
            let named = deployment.name().parse().expect("our names are valid");
            let there = state.deployment(&named);
            if there.is_some_and(|d| d.phase == DeploymentPhase::Running) {
                let recipe = Recipe::good(100 + round, 2);
                self.operate(Operation::Apply(deployment, recipe), leader);
            }
        }
    }

    /// Applies a manifest that can run to the deployment with labels, until the cluster converges.
    pub(super) fn repair_wiki(&mut self) {
        let Some(leader) = self.leader() else { return };
        let phase = phase_of(&self.newest_state(), Deployment::Wiki);
        if phase == Some(DeploymentPhase::Running) && !self.unsettled().is_empty() {
            self.operate(Operation::Apply(Deployment::Wiki, Recipe::good(100, 2)), leader);
        }
    }

    /// Lets the deployments mount all their data, which checks every token, and gives up the volumes that have vanished.
    /// Returns true if nothing is left to do.
    pub(super) fn repair_data(&mut self) -> bool {
        let Some(leader) = self.leader() else { return false };
        let state = self.newest_state();
        let layout = Layout::with_all_sources();
        let mut is_repaired = true;
        for deployment in Deployment::WITH_DATA {
            let name = deployment.name().parse().expect("our names are valid");
            let services = state.active_revision(&name).map_or(0, |r| r.services.len());
            // A service that has exited with status 0 stays so until it is changed or restarted.
            let has_exited = state.replicas_of(&name).any(|replica| {
                replica.is_completed() && self.exited.contains(&format!("jaco.{}", replica.id))
            });
            let operation = match phase_of(&state, deployment) {
                Some(DeploymentPhase::Stopped) => Operation::Start(deployment),
                _ if services != layout.services().count() => {
                    Operation::ApplyLayout(deployment, layout)
                }
                _ if has_exited => Operation::Restart(deployment),
                _ => continue,
            };
            is_repaired = false;
            self.operate(operation, leader);
        }
        if !is_repaired || !self.unsettled().is_empty() {
            self.operate(Operation::ForgetMissingVolumes, leader);
        }
        is_repaired
    }

    /// Returns the scheduled runs of the deployment with a schedule, unless it is stopped.
    #[must_use]
    pub(super) fn run_history(&self) -> Option<RunHistory> {
        let state = self.site.cluster.host(self.site.cluster.leader()?).state()?;
        let row = state.deployment(&Deployment::Timed.name().parse().expect("our names are valid"));
        let row = row.filter(|d| d.phase == DeploymentPhase::Running)?;
        row.ticks.get("app").cloned()
    }

    /// Stops the deployment with a schedule, so that the cluster can become idle.
    pub(super) fn suspend(&mut self) {
        if let Some(leader) = self.site.cluster.leader() {
            self.operate(Operation::Stop(Deployment::Timed), leader);
        }
    }

    /// Returns true if all scheduled runs have ended.
    #[must_use]
    pub(super) fn runs_have_ended(&self) -> bool {
        let state = self.site.cluster.leader().and_then(|at| self.site.cluster.host(at).state());
        state.is_some_and(|state| {
            state.replicas().filter(|r| r.tick.is_some()).all(|r| !r.takes_room() && r.has_ended())
        })
    }
}
