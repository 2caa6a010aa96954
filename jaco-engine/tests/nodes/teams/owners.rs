//! Tests who owns volumes, networks, domains and sent files, and what owners and operators get to see.

use jaco_model::model::{FindingOutcome, RouteOptions};

use super::*;
use crate::{certs::self_signed, cluster::archive};

const MOUNT: &str = "volumes: ['data:/data']";
const BACKEND: &str = "networks: {backend: {name: backend}}";

fn on_backend(deployment: &str) -> Apply {
    manifest(deployment, "networks: [backend]", BACKEND)
}

fn warnings(applied: &Applied) -> Vec<&str> {
    applied.warnings.iter().map(|warning| warning.message.as_str()).collect()
}

/// Returns what the doctor says about resources that deployments use without permission.
async fn list_exceptions(client: &Client) -> Vec<String> {
    let reports = client.diagnose(None, false).await.unwrap();
    let findings = reports.into_iter().flat_map(|report| report.findings);
    let exceptions = findings.filter(|finding| finding.subject.starts_with("access"));
    let describe = |finding: jaco_model::model::Finding| match finding.outcome {
        FindingOutcome::Skipped { why } => why,
        other => panic!("{other:?}"),
    };
    exceptions.map(describe).collect()
}

#[tokio::test]
async fn a_volume_name_that_another_team_has_taken_is_refused_also_after_a_delete() {
    let teams = Teams::start().await;
    let named = |deployment| manifest(deployment, MOUNT, "volumes: {data: {name: pgdata}}");
    deploy(&teams.b, named("b-app")).await;
    teams.share("network:proxy").await;
    for _ in ["running", "deleted"] {
        let error = refusal(teams.a.apply(named("a-app")).await);
        assert_eq!(error.code, ErrorCode::PermissionDenied);
        assert_eq!(error.message, "team-a may not use volume pgdata of deployment b-app");
        let command = "`jaco cluster set shared_resources volume:pgdata,network:proxy`";
        assert!(error.details["hint"].contains(command), "{error:?}");
        let _ = teams.b.delete(&name("b-app"), false).await;
        wait_for(&teams.b, &name("b-app"), Goal::Removed, None).await;
    }
    let applied = teams.root.apply(named("a-app")).await.unwrap();
    assert_eq!(warnings(&applied), ["a-app now uses volume pgdata of deployment b-app"]);
    teams.end().await;
}

#[tokio::test]
async fn the_default_name_of_a_volume_cannot_be_taken_before_its_deployment_exists() {
    let teams = Teams::start().await;
    let early = manifest("b-app", MOUNT, "volumes: {data: {name: jaco_a-app_data}}");
    assert_eq!(code(teams.b.apply(early).await), ErrorCode::PermissionDenied);
    teams.end().await;
}

#[tokio::test]
async fn a_volume_that_was_given_read_only_does_not_become_writable() {
    let teams = Teams::start().await;
    deploy(&teams.a, manifest("a-app", MOUNT, "volumes: {data: {}}")).await;
    let theirs = "volumes: {data: {external: true, name: jaco_a-app_data}}";
    let reader = || manifest("b-app", "volumes: ['data:/data:ro']", theirs);
    deploy(&teams.root, reader()).await;
    teams.b.apply(reader()).await.unwrap();
    let writer = manifest("b-app", MOUNT, theirs);
    assert_eq!(code(teams.b.apply(writer).await), ErrorCode::PermissionDenied);
    let (digest, file) = archive("of B");
    teams.b.put_content(digest, file).await.unwrap();
    let label = format!("jaco.io/content-of.jaco_a-app_data={digest}");
    let filler = format!("volumes: ['data:/data:ro'], deploy: {{labels: ['{label}']}}");
    let applied = teams.b.apply(manifest("b-app", &filler, theirs)).await.unwrap();
    assert!(!applied.changed, "a label cannot make a node deliver files to the volume");

    let volumes = teams.a.volume_details(false).await.unwrap();
    let users: Vec<&str> = volumes[0].users.iter().map(|user| user.deployment.as_str()).collect();
    assert_eq!(users, ["a-app", "b-app"], "the owner sees who uses its volume");
    teams.end().await;
}

#[tokio::test]
async fn a_volume_of_the_host_cannot_be_adopted_either() {
    let teams = Teams::start().await;
    let idle = format!("{MOUNT}, deploy: {{replicas: 0}}");
    teams.b.apply(manifest("b-app", &idle, "volumes: {data: {name: later}}")).await.unwrap();
    teams.create_host_volume("later").await;
    let node = "node-a".parse().unwrap();
    let adopted = teams.b.adopt_volumes(&["b-app/data".to_owned()], &node).await;
    assert_eq!(code(adopted), ErrorCode::PrivilegeDenied);
    teams.end().await;
}

