//! Tests the options of a Traefik that is in the compose file.

use jaco_manifest::{FileProblem, Files, ManifestFile, render, resolve};
use jaco_model::model::Span;

use super::{HOST, ON, describe, file, lan, list_routes, service};
use crate::support::{Memory, assert_error, assert_warning, compose, jaco, resolved};

const FLAGS: &str = "--providers.docker --entrypoints.web.address=:80 \
                     --entrypoints.websecure.address=:443 --entrypoints.websecure.http.tls";

fn proxy(keys: &str) -> String {
    format!(
        "  proxy: {{image: 'traefik:v3', ports: ['80:80', '443:443', '10.0.0.1:81:81'], {keys}}}\n"
    )
}

fn with_flags(more: &[&str]) -> String {
    let flags: Vec<_> = FLAGS.split(' ').chain(more.iter().copied()).collect();
    proxy(&format!("command: {flags:?}"))
}

#[test]
fn constraints_hide_services() {
    let proxy = with_flags(&[
        "--providers.docker.constraints=Label(`traefik.zone`, `public`) && !Label(`a`, `b`)",
    ]);
    let public = service("shop", &format!("{HOST}; traefik.zone=public"));
    let private = service("admin", "routers.b.rule=Host(`b.test`); traefik.zone=lan");
    assert_eq!(list_routes(&file(&[proxy, public, private])), ["https://a.test shop"]);
}

#[test]
fn swarm_reads_only_the_labels_of_deploy() {
    let text = |flag: &str| {
        let proxy = proxy(&format!("command: ['--entrypoints.web.address=:80', '{flag}']"));
        file(&[proxy, service("web", HOST)])
    };
    assert!(list_routes(&text("--providers.swarm.exposedbydefault=false")).is_empty());
    assert_error(ON, &text("--providers.swarm"), "reads only `deploy.labels`");
}

#[test]
fn an_option_that_is_not_understood_refuses_the_routes() {
    for (flags, phrase) in [
        (&["--providers.docker.constraints=LabelRegex(`a`, `.*`)"][..], "`LabelRegex`"),
        (&["--providers.docker.constraints="], "is empty"),
        (&["--providers.redis.endpoints=redis:6379"], "`providers.redis.endpoints`"),
        (&["--providers.file.directory=/rules"], "`/rules` is not a YAML file of this project"),
        (&["--providers.docker.exposedbydefault", "false"], "ignores the flags after `false`"),
        (&["--entrypoints.web.http.redirections.entrypoint.to", "websecure"], "with `=`"),
        (&["--entrypoints.websecure.http.middleware=lan"], "`http.middleware`"),
        (&["--entrypoints.websecure.http.middlewares="], "`http.middlewares` is empty"),
        (&["--entrypoints.websecure.http.tls.options=mtls@file"], "`mtls@file`"),
        (&["--entrypoints.lan.address=:81", "--entrypoints.lan.asDefault"], "entry point `lan`"),
    ] {
        assert_error(ON, &file(&[with_flags(flags), service("web", HOST)]), phrase);
    }

    for (keys, phrase) in [
        (
            "command: [--providers.docker], \
             environment: [TRAEFIK_ENTRYPOINTS_WEB_HTTP_MIDDLEWARES=a]",
            "because it has flags",
        ),
        ("command: [sh, -c, 'exec traefik --providers.docker']", "starts through `sh`"),
        ("volumes: ['/opt/traefik.yml:/etc/traefik/traefik.yml']", "`/etc/traefik/traefik.yml`"),
        ("volumes: ['/opt/traefik:/etc/traefik']", "`/etc/traefik`"),
    ] {
        assert_error(ON, &file(&[proxy(keys), service("web", HOST)]), phrase);
    }
}

#[test]
fn each_flag_for_the_middlewares_of_an_entry_point_counts() {
    let proxy = with_flags(&[
        "--entrypoints.websecure.http.middlewares=lan@docker",
        "--entrypoints.websecure.http.middlewares=zip@docker",
    ]);
    let web = service("web", &format!("{HOST}; {}; middlewares.zip.compress=true", lan()));
    assert_eq!(list_routes(&file(&[proxy, web])), ["https://a.test web allow"]);
}

