//! Tests the commands that show or change volumes, or take a node or a deployment away from them.

use jaco_cli::output::Width;
use jaco_client::testing::{FakeCluster, pb};
use jaco_model::error::{ApiError, ErrorCode};

use super::{jaco, jaco_with, members::node_b, shop, stdout};

/// Returns a volume of the deployment `shop` on `node-b`. Users are written `deployment/service[:ro]`.
fn volume(key: &str, users: &[&str]) -> pb::VolumeSummary {
    let user = |text: &&str| {
        let (deployment, service) = text.trim_end_matches(":ro").split_once('/').unwrap();
        let writes = !text.ends_with(":ro");
        pb::VolumeUser { deployment: deployment.into(), service: service.into(), writes }
    };
    let users: Vec<_> = users.iter().map(user).collect();
    let own = users.iter().filter(|user| user.deployment == "shop");
    pb::VolumeSummary {
        id: format!("shop/{key}"),
        name: format!("jaco_shop_{key}"),
        node: "node-b".into(),
        deployment: "shop".into(),
        services: own.map(|user| user.service.clone()).collect(),
        kind: "named".into(),
        origin: "created".into(),
        state: if users.is_empty() { "unused" } else { "in_use" }.into(),
        users,
        ..Default::default()
    }
}

fn shop_with_volumes() -> FakeCluster {
    use pb::VolumeSummary as Volume;
    let fake = shop();
    let data = volume("data", &["shop/db", "shop/backup:ro", "blog/export:ro"]);
    let volumes = vec![
        Volume { size_bytes: Some(3 << 29), ..data },
        Volume { node: "node-a".into(), state: "spare".into(), ..volume("data", &[]) },
        Volume {
            name: "shop_files".into(),
            origin: "adopted".into(),
            ..volume("files", &["shop/web"])
        },
        Volume { state: "missing".into(), ..volume("cache", &["shop/web"]) },
        Volume { kind: "network".into(), ..volume("media", &["shop/web"]) },
        Volume {
            name: "node-b:/srv/shop/logs".into(),
            kind: "host_path".into(),
            origin: "external".into(),
            external: true,
            ..volume("./logs", &["shop/web"])
        },
        volume("old", &[]),
    ];
    fake.edit(|t| (t.nodes, t.volumes) = (vec![node_b()], volumes));
    fake
}

async fn list_on_terminal(fake: &FakeCluster, columns: u16) -> String {
    jaco_with(fake, &["volume", "list"], |out| out.terminal = Some(Width::Columns(columns))).await
}

#[tokio::test]
async fn a_pipe_gets_the_released_columns_and_a_terminal_the_names_that_people_know() {
    let fake = shop_with_volumes();
    let piped = jaco(&fake, &["volume", "list"]).await;
    insta::assert_snapshot!("piped", piped);
    assert_eq!(jaco(&fake, &["get", "volumes"]).await, piped);
    insta::assert_snapshot!("terminal", stdout(&list_on_terminal(&fake, 120).await));
    let json = jaco(&fake, &["volume", "list", "-o", "json"]).await;
    let json: serde_json::Value = serde_json::from_str(stdout(&json)).unwrap();
    for key in
        ["name", "node", "deployment", "services", "kept", "external", "removing", "id", "users"]
    {
        assert!(json[0].get(key).is_some(), "{key}: {json}");
    }
    assert_eq!(json[0]["size_bytes"], 3 << 29);
}

#[tokio::test]
async fn the_table_fits_a_terminal_without_breaking_words() {
    let fake = shop_with_volumes();
    let long = "db.1:/var/lib/postgresql/18/docker/data";
    fake.edit(|t| t.volumes.push(volume(long, &["shop/db"])));
    for (columns, has_users) in [(200, true), (90, true), (72, false)] {
        let text = list_on_terminal(&fake, columns).await;
        let table = stdout(&text);
        let limit = usize::from(columns.min(100));
        assert!(table.lines().all(|line| line.chars().count() <= limit), "{table}");
        assert!(table.contains(long), "{table}");
        assert_eq!(table.contains("blog/export:ro"), has_users, "{table}");
    }
}

#[tokio::test]
async fn inspect_shows_every_copy_by_either_name() {
    let fake = shop_with_volumes();
    let command = ["volume", "inspect", "shop/data", "shop_files", "shop/./logs", "jaco_shop_data"];
    insta::assert_snapshot!("inspect", jaco(&fake, &command).await);
    let unknown = jaco(&fake, &["volume", "inspect", "shop/data", "shop/nope"]).await;
    assert!(unknown.starts_with("[exit 1]\n[stderr]\nError: volume_not_found"), "{unknown}");
}