#[tokio::test]
async fn a_network_stays_with_its_first_user_who_sees_the_others() {
    let teams = Teams::start().await;
    // The deployment of team B is the older one, and team A's first revision is soon forgotten.
    teams.root.set_setting("revision_retention", "2").await.unwrap();
    teams.b.apply(manifest("b-app", "", "")).await.unwrap();
    teams.a.apply(on_backend("a-db")).await.unwrap();
    let applied = teams.root.apply(on_backend("b-app")).await.unwrap();
    assert_eq!(warnings(&applied)[0], "b-app now uses network backend of deployment a-db");
    for version in 0..4 {
        let service = format!("networks: [backend], labels: [version={version}]");
        deploy(&teams.a, manifest("a-db", &service, BACKEND)).await;
    }
    assert_eq!(code(teams.b.apply(on_backend("b-two")).await), ErrorCode::PermissionDenied);
    let on_purpose = "networks: {backend: {external: true}}";
    let applied =
        teams.a.apply(manifest("a-web", "networks: [backend]", on_purpose)).await.unwrap();
    assert!(!warnings(&applied).join("\n").contains("now uses"), "{:?}", applied.warnings);

    let members = async |client: &Client| client.networks().await.unwrap().remove(0).services;
    assert_eq!(members(&teams.a).await, ["a-db/web", "a-web/web", "b-app/web"]);
    assert_eq!(members(&teams.b).await, ["b-app/web"]);
    teams.end().await;
}

#[tokio::test]
async fn what_runs_is_applied_again_and_the_doctor_lists_it_until_it_is_shared() {
    let teams = Teams::start().await;
    teams.a.apply(on_backend("a-db")).await.unwrap();
    teams.root.apply(on_backend("b-app")).await.unwrap();
    let changed = manifest("b-app", "networks: [backend], labels: [version=2]", BACKEND);
    assert!(teams.b.apply(changed).await.unwrap().changed);
    for client in [&teams.root, &teams.a, &teams.b] {
        let exceptions = list_exceptions(client).await;
        let [exception] = exceptions.as_slice() else { panic!("{exceptions:?}") };
        assert!(exception.starts_with("b-app uses network backend of deployment a-db"));
        assert!(exception.contains("jaco cluster set shared_resources network:backend"));
    }
    let outsider = teams.connect(&token("team-c", Role::Viewer, "c-*")).await;
    assert_eq!(list_exceptions(&outsider).await, [""; 0]);
    teams.share("Network:backend").await;
    assert_eq!(list_exceptions(&teams.root).await, [""; 0]);
    teams.end().await;
}

#[tokio::test]
async fn the_owner_of_a_domain_sees_the_paths_of_others_without_their_options() {
    let teams = Teams::start().await;
    let route = |deployment, options: &str| {
        routed(manifest(deployment, "", ""), &format!("domain: shop.example, tls: off, {options}"))
    };
    teams.a.apply(route("a-app", "path: /")).await.unwrap();
    let login = route("b-app", "path: /login, headers: {request: {set: {X-Key: of-b}}}");
    let applied = teams.root.apply(login).await.unwrap();
    assert_eq!(warnings(&applied), ["b-app now uses domain shop.example of deployment a-app"]);
    let routes = teams.a.route("shop.example").await.unwrap().stored.routes;
    let paths: Vec<&str> = routes.iter().map(|stored| stored.route.path.as_str()).collect();
    assert_eq!((paths, &routes[1].route.options), (vec!["/", "/login"], &RouteOptions::default()));
    let routes = teams.b.route("shop.example").await.unwrap().stored.routes;
    let [own] = routes.as_slice() else { panic!("{routes:?}") };
    assert_eq!(own.route.options.headers.request.set["x-key"], "of-b");
    teams.end().await;
}

#[tokio::test]
async fn a_team_keeps_the_routes_that_it_runs_below_the_domain_of_another() {
    let teams = Teams::start().await;
    let route = |deployment, keys, domain: &str| {
        routed(manifest(deployment, keys, ""), &format!("domain: '{domain}', tls: off"))
    };
    deploy(&teams.a, route("a-app", "", "shop.example")).await;
    for (deployment, domain) in [("b-one", "login.shop.example"), ("b-all", "*.shop.example")] {
        let error = refusal(teams.b.apply(route(deployment, "", domain)).await);
        assert_eq!(error.code, ErrorCode::PermissionDenied);

        deploy(&teams.root, route(deployment, "", domain)).await;
        deploy(&teams.b, route(deployment, "environment: {VERSION: '2'}", domain)).await;
        let deployment = name(deployment);
        teams.b.rollback(&deployment, Some(1)).await.unwrap();
        teams.b.stop(&deployment).await.unwrap();
        teams.b.start(&deployment).await.unwrap();
        teams.b.restart(&deployment, &[]).await.unwrap();
    }
    teams.end().await;
}

