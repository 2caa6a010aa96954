//! Compares the proxies on sets that JACO once translated wrongly.
//!
//! Each case states what Traefik does with its decisive request, so it also checks the harness.

use http::StatusCode;

use crate::{
    backends::Delivery,
    client::{ClientRequest, ProxyOutcome, Scheme},
    comparison::Comparison,
    generate::generate_requests,
    ingress::translate,
    label_set::LabelSet,
    traefik::PublicPort,
};

/// A Traefik of another project that serves only HTTPS.
const HTTPS_ONLY_PROXY: &str = r#"
image: traefik:v3.7
ports: ["80:80", "443:443"]
command:
  - --entrypoints.web.address=:80
  - --entrypoints.websecure.address=:443
  - --entrypoints.web.http.redirections.entrypoint.to=websecure
  - --entrypoints.websecure.http.tls.certresolver=le
  - --providers.docker.exposedbydefault=false
"#;

const CHALLENGED: ProxyOutcome = ProxyOutcome::Refused(StatusCode::UNAUTHORIZED);

fn deliver_root(service: &str, port: u16) -> Delivery {
    let service = service.to_owned();
    Delivery { service, port, path: "/".to_owned(), has_authorization: false, user: None }
}

/// Checks what Traefik does with a request, and that JACO keeps the rule for this request and for
/// generated ones. Returns JACO's outcome or its reason for refusing the set, and `None` if this
/// machine has no Traefik.
async fn compare(
    set: &LabelSet,
    request: ClientRequest,
    under_traefik: ProxyOutcome,
) -> Option<Result<ProxyOutcome, String>> {
    let mut comparison = Comparison::start().await?;
    comparison.traefik.load(set).await;
    let port = PublicPort::from_scheme(request.scheme);
    assert_eq!(comparison.traefik.send(port, &request).await, under_traefik, "Traefik, {request}");

    let mut requests = generate_requests(0, set);
    requests.insert(0, request);
    let report = match comparison.run(set, &requests).await {
        Ok(report) => report,
        Err(reason) => return Some(Err(reason)),
    };
    if let Some(fault) = report.faults.values().next() {
        panic!("{fault}");
    }
    Some(Ok(comparison.jaco.send(&requests[0]).await))
}

/// Works like `compare`, but JACO must also accept the set and treat the request as Traefik does.
async fn assert_same(set: &LabelSet, request: ClientRequest, expected: ProxyOutcome) {
    match compare(set, request, expected.clone()).await {
        None => {}
        Some(Err(reason)) => panic!("JACO refuses the set: {reason}"),
        Some(Ok(outcome)) => assert_eq!(outcome, expected, "JACO"),
    }
}

#[tokio::test]
async fn a_guard_without_a_host_protects_every_host() {
    let set = LabelSet::from_yaml(
        r#"
services:
  traefik:
    image: traefik:v3.7
    ports: ["80:80"]
    command: [--entrypoints.web.address=:80, --providers.docker]
  web:
    image: example/app:1
    expose: ["8080"]
    labels:
      traefik.http.routers.site.rule: Host(`example.com`)
      traefik.http.routers.staff.rule: PathPrefix(`/admin`)
      traefik.http.routers.staff.priority: "500"
      traefik.http.routers.staff.middlewares: staff
      traefik.http.middlewares.staff.basicauth.users: ann:{SHA}3nsplydGlR+3Pkql/l5qI1bzx1I=
"#,
    );
    compare(&set, ClientRequest::new(Scheme::Http, "example.com", "/admin"), CHALLENGED).await;
}

#[tokio::test]
async fn a_router_without_entry_points_keeps_the_https_of_another_project() {
    let set = LabelSet::from_yaml(
        r#"
services:
  web:
    image: example/app:1
    labels:
      traefik.enable: "true"
      traefik.http.routers.site.rule: Host(`example.com`)
      traefik.http.services.site.loadbalancer.server.port: "8080"
"#,
    );
    let set = set.with_outside_proxy(HTTPS_ONLY_PROXY);

    let plain = ClientRequest::new(Scheme::Http, "example.com", "/");
    assert_same(&set, plain, ProxyOutcome::RedirectedToHttps).await;
    let secure = ClientRequest::new(Scheme::Https, "example.com", "/");
    assert_same(&set, secure, ProxyOutcome::Served(deliver_root("web", 8080))).await;
}

