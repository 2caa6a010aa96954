//! Tests that no client of an undone version meets the data that a rollback has restored.

use jaco_client::UpdateQuery;
use jaco_model::model::{Availability, ReplicaState};
use jaco_runtime::testing::FakeRuntime;

use super::*;

impl Shop {
    /// Starts a database on `b`, whose data the second version of `web` on `c` has ruined.
    async fn with_ruinous_client(web: Value) -> Self {
        let shop = Self::start().await;
        shop.run_ruinous_client(web).await;
        shop
    }

    async fn run_ruinous_client(&self, mut web: Value) {
        let mut compose = pinned(database_of(&["data"]), "b");
        web["image"] = json!("app:1");
        web["deploy"] = json!({"placement": {"constraints": ["node.hostname == c"]}});
        compose["services"]["web"] = web;
        self.apply(&compose, &json!({})).await;
        self.write(DATA, "rows");

        compose["services"]["web"]["image"] = json!("app:2");
        self.apply_saved(&compose).await;
        self.write(DATA, "ruins");
    }

    fn client_engine(&self) -> &FakeRuntime {
        self.site.cluster.host(2).engine()
    }

    /// Keeps the replicas of `c` in place, since they could not be created there again.
    async fn cordon_client(&self) {
        let node = "c".parse().unwrap();
        self.client().set_availability(&node, Availability::Cordoned, false).await.unwrap();
    }

    /// Ends the containers of `web` until its replica counts as failed. Its node still restarts it.
    async fn crash_client(&self) {
        let engine = self.client_engine();
        self.wait_until("a crash loop", |state| {
            let mut running = engine.containers();
            running.retain(|container| container.status == ContainerStatus::Running);
            for web in running.iter().filter(|container| container.name.contains("web")) {
                engine.exit(&web.id, 1);
            }
            state.replicas().any(|replica| replica.observed.state == ReplicaState::Failed)
        })
        .await;
    }

    async fn begin_data_rollback(&self) {
        self.client().rollback_with_data(&name("shop"), &DataRollbackOptions::new()).await.unwrap();
    }

    async fn wait_for_rollback(&self) {
        self.wait_until("its end", |state| !state.is_using_safety_point(&name("shop"))).await;
    }

    async fn read_activity(&self) -> String {
        let updates = self.client().updates(&UpdateQuery::new()).await.unwrap();
        updates[0].activity.clone().unwrap()
    }

    async fn assert_waits_for_client(&self) {
        assert!(self.site.state().replicas().all(|replica| !replica.is_running()));
        assert_eq!(self.read_activity().await, "the rollback waits for shop.web.2 to stop on c");
    }

