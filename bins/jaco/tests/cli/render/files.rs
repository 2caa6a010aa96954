//! Tests the output of the commands for secrets and configs.

use std::{fs, process::Stdio};

use jaco_client::testing::FakeCluster;
use tokio::{io::AsyncWriteExt as _, process::Command};

use super::jaco;

#[tokio::test]
async fn secrets_are_set_listed_and_deleted() {
    let fake = FakeCluster::default();
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("password");
    fs::write(&file, "hunter2").unwrap();
    let file = file.to_str().unwrap();
    let set = ["secret", "set", "db", "--from-file", file, "--deployments", "shop,blog-*"];
    insta::assert_snapshot!("secret_set", jaco(&fake, &set).await);
    fake.edit(|t| {
        for row in t.files.values_mut() {
            row.used_by = vec!["shop/db".into(), "shop/web".into()];
            row.updated_at = 86_400_000;
        }
    });
    insta::assert_snapshot!("secret_set_again", jaco(&fake, &set).await);
    insta::assert_snapshot!("secrets", jaco(&fake, &["secret", "list"]).await);
    insta::assert_snapshot!("secrets_json", jaco(&fake, &["secret", "list", "-o", "json"]).await);
    insta::assert_snapshot!("configs", jaco(&fake, &["config", "list", "-o", "json"]).await);
    insta::assert_snapshot!("secret_delete", jaco(&fake, &["secret", "delete", "db"]).await);
    insta::assert_snapshot!("secret_absent", jaco(&fake, &["secret", "delete", "db"]).await);
    assert!(fake.read(|t| t.calls[0] == "set Secret db"), "{:?}", fake.calls());
    let missing = ["config", "set", "app", "--from-file", "/nonexistent/app.toml"];
    insta::assert_snapshot!("config_unreadable", jaco(&fake, &missing).await);
}

#[tokio::test]
async fn a_dash_stands_for_standard_input() {
    let fake = FakeCluster::default();
    let directory = tempfile::tempdir().unwrap();
    let socket = directory.path().join("jaco.sock");
    let server = fake.serve_unix(&socket).unwrap();
    let mut command = Command::new(env!("CARGO_BIN_EXE_jaco"));
    command.arg("--socket").arg(&socket).args(["secret", "set", "db", "--from-file", "-"]);
    let mut jaco = command.stdin(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    let mut input = jaco.stdin.take().unwrap();
    input.write_all(b"hunter2").await.unwrap();
    drop(input);
    let output = jaco.wait_with_output().await.unwrap();
    assert!(output.status.success(), "{output:?}");
    assert_eq!(fake.read(|t| t.files.values().map(|file| file.size).sum::<u64>()), 7);
    server.abort();
}
