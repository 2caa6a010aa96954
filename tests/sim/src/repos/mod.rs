//! Runs an operator who pushes to a repository and intervenes by hand, while faults strike.
//!
//! Each good commit is applied exactly once, and no other commit ever. A manual change holds, the
//! database keeps its volume, and the problems and the forge tell the truth.

mod disturbance;
mod site;

use std::{collections::BTreeMap, time::Duration};

use jaco_client::{RepoOptions, SyncOptions};
use jaco_model::model::{CommitState, GitCommit, StackState};
use rand::{RngExt as _, SeedableRng as _, rngs::StdRng, seq::IndexedRandom as _};
use tokio::time::Instant;

pub use self::{
    disturbance::Disturbance,
    site::{RepoSite, URL, named},
};
use crate::{
    Options, Report, invariants::Violation, run::simulate, trace::Trace, upgrade::UpgradePlan,
};

/// With more, the first revisions would be pruned.
const ROUNDS: u32 = 5;
/// A commit takes about this long from the poll to the end of its rollout.
const LONGEST_HEAD_START_MS: u64 = 4_000;
const LONGEST_DISTURBANCE_MS: u64 = 45_000;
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

/// The usual length of a run, within which its upgrade ends.
const RUN_TIME: Duration = Duration::from_secs(450);

/// Runs a seed on this thread, with simulated time.
#[must_use]
pub fn run(options: Options) -> Report {
    simulate(async {
        let mut run = Box::pin(RepoRun::start(&options)).await;
        let mut result = Ok(());
        for round in 1..=ROUNDS {
            if result.is_ok() {
                result = Box::pin(run.run_round(round)).await;
            }
        }
        run.git.site.conclude(result, run.trace).await
    })
}

fn render_shop(volume: &str) -> String {
    format!(
        "services:\n  web: {{build: app}}\n  db: {{image: 'postgres:15', volumes: ['{volume}:/data']}}\n\
         volumes: {{{volume}: {{}}}}\n"
    )
}

fn render_blog(version: u32) -> String {
    format!("services: {{web: {{image: 'blog:{version}'}}}}")
}

struct RepoRun {
    git: RepoSite,
    /// The commits that must have been applied, by deployment.
    releases: BTreeMap<&'static str, Vec<String>>,
    /// The state in which the last commit to the shop must be stuck.
    obstacle: Option<StackState>,
    is_held: bool,
    rng: StdRng,
    trace: Trace,
    began: Instant,
}

impl RepoRun {
    async fn start(options: &Options) -> Self {
        let began = Instant::now();
        let upgrade = UpgradePlan::draw(options.seed, RUN_TIME);
        let repo = RepoOptions::new().with_allow_builds(true);
        let git = RepoSite::start(options.seed, upgrade, repo).await;
        git.label_builders().await;
        let first = git.forge.push(
            "main",
            &[
                ("shop/compose.yaml", &render_shop("data")),
                ("shop/app/Dockerfile", "FROM base:0"),
                ("blog/compose.yaml", &render_blog(0)),
            ],
        );
        git.sync(SyncOptions::new()).await;
        git.pass(REPORT_TIME).await;

        Self {
            git,
            releases: ["shop", "blog"].map(|name| (name, vec![first.id.clone()])).into(),
            obstacle: None,
            is_held: false,
            rng: StdRng::seed_from_u64(options.seed),
            trace: Trace::new(options.trace),
            began,
        }
    }

    async fn run_round(&mut self, round: u32) -> Result<(), Violation> {
        let work = *WORK.choose(&mut self.rng).expect("it has values");
        let disturbance = *Disturbance::ALL.choose(&mut self.rng).expect("it has values");
        let head_start = Duration::from_millis(self.rng.random_range(0..LONGEST_HEAD_START_MS));
        let time = Duration::from_millis(self.rng.random_range(0..LONGEST_DISTURBANCE_MS));
        let plan = format!("{work:?}, and after {head_start:?} {disturbance:?} for {time:?}");
        self.trace.note(self.began.elapsed(), format_args!("{plan}"));

        let commit = self.perform(work, round).await;
        let client = self.git.site.client();
        let options = SyncOptions::new();
        // Like a webhook, this only starts the poll.
        let _ = tokio::join!(
            tokio::time::timeout(head_start, client.sync_repo(&self.git.repo, &options)),
            self.git.pass(head_start)
        );
        Box::pin(self.git.disturb(disturbance, time)).await;
        self.check(&commit).await
    }

