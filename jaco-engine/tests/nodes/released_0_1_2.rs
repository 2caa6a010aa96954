//! Tests that this version takes over the data directory, containers, volumes and backups of the released 0.1.2
//! (a3453f5).

use std::{
    collections::BTreeMap,
    fs::{self, File},
    path::PathBuf,
};

use flate2::read::GzDecoder;
use futures::TryStreamExt as _;
use jaco_backup::{BackupArchive, RecoverySecret, RestoreOrder, StagedRestore};
use jaco_client::{ExportOptions, Manifest, RestoreOptions, StatusQuery, VolumeBackupOptions};
use jaco_control::rpc::open_channel;
use jaco_engine::{node::check_data, testing::SimulatedClock};
use jaco_model::model::{
    ContainerSpec, CopyId, CopyRole, Mount, NotificationKind, ReplicaId, ReplicaState, Role,
    ServiceName, Timestamp,
};
use jaco_runtime::{
    ContainerRuntime as _,
    container::{ContainerRequest, VolumeRequest, label},
    spec::container_name,
};
use tempfile::TempDir;

use super::{deploying::shop, released_0_1_1::assert_route_password, *};

const RELEASED: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../tests/released");
const RECOVERY_KEY: &str =
    "jaco-recovery-secret-31dc6e3eaf1bcd1a2932010413adc84b95e75335c2929b2f9c72766e6d817dc7";
const WEBHOOK_SECRET: &str = "whsec_BNMWfnySXGcFIIvBFq5W18J18pN4KmVv9UqMcYuY1Vo=";
const CLUSTER_ID: &str = "d8371bf3-c394-43de-a5d2-d1b1b088de04";
const NODE_NAME: &str = "cn3-1";
const IMAGE: &str = "10.98.3.254:5000/bb:1";

/// The minute after the data was written, in December 2026.
const AFTER_RELEASE: Timestamp = Timestamp(1_798_503_480_000);
/// A time in 2030. The node certificate in the data directory expires in March 2027.
const AFTER_EXPIRY: Timestamp = Timestamp(1_900_000_000_000);

/// The replicas that were running, with the generations of their containers.
const RUNNING_REPLICAS: [(&str, u64); 3] = [("shop.db.1", 2), ("shop.web.1", 1), ("shop.web.2", 1)];
/// The engine volumes of `shop`.
const SHOP_VOLUMES: [&str; 3] =
    ["jaco_shop_data", "jaco.shop.db.1_scratch", "jaco-file_shop_dir.app_conf-ab898b6f"];
/// The file `rows` in the volume `shop/data`.
const CURRENT_ROWS: &str = "first\nsecond\nthird\n";
/// The same file in both copies, and in the newest backup.
const COPIED_ROWS: &str = "first\nsecond\n";
const STANDING_COPY: &str = "cdb12e3c5dd3";
const PREVIOUS_COPY: &str = "dc9c66bb4e65";
/// The backups of `shop/data`, oldest first: the beginning of the id, and the file `rows`.
const VOLUME_BACKUPS: [(&str, &str); 3] =
    [("697c8cfd", "first\n"), ("dc838ff2", "first\n"), ("e5e94d21", COPIED_ROWS)];

/// The disk and the container engine of a host on which 0.1.2 has run.
struct ReleasedHost {
    dir: TempDir,
    runtime: Arc<FakeRuntime>,
    now: Timestamp,
}

fn unpack(archive: &str, to: &Path) {
    let file = File::open(Path::new(RELEASED).join(archive)).unwrap();
    let mut archive = tar::Archive::new(GzDecoder::new(file));
    archive.unpack(to).unwrap();
}

fn shop_labels() -> BTreeMap<String, String> {
    BTreeMap::from([
        (label::CLUSTER.to_owned(), CLUSTER_ID.to_owned()),
        (label::DEPLOYMENT.to_owned(), "shop".to_owned()),
    ])
}