#[tokio::test]
async fn names_from_the_cluster_cannot_control_the_terminal() {
    let fake = shop_with_volumes();
    fake.edit(|t| {
        t.volumes =
            vec![pb::VolumeSummary { origin: "adopted".into(), ..volume("./\u{1b}[2J", &[]) }];
    });
    for command in [
        &["volume", "list"][..],
        &["volume", "inspect", "shop/./\u{1b}[2J"],
        &["node", "drain", "node-b", "--force"],
        &["delete", "shop", "--volumes"],
    ] {
        let text = jaco(&fake, command).await;
        assert!(text.contains("shop/./ [2J") && !text.contains('\u{1b}'), "{text}");
    }
}

#[tokio::test]
async fn volumes_are_adopted_forgotten_and_removed() {
    let fake = shop_with_volumes();
    let mut all = String::new();
    for command in [
        "volume adopt shop/data shop_files --node node-a",
        "volume remove shop/data --node node-b",
        "volume remove shop/old -o json",
        "volume forget shop/cache",
        "volume forget shop/files --node node-b -o json",
        "volume forget shop/cache",
        "volume list",
    ] {
        let text = jaco(&fake, &command.split(' ').collect::<Vec<_>>()).await;
        all.push_str(&format!("$ jaco {command}\n{text}\n"));
    }
    insta::assert_snapshot!("changes", all);
}

#[tokio::test]
async fn removing_or_force_draining_a_node_lists_its_volumes_first() {
    let fake = shop_with_volumes();
    assert!(!jaco(&fake, &["node", "drain", "node-b"]).await.contains("shop/data"));
    insta::assert_snapshot!("drain", jaco(&fake, &["node", "drain", "node-b", "--force"]).await);
    insta::assert_snapshot!("remove", jaco(&fake, &["node", "remove", "node-b", "--force"]).await);
    let calls = fake.calls();
    assert_eq!(calls[calls.len() - 3..], ["volumes", "volumes measured", "remove node-b true"]);
}

#[tokio::test]
async fn a_node_is_removed_even_if_its_volumes_cannot_be_listed() {
    for code in [ErrorCode::VersionMismatch, ErrorCode::NodeUnreachable] {
        let fake = shop_with_volumes();
        fake.refuse(ApiError::new(code, "no list"));
        let text = jaco(&fake, &["node", "remove", "node-b", "--force"]).await;
        assert_eq!(stdout(&text), "node-b is being removed\n");
        assert!(text.contains("cannot list the volumes of node-b"), "{text}");
    }
}

#[tokio::test]
async fn a_refused_volume_does_not_hold_up_the_others_of_an_undelete() {
    let put_in_trash = |key: &str, was_in_use| {
        let pb::VolumeSummary { id, name, deployment, node, .. } = volume(key, &[]);
        pb::VolumeCopy {
            id: key.into(),
            role: "trash".into(),
            consistency: "stop".into(),
            node,
            volumes: vec![pb::VolumeRef { id, name, deployment }],
            was_in_use,
            ..Default::default()
        }
    };
    // The fake refuses every volume that it does not list.
    let fake = shop_with_volumes();
    fake.edit_transfers(|t| {
        t.trash = vec![put_in_trash("old", true), put_in_trash("spare", false)]
    });

    let text = jaco(&fake, &["volume", "undelete", "shop"]).await;

    assert!(text.contains("[exit 1]") && text.contains("shop/spare"), "{text}");
    assert!(text.contains("Undeleted shop/old on node-b"), "{text}");
}

#[tokio::test]
async fn delete_says_which_volumes_it_leaves() {
    let fake = shop_with_volumes();
    insta::assert_snapshot!("delete", jaco(&fake, &["delete", "shop", "--volumes"]).await);
    assert!(!jaco(&fake, &["delete", "blog", "--volumes"]).await.contains("are kept"));
}

#[tokio::test]
async fn without_a_trash_only_a_purge_deletes_data() {
    for code in [ErrorCode::VersionMismatch, ErrorCode::Internal] {
        for command in ["delete shop --volumes", "volume remove shop/data"] {
            let fake = shop_with_volumes();
            fake.edit_transfers(|tables| tables.trash_refusal = Some(ApiError::new(code, "no")));
            let has_deleted = || {
                let is_deletion =
                    |call: &String| call.contains("delete") || call.contains("remove");
                fake.calls().iter().any(is_deletion)
            };
            let mut words = Vec::from_iter(command.split(' '));

            let refusal = jaco(&fake, &words).await;
            assert!(!has_deleted(), "{command}: {refusal}");
            assert_eq!(
                refusal.contains("--purge"),
                code == ErrorCode::VersionMismatch,
                "{refusal}"
            );

            words.push("--purge");
            let purged = jaco(&fake, &words).await;
            assert!(has_deleted(), "{command}: {purged}");
        }
    }
}

