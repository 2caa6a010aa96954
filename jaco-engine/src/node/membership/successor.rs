//! Remembers that the cluster of this node was restored from a backup and continues elsewhere.
//!
//! The leader of the restored cluster calls this node until it joins. This changes nothing while the former cluster has a
//! majority. Without one, writes can only succeed in the restored cluster.

use std::{
    sync::{Mutex, MutexGuard},
    time::Duration,
};

use jaco_model::{
    error::{ApiError, ErrorCode},
    pb,
    sync::LockExt as _,
};
use tokio::time::Instant;

/// Time after a call for which the restored cluster counts as running. Its leader calls every two seconds.
const CALL_LIFETIME: Duration = Duration::from_secs(15);

/// The restored cluster, as far as this node knows it.
#[derive(Debug, Default)]
pub(crate) struct SuccessorCluster {
    last_call: Mutex<Option<SuccessorCall>>,
}

/// A call of the restored cluster's leader.
#[derive(Debug)]
struct SuccessorCall {
    at: Instant,
    error: ApiError,
}

impl SuccessorCluster {
    /// Records a call of the restored cluster's leader. Returns the answer, which is a refusal.
    pub(crate) fn record_call(&self, call: &pb::HeartbeatRequest) -> ApiError {
        let node = &call.node;
        let address = &call.api_addr;
        let message = format!(
            "the cluster was restored from a backup on {node}, at {address}; \
             this node still belongs to the previous cluster"
        );
        let error = ApiError::new(ErrorCode::ClusterRestored, message);
        let is_known = self.error().is_some();
        *self.lock() = Some(SuccessorCall { at: Instant::now(), error: error.clone() });
        if !is_known {
            tracing::warn!(%error, hint = error.hint(), "a restored cluster has called this node");
        }
        error
    }

    /// Returns the error for writes that no leader accepts, while the restored cluster runs.
    pub(crate) fn error(&self) -> Option<ApiError> {
        let last_call = self.lock();
        let running = last_call.as_ref().filter(|call| call.at.elapsed() < CALL_LIFETIME)?;
        Some(running.error.clone())
    }

    fn lock(&self) -> MutexGuard<'_, Option<SuccessorCall>> {
        self.last_call.lock_anyway()
    }
}
