//! Reads the audit log, problems and explanations, and manages a notification target.

use std::time::Duration;

use futures::TryStreamExt as _;
use jaco_client::{
    AuditFilter, Client, Manifest, UsageQuery,
    model::{
        AuditEvent, AuditKind, ClusterProblem, Notification, NotificationChannel, NotificationKind,
        ProblemKind,
    },
};
use tokio::{
    io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader},
    net::TcpListener,
    time::{interval, timeout},
};

use crate::{Outcome, shapes::is_about_access};

const POLL_INTERVAL: Duration = Duration::from_millis(100);
const PROBLEM_TIMEOUT: Duration = Duration::from_secs(60);

/// No node has this label.
const BLOCKED: &str = "
services:
  trainer:
    image: trainer:1
    deploy: {placement: {constraints: [node.labels.gpu == large]}}
";

pub(crate) async fn check(client: &Client) -> Outcome {
    check_audit_log(client).await?;
    check_notifications(client).await?;
    check_problems(client).await?;

    client.usage_history(&UsageQuery::new(Duration::from_secs(3600), 60)).await?;
    Ok(())
}

async fn read_audit_log(client: &Client, kind: AuditKind) -> Outcome<Vec<AuditEvent>> {
    let filter =
        AuditFilter { since: None, until: None, kinds: vec![kind], identity: None, follow: false };
    let events: Vec<AuditEvent> = client.audit(&filter).await?.try_collect().await?;
    assert!(events.iter().all(|event| event.kind == kind), "{events:#?}");
    Ok(events)
}

/// Finds transfers and downloads under the kinds that 0.1.2 has given them.
async fn check_audit_log(client: &Client) -> Outcome {
    let changes = read_audit_log(client, AuditKind::SettingsChanged).await?;
    for action in ["move", "backup", "restore", "import", "clone"] {
        let is_match =
            |AuditEvent { sequence: _, at: _, kind: _, actor: _, payload }: &AuditEvent| {
                payload.get("action").is_some_and(|found| found == action)
                    && payload.get("volume").is_some_and(|volume| volume == "shop/data")
            };
        assert!(changes.iter().any(is_match), "no {action} in {changes:#?}");
    }

    let downloads = read_audit_log(client, AuditKind::Exec).await?;
    assert!(downloads.first().is_some_and(|event| is_about_access(event.kind)), "no download");
    Ok(())
}

async fn check_notifications(client: &Client) -> Outcome {
    let listener = TcpListener::bind("127.0.0.1:0").await?;
    let url = format!("http://{}/alive", listener.local_addr()?);
    let server = tokio::spawn(respond_to_all(listener));

    let mut channel = NotificationChannel::new(NotificationKind::Ntfy, "");
    channel.kind = NotificationKind::Heartbeat;
    channel.url = url;
    client.add_notification_target("watchdog", channel).await?;
    client.test_notification_target("watchdog").await?;

    let targets = client.notification_targets().await?;
    assert_eq!(targets[0].name, "watchdog");
    assert_eq!(targets[0].kind, NotificationKind::Heartbeat);
    assert_eq!(targets[0].host, "127.0.0.1");

    client.remove_notification_target("watchdog").await?;
    server.abort();
    Ok(())
}

/// Accepts requests without a body.
async fn respond_to_all(listener: TcpListener) -> std::io::Result<()> {
    loop {
        let (mut connection, _) = listener.accept().await?;
        let mut lines = BufReader::new(&mut connection).lines();
        while lines.next_line().await?.is_some_and(|line| !line.is_empty()) {}
        connection.write_all(b"HTTP/1.1 204 No Content\r\nConnection: close\r\n\r\n").await?;
    }
}

async fn check_problems(client: &Client) -> Outcome {
    client.deploy(&Manifest::from_text("deployment: lab", BLOCKED)).await?;
    let problem =
        timeout(PROBLEM_TIMEOUT, wait_for_problem(client, "service/lab/trainer")).await??;
    assert_eq!(problem.kind, ProblemKind::ServiceBlocked);
    assert!(problem.deployments.iter().any(|deployment| deployment.as_str() == "lab"));

    let notification = Notification { at: problem.since, is_resolved: false, problem };
    assert!(notification.id().starts_with("msg_"));

    let explanations = client.explain("shop/db").await?;
    let subject: &String = &explanations[0].subject;
    assert_eq!(subject, "service shop/db");
    assert!(explanations[0].sections().any(|(heading, _)| heading == "Where"));
    Ok(())
}

async fn wait_for_problem(client: &Client, id: &str) -> Outcome<ClusterProblem> {
    let mut polls = interval(POLL_INTERVAL);
    loop {
        polls.tick().await;
        if let Some(problem) = client.problems().await?.into_iter().find(|p| p.id == id) {
            return Ok(problem);
        }
    }
}