#[tokio::test]
async fn delete_promises_no_trash_for_a_network_volume() {
    let fake = shop();
    let share = pb::VolumeSummary { kind: "network".into(), ..volume("data", &["shop/db"]) };
    fake.edit(|t| t.volumes = vec![share]);

    let text = jaco(&fake, &["delete", "shop", "--volumes"]).await;

    assert!(text.contains("their servers keep the data: jaco_shop_data"), "{text}");
    assert!(!text.contains("trash"), "{text}");
}

#[tokio::test]
async fn delete_tells_a_directory_from_the_volume_that_has_replaced_it() {
    let fake = shop();
    let current = volume("./data", &["shop/db"]);
    let directory = pb::VolumeSummary {
        name: "node-a:/srv/shop/data".into(),
        node: "node-a".into(),
        origin: "external".into(),
        external: true,
        state: "spare".into(),
        ..current.clone()
    };
    fake.edit(|t| t.volumes = vec![current, directory]);

    let text = jaco(&fake, &["delete", "shop", "--volumes"]).await;

    assert!(text.contains("never deletes them: /srv/shop/data on node-a (a spare)\n"), "{text}");
}

#[tokio::test]
async fn delete_does_not_suggest_a_flag_that_leaves_adopted_volumes() {
    let fake = shop_with_volumes();
    fake.edit(|t| t.volumes[0].origin = "adopted".into());
    let text = jaco(&fake, &["delete", "shop"]).await;
    assert!(text.contains("shop/data") && text.contains("`jaco volume remove"), "{text}");
    assert!(!text.contains("--volumes"), "{text}");
}

#[tokio::test]
async fn transfers_say_what_they_do() {
    let fake = shop_with_volumes();
    let mut text = String::new();
    let data = pb::VolumeRef {
        id: "shop/data".into(),
        name: "jaco_shop_data".into(),
        deployment: "shop".into(),
    };
    let copy = pb::VolumeCopy {
        id: "5f2c01d9a7e3".into(),
        role: "standing".into(),
        node: "node-a".into(),
        volumes: vec![data],
        consistency: "pause".into(),
        error: Some("the disk is \x1b[2Jfull".into()),
        ..Default::default()
    };
    fake.edit(|t| t.volumes.truncate(1));
    fake.edit(|t| t.volumes[0].copies.push(copy.clone()));
    fake.edit_transfers(|t| t.copies.push(copy));
    for command in [
        "volume move shop/data --to node-a --dry-run",
        "node drain node-b --move-data",
        "volume move shop/data --to node-a --wait",
        "volume clone shop/data staging/data",
        "volume transfers",
        "volume copies",
        "volume list",
        "status",
    ] {
        text += &jaco(&fake, &Vec::from_iter(command.split(' '))).await;
    }
    insta::assert_snapshot!("transfers", text);
}

#[tokio::test]
async fn an_export_replaces_its_file_only_when_it_is_complete() {
    let fake = shop_with_volumes();
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("data.tar").display().to_string();
    std::fs::write(&file, "rows").unwrap();
    jaco(&fake, &["volume", "import", "shop/data", "--input", &file]).await;
    std::fs::write(&file, "old").unwrap();
    for (volume, expected) in [("shop/none", "old"), ("shop/data", "rows")] {
        jaco(&fake, &["volume", "export", volume, "--output", &file]).await;
        assert_eq!(std::fs::read_to_string(&file).unwrap(), expected);
        assert_eq!(std::fs::read_dir(directory.path()).unwrap().count(), 1);
    }
}

#[tokio::test]
async fn the_overview_of_protection_names_missing_volumes() {
    let fake = shop_with_volumes();
    let nothing = Some(pb::ExpectedLoss { extent: "nothing".into(), point: None });
    let cluster = pb::ClusterExposure {
        if_node_lost: nothing.clone(),
        if_all_lost: nothing,
        next_step: None,
    };
    let exposure = pb::Exposure { cluster: Some(cluster), ..Default::default() };
    fake.edit_transfers(|tables| tables.exposure = Some(exposure));

    let printed = jaco(&fake, &["protect"]).await;

    assert!(printed.contains("warning: shop/cache is missing"), "{printed}");
}

/// Returns a cluster with backups of `shop/data`, and of `wiki/data`, which it does not know.
fn shop_with_backups() -> FakeCluster {
    let back_up = |deployment: &str| {
        let volume = Some(pb::VolumeRef {
            id: format!("{deployment}/data"),
            name: format!("jaco_{deployment}_data"),
            deployment: deployment.into(),
        });
        let volumes = vec![pb::BackedUpVolume { volume, ..Default::default() }];
        pb::VolumeBackup { consistency: "pause".into(), volumes, ..Default::default() }
    };

    let fake = shop_with_volumes();
    fake.edit_transfers(|tables| tables.backups = vec![back_up("wiki"), back_up("shop")]);
    fake
}

