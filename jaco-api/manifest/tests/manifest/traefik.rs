//! Tests that Traefik's labels become the routes that jaco.yaml would have.

use jaco_model::model::RouteDefinition;

use proptest::prelude::*;

use crate::support::{NAME, assert_error, assert_warning, document, problems, resolved, web_with};

const ON: &str = "deployment: shop\nroutes_from_labels: traefik\n";
const HOST: &str = "routers.r.rule=Host(`a.test`)";
const HASH: &str = "$apr1$r31Vx9ab$NNyRBQzQKg.hxT/10Nbch/";

/// Returns a compose file with these labels, which are separated by `; `.
fn labelled(labels: &str, rest: &str) -> String {
    let labels: Vec<_> = labels
        .split("; ")
        .map(|label| format!("traefik.http.{label}").replace('$', "$$"))
        .collect();
    web_with(&format!("expose: [9000, 80], labels: {labels:?}"), rest)
}

fn with_middleware(options: &str) -> String {
    format!(
        "{HOST}; routers.r.tls=true; routers.r.middlewares=M@docker; middlewares.m.{}",
        options.replace("; ", "; middlewares.m.")
    )
}

#[track_caller]
fn assert_routes(labels: &str, expected: &[&str]) {
    let routes: String = expected
        .iter()
        .map(|keys| format!("  - {{<<: {{service: web, port: 80, domain: a.test}}, {keys}}}\n"))
        .collect();
    let written = resolved(&format!("{NAME}routes:\n{routes}"), &web_with("", ""), &());
    assert_eq!(
        resolved(ON, &labelled(labels, ""), &()).document.routes,
        written.document.routes,
        "{labels}"
    );
}

#[test]
fn rules_entry_points_and_services_are_translated() {
    assert_routes(HOST, &["tls: 'off'"]);
    assert_routes("routers.r.rule=Path(`/`)", &["domain: '*', exact_path: true"]);
    assert_routes(
        &format!(
            "{HOST}; routers.r.entryPoints=web, websecure; services.s.loadBalancer.server.port=81"
        ),
        &["port: 81"],
    );
    assert_routes(
        "routers.r.rule=Host(`A.test`, \"b.test\") && (PathPrefix(`/x/`) || Path(`/y`)); routers.r.tls.certresolver=le",
        &[
            "path: /x",
            "path: /y, exact_path: true",
            "domain: b.test, path: /x",
            "domain: b.test, path: /y, exact_path: true",
        ],
    );
    let upgrade = "routers.h.rule=Host(`a.test`); routers.h.entrypoints=web; routers.h.middlewares=up; middlewares.up.redirectscheme.scheme=https";
    assert_routes(&format!("{}; {upgrade}", with_middleware("compress=true")), &["compress: true"]);
    // Under Traefik, this router alone never reaches the application.
    assert_routes(upgrade, &[]);
    let tcp = labelled("routers.r.rule=HostSNI(`a.test`); routers.r.tls.passthrough=true", "")
        .replace(".http.", ".tcp.");
    assert_eq!(
        RouteDefinition::try_from(resolved(ON, &tcp, &()).document.routes[0].clone())
            .unwrap()
            .options
            .passthrough
            .unwrap()
            .port,
        80
    );
}

#[test]
fn middlewares_become_options() {
    for (middleware, option) in [
        (
            &*format!("basicauth.users=ann:{HASH}; basicauth.realm=x"),
            &*format!("basic_auth: {{ann: '{HASH}'}}"),
        ),
        ("ipallowlist.sourcerange=10.0.0.0/8, 192.0.2.1", "allow: [10.0.0.0/8, 192.0.2.1]"),
        (
            "headers.STSSeconds=9; headers.stsPreload=true; headers.frameDeny=true",
            "headers: {Strict-Transport-Security: 'max-age=9; preload', X-Frame-Options: DENY}",
        ),
        (
            "headers.customRequestHeaders.X-A=1; headers.customResponseHeaders.Server=",
            "headers: {request: {set: {X-A: 1}}, response: {remove: Server}}",
        ),
        (
            r"redirectregex.regex=^https?://a\.test/(.*); redirectregex.replacement=https://b.test/${1}",
            "redirect_to: 'https://b.test'",
        ),
        (
            r"redirectregex.regex=^https://a\.(.+); redirectregex.replacement=https://www.$1; redirectregex.permanent=true",
            "redirect_to: {url: 'https://www.test', permanent: true}",
        ),
        (r"redirectregex.regex=^https://www\.(.+); redirectregex.replacement=https://${1}", ""),
        (
            "forwardauth.address=http://web:9091/v?x=1; forwardauth.authResponseHeaders=Remote-User",
            "auth: {service: web, port: 9091, path: '/v?x=1', copy_headers: [remote-user]}",
        ),
        ("ratelimit.average=6; ratelimit.period=1m", "rate_limit: 6/m"),
    ] {
        assert_routes(&with_middleware(middleware), &[option]);
    }
    let stripped =
        with_middleware("stripprefix.prefixes=/v1,/api").replace("`)", "`) && PathPrefix(`/api`)");
    assert_routes(&stripped, &["path: /api, strip_path: true"]);
}

