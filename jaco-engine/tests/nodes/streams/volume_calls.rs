//! Tests who may make the calls about the data of volumes.

use jaco_model::{error::ErrorCode, pb};
use prost_reflect::DescriptorPool;
use tonic::{Status, body::Body};
use tower::ServiceExt as _;

use super::*;

/// Calls a method of the relay service with one empty message, and returns its immediate error.
async fn call_relay(channel: &Channel, method: &str) -> Option<ErrorCode> {
    let empty_message = axum::body::Body::from(vec![0; 5]);
    let request = http::Request::post(format!("/jaco.v1.Relay/{method}"))
        .header("content-type", "application/grpc")
        .body(Body::new(empty_message))
        .unwrap();

    let response = channel.clone().oneshot(request).await.unwrap();
    Status::from_header_map(response.headers()).map(|status| ApiError::from(status).code)
}

#[tokio::test]
async fn every_method_of_the_relay_refuses_callers_that_are_not_members() {
    let mut pair = TwoNodes::new().await;
    let own = cluster(&pair.world);
    let other = "0f0e0d0c-0b0a-4009-8807-060504030201".parse().unwrap();
    let pool = DescriptorPool::decode(pb::DESCRIPTORS).unwrap();
    let relay = pool.get_service_by_name("jaco.v1.Relay").unwrap();

    let mut connect = |caller| {
        let (dial, incoming) = mpsc::channel(1);
        pair.serve_remote(incoming, caller);
        rpc::client(dial)
    };
    let unknown = member(own, "non-member", 3);
    let former = member(own, "node-a", 7);
    let foreign = member(other, "node-a", 1);
    for caller in [unknown, former, foreign] {
        let channel = connect(caller);
        for method in relay.methods() {
            let error = call_relay(&channel, method.name()).await;
            assert_eq!(error, Some(ErrorCode::PermissionDenied), "{}", method.name());
        }
    }

    // A member gets past the check, to a node that has no volumes in this test.
    let channel = connect(member(own, "node-a", 1));
    assert_eq!(call_relay(&channel, "TestBackupTargets").await, Some(ErrorCode::NodeUnreachable));
}
