//! Runs a task for each open transfer of this node, which carries out one step after another.
//!
//! Nothing here depends on the kind or the phase of a transfer: [`step`] and [`retry`] decide.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use jaco_raft::{retry::Backoff, watch::StateWatch};
use jaco_state::{
    command::TransferEvent,
    state::{State, Transfer},
};
use tokio::{
    sync::watch,
    time::{Instant, sleep, timeout},
};
use tokio_util::task::AbortOnDropHandle;

use super::{
    NodeTransfers,
    error::TransferError,
    phase_log::{PhaseLog, RetryLog},
    retry::{self, TransferPosition, UnchangedTimer},
    send::PhaseStart,
    step::{self, TransferFacts, TransferRole, TransferStep},
};

const MIN_RETRY_DELAY: Duration = Duration::from_millis(200);
const MAX_RETRY_DELAY: Duration = Duration::from_secs(5);
const OBSTACLE_CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// An open transfer in which this node has a part.
struct OwnTransfer {
    log: PhaseLog,
    _driver: AbortOnDropHandle<()>,
}

impl NodeTransfers {
    /// Runs until the state machine stops.
    pub(crate) async fn run(self: Arc<Self>, mut caught_up: watch::Receiver<bool>) {
        // An outdated state could make this node repeat a step of a transfer that has ended.
        if caught_up.wait_for(|is_done| *is_done).await.is_err() {
            return;
        }

        let _scheduler = AbortOnDropHandle::new(tokio::spawn(Arc::clone(&self).keep_copies()));
        let mut states = self.membership.state.subscribe();
        let mut drivers = BTreeMap::new();
        loop {
            self.update_drivers(&states.newest(), &mut drivers);
            if states.changed().await.is_err() {
                return;
            }
        }
    }

    /// Starts the drivers of new transfers, and aborts those of ended ones wherever they are.
    fn update_drivers(
        self: &Arc<Self>,
        state: &State,
        drivers: &mut BTreeMap<String, OwnTransfer>,
    ) {
        for own in drivers.values_mut() {
            own.log.follow(state);
        }

        let is_own = |transfer: &Transfer| {
            !transfer.has_ended() && TransferRole::find(transfer, &self.api.node).is_some()
        };
        drivers.retain(|id, _| state.transfer(id).is_some_and(is_own));
        self.progress.retain(|id| state.transfer(id).is_some_and(is_own));

        for transfer in state.transfers().filter(|transfer| is_own(transfer)) {
            drivers.entry(transfer.id.clone()).or_insert_with(|| {
                let log = PhaseLog::begin(transfer);
                let driver = TransferDriver::new(Arc::clone(self), transfer.id.clone());
                OwnTransfer { log, _driver: AbortOnDropHandle::new(tokio::spawn(driver.run())) }
            });
        }
    }
}

/// Takes this node's steps in one transfer.
struct TransferDriver {
    node: Arc<NodeTransfers>,
    id: String,
    states: StateWatch,
    started: Instant,
    /// Measures the time since the transfer's step number has changed.
    phase_timer: UnchangedTimer<u32>,
    /// Measures the time since the first failure at the current position.
    stall_timer: UnchangedTimer<TransferPosition>,
    delays: Backoff,
    retry_log: RetryLog,
}

impl TransferDriver {
    fn new(node: Arc<NodeTransfers>, id: String) -> Self {
        Self {
            states: node.membership.state.subscribe(),
            node,
            id,
            started: Instant::now(),
            phase_timer: UnchangedTimer::new(),
            stall_timer: UnchangedTimer::new(),
            delays: Backoff::new(MIN_RETRY_DELAY, MAX_RETRY_DELAY),
            retry_log: RetryLog::default(),
        }
    }

    async fn run(mut self) {
        while let Some((mut transfer, decision)) = self.decide() {
            let result = match decision {
                Ok(step) => Box::pin(self.carry_out(&mut transfer, step)).await,
                Err(error) => Err(error),
            };
            if let Err(error) = result {
                self.handle_failure(&mut transfer, &error).await;
            }
        }
    }

