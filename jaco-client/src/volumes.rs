//! Volumes and published ports of deployments.

use jaco_api::{
    error::{ApiError, ErrorCode},
    model::{NodeName, PortSummary, VolumeDetails, VolumeSummary},
    pb::{self, resources_client::ResourcesClient},
};
use tonic::transport::Channel;

use crate::{
    Client, Error,
    call::{MAX_MESSAGE_BYTES, request_id},
    retry::Idempotent,
};

fn service(channel: Channel) -> ResourcesClient<Channel> {
    ResourcesClient::new(channel).max_decoding_message_size(MAX_MESSAGE_BYTES)
}

/// Returns the engine name of the only volume of an older node for which this client derives `id`.
fn find_by_derived_id(volumes: Vec<pb::VolumeSummary>, id: &str) -> Option<String> {
    let without_id = volumes.into_iter().filter(|volume| volume.id.is_empty());
    let derived = without_id.filter_map(|volume| VolumeDetails::try_from(volume).ok());
    let mut names = derived.filter(|volume| volume.id == id).map(|volume| volume.summary.name);
    let first = names.next()?;
    names.all(|name| name == first).then_some(first)
}

/// # Volumes and published ports
impl Client {
    /// Lists every volume, also those of deleted deployments, sorted by name.
    ///
    /// # Errors
    /// `version_mismatch` when the node does not support the call.
    pub async fn volumes(&self) -> Result<Vec<VolumeSummary>, Error> {
        let volumes = self.list_volumes(false).await?;
        volumes.into_iter().map(|v| v.try_into().map_err(Error::answer)).collect()
    }

    /// Lists every volume on every node with the name that people know, its kind, state and users. With `measure`, the
    /// nodes are asked for the sizes and whether the volumes still exist, which takes longer. Nodes before 0.1.2 report
    /// no sizes, and only the users in the volume's own deployment.
    ///
    /// # Errors
    /// `version_mismatch` when the node does not support the call.
    pub async fn volume_details(&self, measure: bool) -> Result<Vec<VolumeDetails>, Error> {
        let volumes = self.list_volumes(measure).await?;
        volumes.into_iter().map(|v| v.try_into().map_err(Error::answer)).collect()
    }

    async fn list_volumes(&self, measure: bool) -> Result<Vec<pb::VolumeSummary>, Error> {
        let request = pb::ListVolumesRequest { measure };
        self.call(Idempotent::Yes, &request, |c, r| async move { service(c).volumes(r).await })
            .await
            .map(|response| response.volumes)
    }

    /// Removes a volume that no service uses, with its data. `name` is its [id](VolumeDetails::id) or its name in the
    /// container engine. Nodes that are down remove it later. With `force`, removes it even if a rollback could use it
    /// again.
    ///
    /// # Errors
    /// `volume_not_found`, or `conflict` with the reason why it is needed.
    pub async fn remove_volume(&self, name: &str, force: bool) -> Result<(), Error> {
        let result = self.send_removal(name, None, force).await;
        let is_unknown =
            result.as_ref().is_err_and(|e| e.code() == Some(ErrorCode::VolumeNotFound));
        // Nodes before 0.1.2 do not know the ids that `volume_details` derives for their volumes.
        if is_unknown
            && name.contains('/')
            && let Some(engine_name) = find_by_derived_id(self.list_volumes(false).await?, name)
        {
            return self.send_removal(&engine_name, None, force).await;
        }
        result
    }

    /// Removes a volume like [`Self::remove_volume`], but only from one node. Its copies on other nodes stay.
    ///
    /// # Errors
    /// As [`Self::remove_volume`]; `version_mismatch` for nodes before 0.1.2.
    pub async fn remove_volume_from(
        &self,
        name: &str,
        node: &NodeName,
        force: bool,
    ) -> Result<(), Error> {
        // An older node ignores `node` and would delete every copy. Only its list reveals its version.
        if self.list_volumes(false).await?.iter().any(|volume| volume.id.is_empty()) {
            let message =
                "this node cannot remove a volume from only one node; nothing was removed";
            return Err(ApiError::new(ErrorCode::VersionMismatch, message).into());
        }
        self.send_removal(name, Some(node), force).await
    }

    async fn send_removal(
        &self,
        name: &str,
        node: Option<&NodeName>,
        force: bool,
    ) -> Result<(), Error> {
        let request = pb::RemoveVolumeRequest {
            name: name.to_owned(),
            force,
            request_id: request_id(),
            node: node.map(ToString::to_string).unwrap_or_default(),
        };
        self.call(
            Idempotent::Yes,
            &request,
            |c, r| async move { service(c).remove_volume(r).await },
        )
        .await
        .map(drop)
    }

    /// Records that volumes are on a node; each name is an [id](VolumeDetails::id) or a name in the container engine. The
    /// cluster checks that the node has the volumes, moves their services there, and keeps the previous copies as spares.
    /// No data is copied.
    ///
    /// # Errors
    /// `volume_not_found`, `unknown_node`; `version_mismatch` for nodes before 0.1.2.
    pub async fn adopt_volumes(
        &self,
        names: &[impl AsRef<str>],
        node: &NodeName,
    ) -> Result<(), Error> {
        let request = pb::AdoptVolumesRequest {
            names: names.iter().map(|name| name.as_ref().to_owned()).collect(),
            node: node.to_string(),
            request_id: request_id(),
        };
        self.call(
            Idempotent::Yes,
            &request,
            |c, r| async move { service(c).adopt_volumes(r).await },
        )
        .await
        .map(drop)
    }

    /// Removes the record of a volume on one node, or on all nodes, and deletes no data. A service that waits for the
    /// volume starts with an empty volume.
    ///
    /// # Errors
    /// `volume_not_found`; `version_mismatch` for nodes before 0.1.2.
    pub async fn forget_volume(&self, name: &str, node: Option<&NodeName>) -> Result<(), Error> {
        let request = pb::ForgetVolumeRequest {
            name: name.to_owned(),
            node: node.map(ToString::to_string).unwrap_or_default(),
            request_id: request_id(),
        };
        self.call(
            Idempotent::Yes,
            &request,
            |c, r| async move { service(c).forget_volume(r).await },
        )
        .await
        .map(drop)
    }

    /// Lists every port that the nodes open for services, sorted by port.
    ///
    /// # Errors
    /// `version_mismatch` when the node does not support the call.
    pub async fn ports(&self) -> Result<Vec<PortSummary>, Error> {
        let all = self.ports_with_addresses().await?.into_iter();
        Ok(all.filter(|(_, address)| address.is_none()).map(|(port, _)| port).collect())
    }

    /// Also lists the ports that are open on one address only, with that address.
    ///
    /// # Errors
    /// As for [`ports`](Self::ports).
    pub async fn ports_with_addresses(
        &self,
    ) -> Result<Vec<(PortSummary, Option<std::net::IpAddr>)>, Error> {
        let request = pb::ListPortsRequest {};
        let answer = self
            .call(Idempotent::Yes, &request, |c, r| async move { service(c).ports(r).await })
            .await?;
        let bound = answer
            .bound
            .into_iter()
            .filter_map(|bound| Some((bound.port?, Some(bound.address.parse().ok()?))));
        let all = answer.ports.into_iter().map(|port| (port, None)).chain(bound);
        all.map(|(port, address)| Ok((port.try_into().map_err(Error::answer)?, address))).collect()
    }
}
