//! Tests the commands that would corrupt or empty a database.

use jaco_client::{CloneOptions, MoveOptions, UndeleteOptions};
use jaco_model::model::ReplicaState;

use super::*;

impl Shop {
    async fn with_rows_of_last_release() -> Self {
        let shop = Self::start_held().await;
        shop.apply(&database(&["data"]), &json!({})).await;
        shop.write("shop/data", "rows");
        shop
    }

    async fn scale(&self, service: &str, count: u32) -> Result<(), Error> {
        let counts = [(service.parse().unwrap(), count)].into();
        self.client().scale(&name("shop"), &counts).await?;
        self.settle().await;
        Ok(())
    }
}

#[track_caller]
fn assert_shared<T: std::fmt::Debug>(result: Result<T, Error>) {
    let error = result.unwrap_err();
    assert_eq!(error.hazards(), [Hazard::VolumeShared], "{error}");
}

#[tokio::test(start_paused = true)]
async fn no_command_starts_a_second_database_server() {
    let compose = database(&["data"]);
    let shop = Shop::with(&compose, &json!({})).await;
    assert_shared(shop.scale("db", 2).await);

    let mut twice = compose.clone();
    twice["services"]["db"]["deploy"] = json!({"replicas": 2});
    assert_shared(shop.try_apply("shop", &twice, &json!({}), &[]).await);

    let mut twins = compose.clone();
    twins["services"]["new"] =
        json!({"image": "postgres:16", "command": ["-c", "fsync=on"], "volumes": ["data:/data"]});
    assert_shared(shop.try_apply("shop", &twins, &json!({}), &[]).await);

    shop.try_apply("shop", &twins, &json!({}), &[Hazard::VolumeShared]).await.unwrap();
    let revision = shop.apply(&twins, &json!({})).await.revision;
    shop.apply(&compose, &json!({})).await;
    assert_shared(shop.client().rollback(&name("shop"), Some(revision)).await);
}

fn on_file_server(mut compose: Value) -> Value {
    compose["volumes"]["data"] =
        json!({"driver_opts": {"type": "nfs", "o": "addr=nas", "device": ":/shop"}});
    compose
}

#[tokio::test(start_paused = true)]
async fn a_database_on_a_file_server_leaves_a_lost_node_only_as_a_singleton() {
    let mut compose = on_file_server(database(&["data"]));
    let shop = Shop::with(&compose, &json!({})).await;

    compose["services"]["db"]["labels"] = json!({"jaco.io/reschedule-after": "10s"});
    let refused = shop.try_apply("shop", &compose, &json!({}), &[]).await;
    assert_asks(refused, Hazard::VolumeShared, "jaco.io/reschedule-after");

    compose["services"]["db"]["labels"]["jaco.io/singleton"] = json!("true");
    shop.apply(&compose, &json!({})).await;
}

