//! Tests `jaco doctor --report` with a real node.

use std::{
    fs,
    os::unix::fs::PermissionsExt as _,
    process::Output,
    time::{Duration, Instant},
};

use jaco_backup::RecoveryKey;
use jaco_client::{Apply, Client};
use jaco_engine::{Node, NodeConfig};
use jaco_runtime::testing::FakeRuntime;
use serde_json::{Value, json};
use tempfile::TempDir;
use tokio::process::Command;

const SECRET: &str = "hunter2-very-secret";
const WAIT_TIMEOUT: Duration = Duration::from_secs(60);
const POLL_INTERVAL: Duration = Duration::from_millis(50);

struct BundleHost {
    node: Node,
    runtime: FakeRuntime,
    directory: TempDir,
}

impl BundleHost {
    async fn start() -> Self {
        let directory = tempfile::tempdir().unwrap();
        let mut config = NodeConfig::new(directory.path().join("data")).named("a".parse().unwrap());
        config.unix_socket = Some(directory.path().join("jaco.sock"));

        let runtime = FakeRuntime::new();
        let node = Node::builder(config).runtime(runtime.clone()).start().await.unwrap();
        Self { node, runtime, directory }
    }

    async fn run(&self, arguments: &[&str]) -> Output {
        let mut jaco = Command::new(env!("CARGO_BIN_EXE_jaco"));
        jaco.arg("--socket").arg(self.directory.path().join("jaco.sock"));
        jaco.current_dir(self.directory.path()).args(arguments).output().await.unwrap()
    }

    async fn read_bundle(&self) -> Value {
        let output = self.run(&["doctor", "--report", "bundle.json"]).await;
        assert!(output.status.success(), "{output:?}");
        assert_eq!(output.stdout, b"Wrote bundle.json.\n");

        let file = self.directory.path().join("bundle.json");
        assert_eq!(fs::metadata(&file).unwrap().permissions().mode() & 0o777, 0o600);
        serde_json::from_slice(&fs::read(file).unwrap()).unwrap()
    }

    /// Lets the containers print the secret and crash, until a problem quotes them.
    async fn crash_until_quoted(&self, client: &Client) {
        let began = Instant::now();
        loop {
            for container in
                self.runtime.containers().iter().filter(|container| container.status.is_alive())
            {
                self.runtime.write_line(&container.id, &format!("error: bad password {SECRET}"));
                self.runtime.exit(&container.id, 3);
            }

            let problems = client.problems().await.unwrap();
            if format!("{problems:?}").contains(SECRET) {
                return;
            }
            assert!(began.elapsed() < WAIT_TIMEOUT, "{problems:#?}");
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }
}

#[tokio::test]
async fn a_bundle_describes_a_crash_without_the_secrets_around_it() {
    let host = BundleHost::start().await;
    let token = host.node.init(&"admin".parse().unwrap()).await.unwrap().token;
    let client = host.node.client();

    let link = format!("https://ops.example/{SECRET}");
    client.set_setting("dashboard_url", &link).await.unwrap();
    let db = json!({
        "image": "postgres:15",
        "command": ["serve", SECRET],
        "environment": {"PASSWORD": SECRET},
        "labels": {"key": SECRET},
        "volumes": ["data:/data"],
    });
    let compose = json!({"services": {"db": db}, "volumes": {"data": {}}}).to_string();
    let jaco = "deployment: shop".to_owned();
    client.apply(Apply { jaco, compose, ..Apply::default() }).await.unwrap();
    host.crash_until_quoted(&client).await;

    let bundle = host.read_bundle().await;
    for secret in [SECRET, &token] {
        assert!(!bundle.to_string().contains(secret), "{bundle:#}");
    }
    assert_eq!(bundle["problems"][0]["id"], "service/shop/db");
    assert_eq!(bundle["status"]["deployments"][0]["services"][0]["image"], "postgres:15");
    assert_eq!(bundle["volumes"][0]["id"], "shop/data");
    assert_eq!(bundle["checks"][0]["node"], "a");
    assert_eq!(bundle["settings"]["dashboard_url"], "(set)");
    assert_eq!(bundle["settings"]["revision_retention"], "10");
}

#[tokio::test]
async fn a_failing_backup_does_not_reveal_its_target() {
    let host = BundleHost::start().await;
    host.node.init(&"admin".parse().unwrap()).await.unwrap();
    let client = host.node.client();

    let key = RecoveryKey::generate().recipient().to_string();
    client.set_setting("recovery_key", &key).await.unwrap();
    let blocked = tempfile::Builder::new().prefix(SECRET).tempfile().unwrap();
    client.set_setting("backup_target", blocked.path().to_str().unwrap()).await.unwrap();
    client.set_setting("backup_schedule", "* * * * * *").await.unwrap();
    let began = Instant::now();
    let name = "a".parse().unwrap();
    while !format!("{:?}", client.node(&name).await.unwrap()).contains(SECRET) {
        assert!(began.elapsed() < WAIT_TIMEOUT, "no task has failed");
        tokio::time::sleep(POLL_INTERVAL).await;
    }

    let bundle = host.read_bundle().await.to_string();
    assert!(bundle.contains("backup_failed") && !bundle.contains(SECRET), "{bundle}");
}

#[tokio::test]
async fn a_node_without_a_cluster_gets_a_bundle_that_says_what_is_missing() {
    let bundle = BundleHost::start().await.read_bundle().await;

    assert_eq!(bundle["cluster"]["initialized"], false);
    assert!(bundle["problems"]["error"].is_string(), "{bundle:#}");
}

#[tokio::test]
async fn a_path_that_cannot_be_written_is_named() {
    let host = BundleHost::start().await;
    for path in ["data", "absent/bundle.json", "/dev/null"] {
        let output = host.run(&["doctor", "--report", path]).await;
        let message = String::from_utf8_lossy(&output.stderr);
        assert_eq!(output.status.code(), Some(1), "{message}");
        assert!(message.contains(&format!("cannot write {path}")), "{message}");
    }
}

#[tokio::test]
async fn a_dash_stands_for_standard_output() {
    let host = BundleHost::start().await;
    let output = host.run(&["doctor", "--report", "-"]).await;

    let bundle: Value = serde_json::from_slice(&output.stdout).unwrap();
    assert_eq!(bundle["cluster"]["initialized"], false);
    assert!(!host.directory.path().join("-").exists());
}
