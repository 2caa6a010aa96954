//! Copies files into and out of containers, as tar archives.

use std::io;

use bytes::Bytes;
use futures::{Stream, StreamExt as _, TryStreamExt as _};
use jaco_model::{
    model::{PathInfo, ReplicaId},
    pb::{self, copy_input::Input, exec_client::ExecClient},
};

use crate::{Client, Error, call::MAX_MESSAGE_BYTES, exec::message_stream, retry::Idempotent};

fn request(replica: &ReplicaId, path: &str) -> pb::PathRequest {
    pb::PathRequest { replica: replica.to_string(), path: path.to_owned() }
}

/// # Files in containers
impl Client {
    /// Describes the file at an absolute path of a container. Links are not followed.
    ///
    /// # Errors
    /// `path_not_found`, `replica_not_found`.
    pub async fn path(&self, replica: &ReplicaId, path: &str) -> Result<PathInfo, Error> {
        let info = self
            .call(Idempotent::Yes, &request(replica, path), |c, r| async move {
                ExecClient::new(c).path(r).await
            })
            .await?;
        Ok(info.into())
    }

    /// Copies a path of a container with everything below it. The result is a tar archive in pieces. Its first entry
    /// has the last part of the path as its name.
    ///
    /// # Errors
    /// `path_not_found`, `replica_not_found`.
    pub async fn copy_out(
        &self,
        replica: &ReplicaId,
        path: &str,
    ) -> Result<impl Stream<Item = Result<Bytes, Error>> + Send + Unpin + use<>, Error> {
        let pieces = self
            .call(Idempotent::Yes, &request(replica, path), |c, r| async move {
                ExecClient::new(c).max_decoding_message_size(MAX_MESSAGE_BYTES).copy_out(r).await
            })
            .await?;
        Ok(pieces.map_ok(|piece| piece.data).map_err(Error::from))
    }

    /// Unpacks a tar archive in a directory of a container. An incomplete archive is refused by the container engine,
    /// but the files before the error stay. The call is not retried.
    ///
    /// # Errors
    /// `path_not_found`, `replica_not_found`, [`Error::Archive`].
    pub async fn copy_in(
        &self,
        replica: &ReplicaId,
        path: &str,
        tar: impl Stream<Item = io::Result<Bytes>> + Send + 'static,
    ) -> Result<(), Error> {
        let message = |input| pb::CopyInput { input: Some(input) };
        let (sender, messages) = message_stream(message(Input::Start(request(replica, path))));
        let mut tar = std::pin::pin!(tar);
        let broken = async move {
            loop {
                let next = match tar.next().await {
                    Some(piece) => Input::Data(piece?),
                    None => Input::End(true),
                };
                let last = matches!(next, Input::End(_));
                // The receiver is gone: the response of the call has the reason.
                if sender.send(message(next)).await.is_err() || last {
                    break;
                }
            }
            drop(sender);
            std::future::pending::<io::Result<()>>().await
        };
        let call =
            self.call_once(messages, |c, r| async move { ExecClient::new(c).copy_in(r).await });
        tokio::select! {
            answer = call => answer.map(drop),
            // Without the last message the server treats the archive as incomplete.
            Err(source) = broken => Err(Error::Archive { source }),
        }
    }
}
