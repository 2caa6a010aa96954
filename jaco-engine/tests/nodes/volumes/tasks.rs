//! Tests one-off tasks, and how they share the data of services.

use futures::TryStreamExt as _;
use jaco_client::{CreatedTask, ExecEvent, TaskOptions};
use jaco_model::{error::ErrorCode, model::RunState};

use super::{
    super::{admitting::admissions, deploying::shop},
    *,
};

fn script(text: &str) -> TaskOptions {
    TaskOptions::new(["sh", "-c", text])
}

/// Runs a task with an input, and returns its output followed by its exit code.
async fn finish(task: CreatedTask, input: &'static str) -> String {
    let process = task.start().await.unwrap();
    // A task that does not read may have ended already.
    let _ = (process.input.write(input.into()).await, process.input.end().await);
    let describe = |event| match event {
        ExecEvent::Stdout(bytes) | ExecEvent::Stderr(bytes) => {
            String::from_utf8(bytes.into()).unwrap()
        }
        ExecEvent::Exited(code) => code.to_string(),
    };
    process.output.map_ok(describe).try_collect().await.unwrap()
}

impl Site {
    async fn create_task(&self, service: &str, options: TaskOptions) -> Result<CreatedTask, Error> {
        self.laptop.create_task(&shop(), &service.parse().unwrap(), options).await
    }

    async fn refuse_task(&self, service: &str, options: TaskOptions) -> ErrorCode {
        self.create_task(service, options).await.unwrap_err().code().unwrap()
    }

