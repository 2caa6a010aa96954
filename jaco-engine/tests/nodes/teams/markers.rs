//! Puts a marker into every field of a manifest and of the settings that takes text, and lists where each can be read.

use std::{collections::BTreeSet, io::Read as _};

use jaco_backup::RecoveryKey;
use jaco_client::{BackupOptions, Manifest, StatusQuery};

use super::*;
use crate::certs::self_signed;

const COMPOSE: &str = "
services:
  mark-service-name:
    image: registry.example/mark-image:1
    command: [run, mark-command]
    entrypoint: [sh, mark-entrypoint]
    environment: {mark-variable-name: mark-environment}
    env_file: [app.env]
    user: mark-user
    group_add: [mark-group]
    working_dir: /mark-working-dir
    hostname: mark-hostname
    domainname: mark-domainname
    container_name: mark-container-name
    labels: {key: mark-label}
    annotations: {key: mark-annotation}
    extra_hosts: ['mark-extra-host=192.0.2.1']
    dns_search: [mark-dns-search]
    dns_opt: [mark-dns-opt]
    healthcheck: {test: [CMD, 'true', mark-healthcheck]}
    post_start: [{command: ['true', mark-post-start], environment: {A: mark-hook-environment}}]
    pre_stop: [{command: ['true', mark-pre-stop]}]
    logging: {driver: json-file, options: {tag: mark-logging}}
    sysctls: {kernel.domainname: mark-sysctl}
    security_opt: ['label=user:mark-security-opt']
    devices: [/dev/mark-device]
    storage_opt: {key: mark-storage-opt}
    tmpfs: [/mark-tmpfs]
    secrets: [inline, mark-secret-name]
    configs: [inline]
    volumes:
      - mark-volume-key:/mark-mount-target
      - ./site:/site:ro
      - ./app.conf:/app.conf:ro
      - /srv/mark-host-path:/host
    networks:
      mark-network-key: {aliases: [mark-alias], driver_opts: {key: mark-attachment-option}}
    deploy:
      labels: {key: mark-deploy-label}
      placement:
        constraints: ['node.labels.key != mark-constraint']
        preferences: [{spread: node.labels.mark-preference}]
secrets:
  inline: {file: ./secret.txt}
  mark-secret-name: {external: true}
configs:
  inline: {content: mark-config}
