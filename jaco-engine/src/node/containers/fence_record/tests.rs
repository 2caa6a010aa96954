use jaco_model::model::{Mount, NodeId, Timestamp};
use jaco_runtime::{
    container::{ContainerRequest, VolumeRequest},
    testing::{FakeRuntime, sample},
};

use super::*;
use crate::node::data_dir::{DataDirectory, MemberFile};
use crate::testing::ManualClock;

/// Returns a record that was confirmed at an uptime of 100 s. The delays are in seconds too.
fn build_record(delays: &[(&str, u64)]) -> FenceRecord {
    let to_span = |seconds| Span::from(Duration::from_secs(seconds));
    let delays = delays.iter().map(|(replica, delay)| ((*replica).to_owned(), to_span(*delay)));
    FenceRecord { cluster: sample::cluster(), confirmed_at: to_span(100), delays: delays.collect() }
}

async fn start_replica(engine: &FakeRuntime, replica: &str) {
    start_container(engine, sample::cluster(), replica, Vec::new()).await;
}

async fn start_container(
    engine: &FakeRuntime,
    cluster: ClusterId,
    replica: &str,
    mounts: Vec<Mount>,
) {
    let mut spec = sample::spec("db:1");
    spec.mounts = mounts;
    let request = ContainerRequest {
        name: replica.to_owned(),
        labels: replica_labels(cluster, replica),
        spec: spec.into(),
        networks: Vec::new(),
        files: Vec::new(),
        lead: None,
    };
    let id = engine.create(&request).await.unwrap();
    engine.start(&id).await.unwrap();
}

#[test]
fn the_next_daemon_reads_the_last_record() {
    let data_dir = tempfile::tempdir().unwrap();
    let read = || FenceRecordFile::in_data_dir(data_dir.path()).read();
    let mut file = FenceRecordFile::in_data_dir(data_dir.path());
    assert_eq!(read().unwrap(), None);

    let longer = build_record(&[("shop.db.1", 20), ("shop.queue.1", 60)]);
    let shorter = build_record(&[("shop.db.1", 20)]);
    for record in [Some(longer), Some(shorter), None] {
        file.save(record.clone());
        assert_eq!(read().unwrap(), record);
    }

    fs::create_dir(&file.path).unwrap();
    read().expect_err("a file that cannot be read is not an absent one");
}

#[test]
fn a_confirmation_from_before_a_reboot_gives_no_time() {
    let confirmed = |now| build_record(&[]).last_confirmation(Duration::from_secs(now)).as_secs();
    assert_eq!([confirmed(130), confirmed(100), confirmed(99)], [100, 100, 0]);
}

#[tokio::test(start_paused = true)]
async fn a_failed_daemon_costs_only_the_replicas_that_its_successor_cannot_fence_in_time() {
    let data_dir = tempfile::tempdir().unwrap();
    let engine = FakeRuntime::new();
    engine.add_image("db:1");
    for replica in ["shop.db.1", "shop.queue.1", "shop.web.1"] {
        start_replica(&engine, replica).await;
    }
    let fence_at = async |uptime: u64| {
        let clock = ManualClock::at(Timestamp(uptime * 1000));
        fence_after_failure(data_dir.path(), &engine, &clock).await.unwrap()
    };
    assert_eq!(fence_at(500).await, [""; 0], "there is no record");

    let record = build_record(&[("shop.db.1", 20), ("shop.queue.1", 60)]);
    FenceRecordFile::in_data_dir(data_dir.path()).save(Some(record));
    assert_eq!(fence_at(114).await, [""; 0]);
    assert_eq!(fence_at(115).await, ["shop.db.1"]);
    assert_eq!(fence_at(155).await, ["shop.queue.1"]);

    let mut running = engine.containers();
    running.retain(|container| container.status.is_alive());
    assert_eq!(Vec::from_iter(running.iter().map(|container| &container.name)), ["shop.web.1"]);
}

/// Returns an engine with a writer, a reader and a stateless replica, and another cluster's writer.
async fn start_mixed_replicas() -> FakeRuntime {
    let engine = FakeRuntime::new();
    engine.add_image("db:1");
    let other_cluster = "00000000-0000-0000-0000-0000000000ff".parse().unwrap();
    let written = Mount::volume("data", "/data");
    let mut read = written.clone();
    read.read_only = true;

    start_container(&engine, sample::cluster(), "shop.db.1", vec![written.clone()]).await;
    start_container(&engine, sample::cluster(), "shop.report.1", vec![read]).await;
    start_replica(&engine, "shop.web.1").await;
    start_container(&engine, other_cluster, "blog.db.1", vec![written]).await;
    engine
}

#[tokio::test(start_paused = true)]
async fn a_damaged_record_costs_all_writers_of_the_cluster() {
    let directory = tempfile::tempdir().unwrap();
    let data_dir = DataDirectory::open(directory.path()).unwrap();
    let member = MemberFile {
        cluster: sample::cluster(),
        node: NodeId(1),
        name: "a".parse().unwrap(),
        others: BTreeMap::new(),
    };
    data_dir.save_member(&member).unwrap();
    let mut file = FenceRecordFile::in_data_dir(data_dir.path());
    file.save(Some(build_record(&[("shop.db.1", 20)])));
    fs::write(&file.path, [0; 64]).unwrap();

    let engine = start_mixed_replicas().await;
    let clock = ManualClock::at(Timestamp(100_000));
    let killed = fence_after_failure(data_dir.path(), &engine, &clock).await.unwrap();
    assert_eq!(killed, ["shop.db.1"]);
}

#[tokio::test(start_paused = true)]
async fn a_failed_data_directory_costs_the_writers_of_a_node_with_copies() {
    let directory = tempfile::tempdir().unwrap();
    let data_dir = directory.path().join("data");
    fs::write(&data_dir, "").unwrap();
    let engine = start_mixed_replicas().await;
    let clock = ManualClock::at(Timestamp(100_000));
    let fence = async || fence_after_failure(&data_dir, &engine, &clock).await.unwrap();
    assert_eq!(fence().await, [""; 0], "no other node has a copy of its data");

    let name = format!("{COPIES_VOLUME_PREFIX}{}", sample::cluster());
    engine.create_volume(&VolumeRequest { name, ..VolumeRequest::default() }).await.unwrap();
    assert_eq!(fence().await, ["shop.db.1"]);
}
