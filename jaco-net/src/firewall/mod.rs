//! The firewall: which addresses may exchange packets, as data, and the trait that loads these rules.
//!
//! Input is a [`Ruleset`], derived from replicated state; output is the rules in the kernel. An implementation must
//! replace the previous rules in one transaction. It must never touch other traffic of the host ([`Verdict::Foreign`]),
//! and never decide what the ruleset contains.

#[cfg(feature = "kernel")]
mod change_log;
mod check;
#[cfg(feature = "kernel")]
mod conntrack;
#[cfg(feature = "kernel")]
mod engine;
#[cfg(feature = "kernel")]
mod firewalld;
#[cfg(feature = "doctor")]
mod input_chains;
mod interface;
#[cfg(feature = "kernel")]
mod last_listing;
#[cfg(feature = "kernel")]
mod listing;
mod loaded;
#[cfg(feature = "kernel")]
mod neighbours;
#[cfg(feature = "kernel")]
mod netlink;
#[cfg(feature = "kernel")]
mod nft;
mod none;
#[cfg(feature = "kernel")]
mod notification;
#[cfg(feature = "kernel")]
mod pins;
mod policy;
#[cfg(feature = "kernel")]
pub(crate) mod program;
#[cfg(feature = "kernel")]
mod render;
#[cfg(feature = "kernel")]
mod sets;
#[cfg(feature = "kernel")]
mod tracked;
mod verdict;
#[cfg(feature = "kernel")]
mod watch;

use std::{
    collections::BTreeMap,
    net::{IpAddr, SocketAddr},
    sync::Arc,
};

use async_trait::async_trait;
use tokio::sync::watch as channel;

pub use check::Contradiction;
#[cfg(feature = "kernel")]
pub use engine::EngineChains;
#[cfg(feature = "doctor")]
pub(crate) use input_chains::{InputChain, suspicious_input_chains};
pub use interface::{InterfaceName, InvalidInterfaceName};
pub use loaded::Loaded;
#[cfg(feature = "kernel")]
pub use nft::NftFirewall;
pub use none::NoFirewall;
pub use policy::{Bridge, IngressPort, MeshLink, Ruleset};
pub use verdict::{Packet, Path, Payload, Seen, Verdict};

use crate::NetError;

/// The port, UDP and TCP, where each node answers the probes of the others on its mesh address.
#[cfg(feature = "kernel")]
pub(crate) const PROBE_PORT: u16 = 51821;

/// The replicas that have a TCP port, by virtual address and port, for the ports that not all replicas have.
pub type PortTargets = BTreeMap<SocketAddr, Vec<IpAddr>>;

/// Loads rulesets into the kernel of this node.
#[async_trait]
pub trait Firewall: Send + Sync {
    /// Returns false if this implementation does not enforce the rules. The node reports that.
    fn enforces(&self) -> bool {
        true
    }

    /// Replaces all previous rules with `ruleset`, atomically: after an error, the previous rules are still loaded.
    /// Returns the previous state, like [`Firewall::read`].
    ///
    /// # Errors
    /// The ruleset does not pass [`Ruleset::check`], the kernel refuses it, or the kernel has other rules afterwards.
    async fn apply(&self, ruleset: &Ruleset) -> Result<Option<Loaded>, NetError>;

    /// Leads new connections to these ports of virtual addresses only to some replicas, instead of the previous `targets`. The
    /// ruleset still decides which connections are allowed. By default, the targets are ignored.
    ///
    /// # Errors
    /// The kernel refuses the rules.
    async fn set_port_targets(&self, targets: &PortTargets) -> Result<(), NetError> {
        let _ = targets;
        Ok(())
    }

    /// Reads the current rules and elements from the kernel; `None` if the table is not loaded.
    ///
    /// # Errors
    /// The rules cannot be read.
    async fn read(&self) -> Result<Option<Loaded>, NetError>;

    /// Removes all rules. Call this when the host leaves its cluster, but not when the daemon stops. It is not an error
    /// if there are none.
    ///
    /// # Errors
    /// The kernel refuses the removal.
    async fn remove(&self) -> Result<(), NetError>;

    /// Subscribes to changes of the rules, by this process or any other. The number has no meaning; read the rules with
    /// [`Firewall::read`]. Call this in a tokio runtime.
    fn watch(&self) -> channel::Receiver<u64>;
}

/// A firewall that several users share.
#[deny(clippy::missing_trait_methods)]
#[async_trait]
impl<F: Firewall + ?Sized> Firewall for Arc<F> {
    fn enforces(&self) -> bool {
        (**self).enforces()
    }
    async fn apply(&self, ruleset: &Ruleset) -> Result<Option<Loaded>, NetError> {
        (**self).apply(ruleset).await
    }
    async fn set_port_targets(&self, targets: &PortTargets) -> Result<(), NetError> {
        (**self).set_port_targets(targets).await
    }
    async fn read(&self) -> Result<Option<Loaded>, NetError> {
        (**self).read().await
    }
    async fn remove(&self) -> Result<(), NetError> {
        (**self).remove().await
    }
    fn watch(&self) -> channel::Receiver<u64> {
        (**self).watch()
    }
}
