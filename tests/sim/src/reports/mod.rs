//! Runs a shop through planned work and an incident, and judges what the cluster reports.
//!
//! What is down for a minute has a problem, a healthy cluster has none, no problem ends while its
//! cause lasts, and an operator who only follows the remedies ends with a healthy cluster and loses no
//! more than they have announced.

mod application;
mod incident;
mod judge;
mod operator;
mod project;

use std::{
    fmt,
    sync::{Arc, Mutex},
    time::Duration,
};

use jaco_backup::RecoveryKey;
use jaco_client::{Client, Error};
use jaco_engine::testing::Cluster;
use jaco_model::model::{
    ClusterProblem, ExpectedLoss, NodeStatus, NotificationChannel, NotificationKind, ProblemKind,
    Remedy, RolloutPhase, VolumeExposure,
};
use rand::{RngExt as _, SeedableRng as _, rngs::StdRng, seq::IndexedRandom as _};
use tokio::time::Instant;

pub use self::{
    application::Defect,
    incident::{Incident, Work},
    project::Project,
};
use self::{
    application::{Application, SimulatedIngress, Truth},
    judge::{Judge, Phase, Reported},
    project::{MISTYPED_IMAGE, Release},
};
use crate::{
    Options, Report,
    failover::database::Database,
    invariants::Violation,
    ledger::Site,
    run::{scratch, simulate},
    trace::Trace,
    upgrade::UpgradePlan,
};

const VOLUME: &str = "shop/data";
/// A seed whose site has three hosts.
const THREE_HOSTS: u64 = 1;
const LOOK_INTERVAL: Duration = Duration::from_secs(1);
/// The time after which a problem that is listed has sent its message.
const MESSAGE_TIME: Duration = Duration::from_secs(75);
/// The time for which the operator waits before the next remedy.
const PATIENCE: Duration = Duration::from_secs(45);
/// It includes the five minutes for which a crash loop is watched.
const WAIT_TIMEOUT: Duration = Duration::from_mins(9);

type Checked = Result<(), Violation>;

/// The usual length of a run, within which its upgrade ends.
const RUN_TIME: Duration = Duration::from_secs(200);

/// Runs a seed on this thread, with simulated time.
#[must_use]
pub fn run(options: Options) -> Report {
    simulate(async {
        let mut rng = StdRng::seed_from_u64(options.seed);
        let incident = *Incident::ALL.choose(&mut rng).expect("there are incidents");
        let project = Project {
            replicas: rng.random_range(1..=3),
            stops_first: rng.random_bool(0.3),
            has_dependency: rng.random(),
            has_schedule: incident == Incident::FailingRuns || rng.random_bool(0.2),
            has_copy: rng.random_bool(0.4),
        };
        let work = Work::draw(&Work::ALL, &mut rng);
        let futile =
            rng.random_bool(0.6).then(|| Work::draw(incident.list_futile_work(), &mut rng));

        let upgrade = UpgradePlan::draw(options.seed, RUN_TIME);
        let trace = Trace::new(options.trace);
        let mut run = Box::pin(ReportsRun::start(rng, project, upgrade, trace)).await;
        let mut result = Box::pin(run.check_work(work)).await;
        if result.is_ok() {
            result = Box::pin(run.check_incident(incident, futile)).await;
        }
        run.site.conclude(result, run.trace).await
    })
}

/// Three hosts with a shop, its clients and its operator.
pub struct ReportsRun {
    site: Site,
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
    trace: Trace,
    began: Instant,
    _directory: tempfile::TempDir,
}

impl ReportsRun {
    /// Starts the hosts, and the shop with a backup.
    pub async fn start(
        mut rng: StdRng,
        project: Project,
        upgrade: UpgradePlan,
        trace: Trace,
    ) -> Self {
        let began = Instant::now();
        let directory = scratch();
        let truth = Arc::new(Mutex::new(Truth::default()));
        let prepare = |cluster: &mut Cluster, host| {
            cluster
                .set_traffic(host, Arc::new(SimulatedIngress { truth: Arc::clone(&truth), host }));
            cluster.host(host).engine().no_such_image(MISTYPED_IMAGE);
        };
        let seed = rng.random::<u64>() | THREE_HOSTS;
        let site = Box::pin(Site::start_with(directory.path(), seed, upgrade, prepare)).await;

        let engines = site.cluster.hosts().iter().map(|host| host.engine().clone()).collect();
        let mut run = Self {
            application: Application::start(truth, engines, StdRng::from_rng(&mut rng)),
            database: Database::start(&site, began),
            site,
            project,
            judge: Judge::new(),
            failing: Vec::new(),
            last_good: 1,
            is_release_suspect: false,
            tried: Vec::new(),
            rng,
            trace,
            began,
            _directory: directory,
        };
        run.note(format_args!("{project:?}"));
        Box::pin(run.set_up()).await.expect("a new shop is healthy");
        run
    }

