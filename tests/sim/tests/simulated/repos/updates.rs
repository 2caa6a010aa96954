//! Tests updates of images in deployments that follow a repository.

use jaco_client::DataRollbackOptions;

use super::*;

fn publish(git: &RepoSite, digit: &str) -> String {
    let digest = format!("sha256:{}", digit.repeat(64));
    for host in git.site.cluster.hosts() {
        host.engine().move_tag("wiki:1", &digest);
    }
    digest
}

#[tokio::test(start_paused = true)]
async fn an_update_neither_holds_a_stack_nor_is_undone_by_its_next_commit() {
    let git = start(RepoOptions::new(), &[(SHOP, DATABASE)]).await;
    let compose = "services: {web: {image: 'wiki:1', volumes: ['d:/d']}}\nvolumes: {d: {}}";
    let jaco = "deployment: wiki\nupdates: '* * * * *'";
    let first = publish(&git, "1");
    git.forge.push("main", &[("wiki/compose.yaml", compose), ("wiki/jaco.yaml", jaco)]);
    git.pass(POLLS).await;

    let second = publish(&git, "2");
    git.pass(POLLS).await;
    assert!(show(&git, "wiki").await.contains(&second));
    assert_state(&git, "wiki", StackState::Deployed, "");

    git.forge.push("main", &[("wiki/compose.yaml", &compose.replace("image", "user: ann, image"))]);
    git.pass(POLLS).await;
    assert_eq!(git.site.state().deployment(&named("wiki")).unwrap().revision, 3);
    assert!(show(&git, "wiki").await.contains(&second));

    let options = DataRollbackOptions::new().with_revision(1);
    git.site.client().rollback_with_data(&named("wiki"), &options).await.unwrap();
    git.pass(POLLS).await;
    assert!(show(&git, "wiki").await.contains(&first));

    // A later update leaves the operator's rollback on record.
    let third = publish(&git, "3");
    git.pass(POLLS).await;
    assert!(show(&git, "wiki").await.contains(&third));
    assert_state(&git, "wiki", StackState::Held, "rolled back");
}

#[tokio::test(start_paused = true)]
async fn a_commit_that_changes_only_a_rule_of_the_cluster_is_applied() {
    const JACO: &str = "shop/jaco.yaml";
    let compose = "services: {web: {image: 'app:1', volumes: ['/cache']}}";
    let mut jaco = "deployment: shop\n".to_owned();
    let git = start(RepoOptions::new(), &[(SHOP, compose), (JACO, &jaco)]).await;
    let containers = list_containers(&git);

    // Each commit adds one rule, so that no other change can cause its apply.
    for (rule, expected) in [
        ("updates: check\n", [true, false, false]),
        ("services: [{name: web, watch_requests: false}]\n", [true, true, false]),
        ("volumes: {'web:/cache': {copy: 1h}}\n", [true, true, true]),
    ] {
        jaco.push_str(rule);
        push(&git, &[(JACO, &jaco)]).await;

        assert_state(&git, "shop", StackState::Deployed, "");
        let state = git.site.state();
        let web = state.active_service(&named("shop"), &"web".parse().unwrap()).unwrap();
        let in_force = [
            web.schedule.updates.policy.is_some(),
            web.schedule.ignores_requests,
            web.schedule
                .anonymous_policies
                .find("/cache")
                .is_some_and(|own| own.interval.is_some()),
        ];
        assert_eq!(in_force, expected, "{rule}");
    }
    assert_eq!(list_containers(&git), containers);
}
