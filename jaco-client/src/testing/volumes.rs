//! Volumes and published ports of the fake cluster.

use jaco_model::{
    error::{ApiError, ErrorCode},
    model::VolumeState,
    pb::{
        AdoptVolumesRequest, AdoptVolumesResponse, ForgetVolumeRequest, ForgetVolumeResponse,
        ListPortsRequest, ListPortsResponse, ListVolumesRequest, ListVolumesResponse,
        RemoveVolumeRequest, RemoveVolumeResponse, VolumeSummary, resources_server,
    },
};
use tonic::Request;

use super::{
    FakeCluster, Tables,
    services::{Answer, not_found},
};

fn has_name(volume: &VolumeSummary, name: &str) -> bool {
    volume.name == name || volume.id == name
}

fn volume_not_found(name: &str) -> ApiError {
    not_found(ErrorCode::VolumeNotFound, &format!("volume {name}"))
}

/// Formats the node of a request for the list of calls.
fn format_node(node: &str) -> String {
    if node.is_empty() { String::new() } else { format!(" on {node}") }
}

/// Removes the rows of a volume on one node, or on all nodes if `node` is empty.
fn remove_rows(tables: &mut Tables, name: &str, node: &str) -> Result<(), ApiError> {
    let before = tables.volumes.len();
    tables.volumes.retain(|v| !(has_name(v, name) && (node.is_empty() || v.node == node)));
    if tables.volumes.len() == before { Err(volume_not_found(name)) } else { Ok(()) }
}

/// Moves the users of a volume to its copy on `node`, which every node is assumed to have. Other copies become spares.
fn adopt(tables: &mut Tables, name: &str, node: &str) {
    let copies = tables.volumes.iter().filter(|volume| has_name(volume, name));
    let Some(used) = copies.min_by_key(|v| v.state == VolumeState::Spare.as_str()) else { return };
    let state = if used.users.is_empty() { VolumeState::Unused } else { VolumeState::InUse };
    let adopted = VolumeSummary { node: node.to_owned(), state: state.to_string(), ..used.clone() };
    tables.volumes.retain(|volume| !(has_name(volume, name) && volume.node == node));
    for spare in tables.volumes.iter_mut().filter(|volume| has_name(volume, name)) {
        spare.state = VolumeState::Spare.to_string();
        spare.services.clear();
        spare.users.clear();
    }
    tables.volumes.push(adopted);
}

#[tonic::async_trait]
impl resources_server::Resources for FakeCluster {
    async fn volumes(&self, r: Request<ListVolumesRequest>) -> Answer<ListVolumesResponse> {
        let measure = r.get_ref().measure;
        let call = if measure { "volumes measured" } else { "volumes" };
        self.answer(&r, call.to_owned(), |t| {
            let report = |volume: &VolumeSummary| VolumeSummary {
                size_bytes: volume.size_bytes.filter(|_| measure),
                ..volume.clone()
            };
            Ok(ListVolumesResponse { volumes: t.volumes.iter().map(report).collect() })
        })
    }

    async fn remove_volume(&self, r: Request<RemoveVolumeRequest>) -> Answer<RemoveVolumeResponse> {
        let RemoveVolumeRequest { name, force, node, .. } = r.get_ref();
        self.answer(&r, format!("remove volume {name} {force}{}", format_node(node)), |t| {
            let is_copy = self.edit_transfers(|transfers| {
                let before = transfers.copies.len();
                transfers.copies.retain(|copy| copy.id != *name);
                transfers.copies.len() < before
            });
            if !is_copy {
                remove_rows(t, name, node)?;
            }
            Ok(RemoveVolumeResponse {})
        })
    }

    async fn adopt_volumes(&self, r: Request<AdoptVolumesRequest>) -> Answer<AdoptVolumesResponse> {
        let AdoptVolumesRequest { names, node, .. } = r.get_ref();
        self.answer(&r, format!("adopt volumes {} on {node}", names.join(" ")), |t| {
            let is_unknown = |name: &&String| !t.volumes.iter().any(|v| has_name(v, name));
            if let Some(unknown) = names.iter().find(is_unknown) {
                return Err(volume_not_found(unknown));
            }
            names.iter().for_each(|name| adopt(t, name, node));
            Ok(AdoptVolumesResponse {})
        })
    }

    async fn forget_volume(&self, r: Request<ForgetVolumeRequest>) -> Answer<ForgetVolumeResponse> {
        let ForgetVolumeRequest { name, node, .. } = r.get_ref();
        self.answer(&r, format!("forget volume {name}{}", format_node(node)), |t| {
            remove_rows(t, name, node)?;
            Ok(ForgetVolumeResponse {})
        })
    }

    async fn ports(&self, r: Request<ListPortsRequest>) -> Answer<ListPortsResponse> {
        self.answer(&r, "ports".to_owned(), |t| {
            Ok(ListPortsResponse { ports: t.ports.clone(), bound: Vec::new() })
        })
    }
}
