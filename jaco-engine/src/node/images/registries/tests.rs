//! Tests both halves: logins of the cluster for pulls, and questions to a registry on the loopback interface.

use std::{
    path::Path,
    sync::{Arc, Mutex},
    time::Duration,
};

use axum::{
    Router,
    body::{Body, to_bytes},
    extract::{Request, State},
    http::{Method, Response, StatusCode, header},
};
use jaco_api::{
    error::{ApiError, ErrorCode},
    model::{Principal, RegistryPath, Role},
};
use jaco_runtime::{
    RuntimeError,
    container::{Credential, Credentials as _},
};
use tokio::net::TcpListener;

use super::{ClusterLogins, check_login, error::RegistryError};
use crate::{
    admission::{delete_login, set_login},
    command::{Command, SetSetting},
    registry_login::LoginSecret,
    seal::Keyring,
    testing::world::World,
    watch,
};

/// The header for `bob` with the password `right`.
const BOB: &str = "Basic Ym9iOnJpZ2h0";

fn admin() -> Principal {
    let identity = "ci".parse().unwrap();
    let role = Role::Admin;
    Principal { identity, role, deployments: Vec::new(), allow_privileged: true, uid: None }
}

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
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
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
        Kind::ForeignToken => "Bearer realm=\"ftp://127.0.0.1/token\"".to_owned(),
        Kind::TokenAt(port) => format!("Bearer realm=\"http://127.0.0.1:{port}/token\""),
        _ => "Basic realm=\"registry\"".to_owned(),
    };
    let answer = Response::builder().status(status).body(Body::from(answer));
    let mut answer = answer.unwrap();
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
        (Kind::ForeignToken, "without encryption, to ftp://127.0.0.1/token"),
    ] {
        let registry = FakeRegistry::start(kind).await;
        let error = ApiError::from(registry.check("bob", "right").await.unwrap_err());
        assert_eq!(error.code, ErrorCode::RegistryUnreachable);
        assert!(error.message.ends_with(words), "{error}");
        assert_eq!(registry.requests.lock().unwrap().len(), 1, "{kind:?}");
    }
    // Without the permission of the container engine, the registry must use TLS.
    let registry = FakeRegistry::start(Kind::Basic).await;
    let path: RegistryPath = registry.address.parse().unwrap();
    let login = Credential { username: "bob".to_owned(), password: "right".to_owned() };
    let refused = check_login(&path, &login, false, Path::new("/nonexistent")).await;
    assert!(matches!(refused, Err(RegistryError::Unreachable { .. })), "{refused:?}");
    assert_eq!(registry.requests.lock().unwrap().len(), 0);
}

#[tokio::test]
async fn a_server_of_tokens_that_does_not_answer_is_named() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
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

/// A cluster with logins, and the pulls of one of its nodes.
struct ClusterWithLogins {
    world: World,
    publisher: watch::StatePublisher,
    keyring: Keyring,
    logins: Arc<ClusterLogins>,
}

impl ClusterWithLogins {
    fn new() -> Self {
        let world = World::with_current_version(&["a"]);
        let keyring = Keyring::ephemeral();
        let (publisher, state) = watch::channel(world.state().clone());
        let logins = Arc::new(ClusterLogins::new(state, keyring.clone()));
        Self { world, publisher, keyring, logins }
    }

    fn set(&mut self, registry: &str, username: &str) {
        let admin = admin();
        let password = format!("password of {username}");
        let login = LoginSecret { username: username.to_owned(), password };
        let registry = registry.parse().unwrap();
        let set = set_login(self.world.state(), &admin, &self.keyring, &registry, &login);
        self.world.command(set.unwrap().unwrap());
        self.publisher.publish(self.world.state().clone());
    }

    /// Returns the user of the login for an image, with its description for administrators.
    fn select(&self, image: &str) -> (Option<String>, String) {
        let login = self.logins.select(image).unwrap();
        (login.credential.map(|credential| credential.username), login.description)
    }
}

