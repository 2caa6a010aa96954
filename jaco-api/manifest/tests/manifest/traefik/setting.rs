//! Tests the cluster's setting `traefik_config`, which describes a Traefik in another project.

use jaco_manifest::{
    ResolveOptions, check_traefik_config, mask_traefik_config, render, resolve_with,
};

use super::{HASH, HOST, ON, describe, file, service};
use crate::support::{compose, jaco};

fn make_setting() -> String {
    format!(
        "entryPoints:
  outside: {{address: ':443', http: {{tls: {{}}, middlewares: [office]}}}}
  vpn: {{address: '10.8.0.1:443'}}
log: {{level: INFO}}
---
http:
  middlewares:
    office: {{ipAllowList: {{sourceRange: [192.0.2.0/24]}}}}
    staff: {{basicAuth: {{users: ['ann:{HASH}']}}}}
    tagged: {{headers: {{customRequestHeaders: {{X-Key: s3cret, X-Debug: ''}}}}}}
---
labels:
  - traefik.http.routers.api.service=api@internal
  - traefik.http.middlewares.sso.forwardauth.address=http://authelia.sso:9091/api/authz/forward-auth
"
    )
}

fn translate(setting: &str, labels: &str) -> Result<Vec<String>, String> {
    let mut options = ResolveOptions::default();
    options.traefik_config = Some(setting.to_owned());
    let text = file(&[service("web", &format!("{HOST}; {labels}"))]);
    match resolve_with(&jaco(ON), &compose(&text), &(), &options) {
        Ok(resolved) => Ok(describe(&resolved)),
        Err(problems) => Err(render(&problems, false)),
    }
}

#[test]
fn the_middlewares_and_entry_points_of_the_setting_apply() {
    let setting = make_setting();
    for setting in [&setting, &mask_traefik_config(&setting)] {
        let routes = translate(setting, "routers.r.middlewares=staff@file,sso@docker,tagged");
        assert_eq!(routes.unwrap(), ["https://a.test web allow password auth"]);

        let private = translate(setting, "routers.r.entrypoints=vpn").unwrap_err();
        assert!(private.contains("entry point `vpn`"), "{private}");
    }
}

#[test]
fn labels_cannot_replace_the_guard_of_an_entry_point() {
    let routes = translate(&make_setting(), "middlewares.office.compress=true");
    assert_eq!(routes.unwrap(), ["https://a.test web allow"]);
}

#[test]
fn the_masked_setting_has_no_secrets() {
    let masked = mask_traefik_config(&make_setting());
    assert!(!masked.contains(HASH) && !masked.contains("s3cret"), "{masked}");
    assert!(masked.contains("ann:") && masked.contains("192.0.2.0/24"), "{masked}");
}

#[test]
fn a_login_in_an_address_is_masked() {
    let setting = "http.middlewares.a.forwardAuth.address: http://ann:s3cret@sso/verify";
    assert!(!mask_traefik_config(setting).contains("s3cret"));
}

#[test]
fn sections_without_entries_are_valid() {
    let setting = "entryPoints:\nhttp:\n  routers:\n    # none\n  middlewares: {}\ntcp: {}\n";
    assert_eq!(translate(setting, "routers.r.tls=true").unwrap(), ["https://a.test web"]);
}

#[test]
fn a_setting_that_would_lose_something_is_refused() {
    for (text, phrase) in [
        ("http: [", "traefik_config"),
        ("[http.middlewares.a.compress]\n", "must be YAML, not TOML"),
        ("- a", "a list instead of a YAML mapping"),
        ("middlewares: {a: {compress: {}}}", "`middlewares.a.compress` is not supported"),
        ("http: {middleware: {a: {compress: {}}}}", "not an option of Traefik"),
        (
            "http: {routers: {nas: {rule: x, service: nas}}}",
            "the router `nas` would have no effect",
        ),
    ] {
        let problems = render(&check_traefik_config(text).unwrap_err(), false);
        assert!(problems.contains(phrase), "{problems}");
    }
}
