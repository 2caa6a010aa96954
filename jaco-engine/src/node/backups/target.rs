//! Defines what backups need from a directory or a bucket.

use std::sync::Arc;

use async_trait::async_trait;
use jaco_model::error::ApiError;
use jaco_volumes::{Cancellation, backup::BackupStore};

use crate::backup::BackupSource;

/// The work that uses a store. It decides for how long failed requests are repeated.
#[cfg_attr(not(feature = "s3"), expect(dead_code, reason = "only buckets repeat requests"))]
pub(in crate::node) enum StoreUser {
    /// A command that should fail quickly.
    Command,
    /// A backup or a restore, which outlasts an outage of the store unless it is cancelled.
    Transfer(Cancellation),
}

/// A target of backups that this node can use.
#[async_trait]
pub(in crate::node) trait OpenTarget: Send + Sync {
    /// Writes a backup of the cluster and reads it back. Returns its length.
    async fn write(&self, source: BackupSource, name: &str) -> Result<u64, ApiError>;

    /// Lists at least the files and directories whose names have this beginning.
    async fn list(&self, beginning: &str) -> Result<Vec<String>, ApiError>;

    /// Deletes a file.
    async fn delete(&self, name: &str) -> Result<(), ApiError>;

    /// Returns the place of a file: its URL, or its path after the name of this node.
    fn location(&self, node: &str, name: &str) -> String;

    /// Returns whether it is a directory on a network file system.
    fn is_on_network(&self) -> bool {
        false
    }

    /// Returns the target as the store of a repository of volume backups.
    fn into_store(self: Box<Self>, user: StoreUser) -> Arc<dyn BackupStore>;
}
