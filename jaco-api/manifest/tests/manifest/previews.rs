//! Tests that a preview shares nothing with the deployment whose manifest it runs.

use jaco_manifest::{ResolveOptions, render, resolve_with};
use jaco_model::model::{DeploymentDefinition, MountSource, PreviewSpec, RouteDefinition};

use crate::support::{compose, jaco, same_when_checked, web_with};

fn preview(settings: &str, text: &str) -> Result<DeploymentDefinition, String> {
    let mut options = ResolveOptions::default();
    options.preview =
        PreviewSpec::new("shop".parse().unwrap(), "PR/7", PreviewSpec::DEFAULT_TTL).ok();
    let resolved = resolve_with(
        &jaco(&format!("deployment: shop-pr-7\n{settings}")),
        &compose(text),
        &(),
        &options,
    );
    resolved
        .inspect(same_when_checked)
        .map(|resolved| resolved.document)
        .map_err(|problems| render(&problems, false))
}

#[test]
fn storage_networks_ports_schedules_and_labels_are_its_own() {
    let keys = "volumes: ['a:/a', 'b:/b', 'c:/c', '/srv/shop:/d', '/srv/shop:/e:ro'], ports: ['81:80', '127.0.0.1:82:80'], labels: [Traefik.enable=true, team=a]";
    let rest = "  mail: {image: a}\nnetworks: {default: {external: true, name: shop_default}}\n\
        volumes: {a: {name: pgdata}, b: {external: true}, c: {driver_opts: {type: nfs, device: ':/x'}}}";
    let document = preview(
        "services: [{name: mail, schedule: '@daily'}]\nvolumes: {a: {copy: 5m}}",
        &web_with(keys, rest),
    )
    .unwrap();
    let (schedule, spec) = &document.services["web"];
    for mount in &spec.mounts {
        let is_own = matches!(&mount.source, MountSource::Volume { name, external: false, driver_opts, .. } if name.starts_with("jaco_shop-pr-7_") && driver_opts.is_empty());
        assert!(is_own, "{mount:?}");
    }
    assert_eq!(
        (spec.mounts.len(), document.volumes.len(), schedule.copy_policies.len()),
        (5, 4, 0)
    );
    assert_eq!(
        (
            schedule.ports[0].published,
            schedule.bound_ports.clone(),
            document.networks["default"].shared_name()
        ),
        (None, vec![], None)
    );
    assert_eq!(Vec::from_iter(spec.labels.keys()), ["team"]);
    assert_eq!(document.services["mail"].0.replicas, 0);
}

#[test]
fn access_to_the_hosts_is_refused() {
    for keys in [
        "volumes: ['/var/run/docker.sock:/s:ro']",
        "network_mode: host",
        "privileged: true",
        "devices: [/dev/sda]",
    ] {
        assert!(
            preview("", &web_with(keys, ""))
                .unwrap_err()
                .contains("cannot have access to the hosts"),
            "{keys}"
        );
    }
    preview("", &web_with("volumes: ['/etc/localtime:/etc/localtime:ro']", "")).unwrap();
}

#[test]
fn routes_and_their_redirects_get_other_domains() {
    let routes = "routes:\n- {domain: www.shop.test, service: web, port: 80, redirect_to: 'https://shop.test'}\n\
        - {domain: shop.test, service: web, port: 80}\n- {domain: api.shop.test, path: /v1, service: my-api, port: 80}\n";
    for (settings, urls) in [
        (
            "",
            [
                "https://pr-7.www.shop.test",
                "https://pr-7.shop.test",
                "https://pr-7.api.shop.test/v1",
            ],
        ),
        (
            "previews: {domain: p.test}",
            [
                "https://shop-pr-7-www.p.test",
                "https://shop-pr-7.p.test",
                "https://shop-pr-7-api.p.test/v1",
            ],
        ),
    ] {
        let document =
            preview(&format!("{routes}{settings}"), &web_with("", "  my-api: {image: a}")).unwrap();
        assert_eq!(Vec::from_iter(document.routes.iter().map(RouteDefinition::url)), urls);
        assert_eq!(document.routes[0].options.redirect_to.as_ref().unwrap().url, urls[1]);
        let variable = |name: &str| document.services["web"].1.environment[name].clone().unwrap();
        assert_eq!(
            ["JACO_PREVIEW", "JACO_URL", "JACO_URL_MY_API"].map(variable),
            ["pr-7", urls[1], urls[2]]
        );
    }
    assert_eq!(
        preview("", &web_with("ports: ['80:80']", "")).unwrap().routes[0].url(),
        "http://shop-pr-7.localhost"
    );
}

#[test]
fn login_urls_and_origins_follow_their_domains() {
    let rename = |login_url: &str| {
        let routes = format!(
            "routes:\n- {{domain: shop.test, service: web, port: 80, \
             auth: {{service: web, port: 81, path: /auth, login_url: '{login_url}'}}, \
             cors: {{origins: ['https://other.test', 'https://shop.test']}}}}\n"
        );
        let route = preview(&routes, &web_with("", "")).unwrap().routes.remove(0);
        route.options
    };

    let options = rename("https://shop.test/in?rd={url}");
    assert_eq!(options.login_url.unwrap(), "https://pr-7.shop.test/in?rd={url}");
    assert_eq!(options.cors.unwrap().origins, ["https://other.test", "https://pr-7.shop.test"]);
    for kept in ["https://sso.test/in", "/a//shop.test"] {
        assert_eq!(rename(kept).login_url.unwrap(), kept);
    }
}

#[test]
fn a_private_domain_without_its_certificate_is_served_over_http() {
    let find_url = |domain: &str, settings: &str| {
        let routes =
            format!("routes: [{{domain: {domain}, service: web, port: 80, tls: {domain}}}]");
        preview(&format!("{routes}\n{settings}"), &web_with("", "")).unwrap().routes[0].url()
    };

    assert_eq!(find_url("shop.internal", ""), "http://pr-7.shop.internal");
    assert_eq!(find_url("shop.lan", ""), "http://pr-7.shop.lan");
    assert_eq!(find_url("shop.lan", "previews: {tls: auto}"), "https://pr-7.shop.lan");
    // No CA is ever asked for this name.
    assert_eq!(find_url("shop.internal", "previews: {tls: auto}"), "http://pr-7.shop.internal");
    assert_eq!(find_url("shop.example", ""), "https://pr-7.shop.example");
}
