//! Finds the containers that write to the volumes of a transfer, and waits for them to stop.

use std::{sync::Arc, time::Duration};

use jaco_model::model::{Assignment, CopyConsistency, Intent, Replica, VolumeRef};
use jaco_runtime::{
    container::{Capability, Container, ContainerSummary, label},
    spec::replica_labels,
};
use jaco_state::state::{CopyOrigin, State, Transfer};
use tokio::time::sleep;

use super::{NodeTransfers, error::TransferError};

pub(super) const STOP_POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Returns whether the agent has an assignment under which it starts no container for a replica
/// that a transfer holds.
fn knows_hold(assignment: Option<&Assignment>, held: &Replica) -> bool {
    let Some(assignment) = assignment else { return false };
    let Some(assigned) = assignment.replicas.get(&held.id) else { return true };

    assigned.intent == Intent::Remove
        || (held.intent == Intent::Run && assigned.generation >= held.generation)
}

/// Returns whether a replica that was held has rightly got this container since. An apply releases
/// a replica by taking its volume away.
fn is_released_successor(state: &State, held: &Replica, container: &ContainerSummary) -> bool {
    let generation = container.labels.get(label::GENERATION).and_then(|text| text.parse().ok());
    let is_released = state.replica(&held.id).is_some_and(|row| {
        row.intent == Intent::Run
            && state.holding_transfer(row).is_none()
            && state.find_safety_hold(row).is_none()
    });
    is_released && generation >= Some(held.generation)
}

impl NodeTransfers {
    /// Lists the containers that write to volumes. Fails if JACO does not manage one of them.
    pub(super) async fn list_writers(
        &self,
        volumes: &[VolumeRef],
    ) -> Result<Vec<Container>, TransferError> {
        Ok(self.files.list_writers(&self.list_locations(volumes)).await?)
    }

    /// Checks that the writers of an origin can be held still.
    pub(super) async fn check_writers(
        &self,
        volumes: &[VolumeRef],
        origin: &CopyOrigin,
    ) -> Result<(), TransferError> {
        let CopyOrigin::Volumes(consistency) = origin else { return Ok(()) };

        let writers = self.list_writers(volumes).await?;
        if *consistency == CopyConsistency::Pause && !writers.is_empty() {
            self.require(Capability::Pause, "set `consistency: stop` for the volume in jaco.yaml")?;
        }
        Ok(())
    }

    /// Waits until the services of a transfer may be stopped, and shows clients the obstacle.
    pub(super) async fn wait_for_jobs(&self, transfer: &Transfer) {
        self.wait_until(|state| {
            let obstacle = state.find_stop_obstacle(transfer);
            let is_clear = obstacle.is_none();
            self.progress.show_obstacle(&transfer.id, obstacle);
            is_clear
        })
        .await;
    }

    /// Waits until the replicas that a transfer holds have no containers, and the agent knows that
    /// it must not start any.
    pub(super) async fn wait_until_stopped(
        &self,
        transfer: &Transfer,
    ) -> Result<(), TransferError> {
        let state = self.state();
        for replica in state.interrupted_replicas(transfer) {
            if !state.stays_ended(&replica, transfer) {
                self.wait_until_removed(&replica).await?;
            }
        }

        // The undone version of a replica may write to volumes that its restored version lacks.
        let (_, volumes) = transfer.interrupted_volumes();
        let is_owner = |replica: &Replica| {
            volumes.iter().any(|volume| volume.deployment == replica.id.deployment)
        };
        self.wait_until(|state| {
            let mut local = state.replicas_on(self.membership.id);
            !local.any(|replica| is_owner(replica) && state.may_run_undone_version(replica))
        })
        .await;

        if let Some(writer) = self.list_writers(volumes).await?.first() {
            let name = &writer.name;
            return Err(TransferError::fail(format!(
                "the container {name} also writes to the data"
            )));
        }
        Ok(())
    }

    pub(super) async fn wait_until_removed(&self, replica: &Replica) -> Result<(), TransferError> {
        let is_known =
            |assignment: &Option<Arc<Assignment>>| knows_hold(assignment.as_deref(), replica);
        // An agent that has stopped starts no container either.
        let _ = self.assignments.clone().wait_for(is_known).await;

        let labels = replica_labels(self.membership.cluster, &replica.id.to_string());
        loop {
            let containers = self.runtime.list(&labels).await?;
            let state = self.state();
            if containers.iter().all(|own| is_released_successor(&state, replica, own)) {
                return Ok(());
            }
            sleep(STOP_POLL_INTERVAL).await;
        }
    }
}
