//! Tests the questions to a registry on the loopback interface.

use std::{
    path::Path,
    sync::{Arc, Mutex},
};

use axum::{
    Router,
    body::{Body, to_bytes},
    extract::{Request, State},
    http::{Method, Response, StatusCode, header},
};
use jaco_model::{
    error::{ApiError, ErrorCode},
    model::RegistryPath,
};
use jaco_runtime::container::Credential;
use jaco_test_machine::reserve_address;
use serde_json::json;
use tokio::net::TcpListener;

use crate::{
    RegistryError, TagReader, check_login, documents::ImageManifest, error::RegistryFailure,
};

/// The header for `bob` with the password `right`.
const BOB: &str = "Basic Ym9iOnJpZ2h0";

/// The way in which a registry wants clients to log in.
#[derive(Debug, Clone, Copy, PartialEq)]
enum Kind {
    Open,
    Basic,
    Token,
    /// Names a server of tokens that would get the password without encryption over a network.
    ForeignToken,
    /// Has its server of tokens at this port of the loopback interface.
    TokenAt(u16),
    Broken,
    Limited,
}

/// A registry that knows one user, or the identity token `identity`.
struct FakeRegistry {
    kind: Kind,
    address: String,
    /// Method and path with the query of each request.
    requests: Mutex<Vec<String>>,
}

impl FakeRegistry {
    async fn start(kind: Kind) -> Arc<Self> {
        let listener = TcpListener::bind(reserve_address()).await.unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let registry = Arc::new(Self { kind, address, requests: Mutex::default() });
        let router = Router::new().fallback(answer).with_state(Arc::clone(&registry));
        tokio::spawn(async move { axum::serve(listener, router).await });
        registry
    }

    async fn check(&self, username: &str, password: &str) -> Result<bool, RegistryError> {
        let credential =
            Credential { username: username.to_owned(), password: password.to_owned() };
        let registry: RegistryPath = format!("{}/acme", self.address).parse().unwrap();
        check_login(&registry, &credential, true, Path::new("/nonexistent")).await
    }
}

