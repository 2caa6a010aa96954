//! Tests that the limit of a secret holds for every value.

use super::*;

fn with_secret(deployment: &str) -> Apply {
    manifest(deployment, "secrets: [db_password]", "secrets: {db_password: {external: true}}")
}

#[tokio::test]
async fn a_new_value_keeps_the_limit_until_it_is_lifted() {
    let teams = Teams::start().await;
    set_secret(&teams.root, "one", "a-*").await.unwrap();
    assert_eq!(set_secret(&teams.root, "two", "").await.unwrap(), ["a-*"]);
    assert_eq!(code(teams.b.apply(with_secret("b-app")).await), ErrorCode::PermissionDenied);
    assert_eq!(set_secret(&teams.root, "two", "*").await.unwrap(), [""; 0]);
    teams.b.apply(with_secret("b-app")).await.unwrap();
    teams.end().await;
}

#[tokio::test]
async fn a_limit_that_excludes_a_user_is_refused_until_that_user_is_stopped() {
    let teams = Teams::start().await;
    set_secret(&teams.root, "one", "").await.unwrap();
    deploy(&teams.b, with_secret("b-app")).await;
    let error = refusal(set_secret(&teams.root, "two", "a-*").await);
    assert_eq!(error.code, ErrorCode::Conflict);
    assert!(error.message.contains("b-app") && error.details["hint"].contains("jaco stop b-app"));
    teams.root.stop(&name("b-app")).await.unwrap();
    set_secret(&teams.root, "two", "a-*").await.unwrap();
    assert_eq!(code(teams.b.start(&name("b-app")).await), ErrorCode::PermissionDenied);
    teams.end().await;
}
