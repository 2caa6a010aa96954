use jaco_model::{
    error::ErrorCode,
    model::{Check, DoctorReport, FindingOutcome},
};

use super::{super::code, *};

fn failed(report: &DoctorReport) -> Vec<Check> {
    let failed = report.findings.iter().filter(|finding| finding.is_failed());
    failed.map(|finding| finding.check).collect()
}

#[tokio::test]
async fn every_node_looks_at_itself() {
    let pair = TwoNodes::new().await;
    pair.engines["node-b"].disconnect();
    let reports = with_timeout("the reports", pair.client.diagnose(None, true)).await.unwrap();
    let [a, b] = reports.as_slice() else { panic!("{reports:#?}") };
    assert_eq!((a.node.as_str(), failed(a)), ("node-a", vec![]));
    assert_eq!((b.node.as_str(), failed(b)), ("node-b", vec![Check::Engine]));
    assert!(a.findings.iter().any(|f| f.check == Check::Node && f.outcome == FindingOutcome::Ok));
    // Both nodes have no firewall and no mesh, and report this.
    for check in [Check::Rules, Check::Mesh] {
        let found = a.findings.iter().find(|finding| finding.check == check).unwrap();
        assert!(matches!(found.outcome, FindingOutcome::Skipped { .. }), "{found:?}");
    }
}

#[tokio::test]
async fn one_node_is_asked_for_by_its_name() {
    let pair = TwoNodes::new().await;
    let node = name("node-b");
    let diagnosis = pair.client.diagnose(Some(&node), false);
    let reports = with_timeout("the report", diagnosis).await.unwrap();
    let [b] = reports.as_slice() else { panic!("{reports:#?}") };
    assert_eq!((b.node.as_str(), failed(b)), ("node-b", vec![]));
    let nobody = pair.client.diagnose(Some(&name("node-x")), false).await;
    assert_eq!(code(nobody), ErrorCode::UnknownNode);
}

#[tokio::test]
async fn a_node_that_does_not_answer_is_a_failed_finding() {
    let mut pair = TwoNodes::new().await;
    pair.disconnect_remote();
    let reports = with_timeout("the reports", pair.client.diagnose(None, false)).await.unwrap();
    let [a, b] = reports.as_slice() else { panic!("{reports:#?}") };
    assert_eq!(failed(a), []);
    let [finding] = b.findings.as_slice() else { panic!("{b:#?}") };
    let FindingOutcome::Failed { cause, fix } = &finding.outcome else { panic!("{finding:?}") };
    assert_eq!(finding.check, Check::Node);
    assert!(cause.contains("node_unreachable") && fix.contains("jacod"), "{finding:?}");
}

#[tokio::test]
async fn a_node_of_the_former_cluster_is_not_called() {
    let mut pair = TwoNodes::new().await;
    pair.world.restore_on("node-c");
    pair.publisher.publish(Arc::clone(pair.world.state()));
    let node = name("node-b");
    let diagnosis = pair.client.diagnose(Some(&node), false);
    let reports = with_timeout("the report", diagnosis).await.unwrap();
    let [b] = reports.as_slice() else { panic!("{reports:#?}") };
    let [finding] = b.findings.as_slice() else { panic!("{b:#?}") };
    let FindingOutcome::Failed { cause, fix } = &finding.outcome else { panic!("{finding:?}") };
    assert!(cause.contains("has not joined") && fix.contains("jaco node join"), "{finding:?}");
}
