//! A mesh interface in memory.

use std::{
    collections::BTreeMap,
    net::IpAddr,
    sync::{Mutex, MutexGuard},
};

use async_trait::async_trait;
use jaco_model::sync::LockExt as _;
use tokio::sync::watch;

use crate::{
    MeshConfig, MeshDevice, MeshKey, MeshKind, MeshPeer, NetError, PeerChange, PeerStatus,
    PrivateKey,
    mesh::{changes, mtu::Path, settle},
    testing::MeshTampering,
};

/// A mesh interface in memory that records every change. Tests can tamper with it.
#[derive(Debug, Default)]
pub struct FakeMesh {
    device: Mutex<FakeDevice>,
    changed: watch::Sender<u64>,
}

#[derive(Debug, Default)]
struct FakeDevice {
    interface: Option<Interface>,
    /// The peers of the last `apply`.
    applied: Option<BTreeMap<MeshKey, MeshPeer>>,
    changes: Vec<PeerChange>,
}

#[derive(Debug, Default)]
struct Interface {
    config: MeshConfig,
    own: Option<MeshKey>,
    statuses: BTreeMap<MeshKey, PeerStatus>,
}

impl FakeMesh {
    fn device(&self) -> MutexGuard<'_, FakeDevice> {
        self.device.lock_anyway()
    }

    /// Returns every change of a peer so far, oldest first.
    #[must_use]
    pub fn changes(&self) -> Vec<PeerChange> {
        self.device().changes.clone()
    }

    /// Returns the public key in use.
    #[must_use]
    pub fn own(&self) -> Option<MeshKey> {
        self.device().interface.as_ref().and_then(|interface| interface.own)
    }

    /// Sets the status of a peer, including its endpoint, as if a packet had arrived from it.
    pub fn hear(&self, from: MeshKey, status: PeerStatus) {
        if let Some(interface) = &mut self.device().interface {
            if let Some(peer) = interface.config.peers.get_mut(&from) {
                peer.endpoint = status.endpoint;
            }
            interface.statuses.insert(from, status);
        }
    }

    /// Changes the interface without the node's knowledge; `None` deletes it.
    pub fn tamper(&self, change: impl FnOnce(&mut Option<MeshConfig>)) {
        {
            let mut device = self.device();
            let mut config = device.interface.as_ref().map(|interface| interface.config.clone());
            change(&mut config);
            device.interface = config.map(|config| {
                let interface = device.interface.take().unwrap_or_default();
                Interface { config, ..interface }
            });
        }
        self.changed.send_modify(|n| *n += 1);
    }
}

impl MeshTampering for FakeMesh {
    fn delete_interface(&self) {
        self.tamper(|config| *config = None);
    }

    fn flush_addresses(&self) {
        self.tamper(|config| config.iter_mut().for_each(|config| config.addresses.clear()));
    }
}

#[async_trait]
impl MeshDevice for FakeMesh {
    fn kind(&self) -> MeshKind {
        MeshKind::Fake
    }

    async fn apply(&self, key: &PrivateKey, config: &MeshConfig) -> Result<(), NetError> {
        config.check()?;
        {
            let mut device = self.device();
            let FakeDevice { interface, applied, changes: log } = &mut *device;
            let interface = interface.get_or_insert_default();
            let peers = settle(&config.peers, applied.as_ref(), &interface.statuses);
            log.extend(changes(&interface.config.peers, &peers));
            interface.statuses.retain(|key, _| peers.contains_key(key));
            for (key, peer) in &peers {
                interface.statuses.entry(*key).or_default().endpoint = peer.endpoint;
            }
            interface.own = Some(key.public());
            interface.config = MeshConfig { peers, ..config.clone() };
            *applied = Some(config.peers.clone());
        }
        self.changed.send_modify(|n| *n += 1);
        Ok(())
    }

    async fn read(&self) -> Result<Option<MeshConfig>, NetError> {
        Ok(self.device().interface.as_ref().map(|interface| interface.config.clone()))
    }

    async fn peers(&self) -> Result<BTreeMap<MeshKey, PeerStatus>, NetError> {
        let device = self.device();
        Ok(device.interface.as_ref().map(|i| i.statuses.clone()).unwrap_or_default())
    }

    async fn path(&self, _: IpAddr) -> Result<Option<Path>, NetError> {
        Ok(None)
    }

    async fn remove(&self) -> Result<(), NetError> {
        let mut device = self.device();
        device.interface = None;
        device.applied = None;
        drop(device);
        self.changed.send_modify(|n| *n += 1);
        Ok(())
    }

    fn watch(&self) -> watch::Receiver<u64> {
        self.changed.subscribe()
    }
}
