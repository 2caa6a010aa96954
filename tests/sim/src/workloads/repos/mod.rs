//! Runs an operator who pushes to a repository and intervenes by hand.
//!
//! Each good commit is applied exactly once, and no other commit ever. A manual change holds, the
//! database keeps its volume, and the problems and the forge tell the truth.

mod followed;

use std::{collections::BTreeMap, time::Duration};

use async_trait::async_trait;
use jaco_client::{RepoOptions, SyncOptions};
use jaco_git::testing::{FakeForge, FakeOperation};
use jaco_model::model::{CommitState, GitCommit, StackState};
use rand::{rngs::StdRng, seq::IndexedRandom as _};

pub use self::followed::{FollowedRepo, REPO, URL};
use super::{Workload, named};
use crate::{
    fault::{Fault, FaultKind},
    invariants::{Checked, require},
    scenario::span,
    world::{Upheaval, World},
};

/// The stack with a build and a database.
const MAIL: &str = "mail";
const COMPOSE_FILE: &str = "mail/compose.yaml";
const DOCKERFILE: &str = "mail/app/Dockerfile";
const LONGEST_FAULT_MS: u64 = 45_000;
const WAIT_TIMEOUT: Duration = Duration::from_mins(10);
/// The time within which a problem must be listed.
const REPORT_TIME: Duration = Duration::from_mins(1);

/// The operator's work in one round.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Work {
    Release,
    PushTypo,
    RenameVolume,
    RemoveDirectory,
    /// These three are followed by a commit to another stack.
    RollBack,
    Scale,
    Stop,
}

const WORK: [Work; 9] = [
    Work::Release,
    Work::Release,
    Work::Release,
    Work::PushTypo,
    Work::RenameVolume,
    Work::RemoveDirectory,
    Work::RollBack,
    Work::Scale,
    Work::Stop,
];

/// Its image is its own, or a commit would take the data that another workload has left for its own.
fn render_mail(volume: &str) -> String {
    format!(
        "services:\n  web: {{build: app}}\n  db: {{image: 'mysql:8', volumes: ['{volume}:/data']}}\n\
         volumes: {{{volume}: {{}}}}\n"
    )
}

fn render_blog(version: u32) -> String {
    format!("services: {{web: {{image: 'blog:{version}'}}}}")
}

/// A repository with two stacks.
pub struct RepoWorkload {
    forge: FakeForge,
    /// The last commit.
    head: GitCommit,
    /// The commits that must have been applied, by deployment.
    releases: BTreeMap<&'static str, Vec<String>>,
    /// The state in which the last commit to [`MAIL`] must be stuck.
    obstacle: Option<StackState>,
    is_held: bool,
    round: u32,
    rng: StdRng,
}

/// Starts a poll as a webhook does, without waiting for it.
fn start_poll(world: &World) {
    let client = world.site.client();
    tokio::spawn(async move { client.sync_repo(&named(REPO), &SyncOptions::new()).await });
}

impl RepoWorkload {
    pub(crate) async fn set_up(world: &mut World, rng: StdRng) -> Checked<Self> {
        FollowedRepo(&world.site).label_builders().await;
        world.ledger.watch(MAIL);

        let forge = world.site.outside.forge.clone();
        let head = forge.push(
            "main",
            &[
                (COMPOSE_FILE, &render_mail("data")),
                (DOCKERFILE, "FROM base:0"),
                ("blog/compose.yaml", &render_blog(0)),
            ],
        );
        // A server that has the branches of other workloads must have this one first.
        FollowedRepo(&world.site).add(RepoOptions::new().with_allow_builds(true)).await;
        start_poll(world);

        let releases = [MAIL, "blog"].map(|name| (name, vec![head.id.clone()])).into();
        let mut own = Self { forge, head, releases, obstacle: None, is_held: false, round: 0, rng };
        own.check(world).await?;
        Ok(own)
    }

    async fn perform(&mut self, world: &World, work: Work) -> GitCommit {
        let client = world.site.client();
        let round = self.round;
        let mail = named(MAIL);
        let intervened = match work {
            Work::Release => {
                let commit = self.forge.push(
                    "main",
                    &[
                        (COMPOSE_FILE, &render_mail("data")),
                        (DOCKERFILE, &format!("FROM base:{round}")),
                    ],
                );
                self.obstacle = None;
                self.is_held = false;
                return self.expect_release(MAIL, commit);
            }
            Work::PushTypo => return self.push_obstacle("services: [", StackState::Failed),
            Work::RenameVolume => {
                return self.push_obstacle(&render_mail("new"), StackState::Blocked);
            }
            Work::RemoveDirectory => return self.push_obstacle("", StackState::Orphaned),
            Work::RollBack => client.rollback(&mail, None).await.is_ok(),
            Work::Stop => client.stop(&mail).await.is_ok(),
            Work::Scale => {
                let replicas = [("web".parse().expect("the name is valid"), 1 + round)].into();
                client.scale(&mail, &replicas).await.is_ok()
            }
        };
        self.is_held |= intervened;
        let commit = self.forge.push("main", &[("blog/compose.yaml", &render_blog(round))]);
        self.expect_release("blog", commit)
    }

