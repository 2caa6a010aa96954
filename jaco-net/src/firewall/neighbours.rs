//! Lets this host route packets between containers of the same bridge.
//!
//! The rules in `bridge.nft` send such packets to a fixed hardware address, and a bridge with that address passes them
//! to the host. Input is the bridges of the ruleset. Output is this additional address on each of them, also on those
//! that are created later, in the network namespace of the calling thread. It must never change other bridges.

use std::{
    collections::BTreeSet,
    sync::{Arc, Mutex, PoisonError},
};

use jaco_model::sync::LockExt as _;
use rtnetlink::{
    NeighbourMessageBuilder,
    packet_route::{
        AddressFamily,
        link::LinkAttribute,
        neighbour::{NeighbourFlags, NeighbourState},
    },
};
use tokio::task::AbortHandle;

use super::InterfaceName;
use crate::{
    NetError,
    mesh::link::{EEXIST, ENODEV, InterfaceFilter, Links, Watcher, ignore_errors},
};

/// The hardware address that the rules use. It is locally administered.
const HARDWARE_ADDRESS: [u8; 6] = [0x02, 0x6a, 0x61, 0x63, 0x6f, 0x01];
/// The prefix of all bridge names of the cluster.
const BRIDGE_PREFIX: &str = "jaco-";

/// The bridges with the additional address.
#[derive(Debug)]
pub(super) struct BridgeAddresses {
    bridges: Arc<Mutex<BTreeSet<InterfaceName>>>,
    watcher: Watcher,
    /// The task that adds the address to bridges that are created later.
    watching: Mutex<Option<AbortHandle>>,
}

impl BridgeAddresses {
    pub(super) fn new() -> Self {
        let watcher = Watcher::new(InterfaceFilter::Prefix(BRIDGE_PREFIX));
        Self { bridges: Arc::default(), watcher, watching: Mutex::default() }
    }

    /// Adds the address to the existing bridges, and to the others when they are created.
    pub(super) async fn set(&self, bridges: BTreeSet<InterfaceName>) {
        *self.bridges.lock_anyway() = bridges.clone();
        self.watch_bridges();
        add_addresses(&bridges).await;
    }

    fn watch_bridges(&self) {
        let mut watching = self.watching.lock_anyway();
        // The runtime of the task may be gone.
        if watching.as_ref().is_some_and(|task| !task.is_finished()) {
            return;
        }
        let mut changes = self.watcher.subscribe();
        let bridges = Arc::clone(&self.bridges);
        let task = tokio::spawn(async move {
            while changes.changed().await.is_ok() {
                let bridges = bridges.lock_anyway().clone();
                add_addresses(&bridges).await;
            }
        });
        *watching = Some(task.abort_handle());
    }
}

impl Drop for BridgeAddresses {
    fn drop(&mut self) {
        let watching = self.watching.get_mut().unwrap_or_else(PoisonError::into_inner);
        if let Some(task) = watching.take() {
            task.abort();
        }
    }
}

/// Adds the address to each bridge. Logs an error and continues with the next one.
async fn add_addresses(bridges: &BTreeSet<InterfaceName>) {
    if bridges.is_empty() {
        return;
    }
    let links = match Links::connect() {
        Ok(links) => links.all().await.map(|all| (links, all)),
        Err(error) => Err(error),
    };
    let (links, all) = match links {
        Ok(found) => found,
        Err(error) => {
            tracing::warn!(%error, "containers may not reach services on their own bridge");
            return;
        }
    };
    for link in all {
        let name = link.attributes.iter().find_map(|attribute| match attribute {
            LinkAttribute::IfName(name) => Some(name.as_str()),
            _ => None,
        });
        let Some(bridge) = name.and_then(|name| bridges.iter().find(|b| b.as_str() == name)) else {
            continue;
        };
        if let Err(error) = add_address(&links, link.header.index).await {
            tracing::warn!(%bridge, %error, "containers may not reach services on this bridge");
        }
    }
}

async fn add_address(links: &Links, bridge: u32) -> Result<(), NetError> {
    let entry = NeighbourMessageBuilder::new()
        .family(AddressFamily::Bridge)
        .ifindex(bridge)
        .link_layer_address(&HARDWARE_ADDRESS)
        .flags(NeighbourFlags::Own)
        .state(NeighbourState::Permanent)
        .build();
    let added = links.0.neighbour().add(entry).execute().await;
    ignore_errors(added, &[EEXIST, ENODEV], "address of a bridge")
}
