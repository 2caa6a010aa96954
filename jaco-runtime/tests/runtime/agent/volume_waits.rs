//! Replicas wait for volumes that have vanished, and for the writers that they succeed.

use jaco_runtime::{ContainerRuntime, container::VolumeRequest};

use super::{sent::change_facts, *};

const DB: &str = "shop.db.1";

pub(crate) fn with_mounts(id: &str, mounts: impl Into<Vec<Mount>>) -> AssignedReplica {
    let spec = ContainerSpec { mounts: mounts.into(), ..sample::spec("app:1") };
    let mut replica = sample::replica_of(id, 1, spec);
    change_facts(&mut replica, |_| {});
    replica
}

fn bind(path: &str) -> Mount {
    let path = path.to_owned();
    let source =
        MountSource::Bind { path, create: true, propagation: None, selinux: None, recursive: None };
    Mount { source, target: "/data".to_owned(), read_only: false }
}

fn record(replica: &mut AssignedReplica, location: &str) {
    change_facts(replica, |facts| facts.recorded = [(location.into(), "shop/data".into())].into());
}

async fn until_reason(node: &mut Node<FakeRuntime>, id: &str) -> Reason {
    let waits = |seen: Observation| seen.state == ReplicaState::Pending && seen.reason.is_some();
    node.until("it waits", |n| n.seen(id).is_some_and(waits)).await;
    node.seen(id).unwrap().reason.unwrap()
}

#[tokio::test(start_paused = true)]
async fn a_replica_waits_for_its_recorded_volume_without_failing() {
    for is_put_back in [true, false] {
        let engine = FakeRuntime::new();
        let mut db = with_mounts(DB, [Mount::volume("jaco_shop_data", "/data")]);
        db.restart.condition = RestartCondition::None;
        record(&mut db, "jaco_shop_data");
        let mut node = Node::start(&engine, sample::assignment([db]));
        let reason = until_reason(&mut node, DB).await;
        assert_eq!(reason.code, Some(ErrorCode::VolumeMissing));
        assert!(reason.message.starts_with("volume shop/data (jaco_shop_data) no longer exists"));
        node.change_replica(DB, |r| r.prepare = Some(sample::spec("app:2").into()));
        node.pass(Duration::from_secs(600)).await;
        assert_eq!(node.assignment().replicas[&DB.parse().unwrap()].prepared, Some(Ok(())));
        assert!(engine.volume_names().is_empty() && engine.containers().is_empty());
        let began = tokio::time::Instant::now();
        if is_put_back {
            let request = VolumeRequest { name: "jaco_shop_data".into(), ..Default::default() };
            engine.create_volume(&request).await.unwrap();
        } else {
            node.change_replica(DB, |r| change_facts(r, |facts| facts.recorded.clear()));
        }
        assert_eq!(node.until_state(DB, ReplicaState::Running).await.restarts, 0);
        assert!(began.elapsed().as_secs() < if is_put_back { 35 } else { 3 });
    }
}

#[tokio::test(start_paused = true)]
async fn a_container_is_not_started_again_without_its_host_path() {
    let engine = FakeRuntime::new();
    let scratch = tempfile::tempdir().unwrap();
    let path = scratch.path().to_str().unwrap();
    let mut node = Node::start(&engine, sample::assignment([with_mounts(DB, [bind(path)])]));
    node.until_state(DB, ReplicaState::Running).await;
    let before = engine.containers();
    assert!(!before[0].labels.keys().any(|key| key.contains("volumes")), "{before:?}");
    node.change_replica(DB, |r| record(r, path));
    std::fs::remove_dir(path).unwrap();
    node.pass(Duration::from_secs(60)).await;
    assert_eq!(engine.containers(), before, "new facts restart nothing");

    engine.exit("jaco.shop.db.1", 1);
    assert_eq!(until_reason(&mut node, DB).await.code, Some(ErrorCode::VolumeMissing));
    node.restart().await;
    node.pass(Duration::from_secs(300)).await;
    assert_eq!((node.seen(DB).unwrap().state, engine.count(Op::Start)), (ReplicaState::Pending, 1));
    std::fs::create_dir(path).unwrap();
    node.until_state(DB, ReplicaState::Running).await;
}

