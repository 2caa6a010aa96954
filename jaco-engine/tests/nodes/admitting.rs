//! Tests which manifests are accepted from which callers, and the audit events about them.

use futures::TryStreamExt as _;
use jaco_client::{Apply, AuditQuery, IssueToken};
use jaco_manifest::{Source, check};
use jaco_model::model::{AuditType, Role};

use super::{deploying::stack, remote::RemoteTestNode, *};

#[tokio::test]
async fn the_answer_to_an_apply_is_the_list_of_the_validator() {
    let remote = RemoteTestNode::start().await;
    let broken = || Apply {
        jaco: "deployment: shop\nroutes: [{service: wbe, port: 80}, {service: wbe, port: 0}]\n"
            .to_owned(),
        compose:
            "services:\n  web:\n    imagge: web:1\n    restart: always\n    ports: [x, '80:80']\n  \
                  api: {image: a, depends_on: [wbe]}\n"
                .to_owned(),
        ..stack("", 1)
    };
    let source = |name: String, text: String| Source { name, text };
    let jaco = broken();
    let compose = broken();
    let found =
        check(&source(jaco.jaco_name, jaco.jaco), &source(compose.compose_name, compose.compose))
            .unwrap_err();
    assert!(found.len() >= 6, "{found:?}");
    for dry_run in [true, false] {
        let refused = remote.node.client().apply(Apply { dry_run, ..broken() }).await;
        let Err(Error::Api(error)) = refused else { panic!("it was accepted") };
        assert_eq!(error.diagnostics, found);
    }
    remote.node.shutdown().await.unwrap();
}

/// Returns a stack that mounts a directory of its host.
fn mounting(path: &str) -> Apply {
    Apply {
        compose: format!("services: {{web: {{image: web:1, volumes: ['{path}:/d']}}}}\n"),
        ..stack("", 1)
    }
}

/// Returns an apply as a dry run and as a change. Both must have the same result.
fn dry_run_and_apply(apply: impl Fn() -> Apply) -> [Apply; 2] {
    [Apply { dry_run: true, ..apply() }, apply()]
}

/// Returns the identity and the reasons of every audited admission.
pub(super) async fn admissions(client: &Client) -> Vec<(String, String)> {
    let types = [AuditType::PrivilegedWorkloadAdmitted];
    let events = client.audit_log(&AuditQuery::default().with_types(types)).await.unwrap();
    let events: Vec<_> = events.try_collect().await.unwrap();
    events
        .into_iter()
        .map(|e| (e.actor.identity.to_string(), e.payload["reasons"].clone()))
        .collect()
}

#[tokio::test]
async fn operators_say_which_directories_everyone_may_mount() {
    let remote = RemoteTestNode::start().await;
    let client = remote.node.client();
    let anybody = remote.token("anybody", Role::Deployer, None).await;
    let anybody = remote.with_token(&anybody).await;
    let refused = async |path: &str| {
        for apply in dry_run_and_apply(|| mounting(path)) {
            assert_eq!(code(anybody.apply(apply).await), ErrorCode::PrivilegeDenied, "{path}");
        }
    };
    refused("/srv/data").await;
    client.set_setting("bind_allowlist", "/srv/data/,/mnt").await.unwrap();
    assert_eq!(client.settings().await.unwrap()["bind_allowlist"], "/mnt,/srv/data");
    for path in ["/srv/database", "/srv", "/srv/data/docker.sock", "/etc", "/srv/data/../../etc"] {
        refused(path).await;
    }
    for apply in dry_run_and_apply(|| mounting("/srv/data/x")) {
        anybody.apply(apply).await.unwrap();
    }
    assert_eq!(admissions(&client).await, [], "nothing had to be admitted");
    for wrong in ["/", "srv", "/etc/ssl", "/srv/../etc"] {
        let setting = client.set_setting("bind_allowlist", wrong).await;
        assert_eq!(code(setting), ErrorCode::ValidationFailed, "{wrong}");
    }
    client.set_setting("bind_allowlist", "").await.unwrap();
    refused("/srv/data/y").await;
    remote.node.shutdown().await.unwrap();
}

#[tokio::test]
async fn rights_are_given_to_callers_and_the_audit_log_keeps_who_and_why() {
    let remote = RemoteTestNode::start().await;
    let local = remote.node.client();
    local.set_setting("bind_allowlist", "/srv").await.unwrap();
    let plain = remote.token("plain", Role::Deployer, None).await;
    let plain = remote.with_token(&plain).await;
    let request = IssueToken {
        identity: "root-like".parse().unwrap(),
        role: Role::Deployer,
        deployments: Vec::new(),
        allow_privileged: true,
        ttl: None,
        rotate: false,
    };
    let trusted = remote.with_token(&local.issue_token(&request).await.unwrap().token).await;
    for apply in dry_run_and_apply(|| mounting("/etc")) {
        let Err(Error::Api(refused)) = plain.apply(apply).await else { panic!("it was accepted") };
        assert_eq!(refused.code, ErrorCode::PrivilegeDenied);
        assert!(refused.message.ends_with("access to the hosts: /etc (web)"), "{refused}");
        let way = "jaco token issue --name plain --role deployer --rotate --allow-privileged";
        assert!(refused.hint().is_some_and(|hint| hint.contains(way)), "{refused:?}");
    }
    for apply in dry_run_and_apply(|| mounting("/srv/x")) {
        plain.apply(apply).await.unwrap();
    }
    for apply in dry_run_and_apply(|| mounting("/etc")) {
        let warnings = trusted.apply(apply).await.unwrap().warnings;
        assert_eq!(warnings[0].message, "containers get access to their host: /etc (web)");
    }
    local.apply(mounting("/opt")).await.unwrap();
    let found = admissions(&local).await;
    let why: Vec<&str> = found.iter().map(|(_, why)| why.as_str()).collect();
    assert_eq!(why, ["/etc", "/opt"]);
    assert_eq!(found[0].0, "root-like");
    assert_ne!(found[1].0, "root-like");
    remote.node.shutdown().await.unwrap();
}
