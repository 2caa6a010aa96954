//! Tests the commands for logins at registries.

use std::{fs, path::Path, process::Stdio};

use jaco_client::testing::FakeCluster;
use tokio::{io::AsyncWriteExt as _, process::Command};

use super::jaco;

/// Runs `jaco registry login` as a program, because it reads standard input and the environment. Returns its exit code and
/// everything that it has printed.
async fn log_in(fake: &FakeCluster, args: &[&str], docker: &Path, input: &str) -> (i32, String) {
    let directory = tempfile::tempdir().unwrap();
    let socket = directory.path().join("jaco.sock");
    let server = fake.serve_unix(&socket).unwrap();
    let mut command = Command::new(env!("CARGO_BIN_EXE_jaco"));
    command.arg("--socket").arg(&socket).args(["registry", "login"]).args(args);
    command.env("DOCKER_CONFIG", docker).env("NO_COLOR", "1");
    command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut jaco = command.spawn().unwrap();
    let mut stdin = jaco.stdin.take().unwrap();
    stdin.write_all(input.as_bytes()).await.unwrap();
    drop(stdin);
    let output = jaco.wait_with_output().await.unwrap();
    server.abort();
    let printed = [output.stdout, output.stderr].concat();
    (output.status.code().unwrap(), String::from_utf8(printed).unwrap())
}

fn stored(fake: &FakeCluster, registry: &str) -> Option<(String, String)> {
    let login = fake.read(|t| t.registry_logins.get(registry).cloned())?;
    Some((login.username, login.password))
}

fn known(username: &str, password: &str) -> Option<(String, String)> {
    Some((username.to_owned(), password.to_owned()))
}

#[tokio::test]
async fn a_password_comes_from_standard_input_and_may_have_several_lines() {
    let fake = FakeCluster::default();
    let nowhere = Path::new("/nonexistent");
    let args = ["ghcr.io/acme", "-u", "bob", "--password-stdin"];
    let done = log_in(&fake, &args, nowhere, "{\n\"key\": 1\n}\n").await;
    assert_eq!(done, (0, "All nodes now pull from ghcr.io/acme as bob\n".to_owned()));
    assert_eq!(stored(&fake, "ghcr.io/acme"), known("bob", "{\n\"key\": 1\n}"));
    let (code, printed) =
        log_in(&fake, &["https://index.docker.io/v1/"], nowhere, "ann\npw\n").await;
    assert_eq!(code, 0, "{printed}");
    assert_eq!(stored(&fake, "docker.io"), known("ann", "pw"));
    let (code, printed) = log_in(&fake, &["ghcr.io", "-u", "bob"], nowhere, "").await;
    assert!(code == 1 && printed.contains("the password is missing"), "{printed}");
}

#[tokio::test]
async fn logins_of_docker_are_taken_as_far_as_possible() {
    let fake = FakeCluster::default();
    let docker = tempfile::tempdir().unwrap();
    let config = r#"{"auths": {
        "azure.example": {"identitytoken": "right"},
        "ghcr.io": {"auth": "Ym9iOnJpZ2h0"},
        "quay.io": {}
    }}"#;
    fs::write(docker.path().join("config.json"), config).unwrap();
    let one = ["ghcr.io/acme", "--from-docker"];
    let (code, printed) = log_in(&fake, &one, docker.path(), "").await;
    assert_eq!(code, 0, "{printed}");
    assert_eq!(stored(&fake, "ghcr.io/acme"), known("bob", "right"));
    let (code, printed) = log_in(&fake, &["--from-docker"], docker.path(), "").await;
    assert_eq!(code, 1, "{printed}");
    assert!(printed.contains("warning: quay.io: "), "{printed}");
    assert!(printed.contains("Error: not stored: quay.io"), "{printed}");
    assert_eq!(stored(&fake, "ghcr.io"), known("bob", "right"));
    let expected = "All nodes now pull from azure.example with the new token\n";
    assert!(printed.contains(expected), "{printed}");
    assert_eq!(stored(&fake, "azure.example"), known("<token>", "right"));
    assert!(!printed.contains("right"), "{printed}");
}

#[tokio::test]
async fn logins_are_listed_without_passwords_and_deleted() {
    let fake = FakeCluster::default();
    let nowhere = Path::new("/nonexistent");
    let args = ["ghcr.io", "-u", "bob", "--password-stdin", "--skip-check"];
    log_in(&fake, &args, nowhere, "pass-word").await;
    let expected = "REGISTRY  USER  UPDATED\nghcr.io   bob   1970-01-01T00:00:00.000Z\n";
    assert_eq!(jaco(&fake, &["registry", "list"]).await, expected);
    let json = jaco(&fake, &["registry", "list", "-o", "json"]).await;
    assert!(json.contains(r#""username": "bob""#) && !json.contains("pass-word"), "{json}");
    let deleted = jaco(&fake, &["registry", "logout", "ghcr.io"]).await;
    assert_eq!(deleted, "Deleted the login for ghcr.io\n");
    let missing = jaco(&fake, &["registry", "logout", "ghcr.io"]).await;
    assert!(missing.contains("Error: registry_login_not_found: "), "{missing}");
}
