//! Deletes previews when their time is up.

use std::sync::Arc;

use async_trait::async_trait;
use jaco_model::{error::ApiError, model::Timestamp};
use jaco_raft::clock::Clock;
use jaco_state::{command::UpdateMode, state::State};

use super::super::{driver::Task, propose::Propose};

pub(in crate::control) struct PreviewExpiry {
    pub(in crate::control) propose: Arc<dyn Propose>,
    pub(in crate::control) clock: Arc<dyn Clock>,
}

#[async_trait]
impl Task for PreviewExpiry {
    fn name(&self) -> &'static str {
        "previews"
    }

    async fn pass(&mut self, state: Arc<State>) -> Result<Option<Timestamp>, ApiError> {
        let Some((at, name)) = state.list_expiries().min() else { return Ok(None) };
        if at > self.clock.now() {
            return Ok(Some(at));
        }

        tracing::info!(deployment = %name, "the preview has expired");
        self.propose.propose(None, UpdateMode::Expire(name.clone(), at).into()).await?;
        Ok(None)
    }
}
