//! Tests what leaders conclude from the requests that nodes report.

use std::{
    sync::{Arc, Mutex},
    time::Duration,
};

use jaco_client::Apply;
use jaco_engine::testing::{NodeOutcomes, TrafficSource, cluster::host_name};
use jaco_model::{
    model::{ProblemSubject, RequestOutcomes},
    sync::LockExt as _,
};
use serde_json::json;
use tokio::time::sleep;

use super::support::Sim;

const DOMAIN: &str = "shop.example";

/// An ingress that reports the same outcomes with each heartbeat, if it has clients.
#[derive(Default)]
struct SteadyIngress(Mutex<Option<RequestOutcomes>>);

impl SteadyIngress {
    fn set(&self, outcomes: Option<RequestOutcomes>) {
        *self.0.lock_anyway() = outcomes;
    }
}

impl TrafficSource for SteadyIngress {
    fn take_outcomes(&self) -> NodeOutcomes {
        let mut counted = NodeOutcomes::default();
        if let Some(outcomes) = *self.0.lock_anyway() {
            counted.entrances.push((ProblemSubject::from_route(DOMAIN, "/"), outcomes));
        }
        counted
    }
}

async fn hand_over(sim: &Sim, to: usize) {
    sim.client(to).transfer_leader(Some(&host_name(to))).await.unwrap();
    sim.until("the new leader", |sim| sim.leader().filter(|leader| *leader == to)).await;
}

#[tokio::test(start_paused = true)]
async fn a_leader_that_returns_ends_no_outage_because_of_what_it_saw_before() {
    let ingress = Arc::new(SteadyIngress::default());
    let sim = Sim::with(3, |mut cluster| {
        let at = cluster.add_host();
        cluster.set_traffic(at, ingress.clone());
        cluster
    })
    .await;
    let route = json!({"domain": DOMAIN, "service": "web", "port": 80, "tls": "off"});
    let jaco = json!({"deployment": "shop", "routes": [route]}).to_string();
    let compose = json!({"services": {"web": {"image": "app:1"}}}).to_string();
    sim.client(0).apply(Apply { jaco, compose, ..Apply::default() }).await.unwrap();
    let is_failing = |sim: &Sim| !sim.state(0).monitoring().failing_entrances.is_empty();

    // The time is simulated.
    ingress.set(Some(RequestOutcomes { served: 10, errors: 0, timeouts: 0 }));
    sleep(Duration::from_secs(20)).await;
    hand_over(&sim, 1).await;

    ingress.set(Some(RequestOutcomes { served: 0, errors: 10, timeouts: 0 }));
    sim.until("the outage", |sim| is_failing(sim).then_some(())).await;
    ingress.set(None);
    hand_over(&sim, 0).await;

    sleep(Duration::from_secs(15)).await;
    assert!(is_failing(&sim));
}
