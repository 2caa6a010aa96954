//! Tests large bodies: all bytes must arrive, and the daemon must not store them.

use http_body_util::{BodyExt as _, StreamBody};
use hyper::{Method, StatusCode, body::Frame};
use jaco_e2e::{Outcome, TransferDigest, pattern};

use super::client::HttpTarget;

/// Sends `bytes` bytes and checks that the peer has received them.
pub(super) async fn up(target: &HttpTarget, bytes: u64) -> Outcome {
    let pieces = tokio_stream::iter(pattern(bytes).map(|piece| Ok(Frame::data(piece))));
    let body = StreamBody::new(pieces).boxed_unsync();
    let request = target.request(Method::POST, "/upload").body(body)?;
    let answer = target.connect().await?.send(request).await?;
    assert_eq!(answer.status(), StatusCode::OK, "{target}");
    let answer = answer.collect().await?.to_bytes();
    let expected = format!(" {}", TransferDigest::of_pattern(bytes));
    assert!(answer.ends_with(expected.as_bytes()), "{target}: {answer:?}, expected{expected}");
    Ok(())
}

/// Fetches `bytes` bytes and compares them with the pattern.
pub(super) async fn down(target: &HttpTarget, bytes: u64) -> Outcome {
    let answer = target.get(&format!("/download?bytes={bytes}")).await?;
    assert_eq!(answer.status(), StatusCode::OK, "{target}");
    let mut body = answer.into_body();
    let mut counters = TransferDigest::default();
    while let Some(frame) = body.frame().await {
        if let Ok(data) = frame?.into_data() {
            counters.add(&data);
        }
    }
    assert_eq!(counters.to_string(), TransferDigest::of_pattern(bytes).to_string(), "{target}");
    Ok(())
}

/// Tests both directions.
pub(super) async fn both(target: &HttpTarget, bytes: u64) -> Outcome {
    up(target, bytes).await?;
    down(target, bytes).await
}
