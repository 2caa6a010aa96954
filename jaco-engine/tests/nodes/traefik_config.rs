//! Tests the setting `traefik_config`, to which the Traefik labels of deployments refer.

use std::{collections::BTreeMap, fs};

use jaco_backup::RecoveryKey;
use jaco_client::{IssueToken, Manifest, TraefikConfig};
use jaco_model::model::{AuditKind, OperatorAction, ProblemKind, Role};

use super::{
    cluster::cluster,
    deploying::{shop, stack},
    remote::RemoteTestNode,
    restoring::{back_up, stage},
    *,
};

/// The digits of a password hash, which only the routes may get.
const SECRET: &str = "W6ph5Mm5Pz8GgiULbPgzG37mj9g=";

fn with_users(users: &[&str]) -> TraefikConfig {
    let users: Vec<_> = users.iter().map(|user| format!("'{user}:{{SHA}}{SECRET}'")).collect();
    let users = users.join(", ");
    let text =
        format!("http:\n  middlewares:\n    staff:\n      basicAuth:\n        users: [{users}]\n");
    TraefikConfig::from_text(text).unwrap()
}

/// Returns a manifest whose route needs the middleware of the cluster.
fn guarded(version: u32) -> Manifest {
    let compose = format!(
        "services:
  web:
    image: web:1
    environment: {{VERSION: '{version}', URL: '${{JACO_URL:-none}}'}}
    volumes: ['data:/data']
    labels:
      traefik.enable: 'true'
      traefik.http.routers.web.rule: Host(`shop.test`)
      traefik.http.routers.web.middlewares: staff@file
      traefik.http.services.web.loadbalancer.server.port: '80'
volumes: {{data: {{}}}}
"
    );
    Manifest::from_text("deployment: shop\nroutes_from_labels: traefik\n", compose)
}

/// Returns the users of the route of `shop`, with their password hashes.
fn stored_users(node: &Node) -> BTreeMap<String, String> {
    let membership = node.membership().unwrap();
    let state = membership.state.newest();
    let revision = state.active_revision(&shop()).unwrap();
    let open = jaco_control::admission::open_definition;
    let mut document = open(&state, &membership.keyring, &shop(), revision).unwrap();
    let users = document.routes.remove(0).options.basic_auth;
    users.into_iter().map(|(user, password)| (user, password.0)).collect()
}

async fn list_outdated(client: &Client) -> Vec<String> {
    let problems = client.problems().await.unwrap().into_iter();
    let outdated = problems.filter(|problem| problem.kind == ProblemKind::RoutesOutdated);
    outdated.map(|problem| problem.id).collect()
}

async fn connect(remote: &RemoteTestNode, name: &str, role: Role, deployments: &[&str]) -> Client {
    let request = IssueToken {
        identity: name.parse().unwrap(),
        role,
        deployments: deployments.iter().map(ToString::to_string).collect(),
        allow_privileged: false,
        ttl: None,
        rotate: false,
    };
    let token = remote.node.client().issue_token(&request).await.unwrap().token;
    remote.with_token(&token).await
}

/// Returns whether any file below a directory contains the text.
fn is_on_disk(directory: &Path, text: &str) -> bool {
    fs::read_dir(directory).unwrap().map(|entry| entry.unwrap().path()).any(|path| {
        if path.is_dir() {
            return is_on_disk(&path, text);
        }
        fs::read(&path).is_ok_and(|bytes| String::from_utf8_lossy(&bytes).contains(text))
    })
}