impl ReleasedHost {
    /// Unpacks the data directory and the repository of volume backups beside it. The engine has only the image.
    fn with_empty_engine(now: Timestamp) -> Self {
        let dir = tempfile::tempdir().unwrap();
        unpack("data-a3453f5.tar.gz", dir.path());

        let runtime = Arc::new(FakeRuntime::at(now));
        runtime.keep_volumes_in(&dir.path().join("volumes"));
        runtime.add_image(IMAGE);
        Self { dir, runtime, now }
    }

    /// Recreates the host as it was when the released daemon stopped.
    async fn with_running_containers(now: Timestamp) -> Self {
        let host = Self::with_empty_engine(now);

        unpack("engine-volumes-a3453f5.tar.gz", &host.path("unpacked"));
        host.add_volume(&format!("jaco-copies_{CLUSTER_ID}"), BTreeMap::new()).await;
        for name in SHOP_VOLUMES {
            host.add_volume(name, shop_labels()).await;
        }

        for (replica, generation) in RUNNING_REPLICAS {
            host.run_container(&replica.parse().unwrap(), generation).await;
        }
        host
    }

    fn path(&self, relative: &str) -> PathBuf {
        self.dir.path().join(relative)
    }

    async fn add_volume(&self, name: &str, labels: BTreeMap<String, String>) {
        let request = VolumeRequest { name: name.to_owned(), labels, ..VolumeRequest::default() };
        self.runtime.create_volume(&request).await.unwrap();

        let files = self.path("unpacked").join(name).join("_data");
        fs::rename(files, self.path("volumes").join(name)).unwrap();
    }

    /// Starts a container with the labels by which the released daemon marked it as its own.
    async fn run_container(&self, replica: &ReplicaId, generation: u64) {
        let mut labels = shop_labels();
        labels.insert(label::SERVICE.to_owned(), replica.service.to_string());
        labels.insert(label::REPLICA.to_owned(), replica.to_string());
        labels.insert(label::GENERATION.to_owned(), generation.to_string());
        labels.insert(label::REVISION.to_owned(), "1".to_owned());

        // A node reports the anonymous volumes that it finds mounted.
        let mut spec = ContainerSpec { image: IMAGE.to_owned(), ..ContainerSpec::default() };
        if replica.service.as_str() == "db" {
            spec.mounts.push(Mount::volume("jaco_shop_data", "/data"));
            spec.mounts.push(Mount::volume("jaco.shop.db.1_scratch", "/scratch"));
        }

        let request = ContainerRequest {
            name: container_name(replica),
            labels,
            spec: Arc::new(spec),
            networks: Vec::new(),
            files: Vec::new(),
            lead: None,
        };
        let id = self.runtime.create(&request).await.unwrap();
        self.runtime.start(&id).await.unwrap();
    }

    /// Returns the id and the start time of each running container, without the runs of the schedule.
    fn list_containers(&self) -> BTreeMap<String, Option<Timestamp>> {
        let mut containers = self.runtime.containers();
        containers.retain(|c| c.status.is_alive() && !c.labels.contains_key(label::SCHEDULED_RUN));
        containers.into_iter().map(|container| (container.id, container.started_at)).collect()
    }

    fn read_rows(&self) -> String {
        fs::read_to_string(self.path("volumes/jaco_shop_data/rows")).unwrap()
    }

    /// Starts the node, and checks and removes its notification target.
    async fn start_node(&self) -> Node {
        let node = Node::builder(config(self.dir.path()).named(NODE_NAME.parse().unwrap()))
            .runtime(self.runtime.clone())
            .clock(Arc::new(SimulatedClock::at(self.now)))
            .start()
            .await
            .unwrap();
        let client = node.client();
        eventually(
            &client,
            "a leader",
            |c| async move { c.cluster_status().await.unwrap().leader },
        )
        .await;

        // The target is on another machine. A node announces a problem only after a minute, so it has sent nothing yet.
        assert_notification_target(&node).await;
        client.remove_notification_target("pager").await.unwrap();
        node
    }
}

