//! Tests that output for people fits their terminal and says what has happened.

use jaco_cli::output::Width;
use jaco_client::{
    Manifest,
    testing::{FakeCluster, pb},
};
use jaco_model::model::{
    DeploymentState, Health, ReplicaEvent, ReplicaState, ReplicaStatus, RolloutPhase, RolloutStatus,
};

use super::{NOW, ago, jaco, jaco_with, laptop::Laptop, members::node_b, replica, shop};

/// Stores a revision of `shop` for each list of services, oldest first.
pub(super) fn record_revisions(fake: &FakeCluster, revisions: &[&str]) {
    for (number, services) in (1..).zip(revisions) {
        let manifest = Manifest::from_text("deployment: shop", format!("services: {{{services}}}"));
        let document = manifest.check(&Default::default()).unwrap().document;
        let summary = pb::RevisionSummary {
            number,
            origin: "apply".into(),
            actor: Some(pb::Actor { identity: "ann".into(), ..Default::default() }),
            at: ago(180).0,
            in_force: number == revisions.len() as u64,
            ..Default::default()
        };
        fake.edit(|t| {
            let json = serde_json::to_string(&document).unwrap();
            t.revision_documents.insert((document.deployment.clone(), number), json);
            t.history.entry(document.deployment).or_default().insert(0, summary);
        });
    }
}

async fn on_terminal(fake: &FakeCluster, args: &[&str], width: u16) -> String {
    jaco_with(fake, args, |out| out.terminal = Some(Width::Columns(width))).await
}

#[tokio::test]
async fn tables_fit_without_breaking_words() {
    let fake = shop();
    fake.edit(|t| t.nodes = vec![node_b()]);
    for args in [["node", "list"], ["status", "shop"]] {
        let piped = jaco(&fake, &args).await;
        for width in [60, 80, 100] {
            let text = on_terminal(&fake, &args, width).await;
            assert!(text.lines().all(|line| line.chars().count() <= width.into()), "{text}");
            let is_whole = |word| piped.split_whitespace().any(|whole| whole == word);
            assert!(text.split_whitespace().all(is_whole) && text.contains("REASON"), "{text}");
        }
        assert_eq!(on_terminal(&fake, &[args[0], args[1], "-o", "wide"], 60).await, piped);
    }
}

#[tokio::test]
async fn history_says_what_changed_without_secrets() {
    let fake = shop();
    record_revisions(
        &fake,
        &[
            "web: {image: 'web:1', environment: {KEY: old-secret}}",
            "web: {image: 'web:1', environment: {KEY: new-secret}, pre_stop: [{command: sync}]}",
            "web: {image: 'web:2', environment: {KEY: new-secret}, pre_stop: [{command: sync}], scale: 2}, db: {image: db}",
        ],
    );
    let expected = "\
REVISION     CAUSE  BY   CREATED  CHANGES
3 (current)  apply  ann  3m ago   db added
                                  web: image web:2, replicas 1→2
2            apply  ann  3m ago   web: environment.KEY, pre_stop
1            apply  ann  3m ago   created
";
    assert_eq!(on_terminal(&fake, &["history", "shop"], 100).await, expected);
    assert!(
        jaco(&fake, &["history", "shop"]).await.starts_with("REVISION  IN FORCE  CAUSE  BY   AT")
    );
}

#[tokio::test]
async fn a_wait_names_the_rollout_and_claims_no_change() {
    let laptop = Laptop::new();
    let mut deployment = shop().read(|t| t.deployments.values().last().cloned()).unwrap();
    for (phase, expected) in [
        (RolloutPhase::Failed, "the rollout of shop failed"),
        (RolloutPhase::Rolling, "the rollout of shop did not complete within"),
    ] {
        let limit = if phase == RolloutPhase::Failed { "30s" } else { "50ms" };
        deployment.rollout.as_mut().unwrap().phase = phase;
        laptop.fake.insert(deployment.clone());
        let text = laptop
            .check(&format!("jaco wait shop --for rollout --timeout {limit}"), 1, expected)
            .await;
        assert!(!text.contains("was applied"), "{text}");
    }
    let args = ["wait", "blog", "--for", "rollout"];
    assert_eq!(on_terminal(&shop(), &args, 100).await, "blog: rollout completed\n");
    assert_eq!(jaco(&shop(), &args).await, "blog: rollout\n");
}

#[tokio::test]
async fn outdated_health_and_exit_codes_are_not_shown() {
    let laptop = Laptop::new();
    let lost = ReplicaStatus {
        health: Health::Healthy,
        ..replica("shop.db.1", "node-b", ReplicaState::Lost)
    };
    laptop.fake.insert_replica(lost.clone());
    let event = ReplicaEvent {
        sequence: 1,
        at: NOW,
        replica: lost.id,
        node: lost.node,
        generation: 1,
        state: ReplicaState::Stopping,
        reason: None,
        exit_code: Some(137),
    };
    laptop.fake.edit(|t| t.events = vec![event]);
    assert!(!laptop.check("jaco get replicas", 0, "LOST").await.contains("HEALTHY"));
    assert!(!laptop.check("jaco events", 0, "STOPPING").await.contains("137"));
}

#[tokio::test]
async fn a_rollback_names_the_revision_that_failed() {
    let laptop = Laptop::new();
    let mut deployment = shop().read(|t| t.deployments.values().last().cloned()).unwrap();
    let phase = RolloutPhase::Failed;
    let reason = Some("exited".to_owned());
    deployment.rollout = Some(RolloutStatus { from: 9, to: 10, phase, reason });
    deployment.state = DeploymentState::Active;
    deployment.reason = Some("revision 9 failed, and 8 was restored: exited".to_owned());
    laptop.fake.insert(deployment);
    laptop.check("jaco ls", 0, "9 ROLLED_BACK").await;
}
