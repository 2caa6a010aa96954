//! Runs an operator who updates images.
//!
//! Some builds destroy the database. The operator knows only what the cluster reports, and follows
//! its advice. No row from before an update may be lost, and no failed build is installed again.

mod shop;

use std::{rc::Rc, time::Duration};

use async_trait::async_trait;
use jaco_client::{DataRollbackOptions, MoveOptions, UpdateOptions, VolumeBackupOptions};
use jaco_model::model::{ClusterProblem, Hazard, OperatorAction};
use rand::{RngExt as _, rngs::StdRng, seq::IndexedRandom as _};
use serde_json::json;

pub use self::shop::{APPLICATION, DAMAGE, DATABASE, FILES, MovingShop, describe_shop};
use super::{Workload, named};
use crate::{
    fault::{Fault, FaultKind},
    invariants::{Checked, require},
    ledger::{in_a_week, select_volumes},
    scenario::span,
    world::{Upheaval, World},
};

const DEPLOYMENT: &str = "forum";
/// The number of times that the operator follows the advice again. Only the first time is disturbed.
const MAX_REPETITIONS: u32 = 2;
const LONGEST_FAULT_MS: u64 = 30_000;
const WAIT_TIMEOUT: Duration = Duration::from_mins(5);

/// Planned work that meets an update or its rollback.
#[derive(Debug, Clone, Copy)]
enum Work {
    Nothing,
    Move,
    Backup,
    Stop,
    Scale,
    Restart,
}

const WORK: [Work; 6] =
    [Work::Nothing, Work::Move, Work::Backup, Work::Stop, Work::Scale, Work::Restart];

/// An update whose outcome has not been checked yet.
struct OpenUpdate {
    service: &'static str,
    digest: String,
    /// The rows before it.
    rows: Vec<String>,
    is_rolled_back: bool,
}

impl OpenUpdate {
    fn to_options(&self) -> UpdateOptions {
        UpdateOptions::new().with_service(Some(named(self.service)))
    }
}

/// A deployment whose images have moving tags.
pub struct UpdateWorkload {
    shop: Rc<MovingShop>,
    update: Option<OpenUpdate>,
    rng: StdRng,
}

impl UpdateWorkload {
    pub(crate) async fn set_up(world: &mut World, mut rng: StdRng) -> Checked<Self> {
        let policies = [json!({}), json!({"copy": "10s"}), json!({"consistency": "stop"})];
        let jaco = json!({"volumes": {"data": policies.choose(&mut rng)}});
        world.note(format_args!("{DEPLOYMENT}: {jaco}"));

        let shop = Rc::new(MovingShop::new(&world.site, DEPLOYMENT));
        let played = Rc::clone(&shop);
        world.add_player(move |world| played.tick(&world.site));
        world.ledger.watch(DEPLOYMENT);
        shop.apply(&world.site, &describe_shop(), &jaco).await.expect("the shop is valid");

        let own = Self { shop, update: None, rng };
        own.wait_for_health(world).await?;
        world.pass(Duration::from_secs(3)).await?;
        Ok(own)
    }

    fn require(&self, world: &World, holds: bool, invariant: &'static str) -> Checked {
        require(holds, invariant, || self.shop.explain(&world.site))
    }

    async fn start_update(&mut self, world: &mut World) -> Checked {
        let (service, image) =
            if self.rng.random() { ("db", DATABASE) } else { ("web", APPLICATION) };
        let is_harmful = self.rng.random_bool(0.7);
        let publish = if is_harmful { MovingShop::publish_harmful } else { MovingShop::publish };
        let digest = publish(&self.shop, &world.site, image);
        world.note(format_args!("update {service}, harmful: {is_harmful}"));

        let rows = self.shop.read_rows(&world.site);
        let update =
            self.update.insert(OpenUpdate { service, digest, rows, is_rolled_back: false });
        let started =
            world.site.client().update_images(&self.shop.name, &update.to_options()).await;
        let has_started = world.accept(started).is_some_and(|update| update.revision.is_some());
        self.require(world, has_started, "an update starts")
    }

    /// Rolls back with data. Returns false if that has to wait for the end of the upgrade.
    async fn follow_advice(&self, world: &mut World) -> Checked<bool> {
        let problems = self.list_problems(world).await;
        let titles = Vec::from_iter(problems.iter().map(|problem| &problem.title));
        world.note(format_args!("roll back, because {titles:?}"));
        let mut remedies = problems.iter().flat_map(|problem| &problem.remedies);
        let is_advised = remedies.any(|remedy| match remedy.action {
            OperatorAction::RollbackWithData { .. } => true,
            OperatorAction::Stop { .. } => remedy.effect.contains("--with-data"),
            _ => false,
        });
        self.require(world, is_advised, "the operator is advised to restore the data")?;

        world.ledger.writes.open(select_volumes(DEPLOYMENT));
        let options = DataRollbackOptions::new();
        let result = world.site.client().rollback_with_data(&self.shop.name, &options).await;
        let needs_upgrade = result.as_ref().is_err_and(|error| {
            error.hazards() == [Hazard::VolumeInUse] && error.to_string().contains("an upgrade")
        });
        let is_accepted = world.accept(result).is_some();
        self.require(world, is_accepted || needs_upgrade, "the advice is accepted")?;
        Ok(is_accepted)
    }