    /// Returns the current row and its next step, or `None` if this node no longer has a part.
    fn decide(&mut self) -> Option<(Transfer, Result<TransferStep, TransferError>)> {
        let state = self.states.newest();
        let transfer = state.transfer(&self.id)?;
        let role = TransferRole::find(transfer, &self.node.api.node)?;

        let facts = TransferFacts {
            is_receiving: self.node.progress.has_session(&self.id),
            time_in_phase: self.phase_timer.observe(transfer.step, self.started.elapsed()),
            ..TransferFacts::from_state(&state, transfer, role, &|outage| {
                self.node.outages.measure(outage)
            })
        };
        Some((transfer.clone(), step::next(transfer, role, &facts)))
    }

    async fn carry_out(
        &mut self,
        transfer: &mut Transfer,
        step: TransferStep,
    ) -> Result<(), TransferError> {
        let node = Arc::clone(&self.node);
        let obstacle = match &step {
            TransferStep::WaitFor(obstacle) => Some(obstacle.clone()),
            _ => None,
        };
        node.progress.show_obstacle(&self.id, obstacle);

        let phase = self.find_phase_start(transfer);
        let event = match step {
            TransferStep::Wait(None) => {
                self.wait_for_change().await;
                return Ok(());
            }
            TransferStep::WaitFor(_) => {
                // A fence closes without a change of the state.
                let _ = timeout(OBSTACLE_CHECK_INTERVAL, self.wait_for_change()).await;
                return Ok(());
            }
            TransferStep::Wait(Some(limit)) => {
                // The next decision tells whether the time has run out.
                let _ = timeout(limit, self.wait_for_change()).await;
                return Ok(());
            }
            TransferStep::Report(event) => event,
            TransferStep::CheckCopy => {
                node.check_copy(transfer).await?;
                TransferEvent::Begin
            }
            TransferStep::CheckSpace => {
                node.check_local_copy(transfer).await?;
                TransferEvent::Begin
            }
            TransferStep::CheckDisk => {
                node.check_disk().await?;
                TransferEvent::Stop
            }
            TransferStep::Send(plan) => node.send(transfer, &plan, phase).await?,
            TransferStep::SendFinal => node.send_final(transfer, phase).await?,
            TransferStep::Extract(plan) => node.extract(transfer, &plan).await?,
            TransferStep::Archive(content) => node.archive(transfer, content).await?,
            TransferStep::AwaitStop => {
                node.examine_named(&transfer.volumes).await?;
                node.wait_until_stopped(transfer).await?;
                TransferEvent::Halted
            }
            TransferStep::Install(plan) => {
                node.install(transfer, &plan).await?;
                TransferEvent::Installed
            }
            TransferStep::Retire => {
                node.retire(transfer).await?;
                node.describe_retired_data(transfer).await?
            }
        };
        node.report(transfer, event).await
    }

    fn find_phase_start(&mut self, transfer: &Transfer) -> PhaseStart {
        let now = self.started.elapsed();
        let time_in_phase = self.phase_timer.observe(transfer.step, now);
        let seen = self.started + now.saturating_sub(time_in_phase);

        PhaseStart { logged_at: transfer.changed_at, seen }
    }

    async fn wait_for_change(&mut self) {
        if self.states.changed().await.is_err() {
            // The node is stopping, and is about to abort this task.
            std::future::pending::<()>().await;
        }
    }

    /// Ends the transfer if the error is reason enough, and pauses before the next decision.
    async fn handle_failure(&mut self, transfer: &mut Transfer, error: &TransferError) {
        let now = self.started.elapsed();
        let progress = &self.node.progress;
        let position = TransferPosition::new(transfer.step, progress.sent_bytes(&self.id));
        let stalled = self.stall_timer.observe(position, now);
        progress.show_error(&self.id, Some(error.message().to_owned()));

        let mut has_ended = false;
        if retry::gives_up(transfer, error, stalled) {
            let failure = TransferEvent::Fail(error.message().to_owned());
            // If the report is lost, the step fails again and so repeats it.
            has_ended = self.node.report(transfer, failure).await.is_ok();
        }

        // The end of a transfer is logged with its phases.
        if !has_ended {
            self.retry_log.log(transfer, error, now);
        }
        sleep(self.delays.pause()).await;
    }
}
