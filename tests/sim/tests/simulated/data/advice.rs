//! Tests what the cluster reports where features meet, and what its rollouts wait for.

use jaco_client::{ErrorCode, Manifest, MoveOptions};
use jaco_model::model::{
    ClusterProblem, NotificationChannel, NotificationKind, OperatorAction, ProblemKind, Replica,
    ReplicaState,
};
use jaco_runtime::container::Labels;

use super::*;

impl Shop {
    async fn apply_files(&self, compose: &Value, jaco: &Value) -> Applied {
        let files =
            Apply { jaco: jaco.to_string(), compose: compose.to_string(), ..Apply::default() };
        self.client().apply(files).await.unwrap()
    }

    async fn list_problems_after(&self, seconds: u64) -> Vec<ClusterProblem> {
        sleep(Duration::from_secs(seconds)).await;
        self.client().problems().await.unwrap()
    }

    fn list_running(&self, service: &str) -> Vec<String> {
        let containers =
            self.site.cluster.hosts().iter().flat_map(|host| host.engine().containers());
        let is_own = |labels: &Labels| labels[label::SERVICE] == service;
        let running =
            containers.filter(|container| container.status.is_alive() && is_own(&container.labels));
        running.map(|container| container.id).collect()
    }
}

#[tokio::test(start_paused = true)]
async fn a_running_job_keeps_the_services_that_it_depends_on() {
    // The second apply changes the job too, leaves it alone, or comes before its container exists.
    for (second_job, head_start) in [("app:2", 10), ("app:1", 10), ("app:2", 0)] {
        let shop = Shop::start().await;
        let write = |db: &str, job: &str| {
            let mut compose = database(&["data"]);
            compose["services"]["db"]["environment"] = json!({"VERSION": db});
            let deploy = json!({"mode": "replicated-job"});
            compose["services"]["migrate"] = json!({"image": job, "command": "sleep 60", "depends_on": ["db"], "deploy": deploy});
            compose
        };
        let jaco = json!({"deployment": "shop"});
        shop.apply_files(&write("1", "app:1"), &jaco).await;
        for host in shop.site.cluster.hosts() {
            host.engine().next_pull("app:1", Duration::from_secs(3), Ok(()));
        }
        shop.wait_until("the database", |state| {
            state.replicas().any(|replica| replica.is_running())
        })
        .await;
        sleep(Duration::from_secs(head_start + 1)).await;
        let first = shop.list_running("db");

        let applied = shop.apply_files(&write("2", second_job), &jaco).await;
        assert_warns(&applied, "migrate");
        sleep(Duration::from_secs(40)).await;
        assert_eq!(shop.list_running("db"), first, "{second_job} after {head_start}s");
        assert_eq!(shop.list_running("migrate").len(), 1);

        sleep(Duration::from_secs(40)).await;
        assert!(shop.list_running("db").iter().any(|id| *id != first[0]));
    }
}

#[tokio::test(start_paused = true)]
async fn a_removed_route_serves_until_its_successor_is_ready() {
    let shop = Shop::start().await;
    let route = |path, service| json!({"domain": "shop.example", "path": path, "service": service, "port": 80, "tls": "off"});
    let compose = json!({"services": {"site": {"image": "site:1"}, "api": {"image": "api:1"}}});
    let routes = [route("/", "site"), route("/api", "api")];
    shop.apply_files(&compose, &json!({"deployment": "shop", "routes": routes})).await;
    shop.settle().await;

    let check = json!({"test": ["CMD", "true"], "interval": "20s"});
    let compose = json!({"services": {"site": {"image": "site:2", "healthcheck": check}}});
    shop.apply_files(&compose, &json!({"deployment": "shop", "routes": [route("/", "site")]}))
        .await;

    let count_routes = |state: &State| state.list_served_routes(&name("shop")).count();
    sleep(Duration::from_secs(15)).await;
    assert_eq!((count_routes(&shop.site.state()), shop.list_running("api").len()), (2, 1));
    shop.wait_until("the end of the old route", |state| count_routes(state) == 1).await;
    let state = shop.site.state();
    assert!(state.replicas().any(|replica| replica.revision == 2 && replica.is_running()));
}

