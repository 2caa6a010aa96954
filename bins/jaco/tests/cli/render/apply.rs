//! Tests the output of the commands that read manifests or wait for replicas.

use jaco_client::testing::pb;
use jaco_manifest::{Diagnostic, Severity};
use jaco_model::{
    error::{ApiError, ErrorCode},
    model::{DeploymentName, DeploymentState, Reason, ReplicaState, RolloutPhase, RolloutStatus},
};

use super::{jaco, replica, service, shop, stdout};

pub(super) struct Stack(tempfile::TempDir);

impl Stack {
    pub(super) fn new() -> Self {
        let dir = tempfile::tempdir().unwrap();
        std::fs::write(dir.path().join("jaco.yaml"), "deployment: shop\n").unwrap();
        let compose = "services:\n  web:\n    image: shop/web:1.2\n";
        std::fs::write(dir.path().join("docker-compose.yml"), compose).unwrap();
        Self(dir)
    }
    pub(super) fn manifest(&self) -> String {
        self.0.path().join("jaco.yaml").display().to_string()
    }
    /// Replaces the compose file and returns the path of the manifest.
    pub(super) fn with(&self, compose: &str) -> String {
        std::fs::write(self.0.path().join("docker-compose.yml"), compose).unwrap();
        self.manifest()
    }
    pub(super) fn path(&self, name: &str) -> std::path::PathBuf {
        self.0.path().join(name)
    }
    /// Removes the name of the temporary directory, which differs in each run.
    fn strip(&self, text: &str) -> String {
        text.replace(&format!("{}/", self.0.path().display()), "")
    }
}

#[tokio::test]
async fn apply_prints_its_revision_at_commit() {
    let fake = shop();
    let stack = Stack::new();
    let text = jaco(&fake, &["apply", &stack.manifest()]).await;
    assert_eq!(text, "Applied revision: 4\n[stderr]\nChanged deployment shop.\n");
    let text = jaco(&fake, &["apply", &stack.manifest(), "-o", "json"]).await;
    let value: serde_json::Value = serde_json::from_str(stdout(&text)).unwrap();
    assert_eq!(value["revision"], 5);
    assert_eq!(value["warnings"], serde_json::json!([]));
}

#[tokio::test]
async fn a_preview_prints_its_urls_and_its_lifetime() {
    let fake = shop();
    let stack = Stack::new();
    let routes = "deployment: shop\nroutes: [{domain: shop.example, service: web, port: 80}]";
    std::fs::write(stack.manifest(), routes).unwrap();
    let apply = ["apply", &stack.manifest(), "--preview", "pr-42", "--ttl", "2h", "-o", "json"];
    let text = jaco(&fake, &apply[..6]).await;
    assert_eq!(stdout(&text), "Applied revision: 1\nhttps://pr-42.shop.example\n");
    assert!(text.contains("shop-pr-42") && text.contains("with its volumes in 2h"), "{text}");
    let value: serde_json::Value =
        serde_json::from_str(stdout(&jaco(&fake, &apply).await)).unwrap();
    assert_eq!(value["urls"], serde_json::json!(["https://pr-42.shop.example"]));
}

