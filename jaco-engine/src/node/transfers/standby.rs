//! Brings standing copies up to date when their writers stop, and starts the failovers that are due.
//!
//! `scheduler::standby` and `scheduler::failover` decide.

use std::{
    fs,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use futures::future::join_all;
use jaco_model::model::{Intent, NodeCondition, VolumeCopy, WriterStatus};
use jaco_state::{
    command::{
        AdvanceTransfer, Command, ReportStandby, StandbyReport, StartTransfer, TransferEvent,
    },
    scheduler::{
        disposable::plan_disposals,
        failover::plan_automatic_failover,
        standby::{Departure, StandbyFacts, StandbyStep, plan_standby},
    },
    state::State,
};
use tokio::{
    sync::watch,
    time::{Instant, sleep, timeout},
};

use super::{NodeTransfers, error::TransferError};
use crate::node::{data_dir::write_mark, membership::departure::DepartureNotice};

const CHECK_INTERVAL: Duration = Duration::from_millis(250);
/// The shortest time between two passes, however often the state changes.
const MIN_PASS_INTERVAL: Duration = Duration::from_millis(20);
/// The time after which a step no longer delays the others. An engine may hang.
const STEP_TIMEOUT: Duration = Duration::from_secs(3);
/// The time between two attempts to see the processes of a container.
const VISIBILITY_CHECK_INTERVAL: Duration = Duration::from_secs(5);
/// The time for which a host that shuts down waits for its writers and their last updates.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(60);
/// The time for which a daemon that ends tries to tell the cluster.
const REPORT_TIMEOUT: Duration = Duration::from_secs(5);
/// The time that writers get to stop if the cluster cannot be told.
const LAST_STOP_TIMEOUT: Duration = Duration::from_secs(10);

impl NodeTransfers {
    /// Runs until the state machine stops, or the daemon is ready to end. The file `mark` exists
    /// while this node has copies to suspend.
    pub(crate) async fn keep_standby(
        self: Arc<Self>,
        mut caught_up: watch::Receiver<bool>,
        notice: DepartureNotice,
        mark: PathBuf,
    ) {
        let _preparing = notice.delay();
        let mut departures = notice.subscribe();

        let work = async {
            if caught_up.wait_for(|is_done| *is_done).await.is_ok() {
                self.finish_suspensions(&mark).await;
                self.follow_standby().await;
            }
        };
        let departure = tokio::select! {
            () = work => return,
            departure = departures.wait_for(Option::is_some) => {
                departure.ok().and_then(|departure| *departure)
            }
        };

        if let Some(departure) = departure {
            self.record_suspensions(departure, &mark);
            self.prepare_departure(departure).await;
        }
    }

    fn plan_suspensions<'a>(
        &self,
        state: &'a State,
        departure: Departure,
    ) -> Vec<(&'a VolumeCopy, StandbyStep)> {
        let mut steps = self.plan_steps(state, Some(departure), Duration::ZERO);
        steps.retain(|(_, step)| *step == StandbyStep::Report(StandbyReport::Suspended(true)));
        steps
    }

    /// Leaves the mark for the next daemon, because this one may have no quorum for its reports.
    fn record_suspensions(&self, departure: Departure, mark: &Path) {
        if self.plan_suspensions(&self.state(), departure).is_empty() {
            return;
        }

        if let Err(error) = write_mark(mark) {
            tracing::warn!(%error, "cannot record that this daemon ends in good order");
        }
    }

    /// Suspends the copies that the last daemon could not, before any of them can fail over.
    async fn finish_suspensions(&self, mark: &Path) {
        while mark.exists() {
            let state = self.state();
            let steps = self.plan_suspensions(&state, Departure::Stop);
            if steps.is_empty() {
                if let Err(error) = fs::remove_file(mark) {
                    tracing::warn!(%error, "cannot record that all copies are suspended");
                }
                return;
            }

            self.take_steps(&state, steps).await;
            sleep(CHECK_INTERVAL).await;
        }
    }

    async fn follow_standby(&self) {
        let began = Instant::now();
        let mut states = self.membership.state.subscribe();
        let mut check_visibility_at = began;

        loop {
            let state = states.newest();
            let has_outages = self.outages.update(&state);
            let steps = self.plan_steps(&state, None, began.elapsed());
            let has_timers = !steps.is_empty() || (has_outages && state.volumes().next().is_some());
            tokio::join!(self.take_steps(&state, steps), self.start_failovers(&state));

            let is_blind = !self.engine.sees_processes()
                && state.standing_copies_from(self.membership.id).next().is_some();
            if is_blind && Instant::now() >= check_visibility_at {
                check_visibility_at = Instant::now() + VISIBILITY_CHECK_INTERVAL;
                let containers =
                    self.engine.recall_containers(state.replicas_on(self.membership.id));
                // A container that runs shows whether this node could tell when it has ended.
                let _ = self.engine.have_ended(&containers).await;
            }

            sleep(MIN_PASS_INTERVAL).await;
            let limit = if has_timers { CHECK_INTERVAL } else { Duration::MAX };
            if let Ok(Err(_closed)) = timeout(limit, states.changed()).await {
                return;
            }
        }
    }

    fn plan_steps<'a>(
        &self,
        state: &'a State,
        departure: Option<Departure>,
        time_as_member: Duration,
    ) -> Vec<(&'a VolumeCopy, StandbyStep)> {
        let Some(own) = state.node(self.membership.id) else { return Vec::new() };
        let measure = &|outage: &_| self.outages.measure(outage);
        let now = self.api.clock.now();

        plan_standby(state, own, StandbyFacts { now, departure, time_as_member, measure })
    }

    async fn start_failovers(&self, state: &State) {
        let now = self.api.clock.now();
        let measure = |outage: &_| self.outages.measure(outage);
        let held = state.copies().filter(|copy| copy.node == self.api.node);
        let mut due: Vec<_> =
            held.filter_map(|copy| plan_automatic_failover(state, copy, now, &measure)).collect();
        if let Some(own) = state.node(self.membership.id) {
            due.extend(plan_disposals(state, own, now, &measure));
        }

        for transfer in due {
            self.propose(Command::StartTransfer(Box::new(StartTransfer(transfer)))).await;
        }
    }

    /// Takes steps side by side. The next pass repeats those that fail.
    async fn take_steps(&self, state: &State, steps: Vec<(&VolumeCopy, StandbyStep)>) {
        let attempts = steps.into_iter().map(|(copy, step)| async move {
            let limit =
                if step == StandbyStep::StopWriters { SHUTDOWN_TIMEOUT } else { STEP_TIMEOUT };
            if let Ok(Err(error)) =
                timeout(limit, Box::pin(self.take_step(state, copy, step))).await
            {
                tracing::debug!(copy = %copy.id, %error, "cannot keep a standing copy ready");
            }
        });
        join_all(attempts).await;
    }

    async fn take_step(
        &self,
        state: &State,
        copy: &VolumeCopy,
        step: StandbyStep,
    ) -> Result<(), TransferError> {
        match step {
            StandbyStep::Wait => return Ok(()),
            StandbyStep::Examine => return self.examine_named(&copy.volumes).await,
            StandbyStep::Report(report) => return self.report_standby(copy, report).await,
            StandbyStep::Update(update) => {
                return self.submit(Command::StartTransfer(Box::new(StartTransfer(*update)))).await;
            }
            StandbyStep::Cancel(id) => {
                let reason =
                    format!("the services of its volumes have stopped on {}", self.api.node);
                let cancellation =
                    AdvanceTransfer { id, step: None, event: TransferEvent::Fail(reason) };
                return self.submit(Command::AdvanceTransfer(cancellation)).await;
            }
            // The agent would start a writer again that it does not know to be held.
            _ if !self.is_held(state, copy) => return Ok(()),
            StandbyStep::AwaitWriters => {}
            StandbyStep::StopWriters if self.is_engine_down(state) => {
                self.kill_services(state, copy).await?
            }
            StandbyStep::StopWriters => self.stop_writers(copy).await?,
            StandbyStep::KillServices => self.kill_services(state, copy).await?,
        }

        if self.have_writers_stopped(state, copy).await? {
            self.report_standby(copy, StandbyReport::Stopped).await?;
        }
        Ok(())
    }

    async fn report_standby(
        &self,
        copy: &VolumeCopy,
        report: StandbyReport,
    ) -> Result<(), TransferError> {
        let node = self.api.node.clone();
        self.submit(Command::ReportStandby(ReportStandby { copy: copy.id.clone(), node, report }))
            .await?;

        let volume = &copy.volumes[0].id;
        match report {
            StandbyReport::Released => tracing::info!(%volume, "the writers may run again"),
            StandbyReport::Unattended => {
                tracing::info!(
                    %volume,
                    "the volume does not fail over while this daemon is stopped"
                );
            }
            StandbyReport::Stopping(cause) => {
                tracing::info!(%volume, %cause, "holding the writers")
            }
            StandbyReport::Stopped => tracing::info!(%volume, "the writers have stopped"),
            StandbyReport::FenceDelay(_) | StandbyReport::Suspended(_) => {
                tracing::debug!(%volume, ?report, "reported the status of a standing copy");
            }
        }
        Ok(())
    }

    pub(super) fn is_engine_down(&self, state: &State) -> bool {
        state.node(self.membership.id).is_some_and(|node| node.condition == NodeCondition::Degraded)
    }

    /// Returns whether the agent starts no writer of a copy's volumes.
    fn is_held(&self, state: &State, copy: &VolumeCopy) -> bool {
        let assignment = self.assignments.borrow();
        let Some(assignment) = assignment.as_deref() else { return false };
        let mut assigned =
            assignment.replicas.values().filter(|replica| replica.intent == Intent::Run);

        assigned.all(|replica| {
            let writes =
                state.replica(&replica.id).is_some_and(|row| state.writes_to(row, &copy.volumes));
            !writes || !replica.waiting_on.is_empty()
        })
    }

    /// Returns whether it is certain that nothing writes to a copy's volumes, or is about to.
    pub(super) async fn have_writers_stopped(
        &self,
        state: &State,
        copy: &VolumeCopy,
    ) -> Result<bool, TransferError> {
        if !self.is_held(state, copy) {
            return Ok(false);
        }
        if self.is_engine_down(state) {
            let replicas = state.replicas_tied_to(self.membership.id, &copy.volumes);
            return Ok(self.engine.have_ended(&self.engine.recall_containers(replicas)).await?);
        }

        let is_starting = self.files.is_writer_starting(&self.list_locations(&copy.volumes));
        Ok(!is_starting && self.list_writers(&copy.volumes).await?.is_empty())
    }

    async fn stop_writers(&self, copy: &VolumeCopy) -> Result<(), TransferError> {
        let writers = self.list_writers(&copy.volumes).await?;
        let stops = writers.iter().map(|writer| {
            tracing::info!(container = writer.name, "stopping a writer before this daemon ends");
            self.runtime.stop(&writer.id)
        });

        join_all(stops).await.into_iter().try_for_each(|result| Ok(result?))
    }

    async fn kill_services(&self, state: &State, copy: &VolumeCopy) -> Result<(), TransferError> {
        if self.is_engine_down(state) {
            let replicas = state.replicas_tied_to(self.membership.id, &copy.volumes);
            return Ok(self.engine.kill(&self.engine.recall_containers(replicas)).await?);
        }

        for writer in self.list_writers(&copy.volumes).await? {
            tracing::warn!(
                container = writer.name,
                "killing a writer, because its volumes fail over"
            );
            self.engine.stop_now(&writer.id).await?;
        }
        Ok(())
    }

    /// Tells the cluster that this daemon ends, and waits a bounded time for the last updates.
    async fn prepare_departure(&self, departure: Departure) {
        let began = Instant::now();
        let is_report = |step: &StandbyStep| matches!(step, StandbyStep::Report(_));

        loop {
            let state = self.state();
            let mut steps = self.plan_steps(&state, Some(departure), Duration::ZERO);
            if departure == Departure::Restart {
                steps.retain(|(_, step)| is_report(step));
            }
            if steps.is_empty() {
                break;
            }

            // Without a quorum, no step can succeed.
            let has_lease = Instant::now() < self.membership.lease.borrow().fence_at();
            let limit = if has_lease && departure != Departure::Restart {
                SHUTDOWN_TIMEOUT
            } else {
                REPORT_TIMEOUT
            };
            let Some(remaining) = limit.checked_sub(began.elapsed()) else {
                tracing::warn!(
                    "cannot bring all standing copies up to date before this daemon ends"
                );
                break;
            };
            // The next pass finds that the time is over.
            let _ = timeout(remaining, self.take_steps(&state, steps)).await;
            sleep(MIN_PASS_INTERVAL).await;
        }

        if departure != Departure::Restart {
            let _ = timeout(LAST_STOP_TIMEOUT, self.stop_unreported_writers()).await;
        }
    }

    /// Stops the writers that other nodes would take over, because they could not be told.
    async fn stop_unreported_writers(&self) {
        let state = self.state();
        let unreported = state.standing_copies_from(self.membership.id).filter(|copy| {
            let writers = copy.standby.writers;
            copy.standby.fence_delay.is_some()
                && writers != WriterStatus::Unattended
                && !writers.is_stopped()
        });

        for result in join_all(unreported.map(|copy| self.stop_writers(copy))).await {
            if let Err(error) = result {
                tracing::warn!(%error, "cannot stop the writers of a volume that may fail over");
            }
        }
    }
}
