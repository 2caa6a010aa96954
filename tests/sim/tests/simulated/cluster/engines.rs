//! Tests container engines that do not answer for some time. Their containers keep running.

use std::time::Duration;

use jaco_client::Apply;
use jaco_state::assignment::served_frontends;
use tokio::time::Instant;

use crate::cluster::support::Sim;

/// Returns a service with one replica and without a health check, at `http://shop.test/`.
fn shop() -> Apply {
    Apply {
        jaco: "deployment: shop\nroutes:\n  - {domain: shop.test, service: web, port: 80, tls: 'off'}\n"
            .to_owned(),
        compose: "services:\n  web:\n    image: web:1\n    command: [serve]\n".to_owned(),
        jaco_name: "jaco.yaml".to_owned(),
        compose_name: "compose.yml".to_owned(),
        ..Apply::default()
    }
}

/// Creates a cluster of three nodes that serve the shop.
async fn serving_cluster() -> Sim {
    let sim = Sim::of(3).await;
    sim.client(0).apply(shop()).await.unwrap();
    sim.until("all nodes to serve it", |sim| {
        let is_running = sim.state(0).replicas().any(|replica| replica.is_running());
        (is_running && (0..3).all(|at| serves(sim, at))).then_some(())
    })
    .await;
    sim
}

/// Returns true if a node sends new requests to a container that runs.
fn serves(sim: &Sim, at: usize) -> bool {
    let node = sim.host(at).member().expect("it is a member");
    let served = served_frontends(&sim.state(at), node).expect("it is in the state").frontends;
    let mut backends = served.routes.iter().flat_map(|route| &route.backends);
    backends.any(|backend| {
        let mut hosts = sim.hosts().iter().filter(|host| *host.name() == backend.node);
        let containers = hosts.next().map(|host| host.engine().containers()).unwrap_or_default();
        let mut running = containers.iter().filter(|container| container.status.is_alive());
        !backend.draining && running.any(|c| c.addresses.values().any(|a| *a == backend.address))
    })
}

/// Checks all the time that every node serves the shop.
async fn observe(sim: &Sim, time: Duration, case: &str) {
    let began = Instant::now();
    while began.elapsed() < time {
        for at in 0..3 {
            let replicas = || sim.state(at).replicas().cloned().collect::<Vec<_>>();
            assert!(serves(sim, at), "{case}, after {:?}: {:#?}", began.elapsed(), replicas());
        }
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}

/// Returns the host with the only container.
fn home(sim: &Sim) -> usize {
    assert_eq!((0..3).map(|at| sim.running_on(at)).sum::<usize>(), 1);
    (0..3).find(|at| sim.running_on(*at) == 1).expect("one host has it")
}

#[tokio::test(start_paused = true)]
async fn a_single_replica_is_reachable_while_its_engine_does_not_answer() {
    let sim = serving_cluster().await;
    for milliseconds in [900, 1_900, 2_000, 2_100, 2_500, 3_000, 4_000, 6_000, 60_000] {
        let host = home(&sim);
        let case = format!("{milliseconds} ms without an engine");
        sim.host(host).engine().disconnect();
        observe(&sim, Duration::from_millis(milliseconds), &case).await;
        sim.host(host).engine().reconnect();
        observe(&sim, Duration::from_secs(10), &format!("{case}, which is back")).await;
    }
}

#[tokio::test(start_paused = true)]
async fn an_engine_that_restarts_with_its_containers_changes_nothing() {
    let sim = serving_cluster().await;
    tokio::time::sleep(Duration::from_secs(30)).await;
    let host = home(&sim);
    let before = sim.state(0).index();
    sim.host(host).engine().keep_containers(true).disconnect();
    observe(&sim, Duration::from_secs(25), "while the engine restarts").await;
    sim.host(host).engine().reconnect();
    observe(&sim, Duration::from_secs(20), "after the restart").await;
    assert_eq!((home(&sim), sim.state(0).index()), (host, before));
}