volumes:
  mark-volume-key:
    name: mark-volume-name
    labels: {key: mark-volume-label}
    driver_opts: {type: cifs, device: //nas/mark-share-address, o: 'password=mark-volume-option'}
networks:
  mark-network-key:
    name: mark-network-name
    labels: {key: mark-network-label}
    driver_opts: {key: mark-network-option}
";

const JACO: &str = "
deployment: mark-deployment
acme_email: mark-acme-email@example.com
routes:
  - domain: mark-domain.example
    path: /mark-path
    service: mark-service-name
    port: 80
    tls: mark-domain.example
    basic_auth: {mark-route-user: mark-route-password}
    headers:
      request: {set: {mark-header-name: mark-request-header}}
      response: {set: {x-key: mark-response-header}}
  - {domain: old.example, tls: off, service: mark-service-name, port: 80, redirect_to: 'https://mark-redirect.example'}
";

const FILES: [(&str, &str); 6] = [
    ("compose.yaml", COMPOSE),
    ("jaco.yaml", JACO),
    ("app.env", "FROM_FILE=mark-env-file\n"),
    ("secret.txt", "mark-secret-file"),
    ("app.conf", "mark-sent-file"),
    ("site/mark-sent-name", "mark-sent-directory"),
];

const SETTINGS: [(&str, &str); 5] = [
    ("bind_allowlist", "/srv/mark-bind-allowlist"),
    ("shared_resources", "volume:mark-shared-resources"),
    ("backup_credentials", "mark-secret-name"),
    ("backup_target", "s3://mark-backup-target/jaco"),
    ("backup_keep", "3"),
];

/// The markers that a stolen data directory shows without its keys. `docs/operations/security.md` lists the same.
const IN_CLEAR: [&str; 26] = [
    "acme-email",
    "backup-target",
    "bind-allowlist",
    "constraint",
    "deploy-label",
    "deployment",
    "device",
    "domain",
    "header-name",
    "host-path",
    "image",
    "network-key",
    "network-label",
    "network-name",
    "path",
    "preference",
    "redirect",
    "route-user",
    "secret-name",
    "security-opt",
    "service-name",
    "share-address",
    "shared-resources",
    "volume-key",
    "volume-label",
    "volume-name",
];

/// Lists the markers in some bytes, without their prefix.
fn find_markers(bytes: &[u8]) -> BTreeSet<String> {
    let is_part = |c: char| c.is_ascii_lowercase() || c == '-';
    let written =
        [COMPOSE, JACO].into_iter().chain(FILES.iter().flat_map(|(name, text)| [*name, *text]));
    let written = written.chain(SETTINGS.map(|(_, value)| value)).chain(["mark-secret-value"]);
    let mut all: Vec<&str> = written
        .flat_map(|text| text.split("mark-").skip(1))
        .map(|rest| rest.split(|c| !is_part(c)).next().unwrap())
        .collect();
    // In binary data, any letter may follow a marker.
    all.sort_by_key(|marker| std::cmp::Reverse(marker.len()));
    let text = String::from_utf8_lossy(bytes);
    let found = text.split("mark-").skip(1);
    found
        .filter_map(|rest| all.iter().find(|marker| rest.starts_with(**marker)))
        .map(|m| (*m).to_owned())
        .collect()
}

fn read_tree(path: &Path, bytes: &mut Vec<u8>) {
    match fs::read_dir(path) {
        Ok(entries) => entries.for_each(|entry| read_tree(&entry.unwrap().path(), bytes)),
        Err(_) => bytes.extend(fs::read(path).unwrap_or_default()),
    }
}

/// Starts a cluster that runs the manifest.
async fn start_marked() -> (Teams, tempfile::TempDir) {
    let teams = Teams::start().await;
    teams.cluster.runtime.add_image("registry.example/mark-image:1");
    let project = tempfile::tempdir().unwrap();
    fs::create_dir(project.path().join("site")).unwrap();
    for (name, text) in FILES {
        fs::write(project.path().join(name), text).unwrap();
    }
    let secret = SetFile {
        kind: FileKind::Secret,
        name: "mark-secret-name".parse().unwrap(),
        content: "mark-secret-value".into(),
        deployments: Vec::new(),
    };
    teams.root.set_file(&secret).await.unwrap();
    teams.root.import_cert(&self_signed("mark-domain.example")).await.unwrap();
    let manifest = Manifest::read(project.path()).unwrap();
    teams.root.deploy(&manifest).await.unwrap();
    (teams, project)
}

#[tokio::test]
async fn a_backup_shows_no_marker() {
    let (teams, _) = start_marked().await;
    for (key, value) in SETTINGS {
        teams.root.set_setting(key, value).await.unwrap();
    }
    let mut options = BackupOptions::default();
    options.recipients.push(RecoveryKey::generate().recipient());
    let mut file = Vec::new();
    let mut unpacked = Vec::new();
    let write = |piece: &[u8]| {
        file.extend_from_slice(piece);
        Ok(())
    };
    teams.root.backup(&options, write).await.unwrap();
    flate2::read::MultiGzDecoder::new(file.as_slice()).read_to_end(&mut unpacked).unwrap();
    assert!(unpacked.starts_with(b"meta.json"));
    assert_eq!(find_markers(&unpacked), BTreeSet::new());
    teams.end().await;
}

#[tokio::test]
async fn the_data_directory_shows_names_but_no_values() {
    let (teams, project) = start_marked().await;
    let manifest = Manifest::read(project.path()).unwrap();
    assert!(!teams.root.deploy(&manifest).await.unwrap().changed, "sealing again changes nothing");
    for (key, value) in SETTINGS {
        teams.root.set_setting(key, value).await.unwrap();
    }
    let mut bytes = Vec::new();
    read_tree(&teams.cluster.data_dir(), &mut bytes);
    assert_eq!(find_markers(&bytes), IN_CLEAR.map(str::to_owned).into());
    teams.end().await;
}

#[tokio::test]
async fn viewers_see_neither_options_nor_headers_nor_labels() {
    let (teams, _) = start_marked().await;
    let viewer = teams.connect(&token("eye", Role::Viewer, "")).await;
    let read = async |client: &Client, show_secrets| {
        let deployment = client.deployment(&name("mark-deployment"), None, show_secrets).await;
        let route = client.route("mark-domain.example").await.unwrap();
        find_markers(format!("{:?} {route:?}", deployment.unwrap()).as_bytes())
    };
    let values = [
        "annotation",
        "attachment-option",
        "deploy-label",
        "label",
        "network-label",
        "network-option",
        "request-header",
        "response-header",
        "volume-label",
        "volume-option",
    ];
    let values: BTreeSet<String> = values.map(str::to_owned).into();
    assert_eq!(read(&viewer, false).await.intersection(&values).collect::<Vec<_>>(), [""; 0]);
    assert!(read(&teams.root, true).await.is_superset(&values));
    teams.end().await;
}

#[tokio::test]
async fn the_status_shows_header_values_to_deployers_and_masks_them_for_viewers() {
    let teams = Teams::start().await;
    let route = "domain: a.example, tls: off, headers: {request: {set: {X-Key: of-a}}}";
    teams.a.apply(routed(manifest("a-app", "", ""), route)).await.unwrap();
    let viewer = teams.connect(&token("eye", Role::Viewer, "")).await;
    for (client, expected) in [(&teams.a, "of-a"), (&viewer, "•••")] {
        let view = client.status(&StatusQuery::default()).await.unwrap();
        let detail = client.deployment(&name("a-app"), None, false).await.unwrap();
        for status in [view.deployment(&name("a-app")).unwrap(), &detail.status] {
            assert_eq!(status.routes[0].options.headers.request.set["x-key"], expected);
        }
    }
    teams.end().await;
}
