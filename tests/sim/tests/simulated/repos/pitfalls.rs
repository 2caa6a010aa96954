//! Tests nine faults that the users of other tools have reported.

use jaco_git::testing::FakeOperation;
use jaco_model::model::{
    CommitState, Hazard, NotificationChannel, NotificationKind, ProblemKind, QueuedMessage,
};
use jaco_sim::upgrade::UpgradePlan;
use jaco_state::command::{RepoChange, SyncStep, UpdateRepo};

use super::*;

#[tokio::test(start_paused = true)]
async fn a_failed_fetch_or_a_broken_commit_leaves_the_stack_running() {
    let git = start(RepoOptions::new(), &[(SHOP, &render_web(1))]).await;
    let before = list_containers(&git);

    git.forge.set_failing(Some(FakeOperation::Fetch));
    git.forge.push("main", &[(SHOP, "services:\n  web:\n    image: app:2\n    prots: [80]\n")]);
    git.pass(POLLS).await;
    assert_eq!(list_containers(&git), before);

    git.forge.set_failing(None);
    git.pass(POLLS).await;
    assert_eq!(list_containers(&git), before);
    let [problem] = &git.list_problems().await[..] else { panic!("not one problem") };
    assert!(problem.cause.starts_with("shop/compose.yaml:4:5:"), "{problem:?}");
    assert!(problem.title.contains("Change 2 (Ann)"), "{problem:?}");
}

#[tokio::test(start_paused = true)]
async fn polls_that_fail_are_reported_and_never_given_up() {
    let git = start(RepoOptions::new(), &[(SHOP, &render_web(1))]).await;
    git.forge.set_failing(Some(FakeOperation::List));
    git.pass(2 * POLLS).await;
    assert_eq!(git.list_problems().await[0].id, "repo/infra");

    let index = git.site.state().index();
    git.pass(POLLS).await;
    assert_eq!(git.site.state().index(), index);

    let commit = git.forge.push("main", &[(SHOP, &render_web(2))]);
    git.forge.set_failing(None);
    git.pass(POLLS).await;
    assert_eq!(git.stack("shop").active_commit, Some(commit));
    assert_eq!(git.list_problems().await, []);
}

#[tokio::test(start_paused = true)]
async fn a_hazard_waits_for_an_operator_with_one_message() {
    let git = start(RepoOptions::new(), &[(SHOP, DATABASE)]).await;
    // The target never responds, so its messages stay in the queue.
    let target = std::net::TcpListener::bind(jaco_test_machine::reserve_address()).unwrap();
    let url = format!("http://{}", target.local_addr().unwrap());
    let channel = NotificationChannel::new(NotificationKind::Slack, url);
    git.site.client().add_notification_target("ops", channel).await.unwrap();

    let commit = push(&git, &[(SHOP, &DATABASE.replace("data:", "new:"))]).await;
    git.pass(POLLS).await;
    push(&git, &[("README", "unrelated")]).await;
    git.site.client().transfer_leader(None).await.unwrap();
    git.pass(2 * POLLS).await;

    let state = git.site.state();
    let queued =
        state.monitoring().targets["ops"].outbox.iter().filter_map(QueuedMessage::as_problem);
    let messages =
        Vec::from_iter(queued.filter(|message| message.problem.kind == ProblemKind::Repository));
    let [message] = messages[..] else { panic!("{messages:#?}") };
    assert_eq!(message.problem.command, "jaco repo sync infra shop --allow volume-detached");
    let last = git.forge.list_statuses().pop().unwrap();
    assert_eq!((last.commit, last.state), (commit.id.clone(), CommitState::Failure));

    git.sync(SyncOptions::new().with_allowed(&[Hazard::VolumeDetached])).await;
    assert_eq!(git.stack("shop").active_commit, Some(commit));
}

#[tokio::test(start_paused = true)]
async fn a_manual_change_holds_until_a_commit_changes_that_deployment() {
    let git = start(RepoOptions::new(), &[(SHOP, &render_web(0))]).await;
    let client = git.site.client();
    let shop = named("shop");
    for (version, change) in (1..).zip(["rolled back", "scaled", "stopped", "deleted"]) {
        let compose = render_web(version).replace("{image", "{command: '${USED:-a}', image");
        push(&git, &[(SHOP, &compose)]).await;
        assert_state(&git, "shop", StackState::Deployed, "");
        match change {
            "rolled back" => client.rollback(&shop, None).await.map(drop),
            "scaled" => client.scale(&shop, &[("web".parse().unwrap(), 2)].into()).await.map(drop),
            "stopped" => client.stop(&shop).await.map(drop),
            _ => client.delete(&shop, false).await.map(drop),
        }
        .unwrap();

        push(&git, &[("blog/compose.yaml", &compose)]).await;
        push(&git, &[(SHOP, "services: [")]).await;
        push(&git, &[(SHOP, &format!("# A comment\n{compose}"))]).await;
        configure(&git, RepoOptions::new().with_variables(["USED=b"])).await;
        assert_state(&git, "shop", StackState::Blocked, change);
        configure(&git, RepoOptions::new().with_variables([format!("UNUSED={version}")])).await;
        assert_state(&git, "shop", StackState::Held, change);
    }

    git.sync(SyncOptions::new().with_deployment(&shop).with_force(true)).await;
    assert_state(&git, "shop", StackState::Deployed, "");
}

