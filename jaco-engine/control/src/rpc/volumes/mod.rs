//! `jaco.v1.Resources`.

pub(super) mod backups;
mod catalog;
pub(super) mod data;
pub(super) mod drills;
pub(super) mod inventories;
mod planning;
mod progress;
pub(super) mod protection;
mod recovery;
mod restores;
pub(super) mod transfers;

use std::sync::Arc;

use jaco_model::{
    error::{ApiError, ErrorCode},
    model::{DeletionCause, Node, NodeId, PortSummary, Principal, VolumeDetails, VolumeState},
    pb::{self, resources_server},
};
use jaco_state::{
    command::Command,
    state::{State, VolumeRecord},
    summary,
};
use tonic::{Request, Response, Status};

use super::{Api, Membership, nodes, transport::gate::caller};
use crate::admission::{self, Inventories, NodeInventory, VisibleDeployments, VolumeQuery};

/// Volumes and published ports of deployments.
pub(crate) struct ResourceService(pub(crate) Arc<Api>);

#[tonic::async_trait]
impl resources_server::Resources for ResourceService {
    async fn volumes(
        &self,
        request: Request<pb::ListVolumesRequest>,
    ) -> Result<Response<pb::ListVolumesResponse>, Status> {
        let visible = VisibleDeployments::of(&caller(&request)?);
        let (membership, _) = self.0.state()?;

        let mut inventories = Inventories::new();
        if request.get_ref().measure {
            let query = VolumeQuery { deployment: None, measure: true };
            inventories = inventories::ask_nodes(&self.0, &membership, &query).await;
        }

        let mut volumes = Vec::new();
        for (record, mut volume) in summary::volume_details(&membership.state.newest()) {
            if !visible.includes(&volume.summary.deployment) {
                continue;
            }

            // The owner of a volume sees who uses it. An external one has no owner among the
            // deployments.
            if record.volume.external {
                volume.users.retain(|user| visible.includes(&user.deployment));
            }
            transfers::hide_copies(&mut volume.copies, &visible);

            if let Some(inventory) = inventories.get(&record.volume.node) {
                add_findings(&mut volume, &record, inventory);
            }
            volumes.push(volume.into());
        }
        Ok(Response::new(pb::ListVolumesResponse { volumes }))
    }

    async fn remove_volume(
        &self,
        request: Request<pb::RemoveVolumeRequest>,
    ) -> Result<Response<pb::RemoveVolumeResponse>, Status> {
        let who = caller(&request)?;
        let pb::RemoveVolumeRequest { name, force, request_id, node } = request.into_inner();
        let (membership, state) = self.0.state()?;
        let node = find_optional(&state, &node)?;

        match admission::remove_volume_from(&state, &who, &name, node.as_deref(), force) {
            // The name may be a copy's id.
            Err(error) if error.code == ErrorCode::VolumeNotFound => {
                let cause = DeletionCause::Requested;
                let removal = admission::remove_copy(&state, &who, &name, node.as_deref(), cause)?;
                membership.submit(&who, &request_id, removal.ok_or(error)?).await?;
            }
            commands => {
                let deleted = admission::find_changeable(&state, &who, &name, node.as_deref())?;
                inventories::require_trash(&self.0, &state, deleted).await?;
                submit_for_nodes(&membership, &who, &request_id, commands?).await?;
            }
        }
        Ok(Response::new(pb::RemoveVolumeResponse {}))
    }

    async fn adopt_volumes(
        &self,
        request: Request<pb::AdoptVolumesRequest>,
    ) -> Result<Response<pb::AdoptVolumesResponse>, Status> {
        let who = caller(&request)?;
        let pb::AdoptVolumesRequest { names, node, request_id } = request.into_inner();
        let (membership, state) = self.0.state()?;

        let node = &*nodes::named(&state, &node)?;
        let inventory =
            inventories::ask_node(&self.0, &membership, node, &VolumeQuery::default()).await?;

        let command =
            admission::adopt_volumes(&membership.state.newest(), &who, &names, (node, &inventory))?;
        membership.submit(&who, &request_id, command).await?;
        Ok(Response::new(pb::AdoptVolumesResponse {}))
    }

    async fn forget_volume(
        &self,
        request: Request<pb::ForgetVolumeRequest>,
    ) -> Result<Response<pb::ForgetVolumeResponse>, Status> {
        let who = caller(&request)?;
        let pb::ForgetVolumeRequest { name, node, request_id } = request.into_inner();
        let (membership, state) = self.0.state()?;
        let inventories =
            inventories::ask_nodes(&self.0, &membership, &VolumeQuery::default()).await;

        let node = find_optional(&state, &node)?;
        let commands =
            admission::forget_volume(&state, &who, &name, node.as_deref(), &inventories)?;
        submit_for_nodes(&membership, &who, &request_id, commands).await?;
        Ok(Response::new(pb::ForgetVolumeResponse {}))
    }

    async fn ports(
        &self,
        request: Request<pb::ListPortsRequest>,
    ) -> Result<Response<pb::ListPortsResponse>, Status> {
        let visible = VisibleDeployments::of(&caller(&request)?);
        let (_, state) = self.0.state()?;

        let mut ports = summary::ports(&state);
        ports.retain(|port| visible.includes(&port.deployment));
        let ports = ports.into_iter().map(Into::into).collect();

        let bound =
            state.bound_ports().into_iter().filter(|(deployment, ..)| visible.includes(deployment));
        let bound = bound.map(|(deployment, service, bound)| {
            let port = PortSummary {
                port: bound.address.port(),
                protocol: bound.protocol,
                deployment: deployment.clone(),
                service: service.clone(),
                target: bound.target,
            };
            pb::BoundPortSummary {
                address: bound.address.ip().to_string(),
                port: Some(port.into()),
            }
        });
        Ok(Response::new(pb::ListPortsResponse { ports, bound: bound.collect() }))
    }
}

/// Adds the size that a volume's node has measured, or notes that the node lacks the volume.
fn add_findings(volume: &mut VolumeDetails, record: &VolumeRecord, inventory: &NodeInventory) {
    if let Some(found) = inventory.volumes.get(&record.volume.name)
        && !found.is_other_data
    {
        volume.size_bytes = found.size_bytes;
    } else if record.confirmed && !record.volume.removing {
        volume.state = VolumeState::Missing;
    }
}

/// Finds a node by its name, which may be empty.
fn find_optional(state: &State, name: &str) -> Result<Option<Arc<Node>>, ApiError> {
    if name.is_empty() {
        return Ok(None);
    }
    Ok(Some(nodes::named(state, name)?))
}

/// Submits a command for each node. A repeated request repeats each of them.
async fn submit_for_nodes(
    membership: &Membership,
    who: &Principal,
    request_id: &str,
    commands: Vec<(NodeId, Command)>,
) -> Result<(), ApiError> {
    for (node, command) in commands {
        let id = if request_id.is_empty() { String::new() } else { format!("{request_id}/{node}") };
        membership.submit(who, &id, command).await?;
    }
    Ok(())
}
