//! Tests the creation of a cluster that is interrupted after each of its steps.

use jaco_engine::node::testing::{InitStep, interrupt_init};
use jaco_model::model::Identity;
use jaco_raft::pki;

use super::*;

/// Runs the creation up to a step and stops there like a crash: nothing more is written.
async fn interrupt_after(dir: &Path, last: InitStep) {
    let runtime = Arc::new(FakeRuntime::new());
    interrupt_init(Node::builder(config(dir)).runtime(runtime), last).await;
}

#[tokio::test]
async fn a_creation_cut_short_anywhere_is_done_or_can_be_done_again() {
    for last in [
        InitStep::Assembled,
        InitStep::LogStarted,
        InitStep::CertificatesWritten,
        InitStep::Committed,
        InitStep::MembershipSaved,
    ] {
        let dir = tempfile::tempdir().unwrap();
        interrupt_after(dir.path(), last).await;
        let runtime = Arc::new(FakeRuntime::new());
        let node = start(dir.path(), &runtime).await;
        let exists = last >= InitStep::Committed;
        assert_eq!(node.status().await.unwrap().initialized, exists, "{last:?}");
        if exists {
            let again = node.init(&Identity::new("admin").unwrap()).await;
            assert_eq!(code(again), ErrorCode::ClusterAlreadyInitialized, "{last:?}");
        } else {
            node.init(&Identity::new("admin").unwrap()).await.unwrap();
        }
        let before = node.status().await.unwrap();
        node.shutdown().await.unwrap();
        let node = start(dir.path(), &runtime).await;
        assert_eq!(node.status().await.unwrap().cluster_id, before.cluster_id, "{last:?}");
        node.client().set_setting("revision_retention", "4").await.unwrap();
        node.shutdown().await.unwrap();
    }
}

/// The certificates of a failed attempt must not be used for the cluster.
#[tokio::test]
async fn certificates_of_another_attempt_are_replaced() {
    let dir = tempfile::tempdir().unwrap();
    interrupt_after(dir.path(), InitStep::Committed).await;
    let other = tempfile::tempdir().unwrap();
    interrupt_after(other.path(), InitStep::CertificatesWritten).await;
    for file in ["ca.crt", "node-a.crt", "node-a.key"] {
        let from = other.path().join("data/node").join(file);
        std::fs::copy(from, dir.path().join("data/node").join(file)).unwrap();
    }
    let node = start(dir.path(), &Arc::new(FakeRuntime::new())).await;
    let status = node.status().await.unwrap();
    let ca = std::fs::read_to_string(dir.path().join("data/node/ca.crt")).unwrap();
    assert_eq!(status.ca_fingerprint, Some(pki::fingerprint(&ca).unwrap()));
    node.shutdown().await.unwrap();
}

/// A renewal writes the key before the certificate.
#[tokio::test]
async fn a_key_without_its_certificate_does_not_prevent_the_start() {
    let dir = tempfile::tempdir().unwrap();
    interrupt_after(dir.path(), InitStep::MembershipSaved).await;
    let key = pki::SigningRequest::new().unwrap().key_pem;
    std::fs::write(dir.path().join("data/node/node-a.key"), key.as_bytes()).unwrap();
    let node = start(dir.path(), &Arc::new(FakeRuntime::new())).await;
    node.client().set_setting("revision_retention", "4").await.unwrap();
    node.shutdown().await.unwrap();
}
