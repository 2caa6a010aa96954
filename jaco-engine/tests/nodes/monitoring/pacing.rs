//! Tests how often the leader calls targets that refuse it, fail, or are slow.

use std::sync::atomic::{AtomicBool, Ordering};

use axum::{Router, http::StatusCode};
use jaco_model::model::{NotificationChannel, NotificationKind};
use tokio::{
    io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader},
    net::{TcpListener, TcpStream},
    sync::{mpsc, oneshot},
    time::{Instant, timeout},
};

use super::*;

async fn pass_seconds(seconds: u64) {
    tokio::time::pause();
    tokio::time::sleep(Duration::from_secs(seconds)).await;
    tokio::time::resume();
}

async fn receive<T>(receiver: &mut mpsc::UnboundedReceiver<T>) -> T {
    timeout(TEST_TIMEOUT, receiver.recv()).await.unwrap().unwrap()
}

/// A mail server that refuses logins until it is opened.
struct MailServer {
    channel: NotificationChannel,
    is_open: Arc<AtomicBool>,
    connections: mpsc::UnboundedReceiver<()>,
}

impl MailServer {
    async fn start() -> Self {
        let address = reserve_address();
        let listener = TcpListener::bind(address).await.unwrap();
        let is_open = Arc::new(AtomicBool::new(false));
        let (sender, connections) = mpsc::unbounded_channel();
        let accepts = Arc::clone(&is_open);
        tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                sender.send(()).unwrap();
                tokio::spawn(Self::converse(stream, accepts.load(Ordering::Relaxed)));
            }
        });

        let url = format!("smtp://me:secret@{address}");
        let mut channel = NotificationChannel::new(NotificationKind::Email, url);
        channel.sender = "ops@shop.example".to_owned();
        channel.recipients = vec![channel.sender.clone()];
        channel.filter.deploys = true;
        Self { channel, is_open, connections }
    }

    async fn converse(mut stream: TcpStream, is_open: bool) -> std::io::Result<()> {
        stream.write_all(b"220 test\r\n").await?;
        let mut lines = BufReader::new(stream).lines();
        while let Some(line) = lines.next_line().await? {
            let response = match line.split(' ').next().unwrap() {
                "EHLO" => "250-test\r\n250 AUTH PLAIN\r\n",
                "AUTH" if is_open => "235 ok\r\n",
                "AUTH" => "535 wrong password\r\n",
                "DATA" => "354 go on\r\n",
                "MAIL" | "RCPT" | "." | "QUIT" => "250 ok\r\n",
                _ => continue,
            };
            lines.get_mut().write_all(response.as_bytes()).await?;
        }
        Ok(())
    }

    async fn add_as_target(&self, client: &Client) {
        client.add_notification_target("mail", self.channel.clone()).await.unwrap();
    }

    /// Waits for an attempt, and until the cluster has recorded its refusal.
    async fn wait_for_refusal(&mut self, client: &Client) -> String {
        receive(&mut self.connections).await;
        eventually(client, "the refusal", |client| async move {
            client.notification_targets().await.ok()?.remove(0).error
        })
        .await
    }
}

#[tokio::test]
async fn a_refused_login_is_reported_and_repeated_only_after_an_hour() {
    let hosts = cluster(&["a"]).await;
    let client = hosts[0].client();
    let mut server = MailServer::start().await;
    server.add_as_target(&client).await;
    apply(&client, "shop", "{web: {image: app}}").await;

    let error = server.wait_for_refusal(&client).await;
    let refused_at = Instant::now();
    assert!(error.contains("wrong password; retrying hourly"), "{error}");
    wait_for_problems(&client, |all| {
        all.iter().any(|problem| problem.kind == ProblemKind::Notification)
    })
    .await;

    // A jump spares the test most ticks of raft in this hour.
    tokio::time::pause();
    tokio::time::advance(Duration::from_mins(58)).await;
    timeout(Duration::from_mins(4), server.connections.recv()).await.unwrap();
    assert!(refused_at.elapsed() > Duration::from_mins(59), "{:?}", refused_at.elapsed());
}

#[tokio::test]
async fn a_refused_login_is_repeated_after_a_change_or_a_test() {
    let hosts = cluster(&["a"]).await;
    let client = hosts[0].client();
    let mut server = MailServer::start().await;
    server.add_as_target(&client).await;
    apply(&client, "shop", "{web: {image: app}}").await;
    server.wait_for_refusal(&client).await;

    server.add_as_target(&client).await;
    server.wait_for_refusal(&client).await;

    server.is_open.store(true, Ordering::Relaxed);
    client.test_notification_target("mail").await.unwrap();
    eventually(&client, "the empty queue", |client| async move {
        let target = client.notification_targets().await.ok()?.remove(0);
        (target.pending == 0).then_some(())
    })
    .await;
}

/// The time of a heartbeat, and the way to respond to it.
type Heartbeats = mpsc::UnboundedReceiver<(Instant, oneshot::Sender<StatusCode>)>;

async fn receive_heartbeats(client: &Client) -> Heartbeats {
    let address = reserve_address();
    let listener = TcpListener::bind(address).await.unwrap();
    let (sender, heartbeats) = mpsc::unbounded_channel();
    let respond = async move || {
        let (responder, status) = oneshot::channel();
        sender.send((Instant::now(), responder)).unwrap();
        status.await.unwrap_or(StatusCode::OK)
    };
    tokio::spawn(axum::serve(listener, Router::new().fallback(respond)).into_future());

    let url = format!("http://{address}");
    let channel = NotificationChannel::new(NotificationKind::Heartbeat, url);
    client.add_notification_target("uptime", channel).await.unwrap();
    heartbeats
}

#[tokio::test]
async fn a_slow_response_does_not_lengthen_the_period_of_heartbeats() {
    let hosts = cluster(&["a"]).await;
    let mut heartbeats = receive_heartbeats(&hosts[0].client()).await;

    let (first, responder) = receive(&mut heartbeats).await;
    pass_seconds(12).await;
    responder.send(StatusCode::OK).unwrap();
    pass_seconds(16).await;

    let period = receive(&mut heartbeats).await.0 - first;
    assert!((20..40).contains(&period.as_secs()), "{period:?}");
}

#[tokio::test]
async fn failures_do_not_lengthen_the_period_of_heartbeats() {
    let hosts = cluster(&["a"]).await;
    let mut heartbeats = receive_heartbeats(&hosts[0].client()).await;

    tokio::time::pause();
    let mut previous = Instant::now();
    for _ in 0..20 {
        let (at, responder) = heartbeats.recv().await.unwrap();
        assert!(at - previous < Duration::from_secs(40), "{:?}", at - previous);
        previous = at;
        // A request that has timed out is a failure too.
        let _ = responder.send(StatusCode::BAD_GATEWAY);
    }
}
