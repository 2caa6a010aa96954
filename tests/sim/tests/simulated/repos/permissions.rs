//! Tests what a repository may do, and who may configure it.

use jaco_client::{Client, ErrorCode, IssueToken};
use jaco_model::model::Role;
use jaco_sim::workloads::repos::URL;
use jaco_state::state::snapshot;

use super::*;

#[tokio::test(start_paused = true)]
async fn nothing_in_a_commit_reaches_the_files_of_the_host() {
    let directory = tempfile::tempdir().unwrap();
    let outside = directory.path().join("host.env").display().to_string();
    std::fs::write(&outside, "LEAK=1").unwrap();
    let files = [
        (SHOP, render_web(1)),
        ("shop/absolute", format!("-> {outside}")),
        ("shop/relative", format!("-> ../../../..{outside}")),
        ("shop/loop", "-> loop".into()),
        ("shop/inside", "-> ../common.env".into()),
        ("common.env", "SHARED=1".into()),
        ("shop/vendor", "submodule".into()),
        ("shop/big", "version https://git-lfs.github.com/spec/v1\n".into()),
    ];
    let files = files.each_ref().map(|(path, text)| (*path, text.as_str()));
    let git = start(RepoOptions::new().with_allow_builds(true), &files).await;

    for (attribute, reason) in [
        (format!("env_file: {outside}").as_str(), "outside the repository"),
        (&format!("env_file: ../../../..{outside}"), "outside the repository"),
        (&format!("extends: {{file: {outside}, service: a}}"), "outside the repository"),
        (&format!("volumes: ['{outside}:/x:ro']"), "--allow-privileged"),
        ("env_file: absolute", "outside the repository"),
        ("env_file: relative", "outside the repository"),
        ("volumes: ['./absolute:/x:ro']", "outside the repository"),
        ("volumes: ['../../..:/x']", "outside the repository"),
        ("volumes: ['~/x:/x']", "outside the repository"),
        ("build: ../..", "outside the repository"),
        ("build: {dockerfile: absolute}", "outside the repository"),
        ("build: {additional_contexts: {host: /}}", "not supported"),
        ("env_file: loop", "form a loop"),
        ("volumes: ['./vendor/lib:/x:ro']", "shop/vendor is a Git submodule"),
        ("volumes: ['./big:/x:ro']", "shop/big is in Git LFS"),
    ] {
        push(&git, &[(SHOP, &format!("services: {{web: {{image: app, {attribute}}}}}"))]).await;
        assert_state(&git, "shop", StackState::Failed, reason);
    }

    let compose = "services: {web: {image: app, env_file: inside, command: 'a${PATH}b'}}";
    push(&git, &[(SHOP, compose)]).await;
    let shown = show(&git, "shop").await;
    assert!(shown.contains("SHARED") && shown.contains("\"ab\""), "{shown}");
}

#[tokio::test(start_paused = true)]
async fn a_repository_deploys_only_what_it_is_permitted_to() {
    let privileged = "services: {web: {image: app, privileged: true}}";
    let files = [(SHOP, privileged), ("blog/compose.yaml", &render_web(1))];
    let git = start(RepoOptions::new().with_deployments(["shop*"]), &files).await;
    assert_state(&git, "blog", StackState::Failed, "permits only shop*");
    assert_state(&git, "shop", StackState::Failed, "--allow-privileged");

    configure(&git, RepoOptions::new().with_deployments([""])).await;
    assert_state(&git, "blog", StackState::Deployed, "");

    let rival = "rival".parse().unwrap();
    let client = git.site.client();
    client.add_repo(&rival, URL, &RepoOptions::new().with_paths(["./blog/"])).await.unwrap();
    let stacks = client.sync_repo(&rival, &SyncOptions::new()).await.unwrap().stacks;
    assert_eq!(stacks[0].reason.as_deref(), Some("blog is deployed from repository infra"));
}

