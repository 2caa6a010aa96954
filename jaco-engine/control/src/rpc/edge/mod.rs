//! `jaco.v1.Edge`, and the calls with which nodes try a floating address or a DNS provider.

pub(super) mod doctor;
mod settings;

use std::{collections::BTreeSet, io, net::IpAddr, sync::Arc};

use async_trait::async_trait;
use jaco_model::{
    convert::{parse, parse_all},
    error::{ApiError, ErrorCode},
    model::Domain,
    pb::{self, edge_server},
};
use jaco_state::summary::edge::describe_edge;
use tonic::{Request, Response, Status};

pub(super) use self::settings::prove_setting;
use super::Api;

/// This node's access to its network and to its DNS provider.
#[async_trait]
pub trait OwnEdge: Send + Sync {
    /// Finds out whether this node could hold a floating address, and whether it is free.
    ///
    /// # Errors
    /// `validation_failed` if no node may hold it, or if this node's script refuses it.
    async fn survey_address(&self, address: IpAddr) -> Result<pb::AddressSurvey, ApiError>;

    /// Returns the addresses that the provider has for a name.
    ///
    /// # Errors
    /// `validation_failed` with the provider's reason.
    async fn read_records(&self, name: &Domain) -> Result<BTreeSet<IpAddr>, ApiError>;

    /// Gives a name these addresses unless it has them, and reads them back. Returns the previous ones.
    ///
    /// # Errors
    /// As [`Self::read_records`].
    async fn write_records(
        &self,
        name: &Domain,
        wanted: &BTreeSet<IpAddr>,
    ) -> Result<BTreeSet<IpAddr>, ApiError>;

    /// Resolves a domain like a client. Returns `None` if this node uses no resolver.
    async fn resolve(&self, domain: &str) -> Option<io::Result<BTreeSet<IpAddr>>>;
}

/// Shows the floating address and the DNS records.
pub(crate) struct EdgeService(pub(crate) Arc<Api>);

#[tonic::async_trait]
impl edge_server::Edge for EdgeService {
    async fn status(
        &self,
        _: Request<pb::EdgeStatusRequest>,
    ) -> Result<Response<pb::EdgeStatus>, Status> {
        let (_, state) = self.0.state()?;
        Ok(Response::new(describe_edge(&state).into()))
    }
}

fn find_own_edge(api: &Api) -> Result<Arc<dyn OwnEdge>, ApiError> {
    let missing = || ApiError::new(ErrorCode::NodeUnreachable, "it has not started yet");
    api.serving.edge().ok_or_else(missing)
}

/// Carries out `Relay.SurveyAddress` on this node.
pub(super) async fn survey_address(
    api: &Api,
    request: &pb::RelaySurveyAddress,
) -> Result<pb::AddressSurvey, ApiError> {
    find_own_edge(api)?.survey_address(parse("address", &request.address)?).await
}

/// Carries out `Relay.SyncRecords` on this node.
pub(super) async fn sync_records(
    api: &Api,
    mut request: pb::RelayRecords,
) -> Result<pb::RelayRecords, ApiError> {
    let edge = find_own_edge(api)?;
    let name = parse("name", &request.name)?;
    if request.addresses.is_empty() {
        request.addresses = edge.read_records(&name).await?.iter().map(IpAddr::to_string).collect();
    } else {
        edge.write_records(&name, &parse_all("addresses", &request.addresses)?).await?;
    }
    Ok(request)
}