#[test]
fn a_router_that_its_entry_point_redirects_has_no_route() {
    let proxy = with_flags(&["--entrypoints.web.http.redirections.entrypoint.to=websecure"]);
    let text = file(&[proxy, service("web", &format!("{HOST}; routers.r.entrypoints=web"))]);
    assert!(list_routes(&text).is_empty());
    assert_warning(ON, &text, "the redirection of the entry point takes its requests");
}

#[test]
fn a_router_that_only_redirects_to_an_https_that_nothing_serves_has_no_route() {
    let flags = FLAGS.trim_end_matches(" --entrypoints.websecure.http.tls");
    let proxy = proxy(&format!("command: '{flags}'"));
    let upgrade =
        format!("{HOST}; routers.r.middlewares=up; middlewares.up.redirectscheme.scheme=https");
    assert!(list_routes(&file(&[proxy.clone(), service("web", &upgrade)])).is_empty());

    let outer = "routers.s.rule=Host(`a.test`)";
    let inner = upgrade.replace(HOST, &format!("{HOST} && PathPrefix(`/login`)"));
    let nested = file(&[proxy.clone(), service("web", &format!("{inner}; {outer}"))]);
    assert_error(ON, &nested, "the requests for `/login`");

    let with_tls = format!("{upgrade}; routers.s.rule=Host(`a.test`); routers.s.tls=true");
    assert_eq!(list_routes(&file(&[proxy, service("web", &with_tls)])), ["https://a.test web"]);
}

#[test]
fn tls_on_a_private_port_stays_private() {
    let proxy = with_flags(&["--entrypoints.websecure.address=:81"]);
    let text = file(&[proxy, service("web", &format!("{HOST}; routers.r.tls=true"))]);
    assert_error(ON, &text, "no entry point on the public port 443");
}

#[test]
fn entry_points_count_by_their_ports() {
    let unpublished = "  proxy: {image: traefik, command: [--entrypoints.any.address=:443]}\n";
    let text = file(&[unpublished.to_owned(), service("web", HOST)]);
    assert_eq!(list_routes(&text), ["https://a.test web"]);
    assert_warning(ON, &text, "it publishes no port");

    let tunnelled = format!("{text}  tunnel: {{image: cloudflare/cloudflared}}\n");
    assert_error(ON, &tunnelled, "only `tunnel` may have reached it");
}

#[test]
fn the_routers_of_traefiks_own_container_count() {
    let with_router = |labels: &str| {
        let labelled = service("proxy", labels).replace("'proxy:1'", "traefik");
        file(&[labelled, service("web", HOST)])
    };
    let admin = format!(
        "routers.g.rule=Host(`a.test`) && PathPrefix(`/admin`); routers.g.middlewares=lan; {}",
        lan()
    );

    assert_eq!(
        list_routes(&with_router(&format!("{admin}; routers.g.service=web-shop"))),
        ["https://a.test web", "https://a.test/admin web allow"]
    );
    assert_error(ON, &with_router(&admin), "the requests for `/admin`");
    assert_eq!(
        list_routes(&with_router(&format!("{admin}; routers.g.service=api@internal"))),
        ["https://a.test web"]
    );

    let www = "routers.w.rule=Host(`www.a.test`); routers.w.service=noop@internal; \
               routers.w.middlewares=w; middlewares.w.redirectregex.regex=^https?://www\\.(.*); \
               middlewares.w.redirectregex.replacement=https://${1}";
    assert_eq!(
        list_routes(&with_router(www)),
        ["https://a.test web", "https://www.a.test web redirect"]
    );
}

