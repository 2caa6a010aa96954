//! Tests what the cluster says about the loss of hosts, and the backups that it takes because of it.

use jaco_client::{ErrorCode, MoveOptions, ProtectOptions};
use jaco_engine::node::MountTable;
use jaco_model::model::{
    Availability, BackupTarget, CopyRole, ExpectedLoss, ProtectionLimit, ProtectionStep,
    RecoverySource, VolumeExposure,
};

use super::*;

fn nightly() -> Value {
    json!({"data": {"backup": "0 3 * * *"}})
}

async fn assess(shop: &Shop, id: &str) -> VolumeExposure {
    let all = shop.client().exposure().await.unwrap().volumes;
    let found = all.iter().find(|exposed| exposed.volume.id == id).cloned();
    found.unwrap_or_else(|| panic!("{id} is not among {all:#?}"))
}

async fn list_gaps(shop: &Shop) -> Vec<String> {
    let gaps = shop.client().protection_gaps().await.unwrap().into_iter();
    gaps.map(|gap| format!("{}: {}", gap.volume.id, gap.problem.unwrap_or_default())).collect()
}

#[tokio::test(start_paused = true)]
async fn a_backup_on_another_node_survives_one_node_but_not_all() {
    let shop = Shop::with(&database(&["data"]), &json!({})).await;
    assert_eq!(assess(&shop, "shop/data").await.if_node_lost, ExpectedLoss::Everything);

    let backup = shop.back_up("shop/data").await;
    let exposure = assess(&shop, "shop/data").await;
    let point = exposure.if_node_lost.recovery_point().unwrap();
    assert_eq!((point.taken_at, &point.node), (backup.taken_at, &backup.node));
    assert_eq!(exposure.if_all_lost, ExpectedLoss::Everything);
    assert_eq!(exposure.next_step, Some(ProtectionStep::SetUp));
}

