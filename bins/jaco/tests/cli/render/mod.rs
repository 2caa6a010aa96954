//! Tests the output of commands, with an in-memory cluster.

mod apply;
mod backup;
mod backup_schedule;
mod builds;
mod certs;
mod cluster;
mod contexts;
mod doctor;
mod files;
mod habits;
mod hazards;
mod image_prune;
mod image_push;
mod laptop;
mod members;
mod monitoring;
mod projects;
mod protect;
mod readable;
mod records;
mod registries;
mod restore;
mod runs;
mod servers;
mod traefik;
mod upgrades;
mod validate;
mod volumes;
mod warnings;

use std::{
    io::{self, Write},
    sync::{Arc, Mutex},
};

use clap::Parser as _;
use jaco_cli::{
    cli::{Cli, Format},
    commands,
    error::Error,
    output::{Output, Width},
};
use jaco_client::testing::{FakeCluster, pb};
use jaco_model::{
    error::{ApiError, ErrorCode},
    model::{
        DeploymentState, DeploymentStatus, Health, Hidden, MemberStatus, NodeId, NodeStatus,
        RaftRole, Reason, ReplicaState, ReplicaStatus, RolloutPhase, RolloutStatus,
        RouteDefinition, ServiceStatus, Timestamp,
    },
};

#[derive(Clone, Default)]
struct Buffer(Arc<Mutex<Vec<u8>>>);

impl Write for Buffer {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.lock().unwrap().extend_from_slice(bytes);
        Ok(bytes.len())
    }
    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl Buffer {
    fn text(&self) -> String {
        String::from_utf8(self.0.lock().unwrap().clone()).unwrap()
    }
}

/// One day after 1970. Tests calculate ages from this time.
const NOW: Timestamp = Timestamp(86_400_000);

const fn ago(seconds: u64) -> Timestamp {
    Timestamp(NOW.0 - seconds * 1000)
}

/// Runs `jaco` with these arguments and returns everything that it printed and its exit code.
async fn jaco(fake: &FakeCluster, args: &[&str]) -> String {
    jaco_with(fake, args, |_| ()).await
}

async fn jaco_with(fake: &FakeCluster, args: &[&str], set: impl FnOnce(&mut Output)) -> String {
    let cli = Cli::try_parse_from([&["jaco"], args].concat()).unwrap();
    let stdout = Buffer::default();
    let stderr = Buffer::default();
    let out = Box::new(stdout.clone());
    let err = Box::new(stderr.clone());
    let mut out = Output::to_writers(out, err, cli.global.output, || NOW);
    set(&mut out);
    let result = commands::run(cli.command, &cli.global, &fake.client(), &mut out).await;
    printed(result, &mut out, &stdout, &stderr)
}

/// Returns everything that a command has printed, and its exit code.
fn printed(
    result: Result<(), Error>,
    out: &mut Output,
    stdout: &Buffer,
    stderr: &Buffer,
) -> String {
    let exit = result.err().map(|e| {
        let _ = out.fail(&e);
        e.exit_code()
    });
    let mut text = stdout.text();
    if let Some(exit) = exit {
        text.push_str(&format!("[exit {exit}]\n"));
    }
    if !stderr.text().is_empty() {
        text.push_str("[stderr]\n");
        text.push_str(&stderr.text());
    }
    text
}

/// Returns the standard output in the text that [`jaco`] returns for a successful command.
fn stdout(text: &str) -> &str {
    text.split_once("[stderr]\n").map_or(text, |(stdout, _)| stdout)
}

fn replica(id: &str, node: &str, state: ReplicaState) -> ReplicaStatus {
    ReplicaStatus {
        id: id.parse().unwrap(),
        node: node.parse().unwrap(),
        state,
        health: Health::None,
        reason: None,
        generation: 2,
        revision: 3,
        image: "shop/web:1.2".into(),
        container: Some("0123456789ab".into()),
        restarts: 0,
        exit_code: None,
        oom_killed: false,
        started_at: Some(ago(100)),
        since: ago(90),
        log_tail: Vec::new(),
        tick: None,
    }
}

fn service(name: &str, state: DeploymentState, running: u32, desired: u32) -> ServiceStatus {
    ServiceStatus {
        name: name.parse().unwrap(),
        image: format!("shop/{name}:1.2"),
        desired,
        running,
        updated: desired,
        state,
        reason: None,
        cron: None,
    }
}