    fn expect_release(&mut self, deployment: &'static str, commit: GitCommit) -> GitCommit {
        self.releases.entry(deployment).or_default().push(commit.id.clone());
        commit
    }

    fn push_obstacle(&mut self, compose: &str, state: StackState) -> GitCommit {
        self.obstacle = Some(state);
        self.forge.push("main", &[(COMPOSE_FILE, compose)])
    }

    /// Returns whether the repository has been read, and the stack shows the fate of the last commit.
    fn is_settled(&self, world: &World) -> bool {
        let repo = world.site.state().repo(&named(REPO)).cloned();
        let is_read = repo.is_some_and(|repo| {
            repo.failure.is_none()
                && repo.branches.first().is_some_and(|branch| branch.head == self.head)
        });

        let usual = if self.is_held { StackState::Held } else { StackState::Deployed };
        let repo = FollowedRepo(&world.site);
        is_read && repo.is_idle() && repo.stack(MAIL).state == self.obstacle.unwrap_or(usual)
    }

    fn is_each_success_reported(&self) -> bool {
        let statuses = self.forge.list_statuses().into_iter();
        let last: BTreeMap<_, _> =
            statuses.map(|status| ((status.commit, status.context), status.state)).collect();
        self.releases.iter().all(|(name, commits)| {
            let find = |id: &String| last.get(&(id.clone(), format!("jaco/{REPO}/{name}")));
            commits.iter().all(|id| find(id) == Some(&CommitState::Success))
        })
    }

    fn is_each_release_applied_once(&self, world: &World) -> bool {
        self.releases.iter().all(|(name, commits)| {
            let applied = FollowedRepo(&world.site).list_applied(name);
            // Another workload may have lowered the number of revisions that are kept.
            let is_pruned = world.site.state().stored_revision(&named(name), 1).is_none();
            applied == *commits || (is_pruned && commits.ends_with(&applied))
        })
    }

    fn require(&self, world: &World, holds: bool, invariant: &'static str) -> Checked {
        require(holds, invariant, || {
            format!("{:?}, expected {:?}", FollowedRepo(&world.site).list_stacks(), self.releases)
        })
    }
}

#[async_trait(?Send)]
impl Workload for RepoWorkload {
    async fn start_work(&mut self, world: &mut World) -> Checked {
        let work = *WORK.choose(&mut self.rng).expect("it has values");
        world.note(format_args!("{work:?}"));
        self.round += 1;
        self.head = self.perform(world, work).await;
        start_poll(world);
        Ok(())
    }

    fn find_host(&self, world: &World) -> Option<usize> {
        let builder = FollowedRepo(&world.site).stack(MAIL).builder;
        builder.map(|node| world.site.find_host(&node)).or(world.leader())
    }

    async fn lead(&mut self, world: &mut World) -> Checked<Option<Fault>> {
        use FaultKind::*;
        let leader = world.leader().unwrap_or_default();
        let builder = self.find_host(world).unwrap_or(leader);
        let time = span(&mut self.rng, 0, LONGEST_FAULT_MS);

        let of_forge =
            [FakeOperation::List, FakeOperation::Fetch, FakeOperation::Report].map(FailingForge);
        let of_leader = [PowerLoss, Isolation, LeaderTransfer, PowerFailure, Restore]
            .into_iter()
            .chain(of_forge);
        let of_builder = [PowerLoss, Drain].map(|kind| kind.on(builder, time));
        let faults = Vec::from_iter(of_leader.map(|kind| kind.on(leader, time)).chain(of_builder));
        Ok(faults.choose(&mut self.rng).copied())
    }

    fn outlives(&self, upheaval: Upheaval) -> bool {
        !matches!(upheaval, Upheaval::Loss | Upheaval::DisturbedRollout)
    }

    async fn check(&mut self, world: &mut World) -> Checked {
        // A restored cluster deploys nothing until it is told to.
        if world.round.upheavals.contains(&Upheaval::Restore) {
            start_poll(world);
        }
        let is_settled = world.wait_until(WAIT_TIMEOUT, |world| self.is_settled(world)).await?;
        self.require(world, is_settled, "the status shows the commit's fate")?;
        let is_reported =
            world.wait_until(WAIT_TIMEOUT, |_| self.is_each_success_reported()).await?;
        self.require(world, is_reported, "the forge shows each success")?;

        world.pass(REPORT_TIME).await?;
        let is_once = self.is_each_release_applied_once(world) && self.is_settled(world);
        self.require(world, is_once, "each good commit is applied once, and no other")?;
        let volumes = world.site.state().volumes_of(&named(MAIL)).count();
        self.require(world, volumes == 1, "the database keeps its volume")?;

        let problems = FollowedRepo(&world.site).list_problems().await;
        let is_told = problems.len() == usize::from(self.obstacle.is_some());
        self.require(world, is_told, "the operator is told")
    }
}