#[tokio::test(start_paused = true)]
async fn a_database_on_a_file_server_has_one_server_while_its_node_is_cut_off() {
    for is_sidecar in [false, true] {
        let mut compose = on_file_server(database(&["data"]));
        if is_sidecar {
            compose["services"]["vpn"] = json!({"image": "app:1"});
            compose["services"]["db"]["network_mode"] = json!("service:vpn");
        }
        let mut shop = Shop::with(&compose, &json!({})).await;

        shop.site.set_isolated(shop.locate("shop/data").0, true);
        sleep(Duration::from_mins(3)).await;

        let hosts = shop.site.cluster.hosts().iter();
        let servers = hosts.flat_map(|host| host.engine().containers()).filter(|container| {
            container.status.is_alive() && container.labels[label::SERVICE] == "db"
        });
        assert_eq!(servers.count(), 1, "as a sidecar: {is_sidecar}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_database_in_an_image_of_its_own_is_recognised_by_its_path() {
    let db = json!({"image": "shop-db:1", "volumes": ["data:/var/lib/mysql"]});
    let shop =
        Shop::with(&json!({"services": {"db": db}, "volumes": {"data": {}}}), &json!({})).await;
    assert_shared(shop.scale("db", 3).await);
}

#[tokio::test(start_paused = true)]
async fn uploads_are_shared_and_tools_run_beside_a_database() {
    let mut compose = database(&["data"]);
    compose["volumes"]["uploads"] = json!({});
    compose["services"]["web"] = json!({"image": "app:1", "volumes": ["uploads:/uploads"]});
    compose["services"]["tool"] =
        json!({"image": "postgres:15", "command": ["pg_receivewal"], "volumes": ["data:/data"]});

    let shop = Shop::with(&compose, &json!({})).await;
    shop.scale("web", 3).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn an_archive_without_entries_changes_nothing() {
    let shop = Shop::with(&database(&["data"]), &json!({})).await;
    shop.write("shop/data", "rows");

    let empty = shop.import("shop/data", archive(&[]), &ImportOptions::new()).await;
    assert!(empty.unwrap_err().to_string().contains("no entries"));

    let options = ImportOptions::new().with_strip_components(1);
    let stripped = shop.import("shop/data", archive(&[("file", "other")]), &options).await;
    assert!(stripped.unwrap_err().to_string().contains("none of its files"));
    assert_eq!(shop.read("shop/data"), "rows");
}

#[tokio::test(start_paused = true)]
async fn a_common_directory_is_noticed_and_can_be_stripped() {
    let shop = Shop::with(&database(&["data"]), &json!({})).await;
    let nested = archive(&[("./backup/data/file", "rows"), ("./backup/data/base/1", "")]);

    let done =
        shop.finish(shop.import("shop/data", nested.clone(), &ImportOptions::new()).await).await;
    assert!(done.reason.unwrap().contains("--strip-components 2"));

    let options = ImportOptions::new().with_strip_components(2);
    assert_eq!(shop.finish(shop.import("shop/data", nested, &options).await).await.reason, None);
    assert_eq!(shop.read("shop/data"), "rows");
}

#[tokio::test(start_paused = true)]
async fn a_sidecar_is_not_parted_from_its_anonymous_volume() {
    let on =
        |node: &str| json!({"placement": {"constraints": [format!("node.hostname == {node}")]}});
    let mut compose = json!({"volumes": {"shared": {}}, "services": {
        "main": {"image": "app:1", "deploy": on("b")},
        "db": {"image": "app:1", "network_mode": "service:main", "volumes": ["/data"]},
        "other": {"image": "app:1", "volumes": ["shared:/shared"], "deploy": on("c")},
    }});
    let shop = Shop::with(&compose, &json!({})).await;

    compose["services"]["main"] = json!({"image": "app:1", "volumes": ["shared:/shared"]});
    let refusal = shop.try_apply("shop", &compose, &json!({}), &[]).await.unwrap_err();
    assert!(refusal.to_string().contains("its data is on several nodes"), "{refusal}");
}

#[tokio::test(start_paused = true)]
async fn a_failed_migration_stays_failed_through_a_backup_and_a_move() {
    let mut compose = database(&["data"]);
    compose["services"]["migrate"] =
        json!({"image": "app:1", "restart": "no", "volumes": ["data:/data"]});
    let shop = Shop::with(&compose, &json!({"data": {"consistency": "stop"}})).await;

    let engine = shop.site.cluster.host(shop.locate("shop/data").0).engine();
    let mut containers = engine.containers().into_iter();
    engine.exit(
        &containers.find(|container| container.labels[label::SERVICE] == "migrate").unwrap().id,
        1,
    );
    let has_failed = |state: &State| {
        state.replicas().any(|replica| replica.observed.state == ReplicaState::Failed)
    };
    shop.wait_until("the failure", has_failed).await;

    let data = shop.volume("shop/data");
    data.start_backup(&VolumeBackupOptions::new()).await.unwrap().wait().await.unwrap();
    data.start_move(&MoveOptions::new()).await.unwrap().wait().await.unwrap();
    sleep(Duration::from_secs(10)).await;
    assert!(has_failed(&shop.site.state()));
}

#[tokio::test(start_paused = true)]
async fn a_database_in_an_image_of_its_own_is_recognised_by_its_files() {
    let mut compose = database(&["data"]);
    compose["services"]["db"]["image"] = json!("app:1");
    let shop = Shop::with(&compose, &json!({})).await;
    shop.scale("db", 2).await.unwrap();
    shop.scale("db", 1).await.unwrap();

    let directory = shop.locate("shop/data").1.join("pgdata");
    fs::create_dir(&directory).unwrap();
    fs::write(directory.join("PG_VERSION"), "15").unwrap();
    assert_shared(shop.scale("db", 2).await);
}

#[tokio::test(start_paused = true)]
async fn no_setting_starts_a_second_database_server() {
    let shop = Shop::with(&database(&["data"]), &json!({})).await;
    let try_apply = async |compose: &Value| {
        shop.try_apply("shop", compose, &json!({}), &[Hazard::VolumeDetached]).await
    };

    let mut overlapping = database(&["data"]);
    overlapping["services"]["db"]["deploy"] = json!({"update_config": {"order": "start-first"}});
    assert_shared(try_apply(&overlapping).await);

    // Without mounts, the data is in the volume that the image declares.
    for keys in [&["data"][..], &[]] {
        let mut borrowing = database(keys);
        borrowing["services"]["twin"] = json!({"image": "postgres:16", "volumes_from": ["db"]});
        assert_shared(try_apply(&borrowing).await);
    }

    let mut saving = database(&["data"]);
    saving["services"]["saver"] = json!({"image": "app:1", "volumes_from": ["db"]});
    try_apply(&saving).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_rollback_names_the_services_that_it_stops() {
    let shop = Shop::with(&database(&["data"]), &json!({})).await;
    for replicas in [0, 1] {
        let counts = [("db".parse().unwrap(), replicas)].into();
        shop.client().scale(&name("shop"), &counts).await.unwrap();
        shop.settle().await;
    }

    let (_, warnings) =
        shop.client().rollback_with_warnings(&name("shop"), None, &[]).await.unwrap();

    let messages = Vec::from_iter(warnings.iter().map(|warning| warning.message.as_str()));
    assert_eq!(messages, ["the rollback stops db, because revision 2 has no replicas of it"]);
}

/// Returns PostgreSQL with its volume at a path, or without one.
fn with_tables_at(target: Option<&str>, directory: Option<&str>) -> Value {
    let mut compose = database(&["data"]);
    compose["services"]["db"]["volumes"] =
        Value::from_iter(target.map(|path| format!("data:{path}")));
    if let Some(directory) = directory {
        compose["services"]["db"]["environment"] = json!({"PGDATA": directory});
    }
    compose
}

#[tokio::test(start_paused = true)]
async fn a_database_does_not_look_elsewhere_for_its_files_unasked() {
    const USUAL: &str = "/var/lib/postgresql/data";
    let shop = Shop::with(&with_tables_at(Some("/data"), Some("/data")), &json!({})).await;
    shop.write("shop/data", "rows");
    shop.apply(&with_tables_at(Some(USUAL), None), &json!({})).await;
    shop.apply(&with_tables_at(Some(USUAL), Some("/var/lib/postgresql/data/")), &json!({})).await;

    for (target, directory) in [
        ("/var/lib/postgresql", None),
        ("/data", None),
        (USUAL, Some("/var/lib/postgresql/data/pgdata")),
        (USUAL, Some("/srv/tables")),
    ] {
        let compose = with_tables_at(Some(target), directory);
        let refused = shop.try_apply("shop", &compose, &json!({}), &[]).await;
        assert_asks(refused, Hazard::VolumeDetached, "at another place in shop/data");
    }
}

#[tokio::test(start_paused = true)]
async fn a_deleted_database_does_not_return_without_its_mount_unasked() {
    let shop = Shop::with(&with_tables_at(Some("/data"), None), &json!({})).await;
    shop.write("shop/data", "rows");
    shop.delete(false).await;

    for (target, cause) in [
        (None, "no longer has shop/data at /data"),
        (Some("/var/lib/postgresql"), "mount it at /data without `PGDATA`"),
    ] {
        let refused = shop.try_apply("shop", &with_tables_at(target, None), &json!({}), &[]).await;
        assert_asks(refused, Hazard::VolumeDetached, cause);
    }
    shop.apply(&with_tables_at(Some("/data"), None), &json!({})).await;
    assert_eq!(shop.read("shop/data"), "rows");
}

#[tokio::test(start_paused = true)]
async fn data_remembers_where_its_database_has_had_its_files() {
    let original = with_tables_at(Some("/data"), Some("/data/tables"));
    let shop = Shop::with(&original, &json!({})).await;
    shop.write("shop/data", "rows");
    shop.delete(false).await;

    for (deployment, service, directory) in
        [("shop", "db", None), ("shop", "db", Some("/data")), ("store", "postgres", Some("/data"))]
    {
        let mut compose = with_tables_at(Some("/data"), directory);
        compose["services"] = json!({service: compose["services"]["db"]});
        compose["volumes"]["data"] = json!({"name": "jaco_shop_data"});
        let refused = shop.try_apply(deployment, &compose, &json!({}), &[]).await;
        assert_asks(refused, Hazard::VolumeDetached, "at /data with `PGDATA=/data/tables`");
    }

    // The same place in the volume may be at another path of the container.
    let moved = with_tables_at(Some("/srv"), Some("/srv/tables"));
    assert!(shop.apply(&moved, &json!({})).await.warnings.is_empty());
    assert_eq!(shop.read("shop/srv"), "rows");
}

#[tokio::test(start_paused = true)]
async fn a_database_does_not_start_empty_beside_data_that_an_earlier_release_has_left() {
    let shop = Shop::with_rows_of_last_release().await;
    shop.delete(false).await;
    shop.finish_upgrade().await;

    let refused = shop.try_apply("shop", &database(&["tables"]), &json!({}), &[]).await;
    assert_asks(refused, Hazard::VolumeDetached, "nothing would use the data in shop/data");
    assert!(shop.apply(&database(&["data", "wal"]), &json!({})).await.warnings.is_empty());
    assert_eq!(shop.read("shop/data"), "rows");
}

#[tokio::test(start_paused = true)]
async fn a_database_that_rests_during_the_upgrade_gets_its_history() {
    for is_stopped in [true, false] {
        let shop = Shop::with_rows_of_last_release().await;
        if is_stopped {
            shop.client().stop(&name("shop")).await.unwrap();
        } else {
            shop.scale("db", 0).await.unwrap();
        }
        shop.settle().await;
        shop.finish_upgrade().await;
        shop.delete(false).await;

        let older = images::with_image(database(&["data"]), "postgres:14");
        let refused = shop.try_apply("shop", &older, &json!({}), &[]).await;
        assert_asks(refused, Hazard::ImageDowngraded, "to which postgres:15 has written");
    }
}

/// Returns a database that has the volume with this key at `/data`.
fn with_volume(key: &str) -> Value {
    let mut compose = database(&[key]);
    compose["services"]["db"]["volumes"] = json!([format!("{key}:/data")]);
    compose
}

#[tokio::test(start_paused = true)]
async fn neither_a_cache_nor_an_import_replaces_the_data_of_a_deleted_deployment_unasked() {
    let shop = Shop::with(&with_volume("data"), &json!({})).await;
    shop.write("shop/data", "rows");
    shop.delete(false).await;
    let tar = archive(&[("file", "imported")]);
    shop.finish(shop.import("shop/imported", tar, &ImportOptions::new()).await).await;

    for (key, is_disposable) in [("new", true), ("imported", false), ("imported", true)] {
        let rules = json!({key: {"disposable": is_disposable}});
        let allowed = [Hazard::ProtectionWeakened];
        let refused = shop.try_apply("shop", &with_volume(key), &rules, &allowed).await;
        assert_asks(refused, Hazard::VolumeDetached, "has had its data in shop/data");
    }
}

#[tokio::test(start_paused = true)]
async fn neither_a_move_nor_the_trash_changes_which_volume_has_the_later_data() {
    for is_trashed in [true, false] {
        let shop = Shop::with(&with_volume("old"), &json!({})).await;
        shop.write("shop/data", "old rows");
        shop.confirm(&with_volume("new"), &json!({}), Hazard::VolumeDetached).await;
        shop.write("shop/data", "new rows");

        shop.delete(is_trashed).await;
        let old = shop.volume("shop/old");
        if is_trashed {
            shop.finish(old.start_undelete(&UndeleteOptions::new()).await).await;
        } else {
            shop.finish(old.start_move(&MoveOptions::new()).await).await;
        }

        let refused = shop.try_apply("shop", &with_volume("old"), &json!({}), &[]).await;
        assert_asks(refused, Hazard::VolumeDetached, "it has since written to shop/new");
        shop.apply(&with_volume("new"), &json!({})).await;
        assert_eq!(shop.read("shop/data"), "new rows");
    }
}

#[tokio::test(start_paused = true)]
async fn a_clone_asks_before_its_database_would_miss_the_files() {
    let shop = Shop::with(&with_tables_at(Some("/data"), Some("/data/tables")), &json!({})).await;
    shop.write("shop/data", "rows");
    let stage = with_tables_at(Some("/data"), Some("/data"));
    shop.try_apply("stage", &stage, &json!({}), &[]).await.unwrap();
    shop.settle().await;

    let data = shop.volume("stage/data");
    let refused = data.start_clone_from("shop/data", &CloneOptions::new()).await;
    assert_asks(refused.map(drop), Hazard::VolumeDetached, "at /data with `PGDATA=/data/tables`");

    let alike = with_tables_at(Some("/data"), Some("/data/tables"));
    shop.try_apply("stage", &alike, &json!({}), &[]).await.unwrap();
    shop.settle().await;
    shop.finish(data.start_clone_from("shop/data", &CloneOptions::new()).await).await;
    assert_eq!(shop.read("stage/data"), "rows");
}

#[tokio::test(start_paused = true)]
async fn a_restore_without_a_backup_tells_a_mistyped_name_from_a_volume() {
    let shop = Shop::with(&database(&["data"]), &json!({})).await;

    for (id, hint) in [("shop/data", "jaco volume copies"), ("shop/dta", "no volume has that name")]
    {
        let error = shop.volume(id).plan_restore(&RestoreOptions::new()).await.unwrap_err();
        assert!(format!("{error:?}").contains(hint), "{error:?}");
    }
}
