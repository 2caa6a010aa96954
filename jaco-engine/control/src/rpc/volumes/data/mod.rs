//! Reaches the data of volumes on any node.
//!
//! [`VolumeData`] lists the calls. A node implements it for its own data, and [`reach_volume_data`]
//! returns that implementation or a client of another node. This module only carries the calls:
//! their callers have authorized the operator, and nothing is retried here.

pub(in crate::rpc) mod chunks;
mod client;
pub(in crate::rpc) mod server;

use std::{collections::BTreeMap, ops::Range, sync::Arc};

use async_trait::async_trait;
use bytes::Bytes;
use futures::stream::BoxStream;
use jaco_model::{
    error::{ApiError, ErrorCode},
    model::{BackupChange, BackupTarget, CopyId, NodeName, Span, VolumeBackup, VolumeBackupList},
};
use zeroize::Zeroizing;

use crate::control::TakeBackup;
use crate::rpc::{Api, nodes};
pub(super) use chunks::{read_chunks, respond};
use client::VolumeDataClient;
use jaco_state::state::Transfer;

/// Messages of a copy, or pieces of an archive, a dump or a file.
///
/// A stream that a call returns is complete if it ends without an error. Dropping it ends the work
/// that produces it.
pub type VolumeChunks = BoxStream<'static, Result<Bytes, ApiError>>;

/// The cost of a planned transfer, as its source estimates it.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct TransferEstimate {
    /// The size of the volumes.
    pub total_bytes: u64,
    /// The time for which the services will be stopped.
    pub expected_downtime: Span,
    /// The reason why the figures are inexact.
    pub warning: Option<String>,
}

impl TransferEstimate {
    pub(super) fn apply_to(self, planned: &mut Transfer) {
        planned.total_bytes = self.total_bytes;
        planned.expected_downtime = self.expected_downtime;
        planned.reason = self.warning;
    }
}

/// The progress of a node's part in a transfer. It changes too often to be in the state.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ReportedProgress {
    /// The bytes that the current attempt has sent.
    pub sent_bytes: u64,
    /// The reason why the transfer waits or is retried.
    pub reason: Option<String>,
}

/// Selects the backups that a node lists.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BackupListQuery {
    /// Patterns of deployments; empty for all.
    pub deployments: Vec<String>,
    /// True to list the backups in the bucket instead of those on the node's disks.
    pub in_bucket: bool,
}

/// The volumes, copies and repositories of one node. Transfers and copies are named by their ids.
///
/// The errors `transfer_failed` and `disk_full` mean that another attempt would fail too.
#[async_trait]
pub trait VolumeData: Send + Sync {
    /// Checks that the node can be the source of a planned transfer, and estimates its cost.
    async fn measure(&self, planned: &Transfer) -> Result<TransferEstimate, ApiError>;

    /// Checks that the node can be the target of a planned transfer.
    async fn check_target(&self, planned: &Transfer) -> Result<(), ApiError>;

    /// Returns the progress of the node's part in a transfer.
    async fn read_progress(&self, transfer: &str) -> Result<ReportedProgress, ApiError>;

    /// Fills the copy of a transfer from the messages of its source, and returns the responses.
    async fn fill_copy(
        self: Arc<Self>,
        transfer: &str,
        messages: VolumeChunks,
    ) -> Result<VolumeChunks, ApiError>;

    /// Fills the copy of an import from a tar archive.
    async fn unpack_archive(
        self: Arc<Self>,
        transfer: &str,
        archive: VolumeChunks,
    ) -> Result<(), ApiError>;

    /// Returns a volume of a copy as a tar archive. `volume` is the name in revisions.
    async fn pack_volume(&self, copy: &CopyId, volume: &str) -> Result<VolumeChunks, ApiError>;

    /// Runs the dump command of a transfer, and returns its output.
    async fn run_dump(&self, transfer: &str) -> Result<VolumeChunks, ApiError>;

    /// Returns the content of a backup that is a dump.
    async fn read_dump(&self, backup: &VolumeBackup) -> Result<VolumeChunks, ApiError>;

    /// Lists backups.
    async fn list_backups(&self, query: &BackupListQuery) -> Result<VolumeBackupList, ApiError>;

    /// Lists the files in a directory of a repository, with their sizes.
    async fn list_repository(
        &self,
        repository: &str,
        directory: &str,
    ) -> Result<BTreeMap<String, u64>, ApiError>;

    /// Returns a file of a repository, or a range of it. A missing file is `content_missing`.
    async fn read_repository(
        &self,
        repository: &str,
        path: &str,
        range: Option<Range<u64>>,
    ) -> Result<VolumeChunks, ApiError>;

    /// Writes, reads, lists and deletes a file at each target of backups, and returns the targets.
    async fn test_targets(&self) -> Result<Vec<String>, ApiError>;

    /// Marks a backup in its repository, or deletes it.
    async fn change_backup(
        &self,
        backup: &VolumeBackup,
        change: BackupChange,
    ) -> Result<(), ApiError>;

    /// Tests a target that is not set yet.
    async fn try_target(&self, proposed: &ProposedTarget) -> Result<(), ApiError>;

    /// Returns what writes the cluster's state to its target, if this is the node's own data.
    fn cluster_backups(&self) -> Option<&dyn TakeBackup> {
        None
    }
}

/// A target of backups that an operator is about to set.
pub struct ProposedTarget {
    /// The directory or the bucket.
    pub target: BackupTarget,
    /// The content of a secret for `backup_credentials`; absent for the one that is set.
    pub access_key: Option<Zeroizing<Vec<u8>>>,
}

/// Returns the data of a node, which may be this one. The first call opens the connection.
///
/// # Errors
/// The node is not a member, or this node is still starting.
pub fn reach_volume_data(api: &Api, node: &NodeName) -> Result<Arc<dyn VolumeData>, ApiError> {
    if *node == api.node {
        return find_own_data(api);
    }

    let (_, state) = api.state()?;
    let node = nodes::named(&state, node.as_str())?;
    let channel = api.peers.channel(&node)?;
    Ok(Arc::new(VolumeDataClient { node: node.name.clone(), channel }))
}

fn find_own_data(api: &Api) -> Result<Arc<dyn VolumeData>, ApiError> {
    api.containers.volume_data().ok_or_else(|| {
        ApiError::new(ErrorCode::NodeUnreachable, format!("node {} is starting", api.node))
    })
}