#[tokio::test(start_paused = true)]
async fn a_writer_starts_as_soon_as_its_predecessor_is_gone() {
    let scratch = tempfile::tempdir().unwrap();
    let socket = scratch.path().join("api");
    let _listener = std::os::unix::net::UnixListener::bind(&socket).unwrap();
    let volume = Mount::volume("jaco_shop_data", "/data");
    let reader = Mount { read_only: true, ..volume.clone() };
    for (old, new, shared) in [
        (volume.clone(), volume.clone(), Some("jaco_shop_data")),
        (bind("/srv/shop/db"), bind("/srv/shop"), Some("/srv/shop")),
        (bind("/srv/shop"), bind("/srv/shop2"), None),
        (bind("/dev/shm"), bind("/dev"), None),
        (bind(socket.to_str().unwrap()), bind(scratch.path().to_str().unwrap()), None),
        (reader.clone(), volume.clone(), None),
        (volume.clone(), reader.clone(), None),
    ] {
        let engine = FakeRuntime::new();
        engine.delay(Op::Stop, Duration::from_secs(20));
        let mut node = Node::start(&engine, sample::assignment([with_mounts(DB, [old])]));
        node.until_state(DB, ReplicaState::Running).await;
        let began = tokio::time::Instant::now();
        let successor = with_mounts(WEB, [new.clone()]);
        node.change(|a| a.replicas = [(successor.id.clone(), successor)].into());
        if let Some(shared) = shared {
            let expected = format!("waiting for {DB} to stop writing to {shared}");
            assert_eq!(until_reason(&mut node, WEB).await.message, expected);
        }
        node.until_state(WEB, ReplicaState::Starting).await;
        assert_eq!(began.elapsed().as_secs(), if shared.is_some() { 20 } else { 0 }, "{new:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn two_services_swap_their_volumes() {
    let engine = FakeRuntime::new();
    let writer = |id, volume| with_mounts(id, [Mount::volume(volume, "/data")]);
    let mut node = Node::start(&engine, sample::assignment([writer(DB, "a"), writer(WEB, "b")]));
    node.until_state(DB, ReplicaState::Running).await;
    node.until_state(WEB, ReplicaState::Running).await;

    let swap = |node: &Node<_>, id, volume, other: &str| {
        let mut next = writer(id, volume);
        change_facts(&mut next, |facts| facts.predecessors = vec![(other.parse().unwrap(), 2)]);
        node.advance(id, (*next.spec.unwrap()).clone());
    };
    swap(&node, DB, "b", WEB);
    let reason = until_reason(&mut node, DB).await;
    assert_eq!(reason.message, format!("waiting for {WEB} to stop writing to b"));
    swap(&node, WEB, "a", DB);
    node.until_state(DB, ReplicaState::Running).await;
    node.until_state(WEB, ReplicaState::Running).await;
}

fn list_alive(engine: &FakeRuntime) -> Vec<String> {
    let containers = engine.containers().into_iter();
    containers.filter(|c| c.status.is_alive()).map(|c| c.name).collect()
}

#[tokio::test(start_paused = true)]
async fn rivals_never_run_together() {
    let rival = |id, other: &str| {
        let mut replica = with_mounts(id, [Mount::volume("data", "/data")]);
        let rivals = vec![(other.parse().unwrap(), u64::MAX)];
        change_facts(&mut replica, |facts| facts.predecessors = rivals);
        replica
    };
    let engine = FakeRuntime::new();
    engine.delay(Op::Start, Duration::from_secs(5));
    let mut node = Node::start(&engine, sample::assignment([rival(DB, WEB), rival(WEB, DB)]));
    for _ in 0..4 {
        node.pass(Duration::from_secs(90)).await;
        let alive = list_alive(&engine);
        assert_eq!(alive.len(), 1, "{alive:?}");
        // The other one takes over, and this one must not start again beside it.
        engine.exit(&alive[0], 1);
    }
}

#[tokio::test(start_paused = true)]
async fn a_writer_that_is_replaced_while_the_engine_is_slow_does_not_start() {
    let writer = |id| with_mounts(id, [Mount::volume("data", "/data")]);
    let engine = FakeRuntime::new();
    // The first inspection comes between the creation of the container and its start.
    engine.delay(Op::Inspect, Duration::from_secs(8));
    let mut node = Node::start(&engine, sample::assignment([writer(DB)]));
    node.pass(Duration::from_secs(2)).await;
    assert_eq!((engine.count(Op::Create), engine.count(Op::Start)), (1, 0));

    engine.delay(Op::Inspect, Duration::ZERO);
    node.change(|a| a.replicas = sample::assignment([writer(WEB)]).replicas);
    node.pass(Duration::from_secs(60)).await;
    assert_eq!(list_alive(&engine), [format!("jaco.{WEB}")]);
    assert_eq!(engine.count(Op::Start), 1);
}

#[tokio::test(start_paused = true)]
async fn a_writer_waits_for_a_container_that_the_state_does_not_know() {
    let writer = |id| with_mounts(id, [Mount::volume("data", "/data")]);
    let engine = FakeRuntime::new();
    let newer = AssignedReplica { generation: 7, ..writer(DB) };
    let mut node = Node::start(&engine, sample::assignment([newer]));
    node.until_state(DB, ReplicaState::Running).await;
    engine.delay(Op::Stop, Duration::from_secs(20));
    node.change(|a| a.replicas = sample::assignment([with_mounts(DB, []), writer(WEB)]).replicas);
    let reason = until_reason(&mut node, WEB).await;
    assert_eq!(reason.message, format!("waiting for {DB} to stop writing to data"));
    node.until_state(WEB, ReplicaState::Running).await;
}

#[tokio::test(start_paused = true)]
async fn a_replica_releases_its_data_while_it_waits_for_a_dependency() {
    for releases_data in [false, true] {
        let engine = FakeRuntime::new();
        let web = with_mounts(WEB, [Mount::volume("data", "/data")]);
        let mut node = Node::start(&engine, sample::assignment([web]));
        node.until_state(WEB, ReplicaState::Running).await;
        node.change_replica(WEB, |web| {
            web.generation = 2;
            web.waiting_on = vec!["db to be healthy".to_owned()];
            change_facts(web, |facts| facts.releases_data = releases_data);
        });
        node.pass(Duration::from_secs(60)).await;
        assert_eq!(list_alive(&engine).is_empty(), releases_data);
        assert_eq!(engine.count(Op::Start), 1);
    }
}
