//! The data directory and its lock, which allows one node at a time.
//!
//! | path | content |
//! |---|---|
//! | `containers/` | files that containers may change or execute; managed by the container runtime |
//! | `builds/` | output of the last build of each deployment |
//! | `contents/` | encrypted files of manifests |
//! | `images/` | layers of images that other programs are sending to this node |
//! | `agent/` | finished container hooks, fetched images, and marks while the node is cut off, shut down or [returns] |
//! | `raft/` | log, vote and snapshots |
//! | `node/` | `ca.crt`, the node's certificate and key, `member.json` |
//! | `rejoining/` | the next content of `node/`, while the node joins its restored cluster |
//! | `keys/` | data keys, encrypted with the node's own key |
//! | `wg/` | private key of the mesh |
//! | `restore/` | a backup from which the next start creates the cluster |
//! | `upgrade/` | requests, records and marks of [upgrades](super::upgrades) |
//! | `lock` | locked while a node runs |
//! | `leaving` | exists while the data of a former cluster is being deleted |
//!
//! [returns]: DataDirectory::mark_returned

use std::{
    collections::BTreeMap,
    fs::{self, File, OpenOptions, TryLockError},
    io,
    os::unix::fs::OpenOptionsExt as _,
    path::{Path, PathBuf},
};

use jaco_model::model::{ClusterId, NodeId, NodeName};
use jaco_raft::raft::Member;
use rustix::fs::{FlockOperation, flock};
use serde::{Deserialize, Serialize};

use super::error::NodeError;

const NODE_DIRECTORY: &str = "node";

/// The data directory of this node. It stays locked while this value exists.
#[derive(Debug)]
pub(crate) struct DataDirectory {
    path: PathBuf,
    /// `None` while another daemon has the lock, so that this process may only read.
    _lock: Option<File>,
}

/// The membership of a node in its cluster. This file is written last when a node becomes a member, so
/// everything in it is committed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct MemberFile {
    pub(crate) cluster: ClusterId,
    pub(crate) node: NodeId,
    pub(crate) name: NodeName,
    /// The other members at the time of the join. The node contacts them until its log contains members.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) others: BTreeMap<NodeId, Member>,
}

impl DataDirectory {
    /// Creates the directory (mode 0700) if it is missing, checks that it is writable, and locks it.
    pub(crate) fn open(path: &Path) -> Result<Self, NodeError> {
        let failed = |operation| {
            let path = path.to_owned();
            move |source| NodeError::DataDirectory { operation, path, source }
        };
        jaco_durable::create_private_directory(path).map_err(failed("create"))?;
        let lock = OpenOptions::new()
            .create(true)
            .truncate(false)
            .write(true)
            .mode(0o600)
            .open(path.join("lock"))
            .map_err(failed("write to"))?;
        match flock(&lock, FlockOperation::NonBlockingLockExclusive) {
            Ok(()) => {
                let opened = Self { path: path.to_owned(), _lock: Some(lock) };
                opened.continue_deletion()?;
                opened.finish_rejoin()?;
                Ok(opened)
            }
            Err(rustix::io::Errno::WOULDBLOCK) => {
                Err(NodeError::DataDirectoryInUse(path.to_owned()))
            }
            Err(e) => Err(failed("lock")(e.into())),
        }
    }

    /// Locks the directory of a stopped node to read it. Creates nothing, and continues nothing that was interrupted.
    pub(crate) fn open_stopped(path: &Path) -> Result<Self, NodeError> {
        let failed =
            |source| NodeError::DataDirectory { operation: "read", path: path.to_owned(), source };
        let lock = File::open(path.join("lock")).map_err(failed)?;
        match lock.try_lock() {
            Ok(()) => Ok(Self { path: path.to_owned(), _lock: Some(lock) }),
            Err(TryLockError::WouldBlock) => Err(NodeError::DataDirectoryInUse(path.to_owned())),
            Err(TryLockError::Error(e)) => Err(failed(e)),
        }
    }

