//! Tests when a new container without a health check counts as running during a rollout.

use jaco_runtime::container::{ContainerRuntime, Delegate, RuntimeError};
use tokio::time::Instant;

use super::*;

/// An engine whose containers listen only after [`FakeRuntime::listen`].
#[derive(Clone)]
struct ClosedPorts(FakeRuntime);

#[async_trait::async_trait]
impl Delegate for ClosedPorts {
    fn inner(&self) -> &dyn ContainerRuntime {
        &self.0
    }
    async fn is_listening(&self, id: &str, port: u16) -> Result<bool, RuntimeError> {
        Ok(self.inner().connect(id, port).await.is_ok())
    }
}

async fn start(is_routed: bool, is_immediate: bool) -> (Node<ClosedPorts>, Instant) {
    let mut check = StartCheck::default();
    let mut spec = sample::spec("app:1");
    check.ports = [80, 443].into();
    check.is_routed = is_routed;
    check.is_immediate = is_immediate;
    check.attach(&mut spec);
    let began = Instant::now();
    let mut node = Node::start(&ClosedPorts(FakeRuntime::new()), one(spec));
    node.until_state(WEB, ReplicaState::Starting).await;
    (node, began)
}

#[tokio::test(start_paused = true)]
async fn a_routed_container_is_starting_until_it_accepts_connections() {
    let (mut node, _) = start(true, false).await;
    node.pass(Duration::from_secs(30)).await;
    let seen = node.seen(WEB).unwrap();
    assert_eq!(seen.state, ReplicaState::Starting);
    assert_eq!(seen.reason.unwrap().message, "it accepts no connections on port 80 or 443");
    node.engine.0.listen(NAME, 80);
    assert_eq!(node.until_state(WEB, ReplicaState::Running).await.reason, None);
    assert!(node.engine.0.containers()[0].labels.keys().all(|label| !label.contains("check")));
}

#[tokio::test(start_paused = true)]
async fn a_port_without_a_route_may_be_unused() {
    let (mut node, began) = start(false, false).await;
    node.until_state(WEB, ReplicaState::Running).await;
    assert!((10..12).contains(&began.elapsed().as_secs()), "{:?}", began.elapsed());
}

#[tokio::test(start_paused = true)]
async fn a_later_step_waits_only_for_the_port_and_stays_running_without_its_check() {
    let (mut node, began) = start(true, true).await;
    node.engine.0.listen(NAME, 443);
    node.until_state(WEB, ReplicaState::Running).await;
    assert!(began.elapsed() < Duration::from_secs(1));
    node.change_replica(WEB, |replica| replica.spec = Some(sample::spec("app:1").into()));
    node.pass(Duration::from_secs(5)).await;
    let states = node.states(WEB).into_iter().skip_while(|state| *state != ReplicaState::Running);
    assert_eq!(states.collect::<Vec<_>>(), [ReplicaState::Running]);
}

#[tokio::test(start_paused = true)]
async fn a_health_check_does_not_vouch_for_a_routed_port() {
    let (mut node, _) = start(true, false).await;
    node.engine.0.set_health(NAME, Health::Healthy);
    node.pass(Duration::from_secs(30)).await;
    assert_eq!(node.seen(WEB).unwrap().state, ReplicaState::Starting);
    node.engine.0.listen(NAME, 80);
    node.until_state(WEB, ReplicaState::Running).await;
}
