//! Tests problems, explanations, history, archived logs, notifications and the dashboard.

mod dashboard;
mod notifications;
mod pacing;

use futures::TryStreamExt as _;
use jaco_client::{Apply, IssueToken, LogQuery, UsageQuery};
use jaco_model::model::{ClusterProblem, ProblemKind, Role, Timestamp};

use super::{
    cluster::{TestNode, cluster, start_node},
    *,
};

const VISITOR: ([u8; 4], u16) = ([127, 0, 0, 2], 1);

async fn apply(client: &Client, jaco: &str, compose: &str) {
    client
        .apply(Apply {
            jaco: format!("deployment: {jaco}"),
            compose: format!("services: {compose}"),
            ..Apply::default()
        })
        .await
        .unwrap();
}

async fn wait_for_active(client: &Client, name: &str) {
    eventually(client, name, |client| async move {
        client
            .deployment_named(name)
            .status()
            .await
            .ok()
            .filter(|status| status.state.to_string() == "active")
    })
    .await;
}

async fn wait_for_problems(
    client: &Client,
    is_expected: impl Fn(&[ClusterProblem]) -> bool,
) -> Vec<ClusterProblem> {
    let is_expected = &is_expected;
    eventually(client, "the problems", |client| async move {
        client.problems().await.ok().filter(|all| is_expected(all))
    })
    .await
}

async fn issue_token(host: &TestNode, identity: &str, role: Role, deployments: &[&str]) -> String {
    let deployments = deployments.iter().map(ToString::to_string).collect();
    let request = IssueToken {
        identity: identity.parse().unwrap(),
        role,
        deployments,
        allow_privileged: false,
        ttl: None,
        rotate: false,
    };
    host.client().issue_token(&request).await.unwrap().token
}