async fn assert_notification_target(node: &Node) {
    let targets = node.client().notification_targets().await.unwrap();
    let targets: Vec<_> = targets.iter().map(|t| (t.name.as_str(), t.kind, t.pending)).collect();
    assert_eq!(targets, [("pager", NotificationKind::Webhook, 0)]);

    // The API never returns the channel.
    let membership = node.membership().unwrap();
    let state = membership.state.newest();
    let channel = open_channel(&membership, &state.monitoring().targets["pager"]).unwrap();
    assert_eq!(channel.secret, WEBHOOK_SECRET);
}

/// Asserts that the state has the revisions, routes, tokens, volumes and policies of the release.
async fn assert_state_is_whole(node: &Node) {
    let client = node.client();
    let history = client.history(&shop()).await.unwrap();
    assert_eq!(history.iter().map(|revision| revision.number).collect::<Vec<_>>(), [3, 2, 1]);

    let document = client.deployment(&shop(), None, true).await.unwrap().document;
    assert!(format!("{document:?}").contains("hunter2"), "the revision is decrypted");
    let domains: Vec<_> = document.routes.iter().map(|route| route.domain.as_str()).collect();
    assert_eq!(domains, ["shop.example.com", "staff.example.com"]);
    assert_route_password(node);

    let (db, _) = &document.services[&"db".parse::<ServiceName>().unwrap()];
    let backup = db.copy_policies["jaco_shop_data"].backup.as_ref().unwrap();
    assert_eq!(backup.schedule.as_deref(), Some("0 3 1 1 *"));
    assert_eq!(backup.keep.unwrap().last, 5);

    let tokens = client.tokens().await.unwrap();
    let roles: Vec<_> = tokens.iter().map(|token| (token.identity.as_str(), token.role)).collect();
    assert_eq!(roles, [("admin", Role::Admin), ("ci", Role::Deployer)]);

    let volumes = client.volume_details(false).await.unwrap();
    let ids: Vec<_> = volumes.iter().map(|volume| volume.id.as_str()).collect();
    assert_eq!(ids, ["shop/db.1:/scratch", "shop/data"]);
}

/// Waits until the node reports that the replicas run in these containers, in their previous generations.
async fn wait_for_takeover(client: &Client, containers: &BTreeMap<String, Option<Timestamp>>) {
    eventually(client, "the takeover of the containers", |client| async move {
        let view = client.status(&StatusQuery::default()).await.unwrap();
        let is_taken_over = |(id, generation): (&str, u64)| {
            view.replicas().any(|replica| {
                replica.id.to_string() == id
                    && replica.state == ReplicaState::Running
                    && replica.generation == generation
                    && replica.container.as_ref().is_some_and(|id| containers.contains_key(id))
            })
        };
        RUNNING_REPLICAS.into_iter().all(is_taken_over).then_some(())
    })
    .await;
}