    /// Checks the outcome of an update that needs no further rollback.
    async fn conclude(&self, world: &mut World, update: OpenUpdate) -> Checked {
        if update.is_rolled_back {
            let again =
                world.site.client().update_images(&self.shop.name, &update.to_options()).await;
            let is_skipped = again.is_ok_and(|update| update.revision.is_none());
            self.require(world, is_skipped, "a failed build is skipped")?;
        } else if !self.shop.runs(&world.site, update.service, &update.digest) {
            let is_reported = !self.list_problems(world).await.is_empty();
            self.require(world, is_reported, "an update that has not happened is reported")?;
        }

        self.wait_for_health(world).await?;
        self.shop.last_good_row.set(None);
        if update.is_rolled_back {
            world.ledger.write(&world.site)?;
            world
                .ledger
                .writes
                .release_replaced(select_volumes(DEPLOYMENT), in_a_week(&world.site));
        }
        let has_rows = self.shop.read_rows(&world.site).starts_with(&update.rows);
        self.require(world, has_rows, "no row from before an update is lost")
    }

    /// Starts planned work. The cluster may refuse it.
    async fn work(&mut self, world: &mut World) {
        let work = *WORK.choose(&mut self.rng).expect("it has values");
        world.note(format_args!("{work:?}"));
        let name = &self.shop.name;
        let client = world.site.client();
        let data = client.volume(format!("{name}/data"));
        let result = match work {
            Work::Nothing => Ok(()),
            Work::Move => data.start_move(&MoveOptions::new()).await.map(drop),
            Work::Backup => data.start_backup(&VolumeBackupOptions::new()).await.map(drop),
            Work::Stop => client.stop(name).await.map(drop),
            Work::Restart => client.restart(name, &[]).await.map(drop),
            Work::Scale => {
                let replicas = [(named("web"), self.rng.random_range(1..5))].into();
                client.scale(name, &replicas).await.map(drop)
            }
        };
        world.accept(result);
    }

    async fn wait_for_end(&self, world: &mut World) -> Checked {
        let is_settled =
            world.wait_until(WAIT_TIMEOUT, |world| self.shop.is_settled(&world.site)).await?;
        world.pass(Duration::from_secs(20)).await?;
        self.require(world, is_settled, "updates and rollbacks end")
    }

    async fn wait_for_health(&self, world: &mut World) -> Checked {
        let is_healthy =
            world.wait_until(WAIT_TIMEOUT, |world| self.shop.is_healthy(&world.site)).await?;
        self.require(world, is_healthy, "the shop recovers")
    }

    /// Lists the problems of the deployment that have not recovered.
    async fn list_problems(&self, world: &World) -> Vec<ClusterProblem> {
        let mut problems = world.site.client().problems().await.expect("the cluster has a quorum");
        problems.retain(|problem| {
            problem.deployments.contains(&self.shop.name)
                && problem.recovered_at.or(problem.ended_at).is_none()
        });
        problems
    }
}

#[async_trait(?Send)]
impl Workload for UpdateWorkload {
    /// Starts an update, or undoes the last one if it has done harm.
    async fn start_work(&mut self, world: &mut World) -> Checked {
        let Some(update) = self.update.take() else { return self.start_update(world).await };
        let is_rolled_back = self.follow_advice(world).await?;
        if !is_rolled_back {
            world.site.upgrade.hurry();
        }
        self.update = Some(OpenUpdate { is_rolled_back, ..update });
        Ok(())
    }

    fn find_host(&self, world: &World) -> Option<usize> {
        Some(world.site.find_host(&self.shop.find_home(&world.site)))
    }

    async fn lead(&mut self, world: &mut World) -> Checked<Option<Fault>> {
        let time = span(&mut self.rng, 0, LONGEST_FAULT_MS);
        if self.rng.random_bool(0.6) {
            let longest = *[100, 1_000, 4_000].choose(&mut self.rng).expect("it has values");
            world.pass(span(&mut self.rng, 0, longest)).await?;
            self.work(world).await;
            world.pass(time).await?;
            return Ok(None);
        }

        let home = world.site.find_host(&self.shop.find_home(&world.site));
        let faults = [
            FaultKind::PowerLoss.on(world.leader().unwrap_or(home), time),
            FaultKind::PowerLoss.on(home, time),
            FaultKind::Isolation.on(home, time),
            FaultKind::PowerFailure.on(home, time),
        ];
        Ok(faults.choose(&mut self.rng).copied())
    }

    fn outlives(&self, _: Upheaval) -> bool {
        false
    }

    async fn check(&mut self, world: &mut World) -> Checked {
        world.site.client().start(&self.shop.name).await.expect("the cluster is whole");
        self.wait_for_end(world).await?;

        let is_damaged = self.shop.last_good_row.get().is_some();
        let Some(update) = self.update.take_if(|update| update.is_rolled_back || !is_damaged)
        else {
            return Ok(());
        };
        for _ in 0..MAX_REPETITIONS {
            if update.is_rolled_back && self.shop.describe(&world.site).failure.is_some() {
                self.follow_advice(world).await?;
                self.wait_for_end(world).await?;
            }
        }
        self.conclude(world, update).await
    }

    async fn finish(&mut self, world: &mut World) -> Checked {
        if self.update.is_some() {
            // No later round would repeat a rollback that has to wait for the upgrade.
            world.finish_upgrade().await?;
            self.start_work(world).await?;
            self.check(world).await?;
        }
        Ok(())
    }
}
