//! Counts the messages that planned work and failures cause. The target never responds, so they stay in its queue.

use std::time::Duration;

use jaco_client::Apply;
use jaco_engine::testing::cluster::host_name;
use jaco_model::model::{
    Availability, NotificationChannel, NotificationKind, ProblemKind, QueuedMessage,
};
use jaco_sim::{run::scratch, site::Streams};
use jaco_test_machine::reserve_address;
use tokio::time::sleep;

use super::{
    moves::{HOSTS, start},
    support::Sim,
};

async fn list_after(sim: &Sim, seconds: u64) -> Vec<String> {
    sleep(Duration::from_secs(seconds)).await;
    let state = sim.state(sim.leader().unwrap());
    let queued = state.monitoring().targets["ops"]
        .outbox
        .iter()
        .filter_map(QueuedMessage::as_problem)
        .filter(|message| message.problem.kind != ProblemKind::Notification);
    queued
        .map(|message| {
            format!(
                "{} {} {:?}",
                message.is_resolved, message.problem.title, message.problem.effects
            )
        })
        .collect()
}

#[tokio::test(start_paused = true)]
async fn only_a_lasting_failure_is_announced_once_and_resolved_once() {
    let streams = Streams::default();
    let volumes = scratch();
    let target = std::net::TcpListener::bind(reserve_address()).unwrap();
    let mut sim = start(&streams, volumes.path(), "copy: 30s, consistency: stop").await;
    let lost = (0..HOSTS).find(|at| sim.running_on(*at) > 0).unwrap();
    let client = sim.client((lost + 1) % HOSTS);
    let other = host_name((lost + 2) % HOSTS);
    client
        .add_notification_target(
            "ops",
            NotificationChannel::new(
                NotificationKind::Slack,
                format!("http://{}", target.local_addr().unwrap()),
            ),
        )
        .await
        .unwrap();
    for version in 1..=2 {
        let compose = format!(
            "services: {{web: {{image: 'app:{version}', deploy: {{replicas: 35, update_config: {{parallelism: 12, delay: 40s}}}}}}}}"
        );
        client
            .apply(Apply { jaco: "deployment: blog".to_owned(), compose, ..Apply::default() })
            .await
            .unwrap();
        list_after(&sim, 120).await;
    }
    for availability in [Availability::Draining, Availability::Active] {
        client.set_availability(&other, availability, false).await.unwrap();
        client.transfer_leader(None).await.unwrap();
        assert_eq!(list_after(&sim, 90).await, [""; 0]);
    }

    assert!(sim.running_on(lost) >= 12);
    let messages = [false, true].map(|is_resolved| {
        format!("{is_resolved} {} is down [\"shop/db waits for its node\"]", host_name(lost))
    });
    sim.crash(lost).await;
    streams.update(sim.hosts(), Default::default());
    assert_eq!(list_after(&sim, 50).await, [""; 0]);
    for seconds in [30, 200] {
        client.transfer_leader(None).await.unwrap();
        assert_eq!(list_after(&sim, seconds).await, messages[..1]);
    }
    sim.start(lost).await.unwrap();
    streams.update(sim.hosts(), Default::default());
    assert_eq!(list_after(&sim, 200).await, messages);
}
