//! Tests failovers where they meet other features.

mod announced_loss;
mod copy_dates;
mod unfit_targets;

use std::{fs, time::Duration};

use jaco_client::{Applied, Apply, PromoteOptions, StatusQuery};
use jaco_engine::testing::cluster::host_name;
use jaco_model::model::{Availability, CopyRole, NodeCondition, NodeName, ReplicaState};
use jaco_runtime::{ContainerRuntime as _, container::label, testing::Op};
use jaco_sim::{
    fault::{Fault, FaultKind},
    site::SitePlan,
    trace::Trace,
    upgrade::UpgradePlan,
    workloads::{Workload as _, begin_round, end_round, failover::FailoverWorkload, strike},
    world::World,
};
use rand::{SeedableRng as _, rngs::StdRng};
use serde_json::{Value, json};
use tokio::time::sleep;

use super::{Shop, assert_warns, database, pinned};

const fn seconds(count: u64) -> Duration {
    Duration::from_secs(count)
}

/// A database that fails over after 15 s, under all checks of the simulator.
struct CheckedDatabase {
    world: World,
    workload: FailoverWorkload,
}

impl CheckedDatabase {
    async fn start() -> Self {
        Self::start_on(3).await
    }

    async fn start_on(hosts: usize) -> Self {
        let plan = SitePlan { hosts, members: hosts, ..SitePlan::new(1, UpgradePlan::Finished) };
        let mut world = World::create(plan, None, Trace::new(true)).await;
        world.prepare_backups().await.unwrap();
        let workload =
            FailoverWorkload::set_up(&mut world, StdRng::seed_from_u64(1), seconds(15)).await;

        let mut database = Self { world, workload };
        begin_round(&mut database.world, &mut [&mut database.workload]).await.unwrap();
        database
    }

    /// Returns a fault of its host.
    fn aim(&self, kind: FaultKind, time: Duration) -> Fault {
        kind.on(self.workload.find_host(&self.world).unwrap(), time)
    }

    /// Checks the consequences of a fault, and waits until it could fail over again.
    async fn go_through(&mut self, fault: Fault) {
        let Self { world, workload } = self;
        world.pass(Duration::from_millis(500)).await.unwrap();
        strike(world, &mut [workload], fault).await.unwrap();
        end_round(world, &mut [workload]).await.unwrap();
        begin_round(world, &mut [workload]).await.unwrap();
    }
}

fn failing_over() -> Value {
    json!({"data": {"copy": "5s", "failover": {"after": "10s", "max_loss": "1m"}}})
}

/// Returns a database and a cache with an anonymous volume.
fn with_cache() -> Value {
    let mut compose = database(&["data"]);
    compose["services"]["redis"] = json!({"image": "app:1", "volumes": ["/cache"]});
    compose
}

impl Shop {
    async fn apply_manifest(&self, compose: &Value, mut jaco: Value) -> Applied {
        jaco["deployment"] = json!("shop");
        let files =
            Apply { jaco: jaco.to_string(), compose: compose.to_string(), ..Apply::default() };
        let applied = self.client().apply(files).await.unwrap();
        self.settle().await;
        applied
    }

    /// Writes to a volume, and waits until its standing copy has that.
    async fn write_and_copy(&self, id: &str, content: &str) {
        self.write(id, content);
        self.wait_until("the copy", |state| {
            let has_write = state.copies().any(|copy| self.read_copy(copy) == content);
            has_write && state.transfers().all(|transfer| !transfer.is_undecided())
        })
        .await;
    }

    async fn wait_until_all_run_without(&self, node: &NodeName) {
        self.wait_until("the failover", |state| {
            let mut replicas = state.replicas();
            replicas.all(|replica| replica.is_running() && state.node_name(replica.node) != *node)
        })
        .await;
    }

    async fn list_problem_titles(&self) -> Vec<String> {
        let problems = self.client().problems().await.unwrap();
        let failing = problems.into_iter().filter(|problem| problem.recovered_at.is_none());
        failing.map(|problem| problem.title).collect()
    }

    fn count_running_on(&self, at: usize) -> usize {
        let containers = self.site.cluster.host(at).engine().containers();
        containers.iter().filter(|container| container.status.is_alive()).count()
    }
}

