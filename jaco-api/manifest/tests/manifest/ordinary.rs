//! Existing compose files that must work without changes.

use jaco_manifest::{
    ClientPath, Diagnostic, FileProblem, Files, ManifestFile, PackProblem, ResolveOptions,
    Resolved, Severity, decode_text, render, resolve_with,
};
use jaco_model::model::{Digest, MountSource, PullPolicy, RestartCondition};

use crate::support::{Memory, NAME, compose, jaco, same_when_checked};

/// Files next to the manifest that can be sent with it. A name that ends with `/` is an empty directory.
struct ClientFiles(Memory);

impl ClientFiles {
    fn below(&self, path: &str) -> Vec<(&String, &String)> {
        let below = format!("{path}/");
        self.0.0.iter().filter(|(name, _)| *name == path || name.starts_with(&below)).collect()
    }
}

impl Files for ClientFiles {
    fn read(&self, path: &str) -> Result<String, FileProblem> {
        self.0.read(path)
    }
    fn directory(&self, of: ManifestFile) -> Option<String> {
        self.0.directory(of)
    }
    fn look_at(&self, path: &str) -> ClientPath {
        match &self.below(path)[..] {
            [] => ClientPath::Missing,
            [(name, _)] if *name == path => ClientPath::File,
            [(name, _)] if name.ends_with('/') => ClientPath::EmptyDirectory,
            _ => ClientPath::Directory,
        }
    }
    fn pack(&self, path: &str, _: bool) -> Result<Digest, PackProblem> {
        if path.ends_with("large") {
            return Err(PackProblem::TooLarge);
        }
        Ok(Digest::of(format!("{:?}", self.below(path)).as_bytes()))
    }
}

fn with_options(
    compose_text: &str,
    files: &[(&str, &str)],
    options: &ResolveOptions,
) -> Result<Resolved, Vec<Diagnostic>> {
    let files = ClientFiles(Memory::with(files));
    let resolved = resolve_with(&jaco(NAME), &compose(compose_text), &files, options)?;
    same_when_checked(&resolved);
    Ok(resolved)
}

fn accepted(compose_text: &str, files: &[(&str, &str)]) -> Resolved {
    with_options(compose_text, files, &ResolveOptions::default())
        .unwrap_or_else(|problems| panic!("{}", render(&problems, false)))
}

/// Returns the message of the first error.
fn refused(compose_text: &str, files: &[(&str, &str)]) -> String {
    let problems = with_options(compose_text, files, &ResolveOptions::default()).unwrap_err();
    let errors = problems.into_iter().find(|p| p.severity == Severity::Error);
    errors.map(|e| e.message).unwrap_or_default()
}

fn messages(resolved: &Resolved) -> Vec<&str> {
    resolved.warnings.iter().map(|warning| warning.message.as_str()).collect()
}

#[test]
fn a_file_beside_the_manifest_is_sent_and_a_change_of_it_is_a_change_of_its_users_alone() {
    let text = "services:\n  proxy: {image: a, volumes: ['./proxy.conf:/etc/proxy.conf:ro']}\n  api: {image: b}\n";
    let [one, two] = ["listen 80", "listen 81"].map(|conf| accepted(text, &[("proxy.conf", conf)]));
    assert_eq!(messages(&one), [""; 0]);
    let mount = &one.document.services["proxy"].1.mounts[0];
    assert!(mount.as_content().is_some() && mount.read_only, "{mount:?}");
    assert_eq!(one.document.services["proxy"].0.contents().count(), 1);
    let changed = |name: &str| {
        one.document.services[name].1.digest() != two.document.services[name].1.digest()
    };
    assert!(changed("proxy") && !changed("api"));
}

#[test]
fn the_label_that_restarts_unhealthy_containers_is_known_where_it_works() {
    let with =
        |labels: &str| accepted(&format!("services: {{web: {{image: a, {labels}}}}}\n"), &[]);
    let label = "labels: {jaco.io/restart-unhealthy: 'true'}";
    assert_eq!(messages(&with(label)), [""; 0]);
    let elsewhere = with(&format!("deploy: {{{label}}}"));
    let message = "the label `jaco.io/restart-unhealthy` has no effect here";
    assert_eq!(messages(&elsewhere), [message]);
}