#[tokio::test]
async fn a_service_that_the_constraints_hide_stays_hidden() {
    let set = LabelSet::from_yaml(
        r#"
services:
  traefik:
    image: traefik:v3.7
    ports: ["80:80"]
    command:
      - --entrypoints.web.address=:80
      - --providers.docker.constraints=Label(`tier`,`public`)
  admin:
    image: example/app:1
    expose: ["8080"]
    labels:
      tier: private
      traefik.http.routers.admin.rule: Host(`admin.example.com`)
"#,
    );
    let request = ClientRequest::new(Scheme::Http, "admin.example.com", "/");
    compare(&set, request, ProxyOutcome::NoRoute).await;
}

/// The mock engine is not a Swarm, so this case does not ask Traefik.
#[test]
fn a_service_that_the_swarm_provider_does_not_expose_gets_no_route() {
    let set = LabelSet::from_yaml(
        r#"
services:
  traefik:
    image: traefik:v3.7
    ports: ["80:80"]
    command: [--entrypoints.web.address=:80, --providers.swarm.exposedbydefault=false]
  admin:
    image: example/app:1
    labels:
      traefik.http.routers.admin.rule: Host(`admin.example.com`)
      traefik.http.services.admin.loadbalancer.server.port: "8080"
"#,
    );
    // Refusing the file is right too.
    assert_eq!(translate(&set).unwrap_or_default(), []);
}

#[tokio::test]
async fn a_guard_on_the_container_of_traefik_is_not_dropped() {
    let set = LabelSet::from_yaml(
        r#"
services:
  traefik:
    image: traefik:v3.7
    ports: ["80:80"]
    command: [--entrypoints.web.address=:80, --providers.docker]
    labels:
      traefik.http.routers.staff.rule: Host(`example.com`) && PathPrefix(`/admin`)
      traefik.http.routers.staff.service: site
      traefik.http.routers.staff.middlewares: office
      traefik.http.middlewares.office.ipallowlist.sourcerange: 127.2.0.0/16
  web:
    image: example/app:1
    labels:
      traefik.http.routers.site.rule: Host(`example.com`)
      traefik.http.services.site.loadbalancer.server.port: "8080"
"#,
    );
    let request = ClientRequest::new(Scheme::Http, "example.com", "/admin");
    compare(&set, request, ProxyOutcome::Refused(StatusCode::FORBIDDEN)).await;
}

#[tokio::test]
async fn a_service_without_a_router_gets_the_default_rule() {
    let set = LabelSet::from_yaml(
        r#"
services:
  traefik:
    image: traefik:v3.7
    ports: ["80:80"]
    command:
      - --entrypoints.web.address=:80
      - --providers.docker.exposedbydefault=false
      - --providers.docker.defaultrule=Host(`{{ normalize .Name }}.example.com`)
  web:
    image: example/app:1
    expose: ["8080"]
    labels:
      traefik.enable: "true"
      traefik.http.routers.site.rule: Host(`example.com`)
  api:
    image: example/app:1
    expose: ["3000"]
    labels:
      traefik.enable: "true"
"#,
    );
    let request = ClientRequest::new(Scheme::Http, "api-shop.example.com", "/");
    assert_same(&set, request, ProxyOutcome::Served(deliver_root("api", 3000))).await;
}

#[tokio::test]
async fn the_lowest_port_may_be_one_of_the_image() {
    let set = LabelSet::from_yaml(
        r#"
services:
  web:
    image: example/sync:1
    ports: ["9000:9000"]
    labels:
      traefik.enable: "true"
      traefik.http.routers.site.rule: Host(`example.com`)
      traefik.http.routers.site.entrypoints: websecure
"#,
    );
    let set = set.with_outside_proxy(HTTPS_ONLY_PROXY);
    let request = ClientRequest::new(Scheme::Https, "example.com", "/");
    assert_same(&set, request, ProxyOutcome::Served(deliver_root("web", 8080))).await;
}

