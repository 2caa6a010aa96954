//! Tests that Traefik's labels become the routes that jaco.yaml would have.

mod configuration;
mod limits;
mod logins;
mod priorities;
mod setting;

use jaco_manifest::Resolved;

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

/// Returns a line of `services` with these labels, which are separated by `; `. Those that do not
/// begin with `traefik.` get `traefik.http.`.
fn service(name: &str, labels: &str) -> String {
    let complete = |label: &str| {
        let root = if label.to_lowercase().starts_with("traefik.") { "" } else { "traefik.http." };
        format!("{root}{label}").replace('$', "$$")
    };
    let labels: Vec<_> = labels.split("; ").map(complete).collect();
    format!("  {name}: {{image: '{name}:1', expose: [80], labels: {labels:?}}}\n")
}

fn file(services: &[String]) -> String {
    format!("services:\n{}", services.concat())
}

/// Returns the labels of a middleware `lan` that admits only a private network.
fn lan() -> &'static str {
    "middlewares.lan.ipallowlist.sourcerange=10.0.0.0/8"
}

/// Describes each route by its URL, its service and its guards.
fn describe(resolved: &Resolved) -> Vec<String> {
    let mut lines = Vec::new();
    for route in &resolved.document.routes {
        let options = &route.options;
        let mut line = format!("{} {}", route.url(), route.service);
        for (name, is_set) in [
            ("allow", !options.allow.is_empty()),
            ("password", !options.basic_auth.is_empty()),
            ("auth", options.auth.is_some()),
            ("redirect", options.redirect_to.is_some()),
        ] {
            if is_set {
                line.push_str(&format!(" {name}"));
            }
        }
        lines.push(line);
    }
    lines
}

#[track_caller]
fn list_routes(compose: &str) -> Vec<String> {
    describe(&resolved(ON, compose, &()))
}

fn with_middleware(options: &str) -> String {
    format!(
        "{HOST}; routers.r.tls=true; routers.r.middlewares=m@docker; middlewares.m.{}",
        options.replace("; ", "; middlewares.m.")
    )
}

#[track_caller]
fn assert_routes(labels: &str, expected: &[&str]) {
    let routes: String = expected
        .iter()
        .map(|keys| {
            let timeout = if keys.contains("redirect_to") { "" } else { "timeout: 'off', " };
            format!("  - {{<<: {{{timeout}service: web, port: 80, domain: a.test}}, {keys}}}\n")
        })
        .collect();
    let written = resolved(&format!("{NAME}routes:\n{routes}"), &web_with("", ""), &());

    // jaco.yaml has no key for a port that the image may lower.
    let mut translated = resolved(ON, &labelled(labels, ""), &()).document.routes;
    for route in &mut translated {
        route.options.port_from_image = false;
    }
    assert_eq!(translated, written.document.routes, "{labels}");
}

#[test]
fn rules_entry_points_and_services_are_translated() {
    assert_routes(&format!("{HOST}; routers.r.entrypoints=web"), &["tls: 'off'"]);
    assert_routes(
        "routers.r.rule=Path(`/`); routers.r.entrypoints=web",
        &["domain: '*', exact_path: true"],
    );
    assert_routes(
        &format!(
            "{HOST}; routers.r.entryPoints=web, websecure; services.s.loadBalancer.server.port=81"
        ),
        &["port: 81"],
    );
    assert_routes(
        "routers.r.rule=Host(`A.test`, \"b.test\") && (PathPrefix(`/x/`) || Path(`/y`)); \
         routers.r.tls.certresolver=le",
        &[
            "path: /x/, literal_path: true",
            "path: /y, literal_path: true, exact_path: true",
            "domain: b.test, path: /x/, literal_path: true",
            "domain: b.test, path: /y, literal_path: true, exact_path: true",
        ],
    );
    let upgrade = "routers.h.rule=Host(`a.test`); routers.h.entrypoints=web; \
                   routers.h.middlewares=up; middlewares.up.redirectscheme.scheme=https";
    assert_routes(&format!("{}; {upgrade}", with_middleware("compress=true")), &["compress: true"]);
    // Under Traefik, this router alone never reaches the application.
    assert_routes(upgrade, &[]);
    let tcp = labelled("routers.r.rule=HostSNI(`a.test`); routers.r.tls.passthrough=true", "")
        .replace(".http.", ".tcp.");
    assert_warning(ON, &tcp, "its image's ports do not count");
    assert_eq!(
        resolved(ON, &tcp, &()).document.routes[0].clone().options.passthrough.unwrap().port,
        80
    );
}

