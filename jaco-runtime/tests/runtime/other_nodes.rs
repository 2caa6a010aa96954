//! Tests from where a node gets an image, on the engine in memory with tokio's paused clock.

use std::{sync::Arc, time::Duration};

use async_trait::async_trait;
use jaco_model::model::{Observation, PullPolicy, ReplicaState, Span};
use jaco_runtime::{
    AgentOptions, RuntimeAgent, RuntimeError,
    container::{ImageRef, ImageSource},
    testing::{FakeRuntime, Op, sample},
};
use tokio::{
    sync::{mpsc, watch},
    time::timeout,
};

/// The other nodes of a cluster. They have the image `app:1`, or do not answer.
struct OtherNodes {
    engine: FakeRuntime,
    have_image: Option<bool>,
}

#[async_trait]
impl ImageSource for OtherNodes {
    async fn fetch(&self, image: &ImageRef) -> Result<bool, RuntimeError> {
        let message = "b does not answer".to_owned();
        let unknown = RuntimeError::PullFailed { image: image.name.clone(), message };
        let have_image = self.have_image.ok_or(unknown)?;
        if have_image {
            self.engine.add_image(&image.name);
        }
        Ok(have_image)
    }
}

/// Starts a replica with this policy. Returns its state when it runs or has no image, and the number of pulls.
async fn run(policy: PullPolicy, have_image: Option<bool>, registry: bool) -> (Observation, usize) {
    let engine = FakeRuntime::new();
    if !registry {
        engine.no_such_image("app:1");
    }
    let mut spec = sample::spec("app:1");
    spec.pull_policy = policy;
    let replica = sample::replica_of("shop.web.1", 1, spec);
    let (_state, assigned) = watch::channel(Some(Arc::new(sample::assignment([replica]))));
    let (sender, mut reports) = mpsc::channel(16);
    let options = AgentOptions::new(Arc::new(engine.clone()), assigned, sender);
    let nodes = Arc::new(OtherNodes { engine: engine.clone(), have_image });
    let _agent = RuntimeAgent::start_on_node(options, None, None, nodes);
    let settled = async {
        loop {
            let report = reports.recv().await.unwrap();
            let mut seen = report.replicas.into_iter().filter_map(|replica| replica.observation);
            let is_settled =
                |o: &Observation| o.state == ReplicaState::Running || o.pull_failures == 3;
            if let Some(observation) = seen.find(is_settled) {
                return observation;
            }
        }
    };
    let observation = timeout(Duration::from_secs(60), settled).await.unwrap();
    (observation, engine.count(Op::Pull))
}

#[tokio::test(start_paused = true)]
async fn other_nodes_are_asked_before_the_registry_unless_the_policy_is_to_pull() {
    let daily = PullPolicy::Refresh(Span::secs(86_400));
    let have = Some(true);
    let lack = Some(false);
    let silent = None;
    for (policy, nodes, registry, runs, pulls) in [
        (PullPolicy::Missing, have, true, true, 0),
        (PullPolicy::Missing, lack, true, true, 1),
        (PullPolicy::Missing, silent, true, true, 1),
        (PullPolicy::Missing, lack, false, false, 1),
        (PullPolicy::Never, have, true, true, 0),
        (PullPolicy::Never, lack, true, false, 0),
        (PullPolicy::Never, silent, true, false, 0),
        (daily, have, true, true, 1),
        (daily, have, false, true, 1),
        (PullPolicy::Always, have, true, true, 1),
        (PullPolicy::Always, have, false, false, 1),
    ] {
        let (seen, pulled) = run(policy, nodes, registry).await;
        let case = format!("{policy:?}, nodes: {nodes:?}, registry: {registry}: {seen:?}");
        assert_eq!(seen.state == ReplicaState::Running, runs, "{case}");
        assert_eq!(pulled, pulls, "{case}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_missing_image_has_a_reason_and_is_not_given_up_at_once_while_a_node_is_silent() {
    let unknown = "manifest for app:1 not found: manifest unknown";
    for (policy, nodes, expected, pulls) in [
        (
            PullPolicy::Never,
            Some(false),
            "no node has it, and it is not pulled from a registry; \
             `jaco up --build` builds and sends it",
            0,
        ),
        (PullPolicy::Never, None, "b does not answer", 0),
        (PullPolicy::Missing, Some(false), unknown, 1),
        (PullPolicy::Missing, None, &format!("{unknown}; other nodes: b does not answer"), 3),
    ] {
        let (seen, pulled) = run(policy, nodes, false).await;
        assert_eq!(seen.reason.unwrap().message, format!("cannot fetch image app:1: {expected}"));
        assert_eq!(pulled, pulls);
    }
}