#[test]
fn two_containers_that_would_write_to_one_volume_are_told() {
    let text = |mode: &str| {
        format!(
            "services:\n  db:\n    image: d\n    volumes: ['data:/data{mode}']\n    \
             deploy: {{update_config: {{order: start-first}}}}\nvolumes: {{data: }}\n"
        )
    };
    let written = accepted(&text(""), &[]);
    let found = messages(&written);
    let [message] = found[..] else { panic!("{found:?}") };
    assert!(message.contains("two containers of `db` write to `/data` at once"), "{message}");
    assert_eq!(messages(&accepted(&text(":ro"), &[])), [""; 0]);
}

#[test]
fn a_missing_file_is_never_an_empty_directory() {
    let text = "services: {proxy: {image: a, volumes: ['./proxy.conf:/etc/proxy.conf']}}\n";
    assert_eq!(refused(text, &[]), "the file `./proxy.conf` does not exist");
    let mut options = ResolveOptions::default();
    options.checks_only = true;
    let checked = with_options(text, &[], &options).unwrap();
    assert_eq!(messages(&checked), ["the file `./proxy.conf` does not exist"]);
}

#[test]
fn an_image_that_the_client_has_built_comes_from_the_nodes() {
    let text = "services:\n  web: {build: ., pull_policy: build}\n  \
                db: {image: d, build: ./db, pull_policy: always}\n";
    assert_eq!(refused(text, &[]), "the service has `build` and no `image`");
    let mut options = ResolveOptions::default();
    options.images = [("web".to_owned(), "shop.web:1".to_owned())].into();
    let resolved = with_options(text, &[], &options).unwrap();
    let image = |service: &str| {
        let spec = &resolved.document.services[service].1;
        (spec.image.clone(), spec.pull_policy)
    };
    assert_eq!(image("web"), ("shop.web:1".to_owned(), PullPolicy::Never));
    assert_eq!(image("db"), ("d".to_owned(), PullPolicy::Always));
    options = ResolveOptions::default();
    options.checks_only = true;
    assert!(with_options(text, &[], &options).is_ok(), "a check needs no images");
}

#[test]
fn a_directory_that_is_written_to_is_a_volume_and_begins_with_what_is_there() {
    let text = "services: {db: {image: a, volumes: ['./data:/var/lib/db']}}\n";
    for (files, begins) in
        [(&[][..], 0), (&[("data/", "")][..], 0), (&[("data/db.bin", "x")][..], 1)]
    {
        let resolved = accepted(text, files);
        let (schedule, spec) = &resolved.document.services["db"];
        let MountSource::Volume { name, .. } = &spec.mounts[0].source else { panic!("{spec:?}") };
        assert_eq!(name, "jaco_shop_dir.data");
        assert_eq!(schedule.initial_contents.len(), begins, "{files:?}");
        assert!(messages(&resolved)[0].contains("`./data`"), "it is told: {files:?}");
    }
    // A later change of the directory restarts nothing.
    let [empty, full] = [&[][..], &[("data/db.bin", "x")][..]].map(|files| accepted(text, files));
    assert_eq!(empty.document.services["db"].1, full.document.services["db"].1);
}

#[test]
fn on_a_node_a_directory_stays_what_it_is_and_its_service_stays_there() {
    let mut options = ResolveOptions::default();
    options.node = Some("node-b".parse().unwrap());
    let text = "services: {db: {image: a, volumes: ['./data:/var/lib/db']}}\n";
    let resolved = with_options(text, &[("data/db.bin", "x")], &options).unwrap();
    let (schedule, spec) = &resolved.document.services["db"];
    let source = &spec.mounts[0].source;
    assert!(
        matches!(source, MountSource::Bind { path, .. } if path == "/srv/app/data"),
        "{source:?}"
    );
    assert_eq!(schedule.constraints, ["node.hostname == node-b"]);
}

#[test]
fn what_is_too_large_to_be_sent_is_mounted_on_the_node_that_has_it() {
    let text = "services: {films: {image: a, volumes: ['./large:/films:ro']}}\n";
    let files = [("large/film", "x")];
    assert!(refused(text, &files).starts_with("`./large` is larger than 16 MiB"));
    let mut options = ResolveOptions::default();
    options.node = Some("node-b".parse().unwrap());
    let resolved = with_options(text, &files, &options).unwrap();
    assert_eq!(resolved.document.services["films"].0.constraints, ["node.hostname == node-b"]);
}

