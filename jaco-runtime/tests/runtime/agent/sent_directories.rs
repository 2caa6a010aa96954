//! A sent directory follows the client until a container has written to it.

use std::{
    fs,
    os::unix::fs::{PermissionsExt as _, symlink},
    path::{Path, PathBuf},
};

use jaco_runtime::{ContainerRuntime, container::VolumeRequest};

use super::{sent::*, volume_waits::with_mounts, *};

const VOLUME: &str = "jaco_shop_dir.data";

/// A node whose volumes have real directories.
pub(crate) struct DiskNode {
    pub(crate) node: Node<FakeRuntime>,
    pub(crate) scratch: tempfile::TempDir,
}

impl DiskNode {
    /// Starts a node without replicas.
    pub(crate) fn new() -> Self {
        let engine = FakeRuntime::new();
        let scratch = tempfile::tempdir().unwrap();
        engine.keep_volumes_in(scratch.path());
        let directory = Some(scratch.path().join("agent"));
        Self { node: Node::start_in(&engine, sample::assignment([]), directory), scratch }
    }

    pub(crate) async fn run(&mut self, replica: AssignedReplica) {
        let id = replica.id.to_string();
        let added = sample::assignment([replica]);
        self.node.change(|a| {
            a.replicas.extend(added.replicas);
            a.networks.extend(added.networks);
        });
        self.node.until_state(&id, ReplicaState::Running).await;
    }

    pub(crate) async fn update(&mut self, files: Vec<AssignedFile>) {
        self.node.change_replica(WEB, |replica| send(replica, files));
        self.node.until_state(WEB, ReplicaState::Running).await;
    }

    pub(crate) async fn is_written(&self, volume: &str, sent: Option<&AssignedFile>) -> bool {
        let files = self.node.agent.as_ref().unwrap().volume_files();
        files.is_written(volume, sent.map(|sent| &*sent.content.0)).await.unwrap()
    }

    fn path(&self, name: &str) -> PathBuf {
        self.scratch.path().join(VOLUME).join(name)
    }

    fn read(&self, name: &str) -> String {
        fs::read_to_string(self.path(name)).unwrap_or_default()
    }
}

fn with_directory(mounts: impl Into<Vec<Mount>>, files: Vec<AssignedFile>) -> AssignedReplica {
    let mut replica = AssignedReplica { files, ..with_mounts(WEB, mounts) };
    change_facts(&mut replica, |facts| facts.directories = vec![VOLUME.to_owned()]);
    replica
}

fn writer(files: &[(&str, &str)]) -> AssignedReplica {
    with_directory([Mount::volume(VOLUME, "/data")], vec![directory("/data", files)])
}

#[tokio::test(start_paused = true)]
async fn an_unwritten_directory_follows_the_archive() {
    let mut disk = DiskNode::new();
    assert!(!disk.is_written(VOLUME, None).await, "it does not exist");
    disk.run(writer(&[("a", "1"), ("old/b", "1"), ("c", "1"), ("d/e", "1")])).await;
    fs::set_permissions(disk.path("a"), fs::Permissions::from_mode(0o600)).unwrap();
    disk.node.restart().await;
    assert!(!disk.is_written(VOLUME, None).await, "modes do not count");
    disk.update(vec![directory("/data", &[("a", "2"), ("c/f", "2"), ("d", "2")])]).await;
    assert_eq!(["a", "c/f", "d"].map(|name| disk.read(name)), ["2"; 3]);
    let mode = |name| fs::metadata(disk.path(name)).unwrap().permissions().mode() & 0o777;
    assert_eq!(["", "a", "c"].map(mode), [0o750, 0o640, 0o750]);
    assert!(!disk.path("old").exists() && !disk.is_written(VOLUME, None).await);
    assert_eq!(disk.node.engine.count(Op::CopyIn), 0);

    disk.node.engine.remove_behind(NAME).remove_volume(VOLUME).await.unwrap();
    disk.update(vec![directory("/data", &[("a", "3")])]).await;
    assert_eq!(disk.read("a"), "3", "a new volume of the same name is filled");
}

