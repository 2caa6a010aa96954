//! Tests that a commit waits if it would harm data, and only then.

use jaco_client::{RepoOptions, SyncOptions};
use jaco_model::model::{StackState, StackStatus};

use super::{images::with_image, protection::with_renamed_volume, *};

const REPO: &str = "apps";

fn only_web() -> Value {
    json!({"services": {"web": {"image": "app:1"}}})
}

fn with_web(mut compose: Value) -> Value {
    compose["services"]["web"] = json!({"image": "app:1"});
    compose
}

impl Shop {
    /// Commits the compose files of directories. `null` deletes one.
    fn push(&self, stacks: &[(&str, &Value)]) {
        let render =
            |compose: &Value| if compose.is_null() { String::new() } else { compose.to_string() };
        let files = Vec::from_iter(
            stacks.iter().map(|(name, compose)| (format!("{name}/compose.yaml"), render(compose))),
        );
        let changes =
            Vec::from_iter(files.iter().map(|(path, text)| (path.as_str(), text.as_str())));
        self.site.outside.forge.push(REPO, &changes);
    }

    async fn add_repo(&self) {
        let options = RepoOptions::new().with_branch(REPO).with_paths(["*"]);
        self.client()
            .add_repo(&REPO.parse().unwrap(), "https://git.example/bob/apps.git", &options)
            .await
            .unwrap();
    }

    async fn with_commit(compose: &Value) -> Self {
        let shop = Self::start().await;
        shop.push(&[("shop", compose)]);
        shop.add_repo().await;
        shop.assert_deployed("shop").await;
        shop.write("shop/data", "rows");
        shop
    }

    async fn sync(&self, deployment: &str) -> StackStatus {
        let repo =
            self.client().sync_repo(&REPO.parse().unwrap(), &SyncOptions::new()).await.unwrap();
        self.settle().await;
        repo.stacks.into_iter().find(|stack| stack.deployment == Some(name(deployment))).unwrap()
    }

    async fn assert_deployed(&self, deployment: &str) {
        let stack = self.sync(deployment).await;
        assert!(matches!(stack.state, StackState::Deploying | StackState::Deployed), "{stack:?}");
    }

