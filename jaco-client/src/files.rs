//! Secrets and configs of the cluster.

use jaco_model::{
    model::{FileKind, FileName, FileSummary},
    pb,
};
use serde::Serialize;
use tonic::transport::Channel;

use crate::{Client, Error, call::request_id, retry::Idempotent};

/// A secret or config to set.
#[derive(Clone, PartialEq, Eq)]
pub struct SetFile {
    /// Secret or config.
    pub kind: FileKind,
    /// Name of the secret or config.
    pub name: FileName,
    /// The content, at most 512 KiB.
    pub content: Vec<u8>,
    /// Globs of the deployments that may use it. Empty keeps the current limit; a new file then has none. `*` lifts the limit.
    pub deployments: Vec<String>,
}

impl std::fmt::Debug for SetFile {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "SetFile({} {}, {} bytes)", self.kind, self.name, self.content.len())
    }
}

/// The result of [`Client::set_file`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct FileSet {
    /// The secret or config without its content.
    #[serde(flatten)]
    pub file: FileSummary,
    /// False when there was nothing to change. Otherwise the services that use it get new containers.
    pub changed: bool,
}

fn service(channel: Channel) -> pb::files_client::FilesClient<Channel> {
    pb::files_client::FilesClient::new(channel)
}

/// # Secrets and configs
impl Client {
    /// Creates or changes a secret or config. When the content changes, a rollout replaces the containers of the
    /// services that use it.
    ///
    /// # Errors
    /// `validation_failed` when it is too large, `permission_denied`.
    pub async fn set_file(&self, file: &SetFile) -> Result<FileSet, Error> {
        let request = pb::SetFileRequest {
            kind: pb::FileKind::from(file.kind).into(),
            name: file.name.to_string(),
            content: file.content.clone(),
            deployments: file.deployments.clone(),
            request_id: request_id(),
        };
        let answer = self
            .call(Idempotent::Yes, &request, |c, r| async move { service(c).set(r).await })
            .await?;
        let file = answer.file.ok_or_else(|| Error::answer("no file in the response"))?;
        Ok(FileSet { file: file.try_into().map_err(Error::answer)?, changed: answer.changed })
    }

    /// Lists secrets or configs, without their content.
    ///
    /// # Errors
    /// When no node answers.
    pub async fn files(&self, kind: FileKind) -> Result<Vec<FileSummary>, Error> {
        let request = pb::ListFilesRequest { kind: pb::FileKind::from(kind).into() };
        self.call(Idempotent::Yes, &request, |c, r| async move { service(c).list(r).await })
            .await?
            .files
            .into_iter()
            .map(|f| f.try_into().map_err(Error::answer))
            .collect()
    }

    /// Deletes a secret or config that no deployment uses.
    ///
    /// # Errors
    /// `secret_not_found`, or `conflict` with the deployments that use it.
    pub async fn delete_file(&self, kind: FileKind, name: &FileName) -> Result<(), Error> {
        let request = pb::DeleteFileRequest {
            kind: pb::FileKind::from(kind).into(),
            name: name.to_string(),
            request_id: request_id(),
        };
        self.call(Idempotent::Yes, &request, |c, r| async move { service(c).delete(r).await })
            .await?;
        Ok(())
    }
}
