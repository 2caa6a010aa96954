//! Tests of the agent on a real engine, when `JACO_TEST_DOCKER` names its socket.
#![cfg(feature = "docker")]

use crate::docker;
use crate::node;
use crate::sent;

use std::{
    collections::BTreeMap,
    time::{Duration, Instant},
};

use jaco_model::{error::ErrorCode, model::*};
use jaco_runtime::{
    ContainerRuntime, DockerRuntime,
    container::Container,
    spec::{self, cluster_labels},
    testing::sample,
};
use node::Node;

type Engine = DockerRuntime;

fn start(engine: &Engine, assignment: Assignment) -> Node<Engine> {
    let mut node = Node::start(engine, assignment);
    node.timeout = Duration::from_secs(120);
    node
}

fn service(script: &str) -> ContainerSpec {
    let mut spec = sample::spec(docker::IMAGE);
    spec.command = Some(["sh", "-c", script].map(str::to_owned).to_vec());
    spec.pull_policy = PullPolicy::Never;
    spec.stop_grace_period = Some(Span::secs(1));
    spec
}

/// Returns an assignment. Each test `case` has its own cluster, so that tests may run in parallel.
fn assignment(case: u8, replicas: impl IntoIterator<Item = AssignedReplica>) -> Assignment {
    let cluster = format!("6b1f3a52-0d1e-4c55-9d0b-7a1c5f0e2d{case:02x}");
    Assignment { cluster: cluster.parse().unwrap(), ..sample::assignment(replicas) }
}

async fn containers(node: &Node<Engine>) -> BTreeMap<String, Container> {
    let labels = cluster_labels(node.assignment().cluster);
    let mut all = BTreeMap::new();
    for found in node.engine.list(&labels).await.unwrap() {
        let container = node.engine.inspect(&found.id).await.unwrap();
        all.insert(container.name.clone(), container);
    }
    all
}

