//! A team that reuses the name of a deleted deployment gets none of its data.

use super::*;
use jaco_client::UndeleteOptions;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_limited_token_reaches_neither_the_backups_nor_the_trash_of_a_namesake() {
    let site = Site::start(&["a"]).await;
    let shop = site.deploy_shop(&database("")).await;
    let backup = site.back_up("shop/data").await.unwrap();
    site.delete("shop", true).await;
    let trash = site.local().trash().await.unwrap().remove(0);

    let successor = site.connect("successor", &["shop"]).await;
    let data = successor.volume("shop/data");
    let assert_fenced = async || {
        assert_eq!(site.list_backups_through(&successor).await, []);
        assert_eq!(successor.trash().await.unwrap(), []);

        let by_id = RestoreOptions::new().with_backup(backup.backup_id());
        let by_copy = RestoreOptions::new().with_copy(trash.id.clone());
        for options in [RestoreOptions::new(), by_id, by_copy] {
            assert!(data.start_restore(&options).await.is_err(), "{options:?}");
        }
        let undelete = UndeleteOptions::new().with_allowed([Hazard::VolumeReplaced]);
        assert!(data.start_undelete(&undelete).await.is_err());
        let export = data.start_export(&ExportOptions::new().with_copy(trash.id.clone())).await;
        assert!(export.unwrap().download().await.is_err());
    };
    assert_fenced().await;
    let applied = shop.deploy(&successor).await;
    assert!(!format!("{applied:?}").contains("jaco volume restore"), "{applied:?}");
    assert_fenced().await;

    // Its own backups are not fenced, and an unlimited token has all.
    site.finish(data.start_backup(&VolumeBackupOptions::new()).await).await.unwrap();
    assert_eq!(site.list_backups_through(&successor).await.len(), 1);
    assert_eq!(site.list_backups_through(&site.laptop).await.len(), 2);
}
