//! Runs each incident, and each kind of ordinary work, under the invariants of reports.

use jaco_sim::{
    site::SitePlan,
    trace::Trace,
    upgrade::UpgradePlan,
    workloads::reports::{Defect, Incident, Project, ReportsWorkload, Work},
    world::World,
};
use rand::{SeedableRng as _, rngs::StdRng};

const PROJECT: Project = Project {
    replicas: 2,
    stops_first: false,
    has_dependency: true,
    has_schedule: false,
    has_copy: false,
};

async fn start(project: Project) -> (World, ReportsWorkload) {
    let plan = SitePlan { has_traffic: true, ..SitePlan::new(1, UpgradePlan::Finished) };
    let mut world = World::create(plan, None, Trace::new(true)).await;
    world.prepare_backups().await.unwrap();
    let shop =
        ReportsWorkload::set_up(&mut world, StdRng::seed_from_u64(1), project).await.unwrap();
    (world, shop)
}

async fn check(project: Project, incident: Incident, futile: Option<Work>) {
    let (mut world, mut shop) = start(project).await;
    Box::pin(shop.run_in(&mut world).check_incident(incident, futile)).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_site_that_answers_only_errors_is_a_problem() {
    check(PROJECT, Incident::Defect("web", Defect::Errors), None).await;
}

#[tokio::test(start_paused = true)]
async fn a_restart_hides_no_outage() {
    for defect in [Defect::Unhealthy, Defect::Crash] {
        check(PROJECT, Incident::Defect("web", defect), Some(Work::Restart)).await;
    }
}

#[tokio::test(start_paused = true)]
async fn the_advice_after_a_rollback_keeps_the_good_release() {
    let (mut world, mut shop) = start(PROJECT).await;
    let mut run = shop.run_in(&mut world);
    run.check_work(Work::Deploy).await.unwrap();
    Box::pin(run.check_incident(Incident::BadRelease(Defect::Crash), None)).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn neither_a_restart_nor_scaling_ends_the_notice_of_a_rollback() {
    for work in [Work::Restart, Work::Scale] {
        check(PROJECT, Incident::BadRelease(Defect::Errors), Some(work)).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_release_that_answers_errors_is_rolled_back() {
    for stops_first in [false, true] {
        check(Project { stops_first, ..PROJECT }, Incident::BadRelease(Defect::Errors), None).await;
    }
}

#[tokio::test(start_paused = true)]
async fn the_remedies_for_a_lost_host_bring_its_database_back() {
    for has_copy in [false, true] {
        check(Project { has_copy, ..PROJECT }, Incident::DataHostLost, None).await;
    }
}

#[tokio::test(start_paused = true)]
async fn ordinary_work_and_twenty_good_releases_report_nothing() {
    let (mut world, mut shop) =
        start(Project { has_copy: true, has_schedule: true, ..PROJECT }).await;
    let mut run = shop.run_in(&mut world);
    for work in Work::ALL.into_iter().chain([Work::Deploy; 19]) {
        Box::pin(run.check_work(work)).await.unwrap();
    }
}
