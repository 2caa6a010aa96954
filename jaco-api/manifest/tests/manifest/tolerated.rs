//! Tests that what Compose runs, and is harmless here, is accepted.

use jaco_model::model::MountSource;

use crate::support::{
    Memory, NAME, assert_error, assert_warning, document, resolved, service, web_with,
};

const DATA: &str = "volumes: {data: {}}";

#[test]
fn unusual_spellings_mean_the_same_as_the_usual_ones() {
    for (unusual, usual) in [
        ("volumes: ['${PREFIX}data:/data']", "volumes: ['data:/data']"),
        ("volumes: ['/srv/x:/data${SUFFIX}']", "volumes: ['/srv/x:/data']"),
        ("volumes: ['${ROOT}/proc:/host:ro']", "volumes: ['/proc:/host:ro']"),
        ("volumes: ['data:/data:U:ro']", "volumes: ['data:/data:ro']"),
        ("ports: ['0.0.0.0:8081:80', '[::]:8081:80', '8081:80/']", "ports: ['8081:80']"),
        ("ports: ['8081-8090:80']", "ports: [{target: 80, published: 8081, protocol: TCP}]"),
        ("ports: ['0:80']", "ports: [{target: 80, published: 0}]"),
        (
            "deploy: {rollback_config: {failure_action: rollback}}",
            "deploy: {rollback_config: {failure_action: pause}}",
        ),
        ("restart: none", "restart: 'no'"),
        ("platform: arm64", "platform: linux/arm64"),
        ("ulimits: {nofile: 1_024}", "ulimits: {nofile: 0x400}"),
        ("extra_hosts: ['a=10.0.0.1,10.0.0.2']", "extra_hosts: ['a=10.0.0.1', 'a=10.0.0.2']"),
        ("environment: ['${EXTRA}'], dns: '${DNS}', hostname: '${PREFIX}-web', networks: []", ""),
        ("isolation: default, cpu_count: 2, pull_policy: refresh, mem_swappiness: -1", ""),
    ] {
        assert_eq!(
            document(&web_with(unusual, DATA)),
            document(&web_with(usual, DATA)),
            "{unusual}"
        );
    }
    assert_eq!(
        service("services: {web: {image: '${REGISTRY}app:1${VARIANT}'}}", "web").1.image,
        "app:1"
    );
}

#[test]
fn an_unset_variable_is_an_error_only_where_the_rest_is_invalid_or_another_place_of_the_host() {
    assert_warning(
        NAME,
        &web_with("volumes: ['${PREFIX}data:/data']", DATA),
        "`PREFIX` is not set",
    );
    for keys in [
        "volumes: ['${ROOT}/db:/db']",
        "volumes: ['/srv/${NAME}:/db']",
        "volumes: ['${ROOT}:/db:ro']",
    ] {
        assert_error(NAME, &web_with(keys, ""), "required here");
    }
    for image in ["app:${TAG}", "${REGISTRY}/app", "app:${TAG}-alpine"] {
        assert_error(NAME, &format!("services: {{web: {{image: '{image}'}}}}"), "required here");
    }
}

#[test]
fn what_cannot_work_is_left_out_until_a_service_uses_it() {
    for (declaration, usage, phrase) in [
        ("networks: {lan: {driver: macvlan}}", "networks: [lan]", "macvlan"),
        ("secrets: {key: {file: ./missing}}", "secrets: [key]", "does not exist"),
        ("configs: {conf: {environment: UNSET}}", "configs: [{source: conf}]", "is not set"),
        ("  tool: {image: 'tool:${TAG}', profiles: [x]}", "depends_on: [tool]", "required here"),
    ] {
        assert_warning(NAME, &web_with("", declaration), phrase);
        assert_eq!(document(&web_with("", declaration)), document(&web_with("", "")));
        assert_error(NAME, &web_with(usage, declaration), phrase);
    }
    // A mistake is reported only for the first service that has it.
    assert_error(
        NAME,
        "services: {a: {image: &i 'x:${TAG}', profiles: [x]}, b: {image: *i}}",
        "required here",
    );
}

#[test]
fn several_documents_are_merged_like_override_files() {
    let text = web_with(
        "ports: ['81:81'], user: a",
        "---\nservices: {web: {ports: ['82:82'], user: !reset null}}\n---",
    );
    assert_eq!(document(&text), document(&web_with("ports: ['81:81', '82:82']", "")));
    assert_error(NAME, &web_with("", &"---\nx-a: 1\n".repeat(40)), "more than 32 documents");
}

