//! Repairs the cluster like an operator after the faults.

use std::time::Duration;

use jaco_model::model::{Availability, ReplicaId, ReplicaState};

use super::{World, name};
use crate::{
    invariants::{Checked, Violation, require},
    scenario::{Deployment, Operation},
    site::is_ready,
    upgrade::list_outdated,
};

/// The time between two attempts of the operator.
pub(crate) const REPAIR_INTERVAL: Duration = Duration::from_secs(15);
/// The number of attempts within which all hosts must be back.
const MAX_REPAIRS: u32 = 20;
/// The time within which a cluster without faults must have finished its upgrade.
const UPGRADE_TIMEOUT: Duration = Duration::from_mins(1);
/// The time within which nodes have added to the records of an earlier version.
const RECORDING_TIME: Duration = Duration::from_secs(5);

impl World {
    /// Ends all faults, and waits until each host has a node that is ready.
    pub(crate) async fn repair(&mut self) -> Checked {
        self.end_all_faults().await;
        for _ in 0..MAX_REPAIRS {
            if self.repair_nodes() && self.site.is_whole() {
                return self.restart_ended().await;
            }

            let is_done = |world: &Self| world.site.is_whole() && world.list_repairs().is_empty();
            self.wait_until(REPAIR_INTERVAL, is_done).await?;
        }

        let what = format!("{:?} are left", self.list_repairs());
        Err(Violation { invariant: "the cluster is whole after its faults", what })
    }

    /// Restarts the services that a fault has ended for good. A scenario repairs its own.
    async fn restart_ended(&mut self) -> Checked {
        for id in std::mem::take(&mut self.round.struck) {
            // A short round ends before the node has reported the exit.
            if self.has_unreported_exit(&id) {
                self.wait_until(REPAIR_INTERVAL, |world| !world.has_unreported_exit(&id)).await?;
            }

            let has_ended = self.site.state().replica(&id).is_some_and(|row| row.has_ended());
            if has_ended && !Deployment::exists(id.deployment.as_str()) {
                self.note(format_args!("restart {id}"));
                let result = self.site.client().restart(&id.deployment, &[id.service]).await;
                self.accept(result);
            }
        }
        Ok(())
    }

    /// Returns whether the state shows a replica as running although its container does not.
    fn has_unreported_exit(&self, id: &ReplicaId) -> bool {
        let name = format!("jaco.{id}");
        let hosts = self.site.cluster.hosts().iter();
        let mut containers = hosts.flat_map(|host| host.engine().containers());
        let runs = containers.any(|own| own.name == name && own.status.is_alive());

        let state = self.site.state();
        let observed = state.replica(id).map(|row| row.observed.state);
        observed == Some(ReplicaState::Running) && !runs
    }

    /// Takes the next step until all hosts are nodes that accept replicas. Returns true if nothing is left to do.
    pub(crate) fn repair_nodes(&mut self) -> bool {
        let repairs = self.list_repairs();
        if let Some(leader) = self.leader() {
            for operation in repairs.iter().flatten() {
                self.operate(*operation, leader);
            }
        }
        repairs.is_empty()
    }

    /// Returns whether the nodes have had time to record what only the current version knows.
    pub(crate) fn is_upgraded(&self) -> bool {
        self.held_at.is_none_or(|at| self.now() - at > RECORDING_TIME)
    }

    /// Ends the remaining holds, and waits until all members have the current version.
    pub(crate) async fn finish_upgrade(&mut self) -> Checked {
        self.site.upgrade.hurry();
        let list = |world: &Self| list_outdated(&world.site.state());
        if !list(self).is_empty() {
            self.wait_until(UPGRADE_TIMEOUT, |world| list(world).is_empty()).await?;
        }
        require(list(self).is_empty(), "the cluster reaches the current version", || {
            list(self).join("; ")
        })
    }

    /// Lists the next operation for each host that is not in order, or `None` if it needs only time.
    fn list_repairs(&self) -> Vec<Option<Operation>> {
        let leader = self.leader().map(|at| self.site.cluster.host(at));
        let Some(state) = leader.and_then(|host| host.state()) else { return vec![None] };

        let mut repairs = Vec::new();
        for host in self.site.hosts() {
            let row = state.nodes().find(|node| node.name == name(host).as_str());
            let operation = match (row, self.site.cluster.host(host).member()) {
                _ if self.is_in_former_cluster(host) => Some(Operation::Join(host)),
                (None, None) => Some(Operation::Join(host)),
                (Some(row), None) if self.site.is_blank(host) && state.is_former_member(row.id) => {
                    Some(Operation::Join(host))
                }
                // The host has lost its disk, so its old node must be removed first.
                (Some(row), None) if row.availability != Availability::Leaving || !row.forced => {
                    Some(Operation::Avail(host, Availability::Leaving, true))
                }
                (Some(row), Some(id))
                    if row.id == id
                        && row.availability != Availability::Active
                        && !state.is_witness(id) =>
                {
                    Some(Operation::Avail(host, Availability::Active, false))
                }
                (Some(row), Some(id)) if row.id == id && is_ready(&state, row) => {
                    continue;
                }
                _ => None,
            };
            repairs.push(operation);
        }
        repairs
    }
}