#[test]
fn a_network_that_is_external_is_one_of_the_cluster() {
    let text = "services: {wiki: {image: a, networks: [web, default]}}\nnetworks: {web: {external: true, name: edge}}\n";
    let resolved = accepted(text, &[]);
    let networks = &resolved.document.networks;
    assert_eq!(networks["web"].shared_name().unwrap().as_str(), "edge");
    assert_eq!(networks["default"].shared_name(), None);
    let old = accepted(
        "services: {wiki: {image: a, networks: [web]}}\nnetworks: {web: {external: {name: edge}}}\n",
        &[],
    );
    assert_eq!(old.document.networks["web"].shared_name().unwrap().as_str(), "edge");
}

#[test]
fn port_80_is_a_route_for_every_domain_and_443_is_ended_by_the_ingress() {
    let text = "services: {web: {image: a, ports: ['80:3000', '443:3443', '5000:5000']}}\n";
    let document = accepted(text, &[]).document;
    let [route] = &document.routes[..] else { panic!("{:?}", document.routes) };
    assert_eq!((&*route.domain, route.port), ("", 3000));
    let published = document.services["web"].0.ports.iter().map(|port| port.published);
    assert_eq!(published.collect::<Vec<_>>(), [Some(5000)]);
    let named = "deployment: shop\nroutes: [{domain: shop.example, service: web, port: 3000}]\n";
    let jaco = jaco(named);
    let compose = compose(text);
    let options = ResolveOptions::default();
    let resolved = resolve_with(&jaco, &compose, &Memory::default(), &options).unwrap();
    let domains = resolved.document.routes.iter().map(|route| route.domain.as_str());
    assert_eq!(domains.collect::<Vec<_>>(), ["shop.example"], "routes of jaco.yaml win");
}

#[test]
fn a_container_name_stands_for_its_service() {
    let text = "services:\n  vpn: {image: a, container_name: gluetun}\n  app: {image: b, network_mode: 'container:gluetun'}\n";
    let document = accepted(text, &[]).document;
    assert_eq!(document.services["app"].0.beside.as_ref().unwrap().as_str(), "vpn");
    let unknown = text.replace("container_name: gluetun", "tty: true");
    assert_eq!(refused(&unknown, &[]), "no service has a container named `gluetun`");
}

#[test]
fn fixed_addresses_matter_only_where_something_else_needs_them() {
    let text = "services:\n  dns: {image: a, networks: {lan: {ipv4_address: 172.30.0.2}}}\n  app: {image: b, networks: [lan]OTHER}\nnetworks: {lan: {enable_ipv6: true, ipam: {config: [{subnet: 172.30.0.0/24}]}}}\n";
    let resolved = accepted(&text.replace("OTHER", ""), &[]);
    assert!(messages(&resolved).iter().any(|message| message.contains("`ipv4_address`")));
    for other in [
        ", dns: [172.30.0.2]",
        ", extra_hosts: ['ns:172.30.0.2']",
        ", environment: {NS: 172.30.0.2}",
    ] {
        assert!(refused(&text.replace("OTHER", other), &[]).contains("172.30.0.2"), "{other}");
    }
}

#[test]
fn a_variable_that_is_not_set_is_an_error_only_in_images_and_paths() {
    let of = |attributes: &str| format!("services: {{web: {{{attributes}}}}}\n");
    for broken in ["image: 'postgres:${PG_TAG}'", "image: a, volumes: ['$CONF/x:/x']"] {
        assert!(refused(&of(broken), &[]).contains("is not set"), "{broken}");
    }
    let resolved = accepted(&of("image: a, command: 'run ${LEVEL}'"), &[]);
    assert!(messages(&resolved)[0].contains("`LEVEL` is not set"));
    let beside = accepted(&of("image: 'postgres:${PG_TAG}'"), &[(".env", "PG_TAG=16\n")]);
    assert_eq!(beside.document.services["web"].1.image, "postgres:16");
}

#[test]
fn the_name_of_the_project_is_the_deployments() {
    let text = "name: another\nservices: {web: {image: a, environment: {STACK: '$COMPOSE_PROJECT_NAME', COST: 5$}}}\n";
    let resolved = accepted(text, &[]);
    assert_eq!(messages(&resolved), [""; 0]);
    let environment = &resolved.document.services["web"].1.environment;
    assert_eq!(environment["STACK"].as_deref(), Some("shop"));
    assert_eq!(environment["COST"].as_deref(), Some("5$"));
}

