//! Tests commit statuses and webhooks.

use std::sync::{Arc, Mutex};

use axum::Router;
use http::{HeaderMap, StatusCode, Uri};
use jaco_git::{ForgeApi, GitUrl, RepoTools as _, SystemTools, WebhookVerifier};
use jaco_model::model::{CommitState, CommitStatus, Forge};
use serde_json::{Value as Json, json};

use super::{TOKEN, create_remote, serve};

#[test]
fn the_api_follows_from_the_url_of_the_repository() {
    for (forge, url, server, expected) in [
        (Forge::GitHub, "git@github.com:a/b.git", "", "api.github.com/repos/a/b"),
        (Forge::GitHub, "https://corp/a/b", "", "corp/api/v3/repos/a/b"),
        (Forge::GitLab, "ssh://git@lab:2222/a/b/c.git", "", "lab/api/v4/projects/a%2Fb%2Fc"),
        (Forge::GitLab, "https://x/lab/a/b", "https://x/lab/", "x/lab/api/v4/projects/a%2Fb"),
        (Forge::Gitea, "https://x:3000/tea/a/b.git", "", "x:3000/tea/api/v1/repos/a/b"),
        (Forge::Gitea, "git@ssh.x:a/b.git", "https://x:3000", "x:3000/api/v1/repos/a/b"),
    ] {
        let server = GitUrl::parse(server).ok().map(|(url, _)| url);
        let api = ForgeApi::new(forge, server.as_ref(), &create_remote(url));
        assert_eq!(api.endpoint(), format!("https://{expected}/statuses"));
    }
}

#[tokio::test]
async fn github_and_gitlab_get_states_that_they_accept() {
    let received = Arc::new(Mutex::new(Vec::new()));
    let states = Arc::clone(&received);
    let respond = async move |uri: Uri, headers: HeaderMap, body: String| {
        let body: Json = serde_json::from_str(&body).unwrap();
        let state = body["state"].as_str().unwrap().to_owned();
        let mut states = states.lock().unwrap();
        let (code, message) = if headers["authorization"] != format!("Bearer {TOKEN}") {
            (StatusCode::UNAUTHORIZED, "Bad credentials")
        } else if !uri.path().ends_with("/statuses/abc") {
            (StatusCode::UNPROCESSABLE_ENTITY, "No commit found for SHA")
        } else if body["description"].as_str().unwrap().chars().count() > 140 {
            (StatusCode::UNPROCESSABLE_ENTITY, "description is too long")
        } else if state == "running" && states.last() == Some(&state) {
            (StatusCode::BAD_REQUEST, "Cannot transition status via :run from :running")
        } else {
            states.push(state);
            (StatusCode::CREATED, "")
        };
        (code, json!({"message": message}).to_string())
    };
    let url = serve(Router::new().fallback(respond)).await;
    let report = async |forge, token: &str, commit: &str, state| {
        let mut remote = create_remote(&format!("{url}/a/b.git"));
        remote.token = token.to_owned();
        let description = "é".repeat(200);
        let status = CommitStatus {
            context: "jaco".into(),
            commit: commit.into(),
            state,
            description,
            url: None,
        };
        SystemTools::default().report(&ForgeApi::new(forge, None, &remote), &status).await
    };

    for forge in [Forge::GitHub, Forge::GitLab] {
        use CommitState::{Failure, Pending, Success, Superseded};
        for state in [Pending, Pending, Success, Failure, Superseded] {
            report(forge, TOKEN, "abc", state).await.unwrap();
        }
    }
    assert_eq!(
        received.lock().unwrap().join(" "),
        "pending pending success failure error running success failed canceled"
    );

    let refusal = report(Forge::GitHub, "revoked", "abc", CommitState::Success).await.unwrap_err();
    assert!(!refusal.is_permanent() && refusal.to_string().contains("Bad credentials"));
    let rejection = report(Forge::GitHub, TOKEN, "gone", CommitState::Success).await.unwrap_err();
    assert!(rejection.is_permanent());
}

#[test]
fn a_webhook_must_prove_the_secret() {
    // The example in GitHub's documentation.
    let secret = "It's a Secret to Everybody";
    let signature = "757107ea0eb2509fc211221cce984b8a37570b6d7586c22c46f4379c8b043e17";
    let verify = |name: &'static str, value: &str, end: &str| {
        let mut verifier = WebhookVerifier::new(secret);
        verifier.update(b"Hello, ");
        verifier.update(end.as_bytes());
        verifier.verify(&HeaderMap::from_iter([(name.parse().unwrap(), value.parse().unwrap())]))
    };
    assert!(verify("x-hub-signature-256", &format!("sha256={signature}"), "World!"));
    assert!(verify("x-gitea-signature", signature, "World!"));
    assert!(verify("x-gitlab-token", secret, ""));
    assert!(!verify("x-gitea-signature", signature, "Mars!"));
    assert!(!verify("x-gitea-signature", "", "World!"));
    assert!(!verify("x-gitlab-token", "", ""));
}
