//! Runs the drills that operators and the schedule ask for, one at a time.
//!
//! The state has only the stage of a drill. The next leader begins an unfinished one again.

use std::{sync::Arc, time::Duration};

use async_trait::async_trait;
use jaco_model::{error::ApiError, model::Timestamp};
use jaco_raft::clock::Clock;
use jaco_state::{
    command::UpdateMode,
    scheduler::drills::{find_next_drill, find_open_drill},
    state::State,
};

use super::super::{driver::Task, group::TakeBackup, propose::Propose};

/// The longest wait for a scheduled drill, so that a change of the clock is noticed.
const POLL_INTERVAL: Duration = Duration::from_mins(5);

pub(in crate::control) struct Drills {
    pub(in crate::control) backups: Arc<dyn TakeBackup>,
    pub(in crate::control) propose: Arc<dyn Propose>,
    pub(in crate::control) clock: Arc<dyn Clock>,
}

#[async_trait]
impl Task for Drills {
    fn name(&self) -> &'static str {
        "drills"
    }

    async fn pass(&mut self, state: Arc<State>) -> Result<Option<Timestamp>, ApiError> {
        if let Some(drill) = find_open_drill(&state) {
            self.backups.drill(&drill.deployment).await?;
            return Ok(None);
        }

        let Some((at, name)) = find_next_drill(&state) else { return Ok(None) };
        let now = self.clock.now();
        if at > now {
            return Ok(Some(at.min(now.after(POLL_INTERVAL))));
        }
        self.propose.propose(None, UpdateMode::RequestDrill(name.clone()).into()).await?;
        Ok(None)
    }
}
