//! Tests builds on the cluster.

use jaco_git::testing::FakeOperation;

use super::*;

const DOCKERFILE: &str = "shop/app/Dockerfile";
const FILES: [(&str, &str); 2] =
    [(SHOP, "services: {web: {build: app}, worker: {build: app}}"), (DOCKERFILE, "FROM base")];

#[tokio::test(start_paused = true)]
async fn a_build_needs_permission_and_a_builder_and_runs_only_for_its_inputs() {
    let git = start(RepoOptions::new(), &FILES).await;
    assert_state(&git, "shop", StackState::Failed, "--allow-builds");
    configure(&git, RepoOptions::new().with_allow_builds(true)).await;
    assert_state(&git, "shop", StackState::Failed, "jaco.builder=true");

    git.label_builders().await;
    push(&git, &[("shop/README", "outside of the context")]).await;
    push(&git, &[(SHOP, &FILES[0].1.replace("web: {", "web: {init: true, "))]).await;
    assert_state(&git, "shop", StackState::Deployed, "");
    assert_eq!(git.forge.count(FakeOperation::Build), 1);

    // This yields the same image.
    git.site.client().stop(&named("shop")).await.unwrap();
    push(&git, &[("shop/app/README", "inside of the context")]).await;
    assert_eq!(git.forge.count(FakeOperation::Build), 2);
    assert_state(&git, "shop", StackState::Held, "stopped");
}

#[tokio::test(start_paused = true)]
async fn a_failed_build_shows_its_output_and_is_not_repeated_for_ever() {
    let git = start(RepoOptions::new().with_allow_builds(true), &[(SHOP, &render_web(1))]).await;
    git.label_builders().await;
    git.forge.set_failing(Some(FakeOperation::Build));
    push(&git, &FILES).await;
    git.pass(3 * POLLS).await;

    assert_eq!(git.forge.count(FakeOperation::Build), 3);
    assert_eq!(git.list_problems().await[0].command, "jaco repo logs infra shop");
    let log = git.site.client().build_log(&named("shop")).await.unwrap();
    assert_eq!(log.lines[1], "FROM base");
    assert_eq!(git.list_applied("shop").len(), 1);
}

#[tokio::test(start_paused = true)]
async fn each_commit_is_applied_once_in_whichever_phase_the_leader_is_killed() {
    let mut git = start(RepoOptions::new().with_allow_builds(true), &FILES).await;
    git.label_builders().await;
    git.sync(SyncOptions::new()).await;

    // The leader writes five times: it has read, builds, has built, applies, and has applied.
    let writes = (1..=5).map(Phase::AfterWrites);
    let operations =
        [FakeOperation::List, FakeOperation::Fetch, FakeOperation::Build, FakeOperation::Report];
    for (round, phase) in operations.map(Phase::During).into_iter().chain(writes).enumerate() {
        git.pass(Duration::from_secs(5)).await;
        let revision = git.site.state().deployment(&named("shop")).unwrap().revision;
        let commit = git.forge.push("main", &[(DOCKERFILE, &format!("FROM base:{round}"))]);
        wait_for_phase(&git, phase).await;
        git.switch_off_leader(Duration::from_secs(10)).await;

        let is_live = || git.is_idle() && git.stack("shop").active_commit.as_ref() == Some(&commit);
        assert!(git.wait_until(is_live).await, "{phase:?}: {:?}", git.stack("shop"));
        assert_state(&git, "shop", StackState::Deployed, "");
        assert_eq!(git.site.state().deployment(&named("shop")).unwrap().revision, revision + 1);
    }
}

/// A moment in the life of a commit.
#[derive(Debug, Clone, Copy)]
enum Phase {
    During(FakeOperation),
    AfterWrites(u64),
}

async fn wait_for_phase(git: &RepoSite, phase: Phase) {
    match phase {
        Phase::During(operation) => {
            let before = git.forge.count(operation);
            assert!(git.wait_until(|| git.forge.count(operation) > before).await);
        }
        Phase::AfterWrites(count) => {
            let leader = git.site.cluster.host(git.site.cluster.leader().unwrap());
            let mut states = leader.membership().unwrap().state.subscribe();
            let version = states.newest().repo(&git.repo).unwrap().version + count;
            let written =
                states.wait_until(|state| state.repo(&git.repo).unwrap().version >= version);
            tokio::time::timeout(POLLS, written).await.unwrap().unwrap();
        }
    }
}
