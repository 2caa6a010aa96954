use jaco_model::{error::ErrorCode, model::ReplicaState};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

use super::*;

/// Sends some bytes over a connection and reads them back.
async fn echo(pair: &TwoNodes, target: &ReplicaTarget) -> String {
    let forwarded = pair.client.forward(target, 8080).await.unwrap();
    let replica = forwarded.place.replica.to_string();
    let (local_end, remote_end) = tokio::io::duplex(1024);
    let carried = tokio::spawn(forwarded.carry(remote_end));
    let (mut from, mut to) = tokio::io::split(local_end);
    let sent = b"0123456789".repeat(20_000);
    let sending = async {
        to.write_all(&sent).await.unwrap();
        to.shutdown().await.unwrap();
    };
    let mut received = Vec::new();
    let exchange = async { tokio::join!(sending, from.read_to_end(&mut received)) };
    with_timeout("the echo", exchange).await.1.unwrap();
    assert!(received == sent, "{} of {} bytes", received.len(), sent.len());
    with_timeout("the end", carried).await.unwrap().unwrap();
    replica
}

#[tokio::test]
async fn a_port_is_reached_on_both_nodes_until_both_ends_have_closed() {
    let pair = TwoNodes::new().await;
    for replica in ["shop.web.1", "shop.web.2"] {
        pair.engine_of(replica).listen(&pair.container_of(replica), 8080);
        assert_eq!(echo(&pair, &target(replica)).await, replica);
        let refused = pair.client.forward(&target(replica), 8081).await.unwrap_err();
        assert_eq!(refused.code(), Some(ErrorCode::PortUnreachable), "{refused}");
    }
}

#[tokio::test]
async fn a_service_is_reached_as_long_as_one_replica_answers() {
    let mut pair = TwoNodes::new().await;
    for replica in ["shop.web.1", "shop.web.2"] {
        pair.engine_of(replica).listen(&pair.container_of(replica), 8080);
    }
    assert_eq!(echo(&pair, &web()).await, "shop.web.1");
    // The container has stopped, but the state does not show it yet.
    let container = pair.container_of("shop.web.1");
    pair.engine_of("shop.web.1").exit(&container, 1);
    assert_eq!(echo(&pair, &web()).await, "shop.web.2");
    pair.observe("shop.web.1", ReplicaState::Failed, None, 3);
    assert_eq!(echo(&pair, &web()).await, "shop.web.2");
    pair.disconnect_remote();
    let refused = pair.client.forward(&web(), 8080).await.unwrap_err();
    assert_eq!(refused.code(), Some(ErrorCode::NodeUnreachable), "{refused}");
}

#[tokio::test]
async fn a_connection_ends_with_its_container() {
    let pair = TwoNodes::new().await;
    for replica in ["shop.web.1", "shop.web.2"] {
        let engine = pair.engine_of(replica);
        let container = pair.container_of(replica);
        engine.listen(&container, 8080);
        let forwarded = pair.client.forward(&target(replica), 8080).await.unwrap();
        let (mut local_end, remote_end) = tokio::io::duplex(1024);
        let carried = tokio::spawn(forwarded.carry(remote_end));
        local_end.write_all(b"ping").await.unwrap();
        let mut answer = [0; 4];
        with_timeout("the answer", local_end.read_exact(&mut answer)).await.unwrap();
        engine.exit(&container, 1);
        let mut rest = Vec::new();
        with_timeout("the end", local_end.read_to_end(&mut rest)).await.unwrap();
        assert!(rest.is_empty());
        drop(local_end);
        let _ = with_timeout("the end of carrying", carried).await.unwrap();
    }
}
