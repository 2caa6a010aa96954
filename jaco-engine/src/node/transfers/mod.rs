//! Carries out this node's part of the transfers in the state.
//!
//! Each open transfer has a task on its source and on its target. The task asks a pure function for
//! the next step, carries it out, and reports the result to the cluster. Any step may be repeated,
//! so a restarted daemon simply continues. `docs/design/volume-transfers.md` has the phases.
//!
//! | task | modules |
//! |---|---|
//! | decide | [`operation`], [`step`], [`retry`] |
//! | loop | [`driver`], [`schedule`], [`standby`], [`phase_log`] |
//! | carry out a step | [`send`], [`recovery`], [`backups`], [`install`], [`retire`] |
//! | compare the disk with the state | [`marks`], [`sweep`], [`trash`], [`vanished`] |
//! | serve other nodes | [`calls`], [`checks`], [`receive`], [`dumps`], [`repositories`] |

mod backups;
mod calls;
mod checks;
mod description;
mod driver;
mod dumps;
mod error;
mod examination;
mod files;
mod install;
mod last_write;
pub(super) mod mark_file;
mod marks;
mod needs;
mod origin;
mod outages;
mod phase_log;
mod progress;
mod receive;
mod recovery;
mod remote_store;
mod repositories;
mod restore_plan;
mod retire;
mod retry;
mod schedule;
mod send;
mod standby;
mod step;
mod store;
mod streams;
mod sweep;
mod sweep_log;
#[cfg(test)]
mod test_rows;
mod trash;
mod vanished;
mod writers;

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex},
};

use jaco_control::rpc::{Api, Membership};
use jaco_model::model::{Actor, Assignment, DeploymentName};
use jaco_runtime::{ContainerRuntime, reconcile::VolumeFiles};
use jaco_state::{
    command::{AdvanceTransfer, Command, Outcome, TransferEvent},
    state::{State, Transfer},
};
use tokio::sync::watch;

use super::{backups::BackupTargets, containers::engine_memory::RememberingEngine};
pub(super) use backups::admit_recipients;
use error::TransferError;
pub(super) use files::BlockingStream;
use outages::OutageTimers;
use progress::ProgressTable;

/// The transfers and copies of a member.
pub(crate) struct NodeTransfers {
    api: Arc<Api>,
    membership: Arc<Membership>,
    runtime: Arc<dyn ContainerRuntime>,
    /// The same engine, with what it last responded.
    engine: Arc<RememberingEngine>,
    outages: OutageTimers,
    files: Arc<VolumeFiles>,
    assignments: watch::Receiver<Option<Arc<Assignment>>>,
    targets: BackupTargets,
    /// Held while a thread writes to the repository of a deployment. That thread may outlive its
    /// transfer for a moment.
    repository_locks: Mutex<BTreeMap<DeploymentName, Arc<tokio::sync::Mutex<()>>>>,
    progress: ProgressTable,
    /// Held while the marks of volumes are read or written.
    marking: tokio::sync::Mutex<()>,
}

impl NodeTransfers {
    pub(crate) fn new(
        targets: BackupTargets,
        engine: Arc<RememberingEngine>,
        files: Arc<VolumeFiles>,
        assignments: watch::Receiver<Option<Arc<Assignment>>>,
    ) -> Self {
        Self {
            api: Arc::clone(&targets.api),
            membership: Arc::clone(&targets.membership),
            runtime: engine.clone(),
            engine,
            outages: OutageTimers::new(Arc::clone(&targets.api.clock)),
            files,
            assignments,
            targets,
            repository_locks: Mutex::default(),
            progress: ProgressTable::default(),
            marking: tokio::sync::Mutex::default(),
        }
    }

    fn state(&self) -> Arc<State> {
        self.membership.state.newest()
    }

    /// Waits until the state satisfies a condition. Never returns if the state machine stops first.
    async fn wait_until(&self, holds: impl Fn(&State) -> bool) {
        let mut states = self.membership.state.subscribe();
        while !holds(&states.newest()) {
            if states.changed().await.is_err() {
                std::future::pending::<()>().await;
            }
        }
    }

    async fn submit(&self, command: Command) -> Result<(), TransferError> {
        let actor = Actor::system(Some(self.api.node.clone()));
        match self.membership.submitter.submit(actor, None, command).await {
            Ok(Outcome::Rejected(error)) | Err(error) => Err(TransferError::from_proposal(error)),
            Ok(_) => Ok(()),
        }
    }

    /// Reports an event, and waits until this node's state contains it.
    ///
    /// Only the step number of `transfer` advances, so that work which spans several phases can
    /// report again.
    async fn report(
        &self,
        transfer: &mut Transfer,
        event: TransferEvent,
    ) -> Result<(), TransferError> {
        let id = &transfer.id;
        let step = transfer.step;
        let advance = AdvanceTransfer { id: id.clone(), step: Some(step), event };
        self.submit(Command::AdvanceTransfer(advance)).await?;
        self.progress.show_error(id, None);

        self.wait_until(|state| state.transfer(id).is_none_or(|current| current.step > step)).await;
        transfer.step += 1;
        Ok(())
    }
}
