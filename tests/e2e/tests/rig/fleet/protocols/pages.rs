//! Tests requests and responses apart from large bodies.

use std::time::{Duration, Instant};

use bytes::Bytes;
use http_body_util::{BodyExt as _, StreamBody};
use hyper::{HeaderMap, Method, StatusCode, body::Frame, header, http::HeaderValue};
use jaco_e2e::Outcome;

use super::client::{HttpTarget, empty};

/// Requests a page with GET, HEAD and `If-None-Match` over one connection.
pub(super) async fn pages(target: &HttpTarget) -> Outcome {
    let mut sender = target.connect().await?;
    let page = sender.send(target.request(Method::GET, "/page").body(empty())?).await?;
    assert_eq!(page.status(), StatusCode::OK, "{target}");
    let tag = page.headers()[header::ETAG].clone();
    let text = page.collect().await?.to_bytes();
    assert_eq!(text, "a page that does not change", "{target}");

    let head = sender.send(target.request(Method::HEAD, "/page").body(empty())?).await?;
    assert_eq!(head.status(), StatusCode::OK, "{target}");
    let length = text.len().to_string();
    assert_eq!(head.headers()[header::CONTENT_LENGTH], length.as_str(), "{target}");
    assert_eq!(head.headers()[header::ETAG], tag, "{target}");
    assert!(head.collect().await?.to_bytes().is_empty(), "{target}");

    let known = target.request(Method::GET, "/page").header(header::IF_NONE_MATCH, &tag);
    let known = sender.send(known.body(empty())?).await?;
    assert_eq!(known.status(), StatusCode::NOT_MODIFIED, "{target}");
    assert_eq!(known.headers()[header::ETAG], tag, "{target}");
    assert!(known.collect().await?.to_bytes().is_empty(), "{target}");
    Ok(())
}

/// Checks that events arrive when they are sent: five in 0.8 s.
pub(super) async fn events(target: &HttpTarget) -> Outcome {
    let mut body = target.get("/events").await?.into_body();
    let mut text = String::new();
    let mut first = None;
    while let Some(frame) = body.frame().await {
        let Ok(data) = frame?.into_data() else { continue };
        text.push_str(std::str::from_utf8(&data)?);
        if first.is_none() {
            first = Some(Instant::now());
            assert!(text.starts_with("data: 1 ") && !text.contains("data: 5 "), "{target}: {text}");
        }
    }
    let numbers = text.lines().filter_map(|line| line.strip_prefix("data: ")?.split(' ').next());
    assert_eq!(numbers.collect::<Vec<_>>(), ["1", "2", "3", "4", "5"], "{target}: {text}");
    let span = first.ok_or("no event")?.elapsed();
    assert!(span > Duration::from_millis(500), "{target}: all in {span:?}");
    Ok(())
}

/// Checks that the trailers of the request reach the peer, and those of the response the client.
pub(super) async fn trailers(target: &HttpTarget) -> Outcome {
    let asks = HeaderMap::from_iter([("x-ask".parse()?, HeaderValue::from_static("me"))]);
    let frames = [Frame::data(Bytes::from_static(b"a body")), Frame::trailers(asks)];
    let body = StreamBody::new(tokio_stream::iter(frames.map(Ok))).boxed_unsync();
    let request = target.request(Method::POST, "/trailers");
    let request = request.header(header::TE, "trailers").header(header::TRAILER, "x-ask");
    let answer = target.connect().await?.send(request.body(body)?).await?;
    assert_eq!(answer.status(), StatusCode::OK, "{target}");
    let answer = answer.collect().await?;
    let trailers = answer.trailers().cloned().unwrap_or_default();
    let text = answer.to_bytes();
    assert!(text.starts_with(b"x-ask: me\n"), "{target}: the peer saw {text:?}");
    assert_eq!(trailers.get("x-asked").map(HeaderValue::as_bytes), Some(&b"me"[..]), "{target}");
    assert!(trailers.contains_key("x-host"), "{target}: {trailers:?}");
    Ok(())
}