#[tokio::test]
async fn a_limited_deployer_uses_the_middlewares_without_seeing_their_secrets() {
    let remote = RemoteTestNode::start().await;
    let admin = remote.node.client();
    let deployer = connect(&remote, "ci", Role::Deployer, &["shop", "shop-*"]).await;
    let refused = deployer.deploy(&guarded(1)).await.map(drop).unwrap_err();
    assert!(refused.to_string().contains("staff"), "{refused}");

    admin.set_traefik_config(&with_users(&["ann"])).await.unwrap();
    deployer.deploy(&guarded(1)).await.unwrap();
    assert!(stored_users(&remote.node)["ann"].contains(SECRET));

    // A preview is made before the client knows the setting.
    let mut preview = guarded(1);
    preview.set_preview("pr-1", Duration::from_secs(3600)).unwrap();
    let name = deployer.deploy(&preview).await.unwrap().deployment.clone();
    let document = deployer.deployment(&name, None, true).await.unwrap().document;
    let (_, web) = document.services.values().next().unwrap();
    assert_eq!(web.environment["URL"], Some(document.routes[0].url()));

    let masked = deployer.traefik_config().await.unwrap();
    assert!(masked.as_str().contains("staff"), "{}", masked.as_str());
    let state = remote.node.membership().unwrap().state.newest();
    let changes: Vec<_> =
        state.audit_after(0).filter(|event| event.kind == AuditKind::SettingsChanged).collect();
    assert_eq!(changes.len(), 1);
    let settings = admin.settings().await.unwrap();
    let shown = format!("{} {changes:?} {settings:?} {document:?}", masked.as_str());
    assert!(!shown.contains(SECRET), "{shown}");
    assert!(is_on_disk(&remote.data_dir(), "shop.test") && !is_on_disk(&remote.data_dir(), SECRET));
}