/// Removes all containers and networks.
async fn clear(node: &mut Node<Engine>) {
    node.change(|a| {
        a.replicas.values_mut().for_each(|r| r.intent = Intent::Remove);
        a.networks.clear();
    });
    node.until("everything is gone", |n| n.assignment().replicas.is_empty()).await;
    let labels = cluster_labels(node.assignment().cluster);
    // An engine under load may list endpoints of removed containers for a while.
    let deadline = Instant::now() + Duration::from_secs(60);
    while let Some(network) = node.engine.networks(&labels).await.unwrap().pop() {
        if Instant::now() >= deadline {
            let answer = node.engine.remove_network(&network.id).await;
            panic!("{} is left; the engine's answer to its removal: {answer:?}", network.name);
        }
        node.pass(Duration::from_millis(50)).await;
    }
    assert_eq!(containers(node).await, BTreeMap::new());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn ten_replicas_run_and_a_new_agent_adopts_them() {
    let Some(engine) = docker::engine().await else { return };
    let ids: Vec<String> = (1..=10).map(|n| format!("ten.web.{n}")).collect();
    let of = |id: &String| sample::replica_of(id, 1, service("exec sleep 100000"));
    let began = Instant::now();
    let mut node = start(&engine, assignment(1, ids.iter().map(of)));
    for id in &ids {
        node.until_state(id, ReplicaState::Running).await;
    }
    eprintln!("10 replicas running after {:?}", began.elapsed());
    let before = containers(&node).await;
    assert_eq!(before.len(), 10);
    let logged = node.log.len();
    node.restart().await;
    node.pass(Duration::from_secs(3)).await;
    assert_eq!(containers(&node).await, before);
    let news: Vec<_> = node.log[logged..].iter().flat_map(|r| &r.replicas).collect();
    assert!(news.is_empty(), "{news:?}");
    clear(&mut node).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn crashes_and_failing_checks_end_as_they_should() {
    let Some(engine) = docker::engine().await else { return };
    let mut sick = service("exec sleep 100000");
    sick.labels.insert("jaco.io/restart-unhealthy".into(), "true".into());
    sick.healthcheck = Some(Healthcheck::Check {
        test: vec!["CMD-SHELL".into(), "echo no database; exit 1".into()],
        interval: Some(Span::secs(1)),
        timeout: Some(Span::secs(2)),
        start_period: None,
        start_interval: None,
        retries: Some(1),
    });
    let mut greedy = service("head -c 100000000 /dev/zero | tail");
    // The runc of Debian 13 needs 12 MiB of the limit to start a container.
    greedy.resources.memory_bytes = 32 << 20;
    greedy.resources.memory_swap_bytes = 32 << 20;
    let mut missing = service("true");
    missing.image = "jaco-test/nothing:1".into();
    let mut wrong = service("true");
    wrong.command = Some(vec!["/nonexistent/server".into()]);
    let mut job = sample::replica_of("sad.job.1", 1, service("echo done"));
    job.mode = Mode::Job;
    job.restart.condition = RestartCondition::OnFailure;
    let replicas = [
        sample::replica_of("sad.crash.1", 1, service("echo about to fail; exit 42")),
        sample::replica_of("sad.sick.1", 1, sick),
        sample::replica_of("sad.greedy.1", 1, greedy),
        sample::replica_of("sad.missing.1", 1, missing),
        sample::replica_of("sad.wrong.1", 1, wrong),
        job,
    ];
    let mut node = start(&engine, assignment(2, replicas));
    let message = |seen: &Observation| seen.reason.clone().unwrap().message;
    let code = |seen: &Observation| seen.reason.clone().unwrap().code;

    let seen = node.until_state("sad.crash.1", ReplicaState::Failed).await;
    assert_eq!((code(&seen), seen.exit_code), (Some(ErrorCode::RestartExhausted), Some(42)));
    let reported = node.log.iter().flat_map(|r| &r.replicas).filter(|r| !r.log_tail.is_empty());
    let tails: Vec<_> = reported.filter(|r| r.id.to_string() == "sad.crash.1").collect();
    assert_eq!(tails[0].log_tail, ["about to fail"]);
    assert!(message(&seen).contains("exited with code 42: about to fail"), "{}", message(&seen));

    let seen = node.until_state("sad.sick.1", ReplicaState::Failed).await;
    assert!(message(&seen).contains("no database"), "{}", message(&seen));
    assert!(node.states("sad.sick.1").contains(&ReplicaState::Degraded));

    let seen = node.until_state("sad.greedy.1", ReplicaState::Failed).await;
    eprintln!("out of memory: {seen:?}");
    // Docker does not always report a lack of memory. Only the exit code is certain.
    assert!(seen.exit_code == Some(137) && message(&seen).contains("memory"), "{seen:?}");

    node.until("it is called off", |n| n.seen("sad.missing.1").unwrap().pull_failures == 3).await;
    let seen = node.until_state("sad.wrong.1", ReplicaState::Failed).await;
    assert!(message(&seen).contains("/nonexistent/server"), "{}", message(&seen));
    node.until_state("sad.job.1", ReplicaState::Completed).await;
    clear(&mut node).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn services_find_each_other_by_name_and_a_replacement_keeps_the_volume() {
    let Some(engine) = docker::engine().await else { return };
    let mut db = service("cat /data/seed 2>/dev/null; echo kept > /data/seed; exec sleep 100000");
    db.mounts.push(Mount {
        source: MountSource::Volume {
            name: "jaco_net_data".into(),
            external: false,
            driver: String::new(),
            driver_opts: BTreeMap::new(),
            nocopy: false,
            subpath: None,
            labels: Default::default(),
        },
        target: "/data".into(),
        read_only: false,
    });
    let seek =
        "until nslookup db >/dev/null 2>&1; do sleep 0.1; done; echo found; exec sleep 10000";
    let replicas = [
        sample::replica_of("net.db.1", 1, db.clone()),
        sample::replica_of("net.web.1", 1, service(seek)),
    ];
    let mut node = start(&engine, assignment(3, replicas));
    node.until_state("net.web.1", ReplicaState::Running).await;
    wait_for_line(&engine, "jaco.net.web.1", "found").await;
    let old = node.until_state("net.db.1", ReplicaState::Running).await;
    db.environment.insert("CHANGED".into(), Some("1".into()));
    node.advance("net.db.1", db);
    let new = node.until_state("net.db.1", ReplicaState::Running).await;
    assert_ne!(old.container, new.container);
    wait_for_line(&engine, "jaco.net.db.1", "kept").await;
    clear(&mut node).await;
    node.change(|a| a.remove_volumes = ["jaco_net_data".to_owned()].into());
    node.until("the volume is gone", |n| n.assignment().remove_volumes.is_empty()).await;
    assert_eq!(engine.volume("jaco_net_data").await.unwrap(), None);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stopped_container_starts_in_the_network_that_replaces_its_own() {
    let Some(engine) = docker::engine().await else { return };
    let replica = sample::replica_of("moved.web.1", 1, service("exec sleep 100000"));
    let assigned = assignment(6, [replica.clone()]);
    let (name, network) = assigned.networks.first_key_value().unwrap();
    let request = spec::network(assigned.cluster, name, network, None);
    engine.create_network(&request).await.unwrap();
    let container = replica.spec.as_ref().unwrap();
    let container = spec::container(assigned.cluster, &replica, container);
    let id = engine.create(&container).await.unwrap();
    engine.start(&id).await.unwrap();
    engine.stop(&id).await.unwrap();

    let labels = cluster_labels(assigned.cluster);
    let former = engine.networks(&labels).await.unwrap();
    engine.replace_network(&former[0].id, &request).await.unwrap();
    engine.start(&id).await.unwrap();
    assert!(engine.inspect(&id).await.unwrap().addresses.contains_key(name));
    engine.remove(&id).await.unwrap();
    let present = engine.networks(&labels).await.unwrap();
    assert_ne!(former[0].id, present[0].id);
    engine.remove_network(&present[0].id).await.unwrap();
}

async fn wait_for_line(engine: &Engine, container: &str, text: &str) {
    use futures::StreamExt;
    let query = jaco_runtime::container::ContainerLogQuery { follow: true, ..Default::default() };
    let mut lines = engine.logs(container, &query).await.unwrap();
    let found = async {
        while let Some(line) = lines.next().await {
            if line.unwrap().text == text {
                return;
            }
        }
        panic!("{container} ended without writing {text:?}");
    };
    tokio::time::timeout(Duration::from_secs(20), found).await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn sent_files_and_directories_follow_the_client_until_they_are_written() {
    const APP: &str = "sent.app.1";
    const VOLUMES: [&str; 3] = ["jaco_sent_dir.data", "jaco-file_sent_new", "jaco-file_sent_old"];
    let Some(engine) = docker::engine().await else { return };
    // Each container prints what it finds. The first one changes its own copy of /old, and the third one writes everywhere.
    let mut spec = service(
        "echo $(cat /data/a /ro/a /backup/a /new /old /ro/key); \
         case $(cat /backup/a) in 1) echo w > /old;; 3) echo w > /data/a; echo w > /new;; esac; \
         exec sleep 100000",
    );
    spec.mounts = vec![
        Mount::volume(VOLUMES[0], "/data"),
        Mount { read_only: true, ..Mount::volume(VOLUMES[0], "/ro") },
        sent::content("/backup", true),
        Mount::volume("jaco_sent_db", "/backup/all/db"),
        sent::content("/new", false),
        sent::content("/old", false),
    ];
    let files = |version: u8| {
        let text = format!("{version}\n");
        let directories =
            ["/data", "/ro", "/backup"].map(|at| sent::directory(at, &[("a", &text)]));
        [directories, ["/new", "/old", "/ro/key"].map(|at| sent::file(at, &text))].concat()
    };
    let mut app = AssignedReplica { files: files(1), ..sample::replica_of(APP, 1, spec) };
    sent::change_facts(&mut app, |facts| facts.directories = vec![VOLUMES[0].to_owned()]);
    let mut node = start(&engine, assignment(0x34, [app]));
    let volume_files = node.agent.as_ref().unwrap().volume_files();
    for (next, expected, written) in [
        (2, "1 1 1 1 1 1", [false, false, false]),
        (3, "2 2 2 2 w 2", [false, false, true]),
        (4, "3 3 3 3 w 3", [true, true, true]),
        (5, "w w 4 w w 4", [true, true, true]),
    ] {
        let id = node.until_state(APP, ReplicaState::Running).await.container.unwrap();
        let mut lines = engine.logs(&id, &Default::default()).await.unwrap();
        assert_eq!(futures::StreamExt::next(&mut lines).await.unwrap().unwrap().text, expected);
        for (volume, written) in VOLUMES.into_iter().zip(written) {
            assert_eq!(volume_files.is_written(volume, None).await.unwrap(), written, "{volume}");
        }
        if next == 5 {
            break;
        }
        node.change_replica(APP, |replica| {
            let volumes = [("/new".into(), VOLUMES[1].into()), ("/old".into(), VOLUMES[2].into())];
            sent::change_facts(replica, |facts| facts.files = volumes.into());
            sent::send(replica, files(next));
        });
    }
    let running = engine.running_mounts().await.unwrap();
    let own = running.iter().find(|container| container.name == "jaco.sent.app.1").unwrap();
    let all = VOLUMES.into_iter().chain(["jaco_sent_db"]).map(str::to_owned);
    assert_eq!(own.written, all.clone().collect());
    assert!(engine.remove_volume(VOLUMES[1]).await.is_err(), "the hidden mount protects it");
    assert!(volume_files.size(VOLUMES[0]).await.is_some_and(|bytes| bytes > 0));
    clear(&mut node).await;
    node.change(|a| a.remove_volumes = all.collect());
    node.until("the volumes are gone", |n| n.assignment().remove_volumes.is_empty()).await;
}
