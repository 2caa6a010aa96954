//! Converts the status of Git repositories, and the output of their builds.

use super::{InvalidMessage, parse};
use crate::{
    model::{BuildLog, GitCommit, RepoStatus, StackState, StackStatus, Timestamp},
    pb,
};

impl From<GitCommit> for pb::GitCommit {
    fn from(GitCommit { id, author, subject }: GitCommit) -> Self {
        Self { id, author, subject }
    }
}

impl From<pb::GitCommit> for GitCommit {
    fn from(message: pb::GitCommit) -> Self {
        Self::new(&message.id, &message.author, &message.subject)
    }
}

impl From<RepoStatus> for pb::RepoStatus {
    fn from(status: RepoStatus) -> Self {
        Self {
            name: status.name.into(),
            url: status.url,
            branch: status.branch,
            commit: status.commit.map(Into::into),
            problem: status.problem,
            deploy_key: status.deploy_key,
            host_key: status.host_key,
            options: status.options,
            stacks: status.stacks.into_iter().map(Into::into).collect(),
        }
    }
}

impl TryFrom<pb::RepoStatus> for RepoStatus {
    type Error = InvalidMessage;

    fn try_from(message: pb::RepoStatus) -> Result<Self, InvalidMessage> {
        Ok(Self {
            name: parse("name", &message.name)?,
            url: message.url,
            branch: message.branch,
            commit: message.commit.map(Into::into),
            problem: message.problem,
            deploy_key: message.deploy_key,
            host_key: message.host_key,
            options: message.options,
            stacks: message.stacks.into_iter().map(TryInto::try_into).collect::<Result<_, _>>()?,
        })
    }
}

impl From<StackStatus> for pb::StackStatus {
    fn from(status: StackStatus) -> Self {
        Self {
            path: status.path,
            preview_branch: status.preview_branch,
            deployment: status.deployment.map(Into::into),
            state: status.state.to_string(),
            commit: Some(status.commit.into()),
            active_commit: status.active_commit.map(Into::into),
            reason: status.reason,
            hazards: status.hazards.iter().map(ToString::to_string).collect(),
            warnings: status.warnings,
            builder: status.builder.map(Into::into),
        }
    }
}

impl TryFrom<pb::StackStatus> for StackStatus {
    type Error = InvalidMessage;

    fn try_from(message: pb::StackStatus) -> Result<Self, InvalidMessage> {
        Ok(Self {
            path: message.path,
            preview_branch: message.preview_branch,
            deployment: message.deployment.map(|name| parse("deployment", &name)).transpose()?,
            state: StackState::from_name(&message.state).unwrap_or(StackState::Unknown),
            commit: message.commit.unwrap_or_default().into(),
            active_commit: message.active_commit.map(Into::into),
            reason: message.reason,
            // The reason also describes the hazards of later releases.
            hazards: message.hazards.iter().filter_map(|name| name.parse().ok()).collect(),
            warnings: message.warnings,
            builder: message.builder.map(|name| parse("builder", &name)).transpose()?,
        })
    }
}

impl From<BuildLog> for pb::BuildLog {
    fn from(log: BuildLog) -> Self {
        Self {
            commit: Some(log.commit.into()),
            started_at: log.started_at.0,
            dropped_lines: log.dropped_lines,
            lines: log.lines,
            is_running: log.is_running,
        }
    }
}

impl From<pb::BuildLog> for BuildLog {
    fn from(message: pb::BuildLog) -> Self {
        Self {
            commit: message.commit.unwrap_or_default().into(),
            started_at: Timestamp(message.started_at),
            dropped_lines: message.dropped_lines,
            lines: message.lines,
            is_running: message.is_running,
        }
    }
}