#[test]
fn nothing_becomes_public_by_accident() {
    for (labels, phrase) in [
        (format!("{HOST}; routers.r.middlewares=auth@file"), "`auth@file` is not defined"),
        (format!("{HOST}; routers.r.middleware=auth"), "option `middleware`"),
        (format!("{HOST}; routers.r.entrypoints=websecure,vpn"), "entry point `vpn`"),
        (format!("{HOST}; routers.r.tls.options=mtls@file"), "`tls.options`"),
        (format!("{HOST} && ClientIP(`10.0.0.0/8`)"), "at `ClientIP"),
        (format!("{HOST} && !PathPrefix(`/admin`)"), "at `!PathPrefix"),
        ("routers.r.rule=Host(``)".to_owned(), "its rule"),
        (
            format!(
                "{HOST}; routers.r.priority=99; routers.s.rule=Host(`a.test`) && PathPrefix(`/x`)"
            ),
            "higher priority",
        ),
        (
            format!(
                "{}; routers.s.rule=Host(`a.test`); routers.s.tls=true",
                with_middleware("compress=true")
            ),
            "same domain and path",
        ),
        (with_middleware("plugin.geoblock.allow=de"), "`plugin.geoblock.allow`"),
        (with_middleware("basicauth.usersfile=/users"), "lists no `users`"),
        (with_middleware("basicauth.users="), "has no users"),
        (with_middleware("basicauth.users=ann:/x"), "`$$`"),
        (with_middleware("ipallowlist.sourcerange="), "is empty"),
        (with_middleware("chain.middlewares=m"), "more than 32"),
        (with_middleware("forwardauth.address=https://sso.test/"), "service of this file"),
    ] {
        let text = labelled(&labels, "");
        assert_error(ON, &text, phrase);
        assert_eq!(
            resolved(&format!("{ON}routes: [{{service: web, port: 1}}]"), &text, &())
                .document
                .routes
                .len(),
            1
        );
    }
    let disabled = labelled(HOST, "").replace("labels: [", "labels: [traefik.enable=false, ");
    assert_eq!(resolved(ON, &disabled, &()).document.routes, []);
}

#[test]
fn traefik_itself_is_left_out_and_its_options_count() {
    let with = |flags: &str, port: &str| {
        let proxy = format!(
            "  proxy: {{image: 'traefik:v3', ports: ['{port}'], command: '--entryPoints.tls.address=:8443 {flags}'}}"
        );
        labelled(&format!("{HOST}; routers.r.entrypoints=tls"), &proxy)
            .replace("expose:", "depends_on: [proxy], expose:")
    };
    let replaced = resolved(ON, &with("", "443:8443"), &()).document;
    assert_eq!((replaced.services.len(), &*replaced.routes[0].url()), (1, "https://a.test"));
    assert_error(ON, &with("", "10.0.0.1:443:8443"), "entry point `tls`");
    assert_error(
        ON,
        &with("--entrypoints.tls.http.middlewares=sso@file", "443:8443"),
        "`sso@file`",
    );
    assert_eq!(
        resolved(ON, &with("--providers.docker.exposedByDefault=false", "443:8443"), &())
            .document
            .routes,
        []
    );
}

#[test]
fn labels_that_route_nothing_get_a_warning() {
    let text = labelled(HOST, "");
    assert_warning(
        NAME,
        &text,
        "`routes_from_labels: traefik` to jaco.yaml to get routes such as `{domain: a.test, service: web, port: 80}`",
    );
    assert_eq!(document(&text).routes, []);
}

proptest! {
    #[test]
    fn any_rule_is_refused_or_keeps_its_middleware(rule in r"(Host\(`[ab]`\)|Path(Prefix)?\(`/[xy]?`\)|&&|\|\||[()`,!é ]){1,7}") {
        let text = labelled(&format!("routers.r.rule={rule}; routers.r.middlewares=m; middlewares.m.ipallowlist.sourcerange=10.0.0.1"), "");
        if problems(ON, &text).is_empty() {
            let routes = resolved(ON, &text, &()).document.routes;
            prop_assert!(!routes.is_empty() && routes.iter().all(|route| route.options.allow.len() == 1));
        }
    }
}
