//! Repairs the cluster like an operator after the faults.

use std::time::Duration;

use jaco_model::model::{Availability, DeploymentPhase, NodeStatus, RunHistory, Timestamp};

use super::{BEGINNING, World, WorldError, data::commands::phase_of, name};
use crate::scenario::{Deployment, Layout, Operation, Recipe};

impl World {
    /// Takes the next step until all hosts are nodes that accept replicas. Returns true if nothing is left to do.
    ///
    /// # Errors
    /// [`WorldError::Start`].
    pub async fn repair_nodes(&mut self) -> Result<bool, WorldError> {
        let Some(leader) = self.leader() else { return Ok(false) };
        let Some(state) = self.cluster.host(leader).state() else { return Ok(false) };
        let mut left = false;
        for host in 0..self.hosts {
            let row = state.nodes().find(|n| n.name == name(host).as_str()).cloned();
            let member = self.cluster.host(host).member();
            match (row, member) {
                _ if self.is_in_former_cluster(host) => {
                    left = true;
                    self.operate(Operation::Join(host), leader);
                }
                (None, None) => {
                    left = true;
                    self.operate(Operation::Join(host), leader);
                }
                // The host has lost its disk, so its old node must be removed first.
                (Some(row), None) if row.availability != Availability::Leaving || !row.forced => {
                    left = true;
                    self.operate(Operation::Avail(host, Availability::Leaving, true), leader);
                }
                (Some(row), Some(id))
                    if row.id == id && row.availability != Availability::Active =>
                {
                    left = true;
                    self.operate(Operation::Avail(host, Availability::Active, false), leader);
                }
                (Some(row), Some(id)) if row.id == id && row.status == NodeStatus::Ready => {}
                _ => left = true,
            }
        }
        Ok(!left)
    }

    /// Applies a manifest that can run to each existing deployment.
    pub fn repair_deployments(&mut self, round: u32) {
        let Some(leader) = self.cluster.leader() else { return };
        let Some(state) = self.cluster.host(leader).state() else { return };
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
    pub fn repair_wiki(&mut self) {
        let Some(leader) = self.leader() else { return };
        let phase = phase_of(&self.newest_state(), Deployment::Wiki);
        if phase == Some(DeploymentPhase::Running) && !self.unsettled().is_empty() {
            self.operate(Operation::Apply(Deployment::Wiki, Recipe::good(100, 2)), leader);
        }
    }

    /// Lets the deployments mount all their data, which checks every token, and gives up the volumes that have vanished.
    /// Returns true if nothing is left to do.
    pub fn repair_data(&mut self) -> bool {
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
    pub fn run_history(&self) -> Option<RunHistory> {
        let state = self.cluster.host(self.cluster.leader()?).state()?;
        let row = state.deployment(&Deployment::Timed.name().parse().expect("our names are valid"));
        let row = row.filter(|d| d.phase == DeploymentPhase::Running)?;
        row.ticks.get("app").cloned()
    }

    /// Stops the deployment with a schedule, so that the cluster can become idle.
    pub fn suspend(&mut self) {
        if let Some(leader) = self.cluster.leader() {
            self.operate(Operation::Stop(Deployment::Timed), leader);
        }
    }

    /// Returns true if all scheduled runs have ended.
    #[must_use]
    pub fn runs_have_ended(&self) -> bool {
        let state = self.cluster.leader().and_then(|at| self.cluster.host(at).state());
        state.is_some_and(|state| {
            state.replicas().filter(|r| r.tick.is_some()).all(|r| !r.takes_room() && r.has_ended())
        })
    }

    /// Returns the time of a correct clock.
    #[must_use]
    pub fn true_time(&self) -> Timestamp {
        BEGINNING.after(self.now())
    }

    /// Waits for some simulated time.
    pub async fn pass(&self, time: Duration) {
        tokio::time::sleep(time).await;
    }
}
