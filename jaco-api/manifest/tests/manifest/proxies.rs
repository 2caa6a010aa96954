//! Tests TLS passthrough, ports on one address, authentication and pages.

use jaco_model::model::{NO_ROUTE_TIMEOUT, TlsMode};

use crate::support::{
    Memory, NAME, assert_error, assert_warning, document, resolved, service, web_with,
};

fn routed(options: &str) -> String {
    format!("{NAME}routes: [{{domain: a.test, service: web, port: 443, {options}}}]\n")
}

#[test]
fn port_443_gets_the_tls_connections_and_never_plain_http() {
    for (ports, other, http, redirects) in [
        ("'80:80', '443:8443'", "", ("web", 80), false),
        ("'443:8443'", "", ("web", 8443), true),
        ("'443:8443'", "  www: {image: a, ports: ['80:81']}", ("www", 81), false),
    ] {
        let [route] = &document(&web_with(&format!("ports: [{ports}]"), other)).routes[..] else {
            panic!("{ports}")
        };
        let to = route.clone().options.passthrough.unwrap();
        assert_eq!((route.service.as_str(), route.port), http);
        assert_eq!((to.service.as_str(), to.port, to.redirects_http), ("web", 8443, redirects));
    }
}

#[test]
fn a_route_passes_tls_through_without_options_that_need_its_requests() {
    let web = web_with("", "");
    let route = &resolved(&routed("tls: passthrough, http_port: 80"), &web, &()).document.routes[0];
    assert_eq!(
        (&route.tls, route.port, route.clone().options.passthrough.unwrap().port),
        (&TlsMode::Off, 80, 443)
    );
    for option in ["basic_auth: {a: b}", "path: /x", "auth: {service: web, port: 1, path: /}"] {
        assert_error(
            &routed(&format!("tls: passthrough, {option}")),
            &web,
            "does not see the requests",
        );
    }
    assert_error(
        &routed("tls: passthrough}, {domain: a.test, path: /x, service: web, port: 80, tls: 'off'"),
        &web,
        "passthrough and off",
    );
}

#[test]
fn a_port_for_one_address_is_never_open_on_all() {
    let text = web_with(
        "ports: ['127.0.0.1:8080:80', '[::1]:53:53/udp', '192.0.2.1:81:80', '127.0.0.1:80:80']",
        "",
    );
    let schedule = service(&text, "web").0;
    let bound: Vec<_> = schedule.bound_ports.iter().map(ToString::to_string).collect();
    assert_eq!(bound, ["127.0.0.1:8080/tcp", "[::1]:53/udp", "192.0.2.1:81/tcp"]);
    assert!(schedule.ports.is_empty() && document(&text).routes.is_empty());
    assert_warning(NAME, &text, "port 80 is not published");
}

#[test]
fn incomplete_authentication_is_refused() {
    let web = web_with("ports: ['8443:443']", "");
    assert_warning(
        &routed("auth: {service: sso/authelia, port: 1, path: '/v?rd=x'}"),
        &web,
        "without the route's authentication",
    );
    for (options, phrase) in [
        ("auth: {service: web, port: 1}", "no `path`"),
        ("auth: {service: sso, port: 1, path: /}", "`sso` is not defined"),
        ("auth: {service: a/b/c, port: 1, path: /}", "must be a service"),
        ("auth: {service: web, port: 1, path: /, except: [/a/*]}", "not a pattern"),
        ("auth: sso", "must be a mapping"),
        ("basic_auth: {a: '$apr1$cut'}", "incomplete or unsupported hash"),
        (
            "basic_auth: {a: '$2y$31$abcdefghijklmnopqrstuuLZYjhNQAOdpbzt4WxWlUHjv1wsyH5DG'}",
            "cost up to 14",
        ),
    ] {
        assert_error(&routed(options), &web, phrase);
    }
    assert_eq!(
        resolved(&routed("timeout: off"), &web, &()).document.routes[0].options.timeout,
        Some(NO_ROUTE_TIMEOUT)
    );
}

#[test]
fn pages_travel_unchanged_and_restart_nothing() {
    let jaco = format!("{NAME}maintenance_page: m.html\nerror_pages: {{503: m.html}}\n");
    let web = web_with("", "");
    let (schedule, spec) =
        &resolved(&jaco, &web, &Memory::with(&[("m.html", "$5 ü")])).document.services["web"];
    let pages = schedule.pages.iter().map(|(name, html)| (name.as_str(), html.as_str()));
    assert_eq!(Vec::from_iter(pages), [("503", "$5 ü"), ("maintenance", "$5 ü")]);
    assert_eq!(*spec, service(&web, "web").1);
    assert_error(&jaco, &web, "`m.html` does not exist");
    assert_error(&format!("{NAME}error_pages: {{500: m.html}}"), &web, "does not report `500`");
}
