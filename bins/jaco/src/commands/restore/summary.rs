//! Describes the content of a backup, without its secrets.

use std::{collections::BTreeMap, io};

use jaco_backup::{BackupArchive, BackupError};
use jaco_model::{
    model::{BackupRecipient, ClusterId, Digest, NodeName, Timestamp},
    pb,
};
use prost::Message as _;
use serde::Serialize;

use crate::{
    error::Error,
    output::{Output, style::version, table::Table},
};

/// The content of a backup.
#[derive(Debug, Serialize)]
pub(super) struct BackupSummary {
    cluster_id: ClusterId,
    taken_at: Timestamp,
    snapshot_index: u64,
    version: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    leader: Option<NodeName>,
    /// True if no leader has confirmed that the last changes are in it.
    stale: bool,
    bytes: u64,
    /// Absent while the backup is locked.
    #[serde(flatten)]
    state: Option<StateSummary>,
    /// Files that manifests mount.
    contents: usize,
    missing_contents: Vec<Digest>,
    recipients: Vec<BackupRecipient>,
    /// Returns whether the given key opens the backup; absent without a key.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) key_opens: Option<bool>,
}

#[derive(Debug, Serialize)]
struct StateSummary {
    nodes: Vec<String>,
    deployments: Vec<DeploymentSummary>,
    secrets: usize,
    configs: usize,
    certificates: usize,
    /// Operator tokens that are not revoked.
    tokens: usize,
}

#[derive(Debug, Serialize)]
struct DeploymentSummary {
    name: String,
    revision: u64,
    replicas: usize,
}

impl StateSummary {
    fn decode(snapshot: &[u8]) -> Result<Self, BackupError> {
        let state = pb::Snapshot::decode(snapshot).map_err(unreadable)?;
        if state.cluster.is_none() {
            return Err(unreadable("its state has no cluster"));
        }
        let count_files =
            |kind: &str| state.files.iter().filter(|file| file.id.starts_with(kind)).count();
        let is_valid = |row: &&pb::TokenRow| {
            row.token.as_ref().is_some_and(|token| token.revoked_at.is_none())
        };
        Ok(Self {
            nodes: state.nodes.iter().map(|node| node.name.clone()).collect(),
            deployments: deployments(&state),
            secrets: count_files("secret/"),
            configs: count_files("config/"),
            certificates: state.certificates.len(),
            tokens: state.tokens.iter().filter(is_valid).count(),
        })
    }
}

impl BackupSummary {
    /// Describes a backup. Unless it is locked, this also proves that it has a state.
    pub(super) fn of<R>(backup: &BackupArchive<R>) -> Result<Self, BackupError> {
        let meta = backup.meta();
        Ok(Self {
            cluster_id: meta.cluster_id,
            taken_at: meta.taken_at,
            snapshot_index: meta.snapshot_index,
            version: meta.version.clone(),
            leader: meta.leader.clone(),
            stale: meta.stale,
            bytes: backup.bytes(),
            state: (!backup.is_locked())
                .then(|| StateSummary::decode(backup.snapshot()))
                .transpose()?,
            contents: meta.contents.len(),
            missing_contents: meta.missing_contents.clone(),
            recipients: backup.recipients().cloned().collect(),
            key_opens: None,
        })
    }

    /// Returns the names of all nodes except one.
    pub(super) fn nodes_besides(&self, name: &NodeName) -> Vec<&str> {
        let names = self.state.iter().flat_map(|state| &state.nodes).map(String::as_str);
        names.filter(|other| *other != name.as_str()).collect()
    }

    /// Returns what the restored cluster will lack.
    pub(super) fn warnings(&self) -> Vec<String> {
        let mut warnings = Vec::new();
        if self.stale {
            let text = "the backup may be missing the latest changes, \
                        because it was taken without a leader's confirmation";
            warnings.push(text.to_owned());
        }
        if !self.missing_contents.is_empty() {
            warnings.push(format!(
                "the backup is missing {} of the files that manifests mount: \
                 apply these deployments again",
                self.missing_contents.len()
            ));
        }
        warnings
    }

    /// Prints the content for people.
    pub(super) fn print(&self, out: &mut Output) -> Result<(), Error> {
        let mut pair = |name: &str, value: &str| out.line(&format!("{name:<16}{value}"));
        pair("Cluster:", &self.cluster_id.to_string())?;
        pair("Taken at:", &self.taken_at.to_string())?;
        pair("Index:", &self.snapshot_index.to_string())?;
        pair("Version:", &version(&self.version))?;
        pair("Leader:", self.leader.as_ref().map_or("none", |leader| leader.as_str()))?;
        if let Some(state) = &self.state {
            pair("Nodes:", &state.nodes.join(", "))?;
            pair("Secrets:", &state.secrets.to_string())?;
            pair("Configs:", &state.configs.to_string())?;
            pair("Certificates:", &state.certificates.to_string())?;
            pair("Tokens:", &state.tokens.to_string())?;
        }
        pair("Files:", &self.contents.to_string())?;
        for recipient in &self.recipients {
            pair("Opens with:", &recipient.to_string())?;
        }
        if let Some(opens) = self.key_opens {
            pair("Given key:", if opens { "opens it" } else { "does not open it" })?;
        }
        let deployments = self.state.as_ref().map_or(&[][..], |state| &state.deployments);
        if deployments.is_empty() {
            return Ok(());
        }
        let mut table = Table::new(&["DEPLOYMENT", "REVISION", "REPLICAS"]);
        for deployment in deployments {
            table.row([
                deployment.name.as_str().into(),
                deployment.revision.to_string().into(),
                deployment.replicas.to_string().into(),
            ]);
        }
        let table = table.render(out);
        out.line("")?;
        out.text(&table)
    }
}

/// Counts the replicas that are to run of each deployment.
fn deployments(state: &pb::Snapshot) -> Vec<DeploymentSummary> {
    let mut replicas = BTreeMap::<&str, usize>::new();
    for row in state.replicas.iter().filter(|row| row.intent() == pb::ReplicaIntent::Run) {
        let deployment = row.id.split('.').next().unwrap_or_default();
        *replicas.entry(deployment).or_default() += 1;
    }
    let summary = |row: &pb::DeploymentRow| DeploymentSummary {
        name: row.name.clone(),
        revision: row.revision,
        replicas: replicas.get(row.name.as_str()).copied().unwrap_or_default(),
    };
    state.deployments.iter().map(summary).collect()
}

fn unreadable(cause: impl Into<Box<dyn std::error::Error + Send + Sync>>) -> BackupError {
    BackupError::Unpack(io::Error::other(cause))
}
