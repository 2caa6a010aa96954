//! Recreates a host on which a release has run, and checks what 0.1.2 and 0.1.3 have both stored.

use std::{
    collections::BTreeMap,
    fs::{self, File},
    path::PathBuf,
};

use flate2::read::GzDecoder;
use futures::TryStreamExt as _;
use jaco_backup::{BackupArchive, RecoverySecret, RestoreOrder, StagedRestore};
use jaco_client::{ExportOptions, Manifest, RestoreOptions, StatusQuery};
use jaco_control::rpc::open_channel;
use jaco_engine::{node::check_data, testing::SimulatedClock};
use jaco_git::testing::{FakeForge, FakeOperation};
use jaco_model::model::{
    ContainerSpec, CopyId, Mount, NotificationKind, ReplicaId, ReplicaState, Role, ServiceName,
    Timestamp,
};
use jaco_runtime::{
    ContainerRuntime as _,
    container::{ContainerRequest, VolumeRequest, label},
    spec::container_name,
};
use tempfile::TempDir;

use super::{deploying::shop, released_0_1_1::assert_route_password, *};

const RELEASED: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../tests/released");
const NODE_NAME: &str = "cn3-1";
pub(super) const IMAGE: &str = "10.98.3.254:5000/bb:1";
const UPDATED_IMAGE: &str = "10.98.3.254:5000/bb:2";

/// A time in 2030. The node certificates in the data directories expire in 2027.
pub(super) const AFTER_EXPIRY: Timestamp = Timestamp(1_900_000_000_000);

/// The file `rows` in the volume `shop/data`.
pub(super) const CURRENT_ROWS: &str = "first\nsecond\nthird\n";
/// The same file in the copies, and in the newest backup.
pub(super) const COPIED_ROWS: &str = "first\nsecond\n";

/// The content of a release's files in `tests/released`.
pub(super) struct Release {
    pub(super) commit: &'static str,
    /// The minute after the data was written.
    pub(super) written_at: Timestamp,
    pub(super) cluster_id: &'static str,
    pub(super) recovery_key: &'static str,
    pub(super) webhook_secret: &'static str,
    pub(super) containers: &'static [RunningContainer],
    /// The names of the engine's volumes, each with its deployment.
    pub(super) engine_volumes: &'static [(&'static str, &'static str)],
    pub(super) volume_ids: &'static [&'static str],
    /// The backups of `shop/data`, oldest first: the beginning of the id, and the file `rows`.
    pub(super) volume_backups: &'static [(&'static str, &'static str)],
}

/// A container that was running when the released daemon stopped.
pub(super) struct RunningContainer {
    pub(super) replica: &'static str,
    pub(super) generation: u64,
    pub(super) revision: u64,
}

/// The disk and the container engine of a host on which a release has run.
pub(super) struct ReleasedHost {
    release: &'static Release,
    dir: TempDir,
    pub(super) runtime: Arc<FakeRuntime>,
    /// Replaces the Git server, which was on another machine. It fails until a test needs it.
    pub(super) forge: FakeForge,
    now: Timestamp,
}

impl Release {
    fn locate(&self, archive: &str) -> PathBuf {
        Path::new(RELEASED).join(format!("{archive}-{}.tar.gz", self.commit))
    }

    fn unpack(&self, archive: &str, to: &Path) {
        let file = File::open(self.locate(archive)).unwrap();
        tar::Archive::new(GzDecoder::new(file)).unpack(to).unwrap();
    }

    fn build_labels(&self, deployment: &str) -> BTreeMap<String, String> {
        BTreeMap::from([
            (label::CLUSTER.to_owned(), self.cluster_id.to_owned()),
            (label::DEPLOYMENT.to_owned(), deployment.to_owned()),
        ])
    }
}

impl ReleasedHost {
    /// Unpacks the data directory and the repository of volume backups beside it. The engine has only the images.
    fn with_empty_engine(release: &'static Release, now: Timestamp) -> Self {
        let dir = tempfile::tempdir().unwrap();
        release.unpack("data", dir.path());

        let runtime = Arc::new(FakeRuntime::at(now));
        runtime.keep_volumes_in(&dir.path().join("volumes"));
        runtime.add_image(IMAGE);
        runtime.add_image(UPDATED_IMAGE);

        let forge = FakeForge::default();
        forge.set_failing(Some(FakeOperation::List));
        Self { release, dir, runtime, forge, now }
    }

