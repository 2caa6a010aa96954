//! Tests that a rollback with data undoes an update, whatever has happened since.

use jaco_client::{ForgetVolumeOptions, MoveOptions, PromoteOptions};
use jaco_sim::workloads::updates::DAMAGE;

use super::*;

#[tokio::test(start_paused = true)]
async fn a_damaged_database_is_one_problem_and_gets_every_row_back() {
    let mut shop = Shop::start(json!({})).await;
    let web = shop.list_ids("web");
    shop.publish_harmful(DATABASE);
    shop.update().await;
    shop.pass(Duration::from_secs(90)).await;
    let problem = shop.read_problem().await;
    assert!(problem.starts_with("The update of shop (db) has failed"), "{problem}");
    assert!(problem.ends_with("jaco rollback shop --with-data"), "{problem}");

    let done = shop.roll_back().await;
    assert_eq!(done.restored, 1);
    assert_eq!(
        shop.read_rows(),
        Vec::from_iter((1..=shop.moving.last_row.get()).map(|row| row.to_string()))
    );
    assert_eq!(shop.list_ids("web"), web);
    assert_eq!(shop.read_problem().await, "");

    // The replaced data outlives every expiry.
    shop.skip(DAY * 40).await;
    let copies = shop.client().volume_copies().await.unwrap();
    let kept = copies.iter().find(|copy| copy.find_volume("shop/data").is_some()).unwrap();
    assert_contains(&done.set_aside["shop/data"], &kept.id);
    let file = shop.site.locate_copy(&kept.node, &kept.id).join("jaco_shop_data/rows");
    assert_eq!(fs::read_to_string(file).unwrap(), DAMAGE);
}

#[tokio::test(start_paused = true)]
async fn a_promotion_does_not_bring_back_the_damaged_database() {
    let mut shop = Shop::start(json!({})).await;
    shop.publish_harmful(DATABASE);
    shop.update().await;
    let done = shop.roll_back().await;
    shop.client().delete(&shop.shop, false).await.unwrap();
    let is_deleted = |shop: &Shop| shop.site.state().deployment(&shop.shop).is_none();
    assert!(shop.wait_until(is_deleted).await, "{}", shop.explain());
    let data = shop.client().volume("shop/data");
    data.forget(&ForgetVolumeOptions::new()).await.unwrap();

    let refusal = data.start_promotion(&PromoteOptions::new()).await.unwrap_err();

    let copies = shop.client().volume_copies().await.unwrap();
    let damaged = copies.iter().find(|copy| copy.find_volume("shop/data").is_some()).unwrap();
    assert_contains(&done.set_aside["shop/data"], &damaged.id);
    assert_contains(&format!("{refusal:?}"), &format!("--copy {}", damaged.id));
}

#[tokio::test(start_paused = true)]
async fn a_rolled_back_build_is_skipped_by_updates_and_applies_until_it_is_forced() {
    let mut shop = Shop::start(json!({})).await;
    let digest = shop.publish(APPLICATION);
    shop.update().await;
    shop.client().rollback(&shop.shop, None).await.unwrap();
    shop.recover().await;

    assert_eq!(shop.update().await.revision, None);
    assert_eq!(shop.image("web").state, ImageUpdateState::Held);
    let applied = shop.apply(&describe_shop(), &json!({})).await.unwrap();
    assert!(!applied.changed);
    assert_contains(&format!("{:?}", applied.warnings), "app:1 keeps its digest");

    shop.try_update(UpdateOptions::new().with_force(true)).await.unwrap();
    shop.recover().await;
    assert!(shop.runs("web", &digest));
}

#[tokio::test(start_paused = true)]
async fn only_the_last_change_is_undone_without_a_revision() {
    let mut shop = Shop::start(json!({})).await;
    shop.client().set_setting("revision_retention", "2").await.unwrap();
    for _ in 0..3 {
        shop.publish(DATABASE);
        shop.update().await;
    }
    assert_eq!(shop.roll_back().await.restored, 3);
    let repeated = shop.try_rollback(None).await.unwrap_err();
    assert_eq!(repeated.subcode(), Some(ErrorSubcode::SafetyPointNotFound));

    let mut compose = describe_shop();
    compose["services"]["web"]["environment"] = json!({"A": "1"});
    shop.change(&compose, json!({})).await;
    assert_contains(&shop.try_rollback(None).await.unwrap_err().to_string(), "no safety point");

    let rows = shop.read_rows();
    assert_eq!(shop.try_rollback(Some(1)).await.unwrap().restored, 1);
    shop.recover().await;
    assert!(!shop.read_rows().starts_with(&rows));
}

#[tokio::test(start_paused = true)]
async fn the_data_follows_a_volume_that_has_moved_since() {
    let mut shop = Shop::start(json!({})).await;
    let rows = shop.read_rows();
    shop.publish(DATABASE);
    shop.update().await;
    let later = shop.moving.last_row.get().to_string();
    let moved = shop.client().volume("shop/data").start_move(&MoveOptions::new()).await.unwrap();
    shop.recover().await;

    shop.roll_back().await;
    assert_eq!(shop.find_home(), moved.accepted().to);
    assert!(shop.read_rows().starts_with(&rows));
    assert!(!shop.read_rows().contains(&later));
}