/// Restores each backup of the release in turn, and checks the volume's content.
async fn assert_backups_are_restored(host: &ReleasedHost, client: &Client) {
    let list = client.volume_backups(Some("shop/data")).await.unwrap();
    assert_eq!(list.problems, [""; 0]);

    for (id, rows) in VOLUME_BACKUPS {
        let backup = list.backups.iter().find(|backup| backup.id.starts_with(id)).unwrap();
        assert_eq!(backup.volumes.len(), 2, "{id} also has the anonymous volume");

        let options = RestoreOptions::new().with_latest_time(backup.taken_at);
        let restore = client.volume("shop/data").start_restore(&options).await.unwrap();
        let restored = restore.wait_at_most(TEST_TIMEOUT).await.unwrap();
        assert_eq!(restored.backup.unwrap().id, backup.id);
        assert_eq!(host.read_rows(), rows, "the content of {id}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_data_opens_whole_and_no_container_restarts() {
    for now in [AFTER_RELEASE, AFTER_EXPIRY] {
        let host = ReleasedHost::with_running_containers(now).await;
        let containers = host.list_containers();
        check_data(&host.path("data")).unwrap();

        let node = host.start_node().await;
        let client = node.client();
        wait_for_takeover(&client, &containers).await;
        assert_state_is_whole(&node).await;

        // The same files must lead to the same schedules and the same digests.
        let manifest = Manifest::read(Path::new(RELEASED).join("stacks/shop-a3453f5")).unwrap();
        let applied = client.deploy(&manifest).await.unwrap();
        assert!(!applied.changed, "{:#?}", applied.differences);
        wait_for_takeover(&client, &containers).await;

        node.shutdown().await.unwrap();
        assert_eq!(host.list_containers(), containers);
        assert_eq!(host.read_rows(), CURRENT_ROWS);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_copies_are_read_and_updated() {
    let host = ReleasedHost::with_running_containers(AFTER_RELEASE).await;
    let node = host.start_node().await;
    let client = node.client();

    let copies = client.volume_copies().await.unwrap();
    let roles: Vec<_> = copies.iter().map(|copy| (copy.id.as_str(), copy.role)).collect();
    assert_eq!(roles, [(STANDING_COPY, CopyRole::Standing), (PREVIOUS_COPY, CopyRole::Previous)]);
    for copy in [PREVIOUS_COPY, STANDING_COPY] {
        assert_eq!(export_rows(&client, copy).await, COPIED_ROWS, "the content of {copy}");
    }

    // A backup first updates the standing copy from its index, and then adds to the repository.
    let backup =
        client.volume("shop/data").start_backup(&VolumeBackupOptions::new()).await.unwrap();
    backup.wait_at_most(TEST_TIMEOUT).await.unwrap();
    assert_eq!(export_rows(&client, STANDING_COPY).await, CURRENT_ROWS);
    let list = client.volume_backups(Some("shop/data")).await.unwrap();
    assert_eq!(list.backups.len(), VOLUME_BACKUPS.len() + 1);

    node.shutdown().await.unwrap();
}

/// Returns the file `rows` of `shop/data` in a copy.
async fn export_rows(client: &Client, copy: &str) -> String {
    let options = ExportOptions::new().with_copy(CopyId::from(copy));
    let export = client.volume("shop/data").start_export(&options).await.unwrap();
    let chunks: Vec<_> = export.download().await.unwrap().try_collect().await.unwrap();

    let exported = tempfile::tempdir().unwrap();
    tar::Archive::new(chunks.concat().as_slice()).unpack(exported.path()).unwrap();
    fs::read_to_string(exported.path().join("rows")).unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_volume_backup_is_restored() {
    let host = ReleasedHost::with_running_containers(AFTER_RELEASE).await;
    let node = host.start_node().await;

    assert_backups_are_restored(&host, &node.client()).await;
    node.shutdown().await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_cluster_and_its_volumes_are_restored_from_their_backups() {
    // Only the backups have survived.
    let host = ReleasedHost::with_empty_engine(AFTER_EXPIRY);
    fs::remove_dir_all(host.path("data")).unwrap();

    let path = Path::new(RELEASED).join("backup-a3453f5.tar.gz");
    let backup = BackupArchive::open(File::open(&path).unwrap()).unwrap();
    let keys = backup.open_keys(&RecoverySecret::Key(RECOVERY_KEY.parse().unwrap())).unwrap();
    let order = RestoreOrder { name: NODE_NAME.parse().unwrap(), at: AFTER_EXPIRY };
    StagedRestore::create(&host.path("data"), &path, &keys, &order).unwrap();

    let node = host.start_node().await;
    let client = node.client();
    assert_state_is_whole(&node).await;
    assert_new_container_gets_its_files(&host, &client).await;
    assert_backups_are_restored(&host, &client).await;
    node.shutdown().await.unwrap();
}

/// Asserts that a container of `web` gets the secret and the sent directory.
async fn assert_new_container_gets_its_files(host: &ReleasedHost, client: &Client) {
    let web = eventually(client, "a container of web", |_| {
        let mut containers = host.runtime.containers().into_iter();
        std::future::ready(containers.find(|c| c.name.contains("shop.web") && c.status.is_alive()))
    })
    .await;

    for (path, expected) in [("/run/secrets/dbpw", "s3cret"), ("/site/index.html", "hello\n")] {
        let content = host.runtime.file(&web.id, path).unwrap();
        assert_eq!(String::from_utf8(content).unwrap(), expected, "{path}");
    }
}