    async fn wait_until_tasks_are_gone(&self) {
        eventually(&self.laptop, "the tasks to be removed", |client| async move {
            let mut containers = self.nodes.iter().flat_map(|node| node.runtime.containers());
            let view = client.status(&StatusQuery::default()).await.ok()?;
            let is_left = containers.any(|c| c.name.contains(".run."))
                || view.replicas().any(|r| r.tick.is_some());
            (!is_left).then_some(())
        })
        .await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_task_goes_to_its_data_warns_about_its_writer_and_is_removed() {
    let site = Site::start(&["a", "b"]).await;
    Project::new("shop", &database(""))
        .write("jaco.yaml", &placed_on("b"))
        .deploy(&site.laptop)
        .await;
    let mut options = script("echo $WORD; cat; exit 3");
    options.command.stdin = true;
    options.command.environment.insert("WORD".to_owned(), "hello".to_owned());
    let task = site.create_task("db", options).await.unwrap();
    assert_eq!(
        (task.place.replica.to_string(), &task.place.node),
        ("shop.db.run.1".into(), &node("b"))
    );
    assert!(task.warnings[0].message.starts_with("shop.db.1 is running and writes to shop/data"));
    assert_eq!(finish(task, "dump\n").await, "hello\ndump\n3");

    let missing = site.create_task("db", TaskOptions::new(["/nonexistent"])).await.unwrap();
    assert_eq!(missing.start().await.unwrap_err().code(), Some(ErrorCode::ExecFailed));
    assert_eq!(
        site.refuse_task("db", TaskOptions::default()).await,
        ErrorCode::ConfirmationRequired
    );
    assert_eq!(site.refuse_task("bd", script("true")).await, ErrorCode::ServiceNotFound);

    let abandoned = site.create_task("db", script("trap 'exit 0' TERM; sleep 1000")).await.unwrap();
    let process = abandoned.start().await.unwrap();
    assert_eq!(site.storage("shop/db.run", "/db"), site.storage("shop/db", "/db"));
    drop(process);
    site.wait_until_tasks_are_gone().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_service_waits_for_the_task_that_repairs_its_volume() {
    for compose in [&*database(""), "services: {db: {image: 'pg:15', volumes: [/db]}}"] {
        let site = Site::start(&["a"]).await;
        Project::new("shop", compose).deploy(&site.laptop).await;
        let data = site.storage("shop/db", "/db");
        let deployment = site.laptop.deployment_named("shop");
        deployment.stop().await.unwrap().wait().await.unwrap();
        let mut options = TaskOptions::new(["repair"]);
        options.detach = true;
        let task = site.create_task("db", options).await.unwrap();
        assert_eq!(task.warnings, []);
        let repair = task.start().await.unwrap().place.replica;
        assert_eq!(site.storage("shop/db.run", "/db"), data);
        let second_server = site.refuse_task("db", TaskOptions::default()).await;
        assert_eq!(second_server, ErrorCode::ConfirmationRequired);
        let starting = deployment.start().await.unwrap();
        site.reason("waiting for shop.db.run.1 to stop writing").await;
        site.laptop.stop_task(&repair).await.unwrap();
        starting.wait().await.unwrap();
        assert_eq!(site.storage("shop/db", "/db"), data);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_failing_database_waits_for_its_repair_although_another_volume_is_in_use() {
    for options in ["", "driver_opts: {type: nfs, o: addr=nas, device: ':/db'}"] {
        let site = Site::start(&["a", "b"]).await;
        let compose = format!(
            "services:
  db: {{image: 'pg:15', command: [sh, -c, 'exit 1'], volumes: ['data:/db', 'dumps:/dumps']}}
  uploader: {{image: 'app:1', volumes: ['dumps:/dumps']}}
volumes: {{data: {{{options}}}, dumps: {{driver_opts: {{type: nfs, o: addr=nas, device: ':/dumps'}}}}}}"
        );
        drop(site.laptop.deploy(&Project::new("shop", &compose).manifest()).await.unwrap());
        eventually(&site.laptop, "a crash", |client| async move {
            let view = client.status(&StatusQuery::default()).await.ok()?;
            view.replicas().any(|replica| replica.restarts > 0).then_some(())
        })
        .await;
        let task = site.create_task("db", script("sleep 1000")).await.unwrap();
        assert_eq!(task.warnings.len(), 1, "{:?}", task.warnings);
        let _repair = task.start().await.unwrap();
        site.reason("waiting for shop.db.run.1 to stop writing").await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_inactive_service_runs_with_the_permissions_of_the_caller() {
    let site = Site::start(&["a", "b"]).await;
    let project = Project::new(
        "shop",
        "services:
  web: {build: .}
  tool: {image: 'dump:1', profiles: [tools], volumes: ['./query:/query:ro', 'dumps:/dumps'], networks: [own]}
  console: {build: ., profiles: [tools], depends_on: [tool]}
  other: {build: ./other, profiles: [tools]}
  root: {image: 'dump:1', profiles: [tools], privileged: true}
volumes: {dumps: {}}
networks: {own: {}}",
    );
    let mut manifest = project.write("query", "select 1\n").manifest();
    manifest.set_images([("web".to_owned(), "app:1".to_owned())].into());
    deploy(&site.laptop, &manifest).await;
    drop(project);
    let tool = site.create_task("tool", script("cat /query")).await.unwrap();
    assert_eq!(finish(tool, "").await, "select 1\n0");
    site.volume("shop/dumps", |_| true).await;
    assert_eq!(finish(site.create_task("console", script("true")).await.unwrap(), "").await, "0");
    assert_eq!(site.refuse_task("other", script("true")).await, ErrorCode::ContentMissing);
    assert_eq!(site.refuse_task("root", script("true")).await, ErrorCode::PrivilegeDenied);
    let local = site.local();
    let root = "root".parse().unwrap();
    assert_eq!(
        finish(local.create_task(&shop(), &root, script("true")).await.unwrap(), "").await,
        "0"
    );
    assert_eq!(admissions(&local).await.len(), 1);
    let status = site.laptop.deployment_named("shop").status().await.unwrap();
    assert_eq!((status.revision, status.services.len()), (1, 1));
    site.delete("shop", true).await;
    assert!(!site.has_volume(0, "jaco_shop_dumps") && !site.has_volume(1, "jaco_shop_dumps"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_scheduled_service_runs_now_once_and_never_beside_itself() {
    let site = Site::start(&["a"]).await;
    Project::new(
        "shop",
        "services: {backup: {image: 'dump:1', command: [sh, -c, 'echo saved; exit 4']}}",
    )
    .write("jaco.yaml", "deployment: shop\nservices: [{name: backup, schedule: '0 0 29 2 *'}]")
    .deploy(&site.laptop)
    .await;
    let deployment = site.laptop.deployment_named("shop");
    let restart = deployment.restart_service("backup").await;
    assert_eq!(
        restart.unwrap_err().code(),
        Some(ErrorCode::Conflict),
        "a restart would do nothing"
    );
    let first = site.create_task("backup", TaskOptions::default()).await.unwrap();
    assert_eq!(site.refuse_task("backup", TaskOptions::default()).await, ErrorCode::Conflict);
    assert_eq!(finish(first, "").await, "saved\n4");
    let runs = deployment.status().await.unwrap().services.remove(0).cron.unwrap().runs;
    assert_eq!((runs.len(), runs[0].state, runs[0].exit_code), (1, RunState::Failed, Some(4)));
    assert_eq!(site.nodes[0].runtime.count(jaco_runtime::testing::Op::Start), 1);
    site.delete("shop", false).await;
}
