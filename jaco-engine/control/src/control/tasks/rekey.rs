//! Replaces the data key after a node was removed, because that node knows the former key.

use std::sync::Arc;

use async_trait::async_trait;
use jaco_model::{error::ApiError, model::Timestamp};
use jaco_state::state::State;

use super::super::{driver::Task, group::Rekey};

/// Rotates the data key when the state demands it.
pub(in crate::control) struct KeyRotation {
    keys: Arc<dyn Rekey>,
}

impl KeyRotation {
    pub(in crate::control) fn new(keys: Arc<dyn Rekey>) -> Self {
        Self { keys }
    }
}

#[async_trait]
impl Task for KeyRotation {
    fn name(&self) -> &'static str {
        "rekey"
    }

    async fn pass(&mut self, state: Arc<State>) -> Result<Option<Timestamp>, ApiError> {
        if state.cluster().is_some_and(|cluster| cluster.key_due) {
            let key = self.keys.rotate().await?;
            tracing::info!(key, "a new data key is in force, because a node was removed");
        }
        Ok(None)
    }
}
