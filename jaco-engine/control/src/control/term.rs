//! Leadership as a value: the leader's tasks exist while this node leads, and only then.

use std::sync::Arc;

use futures::FutureExt as _;
use tokio::{sync::watch, task::JoinSet};

use super::{
    ControlOptions, LeaderTaskStatuses, TakeBackup,
    certificates::{AccountLocks, Certs, IssuerContext},
    driver::{Task, TaskStatus, drive},
    former_hosts::FormerHosts,
    tasks::{
        AddressAssigner, Announce, CronTask, Drills, FormerBackups, FormerMembers, KeyRotation,
        Liveness, MembersTask, PreviewExpiry, Rebalance, Schedule, ScheduledBackups, Subnets,
    },
};

/// The role of this node, with the tasks of a leader.
enum Term {
    /// This node does not lead.
    Follower,
    /// This node leads. Dropping this value ends the tasks.
    Leader {
        number: u64,
        /// Held only to be dropped.
        tasks: JoinSet<()>,
    },
}

/// Starts and stops the leader's tasks with the leadership of this node, until raft stops.
pub(super) async fn follow<T>(
    options: ControlOptions,
    backups: Option<Arc<dyn TakeBackup>>,
    mut status: watch::Receiver<T>,
    leads: impl Fn(&T) -> Option<u64>,
    statuses: LeaderTaskStatuses,
) {
    let mut term = Term::Follower;
    loop {
        let number = leads(&status.borrow_and_update());
        if term.has_ended(number) {
            options.sessions.observations().clear();
        }
        term = term.change_to(number, &options, backups.as_ref(), &statuses);
        if term.wait_for_change(&mut status).await.is_err() {
            return statuses.show(Vec::new());
        }
    }
}

/// Raft has stopped, so its status no longer changes.
struct Stopped;

impl Term {
    /// Returns whether this node has led in another term than the one in which it leads now, if any.
    fn has_ended(&self, current: Option<u64>) -> bool {
        matches!(self, Self::Leader { number, .. } if Some(*number) != current)
    }

    fn change_to(
        self,
        number: Option<u64>,
        options: &ControlOptions,
        backups: Option<&Arc<dyn TakeBackup>>,
        statuses: &LeaderTaskStatuses,
    ) -> Self {
        match (self, number) {
            (Self::Leader { number: present, tasks }, Some(next))
                if present == next && !tasks.is_empty() =>
            {
                Self::Leader { number: present, tasks }
            }
            (former, Some(number)) => {
                drop(former);
                tracing::info!(term = number, "this node leads");
                Self::Leader { number, tasks: start_tasks(number, options, backups, statuses) }
            }
            (Self::Leader { number, .. }, None) => {
                tracing::info!(term = number, "this node no longer leads");
                statuses.show(Vec::new());
                Self::Follower
            }
            (Self::Follower, None) => Self::Follower,
        }
    }

    /// Waits until the status of raft changes or a task ends. No task ends by itself, so all of them are started again
    /// then.
    async fn wait_for_change<T>(&mut self, status: &mut watch::Receiver<T>) -> Result<(), Stopped> {
        match self {
            Self::Follower => status.changed().await.map_err(|_| Stopped),
            Self::Leader { number, tasks } => tokio::select! {
                changed = status.changed() => changed.map_err(|_| Stopped),
                Some(ended) = tasks.join_next() => {
                    tracing::error!(term = *number, ?ended, "a task of the leader ended");
                    tasks.shutdown().await;
                    tokio::time::sleep(std::time::Duration::from_secs(1)).await;
                    Ok(())
                }
            },
        }
    }
}

/// Starts the tasks of a term.
fn start_tasks(
    number: u64,
    options: &ControlOptions,
    backups: Option<&Arc<dyn TakeBackup>>,
    statuses: &LeaderTaskStatuses,
) -> JoinSet<()> {
    let propose = &options.propose;
    let clock = &options.clock;
    let mut tasks = TaskSet { options, set: JoinSet::new(), statuses: Vec::new() };
    tasks.start(Announce::new(number, options.node.clone(), propose.clone()));
    let sessions = &options.sessions;
    let id = options.id;
    let group = options.group.clone();
    let former = group.former_leader();
    tasks.start(Liveness::new(id, former, sessions.clone(), propose.clone(), clock.clone()));
    tasks.start(MembersTask::new(
        id,
        group.clone(),
        sessions.clone(),
        propose.clone(),
        clock.clone(),
    ));
    let sampler = Arc::new(sessions.clone());
    let former_hosts = FormerHosts::new();
    let schedule = Schedule::new(propose.clone(), clock.clone()).with_sampler(sampler.clone());
    tasks.start(schedule.with_sessions(sessions.clone()).with_former_hosts(former_hosts.clone()));
    if options.state.newest().incarnation() > 0 {
        tasks.start(FormerMembers::new(id, group, former_hosts, clock.clone()));
    }
    tasks.start(CronTask::new(propose.clone(), clock.clone()));
    tasks.start(Rebalance::new(propose.clone(), clock.clone(), sampler));
    tasks.start(Subnets::new(sessions.clone(), propose.clone(), clock.clone()));
    tasks.start(PreviewExpiry { propose: propose.clone(), clock: clock.clone() });
    tasks.start(AddressAssigner::new(options));
    tasks.start(KeyRotation::new(options.keys.clone()));
    if let Some(backups) = backups.cloned() {
        let propose = propose.clone();
        let clock = clock.clone();
        let state = options.state.clone();
        tasks.start(Drills {
            backups: Arc::clone(&backups),
            propose: Arc::clone(&propose),
            clock: Arc::clone(&clock),
        });
        if state.newest().incarnation() > 0 {
            tasks.start(FormerBackups::new(backups.clone(), propose.clone(), clock.clone()));
        }
        tasks.start(ScheduledBackups::new(backups, propose, clock, state));
    }
    if let Some(issuer) = options.issuer.clone() {
        let sessions = sessions.clone();
        let state = options.state.clone();
        let propose = propose.clone();
        let clock = clock.clone();
        let accounts = AccountLocks::default();
        let context = IssuerContext { issuer, state, propose, clock, sessions, accounts };
        tasks.start(Certs::new(context));
    }
    statuses.show(tasks.statuses);
    tasks.set
}

struct TaskSet<'a> {
    options: &'a ControlOptions,
    set: JoinSet<()>,
    statuses: Vec<watch::Receiver<TaskStatus>>,
}

impl TaskSet<'_> {
    fn start(&mut self, task: impl Task) {
        let (sender, receiver) =
            watch::channel(TaskStatus { name: task.name(), ..TaskStatus::default() });
        self.statuses.push(receiver);
        let state = self.options.state.clone();
        let clock = self.options.clock.clone();
        // Boxed, so that tokio's code for a task is compiled once for all of them.
        self.set.spawn(drive(task, state, clock, sender).boxed());
    }
}
