//! Tests what `jaco protect` shows and changes.

use jaco_client::testing::{FakeCluster, pb};

use super::{ago, jaco};

fn lose_since(seconds: u64, source: &str, node: Option<&str>) -> Option<pb::ExpectedLoss> {
    let point = pb::RecoveryPoint {
        source: source.to_owned(),
        taken_at: ago(seconds).0,
        node: node.map(str::to_owned),
    };
    Some(pb::ExpectedLoss { extent: "since".to_owned(), point: Some(point) })
}

fn lose(extent: &str) -> Option<pb::ExpectedLoss> {
    Some(pb::ExpectedLoss { extent: extent.to_owned(), point: None })
}

/// Returns a volume that nothing protects.
fn describe_volume(deployment: &str, key: &str) -> pb::VolumeExposure {
    let volume = pb::VolumeRef {
        id: format!("{deployment}/{key}"),
        name: format!("jaco_{deployment}_{key}"),
        deployment: deployment.to_owned(),
    };
    pb::VolumeExposure {
        volume: Some(volume),
        node: Some("one".to_owned()),
        services: vec![format!("{deployment}/db")],
        if_node_lost: lose("everything"),
        if_all_lost: lose("everything"),
        ..pb::VolumeExposure::default()
    }
}

fn start_cluster(volumes: Vec<pb::VolumeExposure>, drills: Vec<pb::Drill>) -> FakeCluster {
    let cluster = Some(pb::ClusterExposure {
        if_node_lost: lose("nothing"),
        if_all_lost: lose_since(7200, "backup", None),
        next_step: None,
    });
    let fake = FakeCluster::default();
    fake.edit_transfers(|tables| tables.exposure = Some(pb::Exposure { volumes, cluster, drills }));
    fake
}

fn end_drill(deployment: &str, error: Option<&str>) -> pb::Drill {
    let result = pb::DrillResult {
        ended_at: ago(60).0,
        error: error.map(str::to_owned),
        backed_up_at: Some(ago(7200).0),
        left_out: Vec::new(),
    };
    pb::Drill {
        deployment: deployment.to_owned(),
        stage: "ended".to_owned(),
        requested_at: ago(100).0,
        result: Some(result),
    }
}

#[tokio::test]
async fn each_application_shows_its_worst_loss() {
    let protect = |deployment, key, seconds| pb::VolumeExposure {
        if_node_lost: lose_since(seconds, "copy", Some("two")),
        if_all_lost: lose_since(7200, "backup", None),
        ..describe_volume(deployment, key)
    };
    let limit = |key, limit: &str| pb::VolumeExposure {
        limit: Some(limit.to_owned()),
        ..describe_volume("shop", key)
    };
    let bare = pb::VolumeExposure {
        next_step: Some("back_up".to_owned()),
        ..describe_volume("blog", "files")
    };
    let volumes = vec![
        protect("blog", "db", 60),
        bare,
        protect("shop", "data", 60),
        protect("shop", "uploads", 300),
        limit("cache", "off"),
    ];
    let fake = start_cluster(volumes, vec![end_drill("shop", None)]);

    insta::assert_snapshot!(jaco(&fake, &["protect"]).await);
}

#[tokio::test]
async fn a_target_is_tested_before_it_is_set_and_a_schedule_stays() {
    let fake = start_cluster(Vec::new(), Vec::new());
    fake.edit(|tables| tables.settings.insert("backup_schedule".to_owned(), "@hourly".to_owned()));

    let printed = jaco(&fake, &["protect", "--to", "/mnt/backups"]).await;
    assert!(printed.contains("keep these outside the cluster"), "{printed}");
    let calls = fake.calls();
    let find = |start: &str| calls.iter().position(|call| call.starts_with(start)).unwrap();
    assert!(find("try target /mnt/backups") < find("set"), "{calls:?}");
    let settings = fake.edit(|tables| tables.settings.clone());
    let keys =
        ["backup_target", "volume_backup_target", "backup_schedule", "volume_backup_schedule"];
    let expected = ["/mnt/backups", "/mnt/backups", "@hourly", "0 3 * * *"];
    assert_eq!(keys.map(|key| settings[key].as_str()), expected);
}

#[tokio::test]
async fn one_failed_drill_fails_the_command() {
    let drills = vec![end_drill("blog", None), end_drill("shop", Some("db is unhealthy"))];
    let fake = start_cluster(Vec::new(), drills);

    insta::assert_snapshot!(jaco(&fake, &["protect", "--drill"]).await);
}

#[tokio::test]
async fn a_failed_drill_and_a_node_that_is_down_are_named() {
    let drills = vec![end_drill("shop", Some("db is unhealthy"))];
    let fake = start_cluster(vec![describe_volume("shop", "data")], drills);
    let mut lost = super::members::node_b();
    let node = lost.node.as_mut().unwrap();
    node.name = "one".to_owned();
    node.condition = pb::NodeCondition::Down.into();
    fake.edit(|tables| tables.nodes = vec![lost]);

    let warning = "warning: shop has failed its last drill: db is unhealthy";
    let printed = jaco(&fake, &["protect"]).await;
    assert!(printed.contains(warning) && !printed.contains("Next:"), "{printed}");
    assert!(printed.contains("one is down, and has shop/data"), "{printed}");
    assert!(jaco(&fake, &["volume", "list"]).await.contains(warning));
}

#[tokio::test]
async fn a_target_that_would_be_lost_with_the_hosts_gets_a_warning() {
    let fake = start_cluster(Vec::new(), Vec::new());
    let warning = "/backups is on the hosts' own disks";
    assert!(!jaco(&fake, &["protect", "--to", "/backups"]).await.contains(warning));

    fake.edit_transfers(|tables| {
        let exposure = tables.exposure.as_mut().unwrap();
        exposure.cluster.as_mut().unwrap().if_all_lost = lose("everything");
    });
    assert!(jaco(&fake, &["protect", "--to", "/backups"]).await.contains(warning));
}