#[tokio::test(start_paused = true)]
async fn a_written_directory_is_left_alone_and_its_links_are_not_followed() {
    let writes: [fn(&Path, &Path); 6] = [
        |root, _| fs::write(root.join("sub/b"), "9").unwrap(),
        |root, _| fs::remove_file(root.join("sub/b")).unwrap(),
        |root, _| fs::File::create(root.join("db")).unwrap().set_len(50 << 30).unwrap(),
        |root, outside| {
            fs::remove_dir_all(root.join("sub")).unwrap();
            symlink(outside, root.join("sub")).unwrap();
        },
        |root, outside| {
            fs::remove_file(root.join("sub/b")).unwrap();
            symlink(outside.join("b"), root.join("sub/b")).unwrap();
        },
        |root, _| {
            fs::remove_file(root.join("empty")).unwrap();
            rustix::fs::mkfifoat(rustix::fs::CWD, root.join("empty"), 0o600.into()).unwrap();
        },
    ];
    for (case, write) in writes.into_iter().enumerate() {
        let mut disk = DiskNode::new();
        let outside = tempfile::tempdir().unwrap();
        fs::write(outside.path().join("b"), "1").unwrap();
        disk.run(writer(&[("a", "1"), ("empty", ""), ("sub/b", "1")])).await;
        write(&disk.path(""), outside.path());
        assert!(disk.is_written(VOLUME, None).await, "{case}");
        let next = directory("/data", &[("a", "2"), ("sub/b", "2")]);
        disk.update(vec![next, file("/data/sub/new/secret", "")]).await;
        assert_eq!(disk.read("a"), "1", "{case}");
        assert_eq!(fs::read_dir(outside.path()).unwrap().count(), 1, "{case}");
        assert_eq!(fs::read(outside.path().join("b")).unwrap(), b"1", "{case}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_volume_without_a_fingerprint_is_unwritten_if_it_equals_what_was_sent() {
    let mut disk = DiskNode::new();
    let request = VolumeRequest { name: VOLUME.to_owned(), ..Default::default() };
    disk.node.engine.create_volume(&request).await.unwrap();
    assert!(!disk.is_written(VOLUME, None).await, "it is empty");
    fs::write(disk.path("a"), "1").unwrap();
    assert!(disk.is_written(VOLUME, None).await);
    assert!(disk.is_written(VOLUME, Some(&directory("/data", &[("a", "2")]))).await);
    assert!(!disk.is_written(VOLUME, Some(&directory("/data", &[("a", "1")]))).await);
    disk.run(writer(&[("a", "2")])).await;
    assert_eq!(disk.read("a"), "2");
}

#[tokio::test(start_paused = true)]
async fn mount_points_and_subpaths_are_created_and_are_not_writes() {
    let mut part = Mount::volume(VOLUME, "/db");
    if let MountSource::Volume { subpath, .. } = &mut part.source {
        *subpath = Some("parts/db".to_owned());
    }
    let mounts = [
        Mount { read_only: true, ..Mount::volume(VOLUME, "/data") },
        Mount::volume("cache", "/data/var/cache"),
        Mount::volume("deeper", "/data/var/cache/deeper"),
        part,
        content("/backup", true),
        Mount::volume("dumps", "/backup/all/db"),
    ];
    let files = |text| {
        let sent = ["/data", "/db", "/backup"].map(|target| directory(target, &[("a", text)]));
        [sent.to_vec(), vec![file("/db/key", "secret")]].concat()
    };
    let mut disk = DiskNode::new();
    disk.run(with_directory(mounts, files("1"))).await;
    disk.update(files("2")).await;
    assert_eq!(disk.read("a"), "2");
    assert_eq!(fs::read_dir(disk.path("var/cache")).unwrap().count(), 0);
    assert_eq!(fs::read(disk.path("parts/db/key")).unwrap(), b"");
    assert!(!disk.is_written(VOLUME, None).await);
    fs::write(disk.path("parts/db/rows"), "").unwrap();
    assert!(disk.is_written(VOLUME, None).await);
}

#[tokio::test(start_paused = true)]
async fn without_a_path_a_directory_is_filled_through_the_engine() {
    let engine = FakeRuntime::new();
    let mut node = Node::start(&engine, sample::assignment([writer(&[("a", "1")])]));
    node.until_state(WEB, ReplicaState::Running).await;
    assert_eq!(engine.file(NAME, "/data/a").unwrap(), b"1");
    let files = node.agent.as_ref().unwrap().volume_files();
    assert!(files.is_written(VOLUME, None).await.unwrap());
    assert_eq!(files.size(VOLUME).await, None);
}

#[tokio::test(start_paused = true)]
async fn the_size_counts_each_file_once_and_follows_no_links() {
    let mut disk = DiskNode::new();
    let outside = tempfile::tempdir().unwrap();
    disk.run(writer(&[("sub/a", &"x".repeat(1 << 20))])).await;
    fs::write(outside.path().join("b"), vec![1; 4 << 20]).unwrap();
    symlink(outside.path(), disk.path("link")).unwrap();
    fs::hard_link(disk.path("sub/a"), disk.path("again")).unwrap();
    let files = disk.node.agent.as_ref().unwrap().volume_files();
    let size = files.size(VOLUME).await;
    assert_eq!(size.map(|bytes| bytes >> 20), Some(1));
    assert_eq!(files.size(disk.path("").to_str().unwrap()).await, size);
    assert_eq!(files.size(disk.path("link/").to_str().unwrap()).await, None);
    assert_eq!(files.size("missing").await, None);
}
