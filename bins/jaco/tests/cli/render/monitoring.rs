//! Tests `problems`, `explain`, `top --since` and `notify`.

use jaco_client::testing::pb;
use jaco_model::model::{OperatorAction, Remedy};

use super::{jaco, shop};

#[tokio::test]
async fn problems_explanations_history_and_targets_are_plain_text() {
    let fake = shop();
    assert_eq!(jaco(&fake, &["problems"]).await, "No problems.\n");
    fake.edit_monitoring(|t| {
        t.problems.push(pb::ClusterProblem {
            id: "service/shop/web".into(),
            kind: "of a newer version".into(),
            title: "shop/web keeps crashing".into(),
            cause: "exited with code 1\nRun: something else".into(),
            since: u64::MAX,
            last_output: vec!["starting".into(), "\u{1b}[2Jdenied".into()],
            remedies: vec![pb::Remedy {
                command: "jaco logs shop/web".into(),
                ..Default::default()
            }],
            ..Default::default()
        });
        t.explanations.push(pb::Explanation {
            subject: "service shop/web".into(),
            state: "active".into(),
            placement: vec!["web is on node-a".into()],
            ..Default::default()
        });
        let values = [
            [f32::NAN; 7],
            [0.1, 2e7, 512.0, 512.0, 10.0, 0.0, 0.2],
            [0.3, 3e7, 0.0, 0.0, 30.0, 1.0, 0.6],
        ]
        .concat();
        t.history.services.insert(
            "shop/web".into(),
            pb::UsageSeries {
                values,
                cpu_limit_millis: Some(500),
                memory_limit_bytes: Some(64 << 20),
            },
        );
    });
    let mut shown = String::new();
    for line in [
        "problems",
        "explain shop/web",
        "top shop --since 7d",
        "notify add phone --ntfy https://ntfy.example/a",
        "notify list",
        "notify rm phone",
    ] {
        shown +=
            &format!("$ jaco {line}\n{}\n", jaco(&fake, &Vec::from_iter(line.split(' '))).await);
    }
    insta::assert_snapshot!("commands", shown);
}

#[tokio::test]
async fn remedies_silences_and_ended_problems_are_shown() {
    let fake = shop();
    let now = super::NOW.0;
    let promote = OperatorAction::Promote { volume: "shop/data".into() };
    let remedies =
        [OperatorAction::ListCopies.into(), Remedy::new(promote, "loses up to 1m of writes")];
    fake.edit_monitoring(|t| {
        t.problems.push(pb::ClusterProblem {
            id: "node/node-b".into(),
            title: "node-b is \u{202e}down".into(),
            cause: "it does not respond".into(),
            since: now - 90_000,
            deployments: vec!["shop".into()],
            remedies: remedies.map(Into::into).into(),
            ..Default::default()
        });
        t.ended.push(pb::ClusterProblem {
            title: "shop/web keeps crashing".into(),
            cause: "exited with code 1".into(),
            since: now - 7_200_000,
            recovered_at: Some(now - 7_000_000),
            ended_at: Some(now - 6_900_000),
            ..Default::default()
        });
    });

    let mut shown = String::new();
    for line in [
        "problems silence node/node-b --for 2h",
        "problems --since 1d",
        "problems unsilence node/node-b",
        "notify add team --telegram 1:abc --chat -100 --deployments shop*,blog --severity CRITICAL",
        "notify list",
    ] {
        let arguments = Vec::from_iter(line.split(' '));
        shown += &format!("$ jaco {line}\n{}\n", jaco(&fake, &arguments).await);
    }
    insta::assert_snapshot!("remedies", shown);

    let status = jaco(&fake, &["status", "shop"]).await;
    assert!(status.contains("warning: node-b is  down"), "{status}");
}

#[tokio::test]
async fn a_filter_that_selects_nothing_gets_a_warning() {
    let add = async |filter: &str| {
        let line = format!("notify add ops --slack https://slack.example {filter}");
        jaco(&shop(), &Vec::from_iter(line.split(' '))).await
    };

    assert!(!add("--deployments shop,pr-* --previews").await.contains("warning"));
    assert!(add("--deployments shop,shpo").await.contains("there is no deployment shpo yet"));
    assert!(add("--severity critical --previews").await.contains("never critical"));
}

#[tokio::test]
async fn the_table_of_routes_warns_of_maintenance() {
    let fake = shop();
    assert!(!jaco(&fake, &["get", "routes"]).await.contains("maintenance"));

    fake.edit_monitoring(|t| t.in_maintenance = vec!["shop".into()]);
    let shown = jaco(&fake, &["get", "routes"]).await;
    assert!(shown.contains("the routes of shop show the maintenance page"), "{shown}");
}