#[tokio::test(start_paused = true)]
async fn no_incident_does_harm_whether_it_is_shorter_or_longer_than_after() {
    let mut database = CheckedDatabase::start().await;

    for time in [seconds(4), seconds(70)] {
        for at in 0..database.workload.list_faults(&database.world, time).len() {
            // The last fault may have moved the database.
            let fault = database.workload.list_faults(&database.world, time)[at];
            database.go_through(fault).await;
        }

        database.workload.stop(&mut database.world).await;
        database.go_through(database.aim(FaultKind::PowerLoss, time)).await;
    }
}

/// In some orders, neither the source nor the target has a quorum for its last report.
#[tokio::test(start_paused = true)]
async fn a_cluster_that_is_shut_down_in_any_order_loses_nothing_to_a_late_source() {
    let mut database = CheckedDatabase::start_on(5).await;

    for first in 0..5 {
        database.go_through(database.aim(FaultKind::ClusterShutdown(first), seconds(45))).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_whole_application_fails_over_with_its_anonymous_volumes() {
    let mut shop = Shop::start().await;
    let applied = shop
        .apply_manifest(&with_cache(), json!({"failover": {"after": "10s", "max_loss": "15s"}}))
        .await;
    assert_eq!(applied.warnings, []);

    for id in ["shop/cache", "shop/data"] {
        shop.write_and_copy(id, id).await;
        let node = shop.node_of(id);
        shop.lose(&node).await;
        shop.wait_until_all_run_without(&node).await;
        assert_eq!(shop.read(id), id);

        shop.site.switch_on(shop.site.find_host(&node)).await;
        shop.wait_until("the return", |state| {
            state.transfers().all(|transfer| transfer.has_ended())
        })
        .await;
        sleep(seconds(10)).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_disposable_volume_starts_empty_after_a_loss_and_a_drain_and_leaves_nothing() {
    let compose = json!({"services": {"redis": with_cache()["services"]["redis"]}});
    let mut shop = Shop::with(&compose, &json!({"redis:/cache": {"disposable": true}})).await;
    assert_eq!(shop.client().protection_gaps().await.unwrap(), []);

    shop.write("shop/cache", "hot");
    let lost = shop.node_of("shop/cache");
    shop.lose(&lost).await;
    shop.wait_until_all_run_without(&lost).await;
    assert_eq!(shop.read("shop/cache"), "");

    shop.site.switch_on(shop.site.find_host(&lost)).await;
    shop.wait_until("a whole cluster", |_| shop.site.is_whole()).await;
    let drained = shop.node_of("shop/cache");
    shop.client().set_availability(&drained, Availability::Draining, false).await.unwrap();
    shop.wait_until_all_run_without(&drained).await;

    shop.wait_until("no leftovers", |state| {
        state.copies().count() == 0 && state.volumes().count() == 1
    })
    .await;
    assert_eq!(shop.list_problem_titles().await, [""; 0]);
}

#[tokio::test(start_paused = true)]
async fn a_disposable_volume_of_a_database_is_not_copied_and_does_not_hold_it() {
    let mut volumes = failing_over();
    volumes["tmp"] = json!({"disposable": true});
    let mut shop = Shop::with(&database(&["data", "tmp"]), &volumes).await;
    shop.write("shop/tmp", "scratch");
    shop.write_and_copy("shop/data", "row").await;

    let node = shop.node_of("shop/data");
    shop.lose(&node).await;
    shop.wait_until_all_run_without(&node).await;

    assert_eq!([shop.read("shop/data"), shop.read("shop/tmp")], ["row", ""]);
}

#[tokio::test(start_paused = true)]
async fn an_apply_names_what_would_keep_the_application_down() {
    let shop = Shop::start().await;
    let mut compose = pinned(with_cache(), "b");
    compose["services"]["web"] = json!({"image": "app:1", "volumes": ["uploads:/uploads"]});
    compose["volumes"]["uploads"] = json!({});

    let applied = shop.apply(&compose, &failing_over()).await;

    assert_warns(&applied, "shop/redis:/cache does not fail over");
    assert_warns(&applied, "shop/uploads does not fail over");
    assert_warns(&applied, "db does not fail over, because it may run only on b");
}

#[tokio::test(start_paused = true)]
async fn a_vanished_volume_fails_over_and_its_container_is_told() {
    let mut compose = database(&["data"]);
    compose["services"]["db"]["restart"] = json!("always");
    let shop = Shop::with(&compose, &failing_over()).await;
    shop.write_and_copy("shop/data", "row").await;

    let (at, _) = shop.locate("shop/data");
    let engine = shop.site.cluster.host(at).engine();
    engine.remove_behind(&engine.containers()[0].id);
    engine.remove_volume("jaco_shop_data").await.unwrap();
    shop.wait_until_all_run_without(&host_name(at)).await;

    assert_eq!(shop.read("shop/data"), "row");
    let engine = shop.site.cluster.host(shop.locate("shop/data").0).engine();
    let source = engine.variable(&engine.containers()[0].id, "JACO_DATA_SOURCE");
    assert_eq!(source.as_deref(), Some("failover"));

    shop.settle().await;
    let problems = format!("{:?}", shop.client().problems().await.unwrap());
    assert!(problems.contains("of writes on"), "{problems}");
}

#[tokio::test(start_paused = true)]
async fn a_promotion_takes_the_last_writes_from_a_node_without_its_engine() {
    let shop = Shop::with(&database(&["data"]), &json!({"data": {"copy": "1h"}})).await;
    shop.write("shop/data", "not copied yet");
    let (at, _) = shop.locate("shop/data");
    let node = host_name(at);

    shop.site.cluster.host(at).engine().disconnect();
    shop.wait_until("the loss of the engine", |state| {
        state.node_named(&node).is_some_and(|row| row.condition == NodeCondition::Degraded)
    })
    .await;
    sleep(seconds(200)).await;
    assert_eq!(shop.count_running_on(at), 1, "nothing has asked for a failover");
    let done =
        shop.finish(shop.volume("shop/data").start_promotion(&PromoteOptions::new()).await).await;

    assert!(done.reason.unwrap().ends_with("no writes are lost"));
    assert_eq!(
        (shop.count_running_on(at), shop.read("shop/data")),
        (0, "not copied yet".to_owned())
    );
}

#[tokio::test(start_paused = true)]
async fn a_promotion_waits_until_a_node_that_is_cut_off_has_fenced() {
    let volumes = json!({"data": {"failover": "on"}});
    let mut shop = Shop::with(&database(&["data"]), &volumes).await;
    let (at, _) = shop.locate("shop/data");
    let other = (at + 1) % 3;
    shop.site.set_isolated(at, true);
    shop.wait_until("the outage", |state| state.is_down(&host_name(at))).await;

    let volume = shop.site.cluster.client(other).volume("shop/data");
    volume.start_promotion(&PromoteOptions::new()).await.unwrap();
    sleep(seconds(90)).await;

    assert_eq!(shop.site.hosts().map(|at| shop.count_running_on(at)).sum::<usize>(), 1);
    assert_eq!(shop.count_running_on(at), 1);
    shop.wait_until_all_run_without(&host_name(at)).await;
    assert_eq!(shop.count_running_on(at), 0);
}

#[tokio::test(start_paused = true)]
async fn a_service_waits_for_its_copy_after_a_forced_removal() {
    let mut shop = Shop::with(&database(&["data"]), &json!({"data": {"copy": "5s"}})).await;
    shop.write_and_copy("shop/data", "row").await;
    let node = shop.node_of("shop/data");
    shop.lose(&node).await;
    shop.give_up(&node).await;

    sleep(seconds(30)).await;
    assert!(shop.site.state().replicas().all(|replica| !replica.is_running()));
    shop.finish(shop.volume("shop/data").start_promotion(&PromoteOptions::new()).await).await;

    assert_eq!(shop.read("shop/data"), "row");
}

#[tokio::test(start_paused = true)]
async fn a_vanished_volume_that_returns_in_time_is_used_again() {
    let mut compose = database(&["data"]);
    compose["services"]["db"]["restart"] = json!("always");
    let shop = Shop::with(&compose, &json!({"data": {"failover": "on"}})).await;
    shop.write("shop/data", "row");
    let (at, _) = shop.locate("shop/data");
    let engine = shop.site.cluster.host(at).engine();
    let volumes = engine.volumes().await.unwrap();
    let mark = volumes
        .into_iter()
        .find(|volume| volume.name == "jaco_shop_data")
        .unwrap()
        .lineage_file
        .unwrap();

    // Its disk is away for a moment.
    fs::rename(&mark, mark.with_extension("away")).unwrap();
    engine.exit(&engine.containers()[0].id, 1);
    shop.wait_until("the hold", |state| {
        state.copies().any(|copy| copy.standby.writers.is_stopped())
    })
    .await;
    sleep(seconds(10)).await;
    let status = shop.client().status(&StatusQuery::default()).await.unwrap();
    let reason = format!("{:?}", status.replicas().next().unwrap().reason);
    assert!(reason.contains("jaco volume promote shop/data"), "{reason}");

    fs::rename(mark.with_extension("away"), &mark).unwrap();
    shop.settle().await;
    assert_eq!((shop.locate("shop/data").0, shop.read("shop/data")), (at, "row".to_owned()));
}

#[tokio::test(start_paused = true)]
async fn a_copy_that_is_too_old_or_has_vanished_is_a_problem() {
    let volumes = json!({"data": {"copy": "30m", "failover": {"max_loss": "1h"}}});
    let mut shop = Shop::with(&database(&["data"]), &volumes).await;
    assert_eq!(shop.list_problem_titles().await, [""; 0]);

    // The update that becomes due never ends.
    let copy =
        shop.site.state().copies().find(|copy| copy.role == CopyRole::Standing).cloned().unwrap();
    let target = shop.site.cluster.host(shop.site.find_host(&copy.node));
    target.engine().delay(Op::CreateVolume, seconds(20));
    shop.site.skip(Duration::from_hours(2));
    assert_eq!(shop.list_problem_titles().await, ["shop/data cannot fail over"]);
    let target = shop.site.cluster.host(shop.site.find_host(&copy.node));
    target.engine().delay(Op::CreateVolume, Duration::ZERO);
    shop.settle().await;

    shop.lose(&shop.node_of("shop/data")).await;
    fs::remove_dir_all(shop.site.locate_copy(&copy.node, &copy.id)).unwrap();
    shop.wait_until("the report", |state| state.copy(&copy.id).is_none()).await;
    let problems = format!("{:?}", shop.client().problems().await.unwrap());
    assert!(problems.contains("The copy of shop/data has vanished"), "{problems}");
}

#[tokio::test(start_paused = true)]
async fn a_host_that_boots_alone_starts_all_that_is_not_fenced() {
    let mut compose = database(&["data"]);
    let on_a = json!({"placement": {"constraints": ["node.labels.site == a"]}});
    compose["services"]["db"]["deploy"] = on_a.clone();
    compose["services"]["wiki"] =
        json!({"image": "app:1", "volumes": ["pages:/pages"], "deploy": on_a});
    compose["services"]["web"] = json!({"image": "app:1", "depends_on": ["wiki"], "deploy": on_a});
    compose["services"]["mailer"] = json!({"image": "app:1", "deploy": on_a});
    compose["services"]["mailer"]["deploy"]["labels"] = json!({"jaco.io/singleton": "true"});
    compose["volumes"]["pages"] = json!({});
    let mut volumes = failing_over();
    volumes["pages"] = json!({"copy": "5s"});
    let mut shop = Shop::start().await;
    let labels = [("site".to_owned(), "a".to_owned())].into();
    shop.client().label_node(&host_name(0), labels, Vec::new()).await.unwrap();
    shop.apply(&compose, &volumes).await;

    for at in shop.site.hosts() {
        shop.site.switch_off(at).await;
    }
    shop.site.switch_on(0).await;
    sleep(seconds(20)).await;

    let mut running = shop.site.cluster.host(0).engine().containers();
    running.retain(|container| container.status.is_alive());
    running.sort_by_key(|container| container.started_at);
    assert_eq!(
        Vec::from_iter(running.iter().map(|container| &container.labels[label::SERVICE])),
        ["wiki", "web"]
    );

    let status = shop.site.cluster.client(0).status(&StatusQuery::default()).await.unwrap();
    let shown = status.replicas().filter(|replica| replica.state == ReplicaState::Running);
    assert_eq!(Vec::from_iter(shown.map(|replica| replica.id.service.as_str())), ["web", "wiki"]);

    shop.site.switch_on(1).await;
    shop.wait_until("the rest", |_| shop.count_running_on(0) == 4).await;
}

#[tokio::test(start_paused = true)]
async fn the_forced_removal_of_a_living_node_completes_its_copies() {
    let shop = Shop::with(&database(&["data"]), &json!({"data": {"copy": "10m"}})).await;
    shop.wait_until("the copy", |state| state.copies().any(|copy| copy.taken_at.is_some())).await;
    shop.write("shop/data", "last row");

    shop.give_up(&shop.node_of("shop/data")).await;
    shop.finish(shop.volume("shop/data").start_promotion(&PromoteOptions::new()).await).await;

    assert_eq!(shop.read("shop/data"), "last row");
}

#[tokio::test(start_paused = true)]
async fn a_node_that_is_cut_off_shows_what_it_has_killed() {
    let mut shop = Shop::with(&database(&["data"]), &failing_over()).await;
    shop.write_and_copy("shop/data", "row").await;
    let (at, _) = shop.locate("shop/data");

    shop.site.set_isolated(at, true);
    sleep(seconds(15)).await;

    assert_eq!(shop.count_running_on(at), 0);
    let status = shop.site.cluster.client(at).status(&StatusQuery::default()).await.unwrap();
    assert!(status.replicas().all(|replica| replica.state != ReplicaState::Running), "{status:?}");
}

#[tokio::test(start_paused = true)]
async fn a_daemon_that_cannot_read_its_deadline_fences_at_its_start() {
    let mut shop = Shop::with(&database(&["data"]), &failing_over()).await;
    sleep(seconds(20)).await;
    let at = shop.site.find_host(&shop.node_of("shop/data"));

    shop.site.set_isolated(at, true);
    shop.site.cluster.crash(at).await;
    let record = shop.site.cluster.host(at).data_dir().join("agent/fence.json");
    assert!(record.exists());
    fs::write(record, [0; 64]).unwrap();
    sleep(seconds(9)).await;
    shop.site.switch_on(at).await;

    sleep(seconds(2)).await;
    assert_eq!(shop.count_running_on(at), 0);
}

#[tokio::test(start_paused = true)]
async fn a_writer_is_fenced_through_its_engine_and_without_it_if_that_hangs() {
    let mut shop = Shop::with(&database(&["data"]), &failing_over()).await;
    shop.write_and_copy("shop/data", "row").await;
    let (at, _) = shop.locate("shop/data");
    let engine = shop.site.cluster.host(at).engine().clone();
    engine.delay(Op::Stop, seconds(60)).delay(Op::Remove, seconds(60));
    let count_requests = || engine.count(Op::Stop) + engine.count(Op::Remove);
    let before = count_requests();

    shop.site.set_isolated(at, true);
    let began = tokio::time::Instant::now();
    shop.wait_until("the request", |_| count_requests() > before).await;
    assert_eq!(shop.count_running_on(at), 1, "the engine gets a second");
    shop.wait_until("the kill", |_| shop.count_running_on(at) == 0).await;
    assert!(began.elapsed() < seconds(11), "{:?}", began.elapsed());
}

#[tokio::test(start_paused = true)]
async fn a_copy_without_failover_leaves_no_deadline_for_the_service_manager() {
    let shop = Shop::with(&database(&["data"]), &json!({"data": {"copy": "5s"}})).await;
    shop.write_and_copy("shop/data", "row").await;

    let host = shop.site.cluster.host(shop.locate("shop/data").0);
    assert!(!host.data_dir().join("agent/fence.json").exists());
}

#[tokio::test(start_paused = true)]
async fn a_host_that_boots_alone_does_not_start_a_writer_even_before_its_deadline() {
    let volumes = json!({"data": {"failover": {"after": "5m", "max_loss": "1h"}}});
    let mut shop = Shop::with(&database(&["data"]), &volumes).await;
    let (at, _) = shop.locate("shop/data");

    for host in shop.site.hosts() {
        shop.site.switch_off(host).await;
    }
    shop.site.switch_on(at).await;
    sleep(seconds(30)).await;
    assert_eq!(shop.count_running_on(at), 0);
}
