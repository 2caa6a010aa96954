//! The commands that JACO advises operators to run.

use std::{collections::BTreeSet, fmt};

use serde::{Deserialize, Serialize};

use crate::model::{
    CopyId, DeploymentName, Hazard, NodeName, RepoName, ServiceName, VolumeBackupId, VolumeId,
    units::quote_for_shell,
};

/// A command of `jaco`, with its arguments. It displays as a line that can be pasted into a shell.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "type", rename_all = "snake_case")]
#[non_exhaustive]
#[allow(missing_docs, reason = "the fields are named after the things that they identify")]
pub enum OperatorAction {
    /// Lists the problems. It also stands for an action that only a later release knows.
    #[default]
    ListProblems,
    /// Shows the last lines of a service, or the last day of a deployment.
    ShowLogs { deployment: DeploymentName, service: Option<ServiceName> },
    /// Explains a deployment, a service, a route or a volume.
    Explain { name: String },
    /// Shows the state of the Raft group.
    ShowCluster,
    /// Shows a node.
    InspectNode { node: NodeName },
    /// Runs the doctor on a node, or on all nodes.
    Diagnose { node: Option<NodeName> },
    /// Lists the copies of volumes.
    ListCopies,
    /// Shows what the loss of hosts would cost.
    ShowProtection,
    /// Tests the targets of backups.
    TestBackupTarget,
    /// Sends a test message.
    TestNotification { target: String },
    /// Applies the files in the current directory, and builds their images if `builds` is true.
    Apply { deployment: DeploymentName, builds: bool },
    /// Restarts a service, or all services of a deployment.
    Restart { deployment: DeploymentName, service: Option<ServiceName> },
    /// Restores a revision.
    Rollback { deployment: DeploymentName, revision: u64 },
    /// Sets the number of replicas.
    Scale { deployment: DeploymentName, service: ServiceName, replicas: u32 },
    /// Runs a job or a scheduled service now, in the background.
    Run { deployment: DeploymentName, service: ServiceName },
    /// Ends maintenance mode.
    EndMaintenance { deployment: DeploymentName },
    /// Moves the replicas of a node to other nodes.
    Drain { node: NodeName },
    /// Lets a node take replicas again.
    Uncordon { node: NodeName },
    /// Removes a node, and gives up everything that cannot leave it.
    AbandonNode { node: NodeName },
    /// Removes the unused images of a node.
    PruneImages { node: NodeName },
    /// Backs up a volume.
    BackUp { volume: VolumeId },
    /// Moves a volume and its services to another node.
    Move { volume: VolumeId },
    /// Starts the services of a volume on its newest copy.
    Promote { volume: VolumeId },
    /// Replaces a volume with its newest backup.
    Restore { volume: VolumeId },
    /// Replaces a volume with one of its backups.
    RestoreBackup { volume: VolumeId, backup: VolumeBackupId },
    /// Replaces a volume with one of its copies.
    RestoreCopy { volume: VolumeId, copy: CopyId },
    /// Restores the volumes of a deployment that are missing, or whose node is down.
    RestoreLost { deployment: DeploymentName },
    /// Uses the volume that a node already has.
    Adopt { volume: VolumeId, node: NodeName },
    /// Lets the services of a lost volume start with an empty one.
    Forget { volume: VolumeId },
    /// Removes a copy.
    RemoveCopy { copy: CopyId },
    /// Tries the backups of a deployment in an isolated copy.
    Drill { deployment: DeploymentName },
    /// Orders a certificate now.
    RenewCertificate { domain: String },
    /// Imports a certificate from files that the operator names.
    ImportCertificate { domain: String },
    /// Changes a setting of the cluster.
    ChangeSetting { key: String, value: String },
    /// Shows a Git repository and its stacks.
    ShowRepo { repo: RepoName },
    /// Shows the output of a deployment's last build.
    ShowBuildLog { repo: RepoName, deployment: DeploymentName },
    /// Polls a Git repository, and tries its commits again.
    SyncRepo {
        repo: RepoName,
        deployment: Option<DeploymentName>,
        allow: BTreeSet<Hazard>,
        force: bool,
    },
    /// Compares the images of a deployment with their tags.
    ShowOutdated { deployment: DeploymentName },
    /// Installs the newer images of a deployment, or of one service.
    Update { deployment: DeploymentName, service: Option<ServiceName> },
    /// Restores the safety point of a revision, or else the safety point of the last update.
    RollbackWithData { deployment: DeploymentName, revision: Option<u64> },
    /// Stops all replicas of a deployment.
    Stop { deployment: DeploymentName },
    /// Starts a stopped deployment.
    Start { deployment: DeploymentName },
    /// Begins maintenance mode for all clients.
    BeginMaintenance { deployment: DeploymentName },
    /// Deletes a deployment, and moves its volumes to the trash.
    DeleteWithVolumes { deployment: DeploymentName },
    /// Takes a volume out of the trash.
    Undelete { volume: VolumeId, copy: CopyId },
    /// Turns off the messages of the problem with this id.
    Silence { problem: String },
}