    /// Returns the directory of a running node, to read it. Takes no lock.
    pub(super) fn of_running(path: &Path) -> Self {
        Self { path: path.to_owned(), _lock: None }
    }

    pub(crate) fn path(&self) -> &Path {
        &self.path
    }
    pub(crate) fn raft(&self) -> PathBuf {
        self.path.join("raft")
    }
    pub(crate) fn node(&self) -> PathBuf {
        self.path.join(NODE_DIRECTORY)
    }
    pub(crate) fn rejoining(&self) -> PathBuf {
        self.path.join("rejoining")
    }
    pub(crate) fn agent(&self) -> PathBuf {
        self.path.join("agent")
    }
    pub(crate) fn build_logs(&self) -> PathBuf {
        self.path.join("builds")
    }
    pub(crate) fn contents(&self) -> PathBuf {
        self.path.join("contents")
    }
    pub(crate) fn images(&self) -> PathBuf {
        self.path.join("images")
    }

    /// Returns the directory for recorded usage and the logs of removed containers.
    pub(crate) fn history(&self) -> PathBuf {
        self.path.join("history")
    }
    pub(crate) fn mesh_key(&self) -> PathBuf {
        self.mesh().join("private.key")
    }
    fn mesh(&self) -> PathBuf {
        self.path.join("wg")
    }
    pub(crate) fn upgrade(&self) -> PathBuf {
        self.path.join("upgrade")
    }
    pub(crate) fn keys(&self) -> PathBuf {
        self.path.join("keys")
    }

    /// Returns the path of the mark that [`Self::mark_returned`] writes.
    pub(crate) fn return_mark(&self) -> PathBuf {
        self.agent().join("returned")
    }

    /// Returns the path of the mark with which a daemon leaves it to the next one to suspend the
    /// standing copies on this node.
    pub(crate) fn suspension_mark(&self) -> PathBuf {
        self.agent().join("suspending")
    }

    /// Returns the membership of this node, if it has one.
    pub(crate) fn member(&self) -> Result<Option<MemberFile>, NodeError> {
        read_member(&self.path)
    }

    /// Saves the membership of this node.
    pub(crate) fn save_member(&self, member: &MemberFile) -> Result<(), NodeError> {
        write_member(&self.node(), member)
    }

    /// Decides that this node continues as `member`, with the certificates in [`Self::rejoining`]. After a crash, the
    /// next start finishes it.
    pub(crate) fn decide_rejoin(&self, member: &MemberFile) -> Result<(), NodeError> {
        write_member(&self.rejoining(), member)
    }

    /// Replaces the membership and its raft log by the decided one, if there is one. Keeps everything else.
    pub(crate) fn finish_rejoin(&self) -> Result<(), NodeError> {
        let next = self.rejoining();
        if !check_exists(&member_path(&next))? {
            return Ok(());
        }
        self.mark_returned()?;
        remove_directory(&self.raft())?;
        remove_directory(&self.node())?;
        jaco_durable::flush_directory_of(&next)
            .and_then(|()| jaco_durable::rename(&next, &self.node()))
            .map_err(|source| NodeError::DataDirectory {
                operation: "write to",
                path: next,
                source,
            })
    }

    /// Records that this host may return from another incarnation of its cluster, with containers and networks that
    /// the present one does not know.
    pub(crate) fn mark_returned(&self) -> Result<(), NodeError> {
        let path = self.return_mark();
        write_mark(&path).map_err(|source| NodeError::DataDirectory {
            operation: "write to",
            path,
            source,
        })
    }

    /// Deletes all data of the cluster. After a crash, the next start continues: otherwise it would take the
    /// remaining log for an interrupted creation of a cluster.
    pub(crate) fn delete_cluster_data(&self) -> Result<(), NodeError> {
        let mark = self.deletion_mark();
        write_mark(&mark).map_err(deletion_error(&mark))?;
        self.continue_deletion()
    }

