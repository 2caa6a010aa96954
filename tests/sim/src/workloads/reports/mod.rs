//! Runs a shop through planned work and an incident, and judges what the cluster reports.
//!
//! What is down for a minute has a problem, a healthy cluster has none, no problem ends while its
//! cause lasts, and an operator who only follows the remedies ends with a healthy cluster and loses no
//! more than they have announced.

mod application;
mod incident;
mod judge;
mod operator;
pub(super) mod project;

use std::{collections::BTreeSet, fmt, time::Duration};

use async_trait::async_trait;
use jaco_client::{Client, Error};
use jaco_model::model::{
    ClusterProblem, ExpectedLoss, NodeStatus, NotificationChannel, NotificationKind, ProblemKind,
    Remedy, RolloutPhase, Timestamp, VolumeExposure,
};
use rand::{RngExt as _, SeedableRng as _, rngs::StdRng, seq::IndexedRandom as _};
use tokio::time::Instant;

use self::{
    application::Application,
    judge::{Judge, Phase, Reported},
    project::{DEPLOYMENT, MISTYPED_IMAGE, NEIGHBOUR, Release},
};
pub use self::{
    application::Defect,
    incident::{Incident, Work},
    project::Project,
};
use super::{Workload, failover::database::Database, named};
use crate::{
    fault::Fault,
    invariants::{Checked, Violation},
    ledger::select_volumes,
    world::{Upheaval, World},
};

const VOLUME: &str = "market/data";
const LOOK_INTERVAL: Duration = Duration::from_secs(1);
/// The time after which a problem that is listed has sent its message.
const MESSAGE_TIME: Duration = Duration::from_secs(75);
/// The time after which the leader knows of requests that have failed.
const REQUEST_REPORT_TIME: Duration = Duration::from_secs(10);
/// The time for which the operator waits before the next remedy.
const PATIENCE: Duration = Duration::from_secs(45);
/// It includes the five minutes for which a crash loop is watched.
const WAIT_TIMEOUT: Duration = Duration::from_mins(9);

/// A shop with its clients and its operator.
pub struct ReportsWorkload {
    project: Project,
    application: Application,
    database: Database,
    judge: Judge,
    /// The problems at the last look that had not recovered.
    failing: Vec<ClusterProblem>,
    /// The number of the last good release.
    last_good: u32,
    /// True if a good release was deployed so shortly before an incident that it looks guilty.
    is_release_suspect: bool,
    /// The remedies that the operator has run.
    tried: Vec<Remedy>,
    rng: StdRng,
    /// The ids of the problems of other workloads.
    foreign: BTreeSet<String>,
}

/// The workload in its world.
pub struct ReportsRun<'a> {
    world: &'a mut World,
    own: &'a mut ReportsWorkload,
}

impl ReportsWorkload {
    pub(crate) async fn draw(world: &mut World, mut rng: StdRng) -> Checked<Self> {
        let project = Project {
            replicas: rng.random_range(1..=3),
            stops_first: rng.random_bool(0.3),
            has_dependency: rng.random(),
            has_schedule: rng.random_bool(0.4),
            has_copy: rng.random_bool(0.4),
        };
        Self::set_up(world, rng, project).await
    }

    /// Starts the shop with a backup.
    ///
    /// # Errors
    /// The invariant that the cluster has broken.
    pub async fn set_up(world: &mut World, mut rng: StdRng, project: Project) -> Checked<Self> {
        world.note(format_args!("{project:?}"));
        world.ledger.watch(DEPLOYMENT);
        for host in world.site.cluster.hosts() {
            host.engine().no_such_image(MISTYPED_IMAGE);
        }

        let mut own = Self {
            application: Application::start(world, StdRng::from_rng(&mut rng)),
            database: Database::start(&world.site, DEPLOYMENT),
            project,
            judge: Judge::new(),
            failing: Vec::new(),
            last_good: 1,
            is_release_suspect: false,
            tried: Vec::new(),
            rng,
            foreign: BTreeSet::new(),
        };
        Box::pin(own.run_in(world).set_up()).await?;
        Ok(own)
    }

    /// Returns the handle for its work and its incidents.
    pub const fn run_in<'a>(&'a mut self, world: &'a mut World) -> ReportsRun<'a> {
        ReportsRun { world, own: self }
    }
}