#[tokio::test]
async fn only_an_unlimited_administrator_sets_a_valid_text_of_limited_size() {
    let remote = RemoteTestNode::start().await;
    let admin = remote.node.client();
    let config = with_users(&["ann"]);
    for (name, role, limit) in [("ci", Role::Deployer, &[][..]), ("team", Role::Admin, &["shop"])] {
        let client = connect(&remote, name, role, limit).await;
        assert_eq!(code(client.set_traefik_config(&config).await), ErrorCode::PermissionDenied);
    }
    admin.set_traefik_config(&config).await.unwrap();
    let masked = admin.traefik_config().await.unwrap();

    // Placeholders must not become passwords.
    let large = format!("{}# {}\n", config.as_str(), "x".repeat(256 << 10));
    for text in ["http: [", &large, masked.as_str()] {
        let refused = admin.set_setting("traefik_config", text).await;
        assert_eq!(code(refused), ErrorCode::ValidationFailed, "{text:.80}");
    }
    let size = format!("({} bytes)", config.as_str().len());
    assert_eq!(admin.settings().await.unwrap()["traefik_config"], size);

    admin.set_traefik_config(&TraefikConfig::default()).await.unwrap();
    assert_eq!(admin.settings().await.unwrap()["traefik_config"], "");
    assert_eq!(admin.traefik_config().await.unwrap(), TraefikConfig::default());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn routes_with_old_guards_are_a_problem_until_they_are_applied_again() {
    let hosts = cluster(&["a", "b"]).await;
    let client = hosts[1].client();
    client.set_traefik_config(&with_users(&["ann", "bob"])).await.unwrap();
    client.deploy(&guarded(1)).await.unwrap();
    let plain = jaco_client::Apply { jaco: "deployment: blog\n".to_owned(), ..stack("hello", 1) };
    client.apply(plain).await.unwrap();
    assert_eq!(list_outdated(&client).await, [""; 0]);

    let changed = client.set_traefik_config(&with_users(&["ann"])).await.unwrap();
    assert_eq!(changed.outdated_deployments, [shop()]);
    let problems = client.problems().await.unwrap();
    let problem = problems.iter().find(|problem| problem.id == "traefik/shop").unwrap();
    let apply = OperatorAction::Apply { deployment: shop(), builds: false };
    assert_eq!(problem.remedies[0].action, apply);

    // Neither scaling nor a restart translates labels.
    client.scale(&shop(), &[("web".parse().unwrap(), 0)].into()).await.unwrap();
    client.restart(&shop(), &[]).await.unwrap();
    assert_eq!(list_outdated(&client).await, ["traefik/shop"]);

    client.deploy(&guarded(2)).await.unwrap();
    assert_eq!(Vec::from_iter(stored_users(&hosts[1].node).into_keys()), ["ann"]);
    assert_eq!(list_outdated(&client).await, [""; 0]);

    let (_, warnings) = client.rollback_with_warnings(&shop(), Some(1), &[]).await.unwrap();
    assert!(
        warnings.iter().any(|warning| warning.message.contains("traefik_config")),
        "{warnings:?}"
    );
    assert_eq!(list_outdated(&client).await, ["traefik/shop"]);
    client.deploy(&guarded(2)).await.unwrap();

    // A change that does not affect the routes needs no new revision.
    let commented = format!("# Ask Ann.\n{}", with_users(&["ann"]).as_str());
    client.set_setting("traefik_config", &commented).await.unwrap();
    assert_eq!(list_outdated(&client).await, ["traefik/shop"]);
    assert!(!client.deploy(&guarded(2)).await.unwrap().changed);
    assert_eq!(list_outdated(&client).await, [""; 0]);

    let same = TraefikConfig::from_text(commented).unwrap();
    assert_eq!(client.set_traefik_config(&same).await.unwrap().outdated_deployments, [""; 0]);
    let cleared = client.set_traefik_config(&TraefikConfig::default()).await.unwrap();
    assert_eq!(cleared.outdated_deployments, [shop()]);
}

#[tokio::test]
async fn no_change_removes_a_guard_without_a_warning_or_shows_its_hash() {
    let labels = format!(
        "['traefik.http.routers.site.rule=Host(`shop.test`)', \
         'traefik.http.routers.admin.rule=Host(`shop.test`) && PathPrefix(`/admin`)', \
         'traefik.http.routers.admin.middlewares=staff', \
         'traefik.http.middlewares.staff.basicAuth.users=ann:{{SHA}}{SECRET}', \
         'traefik.http.services.web.loadbalancer.server.port=80']"
    );
    let compose = format!("services: {{web: {{image: 'web:1', labels: {labels}}}}}");
    let jaco = "deployment: shop\nroutes_from_labels: traefik\n";
    let locked = Manifest::from_text(jaco, &compose);
    let route = "routes: [{domain: shop.test, service: web, port: 80}]";
    let open = Manifest::from_text(format!("{jaco}{route}"), &compose);
    let lost = "shop.test/admin (guards: HTTPS; basic_auth ann → HTTPS only)";

    let remote = RemoteTestNode::start().await;
    let client = remote.node.client();
    let shown = format!("{:?}", client.diff(&locked).await.unwrap().differences);
    assert!(shown.contains("basicAuth.users") && !shown.contains(SECRET), "{shown}");

    client.deploy(&open).await.unwrap();
    assert_eq!(client.deploy(&locked).await.unwrap().warnings, []);
    let document = client.deployment(&shop(), None, true).await.unwrap().document;
    assert!(!serde_json::to_string(&document).unwrap().contains(SECRET));

    let warnings = client.diff(&open).await.unwrap().warnings;
    let [replaced, removed] = &warnings[..] else { panic!("{warnings:?}") };
    assert!(replaced.message.contains("middleware `staff`"), "{replaced:?}");
    assert!(removed.message.ends_with(lost), "{removed:?}");

    let (_, warnings) = client.rollback_with_warnings(&shop(), Some(1), &[]).await.unwrap();
    assert!(warnings.iter().any(|warning| warning.message.ends_with(lost)), "{warnings:?}");
}

#[tokio::test]
async fn a_restored_cluster_has_the_setting_and_knows_which_routes_are_outdated() {
    let dir = tempfile::tempdir().unwrap();
    let runtime = Arc::new(FakeRuntime::new());
    let node = start(dir.path(), &runtime).await;
    node.init(&"admin".parse().unwrap()).await.unwrap();
    let client = node.client();
    client.set_traefik_config(&with_users(&["ann"])).await.unwrap();
    client.deploy(&guarded(1)).await.unwrap();
    client.set_traefik_config(&with_users(&["bob"])).await.unwrap();
    client.rotate_key().await.unwrap();

    let key = RecoveryKey::generate();
    let backup = back_up(&node, &key, dir.path());
    node.shutdown().await.unwrap();
    stage(dir.path(), &backup, key);

    let node = start(dir.path(), &runtime).await;
    assert_eq!(list_outdated(&node.client()).await, ["traefik/shop"]);
    eventually(&node.client(), "an apply", |client| async move {
        client.deploy(&guarded(1)).await.ok().map(drop)
    })
    .await;
    assert!(stored_users(&node)["bob"].contains(SECRET));
}
