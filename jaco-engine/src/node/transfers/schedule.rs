//! Starts the standing copies and backups that are due, and deletes the copies that are no longer
//! wanted.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use jaco_control::admission::list_started_writers;
use jaco_model::model::{
    CopyId, DeploymentName, Node, ServiceName, StorageName, Timestamp, VolumeCopy,
};
use jaco_state::{
    assignment::{depend::has_started, trash_to_fill},
    command::{Command, RemoveCopy, StartTransfer},
    scheduler::transfers::plan_upkeep,
    state::{RestoreCheck, Rules, State, Tombstone, VolumeRecord, misses_volume},
};
use jaco_volumes::CopyError;
use tokio::time::{Instant, sleep, timeout};

use super::{NodeTransfers, sweep::InheritedInstants, sweep_log::SweepLog};

const CHECK_INTERVAL: Duration = Duration::from_millis(500);
/// The time between two looks at a directory that is missing.
const DIRECTORY_CHECK_INTERVAL: Duration = Duration::from_secs(3);
const SPACE_CHECK_INTERVAL: Duration = Duration::from_secs(5);
const COPY_CHECK_INTERVAL: Duration = Duration::from_secs(15);
/// The time after which a failure that usually passes, as during an election, is logged.
const SWEEP_PATIENCE: Duration = Duration::from_mins(1);
/// The longest wait for a scheduled backup, so that a change of the clock is noticed.
const MAX_SLEEP_TIME: Duration = Duration::from_secs(30);

/// The parts of a state whose change calls for another sweep of the store.
#[derive(PartialEq)]
struct SweepTrigger {
    copies: Vec<VolumeCopy>,
    tombstones: Vec<Tombstone>,
    /// A transfer may have come and gone between two states with the same copies.
    last_transfer_change: Option<Timestamp>,
}

impl SweepTrigger {
    fn from_state(state: &State, own: &Node) -> Self {
        let is_relevant = |copy: &&VolumeCopy| {
            let mut volumes = copy.volumes.iter();
            copy.node == own.name || volumes.any(|v| state.volume_record(&v.name, own.id).is_some())
        };
        Self {
            copies: state.copies().filter(is_relevant).cloned().collect(),
            tombstones: state.tombstones_on(&own.name).cloned().collect(),
            last_transfer_change: state.transfers().map(|transfer| transfer.changed_at).max(),
        }
    }
}

/// What a node remembers between two passes over its trash.
#[derive(Default)]
struct TrashUpkeep {
    /// The instant since which every measurement has found the disk full.
    full_since: Option<Instant>,
    /// The trash that could not be filled. Each failure is logged once.
    failed: BTreeSet<CopyId>,
    measured_at: Option<Instant>,
}

/// What the state says about a volume. Each change calls for another look at its storage.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct ExaminationTrigger {
    name: StorageName,
    lineage: String,
    is_marked: bool,
    is_spare: bool,
    /// True if a replica that mounts it misses some volume. The agent looks before each start.
    is_suspect: bool,
    has_directory: bool,
    check: RestoreCheck,
    owner: DeploymentName,
    /// False until all members know histories. Nothing else changes when an upgrade ends.
    may_have_history: bool,
    /// The position of its history, which its mark repeats.
    position: Option<u64>,
    progress: Arc<DeploymentProgress>,
    /// The replicas that write to it, with their revisions and generations.
    writers: Vec<(u64, u64)>,
    /// The last change of the node's condition, and the fault of a disk that it reports.
    condition: Option<(Timestamp, Option<String>)>,
}

/// The facts about a deployment that the histories of its volumes record.
#[derive(Default, PartialEq, Eq, PartialOrd, Ord)]
struct DeploymentProgress {
    revision: Option<u64>,
    started: BTreeSet<(ServiceName, u64)>,
    rejected: usize,
    last_point: Option<Timestamp>,
}

impl DeploymentProgress {
    fn from_state(state: &State, name: &DeploymentName) -> Self {
        let started = state.replicas_of(name).filter(|replica| has_started(replica));
        let updates = state.updates(name);
        Self {
            revision: state.deployment(name).map(|row| row.revision),
            started: started
                .map(|replica| (replica.id.service.clone(), replica.revision))
                .collect(),
            rejected: updates.rejected.len(),
            last_point: updates.points.last().map(|point| point.taken_at),
        }
    }
}

