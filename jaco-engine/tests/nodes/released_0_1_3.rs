//! Tests that this version takes over everything that the released 0.1.3 (7d58c151) has stored: the same as 0.1.2,
//! and a Git repository, the trash, a safety point and a floating address.

use jaco_client::{DataRollbackOptions, SyncOptions, UndeleteOptions, UpdateQuery};
use jaco_model::model::{CopyRole, Timestamp};

use super::{
    released_host::{
        AFTER_EXPIRY, COPIED_ROWS, IMAGE, Release, ReleasedHost, RunningContainer,
        assert_backups_are_restored, assert_new_container_gets_its_files, assert_state_is_whole,
        assert_takeover, export_rows,
    },
    *,
};

const RECOVERY_KEY: &str =
    "jaco-recovery-secret-257703856360a9ba4330e9d7a5f28e91e14acdaba4226f8dddfa5e63bbf090ac";
const RELEASE: Release = Release {
    commit: "7d58c15",
    written_at: Timestamp(1_799_101_080_000),
    cluster_id: "b09a73f4-7ea5-4e0a-8891-2c69430a1b1c",
    recovery_key: RECOVERY_KEY,
    webhook_secret: "whsec_CREctlQrGW9xfEsyF7pzIY/jm+7pl+S9TfjGnlfAOF0=",
    containers: &[
        RunningContainer { replica: "followed.db.1", generation: 1, revision: 1 },
        RunningContainer { replica: "shop.db.1", generation: 2, revision: 1 },
        RunningContainer { replica: "shop.web.1", generation: 1, revision: 1 },
        RunningContainer { replica: "shop.web.2", generation: 1, revision: 1 },
        RunningContainer { replica: "wiki.db.1", generation: 2, revision: 2 },
    ],
    engine_volumes: &[
        ("jaco_shop_data", "shop"),
        ("jaco.shop.db.1_scratch", "shop"),
        ("jaco-file_shop_dir.app_conf-ab898b6f", "shop"),
        ("jaco_wiki_cache", "wiki"),
        ("jaco_wiki_data", "wiki"),
    ],
    volume_ids: &["shop/db.1:/scratch", "shop/data", "wiki/cache", "wiki/data"],
    volume_backups: &[("a2030fda", "first\n"), ("b10da29d", "first\n"), ("42e84acd", COPIED_ROWS)],
};
const COPIES_OF_SHOP: [&str; 2] = ["44cf5eb93b52", "a4f5394364c4"];
const SAFETY_POINT_COPY: &str = "53dfe6de93b1";
const FLOATING_ADDRESS: &str = "10.98.3.50";
const FOLLOWED_COMMIT: &str = "60fb6a43547d9fa8c5cf0485e14a37f9a9d2e8a3";

async fn assert_repository(client: &Client) {
    let repos = client.repos().await.unwrap();
    let [repo] = repos.as_slice() else { panic!("expected one repository: {repos:#?}") };
    assert_eq!(repo.name.as_str(), "infra");
    assert_eq!(repo.url, "http://10.98.3.254:8098/cgi-bin/git/infra.git");
    assert_eq!(repo.options["env-file"], "WORD");
    assert_eq!(repo.stacks[0].path, "stacks/followed");
    assert_eq!(repo.stacks[0].active_commit.as_ref().unwrap().id, FOLLOWED_COMMIT);
}