#[test]
fn middlewares_become_options() {
    for (middleware, option) in [
        (
            &*format!("basicauth.users=ann:{HASH}; basicauth.realm=x"),
            &*format!("basic_auth: {{ann: '{HASH}'}}, forward_password: true"),
        ),
        (
            &*format!("basicauth.users=ann:{HASH}; basicauth.removeheader=true"),
            &*format!("basic_auth: {{ann: '{HASH}'}}"),
        ),
        ("ipwhitelist.sourcerange=10.1.2.3/8, 10.0.0.0/8", "allow: 10.0.0.0/8"),
        (
            "headers.accessControlAllowOriginList=https://b.test; \
             headers.accessControlAllowMethods=GET,PUT; headers.accessControlMaxAge=100; \
             headers.accessControlAllowCredentials=true; headers.addVaryHeader=true",
            "cors: {origins: ['https://b.test'], methods: [GET, PUT], max_age: 100s, \
             credentials: true}",
        ),
        ("ratelimit.average=0; ratelimit.burst=5", ""),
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
            "redirectregex.regex=^https?://a\\.test/(.*); \
             redirectregex.replacement=https://b.test/${1}",
            "redirect_to: 'https://b.test'",
        ),
        (
            "redirectregex.regex=^https://a\\.(.+); redirectregex.replacement=https://www.$1; \
             redirectregex.permanent=true",
            "redirect_to: {url: 'https://www.test', permanent: true}",
        ),
        (r"redirectregex.regex=^https://www\.(.+); redirectregex.replacement=https://${1}", ""),
        (
            "forwardauth.address=http://web:9091/v?x=1; \
             forwardauth.authResponseHeaders=Remote-User",
            "auth: {service: web, port: 9091, path: '/v?x=1', copy_headers: [remote-user]}",
        ),
        (
            "ratelimit.average=6; ratelimit.period=1m",
            "rate_limit: {requests: 6, per: 1m, burst: 1}",
        ),
    ] {
        assert_routes(&with_middleware(middleware), &[option]);
    }
    let stripped =
        with_middleware("stripprefix.prefixes=/v1,/api").replace("`)", "`) && PathPrefix(`/api`)");
    assert_routes(&stripped, &["path: /api, literal_path: true, strip_path: true"]);
}