#[tokio::test]
async fn an_imported_certificate_that_nobody_uses_must_be_shared_first() {
    let teams = Teams::start().await;
    teams.root.import_cert(&self_signed("*.shop.example")).await.unwrap();
    let pay =
        || routed(manifest("b-app", "", ""), "domain: pay.shop.example, tls: '*.shop.example'");
    let error = refusal(teams.b.apply(pay()).await);
    assert_eq!(error.code, ErrorCode::PermissionDenied);
    assert!(error.details["hint"].contains("'certificate:*.shop.example'"), "{error:?}");
    teams.share("certificate:*.shop.example").await;
    teams.b.apply(pay()).await.unwrap();
    teams.end().await;
}

#[tokio::test]
async fn automatic_tls_does_not_lead_to_the_certificate_of_another_deployment() {
    let teams = Teams::start().await;
    let route = |deployment, route| routed(manifest(deployment, "", ""), route);
    for domain in ["*.shop.example", "b.example"] {
        teams.root.import_cert(&self_signed(domain)).await.unwrap();
    }
    teams
        .root
        .apply(route("a-app", "domain: pay.shop.example, tls: '*.shop.example'"))
        .await
        .unwrap();
    teams.share("domain:*.shop.example").await;
    let error = refusal(teams.b.apply(route("b-app", "domain: '*.shop.example', tls: auto")).await);
    assert_eq!(error.message, "team-b may not use certificate *.shop.example of deployment a-app");
    teams.b.apply(route("b-app", "domain: b.example, tls: auto")).await.unwrap();
    teams.end().await;
}

#[tokio::test]
async fn the_digest_of_a_file_gives_neither_the_file_nor_a_sign_of_it() {
    let teams = Teams::start().await;
    let (digest, file) = archive("password=of A");
    let mount = format!(
        "volumes: [{{type: bind, source: 'content:{digest}', target: /conf, read_only: true}}]"
    );
    teams.a.put_content(digest, file.clone()).await.unwrap();
    teams.a.apply(manifest("a-app", &mount, "")).await.unwrap();
    assert_eq!(teams.a.missing_contents(&[digest]).await.unwrap(), []);
    assert_eq!(teams.b.missing_contents(&[digest]).await.unwrap(), [digest]);
    assert_eq!(code(teams.b.apply(manifest("b-app", &mount, "")).await), ErrorCode::ContentMissing);
    // Two teams may well have the same file.
    teams.b.put_content(digest, file).await.unwrap();
    teams.b.apply(manifest("b-app", &mount, "")).await.unwrap();
    teams.end().await;
}

#[tokio::test]
async fn a_dry_run_reports_the_conflicts_of_an_apply() {
    let teams = Teams::start().await;
    let served = |deployment, tls: &str, path: &str| {
        let route = format!("domain: shop.example, tls: {tls}, path: {path}");
        routed(manifest(deployment, "", ""), &route)
    };
    teams.a.apply(manifest("a-db", "ports: ['18080:80']", "")).await.unwrap();
    teams.a.apply(served("a-app", "off", "/")).await.unwrap();
    for (apply, conflict) in [
        (manifest("b-app", "ports: ['18080:80']", ""), ErrorCode::PortConflict),
        (served("b-app", "off", "/"), ErrorCode::RouteConflict),
        (served("b-app", "auto", "/other"), ErrorCode::RouteTlsMixed),
    ] {
        let dry_run = refusal(teams.root.apply(Apply { dry_run: true, ..apply.clone() }).await);
        assert_eq!((dry_run.code, dry_run), (conflict, refusal(teams.root.apply(apply).await)));
    }
    assert_eq!(code(teams.b.apply(served("b-app", "off", "/")).await), ErrorCode::RouteConflict);
    teams.end().await;
}

#[tokio::test]
async fn of_two_teams_that_name_a_new_network_at_the_same_time_one_gets_it() {
    let teams = Teams::start().await;
    for round in 0..8 {
        let network = format!("networks: {{backend: {{name: net{round}}}}}");
        let join = |team| manifest(&format!("{team}-{round}"), "networks: [backend]", &network);
        let (a, b) = tokio::join!(teams.a.apply(join("a")), teams.b.apply(join("b")));
        assert!(a.is_ok() != b.is_ok(), "{a:?} {b:?}");
    }
    teams.end().await;
}