#[tokio::test(start_paused = true)]
async fn a_missing_image_is_tried_again_but_a_failed_rollout_is_not() {
    let git = start(RepoOptions::new(), &[(SHOP, &render_web(1))]).await;
    let set_refusal = |message| {
        for host in git.site.cluster.hosts() {
            host.engine().refuse_questions(message);
        }
    };
    set_refusal(Some("manifest unknown"));
    let good = push(&git, &[(SHOP, &render_web(2))]).await;
    assert_state(&git, "shop", StackState::Failed, "app:2");
    set_refusal(None);
    git.pass(POLLS).await;
    assert_state(&git, "shop", StackState::Deployed, "");

    let crashing =
        "services: {web: {image: 'app:3', restart: always, command: [sh, -c, 'exit 1']}}";
    push(&git, &[(SHOP, crashing)]).await;
    push(&git, &[("README", "unrelated")]).await;
    git.pass(POLLS).await;
    assert_state(&git, "shop", StackState::Failed, "rolled back");
    assert_eq!(git.stack("shop").active_commit, Some(good));
    assert_eq!(git.list_applied("shop").len(), 3);

    push(&git, &[(SHOP, &render_web(2))]).await;
    assert_state(&git, "shop", StackState::Deployed, "");
}

#[tokio::test(start_paused = true)]
async fn a_removed_directory_or_repository_deletes_nothing() {
    let files = [(SHOP, DATABASE), ("blog/compose.yaml", &render_web(1))];
    let git = start(RepoOptions::new(), &files).await;
    let before = list_containers(&git);

    push(&git, &[(SHOP, "")]).await;
    git.pass(POLLS).await;
    assert_eq!(git.list_problems().await[0].title, "shop is no longer in repository infra");

    git.site.client().remove_repo(&git.repo).await.unwrap();
    git.forge.push("main", &[("blog/compose.yaml", &render_web(2))]);
    git.pass(POLLS).await;
    assert_eq!(list_containers(&git), before);
    assert_eq!(git.list_problems().await, []);
}

#[tokio::test(start_paused = true)]
async fn deleted_files_disappear_and_data_lies_in_a_volume() {
    let compose = "services: {web: {image: app, volumes: ['./conf:/conf:ro', './data:/data']}}";
    let git = start(RepoOptions::new(), &[(SHOP, compose), ("shop/conf/a", "1")]).await;
    let without_file = show(&git, "shop").await;

    push(&git, &[("shop/conf/b", "2")]).await;
    assert_ne!(show(&git, "shop").await, without_file);
    push(&git, &[("shop/conf/b", "")]).await;
    assert_eq!(show(&git, "shop").await, without_file);

    let volumes = git.site.client().volume_details(false).await.unwrap();
    let volumes = Vec::from_iter(volumes.iter().map(|volume| (volume.id.as_str(), volume.kind)));
    assert_eq!(volumes, [("shop/./data", jaco_model::model::VolumeKind::Directory)]);
}

#[tokio::test(start_paused = true)]
async fn a_commit_to_one_of_twenty_stacks_restarts_one_service_and_polls_write_nothing() {
    let git = Box::pin(RepoSite::start(1, UpgradePlan::Finished, RepoOptions::new())).await;
    let move_tag = |digit: &str| {
        for host in git.site.cluster.hosts() {
            host.engine().move_tag("redis:7", &format!("sha256:{}", digit.repeat(64)));
        }
    };
    move_tag("1");
    let compose = "services: {web: {image: 'app:1'}, cache: {image: 'redis:7'}}";
    let paths = Vec::from_iter((0..20).map(|number| format!("s{number}/compose.yaml")));
    push(&git, &Vec::from_iter(paths.iter().map(|path| (path.as_str(), compose)))).await;
    let before = list_containers(&git);
    assert_eq!(before.len(), 40);

    move_tag("2");
    push(&git, &[(&paths[7], &compose.replace("app:1", "app:2"))]).await;
    git.pass(POLLS).await;
    assert_eq!(git.site.state().deployments().map(|row| row.revision).sum::<u64>(), 21);
    assert_eq!(before.difference(&list_containers(&git)).count(), 1);

    let measure = || (git.site.state().index(), git.forge.count(FakeOperation::Fetch));
    let idle = measure();
    let polls = git.forge.count(FakeOperation::List);
    git.sync(SyncOptions::new()).await;
    git.pass(POLLS).await;
    assert_eq!(git.forge.count(FakeOperation::List), polls + 3);
    assert_eq!(measure(), idle);
}

#[tokio::test(start_paused = true)]
async fn a_previous_leader_cannot_deploy_an_older_commit_over_a_newer_one() {
    let mut git = start(RepoOptions::new(), &[(SHOP, &render_web(1))]).await;
    let version = git.site.state().repo(&git.repo).unwrap().version;
    let fetches = git.forge.count(FakeOperation::Fetch);
    git.forge.push("main", &[(SHOP, &render_web(2))]);
    git.wait_until(|| git.forge.count(FakeOperation::Fetch) > fetches).await;

    let newer = git.forge.push("main", &[(SHOP, &render_web(3))]);
    git.isolate_leader(Duration::from_secs(8)).await;
    git.pass(POLLS).await;
    assert_eq!(git.list_applied("shop")[1..], [newer.id]);

    // Its proposal could also have been delayed on its way to the new leader.
    let change = RepoChange::Advance(version, SyncStep::Polled(None));
    let late = UpdateRepo { name: git.repo.clone(), change }.into();
    let membership = git.site.cluster.host(0).membership().unwrap();
    let actor = jaco_model::model::Actor::system(None);
    let refusal = membership.submitter.submit(actor, None, late).await.unwrap_err();
    assert!(refusal.message.contains("has changed in the meantime"), "{refusal}");
}