impl ExaminationTrigger {
    fn from_state(state: &State, record: &VolumeRecord, progress: Arc<DeploymentProgress>) -> Self {
        let name = record.volume.name.clone();
        let is_suspect = state
            .replicas_on(record.volume.node)
            .any(|replica| misses_volume(replica) && state.mounts_volume(replica, &name));
        let node = state.node(record.volume.node);
        let data = record.data_lineage();
        let writers = list_started_writers(state, record).into_iter();
        Self {
            name,
            is_marked: record.is_marked,
            is_spare: record.spare,
            is_suspect,
            has_directory: record.directory.is_some(),
            check: record.check,
            owner: record.volume.deployment.clone(),
            may_have_history: state.follows(Rules::V0_1_4),
            position: state.data_history(&data).map(|history| history.position),
            progress,
            writers: writers.map(|replica| (replica.revision, replica.generation)).collect(),
            condition: node.map(|node| (node.condition_since, node.reason.clone())),
            lineage: data.id,
        }
    }
}

/// The volumes that this process has examined.
#[derive(Default)]
struct ExaminedVolumes {
    triggers: BTreeSet<ExaminationTrigger>,
    /// The time of the last look at the directories that are missing.
    awaited_at: Option<Instant>,
}

impl NodeTransfers {
    /// Runs until the state machine stops, or this node is no longer a member.
    pub(super) async fn keep_copies(self: Arc<Self>) {
        let mut states = self.membership.state.subscribe();
        let inherited = InheritedInstants::from_state(&states.newest(), &self.api.node);
        let mut swept = None;
        let mut sweep_log = SweepLog::default();
        let mut trash = TrashUpkeep::default();
        let mut examined = ExaminedVolumes::default();
        let mut check_copies_at = Instant::now();
        loop {
            // The first backup must know which volumes cannot be copied.
            let seen = states.newest();
            let is_examined = self.examine_changed(&seen, &mut examined).await;

            // Only `seen` counts as read, so a change during the examination causes another pass.
            let state = self.state();
            let now = self.api.clock.now();
            let Some(own) = state.node(self.membership.id) else { return };

            let upkeep = plan_upkeep(&state, own, now);
            if let Some(removal) = upkeep.removal {
                self.remove_copy(&state, removal).await;
            }
            if let Some(transfer) = upkeep.due_transfer {
                self.propose(Command::StartTransfer(Box::new(StartTransfer(transfer)))).await;
            }

            if Instant::now() >= check_copies_at {
                check_copies_at = Instant::now() + COPY_CHECK_INTERVAL;
                if let Err(error) = self.report_vanished(&self.state()).await {
                    tracing::debug!(%error, "cannot look for the files of copies and backups");
                }
            }

            let is_trashed = self.keep_trash(&state, &mut trash).await;
            let trigger = SweepTrigger::from_state(&state, own);
            let is_swept = swept.as_ref() == Some(&trigger)
                || self.try_sweep(now, &inherited, &mut sweep_log).await;
            if is_swept {
                swept = Some(trigger);
            }

            sleep(CHECK_INTERVAL).await;
            if upkeep.has_timers || !is_swept || !is_examined || !is_trashed {
                continue;
            }

            // An idle node sleeps until the state changes, a backup is due, or it must look for the
            // copies and backups that it stores.
            let stores_data = state.backup_statuses_on(&own.name).next().is_some()
                || state.copies().any(|copy| copy.node == own.name);
            let limit = match upkeep.next_backup_at {
                Some(at) => at.since(now).min(MAX_SLEEP_TIME),
                None if stores_data => MAX_SLEEP_TIME,
                None => Duration::MAX,
            };
            if let Ok(Err(_closed)) = timeout(limit, states.changed()).await {
                return;
            }
        }
    }