#[tokio::test(start_paused = true)]
async fn a_schedule_that_a_clock_jump_has_stopped_is_reported_and_its_remedy_works() {
    let shop = Shop::start().await;
    let compose = json!({"services": {"report": {"image": "app:1", "command": "true"}}});
    let services = [json!({"name": "report", "schedule": "* * * * *"})];
    shop.apply_files(&compose, &json!({"deployment": "shop", "services": services})).await;
    let set_clocks = |ahead: Duration| {
        for host in shop.site.cluster.hosts() {
            host.set_clock_ahead(ahead.as_millis().try_into().unwrap());
        }
    };

    set_clocks(DAY * 20);
    let problems = shop.list_problems_after(70).await;
    assert!(problems.iter().any(|problem| problem.kind == ProblemKind::Clock), "{problems:?}");

    set_clocks(Duration::ZERO);
    let problems = shop.list_problems_after(60).await;
    let titles =
        Vec::from_iter(problems.iter().map(|problem| (&*problem.title, &*problem.command)));
    assert_eq!(titles, [("The schedule of shop/report does not run", "jaco restart shop/report")]);

    shop.client().restart(&name("shop"), &["report".parse().unwrap()]).await.unwrap();
    let restarted = shop.site.now();
    assert_eq!(shop.list_problems_after(70).await, []);
    let is_new_run = |replica: &Replica| {
        replica.observed.state == ReplicaState::Completed
            && (restarted..shop.site.now()).contains(&replica.created_at)
    };
    assert!(shop.site.state().replicas().any(|replica| is_new_run(replica)));
}

#[tokio::test(start_paused = true)]
async fn a_broken_preview_is_not_critical_and_pages_nobody() {
    let shop = Shop::start().await;
    let channel = NotificationChannel::new(NotificationKind::Slack, "http://127.0.0.1:1");
    shop.client().add_notification_target("ops", channel).await.unwrap();

    let compose =
        json!({"services": {"web": {"image": "app:1", "command": "false", "restart": "always"}}});
    let mut manifest = Manifest::from_text("deployment: shop".to_owned(), compose.to_string());
    manifest.set_preview("pr", DAY).unwrap();
    let client = shop.client();
    let _deployed = client.resolve(&manifest).await.unwrap().deploy(&client).await.unwrap();

    let problems = shop.list_problems_after(100).await;
    assert!(matches!(&problems[..], [own] if own.is_preview && !own.is_critical), "{problems:?}");
    assert!(shop.site.state().monitoring().targets["ops"].outbox.is_empty());
}

#[tokio::test(start_paused = true)]
async fn a_failover_names_the_database_and_not_its_scripts() {
    let policy = json!({"copy": "10s", "failover": {"after": "10s", "max_loss": "1m"}});
    let mut compose = database(&["pgdata"]);
    compose["services"]["db"]["volumes"] = json!(["initdb:/initdb:ro", "pgdata:/pgdata"]);
    compose["volumes"]["initdb"] = json!({});
    let mut shop = Shop::with(&compose, &json!({"pgdata": policy})).await;
    shop.write("shop/pgdata", "orders");
    sleep(Duration::from_secs(30)).await;

    let node = shop.node_of("shop/pgdata");
    shop.lose(&node).await;

    let problems = shop.list_problems_after(40).await;
    let title = format!("shop/pgdata has failed over from {node}");
    assert!(problems.iter().any(|problem| problem.title == title), "{problems:?}");
}

#[tokio::test(start_paused = true)]
async fn no_restore_is_advised_from_a_backup_on_the_lost_node() {
    let mut shop = Shop::with(&database(&["data"]), &json!({})).await;
    let store = shop.back_up("shop/data").await.node.unwrap();
    let options = MoveOptions::new().with_target_node(store.clone());
    shop.finish(shop.volume("shop/data").start_move(&options).await).await;
    shop.lose(&store).await;

    let explained = format!("{:?}", shop.client().explain("shop/db").await.unwrap());
    assert!(explained.contains(&format!("restored while {store} is down")), "{explained}");
    assert!(!explained.contains("jaco restore"), "{explained}");
}