    /// Continues an interrupted [`Self::delete_cluster_data`], if there is one.
    fn continue_deletion(&self) -> Result<(), NodeError> {
        let mark = self.deletion_mark();
        if !check_exists(&mark)? {
            return Ok(());
        }
        let directories = [
            self.node(),
            self.rejoining(),
            self.agent(),
            self.build_logs(),
            self.contents(),
            self.images(),
            self.history(),
            self.mesh(),
            self.keys(),
            self.raft(),
        ];
        for directory in directories {
            remove_directory(&directory)?;
        }
        jaco_durable::flush_directory_of(&mark).map_err(deletion_error(&mark))?;
        fs::remove_file(&mark).map_err(deletion_error(&mark))?;
        jaco_durable::flush_directory_of(&mark).map_err(deletion_error(&mark))
    }

    /// Returns the path of the mark that exists while the data of a cluster is being deleted.
    fn deletion_mark(&self) -> PathBuf {
        self.path.join("leaving")
    }
}

/// Returns the membership of the node with this data directory, without locking it.
pub(crate) fn read_member(data_dir: &Path) -> Result<Option<MemberFile>, NodeError> {
    let path = member_path(&data_dir.join(NODE_DIRECTORY));
    match fs::read(&path) {
        Ok(bytes) => serde_json::from_slice(&bytes)
            .map(Some)
            .map_err(|source| NodeError::Damaged { path, source }),
        Err(e) if e.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(source) => Err(NodeError::DataDirectory { operation: "read", path, source }),
    }
}

/// Creates an empty file that survives a crash, and its directory.
pub(crate) fn write_mark(path: &Path) -> io::Result<()> {
    if let Some(directory) = path.parent() {
        jaco_durable::create_private_directory(directory)?;
    }
    jaco_durable::write_file(path, 0o600, b"")
}

/// Returns whether a file exists. A failure to find that out is an error.
fn check_exists(path: &Path) -> Result<bool, NodeError> {
    path.try_exists().map_err(|source| NodeError::DataDirectory {
        operation: "read",
        path: path.to_owned(),
        source,
    })
}

/// Returns the path of the membership among the certificates of a node.
fn member_path(directory: &Path) -> PathBuf {
    directory.join("member.json")
}

fn write_member(directory: &Path, member: &MemberFile) -> Result<(), NodeError> {
    let path = member_path(directory);
    let text = serde_json::to_vec(member).expect("a member has only strings and numbers");
    jaco_durable::create_private_directory(directory)
        .and_then(|()| jaco_durable::write_file(&path, 0o644, &text))
        .map_err(|source| NodeError::DataDirectory { operation: "write to", path, source })
}

/// Removes a directory with its content. Does nothing if it does not exist.
fn remove_directory(path: &Path) -> Result<(), NodeError> {
    match fs::remove_dir_all(path) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(deletion_error(path)(error)),
        _ => Ok(()),
    }
}

