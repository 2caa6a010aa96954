//! Tests what rollouts and their automatic rollbacks do to volumes.

use jaco_client::MoveOptions;
use jaco_model::model::{ReplicaState, RevisionOrigin};
use jaco_runtime::testing::Op;

use super::{images::with_image, *};

fn is_starting(state: &State, service: &str) -> bool {
    state.replicas().any(|replica| {
        replica.id.service == service
            && state.is_current(replica)
            && replica.observed.generation == replica.generation
            && replica.observed.state == ReplicaState::Starting
    })
}

fn is_rolled_back(state: &State) -> bool {
    let active = state.active_revision(&name("shop"));
    active.is_some_and(|active| matches!(active.origin, RevisionOrigin::AutoRollback(_)))
}

#[tokio::test(start_paused = true)]
async fn a_volume_that_an_update_drops_never_counts_as_anonymous() {
    let shop = Shop::with(&database(&["data", "wal"]), &json!({})).await;
    let (host, _) = shop.locate("shop/wal");
    shop.site.cluster.host(host).engine().delay(Op::Stop, Duration::from_secs(2));

    let allow = [Hazard::VolumeDetached];
    shop.try_apply("shop", &database(&["data"]), &json!({}), &allow).await.unwrap();

    shop.wait_until("the new container", |state| {
        assert_eq!(state.anonymous_volumes_of(&name("shop")).count(), 0);
        is_starting(state, "db")
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn a_clock_that_jumps_forward_fails_no_rollout() {
    let mut shop = Shop::with(&database(&["data"]), &json!({})).await;
    let newer = with_image(database(&["data"]), "postgres:16");
    shop.try_apply("shop", &newer, &json!({}), &[]).await.unwrap();
    shop.wait_until("the new container", |state| is_starting(state, "db")).await;

    shop.skip(DAY).await;

    assert!(!is_rolled_back(&shop.site.state()));
}

#[tokio::test(start_paused = true)]
async fn a_database_that_was_starting_when_its_node_was_lost_is_not_downgraded() {
    let mut compose = pinned(database(&["data"]), "b");
    let elsewhere = json!({"placement": {"constraints": ["node.hostname == c"]}});
    compose["services"]["web"] = json!({"image": "app:1", "deploy": elsewhere});
    let mut shop = Shop::with(&compose, &json!({})).await;

    let mut newer = with_image(compose, "postgres:16");
    newer["services"]["web"]["command"] = json!(["sh", "-c", "exit 1"]);
    shop.site.cluster.host(2).engine().delay(Op::Create, Duration::from_secs(15));
    shop.try_apply("shop", &newer, &json!({}), &[]).await.unwrap();
    shop.wait_until("the new container", |state| is_starting(state, "db")).await;
    shop.lose(&host_name(1)).await;
    shop.wait_until("the rollback", is_rolled_back).await;

    let state = shop.site.state();
    let db = state.active_service(&name("shop"), &"db".parse().unwrap()).unwrap();
    assert_eq!(db.schedule.image, "postgres:16");
}

#[tokio::test(start_paused = true)]
async fn a_database_that_has_got_another_main_service_is_not_downgraded() {
    let describe = |image: &str, sidecars: &[(&str, &str)]| {
        let mut compose = with_image(database(&["data"]), image);
        let services = &mut compose["services"];
        for name in sidecars.iter().flat_map(|(sidecar, main)| [*sidecar, *main]) {
            if name != "db" {
                services[name] = json!({"image": "app:1"});
            }
        }
        for (sidecar, main) in sidecars {
            services[sidecar]["network_mode"] = json!(format!("service:{main}"));
        }
        compose
    };
    let beside_vpn = &[("db", "vpn")][..];
    let others = [&[][..], &[("db", "proxy")], &[("vpn", "db")], &[("exporter", "db")]];

    for (before, after) in others.into_iter().flat_map(|own| [(own, beside_vpn), (beside_vpn, own)])
    {
        let shop = Shop::with(&describe("postgres:15", before), &json!({})).await;
        let mut newer = describe("postgres:16", after);
        newer["services"]["web"] =
            json!({"image": "app:1", "command": ["sh", "-c", "exit 1"], "depends_on": ["db"]});
        shop.try_apply("shop", &newer, &json!({}), &[]).await.unwrap();
        shop.wait_until("the rollback", is_rolled_back).await;
        shop.settle().await;

        let state = shop.site.state();
        let active = state.active_revision(&name("shop")).unwrap();
        for (service, planned) in &active.services {
            let is_running =
                state.replicas_of_service(&name("shop"), service).any(|r| r.is_running());
            assert!(is_running, "{service}, from {before:?} to {after:?}");
            assert_ne!(planned.schedule.image, "postgres:15", "from {before:?} to {after:?}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_rollback_to_the_oldest_revision_takes_back_what_was_weakened() {
    let shop = Shop::start().await;
    shop.client().set_setting("revision_retention", "2").await.unwrap();
    shop.apply(&database(&["data"]), &json!({})).await;
    shop.write("shop/data", "rows");
    let cache = json!({"data": {"disposable": true}});
    shop.confirm(&database(&["data"]), &cache, Hazard::ProtectionWeakened).await;

    shop.client().rollback(&name("shop"), Some(1)).await.unwrap();

    shop.wait_until("the earlier rules", |state| {
        !state.own_policy(&name("shop"), &"jaco_shop_data".into()).is_disposable
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn a_move_ends_although_an_apply_takes_its_volume_from_the_stopping_service() {
    for is_of_sidecar in [false, true] {
        let mut before = database(&["data"]);
        let mut after = database(&["other"]);
        if is_of_sidecar {
            for compose in [&mut before, &mut after] {
                compose["services"]["db"]["network_mode"] = json!("service:web");
                compose["services"]["web"] = json!({"image": "app:1"});
            }
        }
        let shop = Shop::with(&before, &json!({})).await;
        shop.write("shop/data", "rows");
        let engine = shop.site.cluster.host(shop.locate("shop/data").0).engine();
        engine.delay(Op::Stop, Duration::from_millis(3_025));

        let started = shop.volume("shop/data").start_move(&MoveOptions::new()).await;
        shop.wait_until("the hold", |state| {
            state.replicas().any(|replica| state.holding_transfer(replica).is_some())
        })
        .await;
        shop.try_apply("shop", &after, &json!({}), &[Hazard::VolumeDetached]).await.unwrap();
        shop.finish(started).await;

        shop.try_apply("shop", &before, &json!({}), &[Hazard::VolumeDetached]).await.unwrap();
        shop.settle().await;
        assert_eq!(shop.read("shop/data"), "rows");
    }
}

#[tokio::test(start_paused = true)]
async fn a_new_sidecar_takes_its_main_service_to_its_data() {
    for order in ["start-first", "stop-first"] {
        let mut compose = pinned(database(&["data"]), "b");
        let on_c = json!({"placement": {"constraints": ["node.hostname == c"]}});
        compose["services"]["web"] = json!({"image": "app:1", "deploy": on_c});
        let shop = Shop::with(&compose, &json!({})).await;
        shop.write("shop/data", "rows");

        compose["services"]["web"]["deploy"] = json!({"update_config": {"order": order}});
        compose["services"]["reader"] =
            json!({"image": "app:1", "network_mode": "service:web", "volumes": ["data:/in:ro"]});
        shop.apply(&compose, &json!({})).await;

        assert_eq!(shop.read("shop/in"), "rows");
        assert!(!shop.site.locate_host(2).join("jaco_shop_data").exists());
    }
}

#[tokio::test(start_paused = true)]
async fn a_new_sidecar_waits_for_its_data_while_its_main_service_cannot_move() {
    for is_pinned in [false, true] {
        let mut compose = pinned(database(&["data"]), "b");
        let on_c = json!({"placement": {"constraints": ["node.hostname == c"]}});
        compose["services"]["web"] = json!({"image": "app:1", "deploy": on_c});
        if !is_pinned {
            compose["services"]["web"]["volumes"] = json!(["uploads:/uploads"]);
            compose["volumes"]["uploads"] = json!({});
        }
        let shop = Shop::with(&compose, &json!({})).await;
        shop.write("shop/data", "rows");

        if !is_pinned {
            compose["services"]["web"]["deploy"] = json!({});
        }
        compose["services"]["reader"] =
            json!({"image": "app:1", "network_mode": "service:web", "volumes": ["data:/in:ro"]});
        shop.try_apply("shop", &compose, &json!({}), &[]).await.unwrap();
        shop.wait_for_reason("shop/data, which is on b").await;
        sleep(Duration::from_mins(2)).await;

        let state = shop.site.state();
        let running = state.replicas().filter(|replica| replica.is_running());
        let services = Vec::from_iter(running.map(|replica| replica.id.service.as_str()));
        assert_eq!(services, ["db", "web"]);
        assert!(!shop.site.locate_host(2).join("jaco_shop_data").exists());
    }
}

#[tokio::test(start_paused = true)]
async fn a_sidecar_that_has_waited_for_its_data_has_its_other_volume_recorded() {
    for is_pinned in [false, true] {
        let mut compose = pinned(database(&["data"]), "b");
        let on_c = json!({"placement": {"constraints": ["node.hostname == c"]}});
        compose["services"]["web"] = json!({"image": "app:1", "deploy": on_c});
        let shop = Shop::with(&compose, &json!({})).await;
        shop.write("shop/data", "rows");

        compose["services"]["db"]["deploy"] = json!({});
        if !is_pinned {
            compose["services"]["web"]["deploy"] = json!({});
        }
        let mounts = ["data:/in:ro", "index:/index"];
        compose["services"]["reader"] =
            json!({"image": "app:1", "network_mode": "service:web", "volumes": mounts});
        compose["volumes"]["index"] = json!({});
        shop.try_apply("shop", &compose, &json!({}), &[]).await.unwrap();
        if is_pinned {
            shop.wait_for_reason("shop/data, which is on b").await;
            let to_c = MoveOptions::new().with_target_node(host_name(2));
            shop.finish(shop.volume("shop/data").start_move(&to_c).await).await;
        }
        shop.settle().await;

        assert_eq!(shop.read("shop/in"), "rows");
        shop.write("shop/index", "words");
        let state = shop.site.state();
        let record = state.used_volume(&"jaco_shop_index".into()).expect("the volume has a row");
        assert_eq!(state.node_name(record.volume.node), shop.node_of("shop/index"));
    }
}

#[tokio::test(start_paused = true)]
async fn a_new_sidecar_with_distant_data_is_refused_during_an_upgrade() {
    let mut compose = pinned(database(&["data"]), "b");
    let on_c = json!({"placement": {"constraints": ["node.hostname == c"]}});
    compose["services"]["web"] = json!({"image": "app:1", "deploy": on_c});
    let shop = Shop::start_held().await;
    shop.apply(&compose, &json!({})).await;
    shop.write("shop/data", "rows");

    compose["services"]["web"]["deploy"] = json!({});
    compose["services"]["reader"] =
        json!({"image": "app:1", "network_mode": "service:web", "volumes": ["data:/in:ro"]});
    let refused = shop.try_apply("shop", &compose, &json!({}), &[]).await;
    assert_asks(refused, Hazard::VolumeDetached, "reader would start empty on c");

    shop.finish_upgrade().await;
    shop.apply(&compose, &json!({})).await;
    assert_eq!(shop.read("shop/in"), "rows");
}
