//! The audit log says who restored or downloaded a volume.

use futures::TryStreamExt as _;
use jaco_client::AuditQuery;
use jaco_model::model::{AuditKind, AuditRecord, AuditType};

use super::{copies::export, moves::NODES, *};

async fn read_log(client: &Client, audit_type: AuditType) -> Vec<AuditRecord> {
    let query = AuditQuery::default().with_types([audit_type]);
    client.audit_log(&query).await.unwrap().try_collect().await.unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_its_own_team_learns_who_restored_or_downloaded_a_volume() {
    let site = Site::start(&NODES[..1]).await;
    Project::new("shop", &database("")).deploy(&site.laptop).await;
    site.create_recovery_key().await;
    site.back_up("shop/data").await.unwrap();
    let owner = site.connect("shopkeeper", &["shop"]).await;
    let stranger = site.connect("blogger", &["blog"]).await;

    let restore = owner.volume("shop/data").start_restore(&RestoreOptions::new()).await;
    site.finish(restore).await.unwrap();
    export(&owner, "shop/data", &ExportOptions::new()).await.unwrap();

    // The markers are those that 0.1.2 stores and that its readers expect.
    for (exact_type, kind, action) in [
        (AuditType::VolumeRestore, AuditKind::SettingsChanged, "restore"),
        (AuditType::VolumeExport, AuditKind::SettingsChanged, "export"),
        (AuditType::VolumeDownload, AuditKind::Exec, "download_volume"),
    ] {
        let records = read_log(&owner, exact_type.clone()).await;
        assert!(records.iter().all(|record| record.exact_type == exact_type), "{records:?}");
        let first = &records[0];
        assert_eq!(first.actor.identity, "shopkeeper");
        assert_eq!(first.payload["volume"], "shop/data");
        assert_eq!(first.payload["action"], action);
        assert!(read_log(&owner, kind.into()).await.contains(first));
    }

    for audit_type in AuditType::ALL {
        for record in read_log(&stranger, audit_type.clone()).await {
            assert!(!record.payload.contains_key("volume"), "{record:?}");
        }
    }
}