    async fn set_up(&mut self) -> Checked {
        self.wait_until("a whole cluster", |run| run.site.is_whole()).await?;
        let client = self.client();
        let key = RecoveryKey::generate().recipient().to_string();
        client.set_setting("recovery_key", &key).await.expect("the cluster is whole");

        // The state shows what is announced. The filter keeps the messages off the real network.
        let mut channel = NotificationChannel::new(NotificationKind::Slack, "http://127.0.0.1:1");
        channel.filter.deployments = vec!["nothing".to_owned()];
        client.add_notification_target("ops", channel).await.expect("the cluster is whole");

        self.apply(Release::Good(self.last_good)).await.expect("the cluster is whole");
        self.wait_until("a running shop", Self::is_at_rest).await?;
        self.judge.enter(Phase::Healthy);
        self.check_work(Work::Backup).await
    }

    /// Does some work on a healthy cluster, which must report nothing.
    ///
    /// # Errors
    /// The invariant that the cluster has broken.
    pub async fn check_work(&mut self, work: Work) -> Checked {
        self.work(work).await?;
        self.wait_until("the end of the work", Self::is_at_rest).await?;
        self.is_release_suspect |= work == Work::Deploy;

        // Only a rollout that has been undone has a reason.
        let state = self.site.state();
        match state.deployments().find_map(|row| row.rollout.as_ref()?.reason.clone()) {
            Some(what) => Err(Violation { invariant: "a good release succeeds", what }),
            None => Ok(()),
        }
    }

    /// Lets an incident last until it has sent its message, perhaps with `futile` work, and then lets
    /// the operator end it.
    ///
    /// # Errors
    /// The invariant that the cluster has broken.
    pub async fn check_incident(&mut self, incident: Incident, futile: Option<Work>) -> Checked {
        // A move to the node with the backups warns that nothing would survive its loss.
        let volumes = self.site.state().assess_volumes();
        let is_exposed = |exposed: &VolumeExposure| {
            exposed.volume.id == VOLUME && exposed.if_node_lost == ExpectedLoss::Everything
        };
        if volumes.iter().any(is_exposed) {
            self.check_work(Work::Backup).await?;
        }

        self.note(format_args!("{incident:?}"));
        self.judge.messages.clear();
        self.judge.enter(Phase::Recovering);
        self.begin(incident).await;
        if incident == Incident::FailingRuns {
            // Nothing is wrong until the next run.
            let has_failed = |scene: &Self| {
                scene.site.state().replicas().any(|run| run.observed.exit_code == Some(1))
            };
            self.wait_until("a failed run", has_failed).await?;
        }

        self.judge.enter(Phase::Failing);
        self.wait_until("a problem", |run| !run.failing.is_empty()).await?;
        let before_work = MESSAGE_TIME.mul_f64(self.rng.random_range(0.1..1.0));
        self.pass(before_work).await?;
        self.check_cause(incident)?;
        if let Some(work) = futile {
            self.work(work).await?;
        }
        self.pass(MESSAGE_TIME - before_work).await?;

        self.note(format_args!("a person removes the cause, if it is outside the cluster"));
        self.judge.enter(Phase::Recovering);
        self.remove_cause(incident).await;
        Box::pin(self.recover(incident)).await?;
        self.check_costs()?;
        self.check_messages(incident, futile)
    }

    fn check_cause(&self, incident: Incident) -> Checked {
        let words = incident.describe_cause();
        let is_true = |problem: &ClusterProblem| {
            problem.title.contains(words) || problem.cause.contains(words)
        };
        if self.failing.iter().any(is_true) {
            return Ok(());
        }
        let what = format!("nothing says {words:?} in {:?}", self.failing);
        Err(Violation { invariant: "a problem names its true cause", what })
    }