#[tokio::test(start_paused = true)]
async fn a_stopped_deployment_gets_its_data_back_and_stays_stopped() {
    let mut shop = Shop::start(json!({})).await;
    let rows = shop.read_rows();
    shop.publish_harmful(APPLICATION);
    shop.update().await;
    shop.client().stop(&shop.shop).await.unwrap();
    shop.try_rollback(None).await.unwrap();
    shop.settle().await;
    assert_eq!(shop.list_ids("db"), []);

    shop.client().start(&shop.shop).await.unwrap();
    shop.recover().await;
    assert!(shop.read_rows().starts_with(&rows));
}

#[tokio::test(start_paused = true)]
async fn nothing_starts_on_half_restored_data_and_a_second_attempt_restores_the_rest() {
    let mut shop = Shop::start(json!({})).await;
    shop.publish(DATABASE);
    shop.publish(FILES);
    shop.update().await;
    fs::write(shop.locate_rows("files").unwrap(), "later").unwrap();
    let later = shop.moving.last_row.get().to_string();

    shop.try_rollback(None).await.unwrap();
    shop.client().volume("shop/uploads").cancel_transfer().await.unwrap();
    shop.settle().await;
    shop.pass(Duration::from_secs(60)).await;
    assert_eq!((shop.list_ids("db"), shop.list_ids("files")), (vec![], vec![]));
    assert_contains(&shop.read_problem().await, "The rollback of shop's data has failed");
    let refusal = shop.apply(&describe_shop(), &json!({})).await.unwrap_err();
    assert_eq!(refusal.code(), Some(ErrorCode::Conflict));

    assert_eq!(shop.roll_back().await.set_aside.len(), 1);
    assert!(!shop.locate_rows("files").unwrap().exists());
    assert!(!shop.read_rows().contains(&later));
}

#[tokio::test(start_paused = true)]
async fn a_copy_that_has_vanished_is_noticed_before_anything_stops() {
    let mut shop = Shop::start(json!({})).await;
    shop.publish(DATABASE);
    shop.update().await;
    let db = shop.list_ids("db");
    let copy = shop.client().volume_copies().await.unwrap().remove(0);
    fs::remove_dir_all(shop.site.locate_copy(&copy.node, &copy.id)).unwrap();

    shop.try_rollback(None).await.unwrap_err();
    shop.pass(Duration::from_secs(5)).await;
    assert_eq!(shop.list_ids("db"), db);
}

#[tokio::test(start_paused = true)]
async fn damaged_data_does_not_become_the_next_safety_point() {
    let mut shop = Shop::start(json!({})).await;
    shop.publish_harmful(DATABASE);
    shop.update().await;
    shop.publish(APPLICATION);

    let refusal = shop.try_update(UpdateOptions::new()).await.unwrap_err();
    assert_contains(&refusal.to_string(), "has not recovered");
}

#[tokio::test(start_paused = true)]
async fn after_several_failures_the_first_safety_point_is_named_too() {
    let mut shop = Shop::start(json!({})).await;
    for _ in 0..3 {
        shop.fail_update().await;
    }

    let command = "jaco rollback shop --with-data --to 1";
    assert_contains(&format!("{:?}", shop.list_problems().await), command);
    assert_contains(&format!("{:?}", shop.roll_back().await.warnings), command);
}

#[tokio::test(start_paused = true)]
async fn updates_skip_the_build_of_an_apply_that_was_rolled_back() {
    let mut shop = Shop::start(json!({})).await;
    shop.publish(DATABASE);
    shop.check().await;
    // The apply that adds a schedule saves the data too.
    shop.change(&describe_shop(), json!({"updates": "@yearly"})).await;
    shop.roll_back().await;

    assert_eq!(shop.update().await.revision, None);
    assert_eq!(shop.image("db").state, ImageUpdateState::Held);
}

#[tokio::test(start_paused = true)]
async fn an_old_safety_point_is_not_advised_after_a_change_of_another_service() {
    for change in ["rollback", "scale", "restart"] {
        let mut shop = Shop::start(json!({})).await;
        shop.publish(APPLICATION);
        shop.update().await;
        shop.skip(DAY * 2).await;

        let client = shop.client();
        let web = "web".parse().unwrap();
        match change {
            "rollback" => client.rollback(&shop.shop, None).await.map(drop),
            "scale" => client.scale(&shop.shop, &[(web, 4)].into()).await.map(drop),
            _ => client.restart(&shop.shop, &[web]).await.map(drop),
        }
        .unwrap();
        shop.recover().await;

        fs::write(shop.locate_rows("db").unwrap(), DAMAGE).unwrap();
        shop.pass(Duration::from_secs(90)).await;
        let problems = format!("{:#?}", shop.list_problems().await);
        assert_contains(&problems, "shop/db");
        assert!(!problems.contains("RollbackWithData"), "{change}: {problems}");
        assert_eq!(shop.try_rollback(None).await.unwrap().restored, 1, "it could be advised");
    }
}