#[tokio::test]
async fn the_backups_of_a_deployment_are_listed_by_its_name() {
    let listed = jaco(&shop_with_backups(), &["volume", "backups", "shop"]).await;

    assert!(listed.contains("shop/data") && !listed.contains("wiki/data"), "{listed}");
}

#[tokio::test]
async fn a_recovery_names_the_backups_of_volumes_that_the_cluster_does_not_know() {
    let printed = jaco(&shop_with_backups(), &["volume", "restore", "--lost"]).await;

    assert!(printed.contains("own backup: wiki/data. "), "{printed}");
    assert!(printed.contains("`jaco volume restore wiki/data --wait`"), "{printed}");
}

#[tokio::test]
async fn backups_are_taken_listed_and_restored_and_gaps_are_named() {
    let fake = shop_with_volumes();
    let refer = |key: &str| {
        Some(pb::VolumeRef {
            id: format!("shop/{key}"),
            name: format!("jaco_shop_{key}"),
            deployment: "shop".into(),
        })
    };
    fake.edit_transfers(|t| {
        t.backups = vec![pb::VolumeBackup {
            id: "5d41402abc4b2a76".into(),
            taken_at: 1_779_678_002_000,
            consistency: "pause".into(),
            volumes: vec![pb::BackedUpVolume {
                volume: refer("data"),
                path: "data".into(),
                bytes: 3 << 29,
            }],
            added_bytes: 12 << 20,
            repository: "/backups/shop".into(),
            node: Some("node-a".into()),
            ..Default::default()
        }];
        t.gaps = vec![
            pb::ProtectionGap {
                volume: refer("data"),
                problem: Some("its last backup has failed: \u{1b}[2Jdenied".into()),
            },
            pb::ProtectionGap { volume: refer("files"), problem: None },
        ];
    });
    let mut transcript = Vec::new();
    for line in [
        "volume backup shop/data --wait",
        "volume backups",
        "volume restore shop/data --at 2d --to node-b --dry-run",
        "volume restore shop/data --at never",
        "backup --test-target",
    ] {
        transcript.push(format!(
            "$ jaco {line}\n{}",
            jaco(&fake, &Vec::from_iter(line.split(' '))).await
        ));
    }
    insta::assert_snapshot!("backups", transcript.join("\n"));
    for command in [&["status"][..], &["doctor"], &["volume", "list"]] {
        let text = jaco(&fake, command).await;
        assert!(
            text.contains("No backup or copy: shop/files")
                && text.contains("denied")
                && !text.contains('\u{1b}'),
            "{text}"
        );
    }
}

#[tokio::test]
async fn from_and_to_select_the_node_of_a_volume() {
    // The volume is on both nodes, and the fake prefers node-a, so the output shows the selection.
    for (command, flag, expected) in [
        ("move shop/data --dry-run", "--from", "from node-b"),
        ("clone shop/data shop/files --dry-run", "--from", "from node-b"),
        ("export shop/data", "--from", ""),
        ("import shop/data --dry-run", "--to", "on node-b"),
        ("restore shop/data --dry-run", "--to", "on node-b"),
    ] {
        let line = format!("volume {command} {flag} node-b");
        let text = jaco(&shop_with_volumes(), &Vec::from_iter(line.split(' '))).await;

        assert!(text.contains(expected) && !text.contains("[stderr]"), "{text}");
    }
}

#[tokio::test]
async fn a_dry_run_of_an_import_changes_nothing() {
    let fake = shop_with_volumes();
    fake.edit(|t| t.volumes.truncate(1));
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("data.tar").display().to_string();
    let command = ["volume", "import", "shop/data", "--input", &file, "--dry-run"];
    assert!(jaco(&fake, &command).await.contains("cannot read"));

    std::fs::write(&file, "rows").unwrap();
    assert_eq!(jaco(&fake, &command).await, "Would import into shop/data on node-b\n");
    assert!(fake.edit_transfers(|t| t.transfers.is_empty() && t.archives.is_empty()));
}

#[tokio::test]
async fn a_dry_run_says_that_it_would_create_its_destination() {
    for (line, is_created) in [
        ("volume clone shop/data shpo/data --dry-run --from node-b", true),
        ("volume clone shop/data shop/files --dry-run --from node-b", false),
    ] {
        let text = jaco(&shop_with_volumes(), &Vec::from_iter(line.split(' '))).await;
        assert!(text.contains("Would "), "{text}");
        assert_eq!(text.contains("there is no volume shpo/data"), is_created, "{text}");
    }
}
