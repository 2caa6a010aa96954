//! Runs an operator who updates images, while faults and planned work strike.
//!
//! Some builds destroy the database. The operator knows only what the cluster reports, and follows
//! its advice. No row from before an update may be lost, and no failed build is installed again.

mod site;

use std::time::Duration;

use jaco_backup::RecoveryKey;
use jaco_client::{DataRollbackOptions, MoveOptions, UpdateOptions, VolumeBackupOptions};
use jaco_model::model::{OperatorAction, ServiceName};
use rand::{RngExt as _, SeedableRng as _, rngs::StdRng, seq::IndexedRandom as _};
use serde_json::json;
use tokio::time::Instant;

pub use self::site::{APPLICATION, DAMAGE, DATABASE, FILES, UpdateSite, describe_shop};
use crate::{
    Options, Report, invariants::Violation, run::simulate, trace::Trace, upgrade::UpgradePlan,
};

const ROUNDS: u32 = 3;
/// The number of times that the operator follows the advice. Only the first time is disturbed.
const MAX_ATTEMPTS: u32 = 3;
/// The longest times between a command and a disturbance. A safety point takes only a moment.
const HEAD_STARTS_MS: [u64; 3] = [100, 1_000, 4_000];
const LONGEST_DISTURBANCE_MS: u64 = 30_000;

/// Something that happens to the cluster, and then ends.
#[derive(Debug, Clone, Copy)]
enum Interference {
    Nothing,
    LeaderLost,
    HomeLost,
    HomeCutOff,
    PowerFailure,
    Move,
    Backup,
    Stop,
    Scale,
    Restart,
}

const INTERFERENCES: [Interference; 10] = {
    use Interference::*;
    [Nothing, LeaderLost, HomeLost, HomeCutOff, PowerFailure, Move, Backup, Stop, Scale, Restart]
};

/// The usual length of a run, within which its upgrade ends.
const RUN_TIME: Duration = Duration::from_mins(3);

/// Runs a seed on this thread, with simulated time.
#[must_use]
pub fn run(options: Options) -> Report {
    simulate(async {
        let mut run = Box::pin(UpdateRun::start(&options)).await;
        let mut result = Ok(());
        for _ in 0..ROUNDS {
            if result.is_ok() {
                result = Box::pin(run.run_round()).await;
            }
        }
        run.shop.site.conclude(result, run.trace).await
    })
}

struct UpdateRun {
    shop: UpdateSite,
    rng: StdRng,
    trace: Trace,
    began: Instant,
}

impl UpdateRun {
    async fn start(options: &Options) -> Self {
        let began = Instant::now();
        let mut rng = StdRng::seed_from_u64(options.seed);
        let policies = [json!({}), json!({"copy": "10s"}), json!({"consistency": "stop"})];
        let jaco = json!({"volumes": {"data": policies.choose(&mut rng)}});
        let upgrade = UpgradePlan::draw(options.seed, RUN_TIME);
        let shop = UpdateSite::start(options.seed, upgrade, &jaco).await;
        let key = RecoveryKey::generate().recipient().to_string();
        shop.site.client().set_setting("recovery_key", &key).await.expect("the cluster is whole");

        let mut run = Self { shop, rng, trace: Trace::new(options.trace), began };
        run.note(&jaco.to_string());
        run
    }

    fn note(&mut self, what: &str) {
        self.trace.note(self.began.elapsed(), format_args!("{what}"));
    }

    fn require(&self, holds: bool, invariant: &'static str) -> Result<(), Violation> {
        if holds { Ok(()) } else { Err(Violation { invariant, what: self.shop.explain() }) }
    }

