//! Tests what `jaco cluster status` shows of scheduled backups.

use jaco_client::testing::{FakeCluster, pb};

use super::{ago, jaco};

/// Returns the lines about backups.
async fn shown(fake: &FakeCluster) -> Vec<String> {
    let text = jaco(fake, &["cluster", "status"]).await;
    text.lines().filter(|line| line.to_lowercase().contains("backup")).map(str::to_owned).collect()
}

#[tokio::test]
async fn the_status_tells_the_last_backup_a_failure_and_the_next_time() {
    let fake = FakeCluster::default();
    fake.edit(|t| t.cluster.initialized = true);
    assert_eq!(shown(&fake).await, [""; 0]);
    fake.edit(|t| t.backup_schedule.next = Some(ago(0).0 + 3_600_000));
    assert_eq!(shown(&fake).await, ["Last backup:    none", "Next backup:    in 1h"]);
    fake.edit(|t| {
        t.backup_schedule.failure = Some("the disk is full".to_owned());
        t.backup_schedule.last = Some(pb::ScheduledBackup {
            on_network: false,
            taken_at: ago(7200).0,
            index: 40,
            bytes: 41_279,
            location: "node-a:/var/backups/jaco/x.tar.gz".to_owned(),
        });
    });
    assert_eq!(
        shown(&fake).await,
        [
            "Last backup:    2h ago, 40.3 KiB, node-a:/var/backups/jaco/x.tar.gz",
            "Backup failed:  the disk is full",
            "Next backup:    in 1h",
        ]
    );
    let json = jaco(&fake, &["cluster", "status", "-o", "json"]).await;
    assert!(json.contains(r#""initialized": true"#), "{json}");
    assert!(json.contains(r#""location": "node-a:/var/backups/jaco/x.tar.gz""#), "{json}");
}