    async fn perform(&mut self, work: Work, round: u32) -> GitCommit {
        let client = self.git.site.client();
        let shop = named("shop");
        let intervened = match work {
            Work::Release => {
                let commit = self.git.forge.push(
                    "main",
                    &[
                        ("shop/compose.yaml", &render_shop("data")),
                        ("shop/app/Dockerfile", &format!("FROM base:{round}")),
                    ],
                );
                self.obstacle = None;
                self.is_held = false;
                return self.expect_release("shop", commit);
            }
            Work::PushTypo => return self.push_obstacle("services: [", StackState::Failed),
            Work::RenameVolume => {
                return self.push_obstacle(&render_shop("new"), StackState::Blocked);
            }
            Work::RemoveDirectory => return self.push_obstacle("", StackState::Orphaned),
            Work::RollBack => client.rollback(&shop, None).await.is_ok(),
            Work::Stop => client.stop(&shop).await.is_ok(),
            Work::Scale => {
                let replicas = [("web".parse().expect("the name is valid"), 1 + round)].into();
                client.scale(&shop, &replicas).await.is_ok()
            }
        };
        self.is_held |= intervened;
        let commit = self.git.forge.push("main", &[("blog/compose.yaml", &render_blog(round))]);
        self.expect_release("blog", commit)
    }

    fn expect_release(&mut self, deployment: &'static str, commit: GitCommit) -> GitCommit {
        self.releases.entry(deployment).or_default().push(commit.id.clone());
        commit
    }

    fn push_obstacle(&mut self, compose: &str, state: StackState) -> GitCommit {
        self.obstacle = Some(state);
        self.git.forge.push("main", &[("shop/compose.yaml", compose)])
    }

    async fn check(&self, head: &GitCommit) -> Result<(), Violation> {
        let git = &self.git;
        let require = |holds: bool, invariant| {
            let what = format!("{:?}, expected {:?}", git.list_stacks(), self.releases);
            if holds { Ok(()) } else { Err(Violation { invariant, what }) }
        };

        let is_read = || {
            let repo = git.site.state().repo(&git.repo).cloned();
            repo.is_some_and(|repo| repo.failure.is_none() && repo.branches[0].head == *head)
        };
        let usual = if self.is_held { StackState::Held } else { StackState::Deployed };
        let is_settled = || {
            is_read() && git.is_idle() && git.stack("shop").state == self.obstacle.unwrap_or(usual)
        };
        require(git.wait_until(is_settled).await, "the status shows the commit's fate")?;

        let is_reported = || {
            let statuses = git.forge.list_statuses().into_iter();
            let last: BTreeMap<_, _> =
                statuses.map(|status| ((status.commit, status.context), status.state)).collect();
            self.releases.iter().all(|(name, commits)| {
                let find = |id: &String| last.get(&(id.clone(), format!("jaco/infra/{name}")));
                commits.iter().all(|id| find(id) == Some(&CommitState::Success))
            })
        };
        require(git.wait_until(is_reported).await, "the forge shows each success")?;

        git.pass(REPORT_TIME).await;
        let is_once =
            self.releases.iter().all(|(name, commits)| git.list_applied(name) == *commits);
        require(is_once && is_settled(), "each good commit is applied once, and no other")?;
        require(
            git.site.state().volumes_of(&named("shop")).count() == 1,
            "the database keeps its volume",
        )?;

        let problems = git.list_problems().await;
        require(problems.len() == usize::from(self.obstacle.is_some()), "the operator is told")
    }
}