async fn answer(State(registry): State<Arc<FakeRegistry>>, request: Request) -> Response<Body> {
    let (head, body) = request.into_parts();
    registry.requests.lock().unwrap().push(format!("{} {}", head.method, head.uri));
    let body = String::from_utf8(to_bytes(body, 10_000).await.unwrap().to_vec()).unwrap();
    let login = head.headers.get(header::AUTHORIZATION).map(|value| value.to_str().unwrap());
    let is_exchanged =
        head.method == Method::POST && body.contains("&scope=&refresh_token=identity&");
    let (status, answer) = match head.uri.path() {
        "/token" if login == Some(BOB) || is_exchanged => {
            (StatusCode::OK, r#"{"token": "t0ken", "access_token": "t0ken"}"#)
        }
        "/token" => (StatusCode::UNAUTHORIZED, r#"{"details": "incorrect username or password"}"#),
        _ if registry.kind == Kind::Broken => {
            (StatusCode::BAD_GATEWAY, "<html>nothing is behind this proxy</html>")
        }
        _ if registry.kind == Kind::Limited => (StatusCode::TOO_MANY_REQUESTS, ""),
        _ if registry.kind == Kind::Open => (StatusCode::OK, "{}"),
        _ if registry.kind == Kind::Basic && login == Some(BOB) => (StatusCode::OK, "{}"),
        _ if login == Some("Bearer t0ken") => (StatusCode::OK, "{}"),
        _ => (
            StatusCode::UNAUTHORIZED,
            r#"{"errors": [{"code": "UNAUTHORIZED", "message": "authentication required"}]}"#,
        ),
    };
    let challenge = match registry.kind {
        Kind::Token => {
            format!("Bearer realm=\"http://{}/token\",service=\"a b\"", registry.address)
        }
        Kind::ForeignToken => format!("Bearer realm=\"ftp://{}/token\"", registry.address),
        Kind::TokenAt(port) => format!("Bearer realm=\"http://127.0.0.1:{port}/token\""),
        _ => "Basic realm=\"registry\"".to_owned(),
    };
    let answer = Response::builder().status(status).body(Body::from(answer));
    let mut answer = answer.unwrap();
    if head.uri.path().ends_with("/1") {
        answer.headers_mut().insert("docker-content-digest", digest("a").parse().unwrap());
    }
    answer.headers_mut().insert(header::WWW_AUTHENTICATE, challenge.parse().unwrap());
    answer
}

#[tokio::test]
async fn a_registry_is_asked_in_its_own_way() {
    for (kind, accepts) in [(Kind::Open, false), (Kind::Basic, true), (Kind::Token, true)] {
        let registry = FakeRegistry::start(kind).await;
        assert_eq!(registry.check("bob", "right").await.unwrap(), accepts, "{kind:?}");
    }
    let registry = FakeRegistry::start(Kind::Token).await;
    assert!(registry.check(Credential::IDENTITY_TOKEN, "identity").await.unwrap());
    assert!(registry.check("bob", "right").await.unwrap());
    let requests = registry.requests.lock().unwrap().clone();
    let expected = ["GET /v2/", "POST /token", "GET /v2/"];
    assert_eq!(requests[..3], expected);
    assert_eq!(requests[3..], ["GET /v2/", "GET /token?account=bob&service=a%20b", "GET /v2/"]);
}

#[tokio::test]
async fn a_refusal_has_the_words_of_the_registry_and_no_password() {
    for (kind, username, words) in [
        (Kind::Basic, "bob", "401 Unauthorized: authentication required"),
        (Kind::Token, "bob", "401 Unauthorized: incorrect username or password"),
        (Kind::Token, Credential::IDENTITY_TOKEN, "incorrect username or password"),
    ] {
        let registry = FakeRegistry::start(kind).await;
        let refused = ApiError::from(registry.check(username, "wr0ng").await.unwrap_err());
        assert_eq!(refused.code, ErrorCode::RegistryLoginRefused, "{refused}");
        let expected = format!("{} rejected the credentials of {username}", registry.address);
        assert!(refused.message.starts_with(&expected), "{refused}");
        assert!(refused.message.ends_with(words), "{refused}");
        assert!(!refused.message.contains("wr0ng"), "{refused}");
    }
}

#[tokio::test]
async fn what_is_no_registry_gets_no_password() {
    for (kind, words) in [
        (Kind::Broken, "does not respond like a registry: 502 Bad Gateway"),
        (Kind::ForeignToken, "without encryption, to ftp://ADDRESS/token"),
    ] {
        let registry = FakeRegistry::start(kind).await;
        let error = ApiError::from(registry.check("bob", "right").await.unwrap_err());
        assert_eq!(error.code, ErrorCode::RegistryUnreachable);
        assert!(error.message.ends_with(&words.replace("ADDRESS", &registry.address)), "{error}");
        assert_eq!(registry.requests.lock().unwrap().len(), 1, "{kind:?}");
    }
    // Without the permission of the container engine, the registry must use TLS.
    let registry = FakeRegistry::start(Kind::Basic).await;
    let path: RegistryPath = registry.address.parse().unwrap();
    let login = Credential { username: "bob".to_owned(), password: "right".to_owned() };
    let refused = check_login(&path, &login, false, Path::new("/nonexistent")).await;
    assert!(
        matches!(refused, Err(RegistryError(RegistryFailure::Unreachable { .. }))),
        "{refused:?}"
    );
    assert_eq!(registry.requests.lock().unwrap().len(), 0);
}

#[tokio::test]
async fn a_server_of_tokens_that_does_not_answer_is_named() {
    let listener = TcpListener::bind(reserve_address()).await.unwrap();
    let port = listener.local_addr().unwrap().port();
    let closing = tokio::spawn(async move {
        while let Ok((connection, _)) = listener.accept().await {
            drop(connection);
        }
    });
    let registry = FakeRegistry::start(Kind::TokenAt(port)).await;
    let error = ApiError::from(registry.check("bob", "right").await.unwrap_err());
    assert_eq!(error.code, ErrorCode::RegistryUnreachable);
    assert!(error.message.starts_with(&format!("cannot reach 127.0.0.1:{port}: ")), "{error}");
    closing.abort();
}

fn digest(digit: &str) -> String {
    format!("sha256:{}", digit.repeat(64))
}

impl FakeRegistry {
    async fn read_tags(
        &self,
        tags: &[&str],
        password: Option<&str>,
    ) -> Result<Vec<String>, RegistryError> {
        let credential = password
            .map(|password| Credential { username: "bob".into(), password: password.into() });
        let mut reader =
            TagReader::new(&self.address.parse().unwrap(), true, Path::new("/nonexistent"))?;
        let mut digests = Vec::new();
        for tag in tags {
            digests.extend(
                reader.read_digest(&format!("{}/{tag}", self.address), credential.as_ref()).await?,
            );
        }
        Ok(digests)
    }
}

#[tokio::test]
async fn a_tag_costs_one_head_request_after_the_first_challenge() {
    for (kind, heads, tokens) in [(Kind::Open, 3, 0), (Kind::Basic, 4, 0), (Kind::Token, 4, 2)] {
        let registry = FakeRegistry::start(kind).await;
        let digests = registry.read_tags(&["web:1", "db:1", "web:1"], Some("right")).await.unwrap();
        assert_eq!(digests, vec![digest("a"); 3]);

        let requests = registry.requests.lock().unwrap();
        let count = |start| requests.iter().filter(|request| request.starts_with(start)).count();
        assert_eq!([count("HEAD"), count("GET /token"), count("GET /v2")], [heads, tokens, 0]);
    }
}

#[tokio::test]
async fn without_the_header_the_digest_is_computed() {
    let digests = FakeRegistry::start(Kind::Open).await.read_tags(&["web"], None).await.unwrap();
    assert_eq!(
        digests,
        ["sha256:44136fa355b3678a1146ad16f7e8649e94fb4fc21fe77e8310c060f61caaff8a"]
    );
}

#[tokio::test]
async fn a_refused_lookup_has_its_reason_but_not_the_user() {
    for (kind, password, reason) in [
        (Kind::Limited, None, "has been reached: 429"),
        (Kind::Basic, None, "requires credentials"),
        (Kind::Basic, Some("wrong"), "rejected the cluster's credentials: 401"),
        (Kind::Token, Some("wrong"), "incorrect username or password"),
    ] {
        let error =
            FakeRegistry::start(kind).await.read_tags(&["web:1"], password).await.unwrap_err();
        assert_eq!(error.is_rate_limit(), kind == Kind::Limited);
        let message = error.into_public_message();
        assert!(message.contains(reason) && !message.contains("bob"), "{message}");
    }
}

#[test]
fn an_index_is_read_without_attestations_and_invalid_digests() {
    let entry = |os, architecture, digest: &str| json!({"digest": digest, "platform": {"os": os, "architecture": architecture}});
    let entries = [
        entry("linux", "amd64", &digest("a")),
        entry("unknown", "unknown", &digest("b")),
        entry("linux", "arm64", "../../other"),
    ];
    let index = ImageManifest::parse(json!({"manifests": entries}).to_string().as_bytes());
    assert_eq!(index, Some(ImageManifest::Index([("linux/amd64".into(), digest("a"))].into())));
}