impl OperatorAction {
    /// Returns whether the action only shows or tests something.
    #[must_use]
    pub const fn is_inspection(&self) -> bool {
        matches!(
            self,
            Self::ListProblems
                | Self::ShowLogs { .. }
                | Self::Explain { .. }
                | Self::ShowCluster
                | Self::ShowOutdated { .. }
                | Self::ShowRepo { .. }
                | Self::ShowBuildLog { .. }
                | Self::InspectNode { .. }
                | Self::Diagnose { .. }
                | Self::ListCopies
                | Self::ShowProtection
                | Self::TestBackupTarget
                | Self::TestNotification { .. }
        )
    }
}

impl fmt::Display for OperatorAction {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("jaco ")?;
        match self {
            Self::ListProblems => write!(f, "problems"),
            Self::ShowLogs { deployment, service: Some(service) } => {
                write!(f, "logs {deployment}/{service} --tail 100")
            }
            Self::ShowLogs { deployment, service: None } => {
                write!(f, "logs {deployment} --since 1d")
            }
            Self::Explain { name } => write!(f, "explain {}", quote_for_shell(name)),
            Self::ShowCluster => write!(f, "cluster status"),
            Self::InspectNode { node } => write!(f, "node inspect {node}"),
            Self::Diagnose { node: Some(node) } => write!(f, "doctor {node}"),
            Self::Diagnose { node: None } => write!(f, "doctor"),
            Self::ListCopies => write!(f, "volume copies"),
            Self::ShowProtection => write!(f, "protect"),
            Self::TestBackupTarget => write!(f, "backup --test-target"),
            Self::TestNotification { target } => {
                write!(f, "notify test {}", quote_for_shell(target))
            }
            Self::Apply { deployment, builds: false } => write!(f, "up -d -p {deployment}"),
            Self::Apply { deployment, builds: true } => write!(f, "up -d --build -p {deployment}"),
            Self::Restart { deployment, service: Some(service) } => {
                write!(f, "restart {deployment}/{service}")
            }
            Self::Restart { deployment, service: None } => write!(f, "restart {deployment}"),
            Self::Rollback { deployment, revision } => {
                write!(f, "rollback {deployment} --to {revision}")
            }
            Self::Scale { deployment, service, replicas } => {
                write!(f, "scale {deployment}/{service}={replicas}")
            }
            Self::Run { deployment, service } => write!(f, "run -d {deployment}/{service}"),
            Self::EndMaintenance { deployment } => write!(f, "maintenance {deployment} off"),
            Self::Drain { node } => write!(f, "node drain {node}"),
            Self::Uncordon { node } => write!(f, "node uncordon {node}"),
            Self::AbandonNode { node } => write!(f, "node remove {node} --force"),
            Self::PruneImages { node } => write!(f, "image prune {node}"),
            Self::BackUp { volume } => {
                write!(f, "volume backup {} --wait", quote_for_shell(volume))
            }
            Self::Move { volume } => write!(f, "volume move {}", quote_for_shell(volume)),
            Self::Promote { volume } => write!(f, "volume promote {}", quote_for_shell(volume)),
            Self::Restore { volume } => write!(f, "volume restore {}", quote_for_shell(volume)),
            Self::RestoreBackup { volume, backup } => {
                write!(
                    f,
                    "volume restore {} --backup {}",
                    quote_for_shell(volume),
                    quote_for_shell(backup)
                )
            }
            Self::RestoreCopy { volume, copy } => {
                write!(
                    f,
                    "volume restore {} --copy {}",
                    quote_for_shell(volume),
                    quote_for_shell(copy)
                )
            }
            Self::RestoreLost { deployment } => write!(f, "volume restore {deployment} --lost"),
            Self::Adopt { volume, node } => {
                write!(f, "volume adopt {} --node {node}", quote_for_shell(volume))
            }
            Self::Forget { volume } => write!(f, "volume forget {}", quote_for_shell(volume)),
            Self::RemoveCopy { copy } => write!(f, "volume remove {}", quote_for_shell(copy)),
            Self::Drill { deployment } => write!(f, "protect --drill {deployment}"),
            Self::ChangeSetting { key, value } => {
                write!(f, "cluster set {} {}", quote_for_shell(key), quote_for_shell(value))
            }
            Self::ShowOutdated { deployment } => write!(f, "outdated {deployment}"),
            Self::Update { deployment, service: Some(service) } => {
                write!(f, "update {deployment}/{service}")
            }
            Self::Update { deployment, service: None } => write!(f, "update {deployment}"),
            Self::RollbackWithData { deployment, revision: Some(revision) } => {
                write!(f, "rollback {deployment} --with-data --to {revision}")
            }
            Self::RollbackWithData { deployment, revision: None } => {
                write!(f, "rollback {deployment} --with-data")
            }
            Self::Stop { deployment } => write!(f, "stop {deployment}"),
            Self::Start { deployment } => write!(f, "start {deployment}"),
            Self::BeginMaintenance { deployment } => write!(f, "maintenance {deployment} on"),
            Self::DeleteWithVolumes { deployment } => write!(f, "delete {deployment} --volumes"),
            Self::Undelete { volume, copy } => {
                write!(
                    f,
                    "volume undelete {} --copy {}",
                    quote_for_shell(volume),
                    quote_for_shell(copy)
                )
            }
            Self::Silence { problem } => {
                write!(f, "problems silence {} --for 1h", quote_for_shell(problem))
            }
            Self::ShowRepo { repo } => write!(f, "repo show {repo}"),
            Self::ShowBuildLog { repo, deployment } => write!(f, "repo logs {repo} {deployment}"),
            Self::SyncRepo { repo, deployment, allow, force } => {
                write!(f, "repo sync {repo}")?;
                if let Some(deployment) = deployment {
                    write!(f, " {deployment}")?;
                }
                for hazard in allow {
                    write!(f, " --allow {hazard}")?;
                }
                f.write_str(if *force { " --force" } else { "" })
            }
            Self::RenewCertificate { domain } => {
                write!(f, "cert renew {}", quote_for_shell(domain))
            }
            Self::ImportCertificate { domain } => {
                write!(f, "cert import {} --cert FILE --key FILE", quote_for_shell(domain))
            }
        }
    }
}

