//! Takes the backups of the schedule.
//!
//! A backup counts when it was checked at its target and is in the audit log. So the next leader continues where this one
//! has stopped. After a failure, the task tries again after a while, or as soon as an operator has changed the settings.

use std::{sync::Arc, time::Duration};

use async_trait::async_trait;
use jaco_model::{
    error::ApiError,
    model::{BackupSettings, FileId, FileKind, NamedFile, Timestamp},
};
use jaco_raft::{clock::Clock, retry::Backoff, watch::StateWatch};
use jaco_state::{command::Command, state::State};
use tokio::time::{Instant, timeout_at};

use super::super::{driver::Task, group::TakeBackup, propose::Propose};
use crate::backup::schedule::{self, ScheduleProgress};

/// Name of the task.
pub(in crate::control) const BACKUPS: &str = "backups";
/// Maximum time between two checks while there is a schedule, so that a change of the clock is noticed.
const POLL_INTERVAL: Duration = Duration::from_secs(30);
const FIRST_RETRY_DELAY: Duration = Duration::from_secs(5);
const MAX_RETRY_DELAY: Duration = Duration::from_secs(300);

/// Takes a backup whenever one is due.
pub(in crate::control) struct ScheduledBackups {
    backups: Arc<dyn TakeBackup>,
    propose: Arc<dyn Propose>,
    clock: Arc<dyn Clock>,
    state: StateWatch,
    progress: ScheduleProgress,
    delays: Backoff,
    /// The last attempt, if it has failed.
    failed: Option<FailedBackup>,
}

struct FailedBackup {
    retry_at: Instant,
    inputs: BackupInputs,
}

/// Everything of the state that an operator can change to make the next attempt succeed.
#[derive(PartialEq)]
struct BackupInputs {
    settings: Arc<BackupSettings>,
    credentials: Option<Arc<NamedFile>>,
}

impl BackupInputs {
    fn of(state: &State) -> Self {
        let settings = Arc::clone(state.backup_settings());
        let name = settings.credentials.clone();
        let secret = name.map(|name| FileId { kind: FileKind::Secret, name });
        let credentials = secret.and_then(|id| state.file(&id).cloned());
        Self { settings, credentials }
    }
}

impl ScheduledBackups {
    pub(in crate::control) fn new(
        backups: Arc<dyn TakeBackup>,
        propose: Arc<dyn Propose>,
        clock: Arc<dyn Clock>,
        state: StateWatch,
    ) -> Self {
        let delays = Backoff::new(FIRST_RETRY_DELAY, MAX_RETRY_DELAY);
        let progress = ScheduleProgress::default();
        Self { backups, propose, clock, state, progress, delays, failed: None }
    }

    /// Waits after a failure until the next attempt makes sense.
    async fn wait_for_retry(&mut self) {
        let Some(failed) = &self.failed else { return };
        let has_changed = |state: &State| BackupInputs::of(state) != failed.inputs;
        // Both results mean that it is time.
        let _ = timeout_at(failed.retry_at, self.state.wait_until(has_changed)).await;
    }

    /// Takes a backup, records it, and deletes those that are no longer kept.
    async fn back_up(&mut self, settings: &BackupSettings) -> Result<(), ApiError> {
        let backup = self.backups.take(settings).await?;
        let command = Command::RecordAudit(schedule::record(&backup));
        self.propose.propose(None, command).await?;
        tracing::info!(location = backup.location, bytes = backup.bytes, "took a scheduled backup");
        if let Err(error) = self.backups.delete_outdated(settings, &backup).await {
            tracing::warn!(%error, "cannot delete old backups; the next backup tries again");
        }
        if let Err(error) = self.backups.store_images(settings).await {
            tracing::warn!(%error, "cannot back up the images; the next backup tries again");
        }
        Ok(())
    }
}

