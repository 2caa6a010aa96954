//! Tests the output of logs, events and the audit log.

use jaco_client::testing::pb;
use jaco_model::model::{Actor, AuditEvent, AuditKind, Identity, ReplicaEvent, ReplicaState};

use super::{ago, jaco, jaco_with, shop};

#[tokio::test]
async fn logs_are_prefixed_filtered_and_gaps_go_to_stderr() {
    let fake = shop();
    let line = |replica: &str, text: &str| pb::LogLine {
        replica: replica.into(),
        node: "node-a".into(),
        at: 1000,
        stderr: false,
        text: text.into(),
        generation: 1,
    };
    fake.edit(|t| {
        t.logs = vec![pb::LogBatch {
            lines: vec![
                line("shop.web.1", "GET /"),
                line("shop.web.2", "GET /cart"),
                line("shop.web.1", "POST /cart"),
            ],
            gaps: vec![pb::LogGap {
                replica: "shop.db.1".into(),
                node: "node-c".into(),
                message: "the node does not answer".into(),
            }],
        }];
    });
    insta::assert_snapshot!("plain", jaco(&fake, &["logs", "shop"]).await);
    let filtered = ["logs", "shop/web", "--grep", "cart$", "-t", "--tail", "7", "--since", "10s"];
    insta::assert_snapshot!("filtered", jaco(&fake, &filtered).await);
    insta::assert_snapshot!("ndjson", jaco(&fake, &["logs", "shop.web.1", "-o", "json"]).await);
    let colored = jaco_with(&fake, &["logs", "shop"], |out| out.color = true).await;
    let prefix = |n: usize| colored.lines().nth(n).unwrap().split(']').next().unwrap().to_owned();
    assert_eq!(prefix(0), prefix(2), "a replica keeps its colour");
    assert_ne!(prefix(0)[..5], prefix(1)[..5], "replicas differ");
    let calls = fake.calls();
    assert_eq!(calls[1], "logs shop/web  86390000 Some(7)");
    assert_eq!(calls[2], "logs / shop.web.1 0 None");
}

#[tokio::test]
async fn audit_and_events() {
    let fake = shop();
    let actor =
        Actor { identity: Identity::local(), uid: Some(0), node: Some("node-a".parse().unwrap()) };
    fake.edit(|t| {
        t.audit = vec![
            AuditEvent {
                sequence: 1,
                at: ago(60),
                kind: AuditKind::Apply,
                actor: actor.clone(),
                payload: [("deployment", "shop"), ("revision", "3")]
                    .map(|(k, v)| (k.to_owned(), v.to_owned()))
                    .into(),
            },
            AuditEvent {
                sequence: 2,
                at: ago(30),
                kind: AuditKind::LeaderElected,
                actor: Actor::system(None),
                payload: Default::default(),
            },
        ];
        t.events = vec![ReplicaEvent {
            sequence: 7,
            at: ago(10),
            replica: "shop.db.1".parse().unwrap(),
            node: "node-a".parse().unwrap(),
            generation: 2,
            state: ReplicaState::Degraded,
            reason: None,
            exit_code: Some(137),
        }];
    });
    insta::assert_snapshot!("audit", jaco(&fake, &["audit"]).await);
    insta::assert_snapshot!("audit_follow", jaco(&fake, &["audit", "-f", "-o", "json"]).await);
    insta::assert_snapshot!(
        "audit_json",
        jaco(&fake, &["audit", "--type", "apply", "-o", "json"]).await
    );
    insta::assert_snapshot!("events", jaco(&fake, &["events", "shop"]).await);
}

#[tokio::test]
async fn a_restore_is_found_by_its_exact_and_by_its_broad_type() {
    let fake = shop();
    let transfer = |sequence, action: &str| AuditEvent {
        sequence,
        at: ago(60),
        kind: AuditKind::SettingsChanged,
        actor: Actor::system(None),
        payload: [("key", "volume"), ("action", action)]
            .map(|(key, value)| (key.to_owned(), value.to_owned()))
            .into(),
    };
    fake.edit(|t| t.audit = vec![transfer(1, "move"), transfer(2, "restore")]);

    let exact = jaco(&fake, &["audit", "--type", "volume_restore"]).await;
    assert!(exact.contains("volume_restore") && !exact.contains("move"), "{exact}");

    let broad = jaco(&fake, &["audit", "--type", "settings_changed", "-o", "json"]).await;
    let broad: Vec<serde_json::Value> = serde_json::from_str(&broad).unwrap();
    assert_eq!(broad.len(), 2);
    assert_eq!(broad[1]["type"], "settings_changed");
    assert_eq!(broad[1]["exact_type"], "volume_restore");
    assert_eq!(broad[1]["payload"]["action"], "restore");
}

#[tokio::test]
async fn the_text_of_users_forges_no_line_and_moves_no_cursor() {
    let fake = shop();
    let forged = "/x\nFORGED\r\u{1b}[2K\u{9b}1A";
    fake.edit(|t| {
        let actor = Actor::system(None);
        let payload = [("path".to_owned(), forged.to_owned())].into();
        t.audit =
            vec![AuditEvent { sequence: 1, at: ago(1), kind: AuditKind::Exec, actor, payload }];
        t.events = vec![ReplicaEvent {
            sequence: 1,
            at: ago(1),
            replica: "shop.db.1".parse().unwrap(),
            node: "node-a".parse().unwrap(),
            generation: 1,
            state: ReplicaState::Failed,
            reason: Some(jaco_model::model::Reason { code: None, message: forged.to_owned() }),
            exit_code: None,
        }];
        let replica = "shop.web.1".into();
        let node = "node-a".into();
        let line = pb::LogLine { replica, node, text: forged.into(), ..pb::LogLine::default() };
        t.logs = vec![pb::LogBatch { lines: vec![line], gaps: Vec::new() }];
    });
    for command in [&["audit", "-f"][..], &["events", "shop", "-f"], &["logs", "shop"]] {
        for format in ["table", "json", "yaml"] {
            let printed = jaco(&fake, &[command, &["-o", format]].concat()).await;
            assert!(printed.contains("FORGED") && !printed.contains("\nFORGED"), "{printed:?}");
            assert!(!printed.contains(|c: char| c.is_control() && c != '\n'), "{printed:?}");
        }
    }
}