#[tokio::test]
async fn maintenance_says_how_to_end_it() {
    let fake = shop();
    let text = jaco(&fake, &["maintenance", "shop", "ON", "--allow", "192.0.2.7"]).await;
    assert!(text.contains("until `jaco maintenance shop off`"), "{text}");
    jaco(&fake, &["maintenance", "shop", "off"]).await;
    assert_eq!(
        fake.calls(),
        [r#"maintenance shop true ["192.0.2.7"]"#, "maintenance shop false []"]
    );
}

#[tokio::test]
async fn apply_says_which_services_it_replaces() {
    let fake = shop();
    let stack = Stack::new();
    let difference = |subject: &str, effect: Option<&str>| pb::Difference {
        change: pb::ChangeKind::Changed.into(),
        subject: subject.into(),
        fields: Vec::new(),
        effect: effect.map(Into::into),
    };
    fake.edit(|t| {
        t.differences = vec![
            difference("route shop.example/", None),
            difference("service web", Some("2 replicas replaced, start-first")),
        ];
    });
    let text = jaco(&fake, &["apply", &stack.manifest()]).await;
    let effect = "service web: 2 replicas replaced, start-first";
    assert_eq!(
        text,
        format!("Applied revision: 4\n[stderr]\nChanged deployment shop.\n{effect}\n")
    );
}

#[tokio::test]
async fn scale_waits_until_the_replicas_that_are_too_many_are_gone() {
    let fake = shop();
    let scale = ["scale", "blog/web=1", "--wait=50ms"];
    assert!(!jaco(&fake, &scale).await.contains("[exit"));
    fake.insert_replica(replica("blog.web.2", "node-a", ReplicaState::Stopping));
    let text = jaco(&fake, &scale).await;
    assert!(text.contains("[exit 1]"), "{text}");
    assert!(text.contains("blog.web.2 on node-a is being stopped"), "{text}");
}

#[tokio::test]
async fn apply_wait_fails_with_the_reasons() {
    let fake = shop();
    let stack = Stack::new();
    let text = jaco(&fake, &["apply", &stack.manifest(), "--wait"]).await;
    insta::assert_snapshot!("wait_failed", text);
    fake.edit(|t| t.replicas.clear());
    let text = jaco(&fake, &["apply", &stack.manifest(), "--wait=50ms"]).await;
    insta::assert_snapshot!("wait_timed_out", text);
}

#[tokio::test(start_paused = true)]
async fn apply_wait_tells_every_ten_seconds_what_it_waits_for() {
    let fake = shop();
    let stack = Stack::new();
    fake.edit(|t| t.replicas.clear());
    let text = jaco(&fake, &["apply", &stack.manifest(), "--wait=25s"]).await;
    assert_eq!(text.matches("db: 0/1 failed: shop.db.1 has failed\n").count(), 2, "{text}");
    assert!(!text.contains("web: "), "it is complete: {text}");
}

#[tokio::test]
async fn apply_wait_shows_the_output_of_a_replica_that_is_removed_before_it_is_seen_to_fail() {
    let fake = shop();
    let stack = Stack::new();
    let mut hung = replica("shop.web.3", "node-a", ReplicaState::Stopping);
    hung.revision = 4;
    hung.log_tail = vec!["starting".into(), "waits for a lock".into()];
    fake.insert_replica(hung);
    let text = jaco(&fake, &["apply", &stack.manifest(), "--wait"]).await;
    let expected = "last output of shop.web.3:\n    starting\n    waits for a lock\n";
    assert!(text.contains(expected), "{text}");
}

#[tokio::test]
async fn apply_wait_warns_of_a_port_that_a_node_cannot_open() {
    let fake = shop();
    let stack = Stack::new();
    fake.edit(|t| {
        let shop = t.deployments.get_mut(&"shop".parse::<DeploymentName>().unwrap()).unwrap();
        shop.services = vec![service("web", DeploymentState::Active, 2, 2)];
        let why = "node-b cannot listen on port 2200/tcp: Address already in use (os error 98)";
        shop.reason = Some(why.into());
    });
    let text = jaco(&fake, &["apply", &stack.manifest(), "--wait"]).await;
    let expected = "Applied revision: 4\n[stderr]\nChanged deployment shop.\n\
                    warning: shop: node-b cannot listen on port 2200/tcp: \
                    Address already in use (os error 98)\n";
    assert_eq!(text, expected);
}

#[tokio::test]
async fn apply_shows_what_the_server_refuses() {
    let fake = shop();
    let stack = Stack::new();
    let mut refusal = ApiError::new(ErrorCode::RouteConflict, "1 problem in the manifest")
        .with("owner", "blog")
        .with("hint", "give it another path");
    refusal.diagnostics = vec![Diagnostic {
        severity: Severity::Error,
        code: ErrorCode::RouteConflict,
        file: "jaco.yaml".into(),
        line: 3,
        column: 5,
        length: 6,
        source: "  - domain: shop.example".into(),
        path: "routes[0]".into(),
        message: "deployment blog has this route".into(),
        hint: None,
        topic: None,
    }];
    fake.refuse(refusal);
    insta::assert_snapshot!(jaco(&fake, &["apply", &stack.manifest()]).await);
}

/// Problems found by the command line and by the server are printed in the same form for programs.
#[tokio::test]
async fn refusals_are_one_list_for_programs() {
    let fake = shop();
    let stack = Stack::new();
    let broken = stack.with("services:\n  web: {imagee: a, restart: always}\n");
    let here = jaco(&fake, &["apply", &broken, "-o", "json"]).await;
    insta::assert_snapshot!(stack.strip(&here));
    assert_eq!(
        jaco(&fake, &["diff", &broken, "-o", "json"]).await,
        jaco(&fake, &["apply", &broken, "-o", "json"]).await,
    );
    let mut refusal = ApiError::new(ErrorCode::RouteConflict, "1 problem in the manifest");
    refusal.diagnostics = vec![Diagnostic {
        severity: Severity::Error,
        code: ErrorCode::RouteConflict,
        file: "jaco.yaml".into(),
        line: 3,
        column: 5,
        length: 6,
        source: String::new(),
        path: "routes[0]".into(),
        message: "deployment blog has this route".into(),
        hint: None,
        topic: None,
    }];
    fake.refuse(refusal);
    let good = stack.with("services: {web: {image: a}}\n");
    insta::assert_snapshot!(jaco(&fake, &["diff", &good, "-o", "json"]).await);
}

#[tokio::test]
async fn files_that_are_mounted_are_sent_once_and_rights_are_for_the_cluster_to_judge() {
    let fake = shop();
    let stack = Stack::new();
    let text =
        "services:\n  web: {image: a, volumes: ['./web.conf:/etc/web.conf:ro', '/srv:/srv']}\n";
    let mounting = stack.with(text);
    let missing = jaco(&fake, &["apply", &mounting]).await;
    assert!(missing.contains("the file `./web.conf` does not exist"), "{missing}");
    assert!(missing.contains("[exit 1]"), "{missing}");
    std::fs::write(stack.path("web.conf"), "listen 80").unwrap();
    for _ in 0..2 {
        let text = jaco(&fake, &["apply", &mounting]).await;
        assert!(!text.contains("[exit"), "{text}");
    }
    assert_eq!(fake.read(|t| t.contents.len()), 1);
    std::fs::write(stack.path("web.conf"), "listen 81").unwrap();
    jaco(&fake, &["diff", &mounting]).await;
    assert_eq!(fake.read(|t| t.contents.len()), 1, "nothing is sent to look at differences");
    jaco(&fake, &["apply", &mounting]).await;
    assert_eq!(fake.read(|t| t.contents.len()), 2);
}

#[tokio::test]
async fn differences_and_their_exit_code() {
    let fake = shop();
    let stack = Stack::new();
    let manifest = stack.manifest();
    let text = jaco(&fake, &["diff", &manifest, "--detailed-exitcode"]).await;
    assert_eq!(text, "shop: no changes\n");
    fake.edit(|t| {
        t.differences = vec![
            pb::Difference {
                change: pb::ChangeKind::Added.into(),
                subject: "service cache".into(),
                fields: Vec::new(),
                effect: Some("1 replica".into()),
            },
            pb::Difference {
                change: pb::ChangeKind::Changed.into(),
                subject: "service web".into(),
                fields: vec![
                    pb::FieldChange {
                        path: "image".into(),
                        old: Some("web:1".into()),
                        new: Some("web:2".into()),
                    },
                    pb::FieldChange {
                        path: "environment.KEY".into(),
                        old: None,
                        new: Some("•••".into()),
                    },
                ],
                effect: Some("2 replicas replaced, start-first".into()),
            },
            pb::Difference {
                change: pb::ChangeKind::Removed.into(),
                subject: "route old.example/".into(),
                fields: Vec::new(),
                effect: None,
            },
        ];
    });
    insta::assert_snapshot!("diff", jaco(&fake, &["diff", &manifest, "--detailed-exitcode"]).await);
    let dry = jaco(&fake, &["apply", &manifest, "--dry-run"]).await;
    assert!(dry.starts_with("shop against revision 3\n") && !dry.contains("[exit"), "{dry}");
    assert_eq!(fake.read(|t| t.deployments.values().last().unwrap().revision), 3, "unchanged");
}

#[tokio::test(start_paused = true)]
async fn apply_wait_names_the_first_failure_even_if_the_rollback_fails_too() {
    const CAUSE: &str = "shop.web.1: container_exited: bad setting; db stays at the new version because it writes to shop/data";
    for (last_reason, lines) in [(CAUSE, 1), ("shop.cache.1: container_exited", 2)] {
        let fake = shop();
        let stack = Stack::new();
        let set_rollout = |revision, phase, reason: Option<&str>| {
            fake.edit(|t| {
                let shop = t.deployments.values_mut().find(|d| d.name == "shop").unwrap();
                let reason = reason.map(Into::into);
                shop.rollout = Some(RolloutStatus { from: 4, to: 5, phase, reason });
                shop.revision = revision;
            });
        };
        set_rollout(3, RolloutPhase::Rolling, None);
        // The paused clock advances only when the command has handled the previous state.
        let rollback = async {
            let mut ticks = tokio::time::interval(std::time::Duration::from_secs(1));
            while !fake.calls().contains(&"status shop".to_owned()) {
                ticks.tick().await;
            }
            set_rollout(5, RolloutPhase::RollingBack, Some(CAUSE));
            ticks.tick().await;
            set_rollout(5, RolloutPhase::Failed, Some(last_reason));
        };
        let arguments = ["apply", &stack.manifest(), "--wait"];
        let (text, ()) = tokio::join!(jaco(&fake, &arguments), rollback);
        let error = text.split_once("did not become running\n").expect(&text).1;
        let reasons: Vec<_> = error.lines().map(str::trim).collect();
        assert_eq!((reasons[0], reasons[lines - 1]), (CAUSE, last_reason), "{text}");
        assert!(reasons[lines].starts_with("revision 4 failed"), "{text}");
    }
}

#[tokio::test]
async fn a_replica_that_began_empty_is_shown_by_apply_wait_and_status() {
    let fake = shop();
    let stack = Stack::new();
    let mut db = replica("shop.db.1", "node-a", ReplicaState::Running);
    db.reason = Some(Reason { code: None, message: "began empty: shop/data\u{1b}[2J".into() });
    fake.insert_replica(db);
    fake.edit(|t| {
        let shop = t.deployments.values_mut().find(|d| d.name == "shop").unwrap();
        shop.services = vec![service("db", DeploymentState::Active, 1, 1)];
        shop.state = DeploymentState::Active;
        shop.reason = None;
    });
    let text = jaco(&fake, &["apply", &stack.manifest(), "--wait"]).await;
    assert!(text.ends_with("warning: shop.db.1: began empty: shop/data [2J\n"), "{text}");
    assert!(!text.contains("[exit"), "{text}");
    assert!(jaco(&fake, &["status"]).await.contains("began empty: shop/data [2J"));
}

#[tokio::test]
async fn a_replica_that_waits_for_its_volume_has_a_hint() {
    let fake = shop();
    let stack = Stack::new();
    let mut db = replica("shop.db.1", "node-a", ReplicaState::Pending);
    let code = ErrorCode::VolumeMissing;
    db.reason = Some(Reason { code: Some(code), message: "node-a has lost shop/data".into() });
    fake.insert_replica(db);
    let hint = format!("hint: a volume of shop.db.1 is missing: {}\n", code.hint());
    let apply = ["apply", &stack.manifest(), "--wait=500ms"];
    for command in [&apply[..], &["status"], &["get", "replicas"], &["get", "replica", "shop.db.1"]]
    {
        let text = jaco(&fake, command).await;
        assert!(text.contains("node-a has lost shop/data") && text.contains(&hint), "{text}");
    }
}

#[tokio::test]
async fn apply_build_asks_the_cluster_before_it_refuses_a_missing_path() {
    let fake = shop();
    let stack = Stack::new();
    let manifest = stack.with("services: {web: {build: ., volumes: ['./app.conf:/app.conf']}}\n");
    let text = jaco(&fake, &["apply", &manifest, "--build"]).await;
    assert!(text.contains("`./app.conf` does not exist"), "{text}");
    assert_eq!(fake.calls(), ["volumes"]);
}
