//! The private key of this node's mesh interface: in its file, in the device, and as reported to the cluster.
//!
//! In: a file. Out: the key for the device, and the mesh facts to report. A new key is written to its file
//! before its public half is reported. The device keeps the old key until the replicated state contains the new
//! one, because packets with a key that the members do not know are lost. After an interruption, the next start
//! continues with the key in the file. This module must not decide when to rotate the key.

use std::sync::Arc;

use jaco_model::model::{Actor, MeshFacts, MeshKey};
use jaco_net::{
    PrivateKey,
    mesh::{KeyFile, KeyFileError},
};
use tokio::{sync::watch, task::spawn_blocking};

/// The keys that the device may use.
#[derive(Debug, Clone)]
pub(crate) struct MeshKeys {
    current: Arc<PrivateKey>,
    /// The previous key, until the cluster knows the current one.
    former: Option<Arc<PrivateKey>>,
}

impl MeshKeys {
    /// Returns the key that the device must use. `known` is the node's key in the replicated state. Pure.
    pub(crate) fn active_key(&self, known: Option<MeshKey>) -> &PrivateKey {
        match &self.former {
            Some(former) if known == Some(former.public()) => former,
            _ => &self.current,
        }
    }
}

/// The mesh facts that this node reports to the cluster, and the actor that caused the change.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct MeshAnnouncement {
    pub(crate) facts: MeshFacts,
    pub(crate) by: Actor,
}

/// Stores the private key of this node's mesh interface.
#[derive(Debug)]
pub(crate) struct MeshKeyStore {
    file: KeyFile,
    keys: watch::Sender<MeshKeys>,
    announcement: watch::Sender<Option<MeshAnnouncement>>,
}

impl MeshKeyStore {
    /// Loads the key from the file, or creates the file with a new key. `facts` returns the mesh facts for a
    /// key.
    ///
    /// # Errors
    /// Fails if the file cannot be read or written, does not contain a key, or is readable by other users.
    pub(crate) fn open(
        file: KeyFile,
        facts: impl FnOnce(&PrivateKey) -> MeshFacts,
        by: Actor,
    ) -> Result<Self, KeyFileError> {
        let current = file.load_or_create()?;
        let facts = facts(&current);
        let announcement = watch::Sender::new(Some(MeshAnnouncement { facts, by }));
        let keys = watch::Sender::new(MeshKeys { current: Arc::new(current), former: None });
        Ok(Self { file, keys, announcement })
    }

    /// Returns the public half of the current key.
    pub(crate) fn public(&self) -> MeshKey {
        self.keys.borrow().current.public()
    }

    /// Returns a receiver for the keys that the device may use.
    pub(crate) fn keys(&self) -> watch::Receiver<MeshKeys> {
        self.keys.subscribe()
    }

    /// Returns a receiver for the mesh facts to report.
    pub(crate) fn announcement(&self) -> watch::Receiver<Option<MeshAnnouncement>> {
        self.announcement.subscribe()
    }

    /// Creates a new key, saves it and reports it. The device uses it once the cluster knows it.
    ///
    /// # Errors
    /// Fails if the file cannot be written. Nothing has changed then.
    pub(crate) async fn rotate(&self, by: Actor) -> Result<(), KeyFileError> {
        let file = self.file.clone();
        let written = spawn_blocking(move || {
            let next = PrivateKey::generate();
            file.replace(&next).map(|()| next)
        });
        let next = match written.await {
            Ok(next) => Arc::new(next?),
            Err(panic) => std::panic::resume_unwind(panic.into_panic()),
        };
        let public_key = next.public();
        self.keys.send_modify(|keys| {
            let former = std::mem::replace(&mut keys.current, next);
            keys.former = Some(former);
        });
        self.announcement.send_modify(|announcement| {
            if let Some(announcement) = announcement {
                announcement.facts.public_key = public_key;
                announcement.by = by;
            }
        });
        Ok(())
    }

    /// Discards the former key. Call this once the device uses the current one.
    pub(crate) fn discard_former(&self) {
        // No wake-up is needed: the device keeps its key.
        self.keys.send_if_modified(|keys| {
            keys.former = None;
            false
        });
    }
}

#[cfg(test)]
mod tests {
    use jaco_model::model::MeshKind;

    use super::*;

    fn actor(name: &str) -> Actor {
        Actor { identity: name.parse().unwrap(), uid: None, node: None }
    }

    fn store(path: &std::path::Path) -> MeshKeyStore {
        let facts = |key: &PrivateKey| MeshFacts {
            public_key: key.public(),
            endpoint: "192.0.2.1:51820".parse().unwrap(),
            device: MeshKind::Fake,
            reason: None,
        };
        MeshKeyStore::open(KeyFile::at(path), facts, actor("start")).unwrap()
    }

    #[tokio::test]
    async fn the_device_keeps_the_former_key_until_the_members_know_the_new_one() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("private.key");
        let store = store(&path);
        let former = store.public();
        let keys = store.keys();
        let device_key = |known| keys.borrow().active_key(known).public();
        assert_eq!(device_key(None), former, "nobody knows a node that has just been made");

        store.rotate(actor("boss")).await.unwrap();
        let next = store.public();
        assert_ne!(next, former);
        assert_eq!(KeyFile::at(&path).load().unwrap().unwrap().public(), next);
        let announcement = store.announcement().borrow().clone().unwrap();
        assert_eq!((announcement.facts.public_key, announcement.by), (next, actor("boss")));
        assert_eq!(device_key(Some(former)), former);
        assert_eq!(device_key(Some(next)), next);

        store.discard_former();
        assert_eq!(store.keys().borrow().active_key(Some(former)).public(), next);
    }

    #[tokio::test]
    async fn a_start_goes_on_with_the_key_in_the_file() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("private.key");
        let before = store(&path);
        before.rotate(actor("boss")).await.unwrap();
        let after = store(&path);
        assert_eq!(after.public(), before.public());
        let announcement = after.announcement().borrow().clone().unwrap();
        assert_eq!(announcement.facts.public_key, before.public());
    }

    #[tokio::test]
    async fn a_key_that_cannot_be_kept_is_not_used() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("wg/private.key");
        let store = store(&path);
        let former = store.public();
        std::fs::remove_dir_all(path.parent().unwrap()).unwrap();
        std::fs::write(path.parent().unwrap(), "in the way").unwrap();
        store.rotate(actor("boss")).await.unwrap_err();
        assert_eq!(store.public(), former);
        assert_eq!(store.announcement().borrow().as_ref().unwrap().facts.public_key, former);
    }
}
