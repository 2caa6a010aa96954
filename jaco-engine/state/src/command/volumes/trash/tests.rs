use super::*;
use crate::{
    command::DeleteDeployment,
    testing::{
        rows::{SOON, SOURCE, VolumeRows, volume},
        world::name,
    },
};

/// Purges, and lists the keys of the volumes that now skip the trash.
fn purge(
    rows: &mut VolumeRows,
    owner: &str,
    volume: Option<&str>,
    node: Option<&str>,
) -> Vec<String> {
    let purge =
        PurgeVolumes { deployment: name(owner), volume: volume.map(name), node: node.map(name) };
    rows.change(|tx| purge.apply(tx)).unwrap();

    let purged = rows.state.volume_records().filter(|record| record.disposal.is_purged);
    purged.map(|record| record.key.clone()).collect()
}

#[test]
fn the_standing_copy_stands_in_for_data_that_has_not_reached_the_trash() {
    for (is_moved, has_data, is_spare, standing) in [
        (true, true, false, "standing"),
        (true, false, false, "trash for 7 days"),
        (false, true, false, "trash for 7 days"),
        (true, false, true, "standing"),
    ] {
        let mut rows = VolumeRows::new();
        rows.put_copy("standing", CopyRole::Standing, &["data"], None);
        rows.put_deleted("data", |record| {
            record.confirmed = has_data;
            record.spare = is_spare;
            record.disposal.trash = Some("bin".into());
        });

        let moved = if is_moved { vec![volume("data").name] } else { Vec::new() };
        rows.change(|tx| RecordTrash { node: SOURCE, id: "bin".into(), moved }.apply(tx)).unwrap();
        assert_eq!(rows.describe_copy("standing"), standing);
        let is_marked_as_spare = rows.state.copy(&"bin".into()).map(|trash| trash.reason.is_some());
        assert_eq!(is_marked_as_spare, is_moved.then_some(is_spare));
    }
}

#[test]
fn a_purge_empties_only_the_trash_that_it_names_in_full() {
    for (owner, volume, node, deleted) in [
        ("shop", None, None, &["both", "data", "wal"][..]),
        ("shop", Some("shop/data"), None, &["data"]),
        ("shop", Some("jaco_shop_wal"), Some("b"), &["wal"]),
        ("shop", None, Some("c"), &[]),
        ("blog", None, None, &[]),
    ] {
        let mut rows = VolumeRows::new();
        rows.put_copy("both", CopyRole::Trash, &["data", "wal"], Some(SOON));
        rows.put_copy("data", CopyRole::Trash, &["data"], Some(SOON));
        rows.put_copy("wal", CopyRole::Trash, &["wal"], Some(SOON));
        rows.put_copy("previous", CopyRole::Previous, &["data"], Some(SOON));

        purge(&mut rows, owner, volume, node);
        let tombstones = rows.state.tombstones.iter().map(|(_, row)| row.directory.as_str());
        assert_eq!(Vec::from_iter(tombstones), deleted, "{owner} {volume:?} {node:?}");
    }
}

#[test]
fn only_a_deleted_volume_skips_the_trash_and_only_with_all_that_share_it() {
    let mut rows = VolumeRows::new();
    rows.put_volume("live", |_| {});
    for key in ["data", "wal"] {
        rows.put_deleted(key, |record| record.disposal.trash = Some("bin".into()));
    }

    assert_eq!(purge(&mut rows, "shop", Some("shop/data"), None), [""; 0]);
    assert_eq!(purge(&mut rows, "shop", None, None), ["data", "wal"]);
    assert_eq!(rows.describe_copy("bin"), "deleted");
}

#[test]
fn the_purge_of_a_stopping_deployment_leaves_adopted_and_external_volumes() {
    let mut rows = VolumeRows::with_failover();
    rows.put_volume("adopted", |record| record.adopted = true);
    rows.put_volume("external", |record| Arc::make_mut(&mut record.volume).external = true);
    let deletion = DeleteDeployment { deployment: name("shop"), volumes: true };
    rows.change(|tx| deletion.apply(tx)).unwrap();

    assert_eq!(purge(&mut rows, "shop", None, None), ["data"]);
}