#[test]
fn the_smallest_part_of_a_registry_decides_the_login() {
    let mut cluster = ClusterWithLogins::new();
    cluster.set("ghcr.io", "all");
    cluster.set("ghcr.io/acme", "acme");
    cluster.set("https://index.docker.io/v1/", "hub");
    cluster.set("quay.io/acme", "quay");
    cluster.set("token.example", Credential::IDENTITY_TOKEN);
    for (image, user) in [
        ("ghcr.io/acme/web:1", Some("acme")),
        ("ghcr.io/acme2/web:1", Some("all")),
        ("nginx", Some("hub")),
        ("quay.io/beta/web", None),
        ("registry.example/web", None),
    ] {
        assert_eq!(cluster.select(image).0.as_deref(), user, "{image}");
    }
    let since = cluster.world.now().to_string().replace(".000Z", "Z");
    let (_, description) = cluster.select("ghcr.io/acme/web:1");
    assert_eq!(
        description,
        format!("as acme, with the credentials for ghcr.io/acme stored at {since}")
    );
    let (_, description) = cluster.select("token.example/web");
    assert_eq!(description, format!("with the token for token.example stored at {since}"));
    let (_, description) = cluster.select("quay.io/beta/web");
    assert_eq!(description, "without credentials; the cluster has credentials for quay.io/acme");
}

#[tokio::test]
async fn the_error_of_a_pull_tells_nothing_about_logins() {
    let mut cluster = ClusterWithLogins::new();
    cluster.set("quay.io/acme", "bob");
    for (image, user, expected) in [
        (
            "quay.io/acme/web",
            Some("bob"),
            "with the cluster's credentials; `jaco registry login` replaces them",
        ),
        ("quay.io/beta/web", None, "without credentials; `jaco registry login` stores them"),
    ] {
        let login = cluster.logins.login(image).await.unwrap();
        assert_eq!(login.credential.map(|credential| credential.username).as_deref(), user);
        assert_eq!(login.description, expected);
    }
}

#[tokio::test]
async fn a_login_that_cannot_be_decrypted_makes_no_pull_anonymous() {
    let mut cluster = ClusterWithLogins::new();
    cluster.set("ghcr.io", "bob");
    let other = ClusterLogins::new(cluster.publisher.subscribe(), Keyring::ephemeral());
    let refused = other.login("ghcr.io/acme/web:1").await.unwrap_err();
    assert!(matches!(refused, RuntimeError::PullFailed { .. }), "{refused:?}");
    assert!(
        refused.to_string().contains("the cluster's registry credentials cannot be decrypted"),
        "{refused}"
    );
    assert!(other.login("nginx").await.is_ok());
}

#[tokio::test]
async fn every_change_of_a_login_is_announced_and_nothing_else() {
    let mut cluster = ClusterWithLogins::new();
    let mut changes = cluster.logins.changes().unwrap();
    let following = tokio::spawn(Arc::clone(&cluster.logins).follow());
    cluster.set("ghcr.io", "bob");
    let change = tokio::time::timeout(Duration::from_secs(20), changes.changed()).await;
    change.unwrap().unwrap();
    let other = SetSetting { key: "audit_retention".to_owned(), value: "100".to_owned() };
    cluster.world.command(Command::SetSetting(other));
    cluster.publisher.publish(cluster.world.state().clone());
    tokio::task::yield_now().await;
    assert!(!changes.has_changed().unwrap());
    let admin = admin();
    let ghcr = "ghcr.io".parse().unwrap();
    let deleted = delete_login(cluster.world.state(), &admin, &ghcr).unwrap();
    cluster.world.command(deleted);
    cluster.publisher.publish(cluster.world.state().clone());
    let change = tokio::time::timeout(Duration::from_secs(20), changes.changed()).await;
    change.unwrap().unwrap();
    drop(cluster);
    following.await.unwrap();
    assert_eq!(*changes.borrow(), 2);
}
