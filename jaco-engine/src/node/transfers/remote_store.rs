//! Lets the blocking reader of backups use a repository on another node.

use std::{collections::BTreeMap, fmt, io, ops::Range, sync::Arc};

use futures::TryStreamExt as _;
use jaco_control::rpc::{Api, VolumeData, reach_volume_data};
use jaco_model::{
    error::{ApiError, ErrorCode},
    model::NodeName,
};
use jaco_volumes::backup::BackupStore;
use tokio::runtime::Handle;

use crate::node::backups::wait_for;

/// The files of a repository on another node. Only its own node writes to a repository.
pub(super) struct RemoteStore {
    api: Arc<Api>,
    runtime: Handle,
    node: NodeName,
    repository: String,
}

impl fmt::Debug for RemoteStore {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.node, self.repository)
    }
}

impl RemoteStore {
    pub(super) fn new(api: Arc<Api>, node: NodeName, repository: String) -> Self {
        Self { api, runtime: Handle::current(), node, repository }
    }

    /// Waits for a call to the repository's node.
    fn call<T, F>(
        &self,
        call: impl FnOnce(Arc<dyn VolumeData>) -> F + Send + 'static,
    ) -> io::Result<T>
    where
        T: Send + 'static,
        F: Future<Output = Result<T, ApiError>> + Send,
    {
        let api = Arc::clone(&self.api);
        let node = self.node.clone();
        let response = wait_for(&self.runtime, async move {
            let data = reach_volume_data(&api, &node)?;
            call(data).await
        })?;

        response.map_err(|error| match error.code {
            ErrorCode::ContentMissing => io::ErrorKind::NotFound.into(),
            _ => io::Error::other(error.message),
        })
    }
}

impl BackupStore for RemoteStore {
    fn list(&self, directory: &str) -> io::Result<BTreeMap<String, u64>> {
        let repository = self.repository.clone();
        let directory = directory.to_owned();
        self.call(move |data| async move { data.list_repository(&repository, &directory).await })
    }

    fn read(&self, path: &str, range: Option<Range<u64>>) -> io::Result<Vec<u8>> {
        let repository = self.repository.clone();
        let path = path.to_owned();
        self.call(move |data| async move {
            let content = data.read_repository(&repository, &path, range).await?;
            let chunks: Vec<_> = content.try_collect().await?;
            Ok(chunks.concat())
        })
    }

    fn write(&self, _: &str, _: &[u8]) -> io::Result<()> {
        Err(io::ErrorKind::ReadOnlyFilesystem.into())
    }

    fn remove(&self, _: &str) -> io::Result<()> {
        Err(io::ErrorKind::ReadOnlyFilesystem.into())
    }
}
