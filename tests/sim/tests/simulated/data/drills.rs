//! Tests drills: what fails them, and that they leave production alone.

use jaco_model::model::{Availability, Drill, DrillResult, DrillStage};
use jaco_runtime::container::Container;

use super::*;

impl Shop {
    fn list_containers(&self, deployment: &str) -> Vec<Container> {
        let all = self.site.hosts().flat_map(|at| self.site.cluster.host(at).engine().containers());
        all.filter(|container| {
            container.labels.get(label::DEPLOYMENT).is_some_and(|name| name == deployment)
        })
        .collect()
    }

    async fn wait_for_drill(&self, stage: DrillStage) {
        let has_stage =
            |state: &State| state.drill(&name("shop")).is_some_and(|drill| drill.stage == stage);
        self.wait_until("a stage of the drill", has_stage).await;
    }

    /// Waits for the end of a drill, and checks that nothing is left of it.
    async fn finish_drill(&self) -> DrillResult {
        self.wait_for_drill(DrillStage::Ended).await;
        let state = self.site.state();
        let copy = name(Drill::DEPLOYMENT);
        assert!(state.deployment(&copy).is_none() && state.volumes_of(&copy).next().is_none());
        assert!(
            state.copies().all(|kept| kept.volumes.iter().all(|volume| volume.deployment != copy))
        );
        state.drill(&name("shop")).unwrap().result.clone().unwrap()
    }

    async fn drill(&self) -> DrillResult {
        self.client().start_drills(&[]).await.unwrap();
        self.finish_drill().await
    }

    async fn describe_problems(&self) -> String {
        format!("{:?}", self.client().problems().await.unwrap())
    }
}

#[tokio::test(start_paused = true)]
async fn a_drill_runs_on_the_backup_and_leaves_production_alone() {
    let mut compose = database(&["data"]);
    compose["services"]["db"]["ports"] = json!(["5432:5432"]);
    compose["services"]["mailer"] = json!({"image": "app:1", "labels": {"jaco.io/drill": "false"}});
    let shop = Shop::with(&compose, &json!({})).await;
    shop.write("shop/data", "saved");
    let backup = shop.back_up("shop/data").await;
    shop.write("shop/data", "newer");
    let production = shop.list_containers("shop");

    shop.client().start_drills(&[name("shop")]).await.unwrap();
    shop.wait_for_drill(DrillStage::Starting).await;
    shop.settle().await;
    assert_eq!(shop.read("jaco-drill/data"), "saved");
    assert_ne!(shop.node_of("jaco-drill/data"), shop.node_of("shop/data"));
    assert_eq!(shop.list_containers(Drill::DEPLOYMENT).len(), 1);
    shop.write("jaco-drill/data", "written by the drill");

    let result = shop.finish_drill().await;
    assert_eq!((result.error, result.backed_up_at), (None, Some(backup.taken_at)));
    assert_eq!(result.left_out, ["mailer"]);
    assert_eq!(shop.list_containers("shop"), production);
    assert_eq!(shop.read("shop/data"), "newer");
    assert_eq!(shop.list_backups("shop/data").await, [backup]);
}

#[tokio::test(start_paused = true)]
async fn a_missing_or_damaged_backup_fails_and_is_a_problem_until_a_drill_passes() {
    let shop = Shop::with(&database(&["data"]), &json!({})).await;
    assert!(shop.drill().await.error.unwrap().contains("no backup"));

    shop.write("shop/data", "saved");
    let backup = shop.back_up("shop/data").await;
    fs::remove_dir_all(PathBuf::from(&backup.repository).join("data")).unwrap();
    assert!(shop.drill().await.error.unwrap().contains("cannot restore shop/data"));
    assert!(shop.describe_problems().await.contains("The drill of shop has failed"));

    shop.back_up("shop/data").await;
    assert_eq!(shop.drill().await.error, None);
    assert!(!shop.describe_problems().await.contains("drill"));
}

#[tokio::test(start_paused = true)]
async fn a_service_that_does_not_run_on_the_backup_fails_the_drill_without_an_alarm_of_its_own() {
    let shop = Shop::with(&database(&["data"]), &json!({})).await;
    shop.back_up("shop/data").await;
    for at in shop.site.hosts() {
        shop.site.cluster.host(at).engine().image_runs("postgres:15", "sleep 1; exit 3");
    }

    shop.client().start_drills(&[]).await.unwrap();
    shop.wait_for_drill(DrillStage::Starting).await;
    sleep(Duration::from_secs(50)).await;
    assert_eq!(shop.describe_problems().await, "[]");
    let error = shop.finish_drill().await.error.unwrap();
    assert!(error.contains("db does not run on the restored data"), "{error}");
}

#[tokio::test(start_paused = true)]
async fn a_new_leader_finishes_the_drill() {
    let mut shop = Shop::with(&database(&["data"]), &json!({})).await;
    shop.back_up("shop/data").await;
    shop.client().start_drills(&[]).await.unwrap();
    shop.wait_for_drill(DrillStage::Starting).await;

    let leader = shop.site.cluster.leader().unwrap();
    shop.lose(&host_name(leader)).await;
    shop.site.switch_on(leader).await;
    assert_eq!(shop.finish_drill().await.error, None);
}

#[tokio::test(start_paused = true)]
async fn a_schedule_drills_after_the_first_backup_and_then_on_time() {
    let mut shop = Shop::with(&database(&["data"]), &json!({})).await;
    shop.client().set_setting("drill_schedule", "@weekly").await.unwrap();
    shop.settle().await;
    assert!(shop.site.state().drill(&name("shop")).is_none());

    shop.back_up("shop/data").await;
    let first = shop.finish_drill().await;
    shop.skip(8 * DAY).await;
    let second = shop.finish_drill().await;
    assert!(second.ended_at > first.ended_at.after(7 * DAY) && second.error.is_none());
}

#[tokio::test(start_paused = true)]
async fn the_backups_of_all_volumes_leave_out_those_of_a_drill() {
    let shop = Shop::with(&database(&["data"]), &json!({})).await;
    shop.client().set_setting("volume_backup_schedule", "@daily").await.unwrap();
    shop.settle().await;
    assert_eq!(shop.drill().await.error, None);

    assert_eq!(shop.client().volume_backups(None).await.unwrap().backups.len(), 1);
}

#[tokio::test(start_paused = true)]
async fn a_drill_moves_on_when_its_node_is_drained() {
    let shop = Shop::with(&database(&["data"]), &json!({})).await;
    shop.back_up("shop/data").await;
    shop.client().start_drills(&[]).await.unwrap();
    let find_restore =
        |state: &State| state.transfers().find(|transfer| transfer.is_undecided()).cloned();
    while find_restore(&shop.site.state()).is_none() {
        sleep(Duration::from_millis(1)).await;
    }

    let node = find_restore(&shop.site.state()).unwrap().to;
    shop.client().set_availability(&node, Availability::Draining, false).await.unwrap();
    shop.wait_for_drill(DrillStage::Starting).await;
    assert_eq!(shop.client().exposure().await.unwrap().volumes.len(), 1);
    assert_eq!(shop.finish_drill().await.error, None);
}