    async fn run_round(&mut self) -> Result<(), Violation> {
        let name = self.shop.shop.clone();
        let rows = self.shop.read_rows();
        let (service, image) =
            if self.rng.random() { ("db", DATABASE) } else { ("web", APPLICATION) };
        let is_harmful = self.rng.random_bool(0.7);
        let digest =
            if is_harmful { self.shop.publish_harmful(image) } else { self.shop.publish(image) };
        self.note(&format!("update {service}, harmful: {is_harmful}"));

        let options = UpdateOptions::new().with_service(service.parse::<ServiceName>().ok());
        let started = self.shop.site.client().update_images(&name, &options).await;
        self.require(started.is_ok_and(|update| update.revision.is_some()), "an update starts")?;
        self.interfere().await?;

        if self.shop.last_good_row.is_some() {
            self.follow_advice().await?;
            let again = self.shop.site.client().update_images(&name, &options).await;
            self.require(
                again.is_ok_and(|update| update.revision.is_none()),
                "a failed build is skipped",
            )?;
        } else if !self.shop.runs(service, &digest) {
            let problems = self.shop.list_problems().await;
            self.require(!problems.is_empty(), "an update that has not happened is reported")?;
        }

        let is_healthy = self.shop.wait_until(UpdateSite::is_healthy).await;
        self.require(is_healthy, "the shop recovers")?;
        self.shop.last_good_row = None;
        self.require(
            self.shop.read_rows().starts_with(&rows),
            "no row from before an update is lost",
        )
    }

    async fn follow_advice(&mut self) -> Result<(), Violation> {
        for attempt in 0..MAX_ATTEMPTS {
            let problems = self.shop.list_problems().await;
            let mut remedies = problems.iter().flat_map(|problem| &problem.remedies);
            let is_advised = remedies
                .any(|remedy| matches!(remedy.action, OperatorAction::RollbackWithData { .. }));
            self.note(&format!(
                "{:?}",
                Vec::from_iter(problems.iter().map(|problem| &problem.title))
            ));
            self.require(is_advised, "the operator is advised to restore the data")?;

            let client = self.shop.site.client();
            let result =
                client.rollback_with_data(&self.shop.shop, &DataRollbackOptions::new()).await;
            self.note(&format!(
                "roll back: {:?}",
                result.as_ref().map(|rollback| rollback.restored)
            ));
            self.require(result.is_ok(), "the advice is accepted")?;
            if attempt == 0 {
                self.interfere().await?;
            } else {
                self.settle().await?;
            }
            if self.shop.describe().failure.is_none() {
                break;
            }
        }
        Ok(())
    }

    async fn interfere(&mut self) -> Result<(), Violation> {
        let interference = *INTERFERENCES.choose(&mut self.rng).expect("it has values");
        let longest = *HEAD_STARTS_MS.choose(&mut self.rng).expect("it has values");
        let head_start = Duration::from_millis(self.rng.random_range(0..longest));
        let time = Duration::from_millis(self.rng.random_range(0..LONGEST_DISTURBANCE_MS));
        self.note(&format!("after {head_start:?} {interference:?} for {time:?}"));
        self.shop.pass(head_start).await;

        let name = self.shop.shop.clone();
        let home = self.shop.site.find_host(&self.shop.find_home());
        let site = &mut self.shop.site;
        let client = site.client();
        let data = client.volume("shop/data");
        // The cluster may refuse planned work.
        match interference {
            Interference::Nothing => {}
            Interference::LeaderLost => {
                site.switch_off(site.cluster.leader().unwrap_or(home)).await
            }
            Interference::HomeLost => site.switch_off(home).await,
            Interference::HomeCutOff => site.set_isolated(home, true),
            Interference::PowerFailure => {
                for at in site.hosts() {
                    site.switch_off(at).await;
                }
            }
            Interference::Move => drop(data.start_move(&MoveOptions::new()).await),
            Interference::Backup => drop(data.start_backup(&VolumeBackupOptions::new()).await),
            Interference::Stop => drop(client.stop(&name).await),
            Interference::Restart => drop(client.restart(&name, &[]).await),
            Interference::Scale => {
                let web = "web".parse().expect("the name is valid");
                drop(client.scale(&name, &[(web, self.rng.random_range(1..5))].into()).await);
            }
        }
        drop((data, client));
        self.shop.pass(time).await;

        for at in self.shop.site.hosts() {
            self.shop.site.set_isolated(at, false);
            self.shop.site.switch_on(at).await;
        }
        self.shop.wait_until(|shop| shop.site.is_whole()).await;
        self.shop.site.client().start(&name).await.expect("the cluster is whole");
        self.settle().await
    }

    async fn settle(&mut self) -> Result<(), Violation> {
        let is_settled = self.shop.wait_until(UpdateSite::is_settled).await;
        self.shop.pass(Duration::from_secs(20)).await;
        self.require(is_settled, "updates and rollbacks end")
    }
}
