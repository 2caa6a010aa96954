//! Carries out the commands for whole applications.

use std::collections::BTreeMap;

use jaco_client::{DeploymentRestoreOptions, Error};
use jaco_model::model::{DeploymentName, DrillStage, VolumeTransfer};
use jaco_state::scheduler::drills::list_drillable;

use super::operator::{Attempt, Checked, Operator};
use crate::{invariants::Violation, ledger::files::Write, workloads::reports};

/// Returns the last write that each volume of a restore gets, if the ledger can tell.
fn list_installs(restore: &VolumeTransfer) -> BTreeMap<String, Option<Write>> {
    let mut stored = restore.list_backups().flat_map(|backup| &backup.volumes);
    let mut installs = BTreeMap::new();
    for volume in &restore.volumes {
        let last = stored.next().and_then(|stored| Write::from_size(stored.bytes));
        installs.insert(volume.id.to_string(), last);
    }
    installs
}

impl Operator<'_> {
    pub(super) async fn restore_lost(&mut self, deployment: &str) -> Checked {
        self.note(format_args!("restore what {deployment} has lost"));
        let name: DeploymentName = deployment.parse().expect("a deployment has a valid name");
        let client = self.world.site.client();
        let options = DeploymentRestoreOptions::new().with_only_lost(true);
        let mut started = client.start_deployment_restore(&name, &options).await;
        let confirmed = started.as_ref().err().map(Error::hazards).unwrap_or_default();
        if !confirmed.is_empty() {
            self.note(format_args!("  confirmed: {confirmed:?}"));
            started =
                client.start_deployment_restore(&name, &options.with_allowed(confirmed)).await;
        }

        // The ledger must know of all restores before the first one installs anything.
        let restores = self.accept(started).unwrap_or_default();
        let faults = self.world.fault_count;
        for restore in &restores {
            self.open_transfer(restore.accepted(), list_installs(restore.accepted()));
        }

        for restore in restores {
            let failed = self.wait_for_transfer(restore.accepted()).await?;
            if let Some(failed) = failed.filter(|_| self.world.fault_count == faults) {
                return Err(Violation {
                    invariant: "an accepted restore succeeds unless a host fails",
                    what: format!("{deployment}: {}", failed.reason.unwrap_or_default()),
                });
            }
        }
        Ok(Attempt::Made)
    }

    /// Starts drills. They may fail, but the ledger holds meanwhile, whatever else happens.
    pub(super) async fn drill(&mut self) -> Checked {
        self.note(format_args!("drill"));
        // An empty list means all deployments. But the workload of reports knows every incident of
        // its own, and a failed drill would be another one.
        let state = self.world.site.state();
        let is_judged = |name: &DeploymentName| name.as_str() == reports::project::DEPLOYMENT;
        let mut names = Vec::new();
        if state.deployments().any(|row| is_judged(&row.name)) {
            names.extend(list_drillable(&state).filter(|name| !is_judged(name)).cloned());
            if names.is_empty() {
                return Ok(Attempt::Skipped);
            }
        }

        let started = self.world.site.client().start_drills(&names).await;
        if self.accept(started).is_some() && self.world.fault_count == 0 {
            let has_ended = |drill: &jaco_model::model::Drill| drill.stage == DrillStage::Ended;
            self.wait_until(|world| world.site.state().drills().all(has_ended)).await?;
        }
        Ok(Attempt::Made)
    }
}
