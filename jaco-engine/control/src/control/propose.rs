//! The trait for writes, so that tests can count proposals without raft.

use async_trait::async_trait;
use jaco_model::{
    error::ApiError,
    model::{Actor, NodeName},
};
use jaco_raft::submit::Submitter;
use jaco_state::command::{Command, Outcome};

/// Writes the commands of the leader's tasks.
#[async_trait]
pub trait Propose: Send + Sync + 'static {
    /// Commits a command. A command with a request id takes effect only once.
    ///
    /// # Errors
    /// The rejection, or the reason why the command was not committed.
    async fn propose(
        &self,
        request_id: Option<String>,
        command: Command,
    ) -> Result<Outcome, ApiError>;
}

/// Writes in the name of the cluster, through the submitter.
#[derive(Debug, Clone)]
pub struct Proposer {
    submitter: Submitter,
    node: NodeName,
}

impl Proposer {
    /// Creates a proposer for this node.
    #[must_use]
    pub fn new(submitter: Submitter, node: NodeName) -> Self {
        Self { submitter, node }
    }
}

#[async_trait]
impl Propose for Proposer {
    async fn propose(
        &self,
        request_id: Option<String>,
        command: Command,
    ) -> Result<Outcome, ApiError> {
        let actor = Actor::system(Some(self.node.clone()));
        self.submitter.submit(actor, request_id, command).await
    }
}
