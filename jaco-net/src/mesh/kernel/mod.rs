//! The mesh with the kernel's WireGuard.
//!
//! Input is a key and a [`MeshConfig`]; output is an interface in the kernel. It outlives this process, and the next
//! process takes it over. So each change is computed from the state that the kernel reports, not from earlier calls. It
//! must never remove a peer that is still desired, not even briefly, because its session would be lost.

mod message;
mod socket;

use std::{collections::BTreeMap, net::IpAddr, sync::Arc};

use async_trait::async_trait;
use rtnetlink::packet_route::link::InfoKind;
use tokio::sync::{Mutex, watch};

use self::message::WireguardState;
pub(super) use self::socket::probe;
use super::{
    MeshConfig, MeshDevice, MeshKey, MeshKind, MeshPeer, PeerStatus, PrivateKey, changes,
    link::{InterfaceFilter, Link, Links, Watcher, destinations},
    mtu::Path,
    path_mtu, settle,
};
use crate::NetError;

/// The kernel's WireGuard with one interface.
#[derive(Debug, Clone)]
pub struct KernelMesh {
    name: Arc<str>,
    /// The peers of the last `apply`. Its lock also serializes changes of the interface.
    applied: Arc<Mutex<Option<BTreeMap<MeshKey, MeshPeer>>>>,
    watcher: Arc<Watcher>,
}

impl KernelMesh {
    /// Manages the interface of this name, normally [`super::INTERFACE`]. Changes nothing yet.
    #[must_use]
    pub fn named(name: &str) -> Self {
        let watcher = Arc::new(Watcher::new(InterfaceFilter::Named(name.to_owned())));
        Self { name: name.into(), applied: Arc::default(), watcher }
    }

    /// Returns the existing interface, or creates it.
    async fn ensure_interface(&self, links: &Links) -> Result<Link, NetError> {
        if let Some(link) = links.find(&self.name).await? {
            if link.kind == Some(InfoKind::Wireguard) {
                return Ok(link);
            }
            links.remove_leftover(&self.name, &link).await?;
        }
        links.create_wireguard(&self.name).await?;
        let created = links.find(&self.name).await?;
        created.ok_or_else(|| NetError::Refused {
            what: "interface",
            source: "it disappeared right after its creation".into(),
        })
    }

    /// Reads the interface; `None` if there is none of WireGuard.
    async fn read_state(&self) -> Result<Option<(Links, Link, WireguardState)>, NetError> {
        let links = Links::connect()?;
        let Some(link) = links.find(&self.name).await? else { return Ok(None) };
        if link.kind != Some(InfoKind::Wireguard) {
            return Ok(None);
        }
        let held = socket::read(link.index).await?;
        Ok(held.map(|held| (links, link, held)))
    }
}

#[async_trait]
impl MeshDevice for KernelMesh {
    fn kind(&self) -> MeshKind {
        MeshKind::Kernel
    }

    async fn apply(&self, key: &PrivateKey, config: &MeshConfig) -> Result<(), NetError> {
        config.check()?;
        let mut applied = self.applied.lock().await;
        let links = Links::connect()?;
        let link = self.ensure_interface(&links).await?;
        let held = socket::read(link.index).await?.unwrap_or_default();
        let peers = settle(&config.peers, applied.as_ref(), &held.statuses);
        let key = (held.public_key != Some(key.public())).then_some(key);
        let port = (held.listen_port != config.listen_port).then_some(config.listen_port);
        let changes = changes(&held.peers, &peers);
        // This comes before the interface is set up, because that binds the port.
        socket::write(link.index, message::build_requests(key, port, &changes, &held.peers))
            .await?;
        links.configure(&link, config).await?;
        *applied = Some(config.peers.clone());
        links.set_routes(link.index, &destinations(config)).await
    }

    async fn read(&self) -> Result<Option<MeshConfig>, NetError> {
        let Some((links, link, held)) = self.read_state().await? else { return Ok(None) };
        Ok(Some(MeshConfig {
            addresses: links.addresses(link.index).await?,
            listen_port: held.listen_port,
            mtu: link.mtu,
            peers: held.peers,
        }))
    }

    async fn peers(&self) -> Result<BTreeMap<MeshKey, PeerStatus>, NetError> {
        Ok(self.read_state().await?.map(|(_, _, held)| held.statuses).unwrap_or_default())
    }

    async fn path(&self, endpoint: IpAddr) -> Result<Option<Path>, NetError> {
        path_mtu(endpoint, &self.name).await
    }

    async fn remove(&self) -> Result<(), NetError> {
        let mut applied = self.applied.lock().await;
        *applied = None;
        let links = Links::connect()?;
        match links.find(&self.name).await? {
            Some(link) => links.remove_leftover(&self.name, &link).await,
            None => Ok(()),
        }
    }

    fn watch(&self) -> watch::Receiver<u64> {
        self.watcher.subscribe()
    }
}
