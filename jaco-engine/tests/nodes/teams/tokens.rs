//! Tests that permissions end, and what a limited administrator cannot do.

use futures::{Stream, StreamExt as _};
use jaco_backup::RecoveryKey;
use jaco_client::{AuditQuery, LogQuery, ReplicaTarget, StatusQuery};
use jaco_model::model::{Availability, ExecCommand};

use super::*;

/// Reads a stream to its end, and returns the code of the error that ends it.
async fn read_to_error<T>(
    mut stream: impl Stream<Item = Result<T, Error>> + Unpin,
) -> Option<ErrorCode> {
    loop {
        if let Err(error) = stream.next().await? {
            return error.code();
        }
    }
}

/// Opens a shell and streams with a token, ends the token, and returns the errors with which they end.
async fn end_streams(
    teams: &Teams,
    request: &IssueToken,
    end: impl AsyncFnOnce(),
) -> [Option<ErrorCode>; 4] {
    let client = teams.connect(request).await;
    let shell = ExecCommand { command: vec!["sh".into()], stdin: true, ..ExecCommand::default() };
    let exec =
        client.exec(&ReplicaTarget::Replica("b-app.web.1".parse().unwrap()), &shell).await.unwrap();
    let query = LogQuery { deployment: Some(name("b-app")), follow: true, ..LogQuery::default() };
    let logs = client.logs(&query).await.unwrap();
    let audit = client.audit_log(&AuditQuery::default().with_follow(true)).await.unwrap();
    let watch = client.watch(&StatusQuery::default()).await.unwrap();
    end().await;
    let ends = async {
        tokio::join!(
            read_to_error(exec.output),
            read_to_error(Box::pin(logs)),
            read_to_error(audit),
            read_to_error(watch)
        )
    };
    tokio::time::timeout(Duration::from_secs(15), ends).await.expect("the streams end").into()
}

#[tokio::test]
async fn streams_end_with_their_token() {
    let teams = Teams::start().await;
    deploy(&teams.b, manifest("b-app", "", "")).await;
    let leaver = token("leaver", Role::Deployer, "b-*");
    let revoke = async || teams.root.revoke_token(&leaver.identity).await.unwrap();
    assert_eq!(end_streams(&teams, &leaver, revoke).await, [Some(ErrorCode::TokenRevoked); 4]);

    let rotated = IssueToken { rotate: true, ..leaver.clone() };
    let rotate = async || drop(teams.root.issue_token(&rotated).await.unwrap());
    assert_eq!(end_streams(&teams, &leaver, rotate).await, [Some(ErrorCode::TokenRevoked); 4]);

    let brief = IssueToken { ttl: Some(Duration::from_secs(5)), ..rotated };
    assert_eq!(end_streams(&teams, &brief, async || ()).await, [Some(ErrorCode::TokenExpired); 4]);
    teams.end().await;
}

#[tokio::test]
async fn a_token_that_rotates_itself_gets_its_successor() {
    let teams = Teams::start().await;
    let own = IssueToken { rotate: true, ..token("admin-b", Role::Admin, "b-*") };
    let issued = teams.connect(&own).await.issue_token(&own).await.unwrap();
    teams.cluster.with_token(&issued.token).await.nodes().await.unwrap();
    teams.end().await;
}

#[tokio::test]
async fn a_limited_administrator_reaches_neither_secrets_nor_hosts_nor_other_tokens() {
    let teams = Teams::start().await;
    let admin = teams.connect(&token("admin-b", Role::Admin, "b-*")).await;
    let recipient = RecoveryKey::generate().recipient().to_string();
    let mut results = Vec::new();
    for (key, value) in [
        ("recovery_key", recipient.as_str()),
        ("backup_target", "/tmp/backups"),
        ("backup_schedule", "* * * * *"),
        ("bind_allowlist", "/srv"),
        ("address_pools", "10.244.0.0/14:24,192.168.0.0/16:24"),
        ("shared_resources", "volume:pgdata"),
        ("protected_ports", ""),
        ("domain_owners", "shop.example=a-*"),
        ("node_replica_limit", "10000"),
    ] {
        results.push((key, admin.set_setting(key, value).await.err()));
    }
    let node = "node-a".parse().unwrap();
    let takeover = IssueToken { rotate: true, ..token("team-a", Role::Deployer, "b-x") };
    results.extend([
        ("join token", admin.issue_join_token(None).await.err()),
        ("revoke", admin.revoke_token(&"admin".parse().unwrap()).await.err()),
        ("rotate", admin.issue_token(&takeover).await.err()),
        ("drain", admin.set_availability(&node, Availability::Draining, true).await.err()),
        ("remove", admin.remove_node(&node, false).await.err()),
    ]);
    results.retain(|(_, error)| {
        error.as_ref().and_then(Error::code) != Some(ErrorCode::PermissionDenied)
    });
    assert!(results.is_empty(), "{results:#?}");

    admin.set_setting("revision_retention", "5").await.unwrap();
    admin.revoke_token(&"team-b".parse().unwrap()).await.unwrap();
    teams.end().await;
}
