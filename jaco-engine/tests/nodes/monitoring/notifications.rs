//! Sends to each kind of target, and compares the request with the format that its service documents.

use axum::{Router, extract::Request, http::StatusCode};
use base64::prelude::*;
use jaco_model::model::{NotificationChannel, NotificationKind as Kind};
use jaco_test_machine::reserve_address;
use serde_json::{Value, json};

use super::*;

const KEY: [u8; 24] = [7; 24];
const DASHBOARD: &str = "https://ops.example:7443";

fn check_format(kind: Kind, head: &http::request::Parts, body: &str) {
    let header = |name| head.headers[name].to_str().unwrap();
    let json = body.parse::<Value>().unwrap_or_default();
    let path = match kind {
        Kind::Telegram => "/hidden/sendMessage",
        Kind::Gotify => "/hidden/message",
        _ => "/hidden",
    };
    assert!(
        kind == Kind::Heartbeat || body.contains("production") && body.contains(DASHBOARD),
        "{body}"
    );
    assert_eq!(
        (head.uri.path(), head.method == "GET", header("authorization")),
        (path, kind == Kind::Heartbeat, "Basic bWU6cHc=")
    );
    assert!(json.is_null() || header("content-type") == "application/json");
    match kind {
        Kind::Webhook => {
            use aws_lc_rs::hmac;
            let signed = format!("{}.{}.{body}", header("webhook-id"), header("webhook-timestamp"));
            let signature = header("webhook-signature").strip_prefix("v1,").unwrap();
            hmac::verify(
                &hmac::Key::new(hmac::HMAC_SHA256, &KEY),
                signed.as_bytes(),
                &BASE64_STANDARD.decode(signature).unwrap(),
            )
            .unwrap();
            assert_eq!(
                json["timestamp"].as_str().unwrap().parse::<Timestamp>().unwrap().0 / 1000,
                header("webhook-timestamp").parse::<u64>().unwrap()
            );
            assert!(json["type"] == "problem.opened" && json["data"]["title"] == "Test message");
        }
        Kind::Slack => {
            assert_eq!(
                json["blocks"][0],
                json!({"type": "header", "text": {"type": "plain_text", "text": json["text"], "emoji": false}})
            );
            assert!(
                json["text"] == "Test message"
                    && json["blocks"][1]["type"] == "section"
                    && json["blocks"][1]["text"]["type"] == "plain_text"
            );
        }
        Kind::Discord => assert!(
            json["embeds"][0]["title"] == "Test message"
                && json["embeds"][0]["color"].is_u64()
                && json["allowed_mentions"] == json!({"parse": []})
        ),
        Kind::Ntfy => assert!(
            head.uri
                .query()
                .unwrap()
                .starts_with("title=Test+message&tags=warning&priority=default&click=")
                && body.starts_with("Cause: ")
        ),
        Kind::Telegram => {
            assert!(json["chat_id"] == "-100" && json["parse_mode"].is_null());
            assert!(json["text"].as_str().unwrap().starts_with("Test message\nCause: "));
        }
        Kind::Gotify => {
            assert_eq!(head.uri.query(), Some("token=hidden"));
            assert!(json["title"] == "Test message" && json["priority"] == 5);
        }
        _ => assert_eq!(body, ""),
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_target_gets_its_format_and_keeps_its_url_secret() {
    let hosts = cluster(&["a"]).await;
    let listener = tokio::net::TcpListener::bind(reserve_address()).await.unwrap();
    let client = hosts[0].client();
    let url = format!("http://me:pw@{}/hidden", listener.local_addr().unwrap());
    let (sender, mut requests) = tokio::sync::mpsc::unbounded_channel();
    let record = async move |request: Request| {
        let (head, body) = request.into_parts();
        let status =
            if head.uri.path().ends_with("/old") { StatusCode::FOUND } else { StatusCode::OK };
        sender.send((head, axum::body::to_bytes(body, 4096).await.unwrap())).unwrap();
        (status, [("location", "/hidden")], "hidden")
    };
    tokio::spawn(axum::serve(listener, Router::new().fallback(record)).into_future());
    client.set_setting("cluster_name", "production").await.unwrap();
    client.set_setting("dashboard_url", DASHBOARD).await.unwrap();
    let chats = [Kind::Slack, Kind::Discord, Kind::Ntfy, Kind::Telegram, Kind::Gotify];
    for kind in chats.into_iter().chain([Kind::Webhook, Kind::Heartbeat]) {
        let query = if kind == Kind::Gotify { "?token=hidden" } else { "" };
        let mut channel = NotificationChannel::new(kind, format!("{url}{query}\r\n"));
        channel.recipients.extend((kind == Kind::Telegram).then(|| "-100".to_owned()));
        channel.secret = format!("whsec_{}", BASE64_STANDARD.encode(KEY));
        client.add_notification_target(kind.as_str(), channel).await.unwrap();
        if kind != Kind::Heartbeat {
            client.test_notification_target(kind.as_str()).await.unwrap();
        }
        let (head, body) =
            tokio::time::timeout(TEST_TIMEOUT, requests.recv()).await.unwrap().unwrap();
        check_format(kind, &head, str::from_utf8(&body).unwrap());
    }

    client
        .add_notification_target("moved", NotificationChannel::new(Kind::Heartbeat, url + "/old"))
        .await
        .unwrap();
    let problems = wait_for_problems(&client, |all| {
        all.iter().any(|problem| problem.kind == ProblemKind::Notification)
    })
    .await;
    let state =
        jaco_state::state::snapshot::write(&hosts[0].node.membership().unwrap().state.newest());
    let shown = format!(
        "{problems:?} {:?} {:?} {}",
        client.test_notification_target("moved").await.unwrap_err(),
        client.notification_targets().await,
        String::from_utf8_lossy(&state)
    );
    assert!(
        shown.contains("302 Found") && !shown.contains("hidden") && !shown.contains("whsec"),
        "{shown}"
    );
    client.remove_notification_target("moved").await.unwrap();
    assert_eq!(client.problems().await.unwrap(), []);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn wrong_targets_and_limited_administrators_are_refused() {
    let hosts = cluster(&["a"]).await;
    let client = hosts[0].client();
    let limited = connect_blogger(&hosts[0], Role::Admin).await;
    for (kind, url) in [
        (Kind::Slack, "hooks"),
        (Kind::Ntfy, "file:///topic"),
        (Kind::Webhook, "http://127.0.0.1:9"),
        (Kind::Telegram, "http://127.0.0.1:9/bot1:a"),
        (Kind::Email, "smtp://127.0.0.1:9"),
    ] {
        assert_eq!(
            code(client.add_notification_target("ops", NotificationChannel::new(kind, url)).await),
            ErrorCode::ValidationFailed
        );
    }
    for result in [
        client.remove_notification_target("ops").await,
        client.test_notification_target("ops").await,
    ] {
        let error = result.unwrap_err();
        assert_eq!(error.code(), Some(ErrorCode::ValidationFailed));
        assert_eq!(error.subcode(), Some(jaco_client::ErrorSubcode::NotificationTargetNotFound));
    }
    let results = [
        limited.add_notification_target("ops", Default::default()).await,
        limited.notification_targets().await.map(drop),
        limited.test_notification_target("ops").await,
        limited.remove_notification_target("ops").await,
    ];
    assert_eq!(results.map(code), [ErrorCode::PermissionDenied; 4]);
}

#[tokio::test]
async fn heartbeats_are_less_than_a_minute_apart() {
    let hosts = cluster(&["a"]).await;
    let listener = tokio::net::TcpListener::bind(reserve_address()).await.unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    let (sender, mut arrivals) = tokio::sync::mpsc::unbounded_channel();
    let record = async move || sender.send(tokio::time::Instant::now()).unwrap();
    tokio::spawn(axum::serve(listener, Router::new().fallback(record)).into_future());

    let client = hosts[0].client();
    let channel = NotificationChannel::new(Kind::Heartbeat, url);
    client.add_notification_target("uptime", channel).await.unwrap();
    let first = arrivals.recv().await.unwrap();

    tokio::time::pause();
    tokio::time::sleep(Duration::from_secs(28)).await;
    tokio::time::resume();

    let period = arrivals.recv().await.unwrap() - first;
    assert!((29..60).contains(&period.as_secs()), "{period:?}");
}
