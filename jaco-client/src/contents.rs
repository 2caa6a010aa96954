//! Files and directories that are sent with a manifest.

use bytes::Bytes;
use jaco_model::{
    model::Digest,
    pb::{self, contents_client::ContentsClient},
};

use crate::{Client, Error, retry::Idempotent};

/// Size of one message.
const PIECE_BYTES: usize = 256 << 10;

/// # Files of manifests
impl Client {
    /// Returns the digests of the contents that the cluster does not have.
    ///
    /// # Errors
    /// `permission_denied`.
    pub async fn missing_contents(&self, digests: &[Digest]) -> Result<Vec<Digest>, Error> {
        let digests = digests.iter().map(|digest| digest.0.to_vec()).collect();
        let request = pb::MissingContentsRequest { digests };
        let answer = self
            .call(Idempotent::Yes, &request, |c, r| async move {
                ContentsClient::new(c).missing(r).await
            })
            .await?;
        let digest = |bytes: Vec<u8>| bytes.try_into().map(Digest);
        let digests = answer.digests.into_iter().map(digest).collect::<Result<_, _>>();
        digests.map_err(|_| Error::answer("a digest has the wrong length"))
    }

    /// Uploads a content as a tar archive; `digest` is the one that the manifest names. Returns when a majority of the
    /// cluster has stored it.
    ///
    /// # Errors
    /// `validation_failed` when it is too large, `quorum_lost` when too few nodes can store it.
    pub async fn put_content(&self, digest: Digest, archive: Bytes) -> Result<(), Error> {
        let mut pieces = vec![pb::ContentPiece {
            digest: Bytes::copy_from_slice(&digest.0),
            data: Bytes::new(),
        }];
        pieces.extend((0..archive.len()).step_by(PIECE_BYTES).map(|from| {
            let data = archive.slice(from..archive.len().min(from + PIECE_BYTES));
            pb::ContentPiece { digest: Bytes::new(), data }
        }));
        self.call(Idempotent::Yes, &pieces, |c, request| async move {
            let request = request.map(futures::stream::iter);
            ContentsClient::new(c).put(request).await
        })
        .await?;
        Ok(())
    }
}
