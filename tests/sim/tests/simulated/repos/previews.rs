//! Tests the previews of branches.

use jaco_client::SetFile;
use jaco_git::testing::FakeOperation;
use jaco_model::model::FileKind;

use super::*;

fn with_previews() -> RepoOptions {
    RepoOptions::new().with_previews(["fix/*"])
}

async fn push_branch(git: &RepoSite, branch: &str, files: &[(&str, &str)]) {
    git.forge.push(branch, files);
    git.sync(SyncOptions::new()).await;
}

fn locate_order(git: &RepoSite, deployment: &str) -> std::path::PathBuf {
    let state = git.site.state();
    let name = named(deployment);
    let volume = state.volumes_of(&name).next().unwrap();
    let host = git.site.find_host(&state.node_name(volume.node));
    git.site.locate_host(host).join(volume.name.as_str()).join("order")
}

#[tokio::test(start_paused = true)]
async fn a_preview_lives_as_long_as_its_branch_and_gets_data_only_by_permission() {
    let git = start(with_previews().with_deployments(["shop"]), &[(SHOP, DATABASE)]).await;
    std::fs::write(locate_order(&git, "shop"), "1").unwrap();
    push_branch(&git, "other", &[]).await;
    push_branch(&git, "fix/A", &[]).await;
    assert!(!locate_order(&git, "shop-fix-a").exists());

    configure(&git, RepoOptions::new().with_preview_data(true)).await;
    push_branch(&git, "fix/b", &[]).await;
    assert_state(&git, "shop-fix-b", StackState::Deployed, "");
    assert!(locate_order(&git, "shop-fix-b").exists());

    let new = RepoOptions::new;
    for typo in [new().with_previews(["fxi/*"]), new().with_preview_paths(["shpo"])] {
        let error = git.site.client().update_repo(&git.repo, &typo).await.unwrap_err();
        assert!(error.to_string().contains("shop-fix-a"), "{error}");
    }

    git.forge.reset("fix/A", None);
    git.forge.reset("fix/b", None);
    git.forge.set_failing(Some(FakeOperation::List));
    git.pass(POLLS).await;
    assert_eq!(git.site.state().deployments().count(), 3);

    git.forge.set_failing(None);
    git.pass(POLLS).await;
    assert_eq!(git.site.state().deployments().count(), 1);
    assert_eq!(git.site.state().volumes().count(), 1);
    assert!(locate_order(&git, "shop").exists());
}

#[tokio::test(start_paused = true)]
async fn a_preview_gets_secrets_only_by_permission() {
    let compose = "services: {web: {image: app, command: '${KEY:-none}'}}";
    let git = start(with_previews().with_variables(["KEY=production"]), &[(SHOP, compose)]).await;
    push_branch(&git, "fix/a", &[]).await;
    assert!(!show(&git, "shop-fix-a").await.contains("production"));

    let name = "key".parse().unwrap();
    let secret =
        SetFile { kind: FileKind::Secret, name, content: vec![1], deployments: Vec::new() };
    git.site.client().set_file(&secret).await.unwrap();
    let greedy =
        compose.replace("app,", "app, secrets: [key],") + "\nsecrets: {key: {external: true}}";
    push_branch(&git, "fix/a", &[(SHOP, &greedy)]).await;
    assert_state(&git, "shop-fix-a", StackState::Failed, "--preview-secrets");

    configure(&git, RepoOptions::new().with_preview_secrets(true)).await;
    assert_state(&git, "shop-fix-a", StackState::Deployed, "");
    assert!(show(&git, "shop-fix-a").await.contains("production"));
}

#[tokio::test(start_paused = true)]
async fn a_branch_can_neither_clone_nor_replace_another_deployment() {
    let options = with_previews().with_preview_paths(["shop"]).with_preview_data(true);
    let files =
        [SHOP, "payroll/compose.yaml", "shop-fix-b/compose.yaml"].map(|path| (path, DATABASE));
    let git = start(options, &files).await;
    let before = list_containers(&git);

    push_branch(&git, "fix/a", &[("shop/jaco.yaml", "deployment: payroll")]).await;
    assert_state(&git, "payroll-fix-a", StackState::Failed, "does not come from this directory");
    push_branch(&git, "fix/b", &[]).await;
    assert_state(&git, "fix/b:shop", StackState::Failed, "already defines");

    configure(&git, RepoOptions::new().with_previews([""])).await;
    git.pass(POLLS).await;
    assert_eq!(list_containers(&git), before);
}

#[tokio::test(start_paused = true)]
async fn following_a_branch_does_not_delete_its_preview_unasked() {
    let git = start(with_previews(), &[(SHOP, DATABASE)]).await;
    push_branch(&git, "fix/a", &[]).await;
    let client = git.site.client();
    client.update_repo(&git.repo, &RepoOptions::new().with_branch("fix/a")).await.unwrap();
    git.pass(POLLS).await;
    assert_eq!(git.site.state().volumes_of(&named("shop-fix-a")).count(), 1);
    assert!(client.repos().await.unwrap().remove(0).problem.unwrap().contains("shop-fix-a"));

    client.delete(&named("shop-fix-a"), true).await.unwrap();
    git.pass(POLLS).await;
    assert_eq!(client.repos().await.unwrap()[0].problem, None);
}

#[tokio::test(start_paused = true)]
async fn a_restored_cluster_does_not_purge_a_stack_that_has_taken_the_name_of_a_preview() {
    const STAGING: &str = "shop-staging";
    let mut git = start(RepoOptions::new().with_previews(["staging"]), &[(SHOP, DATABASE)]).await;
    push_branch(&git, "staging", &[]).await;
    git.pass(POLLS).await;
    let backup = git.site.back_up_cluster().unwrap();

    git.forge.reset("staging", None);
    git.pass(POLLS).await;
    push(&git, &[("shop-staging/compose.yaml", DATABASE)]).await;
    assert_state(&git, STAGING, StackState::Deployed, "");
    std::fs::write(locate_order(&git, STAGING), "1").unwrap();
    git.pass(POLLS).await;

    git.restore_from(backup).await;
    git.site.client().sync_repo(&git.repo, &SyncOptions::new()).await.unwrap();
    git.pass(3 * POLLS).await;
    assert_state(&git, STAGING, StackState::Deployed, "");
    assert_eq!(std::fs::read_to_string(locate_order(&git, STAGING)).unwrap(), "1");
}