#[test]
fn a_file_lies_over_those_that_it_includes() {
    let text = "include: [lib/compose.yml]\nservices: {queue: {environment: {WORKERS: 4}}}\n";
    let lib = "services: {queue: {image: 'queue:3', environment: {WORKERS: 1, LEVEL: info}}}\n";
    let document = accepted(text, &[("lib/compose.yml", lib)]).document;
    let spec = &document.services["queue"].1;
    assert_eq!(spec.image, "queue:3");
    assert_eq!(spec.environment["WORKERS"].as_deref(), Some("4"));
    assert_eq!(spec.environment["LEVEL"].as_deref(), Some("info"));
}

#[test]
fn restart_says_what_it_says_to_compose() {
    let text = "version: '3.8'\nservices:\n  web: {image: a, restart: always}\n  once: {image: a, restart: 'no'}\n  thrice: {image: a, restart: 'on-failure:3'}\n  kept: {image: a, restart: unless-stopped}\n";
    let resolved = accepted(text, &[]);
    assert_eq!(messages(&resolved), [""; 0], "what happens is what is asked for");
    let schedule = |name: &str| &resolved.document.services[name].0;
    for (name, policy) in [("once", "none"), ("thrice", "on-failure, max_attempts: 3")] {
        let text = format!(
            "services: {{{name}: {{image: a, deploy: {{restart_policy: {{condition: {policy}}}}}}}}}\n"
        );
        assert_eq!(schedule(name).restart, accepted(&text, &[]).document.services[name].0.restart);
    }
    assert_eq!(schedule("once").restart.condition, RestartCondition::None);
    assert_eq!(schedule("kept").restart.condition, RestartCondition::Any);
}

#[test]
fn roles_of_a_swarm_keep_no_service_from_running() {
    for role in ["node.role == manager", "node.role==worker", "node.role != manager"] {
        let text = format!(
            "services: {{web: {{image: a, deploy: {{placement: {{constraints: ['{role}', 'node.labels.ssd == yes']}}}}}}}}\n"
        );
        let resolved = accepted(&text, &[]);
        assert_eq!(resolved.document.services["web"].0.constraints, ["node.labels.ssd == yes"]);
        assert!(messages(&resolved)[0].contains("node.role"), "{:?}", messages(&resolved));
    }
}

#[test]
fn an_empty_address_is_every_address_and_the_last_mount_at_a_path_counts() {
    let text = "services: {mail: {image: a, ports: [':25:25'], volumes: ['one:/data', 'two:/data/']}}\nvolumes: {one: , two: }\n";
    let document = accepted(text, &[]).document;
    let (schedule, spec) = &document.services["mail"];
    assert_eq!(schedule.ports.first().unwrap().published, Some(25));
    let names: Vec<_> = spec.mounts.iter().map(|mount| format!("{:?}", mount.source)).collect();
    assert!(names.len() == 1 && names[0].contains("jaco_shop_two"), "{names:?}");
}

#[test]
fn an_initialiser_of_a_service_is_refused_with_the_way_out() {
    let text = "services: {web: {image: a, pre_start: [{command: migrate}]}}\n";
    let problems = with_options(text, &[], &ResolveOptions::default()).unwrap_err();
    let hint = problems[0].hint.as_deref().unwrap_or_default();
    assert!(problems[0].message.contains("`pre_start`"), "{problems:?}");
    assert!(hint.contains("service_completed_successfully"), "{hint}");
}

#[test]
fn a_file_in_utf_16_is_read_as_such() {
    let text = "services:\r\n  web: {image: a}\r\n";
    for (mark, order) in
        [([0xff, 0xfe], u16::to_le_bytes as fn(u16) -> [u8; 2]), ([0xfe, 0xff], u16::to_be_bytes)]
    {
        let bytes: Vec<u8> = mark.into_iter().chain(text.encode_utf16().flat_map(order)).collect();
        let decoded = decode_text(&bytes).unwrap();
        assert_eq!(accepted(&decoded, &[]).document.services.len(), 1);
    }
}

#[test]
fn a_space_that_is_none_is_named() {
    let text = "services:\n  web:\n    image:\u{a0}nginx\n    tty: true\n";
    let problems = with_options(text, &[], &ResolveOptions::default()).unwrap_err();
    let reported = render(&problems, false);
    assert!(reported.contains("no-break space"), "{reported}");
    assert_eq!(problems[0].line, 3, "{reported}");
}