    /// Recreates the host as it was when the released daemon stopped.
    pub(super) async fn with_running_containers(release: &'static Release, now: Timestamp) -> Self {
        let host = Self::with_empty_engine(release, now);

        release.unpack("engine-volumes", &host.path("unpacked"));
        host.add_volume(&format!("jaco-copies_{}", release.cluster_id), BTreeMap::new()).await;
        for (name, deployment) in release.engine_volumes {
            host.add_volume(name, release.build_labels(deployment)).await;
        }

        for container in release.containers {
            host.run_container(container).await;
        }
        host
    }

    /// Prepares a new host in 2030, which has only the backups of the cluster and of its volumes.
    pub(super) fn from_backups(release: &'static Release) -> Self {
        let host = Self::with_empty_engine(release, AFTER_EXPIRY);
        fs::remove_dir_all(host.path("data")).unwrap();

        let path = release.locate("backup");
        let backup = BackupArchive::open(File::open(&path).unwrap()).unwrap();
        let secret = RecoverySecret::Key(release.recovery_key.parse().unwrap());
        let keys = backup.open_keys(&secret).unwrap();
        let order = RestoreOrder { name: NODE_NAME.parse().unwrap(), at: AFTER_EXPIRY };
        StagedRestore::create(&host.path("data"), &path, &keys, &order).unwrap();
        host
    }

    fn path(&self, relative: &str) -> PathBuf {
        self.dir.path().join(relative)
    }

    async fn add_volume(&self, name: &str, labels: BTreeMap<String, String>) {
        let request = VolumeRequest { name: name.to_owned(), labels, ..VolumeRequest::default() };
        self.runtime.create_volume(&request).await.unwrap();

        let unpacked = self.path("unpacked").join(name);
        fs::rename(unpacked.join("_data"), self.path("volumes").join(name)).unwrap();

        // Since 0.1.3, a volume has a mark beside its data. The fake engine keeps it elsewhere.
        let mark = unpacked.join("jaco-lineage");
        if mark.exists() {
            fs::rename(mark, self.path(&format!("volumes/.{name}.lineage"))).unwrap();
        }
    }

