//! Tests the daily check and scheduled updates.

use super::*;

#[tokio::test(start_paused = true)]
async fn the_daily_check_reports_only_if_asked_and_can_be_turned_off() {
    let mut shop = Shop::start(json!({})).await;
    shop.publish(DATABASE);
    shop.client().set_setting("updates", "OFF").await.unwrap();
    shop.skip(DAY * 2).await;
    assert_eq!(shop.image("db").state, ImageUpdateState::Unchecked);

    shop.client().set_setting("updates", "").await.unwrap();
    shop.skip(Duration::ZERO).await;
    assert_eq!(shop.image("db").state, ImageUpdateState::Outdated);
    assert_eq!(shop.read_problem().await, "");

    shop.client().set_setting("updates", "notify").await.unwrap();
    assert_contains(&shop.read_problem().await, "Newer images are available for shop: db");
    shop.update().await;
    shop.skip(Duration::ZERO).await;
    assert_eq!(shop.read_problem().await, "");
}

#[tokio::test(start_paused = true)]
async fn a_schedule_waits_for_the_minimum_age_and_installs_only_what_the_tag_still_has() {
    let mut shop = Shop::start(json!({"updates": {"schedule": "@hourly", "min_age": "3d"}})).await;
    shop.publish_harmful(DATABASE);
    shop.skip(HOUR).await;
    shop.skip(DAY * 2).await;
    let corrected = shop.publish(DATABASE);
    shop.skip(DAY * 2).await;
    assert_eq!(shop.site.state().deployment(&shop.shop).unwrap().revision, 1);
    assert_contains(&shop.image("db").reason.unwrap(), "reaches `min_age` in 2d 23h");

    shop.skip(DAY * 3 + HOUR).await;
    assert!(shop.runs("db", &corrected));
}

#[tokio::test(start_paused = true)]
async fn a_tag_that_never_matures_is_reported() {
    let mut shop = Shop::start(json!({"updates": {"schedule": "@hourly", "min_age": "2d"}})).await;
    for _ in 0..6 {
        shop.publish(DATABASE);
        shop.skip(DAY).await;
    }
    assert_contains(&shop.read_problem().await, "no image reaches `min_age`");
}

#[tokio::test(start_paused = true)]
async fn a_schedule_leaves_out_exceptions_and_writers_without_a_major_version() {
    let mut shop = Shop::start(json!({})).await;
    let mut compose = describe_shop();
    compose["services"]["db"]["labels"] = json!({"com.centurylinklabs.watchtower.enable": "False"});
    shop.change(&compose, json!({"updates": {"except": ["worker"]}})).await;
    shop.client().set_setting("updates", "@hourly").await.unwrap();
    let [_, _, files] = [DATABASE, APPLICATION, FILES].map(|image| shop.publish(image));
    shop.skip(HOUR).await;

    assert_eq!(shop.describe().list_outdated().count(), 4);
    assert_eq!(shop.image("web").reason.unwrap(), "worker is excepted from updates");
    assert_contains(&shop.read_problem().await, "shop: files (files:latest): files writes data");

    shop.change(&compose, json!({"updates": {"include": ["files"]}})).await;
    let newer = shop.publish(FILES);
    shop.skip(HOUR).await;
    assert!(shop.runs("files", &newer) && !shop.runs("files", &files));
}

#[tokio::test(start_paused = true)]
async fn a_tag_that_moves_back_or_cannot_be_read_changes_nothing() {
    let mut shop = Shop::start(json!({"updates": "@hourly"})).await;
    shop.check().await;
    let first = shop.image("db").current_digest.unwrap();
    let second = shop.publish(DATABASE);
    shop.skip(HOUR).await;
    shop.move_tag(DATABASE, &first);
    shop.skip(HOUR).await;
    assert_eq!(shop.image("db").reason.unwrap(), "the tag has moved back to an older image");

    shop.publish(DATABASE);
    shop.check().await;
    for host in shop.site.cluster.hosts() {
        host.engine().refuse_questions(Some("toomanyrequests"));
    }
    shop.skip(HOUR).await;
    assert!(shop.runs("db", &second));
    assert_contains(&shop.read_problem().await, "toomanyrequests");
}

#[tokio::test(start_paused = true)]
async fn deployments_are_updated_one_at_a_time_and_stopped_ones_not_at_all() {
    let mut shop = Shop::start(json!({})).await;
    let compose = json!({"services": {"web": {"image": APPLICATION}}});
    for name in ["blog", "wiki"] {
        shop.change(&compose, json!({"deployment": name})).await;
    }
    shop.client().stop(&"wiki".parse().unwrap()).await.unwrap();
    shop.client().set_setting("updates", "@hourly").await.unwrap();
    let digest = shop.publish(APPLICATION);
    shop.site.skip(HOUR);
    shop.pass(Duration::from_mins(2)).await;
    assert!(shop.runs("web", &digest));

    let state = shop.site.state();
    let mut rollouts = Vec::from_iter(state.deployments().filter_map(|row| row.rollout.as_ref()));
    rollouts.sort_by_key(|rollout| rollout.started_at);
    assert_eq!(rollouts.len(), 2);
    assert!(rollouts[0].ended_at.unwrap() <= rollouts[1].started_at);
}

#[tokio::test(start_paused = true)]
async fn an_update_that_misses_its_window_is_reported_and_not_made_up_for() {
    let mut shop = Shop::start(json!({"updates": "0 4 * * *"})).await;
    let digest = shop.publish(DATABASE);
    shop.check().await;
    let until_due = shop.describe().next_update_at.unwrap().since(shop.site.now());
    shop.skip(until_due + HOUR * 5).await;
    assert_contains(&shop.read_problem().await, "the scheduled update was missed");
    assert!(!shop.runs("db", &digest));

    shop.skip(HOUR * 19).await;
    assert!(shop.runs("db", &digest));
}

#[tokio::test(start_paused = true)]
async fn wrong_settings_are_refused_with_their_cause() {
    let shop = Shop::start(json!({})).await;
    for (key, value, cause) in [
        ("updates", "weekly", "off, check, notify or a cron expression"),
        ("updates", "0 25 * * *", "invalid hour"),
        ("updates_timezone", "Berlin", "is not a time zone"),
        ("updates_min_age", "3", "such as 3d"),
        ("updates_except", "shop/bd", "there is no deployment or service shop/bd"),
        ("safety_point_retention", "0s", "from an hour"),
    ] {
        assert_contains(
            &shop.client().set_setting(key, value).await.unwrap_err().to_string(),
            cause,
        );
    }
    for (updates, cause) in [
        (json!(true), "`notify`"),
        (json!({"except": ["bd"]}), "`bd` is not defined"),
        (json!({"except": ["db"], "include": ["db"]}), "listed twice"),
        (json!({"min_age": 3}), "no unit"),
    ] {
        let refusal = shop.apply(&describe_shop(), &json!({"updates": updates})).await.unwrap_err();
        assert_contains(&refusal.to_string(), cause);
    }
}

#[tokio::test(start_paused = true)]
async fn a_schedule_does_not_end_the_problem_of_a_failed_update() {
    let mut shop = Shop::start(json!({"updates": "@hourly"})).await;
    shop.fail_update().await;
    let next = shop.publish(APPLICATION);
    shop.skip(HOUR).await;
    assert_contains(&shop.read_problem().await, "has failed");
    assert!(!shop.runs("web", &next));

    shop.roll_back().await;
    shop.pass(Duration::from_mins(2)).await;
    shop.skip(HOUR).await;
    assert!(shop.runs("web", &next));
}