/// Asserts the data of 0.1.3 that does not expire.
async fn assert_repository_and_address(client: &Client) {
    assert_repository(client).await;

    let floating = client.edge_status().await.unwrap().floating_address.unwrap();
    assert_eq!(floating.address.to_string(), FLOATING_ADDRESS);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_data_opens_whole_and_no_container_restarts() {
    for now in [RELEASE.written_at, AFTER_EXPIRY] {
        assert_takeover(&RELEASE, now, assert_repository_and_address).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_next_commit_of_the_repository_gets_the_sealed_variable() {
    for now in [RELEASE.written_at, AFTER_EXPIRY] {
        let host = ReleasedHost::with_running_containers(&RELEASE, now).await;
        let node = host.start_node().await;
        let client = node.client();

        let compose = format!(
            "services:\n  db:\n    image: {IMAGE}\n    pull_policy: never\n    \
             environment: {{NEXT: 'still $WORD'}}\n"
        );
        host.forge.push("main", &[("stacks/followed/compose.yml", &compose)]);
        host.forge.set_failing(None);
        client.sync_repo(&"infra".parse().unwrap(), &SyncOptions::new()).await.unwrap();

        eventually(&client, "a revision with the variable", |client| async move {
            let followed = client.deployment(&"followed".parse().unwrap(), None, true).await;
            format!("{:?}", followed.unwrap().document).contains("still sealed").then_some(())
        })
        .await;
        node.shutdown().await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_deleted_volume_returns_from_the_trash() {
    let host = ReleasedHost::with_running_containers(&RELEASE, RELEASE.written_at).await;
    let node = host.start_node().await;
    let client = node.client();

    let trash = client.trash().await.unwrap();
    assert_eq!(trash.len(), 1);
    assert_eq!(trash[0].expires_at, Some("2027-01-11T22:16:41.613Z".parse().unwrap()));

    let undelete = client.volume("gone/data").start_undelete(&UndeleteOptions::new()).await;
    undelete.unwrap().wait_at_most(TEST_TIMEOUT).await.unwrap();
    assert_eq!(host.read_volume_file("jaco_gone_data/f"), "precious\n");
    node.shutdown().await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_safety_point_is_restored() {
    let host = ReleasedHost::with_running_containers(&RELEASE, RELEASE.written_at).await;
    let node = host.start_node().await;
    let client = node.client();
    let wiki = "wiki".parse().unwrap();
    assert_eq!(host.read_volume_file("jaco_wiki_data/f"), "before\nafter\n");

    let rollback = client.rollback_with_data(&wiki, &DataRollbackOptions::new()).await.unwrap();
    assert_eq!(rollback.restored, 1);
    assert_eq!(rollback.safety_point.expires_at, "2027-02-03T22:16:44.595Z".parse().unwrap());

    let query = &UpdateQuery::new().with_deployment(&wiki);
    let updates = eventually(&client, "the end of the rollback", |client| async move {
        client.updates(query).await.unwrap().pop().filter(|updates| updates.activity.is_none())
    })
    .await;
    assert_eq!(updates.failure, None);
    assert_eq!(host.read_volume_file("jaco_wiki_data/f"), "before\n");
    node.shutdown().await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_copies_are_read() {
    let host = ReleasedHost::with_running_containers(&RELEASE, RELEASE.written_at).await;
    let node = host.start_node().await;
    let client = node.client();

    let copies = client.volume_copies().await.unwrap();
    for id in COPIES_OF_SHOP.into_iter().chain([SAFETY_POINT_COPY]) {
        let copy = copies.iter().find(|copy| copy.id.as_str() == id);
        assert_eq!(copy.map(|copy| copy.role), Some(CopyRole::Previous), "{id}");
    }
    for copy in COPIES_OF_SHOP {
        assert_eq!(export_rows(&client, copy).await, COPIED_ROWS, "the content of {copy}");
    }
    node.shutdown().await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_volume_backup_is_restored() {
    let host = ReleasedHost::with_running_containers(&RELEASE, RELEASE.written_at).await;
    let node = host.start_node().await;

    assert_backups_are_restored(&host, &node.client()).await;
    node.shutdown().await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_cluster_and_its_volumes_are_restored_from_their_backups() {
    let host = ReleasedHost::from_backups(&RELEASE);
    let node = host.start_node().await;
    let client = node.client();

    assert_state_is_whole(&RELEASE, &node).await;
    assert_repository(&client).await;

    // The original cluster may still use the address, so a restore only remembers it.
    let state = node.membership().unwrap().state.newest();
    assert_eq!(state.edge().suspended["floating_address"], FLOATING_ADDRESS);

    assert_new_container_gets_its_files(&host, &client).await;
    assert_backups_are_restored(&host, &client).await;
    node.shutdown().await.unwrap();
}
