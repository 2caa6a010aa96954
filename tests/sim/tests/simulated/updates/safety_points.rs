//! Tests that no new version starts without its safety point.

use jaco_backup::RecoveryKey;
use jaco_client::MoveOptions;
use jaco_model::model::{CopyRole, Hazard};

use super::*;

#[tokio::test(start_paused = true)]
async fn an_update_saves_all_data_for_a_month_and_restarts_only_what_has_changed() {
    let mut shop = Shop::start(json!({})).await;
    let db = shop.list_ids("db");
    let digest = shop.publish(APPLICATION);
    shop.publish(DATABASE);
    shop.try_update(UpdateOptions::new().with_service("web".parse().ok())).await.unwrap();
    shop.recover().await;

    assert!(shop.runs("web", &digest) && shop.runs("worker", &digest));
    assert_eq!(shop.list_ids("db"), db);
    assert_eq!(shop.client().history(&shop.shop).await.unwrap()[0].origin, "update");
    shop.skip(DAY * 29).await;
    assert_eq!(shop.describe().safety_points[0].volumes, ["shop/data", "shop/uploads"]);

    shop.skip(DAY * 2).await;
    assert_eq!((shop.describe().safety_points, shop.site.state().copies().count()), (vec![], 0));
}

#[tokio::test(start_paused = true)]
async fn a_failed_copy_keeps_the_new_version_from_starting_and_does_not_blame_it() {
    let mut shop =
        Shop::start(json!({"volumes": {"uploads": {"before": ["sh", "-c", "exit 1"]}}})).await;
    shop.publish_harmful(DATABASE);
    shop.publish_harmful(APPLICATION);
    shop.update().await;
    shop.recover().await;

    assert_eq!(shop.moving.last_good_row.get(), None);
    assert_eq!(shop.site.state().copies().count(), 0);
    let problem = shop.read_problem().await;
    assert_contains(&problem, "no safety point could be taken: cannot copy shop/uploads");
    assert!(problem.ends_with("jaco update shop"), "{problem}");
    assert_eq!(shop.image("db").state, ImageUpdateState::Outdated);
}

#[tokio::test(start_paused = true)]
async fn an_image_that_cannot_be_pulled_stops_nothing_and_is_tried_again() {
    let mut shop = Shop::start(json!({})).await;
    let db = shop.list_ids("db");
    let digest = shop.publish(DATABASE);
    for host in shop.site.cluster.hosts() {
        host.engine().no_such_image(&format!("{DATABASE}@{digest}"));
    }
    shop.update().await;

    assert_eq!(shop.list_ids("db"), db);
    assert_contains(&shop.read_problem().await, "the new version was not started");
    assert_eq!(shop.image("db").state, ImageUpdateState::Outdated);
}

#[tokio::test(start_paused = true)]
async fn an_update_is_refused_while_data_is_out_of_reach() {
    let mut shop = Shop::start(json!({})).await;
    let home = shop.find_home();
    let at = shop.site.find_host(&home);
    shop.site.switch_off(at).await;
    shop.wait_until(|shop| shop.site.state().is_down(&home)).await;
    shop.publish(APPLICATION);

    let refusal = shop.try_update(UpdateOptions::new()).await.unwrap_err();
    assert_eq!(refusal.subcode(), Some(ErrorSubcode::SafetyPointUnavailable));
}

#[tokio::test(start_paused = true)]
async fn an_update_during_a_move_saves_the_data_on_its_new_node() {
    let mut shop = Shop::start(json!({})).await;
    let digest = shop.publish(DATABASE);
    let moved = shop.client().volume("shop/data").start_move(&MoveOptions::new()).await.unwrap();
    shop.update().await;

    assert!(shop.runs("db", &digest), "{}", shop.explain());
    let state = shop.site.state();
    assert_eq!(state.updates(&shop.shop).points[0].parts[0].node, moved.accepted().to);
}

#[tokio::test(start_paused = true)]
async fn data_that_cannot_be_saved_needs_a_confirmation_and_is_named() {
    let mut shop = Shop::start(json!({})).await;
    let mut compose = describe_shop();
    compose["services"]["worker"]["volumes"] = json!(["/srv/media:/media"]);
    shop.change(&compose, json!({"volumes": {"uploads": {"safety_point": false}}})).await;
    shop.publish(DATABASE);

    let refusal = shop.try_update(UpdateOptions::new()).await.unwrap_err();
    assert_eq!(refusal.hazards(), [Hazard::PartialSafetyPoint]);
    shop.try_update(UpdateOptions::new().allowing(refusal.hazards())).await.unwrap();
    shop.recover().await;
    assert_contains(&shop.roll_back().await.warnings[0].message, "lacks /srv/media, shop/uploads");
}

#[tokio::test(start_paused = true)]
async fn an_apply_takes_a_safety_point_if_its_key_or_the_backups_ask_for_it() {
    let mut shop = Shop::start(json!({})).await;
    let key = RecoveryKey::generate().recipient().to_string();
    shop.client().set_setting("recovery_key", &key).await.unwrap();

    for (schedule, image, jaco, points) in [
        ("", DATABASE, json!({}), 0),
        ("", APPLICATION, json!({"safety_point": true}), 1),
        ("@daily", APPLICATION, json!({}), 1),
        ("@daily", DATABASE, json!({"safety_point": false}), 1),
        ("@daily", DATABASE, json!({}), 2),
        ("@daily", FILES, json!({}), 3),
        ("@daily", DATABASE, json!({}), 4),
        // The surplus one stays until the time that was shown.
        ("@daily", DATABASE, json!({}), 5),
    ] {
        shop.client().set_setting("volume_backup_schedule", schedule).await.unwrap();
        shop.publish(image);
        // A node remembers the tags of official images for an hour, unless a check has seen them move.
        shop.check().await;
        shop.change(&describe_shop(), jaco.clone()).await;
        assert_eq!(shop.describe().safety_points.len(), points, "{schedule} {image} {jaco}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_deletion_during_an_update_leaves_no_unfinished_copy() {
    let shop = Shop::start(json!({})).await;
    shop.publish_harmful(DATABASE);
    shop.try_update(UpdateOptions::new()).await.unwrap();
    let mut states = shop
        .site
        .cluster
        .host(shop.site.cluster.leader().unwrap())
        .membership()
        .unwrap()
        .state
        .subscribe();
    states.wait_until(|state| state.transfers().next().is_some()).await.unwrap();
    shop.client().delete(&shop.shop, false).await.unwrap();
    assert!(shop.wait_until(|shop| shop.site.state().deployments().next().is_none()).await);

    assert_eq!((shop.moving.last_good_row.get(), shop.site.state().transfers().count()), (None, 0));
    assert!(shop.site.state().copies().all(|copy| copy.role != CopyRole::Temporary));
}
