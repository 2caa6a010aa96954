//! Tests that each request goes where Traefik's priorities send it.

use super::{HOST, ON, assert_routes, file, lan, list_routes, service};
use crate::support::{assert_error, assert_warning};

fn guard(rule: &str, options: &str) -> String {
    format!("routers.g.rule={rule}; routers.g.middlewares=lan; {}; routers.g.{options}", lan())
}

#[test]
fn a_guard_without_a_host_protects_every_domain_that_it_outranks() {
    let labels = format!("{HOST}; {}", guard("PathPrefix(`/admin`)", "priority=1000"));
    let text = file(&[service("web", &labels), service("b", "routers.b.rule=Host(`b.test`)")]);
    assert_eq!(
        list_routes(&text),
        [
            "https://a.test web",
            "https://a.test/admin web allow",
            "https://b.test b",
            "https://b.test/admin web allow",
        ]
    );
    assert_warning(ON, &text, "applies only to the domains of these labels");
}

#[test]
fn a_guard_for_a_wildcard_protects_the_names_below_it() {
    let wildcard = guard("Host(`*.test`) && PathPrefix(`/admin`)", "priority=0");
    assert_eq!(
        list_routes(&file(&[service("web", &format!("{HOST}; {wildcard}"))])),
        ["https://*.test/admin web allow", "https://a.test web", "https://a.test/admin web allow"]
    );
}

#[test]
fn a_guard_that_traefik_never_reaches_is_refused() {
    let long = "routers.r.rule=Host(`a.test`) || Host(`www.a.test`) || Host(`shop.a.test`)";
    for (outer, guarded) in [
        (long, guard("Host(`a.test`) && PathPrefix(`/admin`)", "priority=0")),
        (HOST, guard("PathPrefix(`/admin`)", "priority=1")),
        (HOST, guard("Host(`a.test`)", "priority=1")),
    ] {
        let text = file(&[service("web", &format!("{outer}; {guarded}"))]);
        assert_error(ON, &text, "`r` has a higher priority");
    }
}

#[test]
fn a_path_that_a_stricter_router_takes_has_no_route_of_its_own() {
    let open = "routers.r.rule=Host(`a.test`) && PathPrefix(`/health`)";
    let text =
        file(&[service("web", &format!("{open}; {}", guard("Host(`a.test`)", "priority=99")))]);
    assert_eq!(list_routes(&text), ["https://a.test web allow"]);
    assert_warning(ON, &text, "`r` has no route, because the router `g` takes its requests");
}

#[test]
fn a_fallback_gets_the_paths_that_a_domain_leaves_free() {
    let fallback =
        "routers.f.rule=PathPrefix(`/`); routers.f.priority=1; routers.f.entrypoints=web";
    let api = "routers.r.rule=Host(`a.test`) && PathPrefix(`/api`); routers.r.entrypoints=web";
    assert_eq!(
        list_routes(&file(&[service("api", api), service("pages", fallback)])),
        ["http://* pages", "http://a.test pages", "http://a.test/api api"]
    );
}

#[test]
fn a_choice_that_depends_on_chance_or_on_unknown_options_is_refused() {
    let tie = [service("a", HOST), service("b", "routers.b.rule=Host(`a.test`)")];
    assert_error(ON, &file(&tie), "with the same priority");

    // If the entry point has no TLS, the guarded router of `b` gets the requests.
    let doubtful = service("a", &format!("{HOST}; routers.r.priority=99"));
    let certain = service("b", &guard("Host(`a.test`)", "tls=true"));
    assert_error(ON, &file(&[doubtful, certain]), "only one of them surely has `tls`");
}

#[test]
fn a_guard_for_plain_http_is_not_dropped_for_a_router_with_tls() {
    let plain = guard("Host(`a.test`) && PathPrefix(`/admin`)", "entrypoints=web");
    let text = file(&[service("web", &format!("{HOST}; routers.r.tls=true; {plain}"))]);
    assert_error(ON, &text, "`r` gets its requests over HTTPS");
}

#[test]
fn a_path_that_traefik_blocks_or_redirects_does_not_fall_to_a_shorter_prefix() {
    let inner = "routers.i.rule=Host(`a.test`) && PathPrefix(`/admin`); routers.i.entrypoints=web";
    let upgrade = "routers.i.middlewares=up; middlewares.up.redirectscheme.scheme=https";
    for effect in ["routers.i.service=noop@internal", upgrade] {
        let labels = format!("{HOST}; routers.r.entrypoints=web; {inner}; {effect}");
        assert_error(ON, &file(&[service("web", &labels)]), "the requests for `/admin`");
    }
}

#[test]
fn a_path_with_and_without_its_slash_is_an_ordinary_route() {
    let rule = |paths: &str| format!("{HOST} && ({paths})");
    assert_routes(&rule("Path(`/a`) || PathPrefix(`/a/`)"), &["path: /a"]);
    assert_routes(&rule("Path(`/a`) || Path(`/a/`)"), &["path: /a, exact_path: true"]);
    assert_routes(&rule("Path(`/a/`) || PathPrefix(`/a`)"), &["path: /a, literal_path: true"]);
}
