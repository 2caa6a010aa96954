//! Tests the commands that people type out of Docker Compose habit.

use jaco_client::testing::pb;
use jaco_model::model::ReplicaState;

use super::{laptop::Laptop, readable::record_revisions, replica};

const COMPOSE: &str = "services: {web: {image: web}, worker: {image: worker}, db: {image: db}}";

/// Each line with its exit code and a part of its output.
const TYPED: &[(&str, i32, &str)] = &[
    ("up -d web", 0, "Changed deployment shop on the local cluster."),
    ("up", 0, "Following the logs"),
    ("ps", 0, "shop.worker.1"),
    ("ps -a nope", 1, "deployment_not_found"),
    ("pull", 0, "shop: no new images"),
    ("build", 2, "jaco up -d --build"),
    ("kill web", 2, "jaco stop SERVICE"),
    ("rm -f", 2, "jaco down"),
    ("ls", 0, "DEPLOYMENT"),
    ("stats", 0, "REPLICA"),
    ("run web true", 0, "Running shop.web"),
    ("run --rm --no-deps -i -T web ls -l", 0, "Running shop.web"),
    ("run --service-ports web", 2, "jaco port-forward"),
    ("stop shop.web.run.1", 0, "Stopping shop.web.run.1"),
    ("pause", 2, "jaco stop SERVICE"),
    ("watch", 2, "jaco up -d --build"),
    ("port web 80", 2, "jaco get ports"),
    ("images", 2, "jaco image ls"),
    ("config", 2, "jaco validate --print"),
    ("top web", 0, "REPLICA"),
    ("top shop", 0, "REPLICA"),
    ("top shop/nope", 1, "service_not_found"),
    ("logs web", 0, "from web"),
    ("restart web", 0, "Restarting shop/web"),
    ("status web", 0, "shop.web.1"),
    ("exec web sh", 0, ""),
    ("apply web", 1, "jaco up -d web"),
    ("stop shop/worker", 0, "Stopping shop/worker"),
    ("cp compose.yaml web:/app", 0, "Using shop.web.1"),
    ("cp shop/web:/app/app.py .", 0, "Using shop.web.1"),
    ("logs", 0, "from db"),
    ("logs shop/web shop/worker", 0, "from worker"),
    ("logs -n 2", 0, "from web"),
    ("logs --tail all", 0, "from web"),
    ("logs shop/web --since 10m", 0, "from web"),
    ("apply -f compose.yaml -p shop -d --env-file /dev/null --profile tools", 0, "Applied"),
    ("up -d --force-recreate", 2, "jaco restart"),
    ("volume ls", 0, "VOLUME"),
    ("volume rm nope", 1, "volume_not_found"),
    ("volume move shop/data node2", 2, "--to node2"),
    ("volume export shop/data --to data.tar", 2, "--output FILE"),
    ("volume import shop/data --from data.tar", 2, "--input FILE"),
    ("volume restore shop/data --from 2d", 2, "--at TIME"),
    ("node ls", 0, "node-b"),
    ("secret ls", 0, "NAME"),
    ("image rm web", 2, "jaco image prune"),
];

async fn deploy() -> Laptop {
    let laptop = Laptop::with_compose(COMPOSE);
    laptop.check("jaco apply", 0, "Created").await;
    let mut lines = Vec::new();
    for (at, service) in [(1000, "web"), (2000, "db"), (3000, "worker")] {
        let id = format!("shop.{service}.1");
        let text = format!("from {service}").into();
        laptop.fake.insert_replica(replica(&id, "node-b", ReplicaState::Running));
        lines.push(pb::LogLine {
            replica: id,
            node: "node-b".into(),
            at,
            text,
            ..Default::default()
        });
    }
    let mut tar = tar::Builder::new(Vec::new());
    let mut header = tar::Header::new_gnu();
    header.set_size(0);
    header.set_mode(0o644);
    tar.append_data(&mut header, "app.py", std::io::empty()).unwrap();
    laptop.fake.edit(|t| {
        t.logs = vec![pb::LogBatch { lines, ..Default::default() }];
        t.command = vec![pb::ExecOutput { output: Some(pb::exec_output::Output::ExitCode(0)) }];
        for (path, name, kind) in [
            ("/app", "app", pb::PathKind::Directory),
            ("/app/app.py", "app.py", pb::PathKind::File),
        ] {
            t.paths.insert(
                path.into(),
                pb::PathInfo { name: name.into(), kind: kind.into(), ..Default::default() },
            );
        }
        t.archives.insert("/app/app.py".into(), tar.into_inner().unwrap());
    });
    laptop
}

#[tokio::test]
async fn every_habit_works_or_names_its_replacement() {
    let laptop = deploy().await;
    for (line, code, expected) in TYPED {
        laptop.check(&format!("jaco {line}"), *code, expected).await;
    }
    for call in
        ["exec shop/web", "logs shop/web", "logs shop/  0 Some(2)", "scale shop {\"worker\": 0}"]
    {
        assert!(laptop.has_called(call), "{call}: {:#?}", laptop.fake.calls());
    }
    for noun in ["node", "secret", "config", "registry", "volume", "cert", "token", "context"] {
        laptop.check(&format!("jaco {noun} ls && jaco {noun} rm --help"), 0, "Usage").await;
    }
    laptop.fake.edit(|t| t.replicas.clear());
    laptop.check("jaco down", 0, "Stopping shop").await;
}

#[tokio::test]
async fn logs_and_replicas_are_filtered() {
    let laptop = deploy().await;
    let web = "[shop.web.1@node-b] from web\n";
    let worker = "[shop.worker.1@node-b] from worker\n";
    assert_eq!(laptop.jaco(&["logs", "web", "worker"]).await, [web, worker].concat());
    assert_eq!(laptop.jaco(&["logs", "--until", "1970-01-01T00:00:02Z"]).await, web);
    laptop.check("jaco logs web shop/nope", 1, "service_not_found").await;
    assert_eq!(laptop.check("jaco ps db", 0, "shop.db.1").await.lines().count(), 2);
}

#[tokio::test]
async fn exec_reports_input_that_it_does_not_pass() {
    let laptop = deploy().await;
    for line in ["jaco exec shop/db cat < compose.yaml", "echo hi | jaco exec shop/db cat"] {
        laptop.check(line, 0, "standard input was not passed").await;
    }
    for line in
        ["jaco exec db cat", ": | (cat; jaco exec db cat)", "jaco exec -T db cat < compose.yaml"]
    {
        assert_eq!(laptop.check(line, 0, "").await, "", "{line}");
    }
}

#[tokio::test]
async fn a_copy_to_a_service_reaches_every_replica() {
    let laptop = deploy().await;
    laptop.fake.insert_replica(replica("shop.web.2", "node-b", ReplicaState::Running));
    laptop.check("jaco cp compose.yaml shop/web:/app", 0, "").await;
    assert!(laptop.has_called("copy in shop.web.1") && laptop.has_called("copy in shop.web.2"));
    laptop.check("jaco cp - web:/app", 2, "name one of them").await;
}

#[tokio::test]
async fn a_started_service_returns_to_its_last_replica_count() {
    let laptop = deploy().await;
    let sized = |count| format!("web: {{image: web, scale: {count}}}, db: {{image: db, scale: 0}}");
    record_revisions(&laptop.fake, &[&sized(1), &sized(3), &sized(0)]);
    laptop.check("jaco start shop/web", 0, "Starting shop/web").await;
    assert!(laptop.has_called("scale shop {\"web\": 3}"));
    laptop.check("jaco start db", 1, "jaco scale shop/db=1").await;
}