#[async_trait]
impl Task for ScheduledBackups {
    fn name(&self) -> &'static str {
        BACKUPS
    }

    async fn pass(&mut self, _: Arc<State>) -> Result<Option<Timestamp>, ApiError> {
        self.wait_for_retry().await;
        let state = self.state.newest();
        let now = self.clock.now();
        self.progress.update(&state);
        let next = self.progress.next_backup(state.backup_settings(), now);
        let is_due = next.is_some_and(|next| next <= now);
        if is_due && let Err(error) = self.back_up(state.backup_settings()).await {
            let retry_at = Instant::now() + self.delays.pause();
            self.failed = Some(FailedBackup { retry_at, inputs: BackupInputs::of(&state) });
            return Err(error);
        }
        self.failed = None;
        self.delays.reset();
        Ok(next.map(|next| next.min(now.after(POLL_INTERVAL))))
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Mutex;

    use jaco_model::{
        error::ErrorCode,
        model::{AuditKind, Span},
        pb,
    };
    use jaco_raft::{
        testing::{ManualClock, world::World},
        watch::{StatePublisher, channel},
    };
    use jaco_state::command::{Outcome, SetSetting};

    use super::*;

    const MINUTE: u64 = 60_000;

    /// A cluster of one node, and a target for its backups.
    struct ClusterWithTarget {
        world: Mutex<World>,
        publisher: StatePublisher,
        clock: ManualClock,
        /// Times of the attempts.
        attempts: Mutex<Vec<Timestamp>>,
        /// The only directory that works.
        writable: &'static str,
    }

    impl ClusterWithTarget {
        /// Creates a cluster at 00:16:40 that takes a backup every ten minutes.
        fn new(target: &str) -> Arc<Self> {
            let world = World::new(&["a"]);
            let (publisher, _) = channel(world.state().clone());
            let clock = ManualClock::at(world.now());
            let attempts = Mutex::default();
            let world = Mutex::new(world);
            let writable = "/good";
            let cluster = Arc::new(Self { world, publisher, clock, attempts, writable });
            cluster.set("backup_target", target);
            cluster.set("backup_schedule", "*/10 * * * *");
            cluster
        }

        fn run(&self, command: Command) -> Outcome {
            let mut world = self.world.lock().unwrap();
            let outcome = world.command(command);
            self.publisher.publish(world.state().clone());
            outcome
        }

        fn set(&self, key: &str, value: &str) {
            let key = key.to_owned();
            let value = value.to_owned();
            self.run(Command::SetSetting(SetSetting { key, value }));
        }

        fn pass_time(&self, minutes: u64) {
            self.world.lock().unwrap().pass_time(Span(minutes * MINUTE));
            self.clock.advance(Duration::from_millis(minutes * MINUTE));
        }

        /// Creates the task of the next leader.
        fn task(self: &Arc<Self>) -> ScheduledBackups {
            let clock = Arc::new(self.clock.clone());
            ScheduledBackups::new(self.clone(), self.clone(), clock, self.publisher.subscribe())
        }

        async fn pass(&self, task: &mut ScheduledBackups) -> Result<Option<Timestamp>, ErrorCode> {
            task.pass(self.publisher.newest()).await.map_err(|error| error.code)
        }

        fn attempts(&self) -> usize {
            self.attempts.lock().unwrap().len()
        }

        fn recorded(&self) -> usize {
            let state = self.publisher.newest();
            state.audit_after(0).filter(|event| event.kind == AuditKind::BackupTaken).count()
        }
    }

    #[async_trait]
    impl Propose for ClusterWithTarget {
        async fn propose(&self, _: Option<String>, command: Command) -> Result<Outcome, ApiError> {
            Ok(self.run(command))
        }
    }

    #[async_trait]
    impl TakeBackup for ClusterWithTarget {
        async fn take(&self, settings: &BackupSettings) -> Result<pb::ScheduledBackup, ApiError> {
            let now = self.clock.now();
            self.attempts.lock().unwrap().push(now);
            let location = settings.target.as_ref().map(ToString::to_string).unwrap_or_default();
            if location != self.writable {
                return Err(ApiError::new(ErrorCode::BackupFailed, "the target is read-only"));
            }
            Ok(pb::ScheduledBackup {
                taken_at: now.0,
                index: 1,
                bytes: 1,
                location,
                on_network: false,
            })
        }

        async fn delete_outdated(
            &self,
            _: &BackupSettings,
            _: &pb::ScheduledBackup,
        ) -> Result<(), ApiError> {
            Err(ApiError::new(ErrorCode::BackupFailed, "a failure here changes nothing"))
        }
    }

    #[tokio::test(start_paused = true)]
    async fn leaders_that_follow_each_other_take_one_backup_at_each_time() {
        let cluster = ClusterWithTarget::new("/good");
        let mut task = cluster.task();
        let due = cluster.pass(&mut task).await.unwrap().unwrap();
        assert_eq!(due, cluster.clock.now().after(POLL_INTERVAL), "the clock is checked often");
        assert_eq!(cluster.attempts(), 0);
        cluster.pass_time(4);
        for _ in 0..3 {
            cluster.pass(&mut task).await.unwrap();
            cluster.pass(&mut cluster.task()).await.unwrap();
        }
        assert_eq!((cluster.attempts(), cluster.recorded()), (1, 1));
        cluster.pass_time(30);
        cluster.pass(&mut cluster.task()).await.unwrap();
        cluster.pass(&mut task).await.unwrap();
        assert_eq!((cluster.attempts(), cluster.recorded()), (2, 2));
        cluster.set("backup_schedule", "");
        assert_eq!(cluster.pass(&mut task).await, Ok(None));
    }

    #[tokio::test(start_paused = true)]
    async fn a_failure_is_retried_later_or_when_the_settings_change() {
        let cluster = ClusterWithTarget::new("/bad");
        let mut task = cluster.task();
        cluster.pass_time(4);
        assert_eq!(cluster.pass(&mut task).await, Err(ErrorCode::BackupFailed));
        let began = Instant::now();
        assert_eq!(cluster.pass(&mut task).await, Err(ErrorCode::BackupFailed));
        assert!(began.elapsed() >= FIRST_RETRY_DELAY / 2, "it waits between attempts");
        assert_eq!((cluster.attempts(), cluster.recorded()), (2, 0));
        cluster.set("backup_target", "/good");
        let began = Instant::now();
        cluster.pass(&mut task).await.unwrap();
        assert_eq!(began.elapsed(), Duration::ZERO, "it does not wait for its time");
        assert_eq!((cluster.attempts(), cluster.recorded()), (3, 1));
    }
}
