use jaco_model::model::Timestamp;
use jaco_runtime::{
    container::ContainerRequest,
    testing::{FakeRuntime, sample},
};

use super::*;
use crate::testing::ManualClock;

/// Returns a record that was confirmed at an uptime of 100 s. The delays are in seconds too.
fn build_record(delays: &[(&str, u64)]) -> FenceRecord {
    let to_span = |seconds| Span::from(Duration::from_secs(seconds));
    let delays = delays.iter().map(|(replica, delay)| ((*replica).to_owned(), to_span(*delay)));
    FenceRecord { cluster: sample::cluster(), confirmed_at: to_span(100), delays: delays.collect() }
}

async fn start_replica(engine: &FakeRuntime, replica: &str) {
    let request = ContainerRequest {
        name: replica.to_owned(),
        labels: replica_labels(sample::cluster(), replica),
        spec: sample::spec("db:1").into(),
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
