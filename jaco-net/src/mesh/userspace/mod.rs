//! The mesh with WireGuard in this process, over a TUN interface.
//!
//! Input is a key and a [`MeshConfig`]; output is an interface with encrypted tunnels. The interface outlives this process
//! with its addresses and routes, and the next process continues with it. Until then its packets are dropped, but never
//! take another way. If the interface is deleted while the process runs, the watchers are woken and the next `apply`
//! creates it again. A change of the configuration must never delay packets.

mod failure_signal;
mod tun;
mod tunnel;
mod udp;
mod udp_receiver;

use std::{collections::BTreeMap, net::IpAddr, sync::Arc};

use async_trait::async_trait;
use tokio::sync::{Mutex, watch};

use self::tunnel::Tunnel;
use super::{
    MeshConfig, MeshDevice, MeshKey, MeshKind, MeshPeer, PeerStatus, PrivateKey,
    link::{InterfaceFilter, Link, Links, Watcher, destinations},
    mtu::Path,
    path_mtu, settle,
};
use crate::NetError;

/// WireGuard in this process with one interface. It lives on the runtime on which it was applied.
#[derive(Clone)]
pub struct UserspaceMesh {
    name: Arc<str>,
    /// The running tunnel. Its lock also serializes changes.
    running: Arc<Mutex<Option<Running>>>,
    watcher: Arc<Watcher>,
}

struct Running {
    tunnel: Tunnel,
    /// The index of the interface. One with the same name and another index belongs to another program.
    index: u32,
    /// The peers of the last `apply`.
    applied: Option<BTreeMap<MeshKey, MeshPeer>>,
}

impl std::fmt::Debug for UserspaceMesh {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("UserspaceMesh").field("name", &self.name).finish_non_exhaustive()
    }
}

impl UserspaceMesh {
    /// Manages the interface of this name, normally [`super::INTERFACE`]. Changes nothing yet.
    #[must_use]
    pub fn named(name: &str) -> Self {
        let watcher = Arc::new(Watcher::new(InterfaceFilter::Named(name.to_owned())));
        Self { name: name.into(), running: Arc::default(), watcher }
    }

    /// Returns the tunnel and its interface. Creates both again if either is gone.
    async fn start<'a>(
        &self,
        running: &'a mut Option<Running>,
        links: &Links,
        key: &PrivateKey,
        config: &MeshConfig,
    ) -> Result<(&'a mut Running, Link), NetError> {
        let found = links.find(&self.name).await?;
        if let Some(run) = running.take() {
            let alive = run.tunnel.is_alive();
            if let Some(link) = found.filter(|link| alive && link.index == run.index) {
                return Ok((running.insert(run), link));
            }
            run.tunnel.stop().await;
        }
        let open = || Tunnel::open(&self.name, key, config, self.watcher.sender());
        let mut continued = None;
        if let Some(link) = links.find(&self.name).await? {
            if links.is_tun_with(&link, &config.addresses).await? {
                // This fails if another process uses the interface.
                continued = open().await.ok();
            }
            if continued.is_none() {
                links.remove_leftover(&self.name, &link).await?;
            }
        }
        let tunnel = match continued {
            Some(tunnel) => tunnel,
            None => open().await?,
        };
        let created = links.find(&self.name).await?;
        let link = created.ok_or_else(|| NetError::Refused {
            what: "interface",
            source: "it disappeared right after its creation".into(),
        })?;
        let run = Running { tunnel, index: link.index, applied: None };
        Ok((running.insert(run), link))
    }
}

#[async_trait]
impl MeshDevice for UserspaceMesh {
    fn kind(&self) -> MeshKind {
        MeshKind::Userspace
    }

    async fn apply(&self, key: &PrivateKey, config: &MeshConfig) -> Result<(), NetError> {
        config.check()?;
        let mut running = self.running.lock().await;
        let links = Links::connect()?;
        let (run, link) = self.start(&mut running, &links, key, config).await?;
        let statuses = run.tunnel.peers().await.into_iter().map(|(key, (_, status))| (key, status));
        let peers = settle(&config.peers, run.applied.as_ref(), &statuses.collect());
        if let Err(error) = run.tunnel.change(key, config, &peers).await {
            // A tunnel without a socket is useless. The next call creates it again.
            if let Some(run) = running.take() {
                run.tunnel.stop().await;
            }
            return Err(error);
        }
        links.configure(&link, config).await?;
        run.applied = Some(config.peers.clone());
        links.set_routes(link.index, &destinations(config)).await
    }

    async fn read(&self) -> Result<Option<MeshConfig>, NetError> {
        let running = self.running.lock().await;
        let alive = running.as_ref().filter(|run| run.tunnel.is_alive());
        let Some(run) = alive else { return Ok(None) };
        let links = Links::connect()?;
        let found = links.find(&self.name).await?;
        let Some(link) = found.filter(|link| link.index == run.index) else { return Ok(None) };
        Ok(Some(MeshConfig {
            addresses: links.addresses(link.index).await?,
            listen_port: run.tunnel.port().await,
            mtu: link.mtu,
            peers: run
                .tunnel
                .peers()
                .await
                .into_iter()
                .map(|(key, (peer, _))| (key, peer))
                .collect(),
        }))
    }

    async fn peers(&self) -> Result<BTreeMap<MeshKey, PeerStatus>, NetError> {
        let running = self.running.lock().await;
        let alive = running.as_ref().filter(|run| run.tunnel.is_alive());
        let Some(run) = alive else { return Ok(BTreeMap::new()) };
        Ok(run.tunnel.peers().await.into_iter().map(|(key, (_, status))| (key, status)).collect())
    }

    async fn path(&self, endpoint: IpAddr) -> Result<Option<Path>, NetError> {
        path_mtu(endpoint, &self.name).await
    }

    async fn remove(&self) -> Result<(), NetError> {
        if let Some(run) = self.running.lock().await.take() {
            run.tunnel.stop().await;
        }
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