    /// Examines the volumes whose rows are new to this process. Returns false if that must be repeated.
    async fn examine_changed(&self, state: &State, examined: &mut ExaminedVolumes) -> bool {
        let mut deployments = BTreeMap::new();
        let mut current = BTreeSet::new();
        let records = self.list_examinable(state);
        for record in &records {
            let owner = &record.volume.deployment;
            let progress = deployments
                .entry(owner)
                .or_insert_with(|| Arc::new(DeploymentProgress::from_state(state, owner)));
            current.insert(ExaminationTrigger::from_state(state, record, Arc::clone(progress)));
        }

        let mut changed = BTreeSet::from_iter(
            current.difference(&examined.triggers).map(|trigger| &trigger.name),
        );
        // Nothing in the state changes when somebody fills a directory or mounts its disk.
        let is_awaited = |record: &&VolumeRecord| record.directory.is_some() && !record.has_data();
        let awaited = Vec::from_iter(records.into_iter().filter(is_awaited));
        if examined.awaited_at.is_none_or(|at| at.elapsed() >= DIRECTORY_CHECK_INTERVAL) {
            examined.awaited_at = Some(Instant::now());
            changed.extend(awaited.iter().map(|record| &record.volume.name));
        }
        if !changed.is_empty()
            && let Err(error) = self.examine(|record| changed.contains(&record.volume.name)).await
        {
            tracing::debug!(%error, "cannot examine the volumes");
            return false;
        }
        examined.triggers = current;
        awaited.is_empty()
    }

    /// Fills the trash, and empties it if necessary. Returns false if a volume is left to move.
    async fn keep_trash(&self, state: &State, upkeep: &mut TrashUpkeep) -> bool {
        let mut failed = BTreeSet::new();
        for id in trash_to_fill(state, self.membership.id) {
            let Err(error) = self.fill_trash(state, id).await else { continue };
            if !upkeep.failed.contains(id) {
                let records = state.volumes_bound_for(id);
                let volumes: Vec<_> = records.map(|record| state.volume_id(record)).collect();
                tracing::warn!(
                    ?volumes,
                    %error,
                    "cannot move deleted volumes to the trash; trying again, unless `--purge` \
                     deletes them"
                );
            }
            failed.insert(id.clone());
        }
        upkeep.failed = failed;

        if upkeep.measured_at.is_none_or(|at| at.elapsed() >= SPACE_CHECK_INTERVAL) {
            upkeep.measured_at = Some(Instant::now());
            if let Err(error) = self.make_room(state, &mut upkeep.full_since).await {
                tracing::debug!(%error, "cannot make room in the trash");
            }
        }
        upkeep.failed.is_empty()
    }

    /// Removes a copy, unless a look at its volumes shows that it is all that is left of them.
    async fn remove_copy(&self, state: &State, removal: RemoveCopy) {
        let volumes = state.copy(&removal.id).map(|copy| &copy.volumes[..]).unwrap_or_default();
        match self.examine_named(volumes).await {
            Ok(()) => self.propose(Command::RemoveCopy(removal)).await,
            Err(error) => tracing::debug!(%error, "cannot examine the volumes of a copy"),
        }
    }

    /// Submits a command. The next check repeats it if it is still due.
    pub(super) async fn propose(&self, command: Command) {
        if let Err(error) = self.submit(command).await {
            tracing::debug!(%error, "cannot start a transfer or remove a copy");
        }
    }

    /// Sweeps the store, and returns whether nothing is left to delete.
    async fn try_sweep(
        &self,
        now: Timestamp,
        inherited: &InheritedInstants,
        log: &mut SweepLog,
    ) -> bool {
        let failures = match self.sweep(now, inherited).await {
            Ok(failures) => failures,
            Err(error) => {
                if log.is_due(None, SWEEP_PATIENCE) {
                    tracing::warn!(%error, "cannot delete removed copies; trying again");
                } else {
                    tracing::debug!(%error, "cannot sweep the store of copies");
                }
                return false;
            }
        };

        log.keep_only(&failures);
        for (directory, error) in &failures {
            // A transfer that has just ended may still have its copy open.
            let is_busy = matches!(error, CopyError::Busy);
            let patience = if is_busy { SWEEP_PATIENCE } else { Duration::ZERO };
            if log.is_due(Some(directory), patience) {
                let copy = directory.display();
                tracing::warn!(%copy, %error, "cannot delete or examine a copy; trying again");
            }
        }
        failures.is_empty()
    }
}
