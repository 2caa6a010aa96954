//! Tests that no client of an undone version meets the data that a rollback has restored.

use jaco_client::UpdateQuery;
use jaco_model::model::{Availability, ReplicaState};
use jaco_runtime::testing::FakeRuntime;

use super::*;

impl Shop {
    /// Starts a database on `b`, whose data the second version of `web` on `c` has ruined.
    async fn with_ruinous_client(mut web: Value) -> Self {
        let mut compose = pinned(database_of(&["data"]), "b");
        web["image"] = json!("app:1");
        web["deploy"] = json!({"placement": {"constraints": ["node.hostname == c"]}});
        compose["services"]["web"] = web;
        let shop = Self::with(&compose, &json!({})).await;
        shop.write(DATA, "rows");

        compose["services"]["web"]["image"] = json!("app:2");
        shop.apply_saved(&compose).await;
        shop.write(DATA, "ruins");
        shop
    }

    fn client_engine(&self) -> &FakeRuntime {
        self.site.cluster.host(2).engine()
    }

    /// Keeps the replicas of `c` in place, since they could not be created there again.
    async fn cordon_client(&self) {
        let node = "c".parse().unwrap();
        self.client().set_availability(&node, Availability::Cordoned, false).await.unwrap();
    }

    async fn begin_data_rollback(&self) {
        self.client().rollback_with_data(&name("shop"), &DataRollbackOptions::new()).await.unwrap();
    }

    async fn assert_waits_for_client(&self) {
        assert!(self.site.state().replicas().all(|replica| !replica.is_running()));
        let updates = self.client().updates(&UpdateQuery::new()).await.unwrap();
        let activity = updates[0].activity.as_deref();
        assert_eq!(activity, Some("the rollback waits for shop.web.2 to stop on c"));
    }

    async fn roll_back_without_engine(&self) {
        let engine = self.client_engine();
        engine.delay(Op::Stop, Duration::from_secs(1));
        self.begin_data_rollback().await;
        engine.disconnect();
        sleep(Duration::from_mins(2)).await;
        self.assert_waits_for_client().await;

        engine.reconnect();
        self.settle().await;
        assert_eq!(self.read(DATA), "rows");
    }
}

#[tokio::test(start_paused = true)]
async fn restored_data_waits_for_a_client_whose_engine_does_not_answer() {
    for (is_noticed, is_cordoned) in [(false, false), (true, false), (false, true), (true, true)] {
        let shop = Shop::with_ruinous_client(json!({})).await;
        if is_cordoned {
            shop.cordon_client().await;
        }
        if is_noticed {
            shop.client_engine().disconnect();
            sleep(Duration::from_secs(5)).await;
        }
        shop.roll_back_without_engine().await;
    }
}

#[tokio::test(start_paused = true)]
async fn restored_data_waits_for_a_client_that_has_been_crashing() {
    let shop = Shop::with_ruinous_client(json!({})).await;
    let engine = shop.client_engine();
    shop.wait_until("a crash loop", |state| {
        let mut running = engine.containers();
        running.retain(|container| container.status == ContainerStatus::Running);
        for web in running.iter().filter(|container| container.name.contains("web")) {
            engine.exit(&web.id, 1);
        }
        state.replicas().any(|replica| replica.observed.state == ReplicaState::Failed)
    })
    .await;

    engine.delay(Op::Remove, Duration::from_secs(1));
    shop.roll_back_without_engine().await;
}

#[tokio::test(start_paused = true)]
async fn restored_data_waits_for_a_client_that_stays_in_place_and_stops_slowly() {
    let shop = Shop::with_ruinous_client(json!({"stop_grace_period": "2m"})).await;
    shop.cordon_client().await;
    shop.client_engine().delay(Op::Stop, Duration::from_secs(90));

    shop.begin_data_rollback().await;
    sleep(Duration::from_mins(1)).await;
    shop.assert_waits_for_client().await;
    shop.settle().await;
    assert_eq!(shop.read(DATA), "rows");
}

#[tokio::test(start_paused = true)]
async fn an_undone_client_stops_even_if_its_earlier_image_is_missing() {
    let shop = Shop::with_ruinous_client(json!({})).await;
    shop.cordon_client().await;
    let engine = shop.client_engine();
    engine.drop_image("app:1").no_such_image("app:1");

    shop.begin_data_rollback().await;
    assert!(shop.site.state().is_using_safety_point(&name("shop")));
    shop.wait_until("its end", |state| !state.is_using_safety_point(&name("shop"))).await;
    assert!(engine.containers().iter().all(|container| !container.name.contains("web")));
}