#[test]
fn options_that_the_engine_understands_are_passed_on() {
    let text =
        web_with("tmpfs: ['/t:size=10%'], healthcheck: {test: [CMD-SHELL, 'true', -U, app]}", "");
    assert_warning(NAME, &text, "write `CMD`");
    let spec = service(&text, "web").1;
    assert!(
        matches!(&spec.mounts[0].source, MountSource::Tmpfs { options, .. } if options == &["size=10%"])
    );
    assert!(format!("{:?}", spec.healthcheck).contains(r#"["CMD-SHELL", "true", "-U", "app"]"#));
    assert_eq!(
        service(&web_with(r#"command: 'echo "a\.b"'"#, ""), "web").1.command.unwrap(),
        ["echo", r"a\.b"]
    );
}

#[test]
fn external_links_and_a_network_mode_name_what_they_can() {
    let linked = web_with(
        "external_links: ['store:sql', other]",
        "  db: {image: pg, container_name: store}",
    );
    assert_eq!(service(&linked, "db").1.networks[0].aliases, ["sql", "store"]);
    assert_warning(NAME, &linked, "`external_links` has no effect");
    assert_eq!(
        document(&web_with("network_mode: proxy", "")),
        document(&web_with("networks: [proxy]", "networks: {proxy: {external: true}}"))
    );
    assert_error(NAME, &web_with("network_mode: Host", ""), "must be none, host");
}

#[test]
fn a_seccomp_profile_travels_with_the_manifest() {
    let text = web_with("security_opt: ['seccomp:./profile.json']", "");
    let files = Memory::with(&[(
        "profile.json",
        "\u{feff}{\r\n \"defaultAction\": \"SCMP_ACT_ALLOW\"\r\n}",
    )]);
    let spec = &resolved(NAME, &text, &files).document.services["web"].1;
    assert_eq!(spec.security_opt, [r#"seccomp={"defaultAction":"SCMP_ACT_ALLOW"}"#]);
    assert_error(NAME, &text, "`./profile.json` does not exist");
    assert_eq!(
        service(&web_with("security_opt: ['seccomp=unconfined']", ""), "web").1.security_opt,
        ["seccomp=unconfined"]
    );
}

#[test]
fn a_service_with_the_socket_learns_the_name_of_its_network() {
    let text = web_with("use_api_socket: true, networks: [jobs]", "networks: {jobs: {name: jobs}}");
    assert_warning(NAME, &text, "on `jobs` fails; there, that network is `jaco_shop_jobs`");
}

#[test]
fn the_standard_tags_that_tools_write_change_nothing() {
    let tagged = "x-app: &app {image: a, labels: {day: !!timestamp 2026-01-02}}\n\
                  services:\n  web:\n    !!merge <<: *app";
    let plain = "services: {web: {image: a, labels: {day: 2026-01-02}}}";
    assert_eq!(document(tagged), document(plain));
}

#[test]
fn what_included_files_define_twice_is_merged() {
    let files = Memory::with(&[
        (
            "a.yml",
            "services: {app: {image: a, user: a, networks: [lan]}}\nnetworks: {lan: {external: true}}",
        ),
        ("b.yml", "services: {app: {user: b, working_dir: /b}}\nnetworks: {lan: {name: wan}}"),
        ("c.yml", "services: {app: {image: c}}"),
    ]);
    for (text, app, lan) in [
        (
            "include: [a.yml]\nnetworks: {lan: {name: wan, driver: bridge}}",
            "image: a",
            ", name: wan",
        ),
        ("include: [a.yml]\nservices: {app: {image: 'a:2'}}", "image: 'a:2'", ""),
        ("include: [a.yml, b.yml]", "image: a, working_dir: /b", ", name: wan"),
    ] {
        let merged = format!(
            "services: {{app: {{user: a, networks: [lan], {app}}}}}\n\
             networks: {{lan: {{external: true{lan}}}}}"
        );
        let read = resolved(NAME, text, &files);
        assert_eq!((read.document, read.warnings), (document(&merged), Vec::new()), "{text}");
    }

    let clash = resolved(NAME, "include: [a.yml, c.yml]", &files);
    assert_eq!(clash.document.services["app"].1.image, "a");
    assert!(clash.warnings[0].message.contains("is also defined in c.yml:1"));
    let other = resolved(NAME, "include: [c.yml]\nservices: {app: {image: own}}", &files);
    assert_eq!(other.document.services["app"].1.image, "own");
    assert!(other.warnings[0].message.contains("is also defined in c.yml:1"));
}
