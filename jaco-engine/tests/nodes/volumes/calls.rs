//! Each call about the data of volumes works between two nodes.

use futures::TryStreamExt as _;

use super::{
    copies::{export, import},
    moves::NODES,
    *,
};

/// Runs transfers in such a way that every call crosses from one node to the other. The volume
/// starts on `b`, its backups go to `a`, and the laptop is connected to `a`.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_call_works_between_nodes() {
    let site = Site::start(&NODES[..2]).await;
    let shop = site.deploy_shop(&database("")).await;
    let through_b = site.nodes[1].client();
    assert_eq!(site.local().test_backup_targets().await.unwrap().len(), 2);

    // The file is larger than one chunk of any stream.
    let rows = "row".repeat(200_000);
    site.write("shop/db", "/db", &rows);
    let backup = site.back_up("shop/data").await.unwrap();
    assert_eq!(backup.node, Some(node("a")));
    assert_eq!(site.list_backups_through(&through_b).await, [backup]);

    site.write("shop/db", "/db", "changed");
    site.restore(&Default::default()).await.unwrap();
    assert!(site.read("shop/db", "/db") == rows);

    let tar = export(&site.laptop, "shop/data", &Default::default()).await.unwrap();
    site.write("shop/db", "/db", "changed");
    site.finish(import(&site.laptop, "shop/data", tar).await).await.unwrap();
    assert!(site.read("shop/db", "/db") == rows);

    site.configure(&shop, "backup: {dump: echo rows}").await;
    site.back_up("shop/data").await.unwrap();
    let dump = through_b.volume("shop/data").read_dump(&DumpOptions::new()).await.unwrap();
    assert_eq!(dump.try_collect::<Vec<_>>().await.unwrap().concat(), b"rows\n");

    for to in [0, 1] {
        let moved = site.move_to("shop/data", to).await.unwrap();
        assert!(moved.total_bytes >= rows.len() as u64, "{moved:?}");
        assert_eq!(site.container("shop/db").0, to);
        assert!(site.read("shop/db", "/db") == rows);
    }
}
