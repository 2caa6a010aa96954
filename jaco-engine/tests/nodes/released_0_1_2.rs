//! Tests that this version takes over the data directory, containers, volumes and backups of the released 0.1.2
//! (a3453f5).

use jaco_client::VolumeBackupOptions;
use jaco_model::model::{CopyRole, Timestamp};

use super::{
    TEST_TIMEOUT,
    released_host::{
        AFTER_EXPIRY, COPIED_ROWS, CURRENT_ROWS, Release, ReleasedHost, RunningContainer,
        assert_backups_are_restored, assert_new_container_gets_its_files, assert_state_is_whole,
        assert_takeover, export_rows,
    },
};

const RECOVERY_KEY: &str =
    "jaco-recovery-secret-31dc6e3eaf1bcd1a2932010413adc84b95e75335c2929b2f9c72766e6d817dc7";
const RELEASE: Release = Release {
    commit: "a3453f5",
    written_at: Timestamp(1_798_503_480_000),
    cluster_id: "d8371bf3-c394-43de-a5d2-d1b1b088de04",
    recovery_key: RECOVERY_KEY,
    webhook_secret: "whsec_BNMWfnySXGcFIIvBFq5W18J18pN4KmVv9UqMcYuY1Vo=",
    containers: &[
        RunningContainer { replica: "shop.db.1", generation: 2, revision: 1 },
        RunningContainer { replica: "shop.web.1", generation: 1, revision: 1 },
        RunningContainer { replica: "shop.web.2", generation: 1, revision: 1 },
    ],
    engine_volumes: &[
        ("jaco_shop_data", "shop"),
        ("jaco.shop.db.1_scratch", "shop"),
        ("jaco-file_shop_dir.app_conf-ab898b6f", "shop"),
    ],
    volume_ids: &["shop/db.1:/scratch", "shop/data"],
    volume_backups: &[("697c8cfd", "first\n"), ("dc838ff2", "first\n"), ("e5e94d21", COPIED_ROWS)],
};
const STANDING_COPY: &str = "cdb12e3c5dd3";
const PREVIOUS_COPY: &str = "dc9c66bb4e65";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_data_opens_whole_and_no_container_restarts() {
    for now in [RELEASE.written_at, AFTER_EXPIRY] {
        assert_takeover(&RELEASE, now, async |_| {}).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_copies_are_read_and_updated() {
    let host = ReleasedHost::with_running_containers(&RELEASE, RELEASE.written_at).await;
    let node = host.start_node().await;
    let client = node.client();

    let copies = client.volume_copies().await.unwrap();
    let roles: Vec<_> = copies.iter().map(|copy| (copy.id.as_str(), copy.role)).collect();
    assert_eq!(roles, [(STANDING_COPY, CopyRole::Standing), (PREVIOUS_COPY, CopyRole::Previous)]);
    for copy in [PREVIOUS_COPY, STANDING_COPY] {
        assert_eq!(export_rows(&client, copy).await, COPIED_ROWS, "the content of {copy}");
    }

    // A backup first updates the standing copy from its index, and then adds to the repository.
    let backup =
        client.volume("shop/data").start_backup(&VolumeBackupOptions::new()).await.unwrap();
    backup.wait_at_most(TEST_TIMEOUT).await.unwrap();
    assert_eq!(export_rows(&client, STANDING_COPY).await, CURRENT_ROWS);
    let list = client.volume_backups(Some("shop/data")).await.unwrap();
    assert_eq!(list.backups.len(), RELEASE.volume_backups.len() + 1);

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
    assert_new_container_gets_its_files(&host, &client).await;
    assert_backups_are_restored(&host, &client).await;
    node.shutdown().await.unwrap();
}
