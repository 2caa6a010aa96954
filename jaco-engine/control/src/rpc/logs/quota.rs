//! Bounds the containers that one caller follows. Each costs its node and the node's engine an open
//! connection.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex},
};

use jaco_model::{
    model::{Identity, NodeId},
    sync::LockExt as _,
};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// Maximum number of containers of one node that a caller follows through this node, summed over
/// its requests.
pub(super) const MAX_FOLLOWED: usize = 1_024;

/// The containers that each caller follows on each node.
#[derive(Debug, Default)]
pub(crate) struct FollowQuota(Mutex<BTreeMap<(Identity, NodeId), Arc<Semaphore>>>);

impl FollowQuota {
    /// Counts one more container until the result is dropped. Returns `None` at the limit.
    pub(super) fn take(&self, caller: &Identity, node: NodeId) -> Option<OwnedSemaphorePermit> {
        let mut all = self.0.lock_anyway();
        // Each permit holds a reference, so the other semaphores are unused.
        all.retain(|_, followed| Arc::strong_count(followed) > 1);

        let followed = all
            .entry((caller.clone(), node))
            .or_insert_with(|| Arc::new(Semaphore::new(MAX_FOLLOWED)));
        Arc::clone(followed).try_acquire_owned().ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_caller_at_its_limit_takes_nothing_from_others() {
        let quota = FollowQuota::default();
        let b = Identity::new("team-b").unwrap();
        let mut held: Vec<_> = std::iter::from_fn(|| quota.take(&b, NodeId(1))).collect();
        assert_eq!(held.len(), MAX_FOLLOWED);
        assert!(
            quota.take(&Identity::local(), NodeId(1)).is_some()
                && quota.take(&b, NodeId(2)).is_some()
        );
        held.pop();
        assert!(quota.take(&b, NodeId(1)).is_some());
    }
}