/// Returns a cluster with a shop whose `db` has failed, and a blog that runs.
fn shop() -> FakeCluster {
    let fake = FakeCluster::default();
    let mut db = service("db", DeploymentState::Failed, 0, 1);
    db.reason = Some("shop.db.1 has failed".into());
    fake.insert(DeploymentStatus {
        name: "shop".parse().unwrap(),
        revision: 3,
        state: DeploymentState::Degraded,
        reason: Some("db has no running replica".into()),
        services: vec![db, service("web", DeploymentState::Active, 2, 2)],
        rollout: Some(RolloutStatus {
            from: 2,
            to: 3,
            phase: RolloutPhase::Completed,
            reason: None,
        }),
        routes: vec![guarded_route()],
        created_at: ago(80_000),
        updated_at: ago(3_700),
    });
    fake.insert(DeploymentStatus {
        name: "blog".parse().unwrap(),
        revision: 1,
        state: DeploymentState::Active,
        reason: None,
        services: vec![service("web", DeploymentState::Active, 1, 1)],
        rollout: None,
        routes: Vec::new(),
        created_at: ago(50),
        updated_at: ago(50),
    });
    fake.insert_replica(replica("blog.web.1", "node-b", ReplicaState::Running));
    fake.insert_replica(replica("shop.web.1", "node-a", ReplicaState::Running));
    fake.insert_replica(replica("shop.web.2", "node-b", ReplicaState::Starting));
    let mut failed = replica("shop.db.1", "node-a", ReplicaState::Failed);
    failed.reason = Some(Reason {
        code: Some(ErrorCode::RestartExhausted),
        message: "exited 3 times in a row, last with code 1".into(),
    });
    failed.exit_code = Some(1);
    failed.restarts = 3;
    failed.log_tail = vec!["starting".into(), "FATAL: no such directory".into()];
    fake.insert_replica(failed);
    fake
}

#[tokio::test]
async fn status_as_tables() {
    insta::assert_snapshot!(jaco(&shop(), &["status"]).await);
    insta::assert_snapshot!("one_deployment", jaco(&shop(), &["status", "shop"]).await);
    insta::assert_snapshot!("nothing_yet", jaco(&FakeCluster::default(), &["status"]).await);
}

#[tokio::test]
async fn status_as_data() {
    insta::assert_snapshot!("json", jaco(&shop(), &["status", "-o", "json"]).await);
    insta::assert_snapshot!("yaml", jaco(&shop(), &["status", "blog", "-o", "yaml"]).await);
    insta::assert_snapshot!(
        "empty_json",
        jaco(&FakeCluster::default(), &["status", "-o", "json"]).await
    );
}

#[tokio::test]
async fn a_narrow_terminal_wraps_and_a_pipe_never_does() {
    let narrow = |out: &mut Output| out.terminal = Some(Width::Columns(80));
    let text = jaco_with(&shop(), &["get", "replicas"], narrow).await;
    assert!(text.lines().all(|l| l.chars().count() <= 80), "{text}");
    let long = "x".repeat(500);
    let fake = shop();
    fake.edit(|t| {
        for r in t.replicas.values_mut() {
            r.reason = Some(Reason { code: None, message: format!("{long}\u{1b}[2J\nend") });
        }
    });
    let text = jaco(&fake, &["get", "replicas"]).await;
    assert_eq!(text.lines().count(), 5, "one line per row: {text}");
    assert!(text.contains(&long) && !text.contains('\u{1b}'), "no cut, no escapes: {text}");
}

#[tokio::test]
async fn what_is_not_there_is_an_error_with_its_code() {
    let errors = [
        &["status", "nope"][..],
        &["status", "shop/nope"],
        &["get", "deployment", "nope"],
        &["get", "replica", "shop.web.9"],
        &["get", "route", "nope.example"],
        &["cert", "remove", "nope.example"],
        &["cluster", "get", "nope"],
        &["audit", "--type", "applied,apply"],
        &["audit", "--since", "last week"],
        &["logs", "shop", "--grep", "("],
        &["scale", "shop=3"],
        &["wait", "nope", "--for", "running"],
    ];
    let fake = shop();
    let mut all = String::new();
    for args in errors {
        all.push_str(&format!("$ jaco {}\n{}\n", args.join(" "), jaco(&fake, args).await));
    }
    insta::assert_snapshot!(all);
}

#[tokio::test]
async fn changes_say_what_they_did() {
    let fake = shop();
    let calls = [
        &["scale", "shop/web=3", "shop/db=0"][..],
        &["scale", "shop/web=3", "-o", "json"],
        &["restart", "shop/web"],
        &["rollback", "shop"],
        &["rollback", "shop", "--to", "2", "-o", "yaml"],
        &["stop", "blog"],
        &["stop", "blog"],
        &["start", "blog", "-o", "json"],
        &["delete", "blog"],
        &["delete", "blog", "--volumes", "-o", "json"],
        &["cluster", "set", "audit_retention", "500"],
        &["cluster", "get"],
        &["cluster", "get", "audit_retention", "-o", "json"],
    ];
    let mut all = String::new();
    for args in calls {
        all.push_str(&format!("$ jaco {}\n{}\n", args.join(" "), jaco(&fake, args).await));
    }
    insta::assert_snapshot!(all);
}

/// Replaces the digits of recovery keys, which are random.
fn hide_recovery_key(text: &str) -> String {
    let digits = regex::Regex::new("jaco-recovery-secret-[0-9a-f]{64}").unwrap();
    digits.replace_all(text, "jaco-recovery-secret-…").into_owned()
}

fn member(name: &str, role: RaftRole, status: NodeStatus) -> MemberStatus {
    MemberStatus {
        id: NodeId(1),
        name: name.parse().unwrap(),
        address: "10.0.0.1:7000".parse().unwrap(),
        status,
        reason: (status == NodeStatus::Degraded).then(|| "the engine does not answer".into()),
        role,
        lag: Some(0),
        last_contact_ms: (role != RaftRole::Leader).then_some(1200),
        version: "0.1.0".into(),
    }
}