#[test]
fn nothing_becomes_public_by_accident() {
    for (labels, phrase) in [
        (format!("{HOST}; routers.r.middlewares=auth@file"), "`auth@file` is not defined"),
        (format!("{HOST}; routers.r.middleware=auth"), "option `middleware`"),
        (format!("{HOST}; routers.r.entrypoints=websecure,vpn"), "entry point `vpn`"),
        (format!("{HOST}; routers.r.tls.options=mtls@file"), "`tls.options`"),
        (format!("{HOST} && ClientIP(`10.0.0.0/8`)"), "at `ClientIP"),
        (format!("{HOST} && !PathPrefix(`/admin`)"), "has a `!`"),
        ("routers.r.rule=Host(``)".to_owned(), "its rule"),
        (
            format!(
                "{HOST}; routers.r.priority=99; routers.s.rule=Host(`a.test`) && PathPrefix(`/x`); \
                 routers.s.middlewares=lan; {}",
                lan()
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
        (with_middleware("basicauth.usersfile=/users"), "has no `basicauth.users`"),
        (with_middleware("basicauth.users="), "`basicauth.users` is empty"),
        (with_middleware("basicauth.users=ann:/x"), "`$$`"),
        (with_middleware("ipallowlist.sourcerange="), "is empty"),
        (format!("{HOST}; routers.r.middlewares="), "`middlewares` is empty"),
        (format!("{HOST}; routers.r.middlewares=lan,; {}", lan()), "has an empty item"),
        (format!("{HOST}; routers.r.middlewares=LAN; {}", lan()), "the case matters"),
        (format!("{HOST}; routers.r.middlewares[0]=lan; {}", lan()), "unknown option"),
        (format!("{HOST}; routers.r.middlewares=lan@swarm; {}", lan()), "`lan@swarm` is not"),
        (format!("{HOST}; routers.r.tls.domains[0.main=a.test"), "unknown option"),
        (format!("{HOST}; routers.r.entrypoints="), "`entrypoints` is empty"),
        (format!("{HOST}; routers.r.tls=yes"), "neither `true` nor `false`"),
        (format!("{HOST}; router.r.middlewares=lan"), "is not a label of Traefik 2 or 3"),
        (format!("{HOST}; middlewares.unused.basicauth.user=x"), "unknown option"),
        (
            format!(
                "{HOST}; services.r.loadbalancer.server.port=1; \
                 services.s.loadbalancer.server.port=2"
            ),
            "has several",
        ),
        (with_middleware("chain.middlewares="), "is empty"),
        (with_middleware("forwardauth.address="), "has no `address`"),
        (with_middleware("ratelimit.average="), "is empty"),
        (with_middleware("ipallowlist.sourcerange=10.0.0.1; compress=true"), "is both"),
        (
            with_middleware("ipallowlist.sourcerange=10.0.0.1; ipallowlist.ipstrategy.depth=1"),
            "depth",
        ),
        (with_middleware("headers.allowedhosts=b.test"), "`headers.allowedhosts`"),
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
fn a_typo_in_the_first_word_of_a_label_does_not_drop_its_guard() {
    let text = labelled(&format!("{HOST}; {}; routers.r.middlewares=lan", lan()), "");
    let label = "traefik.http.routers.r.middlewares";
    for root in ["treafik", "traefk", "trafik", " traefik", "Traefic"] {
        let misspelt = text.replace(label, &label.replace("traefik", root));
        assert_error(ON, &misspelt, "must begin with `traefik.`");
    }

    let unrelated = text.replace("labels: [", "labels: [traffic.sidecar.istio.io/ports=80, ");
    assert_eq!(list_routes(&unrelated), ["https://a.test web allow"]);
}

#[test]
fn an_open_route_that_replaces_a_guarded_router_gets_a_warning() {
    let with_route = |keys: &str| format!("{ON}routes: [{{service: web, port: 80, {keys}}}]");
    let guarded = labelled(&with_middleware("ipallowlist.sourcerange=10.0.0.0/8"), "");
    let foreign = labelled(&format!("{HOST}; routers.r.middlewares=authelia@file"), "");
    let open = labelled(&with_middleware("compress=true"), "");

    assert_warning(&with_route(""), &guarded, "a router with the middleware `m@docker`");
    assert_warning(&with_route(""), &foreign, "a router with the middleware `authelia@file`");
    for limit in ["max_body: 1m", "rate_limit: 10/s", "deny: [192.0.2.0/24]"] {
        assert_warning(&with_route(limit), &guarded, "a router with the middleware `m@docker`");
    }
    assert_eq!(resolved(&with_route(""), &open, &()).warnings, []);
    assert_eq!(resolved(&with_route("allow: [10.0.0.0/8]"), &guarded, &()).warnings, []);
}

#[test]
fn traefik_itself_is_left_out_and_its_options_count() {
    let with = |flags: &str, port: &str| {
        let proxy = format!(
            "  proxy: {{image: 'traefik:v3', ports: ['{port}'], \
             command: '--entryPoints.tls.address=:8443 {flags}'}}"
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
fn a_router_that_may_have_had_tls_gets_it() {
    for options in [
        "",
        "; routers.r.tls.domains[12].main=a.test",
        "; routers.r.entrypoints=web_secure",
        "; routers.r.entrypoints=http,https",
    ] {
        assert_routes(&format!("{HOST}{options}"), &[""]);
    }
    let hostless = labelled("routers.r.rule=PathPrefix(`/`)", "");
    assert_error(ON, &hostless, "it may have had HTTPS, which needs a `Host`");
}

#[test]
fn the_image_decides_the_port_unless_a_label_names_it() {
    let find = |text: &str| {
        let route = resolved(ON, text, &()).document.routes.remove(0);
        (route.port, route.options.port_from_image)
    };
    let named = format!("{HOST}; services.s.loadbalancer.server.port=81");
    assert_eq!(find(&labelled(&named, "")), (81, false));
    assert_eq!(find(&labelled(HOST, "")), (80, true));
    assert_eq!(find(&labelled(HOST, "").replace("expose: [9000, 80], ", "")), (0, true));
}

#[test]
fn a_service_may_speak_https() {
    let labels = format!("{HOST}; services.s.loadbalancer.server.scheme=https");
    assert_routes(&labels, &["protocol: https"]);
}

#[test]
fn labels_that_traefik_would_skip_or_that_may_hide_a_service_are_refused() {
    for (label, phrase) in [
        ("traefik.enable=yes", "`traefik.enable` is `yes`"),
        ("traefik.enable=", "`traefik.enable` is ``"),
        ("traefik.enabled=false", "`traefik.enabled` is not a label"),
        ("Traefik.http.routers.r.tls=true", "in lower case"),
        ("traefik.htpp.routers.r.middlewares=lan", "is not a label"),
        ("traefik.frontend.auth.basic.users=x", "Traefik 1"),
        ("traefik.constraint-label=traefik-lan", "not public"),
    ] {
        assert_error(ON, &file(&[service("web", &format!("{HOST}; {label}"))]), phrase);
    }

    let enabled = service("shop", "traefik.enable=true; routers.s.rule=Host(`b.test`)");
    assert_error(ON, &file(&[enabled, service("admin", HOST)]), "lacks the `traefik.enable`");
}

#[test]
fn a_service_with_labels_and_no_route_gets_a_warning() {
    let other = service("other", "services.other.loadbalancer.server.port=80");
    let text = file(&[service("web", HOST), other]);
    assert_warning(ON, &text, "`other` has labels for Traefik, but gets no route");
}

#[test]
fn labels_that_route_nothing_get_a_warning() {
    let text = labelled(HOST, "");
    assert_warning(
        NAME,
        &text,
        "`routes_from_labels: traefik` to jaco.yaml to get routes such as \
         `{domain: a.test, service: web, port: 80}`",
    );
    assert_eq!(document(&text).routes, []);
}

proptest! {
    #[test]
    fn any_rule_is_refused_or_keeps_its_middleware(rule in r"(Host\(`[ab]`\)|Path(Prefix)?\(`/[xy]?`\)|&&|\|\||[()`,!é ]){1,7}") {
        let labels = format!(
            "routers.r.rule={rule}; routers.r.entrypoints=web; routers.r.middlewares=m; \
             middlewares.m.ipallowlist.sourcerange=10.0.0.1"
        );
        let text = labelled(&labels, "");
        if problems(ON, &text).is_empty() {
            let routes = resolved(ON, &text, &()).document.routes;
            prop_assert!(!routes.is_empty() && routes.iter().all(|route| route.options.allow.len() == 1));
        }
    }
}
