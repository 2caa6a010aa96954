//! Volumes are backed up, dumped and restored.

use std::sync::LazyLock;

use futures::TryStreamExt as _;
use jaco_backup::RecoveryKey;
use jaco_model::model::{VolumeBackup, VolumeTransfer};

use super::{copies::from_copy, moves::NODES, *};

static RECOVERY_KEY: LazyLock<RecoveryKey> = LazyLock::new(RecoveryKey::generate);

/// Opens the repository as the manual says, checks all of its data, and restores the backup.
fn check_with_restic(backup: &VolumeBackup) {
    let manual = include_str!("../../../../docs/operations/volume-backups.md");
    let login = &manual[manual.find("export RESTIC_PASSWORD").unwrap()..];
    let login = login.split("restic snapshots").next().unwrap();
    let restic = "restic --no-cache --no-lock";
    let script = format!(
        "command -v restic || exit 0; {login} {restic} check --read-data; {restic} restore {} -t . --verify",
        backup.id
    );
    let directory = tempfile::tempdir().unwrap();
    let mut bash = std::process::Command::new("bash");
    bash.env("RESTIC_REPOSITORY", &backup.repository)
        .env("JACO_RECOVERY_KEY", &*RECOVERY_KEY.to_text());
    let output = bash.args(["-ec", &script]).current_dir(&directory).output().unwrap();
    assert!(output.status.success(), "{output:?}");
}

impl Site {
    pub(super) async fn create_recovery_key(&self) {
        let recipient = RECOVERY_KEY.recipient().to_string();
        for node in &self.nodes {
            node.client().set_setting("recovery_key", &recipient).await.unwrap();
        }
    }

    /// Starts a cluster whose last node runs `shop/db`, with the rows `first`.
    async fn with_shop(nodes: usize, compose: &str) -> (Self, Project) {
        let site = Self::start(&NODES[..nodes]).await;
        let shop = site.deploy_shop(compose).await;
        (site, shop)
    }

    /// Runs `shop/db` on the last node, with the rows `first`.
    pub(super) async fn deploy_shop(&self, compose: &str) -> Project {
        let shop = Project::new("shop", compose);
        self.create_recovery_key().await;
        shop.write("jaco.yaml", &placed_on(NODES[self.nodes.len() - 1])).deploy(&self.laptop).await;
        shop.write("jaco.yaml", "deployment: shop").deploy(&self.laptop).await;
        self.write("shop/db", "/db", "first");
        shop
    }

    pub(super) async fn configure(&self, shop: &Project, options: &str) {
        shop.write("jaco.yaml", &format!("deployment: shop\nvolumes: {{data: {{{options}}}}}"))
            .deploy(&self.laptop)
            .await;
    }

    pub(super) async fn back_up(&self, id: &str) -> Result<VolumeBackup, Error> {
        let backup = *self
            .finish(self.laptop.volume(id).start_backup(&VolumeBackupOptions::new()).await)
            .await?
            .backup
            .unwrap();
        check_with_restic(&backup);
        Ok(backup)
    }

    pub(super) async fn restore(&self, options: &RestoreOptions) -> Result<VolumeTransfer, Error> {
        self.finish(self.laptop.volume("shop/data").start_restore(options).await).await
    }

    async fn list_backups(&self) -> Vec<VolumeBackup> {
        self.list_backups_through(&self.laptop).await
    }

    pub(super) async fn list_backups_through(&self, client: &Client) -> Vec<VolumeBackup> {
        client.volume_backups(None).await.unwrap().backups
    }
}

