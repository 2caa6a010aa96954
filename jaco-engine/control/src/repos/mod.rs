//! Deploys the commits of Git repositories.
//!
//! The leader polls each repository (`follow`), reads the stacks of a new commit (`stacks`), and
//! applies those that have changed (`pass`, `deploy`). It does so through the API, with the
//! repository's permissions, and must not submit an apply in any other way. Any node can build
//! (`builds`) and receive webhooks (`triggers`). [`jaco_state::repos`] makes the decisions.

mod build_logs;
mod builds;
mod deploy;
mod follow;
mod messages;
mod pass;
mod reports;
mod stacks;
mod triggers;

use std::{path::PathBuf, sync::Arc};

use jaco_client::Client;
use jaco_git::RepoTools;
use jaco_model::{
    error::ApiError,
    model::{Principal, RepoName},
};
use jaco_state::command::{RepoChange, UpdateRepo};

pub(crate) use self::build_logs::missing_log;
use self::{build_logs::BuildLogs, triggers::PollTriggers};
use crate::rpc::{Api, Delegation, Membership, Server};

/// The part of a member that deploys from Git repositories.
pub struct NodeRepos {
    api: Arc<Api>,
    membership: Arc<Membership>,
    server: Server,
    pub(crate) tools: Arc<dyn RepoTools>,
    pub(crate) logs: BuildLogs,
    triggers: PollTriggers,
    /// Lets one build run at a time.
    build_turn: tokio::sync::Mutex<()>,
}

impl NodeRepos {
    /// Creates it. The output of builds is kept in `log_directory`.
    #[must_use]
    pub fn new(
        api: Arc<Api>,
        membership: Arc<Membership>,
        server: Server,
        tools: Arc<dyn RepoTools>,
        log_directory: PathBuf,
    ) -> Self {
        Self {
            api,
            membership,
            server,
            tools,
            logs: BuildLogs::new(log_directory),
            triggers: PollTriggers::default(),
            build_turn: tokio::sync::Mutex::default(),
        }
    }

    fn connect(&self, principal: Principal) -> Client {
        self.server.delegate(Delegation { principal, commit: None })
    }

    async fn submit(&self, name: &RepoName, change: RepoChange) -> Result<(), ApiError> {
        let command = UpdateRepo { name: name.clone(), change }.into();
        self.membership.submit_as_system(command).await?;
        Ok(())
    }
}