#[tokio::test(start_paused = true)]
async fn an_update_of_the_database_during_a_copy_is_no_problem() {
    let volumes = json!({"data": {"copy": "5s", "before": "sleep 2"}});
    let mut compose = database(&["data"]);
    let shop = Shop::with(&compose, &volumes).await;

    for password in 0..6 {
        let is_copying = |state: &State| state.transfers().any(|transfer| !transfer.has_ended());
        shop.write("shop/data", &password.to_string());
        shop.wait_until("a copy", is_copying).await;
        compose["services"]["db"]["environment"] = json!({"PASSWORD": password});
        shop.try_apply("shop", &compose, &volumes, &[]).await.unwrap();
        for _ in 0..20 {
            assert_eq!(shop.list_problems_after(1).await, []);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn without_a_quorum_a_node_says_who_is_missing_and_offers_no_change() {
    let mut shop = Shop::with(&database(&["data"]), &json!({})).await;
    for host in [1, 2] {
        shop.site.switch_off(host).await;
    }
    sleep(Duration::from_secs(40)).await;

    let client = shop.site.cluster.client(0);
    let problem = &client.problems().await.unwrap()[0];
    let missing = format!("no response from {}, {}", host_name(1), host_name(2));
    for part in ["1 of 3 voters", &missing, "containers keep running"] {
        assert!(problem.cause.contains(part), "{problem:?}");
    }

    let restart = OperatorAction::Restart { deployment: name("shop"), service: None };
    assert_eq!(client.dry_run(&restart).await.unwrap_err().code(), Some(ErrorCode::NoLeader));
    let silenced = client.silence_problem(&problem.id, DAY).await;
    assert_eq!(silenced.unwrap_err().code(), Some(ErrorCode::NoLeader));

    for host in [1, 2] {
        shop.site.switch_on(host).await;
    }
    let is_recorded = |problem: &ClusterProblem| problem.kind == ProblemKind::NoLeader;
    shop.wait_until("its record", |state| state.monitoring().closed.iter().any(is_recorded)).await;
}

#[tokio::test(start_paused = true)]
async fn the_time_without_a_quorum_does_not_count_towards_a_message() {
    let mut shop = Shop::start().await;
    let channel = NotificationChannel::new(NotificationKind::Slack, "http://127.0.0.1:1");
    shop.client().add_notification_target("ops", channel).await.unwrap();
    let compose =
        json!({"services": {"web": {"image": "app:1", "command": "false", "restart": "always"}}});
    shop.apply_files(&compose, &json!({"deployment": "shop"})).await;
    assert_eq!(shop.list_problems_after(10).await.len(), 1);

    for host in [1, 2] {
        shop.site.switch_off(host).await;
    }
    sleep(Duration::from_mins(2)).await;
    for host in [1, 2] {
        shop.site.switch_on(host).await;
    }

    let is_announced =
        |state: &State| state.monitoring().announced.contains_key("service/shop/web");
    sleep(Duration::from_secs(20)).await;
    assert!(!is_announced(&shop.site.state()));
    shop.wait_until("the message", is_announced).await;
}

#[tokio::test(start_paused = true)]
async fn a_dry_run_fails_as_its_command_would_and_changes_nothing() {
    let shop = Shop::with(&database(&["data"]), &json!({})).await;
    sleep(Duration::from_secs(30)).await;
    let client = shop.client();
    let index = shop.site.state().index();

    for (action, code) in [
        (OperatorAction::Restart { deployment: name("shop"), service: None }, None),
        (OperatorAction::Drain { node: shop.node_of("shop/data") }, Some(ErrorCode::DrainBlocked)),
        (
            OperatorAction::Rollback { deployment: name("shop"), revision: 7 },
            Some(ErrorCode::NoPreviousRevision),
        ),
        (
            OperatorAction::Restart { deployment: name("blog"), service: None },
            Some(ErrorCode::DeploymentNotFound),
        ),
    ] {
        let result = client.dry_run(&action).await;
        assert_eq!(result.err().and_then(|error| error.code()), code, "{action}");
    }

    let service = "db".parse().unwrap();
    let scale = OperatorAction::Scale { deployment: name("shop"), service, replicas: 2 };
    let warnings = client.dry_run(&scale).await.unwrap();
    assert!(warnings.iter().any(|warning| Hazard::from_warning(warning).is_some()), "{warnings:?}");
    assert_eq!(shop.site.state().index(), index);
}

#[tokio::test(start_paused = true)]
async fn a_service_can_turn_the_watching_of_requests_off_without_a_restart() {
    let shop = Shop::start().await;
    let compose = json!({"services": {"web": {"image": "app:1"}}});
    let mut containers = Vec::new();
    for watches in [true, false] {
        let services = [json!({"name": "web", "watch_requests": watches})];
        shop.apply_files(&compose, &json!({"deployment": "shop", "services": services})).await;
        shop.settle().await;

        let state = shop.site.state();
        let web = state.active_service(&name("shop"), &"web".parse().unwrap()).unwrap();
        assert_eq!(web.schedule.ignores_requests, !watches);
        containers.push(shop.list_running("web"));
    }
    assert_eq!(containers[0], containers[1]);
}
