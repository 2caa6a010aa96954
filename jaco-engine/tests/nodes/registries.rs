//! Tests logins at registries, from the command at one node to the pulls of all.

use std::sync::Mutex;

use axum::{
    Router,
    extract::State,
    http::{
        HeaderMap, HeaderName, StatusCode,
        header::{AUTHORIZATION, WWW_AUTHENTICATE},
    },
};
use base64::{Engine as _, engine::general_purpose::STANDARD};
use futures::TryStreamExt as _;
use jaco_client::{Apply, AuditQuery, Goal, NewRegistryLogin, StatusQuery, Wait, WaitResult};
use jaco_model::model::{AuditType, FileKind, Role};
use jaco_test_machine::reserve_address;
use tokio::net::TcpListener;

use super::{
    cluster::cluster,
    deploying::{shop, stack},
    remote::RemoteTestNode,
    *,
};

async fn answer(
    State(password): State<Arc<Mutex<String>>>,
    headers: HeaderMap,
) -> (StatusCode, [(HeaderName, &'static str); 1]) {
    let login = STANDARD.encode(format!("bob:{}", password.lock().unwrap()));
    let expected = format!("Basic {login}");
    let is_right = headers.get(AUTHORIZATION).is_some_and(|login| login == expected.as_str());
    let status = if is_right { StatusCode::OK } else { StatusCode::UNAUTHORIZED };
    (status, [(WWW_AUTHENTICATE, "Basic realm=\"registry\"")])
}

/// Starts a registry that knows only `bob`, with this password. Returns its address.
async fn start_registry(password: Arc<Mutex<String>>) -> String {
    let listener = TcpListener::bind(reserve_address()).await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let router = Router::new().fallback(answer).with_state(password);
    tokio::spawn(async move { axum::serve(listener, router).await });
    address
}

/// Returns a login for the images of `acme`.
fn login(address: &str, password: &str) -> NewRegistryLogin {
    let registry = format!("{address}/acme").parse().unwrap();
    NewRegistryLogin::new(registry, "bob".to_owned(), password.to_owned())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_node_pulls_with_the_newest_login_at_once() {
    let hosts = cluster(&["a", "b"]).await;
    let password = Arc::new(Mutex::new("first".to_owned()));
    let address = start_registry(Arc::clone(&password)).await;
    let image = format!("{address}/acme/web:1");
    for host in &hosts {
        host.runtime.require_login(&image, "bob", "first");
    }
    let client = hosts[0].client();
    let other = hosts[1].client();
    let web = format!("services: {{web: {{image: '{image}', deploy: {{replicas: 2}}}}}}\n");
    client.apply(Apply { compose: web, ..stack("", 1) }).await.unwrap();
    let deployment = shop();
    let service = None;
    let revision = None;
    let wait = Wait { deployment, service, goal: Goal::Running, revision, timeout: TEST_TIMEOUT };
    let result = client.wait(&wait, |_| ()).await.unwrap();
    let WaitResult::Failed(reasons) = &result else { panic!("{result:?}") };
    let expected = "(without credentials; `jaco registry login` stores them)";
    assert!(reasons.iter().any(|reason| reason.contains(expected)), "{reasons:?}");

    let refused = client.log_in_to_registry(&login(&address, "wrong")).await;
    assert_eq!(code(refused), ErrorCode::RegistryLoginRefused);
    assert_eq!(client.registry_logins().await.unwrap(), []);
    let stored = other.log_in_to_registry(&login(&address, "first")).await.unwrap();
    assert!(stored.changed && stored.checked, "{stored:?}");
    // The pauses between two attempts have grown, but another login ends them.
    eventually(&client, "a replica on each node", |_| {
        let have_started = hosts.iter().all(|host| !host.runtime.containers().is_empty());
        std::future::ready(have_started.then_some(()))
    })
    .await;

    "second".clone_into(&mut password.lock().unwrap());
    let stale = client.log_in_to_registry(&login(&address, "first")).await;
    assert_eq!(code(stale), ErrorCode::RegistryLoginRefused);
    assert!(client.log_in_to_registry(&login(&address, "second")).await.unwrap().changed);
    let logins = client.registry_logins().await.unwrap();
    assert_eq!(logins.len(), 1);
    assert_eq!(logins[0].username.as_deref(), Some("bob"));
    assert_eq!(client.files(FileKind::Secret).await.unwrap(), [], "it is no secret for containers");

    let registry = logins[0].registry.clone();
    client.log_out_of_registry(&registry).await.unwrap();
    let missing = client.log_out_of_registry(&registry).await;
    assert_eq!(code(missing), ErrorCode::RegistryLoginNotFound);
    let types = [AuditType::RegistryCredentialUpsert, AuditType::RegistryCredentialRemove];
    let events = client.audit_log(&AuditQuery::default().with_types(types)).await.unwrap();
    let events: Vec<_> = events.try_collect().await.unwrap();
    assert_eq!(events.len(), 3);
    assert!(!format!("{events:?}").contains("second"));
    for host in hosts {
        host.node.shutdown().await.unwrap();
    }
}

#[tokio::test]
async fn only_administrators_see_and_change_logins() {
    let remote = RemoteTestNode::start().await;
    let address = start_registry(Arc::new(Mutex::new("first".to_owned()))).await;
    remote.node.client().log_in_to_registry(&login(&address, "first")).await.unwrap();
    let image = format!("{address}/acme/web:1");
    remote.runtime.require_login(&image, "bob", "second");
    let web = format!("services: {{web: {{image: '{image}'}}}}\n");
    remote.node.client().apply(Apply { compose: web, ..stack("", 1) }).await.unwrap();
    for role in [Role::Viewer, Role::Deployer] {
        let token = remote.token(&format!("one-{role:?}"), role, None).await;
        let client = remote.with_token(&token).await;
        assert_eq!(code(client.registry_logins().await), ErrorCode::PermissionDenied);
        let stored = client.log_in_to_registry(&login(&address, "first")).await;
        assert_eq!(code(stored), ErrorCode::PermissionDenied);
        let registry = login(&address, "").registry;
        let removed = client.log_out_of_registry(&registry).await;
        assert_eq!(code(removed), ErrorCode::PermissionDenied);
        // Everyone who sees the deployment sees why it does not run.
        let status = eventually(&client, "the refused pull", |client| async move {
            let status = client.status(&StatusQuery::default()).await.ok()?;
            let text = format!("{status:?}");
            text.contains("(with the cluster's credentials; ").then_some(text)
        })
        .await;
        assert!(!status.contains("bob"), "{status}");
    }
    remote.node.shutdown().await.unwrap();
}
