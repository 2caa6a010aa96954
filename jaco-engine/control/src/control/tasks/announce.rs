//! Records in the audit log that this node leads: once per term.

use std::{collections::BTreeMap, sync::Arc};

use async_trait::async_trait;
use jaco_model::{
    error::ApiError,
    model::{AuditKind, NodeName, Timestamp},
};
use jaco_state::{
    command::{Command, RecordAudit},
    state::State,
};

use super::super::{driver::Task, propose::Propose};

/// Records once per term which node leads.
pub(in crate::control) struct Announce {
    term: u64,
    node: NodeName,
    propose: Arc<dyn Propose>,
    done: bool,
}

impl Announce {
    pub(in crate::control) fn new(term: u64, node: NodeName, propose: Arc<dyn Propose>) -> Self {
        Self { term, node, propose, done: false }
    }
}

#[async_trait]
impl Task for Announce {
    fn name(&self) -> &'static str {
        "announce"
    }

    fn runs_with_outdated_members(&self) -> bool {
        true
    }

    async fn pass(&mut self, state: Arc<State>) -> Result<Option<Timestamp>, ApiError> {
        if self.done || state.cluster().is_none() {
            return Ok(None);
        }
        let payload = BTreeMap::from([
            ("leader".to_owned(), self.node.to_string()),
            ("term".to_owned(), self.term.to_string()),
        ]);
        // A restarted process may still lead the same term: the request id prevents a second
        // record.
        let request_id = format!("leader_elected/{}", self.term);
        let kind = AuditKind::LeaderElected;
        let command = Command::RecordAudit(RecordAudit { kind, payload });
        self.propose.propose(Some(request_id), command).await?;
        self.done = true;
        Ok(None)
    }
}
