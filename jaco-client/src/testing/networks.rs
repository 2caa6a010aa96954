//! Networks of the fake cluster, and files that are sent with manifests.

use jaco_model::pb::{
    ContentPiece, ListNetworksRequest, ListNetworksResponse, MissingContentsRequest,
    MissingContentsResponse, PutContentResponse, contents_server, networks_server,
};
use tonic::{Request, Response, Status, Streaming};

use super::FakeCluster;

#[tonic::async_trait]
impl networks_server::Networks for FakeCluster {
    async fn list(
        &self,
        r: Request<ListNetworksRequest>,
    ) -> Result<Response<ListNetworksResponse>, Status> {
        self.answer(&r, "networks".to_owned(), |t| {
            Ok(ListNetworksResponse { networks: t.networks.clone() })
        })
    }
}

#[tonic::async_trait]
impl contents_server::Contents for FakeCluster {
    async fn missing(
        &self,
        r: Request<MissingContentsRequest>,
    ) -> Result<Response<MissingContentsResponse>, Status> {
        let mut digests = r.get_ref().digests.clone();
        self.answer(&r, format!("{} contents", digests.len()), |t| {
            digests.retain(|digest| !t.contents.contains_key(digest));
            Ok(MissingContentsResponse { digests })
        })
    }

    async fn put(
        &self,
        r: Request<Streaming<ContentPiece>>,
    ) -> Result<Response<PutContentResponse>, Status> {
        let mut pieces = r.into_inner();
        let mut digest = Vec::new();
        let mut archive = Vec::new();
        while let Some(piece) = pieces.message().await? {
            digest.extend_from_slice(&piece.digest);
            archive.extend_from_slice(&piece.data);
        }
        self.edit(|t| t.contents.insert(digest, archive));
        Ok(Response::new(PutContentResponse {}))
    }
}