    /// Follows the remedies until the cluster is healthy, and has resolved its messages.
    async fn recover(&mut self, incident: Incident) -> Checked {
        let deadline = Instant::now() + WAIT_TIMEOUT;
        // A host that has returned needs a moment to be heard.
        let mut next_remedy = Instant::now() + Duration::from_secs(15);
        while Instant::now() < deadline {
            self.pass(LOOK_INTERVAL).await?;

            // A failover stays a problem for as long as the lost host may return with its writes.
            let is_done =
                self.failing.is_empty() && self.site.state().monitoring().announced.is_empty();
            if is_done && self.is_at_rest() {
                return Ok(());
            }
            if Instant::now() >= next_remedy && !self.failing.is_empty() {
                let problems = self.client().problems().await.unwrap_or_default();
                if self.follow_advice(&problems).await? {
                    next_remedy = Instant::now() + PATIENCE;
                }
            }
        }
        let what = format!("{incident:?} leaves {:?} after {:?}", self.failing, self.tried);
        Err(Violation { invariant: "the remedies end in a healthy cluster", what })
    }

    fn check_messages(&self, incident: Incident, futile: Option<Work>) -> Checked {
        // A deploy that fails is news of its own, and so are the writes that a lost host has taken.
        let further =
            usize::from(futile == Some(Work::Deploy) || incident == Incident::DataHostLost);
        if (1..=1 + further).contains(&self.judge.messages.len()) {
            return Ok(());
        }
        let what = format!("it has sent {:?}", self.judge.messages);
        Err(Violation { invariant: "an incident sends one message", what })
    }

    /// Returns whether the shop serves, and nothing is under way.
    fn is_at_rest(&self) -> bool {
        let state = self.site.state();
        let is_rolling = |phase: &RolloutPhase| {
            matches!(phase, RolloutPhase::Rolling | RolloutPhase::RollingBack)
        };
        let services = || {
            state
                .replicas()
                .filter(|replica| replica.tick.is_none() && state.task(&replica.id).is_none())
        };
        let has_copy = state.copies().any(|copy| copy.taken_at.is_some());

        self.application.truth().down_since.is_none()
            && state.nodes().all(|node| node.status == NodeStatus::Ready)
            && state
                .deployments()
                .all(|row| row.rollout.as_ref().is_none_or(|rollout| !is_rolling(&rollout.phase)))
            && services().count() == self.project.replicas as usize + 1
            && services().all(|replica| replica.is_running())
            && state.transfers().all(|transfer| transfer.has_ended())
            && (has_copy || !self.project.has_copy)
    }

    /// Returns a client of a host that the operator reaches.
    fn client(&self) -> Client {
        let truth = self.application.truth();
        let mut hosts = self.site.hosts().filter(|at| !truth.unreachable.contains(at));
        self.site.cluster.client(hosts.next().expect("a host is left"))
    }

    async fn apply(&self, release: Release) -> Result<(), Error> {
        self.client().apply(self.project.write(release)).await.map(drop)
    }

    /// Lets time pass, and judges the reports meanwhile.
    async fn pass(&mut self, time: Duration) -> Checked {
        let end = Instant::now() + time;
        while Instant::now() < end {
            self.site.pass(LOOK_INTERVAL.min(end - Instant::now())).await;
            Box::pin(self.look()).await?;
        }
        Ok(())
    }

    async fn look(&mut self) -> Checked {
        let mut query = jaco_client::ProblemQuery::default();
        query.skip_remedies = true;
        let report = self.client().problem_report(&query).await;
        let mut failing = report.expect("a node lists problems even without a leader").current;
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
        if describe(&failing) != describe(&self.failing) {
            self.note(format_args!("  listed: {:?}", describe(&failing)));
        }

        let announced = self.site.state().monitoring().announced.keys().cloned().collect();
        let reported = Reported { failing, announced };
        let sent = self.judge.messages.len();
        let result = self.judge.check(&reported, self.application.truth().down_since);
        if self.judge.messages.len() > sent {
            self.note(format_args!("  announced: {:?}", reported.announced));
        }
        self.failing = reported.failing;
        result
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
        self.trace.note(self.began.elapsed(), what);
    }
}
