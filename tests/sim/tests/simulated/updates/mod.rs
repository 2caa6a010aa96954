//! Tests updates of images and their safety points, on real files.

mod rollbacks;
mod safety_points;
mod schedules;
mod site;

use std::{fs, time::Duration};

use jaco_client::{
    Client, DataRollback, DataRollbackOptions, Error, ErrorCode, ErrorSubcode, StartedUpdate,
    UpdateOptions, UpdateQuery,
};
use jaco_model::model::{ImageUpdate, ImageUpdateState};
use jaco_sim::workloads::updates::{APPLICATION, DATABASE, FILES, describe_shop};
use serde_json::{Value, json};

use self::site::Shop;

const HOUR: Duration = Duration::from_hours(1);
const DAY: Duration = Duration::from_hours(24);

impl Shop {
    fn client(&self) -> Client {
        self.site.client()
    }

    async fn settle(&mut self) {
        assert!(self.wait_until(Self::is_settled).await, "{}", self.explain());
    }

    async fn recover(&mut self) {
        assert!(self.wait_until(Self::is_healthy).await, "{}", self.explain());
    }

    async fn try_update(&self, options: UpdateOptions) -> Result<StartedUpdate, Error> {
        self.client().update_images(&self.shop, &options).await
    }

    async fn update(&mut self) -> StartedUpdate {
        let started = self.try_update(UpdateOptions::new()).await.unwrap();
        self.settle().await;
        started
    }

    /// Publishes a build of the application, and crashes it until it has been rolled back.
    async fn fail_update(&mut self) {
        let digest = self.publish(APPLICATION);
        self.try_update(UpdateOptions::new()).await.unwrap();
        let crash = |shop: &Self| {
            for (at, container) in shop.list_containers("web") {
                let engine = shop.site.cluster.host(at).engine();
                if engine.find_image(&container.id).ends_with(&digest) {
                    engine.exit(&container.id, 1);
                }
            }
            shop.is_healthy()
        };
        assert!(self.wait_until(crash).await, "{}", self.explain());
    }

    async fn try_rollback(&self, revision: Option<u64>) -> Result<DataRollback, Error> {
        self.client()
            .rollback_with_data(&self.shop, &DataRollbackOptions::new().with_revision(revision))
            .await
    }

    async fn roll_back(&mut self) -> DataRollback {
        let done = self.try_rollback(None).await.unwrap();
        self.recover().await;
        done
    }

    async fn change(&mut self, compose: &Value, jaco: Value) {
        self.apply(compose, &jaco).await.unwrap();
        self.recover().await;
    }

    async fn check(&self) {
        self.client().updates(&UpdateQuery::new().with_refresh(true)).await.unwrap();
    }

    fn image(&self, service: &str) -> ImageUpdate {
        self.describe().images.into_iter().find(|image| image.service.as_str() == service).unwrap()
    }

    fn list_ids(&self, service: &str) -> Vec<(usize, String)> {
        self.list_containers(service)
            .into_iter()
            .map(|(at, container)| (at, container.id))
            .collect()
    }

    /// Sets the clocks forward, and lets the leader do what has become due.
    async fn skip(&mut self, time: Duration) {
        self.site.skip(time);
        self.pass(Duration::from_secs(20)).await;
        self.settle().await;
    }

    /// Returns the only problem of the shop as its title, its cause and its first command.
    async fn read_problem(&self) -> String {
        let mut problems = self.list_problems().await;
        problems.retain(|problem| problem.deployments.contains(&self.shop));
        assert!(problems.len() <= 1, "{problems:#?}");
        let describe = |problem: jaco_model::model::ClusterProblem| {
            format!("{}: {}: {}", problem.title, problem.cause, problem.command)
        };
        problems.pop().map(describe).unwrap_or_default()
    }
}

#[track_caller]
fn assert_contains(text: &str, part: &str) {
    assert!(text.contains(part), "{text}");
}
