//! Tests that labels which multiply are refused before they are copied.

use super::{ON, file, list_routes, service};
use crate::support::assert_error;

fn join(count: usize, separator: &str, make: impl Fn(usize) -> String) -> String {
    (0..count).map(make).collect::<Vec<_>>().join(separator)
}

fn list_hosts(router: usize, count: usize) -> String {
    let hosts = join(count, " || ", |host| format!("Host(`h{host}.r{router}.test`)"));
    format!("routers.r{router}.rule={hosts}")
}

#[test]
fn each_copy_of_a_middleware_counts() {
    let routers = join(10, "; ", |router| {
        format!("{}; routers.r{router}.middlewares=m", list_hosts(router, 100))
    });
    let value = "x".repeat(4000);
    let headers =
        join(100, "; ", |n| format!("middlewares.m.headers.customresponseheaders.x-{n}={value}"));
    let text = file(&[service("web", &format!("{routers}; {headers}"))]);
    assert_error(ON, &text, "more than 8 MiB");
}

#[test]
fn each_copy_of_a_router_without_a_host_counts() {
    let hostless = join(100, "; ", |n| {
        format!("routers.p{n}.rule=PathPrefix(`/{n}/`); routers.p{n}.priority=9999")
    });
    let text = file(&[service("web", &format!("{}; {hostless}", list_hosts(0, 100)))]);
    assert_error(ON, &text, "more than 1000 routes");
}

#[test]
fn a_thousand_routes_are_valid() {
    let routers = join(10, "; ", |router| list_hosts(router, 100));
    assert_eq!(list_routes(&file(&[service("web", &routers)])).len(), 1000);
}

#[test]
fn a_rule_beyond_a_limit_names_it() {
    let nested = format!("routers.r.rule={}Host(`a.test`){}", "(".repeat(17), ")".repeat(17));
    assert_error(ON, &file(&[service("web", &nested)]), "more than 16 levels");
    assert_error(ON, &file(&[service("web", &list_hosts(0, 101))]), "more than 100 alternatives");
}