/// An action that ends a problem or leads to the next step.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Remedy {
    /// The action.
    pub action: OperatorAction,
    /// The hazards that the action must accept.
    pub allow: Vec<Hazard>,
    /// The command line for both.
    pub command: String,
    /// When to run it and what it costs, such as the writes that it loses. It may be empty.
    pub effect: String,
}

impl Remedy {
    /// Creates a remedy that accepts no hazards.
    #[must_use]
    pub fn new(action: OperatorAction, effect: impl Into<String>) -> Self {
        Self { command: action.to_string(), action, allow: Vec::new(), effect: effect.into() }
    }

    /// Accepts a hazard, and adds its description to the effect.
    pub fn accept(&mut self, hazard: Hazard, description: &str) {
        if !self.allow.contains(&hazard) {
            self.allow.push(hazard);
            self.command.push_str(&format!(" --allow {hazard}"));
        }
        if !self.effect.is_empty() {
            self.effect.push_str("; ");
        }
        self.effect.push_str(description);
    }
}

impl From<OperatorAction> for Remedy {
    fn from(action: OperatorAction) -> Self {
        Self::new(action, "")
    }
}

/// Displays the command in backticks, followed by its effect.
impl fmt::Display for Remedy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "`{}`", self.command)?;
        if !self.effect.is_empty() {
            write!(f, " {}", self.effect)?;
        }
        Ok(())
    }
}