    async fn assert_blocked(&self, deployment: &str, hazard: Hazard, part: &str) {
        let stack = self.sync(deployment).await;
        assert_eq!(
            (stack.state, &stack.hazards),
            (StackState::Blocked, &[hazard].into()),
            "{stack:?}"
        );
        assert!(stack.reason.as_ref().unwrap().contains(part), "{stack:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_copied_stack_starts_no_second_server_on_an_external_volume() {
    let shop = Shop::with_commit(&database(&["data"])).await;
    let mut copy = database(&["data"]);
    copy["volumes"]["data"] = json!({"name": "jaco_shop_data", "external": true});
    shop.push(&[("staging", &copy)]);
    shop.assert_blocked("staging", Hazard::VolumeShared, "would both write").await;
    assert_asks(shop.try_apply("other", &copy, &json!({}), &[]).await, Hazard::VolumeShared, "");
}

#[tokio::test(start_paused = true)]
async fn a_database_that_moves_into_its_own_stack_waits_on_both_sides() {
    for stack in ["db", "tables"] {
        let shop = Shop::with_commit(&with_web(database(&["data"]))).await;
        shop.push(&[("shop", &only_web()), (stack, &database(&["data"]))]);
        shop.assert_blocked(stack, Hazard::VolumeDetached, "has left its data in shop/data").await;
        shop.assert_blocked("shop", Hazard::VolumeDetached, "nothing writes to shop/data").await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_database_that_returns_with_another_volume_waits() {
    let shop = Shop::with_commit(&with_web(database(&["data"]))).await;
    shop.apply(&only_web(), &json!({})).await;
    shop.push(&[("shop", &with_web(with_renamed_volume()))]);
    shop.assert_blocked("shop", Hazard::VolumeDetached, "has had its data in shop/data").await;
}

#[tokio::test(start_paused = true)]
async fn a_renamed_directory_waits_even_after_its_orphan_is_deleted() {
    let shop = Shop::with_commit(&database(&["data"])).await;
    let db = database(&["data"])["services"]["db"].clone();
    let renamed = json!({"services": {"postgres": db}, "volumes": {"data": {}}});
    shop.push(&[("shop", &Value::Null), ("store", &renamed)]);
    shop.assert_blocked("store", Hazard::VolumeDetached, "shop/data").await;

    shop.delete(false).await;
    shop.assert_blocked("store", Hazard::VolumeDetached, "shop/data").await;
}

#[tokio::test(start_paused = true)]
async fn a_directory_that_is_renamed_between_two_repositories_waits() {
    let shop = Shop::with_commit(&database(&["data"])).await;
    shop.client().remove_repo(&REPO.parse().unwrap()).await.unwrap();
    shop.push(&[("shop", &Value::Null), ("store", &database(&["data"]))]);
    shop.add_repo().await;
    shop.assert_blocked("store", Hazard::VolumeDetached, "shop/data").await;
}

#[tokio::test(start_paused = true)]
async fn a_push_does_not_reopen_a_deleted_shop_on_an_empty_database() {
    let shop = Shop::with_commit(&database(&["data"])).await;
    shop.delete(true).await;
    shop.push(&[("shop", &with_web(database(&["data"])))]);
    shop.assert_blocked("shop", Hazard::VolumeDetached, "shop/data starts empty").await;
}

#[tokio::test(start_paused = true)]
async fn a_commit_without_the_rules_of_a_volume_waits() {
    let shop = Shop::with_commit(&database(&["data"])).await;
    let forge = &shop.site.outside.forge;
    forge.push(REPO, &[("shop/jaco.yaml", "deployment: shop\nvolumes: {data: {copy: 1m}}")]);
    shop.assert_deployed("shop").await;
    forge.push(REPO, &[("shop/jaco.yaml", "")]);
    shop.assert_blocked("shop", Hazard::ProtectionWeakened, "loses its standing copy").await;
}

#[tokio::test(start_paused = true)]
async fn a_revert_does_not_downgrade_a_database() {
    let shop = Shop::with_commit(&database(&["data"])).await;
    shop.push(&[("shop", &with_image(database(&["data"]), "postgres:16"))]);
    shop.assert_deployed("shop").await;
    shop.push(&[("shop", &database(&["data"]))]);
    shop.assert_blocked("shop", Hazard::ImageDowngraded, "postgres:16 has written").await;
}

#[tokio::test(start_paused = true)]
async fn a_month_with_backups_and_an_anonymous_volume_asks_nothing() {
    let mut compose = with_web(database(&["data"]));
    compose["services"]["redis"] = json!({"image": "redis:7", "volumes": ["/data"]});
    let mut shop = Shop::with_commit(&compose).await;
    shop.site.outside.forge.push(
        REPO,
        &[("shop/jaco.yaml", "deployment: shop\nvolumes: {data: {backup: '0 3 * * *'}}")],
    );

    for day in 1..=30 {
        // Every seventh release is reverted.
        let release = if day % 7 == 0 { day - 2 } else { day };
        compose["services"]["web"]["image"] = json!(format!("app:{release}"));
        compose["services"]["db"]["environment"] =
            json!({"MAX_CONNECTIONS": (100 + day / 10).to_string()});
        shop.push(&[("shop", &compose)]);
        shop.assert_deployed("shop").await;

        if day % 5 == 0 {
            shop.publish("postgres:15", &day.to_string());
            shop.publish("redis:7", &day.to_string());
            shop.update().await;
        }
        if day % 4 == 0 {
            shop.client().restart(&name("shop"), &[]).await.unwrap();
            shop.settle().await;
        }
        shop.skip(DAY).await;
        shop.settle().await;
    }
    assert_eq!(shop.read("shop/data"), "rows");
}

#[tokio::test(start_paused = true)]
async fn a_second_stack_with_its_own_database_asks_nothing() {
    let shop = Shop::with_commit(&database(&["data"])).await;
    shop.push(&[("shop", &with_web(database(&["data"]))), ("blog", &database(&["data"]))]);
    shop.assert_deployed("blog").await;
    shop.assert_deployed("shop").await;
}

#[tokio::test(start_paused = true)]
async fn a_project_with_the_same_names_but_other_images_waits() {
    let shop = Shop::with(&database(&["data"]), &json!({})).await;
    shop.push(&[("shop", &with_image(database(&["data"]), "mariadb:11"))]);
    shop.add_repo().await;
    shop.assert_blocked("shop", Hazard::ProjectReplaced, "none of this file's images").await;
}
