//! The mesh: one encrypted tunnel to every other node, as data, and the trait that configures it.
//!
//! Input is a [`MeshConfig`], derived from replicated state; output is the mesh interface of this node. An
//! implementation changes only what differs. It must never treat a missing configuration as an empty one: a node that
//! has not caught up does not call it.

#[cfg(any(feature = "kernel", feature = "userspace"))]
mod choice;
#[cfg(feature = "kernel")]
mod kernel;
mod key;
mod keyfile;
#[cfg(any(feature = "kernel", feature = "userspace"))]
pub(crate) mod link;
pub mod mtu;
mod peers;
#[cfg(feature = "userspace")]
mod userspace;

use std::{collections::BTreeMap, net::IpAddr, sync::Arc};

use async_trait::async_trait;
use tokio::sync::watch;

#[cfg(any(feature = "kernel", feature = "userspace"))]
pub use choice::{
    Choice, Facilities, InvalidMeshMode, MeshMode, Missing, NoMesh, Reason, choose, open, probe,
};
pub use jaco_model::model::{InvalidMeshKey, MeshKey, MeshKind};
#[cfg(feature = "kernel")]
pub use kernel::KernelMesh;
pub use key::PrivateKey;
pub use keyfile::{KeyFile, KeyFileError};
#[cfg(any(feature = "kernel", feature = "userspace"))]
pub use link::path_mtu;
pub use peers::{MeshConfig, MeshPeer, PeerChange, PeerStatus, changes, settle};
#[cfg(feature = "userspace")]
pub use userspace::UserspaceMesh;

use crate::NetError;

/// The default name of the mesh interface.
pub const INTERFACE: &str = "jaco0";

/// The mesh interface of this node.
#[async_trait]
pub trait MeshDevice: Send + Sync {
    /// Returns the kind of device.
    fn kind(&self) -> MeshKind;

    /// Configures the interface as in `config` and changes only what differs. It does not interrupt the traffic of
    /// unchanged peers, and a new key keeps the interface and its addresses.
    ///
    /// The learned endpoint of a peer may be kept, see [`settle`].
    ///
    /// # Errors
    /// The configuration does not pass [`MeshConfig::check`], or the kernel refuses a change. The other changes are
    /// applied.
    async fn apply(&self, key: &PrivateKey, config: &MeshConfig) -> Result<(), NetError>;

    /// Reads the current configuration of the interface; `None` if there is no interface.
    ///
    /// # Errors
    /// The interface cannot be read.
    async fn read(&self) -> Result<Option<MeshConfig>, NetError>;

    /// Reads the status of each peer.
    ///
    /// # Errors
    /// The interface cannot be read.
    async fn peers(&self) -> Result<BTreeMap<MeshKey, PeerStatus>, NetError>;

    /// Returns the path to a peer with its MTU. `None` if it is unknown, or if there is no path besides the mesh
    /// itself.
    ///
    /// # Errors
    /// The routing table cannot be read.
    async fn path(&self, endpoint: IpAddr) -> Result<Option<mtu::Path>, NetError>;

    /// Removes the interface. A missing interface is not an error.
    ///
    /// # Errors
    /// The kernel refuses the removal.
    async fn remove(&self) -> Result<(), NetError>;

    /// Subscribes to changes of the interface, its MTU, addresses and routes, by this process or any other.
    ///
    /// The number has no meaning; [`MeshDevice::apply`] repairs what differs. Call this in a tokio runtime. The
    /// subscription ends with the runtime or the device.
    fn watch(&self) -> watch::Receiver<u64>;
}

/// A mesh interface that several users share.
#[deny(clippy::missing_trait_methods)]
#[async_trait]
impl<D: MeshDevice + ?Sized> MeshDevice for Arc<D> {
    fn kind(&self) -> MeshKind {
        (**self).kind()
    }
    async fn apply(&self, key: &PrivateKey, config: &MeshConfig) -> Result<(), NetError> {
        (**self).apply(key, config).await
    }
    async fn read(&self) -> Result<Option<MeshConfig>, NetError> {
        (**self).read().await
    }
    async fn peers(&self) -> Result<BTreeMap<MeshKey, PeerStatus>, NetError> {
        (**self).peers().await
    }
    async fn path(&self, endpoint: IpAddr) -> Result<Option<mtu::Path>, NetError> {
        (**self).path(endpoint).await
    }
    async fn remove(&self) -> Result<(), NetError> {
        (**self).remove().await
    }
    fn watch(&self) -> watch::Receiver<u64> {
        (**self).watch()
    }
}