#[async_trait(?Send)]
impl Workload for ReportsWorkload {
    fn find_host(&self, _: &World) -> Option<usize> {
        self.database.history().server.as_ref().map(|(at, ..)| *at)
    }

    async fn lead(&mut self, world: &mut World) -> Checked<Option<Fault>> {
        let can_happen =
            |incident: &Incident| self.project.has_schedule || *incident != Incident::FailingRuns;
        let incidents = Vec::from_iter(Incident::ALL.into_iter().filter(can_happen));
        let rng = &mut self.rng;
        let incident = *incidents.choose(rng).expect("there are incidents");
        let work = Work::draw(&Work::ALL, rng);
        let futile = rng.random_bool(0.6).then(|| Work::draw(incident.list_futile_work(), rng));

        let mut run = self.run_in(world);
        Box::pin(run.check_work(work)).await?;
        Box::pin(run.check_incident(incident, futile)).await?;
        Ok(None)
    }

    fn outlives(&self, _: Upheaval) -> bool {
        false
    }

    /// Checks that the shop recovers from the faults of others, with no more than its remedies.
    async fn check(&mut self, world: &mut World) -> Checked {
        self.judge.enter(Phase::Recovering);
        let mut run = self.run_in(world);
        run.pass(REQUEST_REPORT_TIME).await?;
        Box::pin(run.recover()).await?;
        run.check_costs()?;

        // A rollback may have undone a good release, and the next incident may follow a recent one.
        let running = self.application.list_containers("web").into_iter();
        let releases = running.filter_map(|container| container.release?.parse().ok());
        self.last_good = releases.min().unwrap_or(self.last_good);
        self.is_release_suspect = self.last_good > 1;

        self.tried.clear();
        self.judge.enter(Phase::Healthy);
        Ok(())
    }
}