#[tokio::test(start_paused = true)]
async fn only_a_directory_on_a_file_server_survives_all_nodes() {
    let shop = Shop::with(&database(&["data"]), &nightly()).await;
    let share = shop.site.locate_share();

    for (target, survives) in [(format!("{share}-local"), false), (format!("{share}/jaco"), true)] {
        shop.client().set_setting("volume_backup_target", &target).await.unwrap();
        shop.settle().await;
        let exposure = assess(&shop, "shop/data").await;
        assert_eq!(exposure.if_all_lost.recovery_point().is_some(), survives, "{target}");
        assert_eq!(exposure.next_step.is_none(), survives, "{target}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_backup_that_its_node_could_not_restore_says_so() {
    let mut compose = database(&["data"]);
    let part = json!({"type": "volume", "source": "data", "target": "/part", "volume": {"subpath": "part"}});
    let shop = Shop::with(&compose, &json!({})).await;
    let (at, directory) = shop.locate("shop/data");
    fs::create_dir(directory.join("part")).unwrap();
    compose["services"]["db"]["volumes"] = json!(["data:/data", part]);
    shop.apply(&compose, &json!({})).await;
    let read_warning =
        || shop.site.state().backup_status(&"jaco_shop_data".into()).unwrap().warning.clone();

    let node = shop.back_up("shop/data").await.node.unwrap();
    assert_eq!(read_warning(), None);

    for host in [at, shop.site.find_host(&node)] {
        shop.site.cluster.host(host).engine().support_subpaths(false);
    }
    shop.back_up("shop/data").await;
    let warning = read_warning().unwrap();
    assert!(
        warning.starts_with("a restore would fail") && warning.contains("Docker 26"),
        "{warning}"
    );
}

#[tokio::test(start_paused = true)]
async fn the_doctor_finds_volumes_that_are_read_only_for_the_daemon() {
    let mut shop = Shop::with(&database(&["data"]), &json!({})).await;
    let at = shop.locate("shop/data").0;
    let root = shop.site.locate_host(at).canonicalize().unwrap();

    for (options, failures) in [("rw", 0), ("ro", 1)] {
        let mount = format!("1 0 8:1 / {} {options} - ext4 /dev/sda1 rw", root.display());
        shop.site.cluster.stop(at).await;
        shop.site.cluster.set_mounts(at, MountTable::from_mountinfo(&mount));
        shop.site.switch_on(at).await;
        shop.settle().await;

        let client = shop.site.cluster.client(at);
        let reports = client.diagnose(Some(&host_name(at)), false).await.unwrap();
        let report = format!("{reports:?}");
        assert_eq!(report.matches("`ReadWritePaths`").count(), failures, "{report}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_backup_on_a_node_that_is_down_does_not_count() {
    let mut shop = Shop::with(&database(&["data"]), &json!({})).await;
    let node = shop.back_up("shop/data").await.node.unwrap();
    shop.lose(&node).await;

    assert_eq!(assess(&shop, "shop/data").await.if_node_lost, ExpectedLoss::Everything);
}

#[tokio::test(start_paused = true)]
async fn restored_data_is_protected_by_the_backup_from_which_it_has_come() {
    let shop = Shop::with(&database(&["data"]), &json!({})).await;
    let older = shop.back_up("shop/data").await;
    shop.back_up("shop/data").await;

    let options = RestoreOptions::new().with_latest_time(older.taken_at);
    shop.finish(shop.volume("shop/data").start_restore(&options).await).await;
    let loss = assess(&shop, "shop/data").await.if_node_lost;
    assert_eq!(loss.recovery_point().unwrap().taken_at, older.taken_at);

    shop.volume("shop/data").remove_backup(&older.id.as_str().into()).await.unwrap();
    assert_eq!(assess(&shop, "shop/data").await.if_node_lost, ExpectedLoss::Everything);
}

#[tokio::test(start_paused = true)]
async fn a_scheduled_backup_follows_data_that_no_backup_has() {
    let shop = Shop::with(&database(&["data"]), &nightly()).await;
    shop.write("shop/data", "before the move");
    shop.finish(shop.volume("shop/data").start_move(&MoveOptions::new()).await).await;
    let previous = shop.find_copy_with("before the move").await;
    shop.write("shop/data", "rejected");
    let rejected = shop.back_up("shop/data").await;

    let options = RestoreOptions::new().with_copy(previous.id.clone());
    shop.finish(shop.volume("shop/data").start_restore(&options).await).await;
    shop.settle().await;

    let loss = assess(&shop, "shop/data").await.if_node_lost;
    assert!(
        loss.recovery_point().is_some_and(|point| point.taken_at > rejected.taken_at),
        "{loss:?}"
    );
}

#[tokio::test(start_paused = true)]
async fn a_new_target_makes_every_scheduled_backup_due() {
    let shop = Shop::with(&database(&["data"]), &nightly()).await;
    let target = tempfile::tempdir().unwrap();
    let path = target.path().to_str().unwrap();

    for setting in [path, ""] {
        shop.client().set_setting("volume_backup_target", setting).await.unwrap();
        shop.settle().await;
        let newest = shop.list_backups("shop/data").await.pop().unwrap();
        assert_eq!(newest.repository.starts_with(path), setting == path);
    }

    shop.settle().await;
    assert_eq!(shop.site.state().backup_status(&"jaco_shop_data".into()).unwrap().count, 3);
}

#[tokio::test(start_paused = true)]
async fn a_volume_that_moves_to_its_backups_is_backed_up_elsewhere() {
    let shop = Shop::with(&database(&["data"]), &nightly()).await;
    let node = shop.list_backups("shop/data").await.pop().unwrap().node;
    let options = MoveOptions::new().with_target_node(node.clone());
    shop.finish(shop.volume("shop/data").start_move(&options).await).await;
    shop.settle().await;

    assert_ne!(shop.list_backups("shop/data").await.pop().unwrap().node, node);
    assert_eq!(list_gaps(&shop).await, [""; 0]);
}

#[tokio::test(start_paused = true)]
async fn a_move_to_the_backups_of_a_volume_without_a_schedule_warns() {
    let shop = Shop::with(&database(&["data"]), &json!({})).await;
    let node = shop.back_up("shop/data").await.node.unwrap();
    let options = MoveOptions::new().with_target_node(node.clone());
    let started = shop.volume("shop/data").start_move(&options).await.unwrap();
    assert!(started.accepted().warnings[0].contains("also has the newest backup of shop/data"));

    shop.finish(Ok(started)).await;
    let gap = format!("shop/data: no copy or backup of it would survive the loss of {node}");
    assert_eq!(list_gaps(&shop).await, [gap]);
}

#[tokio::test(start_paused = true)]
async fn backups_that_a_constraint_keeps_on_the_node_of_their_volume_are_a_problem() {
    let mut shop = Shop::start().await;
    let label = [("disk".to_owned(), "ssd".to_owned())].into();
    shop.client().label_node(&host_name(1), label, Vec::new()).await.unwrap();
    let mut compose = database(&["data"]);
    let constraints = ["node.labels.disk == ssd"];
    compose["services"]["db"]["deploy"] = json!({"placement": {"constraints": constraints}});
    shop.apply(&compose, &nightly()).await;
    shop.skip(Duration::from_mins(5)).await;

    let problems = format!("{:?}", shop.client().problems().await.unwrap());
    assert!(problems.contains("b has both shop/data and its only backups"), "{problems}");
}

#[tokio::test(start_paused = true)]
async fn data_that_backups_leave_out_is_named() {
    let mut compose = database(&["data"]);
    compose["services"]["agent"] =
        json!({"image": "app:1", "volumes": ["logs:/logs"], "deploy": {"mode": "global"}});
    compose["volumes"]["logs"] = json!({});
    let shop = Shop::with(&compose, &json!({})).await;
    shop.client().set_setting("volume_backup_schedule", "@daily").await.unwrap();
    shop.settle().await;

    assert_eq!(assess(&shop, "shop/logs").await.limit, Some(ProtectionLimit::GlobalService));
    let gap = "shop/logs: copies and backups leave it out, because it belongs to a global service";
    assert_eq!(list_gaps(&shop).await, [gap]);
}

#[tokio::test(start_paused = true)]
async fn a_standing_copy_whose_files_are_deleted_is_taken_again() {
    let mut shop = Shop::with(&database(&["data"]), &json!({"data": {"copy": "1h"}})).await;
    shop.write("shop/data", "copied");
    shop.skip(Duration::from_hours(2)).await;
    let copy = shop.find_copy_with("copied").await;
    fs::remove_dir_all(shop.site.locate_copy(&copy.node, &copy.id)).unwrap();

    shop.wait_until("the report", |state| state.copy(&copy.id).is_none()).await;
    shop.settle().await;
    shop.find_copy_with("copied").await;
    let loss = assess(&shop, "shop/data").await.if_node_lost;
    assert_eq!(loss.recovery_point().unwrap().source, RecoverySource::Copy);
}

#[tokio::test(start_paused = true)]
async fn a_volume_that_waits_for_a_promotion_is_listed_with_its_copy() {
    let mut shop = Shop::with(&database(&["data"]), &json!({"data": {"copy": "1m"}})).await;
    shop.write("shop/data", "rows");
    sleep(Duration::from_mins(2)).await;
    let node = shop.node_of("shop/data");
    shop.lose(&node).await;
    shop.give_up(&node).await;

    let exposure = assess(&shop, "shop/data").await;
    assert_eq!((exposure.node, exposure.services), (None, vec!["shop/db".to_owned()]));
    assert!(exposure.if_node_lost.recovery_point().is_some());
}

#[tokio::test(start_paused = true)]
async fn backups_that_are_deleted_on_their_node_do_not_count() {
    let shop = Shop::with(&database(&["data"]), &json!({})).await;
    let backup = shop.back_up("shop/data").await;
    fs::remove_dir_all(&backup.repository).unwrap();

    let node = backup.node.unwrap();
    shop.wait_until("the report", |state| state.backup_statuses_on(&node).count() == 0).await;
    let loss = assess(&shop, "shop/data").await.if_node_lost;
    assert_ne!(loss.recovery_point().map(|point| point.source), Some(RecoverySource::Backup));
    let gaps = list_gaps(&shop).await;
    assert!(gaps[0].ends_with(&format!("{} are gone", backup.repository)), "{gaps:?}");
}

#[tokio::test(start_paused = true)]
async fn scheduled_backups_that_are_deleted_on_their_node_are_taken_again() {
    let shop = Shop::with(&database(&["data"]), &nightly()).await;
    let first = shop.list_backups("shop/data").await.pop().unwrap();
    fs::remove_dir_all(&first.repository).unwrap();

    let is_repeated =
        |state: &State| state.backup_status(&"jaco_shop_data".into()).unwrap().count > 1;
    shop.wait_until("another backup", is_repeated).await;
    assert_eq!(shop.list_backups("shop/data").await.len(), 1);
    assert_eq!(list_gaps(&shop).await, [""; 0]);
}

#[tokio::test(start_paused = true)]
async fn one_call_schedules_all_backups_unless_the_target_does_not_work() {
    let shop = Shop::with(&database(&["data"]), &json!({})).await;
    let directory = tempfile::tempdir().unwrap();
    let target = |name| BackupTarget::Directory(directory.path().join(name).display().to_string());
    let client = shop.client();
    let before = client.settings().await.unwrap();

    fs::write(directory.path().join("file"), "").unwrap();
    let refusal = client.protect(&target("file"), &ProtectOptions::new()).await.unwrap_err();
    assert_eq!(refusal.code(), Some(ErrorCode::BackupFailed));
    assert_eq!(client.settings().await.unwrap(), before);

    client.protect(&target("backups"), &ProtectOptions::new()).await.unwrap();
    shop.settle().await;
    let path = target("backups").to_string();
    assert!(shop.list_backups("shop/data").await[0].repository.starts_with(&path));
    assert!(client.back_up_cluster().await.unwrap().location.contains(&path));
    assert!(client.backup_schedule().await.unwrap().next.is_some());
}

#[tokio::test(start_paused = true)]
async fn a_copy_on_the_node_of_its_volume_is_a_problem_and_leaves_as_soon_as_it_can() {
    let shop = Shop::start().await;
    for other in [1, 2].map(host_name) {
        shop.client().set_availability(&other, Availability::Cordoned, false).await.unwrap();
    }
    shop.apply(&database(&["data"]), &json!({"data": {"copy": "12h"}})).await;
    sleep(Duration::from_secs(90)).await;
    let problems = format!("{:?}", shop.client().problems().await.unwrap());
    assert!(problems.contains("a has both shop/data and its standing copy"), "{problems}");

    shop.client().set_availability(&host_name(1), Availability::Active, false).await.unwrap();

    shop.wait_until("the copy on another node", |state| {
        let standing = state.copies().filter(|copy| copy.role == CopyRole::Standing);
        standing.map(|copy| (&copy.node, copy.taken_at.is_some())).eq([(&host_name(1), true)])
    })
    .await;
    let problems = shop.client().problems().await.unwrap();
    let mut failing = problems.iter().filter(|problem| problem.recovered_at.is_none());
    assert!(!failing.any(|problem| problem.title.contains("has both")), "{problems:?}");
}

#[tokio::test(start_paused = true)]
async fn a_copy_whose_disk_returns_with_older_files_gets_their_instant() {
    let mut shop = Shop::with(&database(&["data"]), &json!({"data": {"copy": "10s"}})).await;
    shop.write("shop/data", "old");
    sleep(Duration::from_secs(35)).await;
    let old = shop.find_copy_with("old").await;
    let data = shop.site.locate_copy(&old.node, &old.id);
    let files = [data.with_file_name("copy.json"), data.join("jaco_shop_data/file")];
    let contents = files.each_ref().map(|file| fs::read(file).unwrap());

    shop.write("shop/data", "new");
    let written_at = shop.site.now();
    sleep(Duration::from_secs(30)).await;
    assert!(shop.find_copy_with("new").await.taken_at > Some(written_at));

    // Without its source, no update repairs the copy.
    shop.lose(&shop.node_of("shop/data")).await;
    let at = shop.site.find_host(&old.node);
    shop.site.switch_off(at).await;
    for (file, content) in files.iter().zip(contents) {
        fs::write(file, content).unwrap();
    }
    shop.site.switch_on(at).await;
    sleep(Duration::from_secs(30)).await;

    let found = shop.find_copy_with("old").await;
    assert!(found.taken_at.is_some_and(|at| at <= written_at), "{found:?}");
}