    /// Starts a container with the labels by which the released daemon marked it as its own.
    async fn run_container(&self, container: &RunningContainer) {
        let replica: ReplicaId = container.replica.parse().unwrap();
        let mut labels = self.release.build_labels(replica.deployment.as_str());
        labels.insert(label::SERVICE.to_owned(), replica.service.to_string());
        labels.insert(label::REPLICA.to_owned(), replica.to_string());
        labels.insert(label::GENERATION.to_owned(), container.generation.to_string());
        labels.insert(label::REVISION.to_owned(), container.revision.to_string());

        // A node reports the anonymous volumes that it finds mounted.
        let mut spec = ContainerSpec { image: IMAGE.to_owned(), ..ContainerSpec::default() };
        if container.replica == "shop.db.1" {
            spec.mounts.push(Mount::volume("jaco_shop_data", "/data"));
            spec.mounts.push(Mount::volume("jaco.shop.db.1_scratch", "/scratch"));
        }

        let request = ContainerRequest {
            name: container_name(&replica),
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

    /// Reads a file in a volume of the engine.
    pub(super) fn read_volume_file(&self, path: &str) -> String {
        fs::read_to_string(self.path("volumes").join(path)).unwrap()
    }

    fn read_rows(&self) -> String {
        self.read_volume_file("jaco_shop_data/rows")
    }

    /// Starts the node, and checks and removes its notification target.
    pub(super) async fn start_node(&self) -> Node {
        let node = Node::builder(config(self.dir.path()).named(NODE_NAME.parse().unwrap()))
            .runtime(self.runtime.clone())
            .repo_tools(self.forge.connect(|_| {}))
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
        assert_notification_target(self.release, &node).await;
        client.remove_notification_target("pager").await.unwrap();
        node
    }
}

async fn assert_notification_target(release: &Release, node: &Node) {
    let targets = node.client().notification_targets().await.unwrap();
    let targets: Vec<_> = targets.iter().map(|t| (t.name.as_str(), t.kind, t.pending)).collect();
    assert_eq!(targets, [("pager", NotificationKind::Webhook, 0)]);

    // The API never returns the channel.
    let membership = node.membership().unwrap();
    let state = membership.state.newest();
    let channel = open_channel(&membership, &state.monitoring().targets["pager"]).unwrap();
    assert_eq!(channel.secret, release.webhook_secret);
}

/// Asserts that the state has the revisions, routes, tokens, volumes and policies of the release.
pub(super) async fn assert_state_is_whole(release: &Release, node: &Node) {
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
    assert_eq!(ids, release.volume_ids);
}

/// Waits until the node reports that the replicas run in these containers, in their previous generations.
async fn wait_for_takeover(
    release: &Release,
    client: &Client,
    containers: &BTreeMap<String, Option<Timestamp>>,
) {
    eventually(client, "the takeover of the containers", |client| async move {
        let view = client.status(&StatusQuery::default()).await.unwrap();
        let is_taken_over = |expected: &RunningContainer| {
            view.replicas().any(|replica| {
                replica.id.to_string() == expected.replica
                    && replica.state == ReplicaState::Running
                    && replica.generation == expected.generation
                    && replica.container.as_ref().is_some_and(|id| containers.contains_key(id))
            })
        };
        release.containers.iter().all(is_taken_over).then_some(())
    })
    .await;
}

/// Restores each backup of the release in turn, and checks the volume's content.
pub(super) async fn assert_backups_are_restored(host: &ReleasedHost, client: &Client) {
    let list = client.volume_backups(Some("shop/data")).await.unwrap();
    assert_eq!(list.problems, [""; 0]);

    for &(id, rows) in host.release.volume_backups {
        let backup = list.backups.iter().find(|backup| backup.id.starts_with(id)).unwrap();
        assert_eq!(backup.volumes.len(), 2, "{id} also has the anonymous volume");

        let options = RestoreOptions::new().with_latest_time(backup.taken_at);
        let restore = client.volume("shop/data").start_restore(&options).await.unwrap();
        let restored = restore.wait_at_most(TEST_TIMEOUT).await.unwrap();
        assert_eq!(restored.backup.unwrap().id, backup.id);
        assert_eq!(host.read_rows(), rows, "the content of {id}");
    }
}

/// Starts the node, runs further checks, and asserts that it leaves the containers and their data alone.
pub(super) async fn assert_takeover(
    release: &'static Release,
    now: Timestamp,
    check: impl AsyncFnOnce(&Client),
) {
    let host = ReleasedHost::with_running_containers(release, now).await;
    let containers = host.list_containers();
    check_data(&host.path("data")).unwrap();

    let node = host.start_node().await;
    let client = node.client();
    wait_for_takeover(release, &client, &containers).await;
    assert_state_is_whole(release, &node).await;
    check(&client).await;

    // The same files must lead to the same schedules and the same digests. Both releases have applied this project.
    let manifest = Manifest::read(Path::new(RELEASED).join("stacks/shop-a3453f5")).unwrap();
    let applied = client.deploy(&manifest).await.unwrap();
    assert!(!applied.changed, "{:#?}", applied.differences);
    wait_for_takeover(release, &client, &containers).await;

    node.shutdown().await.unwrap();
    assert_eq!(host.list_containers(), containers);
    assert_eq!(host.read_rows(), CURRENT_ROWS);
}

/// Returns the file `rows` of `shop/data` in a copy.
pub(super) async fn export_rows(client: &Client, copy: &str) -> String {
    let options = ExportOptions::new().with_copy(CopyId::from(copy));
    let export = client.volume("shop/data").start_export(&options).await.unwrap();
    let chunks: Vec<_> = export.download().await.unwrap().try_collect().await.unwrap();

    let exported = tempfile::tempdir().unwrap();
    tar::Archive::new(chunks.concat().as_slice()).unpack(exported.path()).unwrap();
    fs::read_to_string(exported.path().join("rows")).unwrap()
}

/// Asserts that a container of `web` gets the secret and the sent directory.
pub(super) async fn assert_new_container_gets_its_files(host: &ReleasedHost, client: &Client) {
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
