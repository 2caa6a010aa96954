//! Handles of deployments, against the fake cluster.

use std::time::Duration;

use jaco_client::{Apply, Client, Error, ErrorCode, Goal, LogQuery, Wait, testing::FakeCluster};
use jaco_model::{
    error::ApiError,
    model::{DeploymentState, Health, ReplicaState, ReplicaStatus, Timestamp},
};

/// Applies the deployment `shop` with the service `web`.
async fn apply_shop(client: &Client) {
    let compose = "services: { web: { image: nginx, deploy: { replicas: 2 } } }".to_owned();
    let jaco = "deployment: shop".to_owned();
    client.apply(Apply { jaco, compose, ..Apply::default() }).await.unwrap();
}

fn replica(id: &str, state: ReplicaState) -> ReplicaStatus {
    ReplicaStatus {
        id: id.parse().unwrap(),
        node: "node-a".parse().unwrap(),
        state,
        health: Health::None,
        reason: None,
        generation: 1,
        revision: 1,
        image: "nginx".into(),
        container: None,
        restarts: 0,
        exit_code: None,
        oom_killed: false,
        started_at: None,
        since: Timestamp(0),
        log_tail: Vec::new(),
        tick: None,
    }
}

#[tokio::test]
async fn a_handle_changes_its_deployment_and_waits_for_each_change() {
    let fake = FakeCluster::default();
    let client = fake.client();
    apply_shop(&client).await;
    let shop = client.deployment_named("shop");
    assert_eq!(shop.status().await.unwrap().services[0].desired, 2);

    let scaled = shop.scale("web", 3).await.unwrap();
    assert_eq!(scaled.revision, 2);
    scaled.wait().await.unwrap();
    assert_eq!(shop.status().await.unwrap().services[0].running, 3);
    shop.restart_service("web").await.unwrap().wait().await.unwrap();
    let restored = shop.rollback().await.unwrap();
    assert_eq!((restored.restored, restored.revision), (2, 4));
    shop.stop().await.unwrap().wait().await.unwrap();
    shop.start().await.unwrap().wait().await.unwrap();
    let calls = fake.calls();
    for call in [r#"scale shop {"web": 3}"#, r#"restart shop ["web"]"#, "rollback shop 0"] {
        assert!(calls.iter().any(|made| made == call), "{call}: {calls:?}");
    }

    shop.delete().await.unwrap().wait().await.unwrap();
    let error = shop.status().await.unwrap_err();
    assert_eq!(error.code(), Some(ErrorCode::DeploymentNotFound));
}

#[tokio::test(start_paused = true)]
async fn a_deployment_has_its_new_size_when_the_other_replicas_are_gone() {
    let fake = FakeCluster::default();
    let client = fake.client();
    apply_shop(&client).await;
    fake.insert_replica(replica("shop.web.1", ReplicaState::Stopping));
    let scaled = client.deployment_named("shop").scale("web", 0).await.unwrap();
    let error = scaled.wait_at_most(Duration::from_secs(1)).await.unwrap_err();
    let Error::NotInTime { reasons, .. } = error else { panic!("{error:?}") };
    assert_eq!(reasons, ["shop.web.1 on node-a is being stopped"]);
    fake.edit(|t| t.replicas.clear());
    scaled.wait().await.unwrap();
}

#[tokio::test]
async fn only_services_of_the_deployment_are_scaled_or_restarted() {
    let client = FakeCluster::default().client();
    apply_shop(&client).await;
    let shop = client.deployment_named("shop");
    let scaled = shop.scale("api", 3).await.map(|_| ());
    let restarted = shop.restart_service("api").await.map(|_| ());
    for refused in [scaled, restarted] {
        let error = refused.unwrap_err();
        assert_eq!(error.code(), Some(ErrorCode::ServiceNotFound), "{error}");
    }
    assert_eq!(shop.status().await.unwrap().revision, 1);
}

#[tokio::test]
async fn an_invalid_name_is_an_error_of_the_call() {
    let fake = FakeCluster::default();
    let client = fake.client();
    apply_shop(&client).await;
    let before = fake.calls().len();
    let error = client.deployment_named("The Shop").scale("web", 3).await.unwrap_err();
    assert!(matches!(error, Error::Name(_)), "{error:?}");
    let error = client.deployment_named("shop").scale("the web", 3).await.unwrap_err();
    assert_eq!(error.code(), Some(ErrorCode::ValidationFailed));
    assert_eq!(fake.calls().len(), before);
}

#[tokio::test(start_paused = true)]
async fn a_failure_is_reported_soon_if_the_cluster_cannot_tell_the_last_output() {
    let fake = FakeCluster::default();
    let client = fake.client();
    apply_shop(&client).await;
    fake.edit(|t| {
        for service in t.deployments.values_mut().flat_map(|deployment| &mut deployment.services) {
            service.state = DeploymentState::Failed;
        }
    });
    for number in 1..=20 {
        fake.insert_replica(replica(&format!("shop.web.{number}"), ReplicaState::Failed));
    }
    let wait = Wait {
        deployment: "shop".parse().unwrap(),
        service: None,
        goal: Goal::Running,
        revision: Some(1),
        timeout: Duration::from_secs(5),
    };
    let begun = tokio::time::Instant::now();
    // The leader is lost as soon as the failure is seen.
    let waiting = client.wait_for(&wait, |_| {
        for _ in 0..500 {
            fake.refuse(ApiError::new(ErrorCode::NoLeader, "no leader"));
        }
    });
    let error = waiting.await.unwrap_err();
    assert!(matches!(error, Error::NotReached { .. }), "{error:?}");
    let took = begun.elapsed();
    assert!(took < Duration::from_secs(20), "{took:?}");
}

#[tokio::test]
async fn a_handle_refuses_a_query_for_the_logs_of_another_deployment() {
    let client = FakeCluster::default().client();
    apply_shop(&client).await;

    for query in [
        LogQuery { deployment: Some("blog".parse().unwrap()), ..LogQuery::default() },
        LogQuery { replica: Some("blog.web.1".parse().unwrap()), ..LogQuery::default() },
    ] {
        let error = client.deployment_named("shop").logs(query).await.err().unwrap();
        assert_eq!(error.code(), Some(ErrorCode::ValidationFailed));
    }
}