#[tokio::test]
async fn one_replica_with_its_last_output() {
    insta::assert_snapshot!(jaco(&shop(), &["get", "replica", "shop.db.1"]).await);
}

#[tokio::test]
async fn networks_with_who_is_in_them() {
    let fake = shop();
    fake.edit(|t| {
        let network = |name: &str, shared, services: &[&str]| pb::NetworkSummary {
            name: name.to_owned(),
            shared,
            services: services.iter().map(|s| (*s).to_owned()).collect(),
            nodes: vec!["node-a".to_owned()],
        };
        t.networks = vec![
            network("proxy", true, &["blog/web", "shop/web"]),
            network("shop/default", false, &["shop/db", "shop/web"]),
        ];
    });
    let table = jaco(&fake, &["get", "networks"]).await;
    let lines: Vec<Vec<&str>> = table.lines().map(|l| l.split_whitespace().collect()).collect();
    assert_eq!(lines[1], ["proxy", "yes", "blog/web,", "shop/web", "node-a"]);
    assert_eq!(lines.len(), 3, "{table}");
}

#[tokio::test]
async fn volumes_and_ports_with_their_services() {
    let fake = shop();
    let volume = |name: &str, deployment: &str, services: &[&str]| pb::VolumeSummary {
        name: name.to_owned(),
        node: "node-a".to_owned(),
        deployment: deployment.to_owned(),
        services: services.iter().map(|s| (*s).to_owned()).collect(),
        kept: services.is_empty(),
        ..pb::VolumeSummary::default()
    };
    fake.edit(|t| {
        t.volumes =
            vec![volume("jaco_old_db", "old", &[]), volume("jaco_shop_db", "shop", &["db"])];
        let deployment = "shop".to_owned();
        let service = "db".to_owned();
        t.ports =
            vec![pb::PortSummary { port: 5432, udp: false, deployment, service, target: 5432 }];
    });
    let rows = |text: String| -> Vec<String> {
        text.lines().map(|l| l.split_whitespace().collect::<Vec<_>>().join(" ")).collect()
    };
    let volumes = rows(jaco(&fake, &["get", "volumes"]).await);
    assert_eq!(volumes[1], "jaco_old_db node-a old - kept after its deployment old/db -");
    assert_eq!(volumes[2], "jaco_shop_db node-a shop db in use shop/db -");
    assert!(volumes.last().unwrap().contains("--volumes"), "{volumes:?}");
    let removed = jaco(&fake, &["volume", "rm", "jaco_old_db", "--force"]).await;
    assert_eq!(removed, "Removing volume jaco_old_db\n");
    let missing = jaco(&fake, &["volume", "remove", "jaco_old_db"]).await;
    assert!(missing.contains("volume_not_found"), "{missing}");
    assert_eq!(rows(jaco(&fake, &["volume", "list"]).await).len(), 2);
    let ports = rows(jaco(&fake, &["get", "ports"]).await);
    assert_eq!(ports[1], "5432/tcp shop/db 5432");
}

#[tokio::test]
async fn watching_prints_a_document_per_change() {
    let fake = shop();
    let editor = fake.clone();
    tokio::spawn(async move {
        while editor.calls().is_empty() {
            tokio::task::yield_now().await;
        }
        editor.edit(|t| t.replicas.clear());
        // The stream ends. The command fails because opening it again is refused.
        for _ in 0..1000 {
            editor.refuse(ApiError::new(ErrorCode::TokenRevoked, "the token was revoked"));
        }
        editor.edit(|t| t.cut += 1);
    });
    let text = jaco(&fake, &["status", "-w", "-o", "json"]).await;
    let documents: Vec<serde_json::Value> = text
        .lines()
        .take_while(|l| l.starts_with('{'))
        .map(|l| serde_json::from_str(l).unwrap())
        .collect();
    assert!(!documents.is_empty(), "{text}");
    assert!(text.contains("Error: token_revoked: the token was revoked"), "{text}");
}

#[test]
fn a_reader_that_leaves_is_no_error() {
    struct Gone;
    impl Write for Gone {
        fn write(&mut self, _: &[u8]) -> io::Result<usize> {
            Err(io::ErrorKind::BrokenPipe.into())
        }
        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }
    let stderr = Buffer::default();
    let err = Box::new(stderr.clone());
    for format in [Format::Table, Format::Json, Format::Yaml] {
        let mut out = Output::to_writers(Box::new(Gone), err.clone(), format, || NOW);
        let error = commands::version::run(&mut out).unwrap_err();
        assert_eq!(error.exit_code(), 0, "{error:?}");
        let _ = out.fail(&error);
    }
    assert_eq!(stderr.text(), "");
}

fn guarded_route() -> RouteDefinition<Hidden> {
    let mut route = RouteDefinition::new("shop.example", "/", "web".parse().unwrap(), 8080);
    route.options.strip_path = true;
    route.options.basic_auth.insert("ann".to_owned(), Hidden);
    route
}