#[tokio::test]
async fn the_application_gets_the_login_unless_the_labels_remove_it() {
    for (removes, has_authorization) in [(None, true), (Some("false"), true), (Some("true"), false)]
    {
        let mut set = LabelSet::from_yaml(
            r#"
services:
  web:
    image: example/app:1
    expose: ["8080"]
    labels:
      traefik.enable: "true"
      traefik.http.routers.site.rule: Host(`example.com`)
      traefik.http.routers.site.entrypoints: websecure
      traefik.http.routers.site.middlewares: staff
      traefik.http.middlewares.staff.basicauth.users: ann:{SHA}3nsplydGlR+3Pkql/l5qI1bzx1I=
"#,
        );
        if let Some(removes) = removes {
            let web = set.file.services.get_mut("web").expect("the service above");
            web.set_label("traefik.http.middlewares.staff.basicauth.removeheader", removes);
        }

        let mut request = ClientRequest::new(Scheme::Https, "example.com", "/");
        request.login = Some("ann:ann-secret");
        let served =
            ProxyOutcome::Served(Delivery { has_authorization, ..deliver_root("web", 8080) });
        assert_same(&set.with_outside_proxy(HTTPS_ONLY_PROXY), request, served).await;
    }
}

#[tokio::test]
async fn a_rate_of_zero_is_no_limit() {
    let set = LabelSet::from_yaml(
        r#"
services:
  web:
    image: example/app:1
    expose: ["8080"]
    labels:
      traefik.enable: "true"
      traefik.http.routers.site.rule: Host(`example.com`)
      traefik.http.routers.site.entrypoints: websecure
      traefik.http.routers.site.middlewares: limit
      traefik.http.middlewares.limit.ratelimit.average: "0"
"#,
    );
    let set = set.with_outside_proxy(HTTPS_ONLY_PROXY);
    let request = ClientRequest::new(Scheme::Https, "example.com", "/");
    assert_same(&set, request, ProxyOutcome::Served(deliver_root("web", 8080))).await;
}

#[tokio::test]
async fn a_router_on_a_private_default_entry_point_stays_private() {
    let set = LabelSet::from_yaml(
        r#"
services:
  traefik:
    image: traefik:v3.7
    ports: ["443:443", "10.0.0.5:8888:8888"]
    command:
      - --entrypoints.websecure.address=:443
      - --entrypoints.vpn.address=:8888
      - --entrypoints.vpn.asdefault=true
      - --providers.docker
  admin:
    image: example/app:1
    expose: ["8080"]
    labels:
      traefik.http.routers.admin.rule: Host(`admin.example.com`)
      traefik.http.routers.admin.tls: "true"
"#,
    );
    let request = ClientRequest::new(Scheme::Https, "admin.example.com", "/");
    compare(&set, request, ProxyOutcome::NoRoute).await;
}

#[tokio::test]
async fn a_final_dot_segment_does_not_avoid_the_guard_of_a_path() {
    let set = LabelSet::from_yaml(
        r#"
services:
  web:
    image: example/app:1
    expose: ["8080"]
    labels:
      traefik.enable: "true"
      traefik.http.routers.site.rule: Host(`example.com`)
      traefik.http.routers.staff.rule: Host(`example.com`) && Path(`/admin`)
      traefik.http.routers.staff.middlewares: staff
      traefik.http.middlewares.staff.basicauth.users: ann:{SHA}3nsplydGlR+3Pkql/l5qI1bzx1I=
"#,
    );
    let set = set.with_outside_proxy(HTTPS_ONLY_PROXY);
    for path in ["/admin/.", "/admin/users/..", "/admin/%2e"] {
        compare(&set, ClientRequest::new(Scheme::Https, "example.com", path), CHALLENGED).await;
    }
}

#[tokio::test]
async fn a_public_port_80_does_not_publish_a_private_port_443() {
    let set = LabelSet::from_yaml(
        r#"
services:
  traefik:
    image: traefik:v3.7
    ports: ["80:80", "10.0.0.5:443:443"]
    command:
      - --entrypoints.web.address=:80
      - --entrypoints.websecure.address=:443
      - --providers.docker
  admin:
    image: example/app:1
    expose: ["8080"]
    labels:
      traefik.http.routers.admin.rule: Host(`admin.example.com`)
      traefik.http.routers.admin.tls: "true"
"#,
    );
    let request = ClientRequest::new(Scheme::Https, "admin.example.com", "/");
    compare(&set, request, ProxyOutcome::NoRoute).await;
}