async fn connect_blogger(host: &TestNode, role: Role) -> Client {
    host.node
        .web_access()
        .connect(&issue_token(host, "blogger", role, &["blog"]).await, VISITOR.into())
        .unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_crash_is_one_problem_with_its_output_and_its_effects() {
    let hosts = cluster(&["a"]).await;
    let client = hosts[0].client();
    let crash = "image: app, restart: always, command: [sh, -c, 'echo no space; exit 3']";
    apply(
        &client,
        "shop\nroutes: [{domain: shop.example, service: db, port: 80, tls: off}]",
        &format!("{{db: {{{crash}}}}}"),
    )
    .await;
    let [problem] = &wait_for_problems(&client, |all| {
        all.iter().any(|problem| problem.title == "shop/db keeps crashing" && problem.is_critical)
    })
    .await[..] else {
        panic!()
    };
    assert_eq!(
        (problem.kind, &*problem.command),
        (ProblemKind::CrashLoop, "jaco logs shop/db --tail 100")
    );
    assert_eq!(
        (&*problem.effects.concat(), &**problem.last_output.last().unwrap()),
        ("shop.example has no healthy replica", "no space")
    );

    let other = connect_blogger(&hosts[0], Role::Deployer).await;
    for name in ["shop", "shop/db", "shop.db.1", "https://Shop.example/cart"] {
        let text = format!("{:?}", client.explain(name).await.unwrap());
        assert!(
            ["is on a", "shop.db.1 degraded on a", "jaco logs shop/db"]
                .iter()
                .all(|part| text.contains(part)),
            "{text}"
        );
        assert_eq!(code(other.explain(name).await), ErrorCode::DeploymentNotFound);
    }
    assert_eq!(other.problems().await.unwrap(), []);
    apply(&client, "shop", "{db: {image: app}}").await;
    wait_for_active(&client, "shop").await;
    let problems = client.problems().await.unwrap();
    assert!(problems.iter().all(|problem| problem.recovered_at.is_some()), "{problems:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn failed_rollouts_runs_pulls_and_certificates_are_problems() {
    let hosts = cluster(&["a"]).await;
    let client = hosts[0].client();
    let failing = "{web: {image: app, command: [sh, -c, exit 1]}}";
    hosts[0].runtime.no_such_image("absent");
    apply(&client, "shop", "{web: {image: app}}").await;
    wait_for_active(&client, "shop").await;
    apply(&client, "shop", failing).await;
    apply(
        &client,
        "cron\nservices: [{name: web, schedule: '* * * * * *'}]",
        &failing.replace("app,", "app, restart: 'no',"),
    )
    .await;
    apply(
        &client,
        "blog\nroutes: [{domain: blog.example, service: web, port: 80, tls: blog.example}]",
        "{web: {image: absent}}",
    )
    .await;
    let expected = [
        ProblemKind::RolloutFailed,
        ProblemKind::RunFailed,
        ProblemKind::ServiceBlocked,
        ProblemKind::Certificate,
    ];
    wait_for_problems(&client, |all| {
        all.len() == 4
            && expected.iter().all(|kind| all.iter().any(|problem| problem.kind == *kind))
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn usage_and_the_logs_of_removed_containers_survive_a_restart() {
    let mut hosts = cluster(&["a", "b"]).await;
    let client = hosts[0].client();
    for (service, text) in [("old", "one"), ("web", "two"), ("web", "three")] {
        apply(&client, "shop", &format!("{{{service}: {{image: app, mem_limit: 64m, deploy: {{mode: global}}, command: [sh, -c, 'echo {text}; sleep 9999']}}}}")).await;
        wait_for_active(&client, "shop").await;
        eventually(&client, "the removal", |_| async {
            hosts.iter().all(|host| host.runtime.containers().len() == 1).then_some(())
        })
        .await;
    }
    for host in &hosts {
        host.runtime.uses(
            &host.runtime.containers()[0].id,
            jaco_runtime::testing::Usage { memory_bytes: 500, ..Default::default() },
        );
    }
    let query = &UsageQuery::new(Duration::from_hours(1), 240);
    let find_sum = |client: Client| async move {
        let mut history = client.usage_history(query).await.ok()?;
        let series = history.services.remove("shop/web")?;
        let at = series
            .points
            .iter()
            .position(|point| point.is_some_and(|point| point.memory == 1000.0))?;
        Some((history.start.0 + at as u64 * history.step.0, series.memory_limit_bytes))
    };
    let (at, _) = eventually(&client, "a sample", find_sum).await;
    let TestNode { node, runtime, dir } = hosts.pop().unwrap();
    node.shutdown().await.unwrap();
    assert_eq!(client.usage_history(query).await.unwrap().missing_nodes, ["b"]);
    let _back = start_node(dir.path().join("data"), "b", &runtime).await;
    assert_eq!(eventually(&client, "the saved sample", find_sum).await, (at, Some(64 << 20)));
    assert!(
        connect_blogger(&hosts[0], Role::Viewer)
            .await
            .usage_history(query)
            .await
            .unwrap()
            .services
            .is_empty()
    );
    assert_eq!(
        code(client.usage_history(&UsageQuery::new(Duration::MAX, 0)).await),
        ErrorCode::ValidationFailed
    );

    let read = async |service: &str, since| {
        let query = LogQuery { service: service.parse().ok(), since, ..LogQuery::default() };
        let batches: Vec<_> =
            client.deployment_named("shop").logs(query).await.unwrap().try_collect().await.unwrap();
        Vec::from_iter(batches.into_iter().flat_map(|batch| batch.lines).map(|line| line.text))
            .join(" ")
    };
    let ever = Some(Timestamp(1));
    assert_eq!(
        [read("", ever).await, read("old", ever).await, read("", None).await],
        ["one one two two three three", "one one", "three three"]
    );
    client.deployment_named("shop").delete().await.unwrap().wait().await.unwrap();
    apply(&client, "shop", "{web: {image: app}}").await;
    assert_eq!(read("", ever).await, "", "a new owner reads the old logs");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_filling_disk_is_a_problem() {
    let TestNode { node, runtime, dir } = cluster(&["a"]).await.remove(0);
    node.shutdown().await.unwrap();
    for number in 0..9 {
        runtime.set_disk(10).build_image(&format!("foreign:{number}"), &[&[number]]);
    }
    // A node checks its disks soon after its start.
    let node = start_node(dir.path().join("data"), "a", &runtime).await;
    let problems = wait_for_problems(&node.client(), |all| {
        all.iter().any(|problem| problem.cause.ends_with("has reached 90%"))
    })
    .await;
    assert_eq!((problems.len(), problems[0].kind), (1, ProblemKind::DiskFilling));
}
