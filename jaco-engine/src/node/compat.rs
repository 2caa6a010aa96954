//! Former names of this module's items, which released programs still use.

use std::sync::Arc;

use jaco_net::{Firewall, MeshDevice};
use jaco_raft::raft::RaftStorage;
use jaco_runtime::ContainerRuntime;

use super::{Builder, Mesh};

impl Builder {
    /// Sets a container engine that the caller shares with other users.
    #[deprecated(since = "0.1.1", note = "`runtime` also takes an `Arc`")]
    #[doc(hidden)]
    pub fn shared_runtime(self, runtime: Arc<dyn ContainerRuntime>) -> Self {
        self.runtime(runtime)
    }

    /// Stores the raft log in a storage that the caller shares with other users.
    #[deprecated(since = "0.1.1", note = "`storage` also takes an `Arc`")]
    #[doc(hidden)]
    pub fn shared_storage(self, storage: Arc<dyn RaftStorage>) -> Self {
        self.storage(storage)
    }

    /// Sets a firewall that the caller shares with other users.
    #[deprecated(since = "0.1.1", note = "`firewall` also takes an `Arc`")]
    #[doc(hidden)]
    pub fn shared_firewall(self, firewall: Arc<dyn Firewall>) -> Self {
        self.firewall(firewall)
    }
}

impl Mesh {
    /// Creates the same mesh with a device that the caller shares with other users.
    #[deprecated(since = "0.1.1", note = "`new` also takes an `Arc`")]
    #[doc(hidden)]
    pub fn shared(device: Arc<dyn MeshDevice>) -> Self {
        Self::new(device)
    }
}