#[track_caller]
fn assert_mentions(value: impl std::fmt::Debug, text: &str) {
    assert!(format!("{value:?}").contains(text), "{value:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_restore_replaces_every_file_and_can_be_undone() {
    for nodes in [1, 2] {
        let (site, _shop) = Site::with_shop(nodes, &database("")).await;
        let before = site.container("shop/db");
        let mut options = RestoreOptions::new();
        assert_mentions(site.restore(&options).await, "has no backup");
        assert_mentions(site.laptop.protection_gaps().await, "shop/data");
        let first = site.back_up("shop/data").await.unwrap();
        site.write("shop/db", "/db", "second");
        let second = site.back_up("shop/data").await.unwrap();
        assert_eq!(
            (&first.node, site.list_backups().await),
            (&Some(node("a")), vec![first.clone(), second])
        );
        let gaps = site.laptop.protection_gaps().await.unwrap();
        if nodes == 1 {
            assert_mentions(gaps, "no copy or backup of it would survive the loss of a");
        } else {
            assert_eq!(gaps, []);
        }

        site.finish(
            site.laptop
                .volume("drill/data")
                .start_restore(&RestoreOptions::new().with_backup_of(VolumeId::from("shop/data")))
                .await,
        )
        .await
        .unwrap();
        Project::new("drill", &database("")).deploy(&site.laptop).await;
        assert_eq!(
            (site.read("drill/db", "/db"), site.container("shop/db")),
            ("second".to_owned(), before)
        );

        fs::write(site.files("shop/db", "/db").join("redo"), "").unwrap();
        options = options.with_latest_time(jaco_model::model::Timestamp(first.taken_at.0 | 1));
        let restored = site.restore(&options).await.unwrap();
        assert!(
            site.read("shop/db", "/db") == "first"
                && !site.files("shop/db", "/db").join("redo").exists()
        );
        site.finish(
            site.laptop
                .volume("shop/data")
                .start_clone_from("shop/data", &from_copy(&restored.id))
                .await,
        )
        .await
        .unwrap();
        assert!(site.files("shop/db", "/db").join("redo").exists());
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_volume_is_restored_on_another_node_and_after_its_deletion() {
    let (site, shop) = Site::with_shop(2, &database("")).await;
    site.back_up("shop/data").await.unwrap();
    site.restore(&RestoreOptions::new().with_target_node(node("a"))).await.unwrap();
    assert_eq!((site.container("shop/db").0, &*site.read("shop/db", "/db")), (0, "first"));
    site.delete("shop", true).await;
    site.restore(&RestoreOptions::new()).await.unwrap();
    shop.deploy(&site.laptop).await;
    assert_eq!(site.read("shop/db", "/db"), "first");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_kind_of_volume_is_restored_when_its_node_is_down_or_removed() {
    for is_removed in [false, true] {
        let (mut site, shop) = Site::with_shop(
            2,
            &database("").replace("'data:/db'", "'data:/db', /anonymous, './relative:/relative'"),
        )
        .await;
        let targets = ["/db", "/anonymous", "/relative"];
        targets.iter().for_each(|target| site.write("shop/db", target, target));
        assert_eq!(site.back_up("shop/data").await.unwrap().volumes.len(), 3);
        site.nodes.pop().unwrap().node.shutdown().await.unwrap();
        if is_removed {
            site.local().remove_node(&node("b"), true).await.unwrap();
        }
        let hint = if is_removed { "restore shop/" } else { "restore shop --lost" };
        site.reason(&format!("jaco volume {hint}")).await;
        assert!(site.nodes[0].runtime.containers().is_empty());
        site.restore(&RestoreOptions::new()).await.unwrap();
        shop.deploy(&site.laptop).await;
        assert_eq!(targets.map(|target| site.read("shop/db", target)), targets);
        site.back_up("shop/data").await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_service_with_a_backup_starts_empty_only_on_request() {
    let (site, shop) = Site::with_shop(2, &database("")).await;
    site.configure(&shop, "backup: {keep: 1}").await;
    let full = site.back_up("shop/data").await.unwrap();
    site.local().remove_node(&node("b"), true).await.unwrap();
    site.reason("jaco volume forget shop/data").await;
    site.laptop.volume("shop/data").forget(&ForgetVolumeOptions::new()).await.unwrap();
    site.reason("began empty").await;
    let first = site.back_up("shop/data").await.unwrap();
    let second = site.back_up("shop/data").await.unwrap();
    assert_eq!(site.list_backups().await, [full, first, second]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_setting_schedules_all_volumes_but_those_that_opt_out() {
    let (site, shop) = Site::with_shop(2, &database("")).await;
    site.configure(&shop, "backup: off").await;
    Project::new("blog", &database("")).deploy(&site.laptop).await;
    site.local().set_setting("volume_backup_schedule", "* * * * * *").await.unwrap();
    site.volume("blog/data", |volume| {
        volume.backup.as_ref().is_some_and(|status| status.count > 2)
    })
    .await;
    assert!(
        site.list_backups().await.iter().all(|backup| backup.find_volume("shop/data").is_none())
    );
    assert!(
        site.nodes[0]
            .node
            .metrics()
            .await
            .contains("volume_backup_timestamp_seconds{volume=\"blog/data\"} 1")
    );
    site.local().set_setting("volume_backup_schedule", "").await.unwrap();
    site.volume("blog/data", |volume| volume.copies.is_empty()).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_schedule_follows_its_time_zone() {
    // Every second of this hour and the next in Tokyo, which is always nine hours ahead of UTC.
    let hour = std::time::UNIX_EPOCH.elapsed().unwrap().as_secs() / 3600 + 9;
    let schedule = format!("* * {},{} * * *", hour % 24, (hour + 1) % 24);

    let (site, shop) = Site::with_shop(2, &database("")).await;
    let policy = format!("backup: {{schedule: '{schedule}', timezone: Asia/Tokyo}}");
    site.configure(&shop, &policy).await;
    site.volume("shop/data", |volume| {
        volume.backup.as_ref().is_some_and(|status| status.count > 2)
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_failed_or_empty_dump_is_no_backup_and_prunes_nothing() {
    let (site, shop) = Site::with_shop(2, &database("")).await;
    site.configure(&shop, "backup: {keep: 1, dump: echo rows}").await;
    let good = [site.back_up("shop/data").await.unwrap()];
    for (options, cause) in [
        (
            "backup: {keep: 1, dump: [sh, -c, 'echo half; echo denied >&2; exit 3']}",
            "code 3: denied",
        ),
        ("backup: {keep: 1, dump: [sh, -c, exit 0]}", "the dump is empty"),
        ("backup: {keep: 1, dump: pg_dumb}", "pg_dumb"),
        ("backup: {keep: 1}, after: [sh, -c, exit 4]", "code 4"),
    ] {
        site.configure(&shop, options).await;
        assert_mentions(site.back_up("shop/data").await, cause);
        assert_mentions(site.laptop.protection_gaps().await, cause);
        assert_eq!(site.list_backups().await, good);
    }
    assert!(
        site.nodes[0].node.metrics().await.contains("volume_backup_failed{volume=\"shop/data\"} 1")
    );
    let dump: Vec<_> = site
        .laptop
        .volume("shop/data")
        .read_dump(&DumpOptions::new())
        .await
        .unwrap()
        .try_collect()
        .await
        .unwrap();
    assert_eq!(dump.concat(), b"rows\n");
    assert_mentions(site.restore(&RestoreOptions::new()).await, "--dump");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_flipped_bit_fails_a_restore_and_stops_pruning() {
    let (site, shop) = Site::with_shop(2, &database("")).await;
    site.configure(&shop, "backup: {keep: 1}").await;
    fs::write(site.files("shop/db", "/db").join("table"), rand::random::<[u8; 9000]>()).unwrap();
    let backup = site.back_up("shop/data").await.unwrap();
    let before = site.container("shop/db");
    let list = |path| fs::read_dir(path).unwrap().map(|entry| entry.unwrap().path());
    let pack = list(PathBuf::from(backup.repository + "/data"))
        .flat_map(list)
        .max_by_key(|pack| pack.metadata().unwrap().len())
        .unwrap();
    let mut bytes = fs::read(&pack).unwrap();
    let mut options = RestoreOptions::new();
    bytes[5000] ^= 1;
    fs::write(pack, bytes).unwrap();

    assert_mentions(site.restore(&options).await, "damaged files: ./table");
    assert_eq!(site.container("shop/db"), before);
    options = options.with_partial(true);
    assert_mentions(site.restore(&options).await.unwrap().reason, "left out: ./table");
    assert_eq!(site.read("shop/db", "/db"), "first");

    site.write("shop/db", "/db", &"row".repeat(3000));
    site.finish(site.laptop.volume("shop/data").start_backup(&VolumeBackupOptions::new()).await)
        .await
        .unwrap();
    assert_mentions(site.laptop.protection_gaps().await, "were damaged or missing");
    assert_eq!(site.list_backups().await.len(), 2);

    // The warning lasts as long as the damaged backup.
    let data = site.laptop.volume("shop/data");
    site.finish(data.start_backup(&VolumeBackupOptions::new()).await).await.unwrap();
    assert_mentions(site.laptop.protection_gaps().await, "1 older backup is damaged");
    let backups = site.list_backups().await;
    assert_eq!(
        Vec::from_iter(backups.iter().map(|backup| backup.is_damaged)),
        [true, false, false]
    );

    site.local().volume("shop/data").remove_backup(&backups[0].backup_id()).await.unwrap();
    site.back_up("shop/data").await.unwrap();
    assert_eq!(site.laptop.protection_gaps().await.unwrap(), []);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn missing_preconditions_are_named_before_anything_is_paused() {
    let (site, shop) = Site::with_shop(1, &database("")).await;
    assert_mentions(
        site.laptop.volume("shop/data").start_promotion(&PromoteOptions::new()).await,
        "not down",
    );
    assert_mentions(
        shop.write("jaco.yaml", "deployment: shop\nvolumes: {data: {failover: on}}")
            .refusal(&site.laptop)
            .await,
        "three nodes",
    );
    site.local().test_backup_targets().await.unwrap();
    site.local()
        .set_setting("volume_backup_target", "s3+http://127.0.0.1:9/backups")
        .await
        .unwrap();
    assert_mentions(site.local().test_backup_targets().await, "backup_credentials");
    assert_mentions(
        site.laptop.volume("shop/data").start_backup(&VolumeBackupOptions::new()).await,
        "backup_credentials",
    );
    site.local().set_setting("recovery_key", "").await.unwrap();
    assert_eq!(
        code(site.laptop.volume("shop/data").start_backup(&VolumeBackupOptions::new()).await),
        ErrorCode::RecoveryKeyMissing
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_refusal_keeps_its_code_and_has_the_obstacle_as_its_subcode() {
    let (site, _shop) = Site::with_shop(1, &database("")).await;
    let volume = site.laptop.volume("shop/data");

    for (result, subcode) in [
        (volume.plan_move(&MoveOptions::new()).await, ErrorSubcode::TargetUnsuitable),
        (volume.plan_restore(&RestoreOptions::new()).await, ErrorSubcode::BackupNotFound),
        (volume.plan_promotion(&PromoteOptions::new()).await, ErrorSubcode::SourceNotDown),
    ] {
        let error = result.unwrap_err();
        assert_eq!(error.code(), Some(ErrorCode::TransferFailed));
        assert_eq!(error.subcode(), Some(subcode));
    }

    let unknown = volume.plan_clone_from("shop/data", &from_copy("mistyped")).await.unwrap_err();
    assert_eq!(unknown.code(), Some(ErrorCode::VolumeNotFound));
    assert_eq!(unknown.subcode(), Some(ErrorSubcode::CopyNotFound));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_restore_and_every_later_apply_say_that_a_directory_of_the_host_is_no_longer_read() {
    let site = Site::start(&NODES[..1]).await;
    site.create_recovery_key().await;
    let shop =
        Project::new("shop", &database("").replace("'data:/db'", "'data:/db', './conf:/conf'"));
    shop.write("conf/rows", "old").deploy(&site.local()).await;
    site.back_up("shop/data").await.unwrap();

    let started = site.laptop.volume("shop/data").start_restore(&RestoreOptions::new()).await;
    assert_mentions(&started.as_ref().unwrap().accepted().warnings, "shop/./conf becomes a volume");
    site.finish(started).await.unwrap();

    for _ in 0..2 {
        let applied = shop.write("conf/rows", "new").deploy(&site.local()).await;
        assert_mentions(warnings(&applied), "./conf are not delivered");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_single_file_of_the_host_does_not_block_the_backup_of_a_database() {
    let site = Site::start(&NODES[..1]).await;
    site.create_recovery_key().await;
    let shop =
        Project::new("shop", &database("").replace("'data:/db'", "'data:/db', './a.db:/a.db'"));
    shop.write("a.db", "rows").deploy(&site.local()).await;
    eventually(&site.laptop, "the file's gap", |client| async move {
        let gaps = client.protection_gaps().await.ok()?;
        gaps.into_iter().find(|gap| gap.volume.id == "shop/./a.db" && gap.problem.is_some())
    })
    .await;

    assert_eq!(site.back_up("shop/data").await.unwrap().volumes.len(), 1);
    site.restore(&RestoreOptions::new()).await.unwrap();
}
