//! Tests `jaco cluster upgrade`.

use std::time::Duration;

use clap::Parser as _;
use jaco_cli::cli::Cli;
use jaco_client::testing::{FakeCluster, pb};

use super::{jaco, members::node_b};

const URL: &str = "https://example.com/jaco-0.1.1-linux-x86_64.tar.gz";
const HELD: &str = "0.1.0+runs.0.1.1.ab12cd34ef56";

/// Returns three nodes of version 0.1.0. The first one leads and answers.
fn three() -> FakeCluster {
    let fake = FakeCluster::default();
    fake.edit(|t| {
        t.cluster.node = "node-a".into();
        for name in ["node-a", "node-b", "node-c"] {
            let mut summary = node_b();
            let node = summary.node.as_mut().unwrap();
            node.name = name.into();
            node.facts.as_mut().unwrap().version = "0.1.0".into();
            if name == "node-a" {
                summary.set_role(pb::RaftRole::Leader);
            }
            t.nodes.push(summary);

            let upgrade = pb::NodeUpgrade {
                node: name.into(),
                version: "0.1.0".into(),
                ..Default::default()
            };
            t.upgrades.insert(name.into(), upgrade);
        }
    });
    fake
}

fn next_versions(fake: &FakeCluster, versions: &[&str]) {
    fake.edit(|t| t.next_versions.extend(versions.iter().map(|version| (*version).to_owned())));
}

#[tokio::test(start_paused = true)]
async fn a_finished_upgrade_cannot_be_aborted() {
    let fake = three();
    next_versions(&fake, &[HELD; 3]);
    jaco(&fake, &["cluster", "upgrade", "--url", URL]).await;

    let text = jaco(&fake, &["cluster", "upgrade", "abort"]).await;
    assert!(text.contains("there is nothing to abort"), "{text}");
    let status = jaco(&fake, &["cluster", "upgrade", "status"]).await;
    assert!(!status.contains("aborted"), "{status}");
}

#[tokio::test(start_paused = true)]
async fn a_cluster_is_upgraded_and_returns_to_the_version_before() {
    let fake = three();
    next_versions(&fake, &[HELD; 3]);
    let text = jaco(&fake, &["cluster", "upgrade", "--url", URL, "--hold"]).await;
    let expected = "node-b upgrades itself
node-b runs 0.1.1 (ab12cd34ef56), held at 0.1.0
node-c upgrades itself
node-c runs 0.1.1 (ab12cd34ef56), held at 0.1.0
node-c is the leader now
node-a upgrades itself
node-a runs 0.1.1 (ab12cd34ef56), held at 0.1.0
[stderr]
";
    assert!(text.starts_with(expected), "{text}");

    next_versions(&fake, &["0.1.0"; 3]);
    let text = jaco(&fake, &["cluster", "upgrade", "abort"]).await;
    let expected = "node-b returns to the version before
node-b runs 0.1.0
node-b is the leader now
node-c returns to the version before
node-c runs 0.1.0
node-a returns to the version before
node-a runs 0.1.0
[stderr]
";
    assert!(text.starts_with(expected), "{text}");

    next_versions(&fake, &[HELD; 3]);
    let text = jaco(&fake, &["cluster", "upgrade", "--url", URL]).await;
    assert!(text.ends_with("the upgrade is finished\n"), "{text}");
    let versions =
        fake.read(|t| t.upgrades.values().map(|u| u.version.clone()).collect::<Vec<_>>());
    assert_eq!(versions, ["0.1.1+ab12cd34ef56"; 3]);
    let status = jaco(&fake, &["cluster", "upgrade", "status"]).await;
    assert_eq!(status.matches("0.1.1 (ab12cd34ef56)").count(), 3, "{status}");
}

#[tokio::test(start_paused = true)]
async fn an_upgrade_stops_when_a_node_fails_and_when_it_is_paused() {
    let fake = three();
    next_versions(&fake, &[HELD, "0.1.0"]);
    let text = jaco(&fake, &["cluster", "upgrade", "--url", URL]).await;
    for line in [
        "node-c: the new version was not ready in time",
        "  node-a runs 0.1.0",
        "  node-b runs 0.1.1 (ab12cd34ef56), held at 0.1.0",
        "`jaco cluster upgrade resume`",
    ] {
        assert!(text.contains(line), "{line}: {text}");
    }
    let text = jaco(&fake, &["cluster", "upgrade", "finish"]).await;
    assert!(text.contains("the nodes run different versions"), "{text}");
    jaco(&fake, &["cluster", "upgrade", "pause"]).await;
    let text = jaco(&fake, &["cluster", "upgrade", "--url", URL]).await;
    assert!(text.contains("[exit 1]") && text.contains("an operator has paused it"), "{text}");
    let status = jaco(&fake, &["cluster", "upgrade", "status"]).await;
    assert!(status.contains("REVERTED") && status.contains("is paused"), "{status}");

    next_versions(&fake, &[HELD; 2]);
    let text = jaco(&fake, &["cluster", "upgrade", "resume", "-o", "json"]).await;
    assert!(text.contains(r#"{"event":"upgrading","node":"node-c","#), "{text}");
    assert!(text.ends_with("the upgrade is finished\n"), "{text}");
}

#[tokio::test(start_paused = true)]
async fn the_operator_upgrades_nodes_that_cannot_do_it() {
    let fake = three();
    let operator = async {
        for name in ["node-b", "node-c", "node-a"] {
            let is_next = || {
                let change = format!("change upgrade of {name}: Some(Start");
                fake.calls().iter().any(|call| call.starts_with(&change))
            };
            while !is_next() {
                tokio::time::sleep(Duration::from_secs(1)).await;
            }
            tokio::time::sleep(Duration::from_secs(5)).await;
            fake.edit(|t| {
                let mut nodes = t.nodes.iter_mut().filter_map(|summary| summary.node.as_mut());
                let node = nodes.find(|node| node.name == name).unwrap();
                node.facts.as_mut().unwrap().version = HELD.into();
                let upgrade = pb::NodeUpgrade {
                    node: name.into(),
                    version: HELD.into(),
                    ..Default::default()
                };
                t.upgrades.insert(name.into(), upgrade);
            });
        }
    };
    let upgrade = ["cluster", "upgrade", "--url", URL];
    let (text, ()) = tokio::join!(jaco(&fake, &upgrade), operator);
    let command = format!("jaco self-upgrade --url {URL} --hold");
    assert!(text.ends_with("the upgrade is finished\n"), "{text}");
    assert_eq!(text.matches(&command).count(), 3, "{text}");
}

#[test]
fn a_release_is_named_by_a_url_that_tells_its_version() {
    let parse = |args: &[&str]| {
        let args = [&["jaco", "cluster", "upgrade"], args].concat();
        Cli::try_parse_from(args).map(drop).map_err(|error| error.to_string())
    };
    assert_eq!(parse(&["--url", URL, "--allow-downgrade"]), Ok(()));
    assert_eq!(parse(&["abort"]), Ok(()));
    assert_eq!(parse(&["resume", "--url", URL]), Ok(()));
    assert!(parse(&[]).unwrap_err().contains("--url"));
    assert!(parse(&["--url", "jaco.tar.gz"]).unwrap_err().contains("absolute path"));
    assert!(parse(&["--url", URL, "abort"]).is_err());
}