fn deletion_error(path: &Path) -> impl FnOnce(io::Error) -> NodeError {
    let path = path.to_owned();
    move |source| NodeError::DataDirectory { operation: "empty", path, source }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt as _;

    use super::*;

    #[test]
    fn the_directory_is_private_and_has_one_user() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("a/b");
        let first = DataDirectory::open(&path).unwrap();
        assert_eq!(fs::metadata(&path).unwrap().permissions().mode() & 0o777, 0o700);
        assert!(matches!(
            DataDirectory::open(&path),
            Err(NodeError::DataDirectoryInUse(p)) if p == path
        ));
        drop(first);
        DataDirectory::open(&path).unwrap();
    }

    #[test]
    fn what_is_no_directory_is_refused() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("file");
        fs::write(&path, "").unwrap();
        let error = DataDirectory::open(&path).unwrap_err();
        assert!(matches!(error, NodeError::DataDirectory { operation: "create", .. }), "{error}");
    }

    #[test]
    fn a_cluster_that_was_half_forgotten_in_a_crash_is_forgotten_by_the_next_start() {
        let dir = tempfile::tempdir().unwrap();
        let data = DataDirectory::open(dir.path()).unwrap();
        for part in [data.node(), data.keys(), data.raft()] {
            fs::create_dir(&part).unwrap();
            fs::write(part.join("file"), "x").unwrap();
        }
        // The crash happened when only the membership was deleted.
        fs::write(data.deletion_mark(), "").unwrap();
        fs::remove_dir_all(data.node()).unwrap();
        drop(data);
        let data = DataDirectory::open(dir.path()).unwrap();
        assert!(!data.raft().exists() && !data.keys().exists() && !data.deletion_mark().exists());
        data.delete_cluster_data().unwrap();
    }

    #[test]
    fn a_decided_change_to_another_incarnation_is_finished_by_the_next_start() {
        let member = |node| MemberFile {
            cluster: "6f0c1f4e-4d1c-4a52-9b5c-0d2d1f3f5a6b".parse().unwrap(),
            node: NodeId(node),
            name: "a".parse().unwrap(),
            others: BTreeMap::new(),
        };
        // The crash happened before the decision, after it, and after each step.
        for steps in 0..4 {
            let dir = tempfile::tempdir().unwrap();
            let data = DataDirectory::open(dir.path()).unwrap();
            data.save_member(&member(1)).unwrap();
            for part in [data.keys(), data.agent(), data.raft(), data.rejoining()] {
                fs::create_dir(&part).unwrap();
                fs::write(part.join("file"), "x").unwrap();
            }
            if steps > 0 {
                data.decide_rejoin(&member(7)).unwrap();
            }
            for done in [data.raft(), data.node()].iter().take(steps.max(1) - 1) {
                fs::remove_dir_all(done).unwrap();
            }
            drop(data);
            let data = DataDirectory::open(dir.path()).unwrap();
            let expected = if steps > 0 { 7 } else { 1 };
            assert_eq!(data.member().unwrap(), Some(member(expected)), "{steps}");
            assert_eq!(data.raft().exists(), steps == 0);
            assert_eq!(data.return_mark().exists(), steps > 0);
            assert_eq!(data.node().join("file").exists(), steps > 0, "the next certificates");
            assert_eq!(data.rejoining().exists(), steps == 0);
            assert!(data.keys().join("file").exists() && data.agent().join("file").exists());
        }
    }

    #[test]
    fn membership_is_kept_and_damage_is_told() {
        let dir = tempfile::tempdir().unwrap();
        let data = DataDirectory::open(dir.path()).unwrap();
        assert_eq!(data.member().unwrap(), None);
        let member = MemberFile {
            cluster: "6f0c1f4e-4d1c-4a52-9b5c-0d2d1f3f5a6b".parse().unwrap(),
            node: NodeId(1),
            name: "a".parse().unwrap(),
            others: BTreeMap::from([(NodeId(2), Member::default())]),
        };
        data.save_member(&member).unwrap();
        assert_eq!(data.member().unwrap(), Some(member));
        fs::write(member_path(&data.node()), "{").unwrap();
        assert!(matches!(data.member(), Err(NodeError::Damaged { .. })));
    }

    #[test]
    fn a_mark_that_cannot_be_examined_is_not_an_absent_one() {
        for mark in ["leaving", "rejoining"] {
            let dir = tempfile::tempdir().unwrap();
            std::os::unix::fs::symlink(mark, dir.path().join(mark)).unwrap();

            let opened = DataDirectory::open(dir.path()).and_then(|data| data.finish_rejoin());
            let is_refused =
                matches!(opened, Err(NodeError::DataDirectory { operation: "read", .. }));
            assert!(is_refused, "{mark}: {opened:?}");
        }
    }
}
