//! Assigns the floating address.
//!
//! This task does not wait until a silent holder is declared down, which can take twice as long
//! after an election. A needless move only cuts the open connections.

use std::{sync::Arc, time::Duration};

use async_trait::async_trait;
use jaco_model::{
    error::ApiError,
    model::{NodeId, Timestamp},
};
use jaco_raft::clock::Clock;
use jaco_state::{command::UpdateEdge, edge::holder::choose_holder, state::State};
use tokio::time::Instant;

use super::super::{ControlOptions, Group, Propose, Sessions, driver::Task};

/// The time without contact after which a node loses the address. If its daemon is dead, its kernel
/// has dropped the address by then.
const MAX_SILENCE: Duration = Duration::from_millis(3_250);
/// The time that a new leader needs to reach all nodes.
const FIRST_CONTACT_TIME: Duration = Duration::from_secs(1);
const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// Moves the floating address to a node that can serve it.
pub(in crate::control) struct AddressAssigner {
    me: NodeId,
    group: Arc<dyn Group>,
    sessions: Sessions,
    propose: Arc<dyn Propose>,
    clock: Arc<dyn Clock>,
    elected_at: Instant,
}

impl AddressAssigner {
    pub(in crate::control) fn new(options: &ControlOptions) -> Self {
        Self {
            me: options.id,
            group: Arc::clone(&options.group),
            sessions: options.sessions.clone(),
            propose: Arc::clone(&options.propose),
            clock: Arc::clone(&options.clock),
            elected_at: Instant::now(),
        }
    }

    fn responds(&self, node: NodeId) -> bool {
        let heartbeat = self.sessions.heard_at(node).map(|at| at.elapsed());
        let silences = [heartbeat, self.group.last_contact(node)];
        node == self.me || silences.into_iter().flatten().any(|time| time < MAX_SILENCE)
    }
}

#[async_trait]
impl Task for AddressAssigner {
    fn name(&self) -> &'static str {
        "floating address"
    }

    async fn pass(&mut self, state: Arc<State>) -> Result<Option<Timestamp>, ApiError> {
        if state.edge().settings.floating_address.is_none() {
            return Ok(None);
        }

        if self.elected_at.elapsed() >= FIRST_CONTACT_TIME
            && let Some(choice) = choose_holder(&state, |node| self.responds(node))
        {
            let node = state.node_name(choice.node);
            tracing::info!(address = %choice.address, %node, "assigning the floating address");
            self.propose.propose(None, UpdateEdge::Assign(choice).into()).await?;
        }
        Ok(Some(self.clock.now().after(POLL_INTERVAL)))
    }
}