impl ReportsRun<'_> {
    async fn set_up(&mut self) -> Checked {
        let client = self.client();
        // The state shows what is announced. The filter keeps the messages off the real network.
        let mut channel = NotificationChannel::new(NotificationKind::Slack, "http://127.0.0.1:1");
        channel.filter.deployments = vec!["nothing".to_owned()];
        client.add_notification_target("ops", channel).await.expect("the cluster is whole");

        self.apply(Release::Good(self.own.last_good)).await.expect("the cluster is whole");
        self.wait_until("a running shop", Self::is_at_rest).await?;
        self.own.judge.enter(Phase::Healthy);
        self.check_work(Work::Backup).await
    }

    /// Does some work on a healthy cluster, which must report nothing.
    ///
    /// # Errors
    /// The invariant that the cluster has broken.
    pub async fn check_work(&mut self, work: Work) -> Checked {
        let earlier = self.find_undone_rollout();
        self.work(work).await?;
        self.wait_until("the end of the work", Self::is_at_rest).await?;
        self.own.is_release_suspect |= work == Work::Deploy;

        match self.find_undone_rollout().filter(|undone| Some(undone) != earlier.as_ref()) {
            Some((_, what)) => Err(Violation { invariant: "a good release succeeds", what }),
            None => Ok(()),
        }
    }

    /// Returns the start of a last rollout that has been undone, and the reason.
    fn find_undone_rollout(&self) -> Option<(Timestamp, String)> {
        let state = self.world.site.state();
        let own = state.deployments().filter(|row| is_own(row.name.as_str()));
        let mut rollouts = own.filter_map(|row| row.rollout.as_ref());
        rollouts.find_map(|rollout| Some((rollout.started_at, rollout.reason.clone()?)))
    }

    /// Lets an incident last until it has sent its message, perhaps with `futile` work, and then lets
    /// the operator end it.
    ///
    /// # Errors
    /// The invariant that the cluster has broken.
    pub async fn check_incident(&mut self, incident: Incident, futile: Option<Work>) -> Checked {
        // A move to the node with the backups warns that nothing would survive its loss.
        let volumes = self.world.site.state().assess_volumes();
        let is_exposed = |exposed: &VolumeExposure| {
            exposed.volume.id == VOLUME && exposed.if_node_lost == ExpectedLoss::Everything
        };
        if volumes.iter().any(is_exposed) {
            self.check_work(Work::Backup).await?;
        }

        self.note(format_args!("{incident:?}"));
        self.own.judge.messages.clear();
        self.own.judge.enter(Phase::Recovering);
        self.begin(incident).await?;
        if incident == Incident::FailingRuns {
            // Nothing is wrong until the next run.
            let has_failed = |scene: &Self| {
                scene
                    .world
                    .site
                    .state()
                    .replicas_of(&named(DEPLOYMENT))
                    .any(|run| run.observed.exit_code == Some(1))
            };
            self.wait_until("a failed run", has_failed).await?;
        }

        self.own.judge.enter(Phase::Failing);
        self.wait_until("a problem", |run| !run.own.failing.is_empty()).await?;
        let before_work = MESSAGE_TIME.mul_f64(self.own.rng.random_range(0.1..1.0));
        self.pass(before_work).await?;
        self.check_cause(incident)?;
        if let Some(work) = futile {
            self.work(work).await?;
        }
        self.pass(MESSAGE_TIME - before_work).await?;

        self.note(format_args!("a person removes the cause, if it is outside the cluster"));
        self.own.judge.enter(Phase::Recovering);
        self.remove_cause(incident).await;
        Box::pin(self.recover()).await?;
        self.check_costs()?;
        self.check_messages(incident, futile)
    }

    fn check_cause(&self, incident: Incident) -> Checked {
        let words = incident.describe_cause();
        let is_true = |problem: &ClusterProblem| {
            problem.title.contains(words) || problem.cause.contains(words)
        };
        if self.own.failing.iter().any(is_true) {
            return Ok(());
        }
        let what = format!("nothing says {words:?} in {:?}", self.own.failing);
        Err(Violation { invariant: "a problem names its true cause", what })
    }

    /// Follows the remedies until the cluster is healthy, and has resolved its messages.
    async fn recover(&mut self) -> Checked {
        let deadline = Instant::now() + WAIT_TIMEOUT;
        // A host that has returned needs a moment to be heard.
        let mut next_remedy = Instant::now() + Duration::from_secs(15);
        while Instant::now() < deadline {
            self.pass(LOOK_INTERVAL).await?;

            // A failover stays a problem for as long as the lost host may return with its writes.
            let is_done = self.own.failing.is_empty() && self.list_announced().is_empty();
            if is_done && self.is_at_rest() && self.has_recorded_recovery() {
                if !self.own.tried.is_empty() {
                    let now = self.world.site.now();
                    self.world.ledger.writes.release_replaced(select_volumes(DEPLOYMENT), now);
                }
                return Ok(());
            }
            if Instant::now() >= next_remedy && !self.own.failing.is_empty() {
                let mut problems = self.client().problems().await.unwrap_or_default();
                problems.retain(concerns_shop);
                if self.follow_advice(&problems).await? {
                    next_remedy = Instant::now() + PATIENCE;
                }
            }
        }
        let what = format!("{:?} is left after {:?}", self.own.failing, self.own.tried);
        Err(Violation { invariant: "the remedies end in a healthy cluster", what })
    }

    /// Until the leader has recorded the end of a problem, new work would hide that end.
    fn has_recorded_recovery(&self) -> bool {
        let state = self.world.site.state();
        let problems = state.monitoring().open.values().map(|open| &open.problem);
        let mut own = problems.filter(|problem| concerns_shop(problem));
        own.all(|problem| problem.recovered_at.is_some() || problem.ended_at.is_some())
    }

    fn check_messages(&self, incident: Incident, futile: Option<Work>) -> Checked {
        // A deploy that fails is news of its own, and so are the writes that a lost host has taken.
        let further =
            usize::from(futile == Some(Work::Deploy) || incident == Incident::DataHostLost);
        if (1..=1 + further).contains(&self.own.judge.messages.len()) {
            return Ok(());
        }
        let what = format!("it has sent {:?}", self.own.judge.messages);
        Err(Violation { invariant: "an incident sends one message", what })
    }

    /// Returns whether the shop serves, and nothing is under way.
    fn is_at_rest(&self) -> bool {
        let state = self.world.site.state();
        let is_rolling = |phase: &RolloutPhase| {
            matches!(phase, RolloutPhase::Rolling | RolloutPhase::RollingBack)
        };
        let services = || {
            state
                .replicas()
                .filter(|replica| is_own(replica.id.deployment.as_str()))
                .filter(|replica| replica.tick.is_none() && state.task(&replica.id).is_none())
        };
        let has_copy = state
            .copies()
            .any(|copy| copy.taken_at.is_some() && copy.find_volume(VOLUME).is_some());

        self.own.application.truth().down_since.is_none()
            && state.nodes().all(|node| node.status == NodeStatus::Ready)
            && state
                .deployments()
                .filter(|row| is_own(row.name.as_str()))
                .all(|row| row.rollout.as_ref().is_none_or(|rollout| !is_rolling(&rollout.phase)))
            && services().count() == self.own.project.replicas as usize + 1
            && services().all(|replica| replica.is_running())
            && state.transfers().all(|transfer| transfer.has_ended())
            && (has_copy || !self.own.project.has_copy)
    }

    /// Returns a client of a host that the operator reaches.
    fn client(&self) -> Client {
        let mut hosts = self.world.site.hosts().filter(|at| self.world.site.is_reachable(*at));
        self.world.site.cluster.client(hosts.next().expect("a host is left"))
    }

    async fn apply(&self, release: Release) -> Result<(), Error> {
        self.client().apply(self.own.project.write(release)).await.map(drop)
    }

    /// Lets time pass, and judges the reports meanwhile.
    async fn pass(&mut self, time: Duration) -> Checked {
        let end = Instant::now() + time;
        while Instant::now() < end {
            self.world.pass(LOOK_INTERVAL.min(end - Instant::now())).await?;
            Box::pin(self.look()).await?;
        }
        Ok(())
    }

    async fn look(&mut self) -> Checked {
        let mut query = jaco_client::ProblemQuery::default();
        query.skip_remedies = true;
        let report = self.client().problem_report(&query).await;
        let mut failing = report.expect("a node lists problems even without a leader").current;
        let foreign = failing.extract_if(.., |problem| !concerns_shop(problem));
        self.own.foreign.extend(foreign.map(|problem| problem.id));
        failing.retain(|problem| problem.recovered_at.is_none());
        // A node that is between two leaders says so, and that is true.
        if failing.iter().any(|problem| problem.kind == ProblemKind::NoLeader) {
            return Ok(());
        }

        let describe = |all: &[ClusterProblem]| {
            Vec::from_iter(all.iter().map(|problem| {
                format!("{} ({}) {:?}", problem.title, problem.cause, problem.effects)
            }))
        };
        if describe(&failing) != describe(&self.own.failing) {
            self.note(format_args!("  listed: {:?}", describe(&failing)));
        }

        let reported = Reported { failing, announced: self.list_announced() };
        let sent = self.own.judge.messages.len();
        let result = self.own.judge.check(&reported, self.own.application.truth().down_since);
        if self.own.judge.messages.len() > sent {
            self.note(format_args!("  announced: {:?}", reported.announced));
        }
        self.own.failing = reported.failing;
        result
    }

    fn list_announced(&self) -> BTreeSet<String> {
        let state = self.world.site.state();
        state
            .monitoring()
            .announced
            .keys()
            .filter(|id| !self.own.foreign.contains(*id))
            .cloned()
            .collect()
    }

    async fn wait_until(&mut self, goal: &str, holds: impl Fn(&Self) -> bool) -> Checked {
        let deadline = Instant::now() + WAIT_TIMEOUT;
        while Instant::now() < deadline {
            self.pass(LOOK_INTERVAL).await?;
            if holds(self) {
                return Ok(());
            }
        }
        Err(Violation { invariant: "the run goes on", what: format!("it waits for {goal}") })
    }

    fn note(&mut self, what: fmt::Arguments<'_>) {
        self.world.note(what);
    }
}

fn is_own(deployment: &str) -> bool {
    [DEPLOYMENT, NEIGHBOUR].contains(&deployment)
}

/// Returns false for the problems that belong to other workloads.
fn concerns_shop(problem: &ClusterProblem) -> bool {
    let mut deployments = problem.deployments.iter();
    match problem.kind {
        ProblemKind::NodeDown => true,
        ProblemKind::Repository | ProblemKind::FloatingAddress | ProblemKind::DnsRecords => false,
        _ => problem.deployments.is_empty() || deployments.any(|name| is_own(name.as_str())),
    }
}