#[tokio::test(start_paused = true)]
async fn variables_override_the_repository_and_stay_out_of_the_state() {
    let compose = "services: {web: {image: app, command: '$USER $PASSWORD'}}";
    let defaults = "USER=ann\nPASSWORD=default";
    let files = [
        (SHOP, compose),
        ("shop/.env", defaults),
        ("blog/compose.yaml", compose),
        ("blog/jaco.yaml", "deployment: blog\nenvironment: blog.env"),
        ("blog/blog.env", defaults),
        ("wiki/compose.yaml", "services: {web: {image: app, ports: ['$PASSWORD']}}"),
    ];
    let git = start(RepoOptions::new().with_variables(["PASSWORD=hunter22\r\n"]), &files).await;
    for deployment in ["shop", "blog"] {
        assert!(show(&git, deployment).await.contains(r#""ann","hunter22""#), "{deployment}");
    }
    assert_state(&git, "wiki", StackState::Failed, "${PASSWORD}");
    let long = format!("PASSWORD={}", "hunter22".repeat(40));
    configure(&git, RepoOptions::new().with_variables([long])).await;
    assert_state(&git, "wiki", StackState::Failed, "${PASSWORD}");

    git.pass(POLLS).await;
    let stored = String::from_utf8_lossy(&snapshot::write(&git.site.state())).into_owned();
    assert!(!stored.contains("hunter22") && !stored.contains("forge-token"));
}

async fn log_in(git: &RepoSite, name: &str, role: Role, deployments: &[&str]) -> Client {
    let request = IssueToken {
        identity: name.parse().unwrap(),
        role,
        deployments: deployments.iter().map(ToString::to_string).collect(),
        allow_privileged: false,
        ttl: None,
        rotate: false,
    };
    let token = git.site.cluster.client(0).issue_token(&request).await.unwrap().token;
    let web = git.site.cluster.node(0).unwrap().web_access();
    web.connect(&token, ([127, 0, 0, 1], 1).into()).unwrap()
}

#[tokio::test(start_paused = true)]
async fn nobody_gains_permissions_through_a_repository() {
    let files = [(SHOP, DATABASE), ("blog/compose.yaml", &render_web(1))];
    let git = start(RepoOptions::new(), &files).await;

    let limited = log_in(&git, "limited", Role::Admin, &["blog"]).await;
    let refusal = limited.add_repo(&"new".parse().unwrap(), URL, &RepoOptions::new()).await;
    assert_eq!(refusal.unwrap_err().code(), Some(ErrorCode::PermissionDenied));

    let admin = log_in(&git, "unprivileged", Role::Admin, &[]).await;
    let refusal = admin.update_repo(&git.repo, &RepoOptions::new().with_allow_builds(true)).await;
    assert_eq!(refusal.unwrap_err().code(), Some(ErrorCode::PrivilegeDenied));

    git.site.client().stop(&named("shop")).await.unwrap();
    let team = log_in(&git, "team", Role::Deployer, &["blog"]).await;
    let force = SyncOptions::new().with_force(true);
    assert_eq!(team.sync_repo(&git.repo, &force).await.unwrap().stacks.len(), 1);
    assert!(team.sync_repo(&git.repo, &force.with_deployment(&named("shop"))).await.is_err());
    assert_state(&git, "shop", StackState::Held, "stopped");

    let stranger = log_in(&git, "stranger", Role::Deployer, &["wiki"]).await;
    assert_eq!(stranger.repos().await.unwrap(), []);
}

#[tokio::test(start_paused = true)]
async fn wrong_options_are_refused_and_change_nothing() {
    let git = start(RepoOptions::new(), &[(SHOP, &render_web(1))]).await;
    let epoch = git.site.state().repo(&git.repo).unwrap().epoch;
    let new = RepoOptions::new;
    for (options, reason) in [
        (new().with_url("http://git.example/ann/infra"), "plain HTTP"),
        (new().with_url("https://other.example/ann/infra"), "need a token"),
        (new().with_branch("mian"), "there is no branch mian"),
        (new().with_paths(["../*"]), "outside the repository"),
        (new().with_paths(["[a"]), "unclosed"),
        (new().with_token("a\nhost=b"), "several lines"),
        (new().with_variables(["PASSWORD=pa$word"]), "single quotes"),
        (new().with_ca_pem("text"), "certificates"),
        (new().with_sops_key("age1public"), "private age key"),
        (new().with_host_key("SHA256:a"), "SSH URL"),
    ] {
        let error = git.site.client().update_repo(&git.repo, &options).await.unwrap_err();
        assert!(error.to_string().contains(reason), "{error}");
    }
    assert_eq!(git.site.state().repo(&git.repo).unwrap().epoch, epoch);
}
