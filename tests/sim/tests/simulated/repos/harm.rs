//! Tests the commits that would harm data, or undo an operator's work.

use jaco_client::Apply;
use jaco_model::model::Hazard;
use jaco_runtime::testing::Op;

use super::*;

async fn apply_by_hand(git: &RepoSite, compose: &str) {
    let jaco = "deployment: shop".into();
    let files = Apply { jaco, compose: compose.into(), ..Apply::default() };
    git.site.client().apply(files).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_commit_that_detaches_a_volume_or_adds_a_writer_changes_nothing() {
    let git = start(RepoOptions::new(), &[(SHOP, DATABASE)]).await;
    let before = list_containers(&git);
    let second = "{two: {image: 'postgres:15', volumes: ['data:/var/lib/postgresql/data']}, db:";
    for (from, to, hazard) in [
        ("data:", "new:", Hazard::VolumeDetached),
        ("'data:", "'./data:", Hazard::VolumeDetached),
        ("'data:/var/lib/postgresql/data'", "", Hazard::VolumeDetached),
        ("/var/lib/postgresql/data", "/srv", Hazard::VolumeDetached),
        ("data: {}", "data: {name: other}", Hazard::VolumeDetached),
        ("{image", "{deploy: {replicas: 2}, image", Hazard::VolumeShared),
        ("{db:", second, Hazard::VolumeShared),
    ] {
        push(&git, &[(SHOP, &DATABASE.replace(from, to))]).await;
        assert_eq!(git.stack("shop").hazards, [hazard].into(), "{to}: {:?}", git.stack("shop"));
        assert_eq!(list_containers(&git), before);
    }

    push(&git, &[(SHOP, DATABASE)]).await;
    assert_state(&git, "shop", StackState::Deployed, "");
    assert_eq!(git.list_applied("shop").len(), 1);
}

#[tokio::test(start_paused = true)]
async fn a_renamed_directory_does_not_start_on_empty_volumes() {
    let git = start(RepoOptions::new(), &[(SHOP, DATABASE)]).await;
    let before = list_containers(&git);

    push(&git, &[(SHOP, ""), ("store/compose.yaml", &format!("name: shop\n{DATABASE}"))]).await;
    assert_state(&git, "shop", StackState::Deployed, "");
    assert_eq!(list_containers(&git), before);

    push(&git, &[("store/compose.yaml", DATABASE)]).await;
    assert_state(&git, "store", StackState::Blocked, "its data in shop/data");
    assert_eq!(list_containers(&git), before);

    let unrelated = "services: {db: {image: app, volumes: ['./posts:/posts']}}";
    push(&git, &[("blog/compose.yaml", unrelated)]).await;
    assert_state(&git, "blog", StackState::Deployed, "");
}

#[tokio::test(start_paused = true)]
async fn a_confirmation_covers_only_the_commit_that_the_operator_has_seen() {
    let git = start(RepoOptions::new(), &[(SHOP, DATABASE)]).await;
    push(&git, &[(SHOP, &DATABASE.replace("data:", "new:"))]).await;
    git.forge.push("main", &[(SHOP, &DATABASE.replace("data:", "newer:"))]);

    git.sync(SyncOptions::new().with_allowed(&[Hazard::VolumeDetached])).await;
    assert_state(&git, "shop", StackState::Blocked, "shop/newer");
}

#[tokio::test(start_paused = true)]
async fn a_commit_that_has_waited_does_not_start_what_was_stopped_since() {
    let git = start(RepoOptions::new().with_allow_builds(true), &[(SHOP, &render_web(1))]).await;
    push(&git, &[(SHOP, "services: {web: {build: .}}"), ("shop/Dockerfile", "FROM a")]).await;
    git.site.client().stop(&named("shop")).await.unwrap();

    git.label_builders().await;
    git.pass(POLLS).await;
    assert_state(&git, "shop", StackState::Blocked, "stopped after this commit");
    assert!(list_containers(&git).is_empty());
    assert_eq!(git.list_problems().await[0].command, "jaco repo sync infra shop --force");
}

#[tokio::test(start_paused = true)]
async fn a_deployment_is_taken_over_only_by_its_own_project() {
    let git = start(RepoOptions::new(), &[("blog/compose.yaml", &render_web(1))]).await;
    apply_by_hand(&git, DATABASE).await;

    push(&git, &[(SHOP, &render_web(1)), ("shop/jaco.yaml", "deployment: shop")]).await;
    assert_eq!(git.stack("shop").hazards, [Hazard::ProjectReplaced].into());

    let commit = push(&git, &[(SHOP, DATABASE)]).await;
    assert_eq!(git.site.client().commits(&named("shop")).await.unwrap(), [(1, commit)].into());
}

#[tokio::test(start_paused = true)]
async fn a_force_push_is_deployed_and_a_deleted_branch_changes_nothing() {
    let git = start(RepoOptions::new(), &[(SHOP, &render_web(1))]).await;
    let first = git.stack("shop").commit;
    push(&git, &[(SHOP, &render_web(2))]).await;

    git.forge.reset("main", Some(&first));
    git.pass(POLLS).await;
    assert!(show(&git, "shop").await.contains("app:1"));

    git.forge.push("trunk", &[(SHOP, &render_web(3))]);
    git.forge.reset("main", None);
    git.pass(POLLS).await;
    assert!(git.list_problems().await[0].cause.contains("there is no branch main"));
    assert_eq!(git.stack("shop").active_commit, Some(first));
}

#[tokio::test(start_paused = true)]
async fn a_restored_cluster_deploys_nothing_until_it_is_told_to() {
    let mut git = start(RepoOptions::new(), &[(SHOP, &render_web(1))]).await;
    Box::pin(git.restore()).await;
    git.forge.push("main", &[(SHOP, &render_web(2))]);
    git.pass(POLLS).await;
    assert_eq!(git.list_applied("shop").len(), 1);
    assert_eq!(git.list_problems().await[0].command, "jaco repo sync infra");

    git.sync(SyncOptions::new()).await;
    assert_eq!(git.list_applied("shop").len(), 2);
}

#[tokio::test(start_paused = true)]
async fn reverting_the_name_of_a_volume_asks_which_data_is_meant() {
    let git = start(RepoOptions::new(), &[(SHOP, DATABASE)]).await;
    push(&git, &[(SHOP, &DATABASE.replace("data: {}", "data: {name: other}"))]).await;
    git.sync(SyncOptions::new().with_allowed(&[Hazard::VolumeDetached])).await;

    push(&git, &[(SHOP, DATABASE)]).await;
    assert_state(&git, "shop", StackState::Blocked, "`name: jaco_shop_data` to return");

    push(&git, &[(SHOP, &DATABASE.replace("data: {}", "data: {name: jaco_shop_data}"))]).await;
    git.sync(SyncOptions::new().with_allowed(&[Hazard::VolumeDetached])).await;
    push(&git, &[(SHOP, DATABASE)]).await;
    assert_state(&git, "shop", StackState::Deployed, "");
    assert!(show(&git, "shop").await.contains("jaco_shop_data"));
}

#[tokio::test(start_paused = true)]
async fn nothing_is_lost_with_the_files_that_git_ignores() {
    let git = start(RepoOptions::new(), &[("blog/compose.yaml", &render_web(1))]).await;
    let compose = "services: {cron: {image: app}, web: {image: app, command: run one, \
                   environment: [URL=db://ann:two@db, db_password=three]}}";
    apply_by_hand(&git, compose).await;
    for (from, to, hazard) in [
        ("one", "$A", Hazard::VariableLost),
        ("two", "$A", Hazard::VariableLost),
        ("db_password=three", "'db_password=${A:-example}'", Hazard::VariableLost),
        ("=three", "", Hazard::VariableLost),
        ("cron: {image: app},", "", Hazard::ProjectReplaced),
    ] {
        push(&git, &[(SHOP, &compose.replace(from, to))]).await;
        assert_eq!(git.stack("shop").hazards, [hazard].into(), "{to}: {:?}", git.stack("shop"));
    }

    push(&git, &[(SHOP, &compose.replace("two", "$A$NEVER_SET"))]).await;
    configure(&git, RepoOptions::new().with_variables(["A=two"])).await;
    assert_state(&git, "shop", StackState::Deployed, "");

    configure(&git, RepoOptions::new().with_variables(["B=1"])).await;
    assert_state(&git, "shop", StackState::Blocked, "missing for URL of web");
}

#[tokio::test(start_paused = true)]
async fn a_revert_during_the_rollback_leaves_no_failure_behind() {
    let git = start(RepoOptions::new(), &[(SHOP, &render_web(1))]).await;
    let client = git.site.client();
    let crashing = "services: {web: {image: app, restart: always, command: [sh, -c, 'exit 1']}}";
    // Without a running replica, the rollback takes as long as the start of a container.
    let crashing = crashing.replace("app,", "app, deploy: {update_config: {order: stop-first}},");
    for host in git.site.cluster.hosts() {
        host.engine().delay(Op::Start, Duration::from_secs(8));
    }
    git.forge.push("main", &[(SHOP, &crashing)]);
    let has_failed = || git.stack("shop").state == StackState::Failed;
    assert!(git.wait_until(has_failed).await);
    assert_state(&git, "shop", StackState::Failed, "being rolled back");

    push(&git, &[(SHOP, &render_web(1))]).await;
    git.pass(POLLS).await;
    assert_eq!(git.list_problems().await, []);

    client.stop(&named("shop")).await.unwrap();
    git.pass(POLLS).await;
    client.sync_repo(&git.repo, &SyncOptions::new().with_force(true)).await.unwrap();
    assert_state(&git, "shop", StackState::Deploying, "");
}