#[test]
fn the_default_rule_gives_a_service_its_domain() {
    for (template, host) in [
        ("{{ normalize .Name }}", "web-shop"),
        ("{{ index .Labels \"com.docker.compose.service\" | lower }}", "web"),
        ("{{ .ContainerName | trimSuffix \"-1\" }}", "shop-web"),
    ] {
        let proxy =
            with_flags(&[&format!("--providers.docker.defaultRule=Host(`{template}.test`)")]);
        let unlabelled = "  db: {image: postgres}\n".to_owned();
        let text = file(&[proxy, service("web", "traefik.enable=true"), unlabelled]);
        assert_eq!(list_routes(&text), [format!("https://{host}.test web")]);
        assert_warning(ON, &text, "no route to a service without labels");
    }

    let proxy = with_flags(&["--providers.docker.defaultRule=Host(`{{ env \"A\" }}`)"]);
    assert_error(ON, &file(&[proxy, service("web", "traefik.enable=true")]), "`defaultRule`");
}

#[test]
fn traefiks_timeout_becomes_that_of_the_routes() {
    let proxy = with_flags(&["--serversTransport.forwardingTimeouts.responseHeaderTimeout=90"]);
    let route = resolved(ON, &file(&[proxy, service("web", HOST)]), &()).document.routes.remove(0);
    assert_eq!(route.options.timeout, Some(Span::secs(90)));
}

/// Files in memory whose directories can be listed.
struct Tree(Memory);

impl Files for Tree {
    fn read(&self, path: &str) -> Result<String, FileProblem> {
        self.0.read(path)
    }

    fn list(&self, path: &str) -> Option<Vec<String>> {
        let below = self.0.0.keys().filter_map(|key| key.strip_prefix(path)?.strip_prefix('/'));
        let names: Vec<_> =
            below.filter_map(|rest| rest.split('/').next()).map(Into::into).collect();
        if names.is_empty() { None } else { Some(names) }
    }

    fn directory(&self, of: ManifestFile) -> Option<String> {
        self.0.directory(of)
    }
}

const START_FILE: &str = "
entryPoints:
  public: {address: ':443', http: {tls: {}, middlewares: [lan@file]}}
providers:
  docker: {}
  file: {directory: /etc/traefik/rules}
";
const RULES_FILE: &str = "http: {middlewares: {lan: {ipAllowList: {sourceRange: [10.0.0.0/8]}}}}";

#[test]
fn the_files_that_traefik_mounts_are_read() {
    let text = file(&[proxy("volumes: ['./conf:/etc/traefik:ro']"), service("web", HOST)]);
    let with = |name: &str, content: &str| {
        Tree(Memory::with(&[
            ("conf/traefik.yml", START_FILE),
            ("conf/rules/lan.yml", RULES_FILE),
            (name, content),
        ]))
    };
    let routes = describe(&resolved(ON, &text, &with("conf/acme.json", "{}")));
    assert_eq!(routes, ["https://a.test web allow"]);

    let blocked =
        "http: {routers: {b: {rule: 'Host(`a.test`) && Path(`/x`)', service: noop@internal}}}";
    for (name, content, phrase) in [
        ("conf/rules/more.toml", "", "`/etc/traefik` is not a YAML file"),
        ("conf/rules/more.yml", "http: [", "`/etc/traefik/rules/more.yml` is invalid"),
        ("conf/rules/more.yml", blocked, "the requests for `/x`"),
        (
            "conf/rules/more.yml",
            "tls: {options: {default: {clientAuth: {caFiles: [a]}}}}",
            "clientauth",
        ),
    ] {
        let problems = resolve(&jaco(ON), &compose(&text), &with(name, content)).unwrap_err();
        let problems = render(&problems, false);
        assert!(problems.contains(phrase), "{problems}");
    }
}

#[test]
fn the_configs_of_traefik_are_read() {
    let uses = "configs: [{source: start, target: /traefik.yml}, \
                {source: rules, target: /etc/traefik/rules/lan.yml}]";
    let text = format!(
        "{}configs: {{start: {{content: {START_FILE:?}}}, rules: {{content: {RULES_FILE:?}}}}}",
        file(&[proxy(uses), service("web", HOST)])
    );
    assert_eq!(list_routes(&text), ["https://a.test web allow"]);
}