    /// Rolls back while the containers on the node of the data take long to stop.
    async fn roll_back_behind_slow_writer(&self) {
        let file = self.locate(DATA).1.join("file");
        self.site.cluster.host(1).engine().delay(Op::Stop, Duration::from_secs(20));
        self.begin_data_rollback().await;
        sleep(Duration::from_secs(10)).await;
        let activity = self.read_activity().await;
        assert!(activity.starts_with("the rollback waits for shop."), "{activity}");
        assert_eq!(fs::read_to_string(&file).unwrap(), "ruins");

        self.wait_for_rollback().await;
        assert_eq!(fs::read_to_string(&file).unwrap(), "rows");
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
    shop.crash_client().await;

    shop.client_engine().delay(Op::Remove, Duration::from_secs(1));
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
    shop.wait_for_rollback().await;
    assert!(engine.containers().iter().all(|container| !container.name.contains("web")));
}

#[tokio::test(start_paused = true)]
async fn a_rollback_asks_while_the_undone_version_is_on_a_node_that_is_down() {
    for is_cordoned in [false, true] {
        let mut shop = Shop::with_ruinous_client(json!({})).await;
        if is_cordoned {
            shop.cordon_client().await;
        }
        shop.lose(&"c".parse().unwrap()).await;

        let options = DataRollbackOptions::new();
        let refused = shop.client().rollback_with_data(&name("shop"), &options).await;
        assert_asks(refused, Hazard::VolumeInUse, "c is down, so shop.web.2 may still run");
        assert_eq!(shop.read(DATA), "ruins");

        let options = options.allowing([Hazard::VolumeInUse]);
        shop.client().rollback_with_data(&name("shop"), &options).await.unwrap();
        shop.wait_for_rollback().await;
        assert_eq!(shop.read(DATA), "rows");
    }
}

#[tokio::test(start_paused = true)]
async fn a_rollback_during_an_upgrade_asks_about_a_client_that_it_cannot_wait_for() {
    for is_stopped in [false, true] {
        let shop = Shop::start_held().await;
        shop.run_ruinous_client(json!({})).await;
        shop.crash_client().await;

        let options = DataRollbackOptions::new();
        let refused = shop.client().rollback_with_data(&name("shop"), &options).await;
        assert_asks(refused, Hazard::VolumeInUse, "cannot wait for shop.web.2 to stop on c");
        assert_eq!(shop.read(DATA), "ruins");

        let problems = shop.client().problems().await.unwrap();
        let mut remedies = problems.iter().flat_map(|problem| &problem.remedies);
        let stop = remedies.find(|remedy| remedy.command == "jaco stop shop").unwrap();
        assert!(stop.effect.contains("`jaco rollback shop --with-data`"), "{stop:?}");

        if is_stopped {
            shop.client().stop(&name("shop")).await.unwrap();
            shop.wait_until("the stop", |state| state.replicas().next().is_none()).await;
        } else {
            shop.finish_upgrade().await;
        }
        shop.begin_data_rollback().await;
        shop.wait_for_rollback().await;
        shop.client().start(&name("shop")).await.unwrap();
        shop.settle().await;
        assert_eq!(shop.read(DATA), "rows");
    }
}

#[tokio::test(start_paused = true)]
async fn a_rollback_during_an_upgrade_does_not_ask_about_the_writer_of_the_data() {
    let compose = pinned(database_of(&["data"]), "b");
    let shop = Shop::start_held().await;
    shop.apply(&compose, &json!({})).await;
    shop.write(DATA, "rows");
    shop.apply_saved(&with_image(compose, "acme/postgres:16")).await;
    shop.write(DATA, "ruins");

    shop.begin_data_rollback().await;
    shop.wait_for_rollback().await;
    assert_eq!(shop.read(DATA), "rows");
}

#[tokio::test(start_paused = true)]
async fn a_rollback_asks_about_a_crashing_client_on_a_node_that_is_down() {
    let mut shop = Shop::with_ruinous_client(json!({})).await;
    shop.crash_client().await;
    shop.lose(&"c".parse().unwrap()).await;

    let options = DataRollbackOptions::new();
    let refused = shop.client().rollback_with_data(&name("shop"), &options).await;
    assert_asks(refused, Hazard::VolumeInUse, "c is down, so shop.web.2 may still run");
}

#[tokio::test(start_paused = true)]
async fn a_rollback_waits_for_a_node_that_goes_down_until_it_is_removed() {
    for is_cordoned in [false, true] {
        let mut shop = Shop::with_ruinous_client(json!({"stop_grace_period": "2m"})).await;
        if is_cordoned {
            shop.cordon_client().await;
        }
        shop.client_engine().delay(Op::Stop, Duration::from_secs(90));
        shop.begin_data_rollback().await;

        shop.lose(&host_name(2)).await;
        sleep(Duration::from_mins(2)).await;
        let activity = shop.read_activity().await;
        assert_eq!(activity, "the rollback waits for shop.web.2 to stop on c");

        shop.give_up(&host_name(2)).await;
        shop.wait_for_rollback().await;
        shop.wait_until("the database", |state| state.replicas().any(|own| own.is_running())).await;
        assert_eq!(shop.read(DATA), "rows");
    }
}

#[tokio::test(start_paused = true)]
async fn a_rollback_does_not_ask_about_an_unchanged_service_on_a_node_that_is_down() {
    let mut compose = pinned(database_of(&["data"]), "b");
    let on_c = json!({"placement": {"constraints": ["node.hostname == c"]}});
    compose["services"]["web"] = json!({"image": "app:1", "deploy": on_c});
    let mut shop = Shop::with(&compose, &json!({})).await;
    shop.write(DATA, "rows");
    shop.apply_saved(&with_image(compose, "acme/postgres:16")).await;
    shop.write(DATA, "ruins");
    shop.lose(&"c".parse().unwrap()).await;

    shop.begin_data_rollback().await;
    shop.wait_for_rollback().await;
    assert_eq!(shop.read(DATA), "rows");
}

#[tokio::test(start_paused = true)]
async fn a_rollback_waits_for_a_writer_whose_restored_version_lacks_the_volume() {
    let mut compose = pinned(database_of(&["data"]), "b");
    compose["services"]["db"]["image"] = json!("app:1");
    compose["services"]["db"]["stop_grace_period"] = json!("2m");
    let shop = Shop::with(&compose, &json!({})).await;
    shop.write(DATA, "rows");
    let mut detached = compose.clone();
    detached["services"]["db"]["volumes"] = json!([]);
    shop.confirm(&detached, &json!({}), Hazard::VolumeDetached).await;
    shop.apply_saved(&with_image(compose, "app:2")).await;
    shop.write(DATA, "ruins");

    shop.roll_back_behind_slow_writer().await;
}

#[tokio::test(start_paused = true)]
async fn a_rollback_waits_for_a_migration_that_it_has_interrupted() {
    let mut compose = pinned(database_of(&["data"]), "b");
    compose["services"]["db"]["image"] = json!("app:1");
    compose["services"]["migrate"] = compose["services"]["db"].clone();
    compose["services"]["migrate"]["stop_grace_period"] = json!("2m");
    compose["services"]["db"]["depends_on"] =
        json!({"migrate": {"condition": "service_completed_successfully"}});
    let shop = Shop::start().await;
    let engine = shop.site.cluster.host(1).engine();
    let find_migration = || {
        let mut containers = engine.containers().into_iter();
        containers.find(|own| own.name.contains("migrate") && own.status.is_alive())
    };

    shop.try_apply("shop", &compose, &json!({}), &[]).await.unwrap();
    shop.wait_until("the first migration", |_| find_migration().is_some()).await;
    engine.exit(&find_migration().unwrap().id, 0);
    shop.wait_until("the first version", |state| {
        let rollout = state.deployment(&name("shop")).and_then(|row| row.rollout.as_ref());
        rollout.is_none_or(|rollout| rollout.ended_at.is_some())
            && state.replicas().any(|replica| replica.id.service == "db" && replica.is_running())
    })
    .await;
    sleep(Duration::from_secs(5)).await;
    shop.write(DATA, "rows");

    compose["services"]["migrate"]["image"] = json!("app:2");
    shop.begin_saved_apply(&compose).await;
    shop.wait_until("the second migration", |_| find_migration().is_some()).await;
    sleep(Duration::from_secs(3)).await;
    shop.write(DATA, "ruins");

    shop.roll_back_behind_slow_writer().await;
}
