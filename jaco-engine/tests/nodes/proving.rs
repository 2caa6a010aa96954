//! Tests the doctor of a member.

use jaco_model::model::{Check, FindingOutcome};
use jaco_net::testing::FakeFirewall;

use super::*;

#[tokio::test]
async fn what_the_agents_keep_is_what_the_doctor_looks_for() {
    let dir = tempfile::tempdir().unwrap();
    let runtime = Arc::new(FakeRuntime::new());
    let firewall = Arc::new(FakeFirewall::default());
    let node = Node::builder(config(dir.path()))
        .runtime(runtime)
        .firewall(firewall.clone())
        .start()
        .await
        .unwrap();
    node.init(&"admin".parse().unwrap()).await.unwrap();
    let rules = async |repair| {
        let reports = node.client().diagnose(None, repair).await.unwrap();
        let [report] = reports.as_slice() else { panic!("{reports:#?}") };
        let found = report.findings.iter().find(|f| f.check == Check::Rules);
        found.map(|finding| finding.outcome.clone())
    };
    eventually(&node.client(), "the rules are proved", |_| async {
        rules(false).await.filter(|outcome| *outcome == FindingOutcome::Ok)
    })
    .await;
    // Rules that cannot be loaded again are a failure; others are repaired.
    firewall.refuse(true);
    firewall.tamper(|loaded| *loaded = None);
    let outcome = rules(false).await;
    assert!(matches!(outcome, Some(FindingOutcome::Failed { .. })), "{outcome:?}");
    firewall.refuse(false);
    let outcome = rules(true).await;
    assert!(
        matches!(outcome, Some(FindingOutcome::Repaired { .. } | FindingOutcome::Ok)),
        "{outcome:?}"
    );
    node.shutdown().await.unwrap();
}
