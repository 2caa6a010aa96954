//! Tests who reaches the host, another project's network or authentication service, and a contested port.

use super::*;

#[track_caller]
fn assert_warns(applied: &Applied, phrase: &str) {
    assert!(
        applied.warnings.iter().any(|warning| warning.message.contains(phrase)),
        "{:?}",
        applied.warnings
    );
}

#[tokio::test]
async fn host_gateway_opens_the_host_only_with_the_privilege() {
    let teams = Teams::start().await;
    let app = |rest| manifest("a-app", "extra_hosts: ['host.docker.internal:host-gateway']", rest);
    let is_open = async || {
        teams.root.deployment(&name("a-app"), None, false).await.unwrap().document.networks["default"].has_host_access()
    };
    assert_warns(&deploy(&teams.a, app("")).await, "reaches only DNS");
    assert!(!is_open().await);
    assert_warns(&deploy(&teams.root, app("")).await, "jaco.io/host-access");
    assert!(!deploy(&teams.a, app("")).await.changed && is_open().await);
    deploy(&teams.root, app("networks: {default: {labels: [jaco.io/host-access=false]}}")).await;
    assert!(!is_open().await);
    teams.end().await;
}

#[tokio::test]
async fn the_default_network_and_the_authentication_of_another_team_need_its_consent() {
    let teams = Teams::start().await;
    let joining = |deployment| {
        manifest(deployment, "", "networks: {default: {external: true, name: b_sso_default}}")
    };
    let members = async || {
        teams
            .root
            .networks()
            .await
            .unwrap()
            .into_iter()
            .find(|network| network.name == "b-sso/default")
            .unwrap()
            .services
    };
    // Coming first gains nothing.
    deploy(&teams.a, joining("a-app")).await;
    deploy(&teams.root, joining("b-app")).await;
    deploy(&teams.b, manifest("b-sso", "", "")).await;
    assert_eq!(members().await, ["b-app/web", "b-sso/web"]);
    let both = || routed(joining("a-app"), "auth: {service: b-sso/web, port: 1, path: /}");
    let error = refusal(teams.a.apply(both()).await);
    assert!(error.details["hint"].contains("network:b-sso/default,auth:b-sso/web"), "{error:?}");
    teams.share("network:b-sso/default,auth:b-sso/web").await;
    deploy(&teams.a, both()).await;
    assert_eq!(members().await.len(), 3);
    assert_eq!(
        refusal(teams.a.begin_maintenance(&name("b-sso"), &[]).await).code,
        ErrorCode::PermissionDenied
    );
    assert_eq!(
        refusal(teams.b.begin_maintenance(&name("b-sso"), &split("office")).await).code,
        ErrorCode::ValidationFailed
    );
    teams.end().await;
}

#[tokio::test]
async fn a_loopback_port_stays_with_its_first_deployment() {
    let teams = Teams::start().await;
    let bound =
        |deployment| manifest(deployment, "ports: ['127.0.42.1:18080:80', '127.0.42.1:22:22']", "");
    let owners = async || {
        assert_eq!(teams.root.ports().await.unwrap(), []);
        let ports = teams.root.bound_ports().await.unwrap();
        Vec::from_iter(ports.into_iter().map(|bound| bound.port.deployment))
    };
    deploy(&teams.a, manifest("a-app", "", "")).await;
    assert_warns(&deploy(&teams.b, bound("b-app")).await, "22/tcp is not published");
    assert_warns(&deploy(&teams.a, bound("a-app")).await, "leads to deployment b-app");
    assert_eq!(owners().await, [name("b-app")]);
    deploy(&teams.b, manifest("b-app", "", "")).await;
    assert_eq!(owners().await, [name("a-app")]);
    teams.end().await;
}
