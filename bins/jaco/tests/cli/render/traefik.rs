//! Tests the setting `traefik_config`, and the commands that check manifests with it.

use super::laptop::Laptop;

const SECRET: &str = "W6ph5Mm5Pz8GgiULbPgzG37mj9g=";
const COMPOSE: &str = "services:
  web:
    build: .
    labels:
      traefik.enable: 'true'
      traefik.http.routers.web.rule: Host(`shop.test`)
      traefik.http.routers.web.entrypoints: public
      traefik.http.routers.web.middlewares: staff@file
      traefik.http.services.web.loadbalancer.server.port: '80'
";

/// Returns a project whose labels need both files of Traefik.
fn with_traefik_files() -> Laptop {
    let laptop = Laptop::with_compose(COMPOSE);
    laptop.write("jaco.yaml", "deployment: shop\nroutes_from_labels: traefik\n");
    laptop.write("static.yml", "entryPoints:\n  public:\n    address: ':443'");

    // Editors on Windows write UTF-16.
    let dynamic = format!(
        "\u{feff}---\r\nhttp:\r\n  middlewares:\r\n    staff:\r\n      basicAuth:\r\n        \
         users: ['ann:{{SHA}}{SECRET}']\r\n"
    );
    let bytes: Vec<u8> = dynamic.encode_utf16().flat_map(u16::to_le_bytes).collect();
    std::fs::write(laptop.directory.path().join("shop/dynamic.yml"), bytes).unwrap();
    laptop
}

#[tokio::test]
async fn validate_takes_the_files_of_traefik() {
    let laptop = with_traefik_files();
    laptop.check("jaco validate --traefik-config static.yml", 1, "staff").await;
    let both = "jaco validate --traefik-config static.yml --traefik-config dynamic.yml";
    laptop.check(both, 0, "shop is valid").await;

    laptop.write("broken.yml", "http:\n  middlewares: }\n");
    laptop.check(&format!("{both} --traefik-config broken.yml"), 1, "broken.yml:2:").await;
    laptop.write("typo.yml", "http: {middleware: {a: {compress: true}}}\n");
    laptop.check(&format!("{both} --traefik-config typo.yml"), 1, "typo.yml").await;
    laptop.check("jaco validate --traefik-config missing.yml", 1, "missing.yml cannot be").await;
}

#[tokio::test]
async fn every_command_that_checks_a_manifest_uses_the_setting_of_the_cluster() {
    let laptop = with_traefik_files();
    laptop.check("jaco up -d", 1, "the entry point `public`").await;
    laptop.check("jaco cluster set traefik_config static.yml dynamic.yml", 0, "Set").await;

    // A script that has failed to write the file must not clear the setting.
    laptop.write("empty.yml", "\n");
    laptop.check("jaco cluster set traefik_config empty.yml", 2, "empty.yml is empty").await;

    laptop.check("jaco apply --build", 0, "Applied revision").await;
    laptop.check("jaco diff --build", 0, "Building shop/web").await;

    laptop.write("compose.yaml", &COMPOSE.replace("build: .", "image: nginx"));
    laptop.check("jaco up -d --preview pr-1", 0, "pr-1.").await;
}

#[tokio::test]
async fn other_manifests_do_not_ask_for_the_setting() {
    let laptop = Laptop::with_compose("services: {web: {image: nginx}}");
    laptop.check("jaco apply --preview pr-1", 0, "Applied revision").await;
    assert!(!laptop.has_called("get settings"));
}

#[tokio::test]
async fn the_setting_is_shown_without_secrets_and_a_change_names_the_deployments() {
    let laptop = with_traefik_files();
    let set = "jaco cluster set traefik_config static.yml dynamic.yml";
    laptop.check(set, 0, "Set traefik_config").await;
    laptop.check("jaco apply --build", 0, "Applied revision").await;
    laptop.check(set, 0, "until you apply them again: shop").await;

    assert!(!laptop.check("jaco cluster get", 0, " bytes)").await.contains("staff"));
    let text = laptop.check("jaco cluster get traefik_config", 0, "staff").await;
    assert!(!text.contains(SECRET), "{text}");

    laptop.check("jaco cluster set traefik_config ''", 0, "Cleared").await;
    assert_eq!(laptop.fake.read(|tables| tables.settings["traefik_config"].clone()), "");
    laptop.check("jaco cluster set cluster_name my cluster", 2, "takes one value").await;
}
