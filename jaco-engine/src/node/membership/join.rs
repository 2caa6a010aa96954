//! Joins this node to an existing cluster. A member can [join again](super::rejoin) after a restoration.
//!
//! The node's private key is on disk before the first request, and later attempts use the same key. So if the
//! answer is lost or the node crashes, the operator can retry with the same token. After the answer, the data
//! keys, the certificate and the membership are written in the order in which the next start needs them.

use jaco_control::rpc::Joined;
use jaco_model::{
    convert::parse,
    error::{ApiError, ErrorCode},
    model::{ClusterId, Node, NodeId},
    pb,
};
use jaco_raft::{
    enrol,
    pki::{JoinSecret, NodeFiles, NodeIdentity, SigningRequest},
    raft::Member,
};
use jaco_state::seal::Keyring;

use super::MembershipController;
use crate::node::{data_dir::MemberFile, error::NodeError, status::host};

impl MembershipController {
    /// Joins the cluster that `peer` (`host:port`) belongs to.
    pub(crate) async fn join(
        &mut self,
        peer: &str,
        token: &JoinSecret,
    ) -> Result<Joined, ApiError> {
        let present = self.node.membership.borrow().clone();
        let rejoins = present.is_some();
        let files = match present {
            Some(membership) => {
                self.check_other_incarnation(&membership, token).await?;
                NodeFiles::at(self.node.data_dir.rejoining())
            }
            None => {
                self.check_no_log()?;
                NodeFiles::at(self.node.data_dir.node())
            }
        };
        let member = self.request_admission(peer, token, &files).await?;
        let cluster = member.cluster;
        let id = member.node;
        if rejoins {
            self.rejoin(member).await?
        } else {
            // Its engine may have outlived its data directory.
            self.node.data_dir.mark_returned()?;
            self.become_member(member).await?
        }
        tracing::info!(%cluster, node = %self.node.name, number = %id, "joined the cluster");
        Ok(Joined { cluster, node: self.node.name.clone(), id })
    }

    /// Requests the admission of this node. Saves its certificate in `files`, and the data keys.
    pub(crate) async fn request_admission(
        &self,
        peer: &str,
        token: &JoinSecret,
        files: &NodeFiles,
    ) -> Result<MemberFile, ApiError> {
        let request = self.signing_request(files)?;
        let (api_addr, raft_addr) = self.node.addresses();
        // A hold ends with the membership in the former cluster.
        let version = jaco_model::build::full_version().to_owned();
        let message = pb::EnrolRequest {
            secret: token.secret.to_string(),
            name: self.node.name.to_string(),
            facts: Some(host::read_host_facts(api_addr, raft_addr, version).into()),
            csr_pem: request.csr_pem.clone(),
        };
        let reply = self.node.dependencies.transport().enrol(peer, &token.pin, message).await?;
        let cluster: ClusterId = parse("cluster_id", &reply.cluster_id)?;
        let id = NodeId(reply.node_id);
        let keyring = Keyring::load(self.node.data_dir.keys()).map_err(NodeError::from)?;
        let keys = reply.keys.into_iter().map(enrol::data_key).collect::<Result<Vec<_>, _>>()?;
        keyring.import(keys).map_err(NodeError::from)?;
        let identity = NodeIdentity { cert_pem: reply.cert_pem, key_pem: request.key_pem };
        files.save(&reply.ca_pem, &self.node.name, &identity).map_err(NodeError::from)?;
        let members: Vec<Node> =
            reply.members.into_iter().map(Node::try_from).collect::<Result<_, _>>()?;
        let others = members.iter().filter(|n| n.id != id).map(|n| (n.id, Member::of(n)));
        let name = self.node.name.clone();
        let others = others.collect();
        Ok(MemberFile { cluster, node: id, name, others })
    }

    /// Refuses to join while the node has the log of a cluster that was partly created.
    fn check_no_log(&self) -> Result<(), ApiError> {
        if self.node.consensus.is_some() || !self.node.storage.extent().is_empty() {
            return Err(ApiError::new(
                ErrorCode::ClusterAlreadyInitialized,
                "a cluster was partly created on this node",
            )
            .with("hint", "finish with `jaco cluster init`, or empty the data directory"));
        }
        Ok(())
    }

    /// Returns a signing request for the key of an earlier attempt, or for a new key that is saved for the next
    /// attempt.
    fn signing_request(&self, files: &NodeFiles) -> Result<SigningRequest, NodeError> {
        if let Some(key_pem) = files.load_key(&self.node.name)? {
            return Ok(SigningRequest::of_key(key_pem)?);
        }
        let request = SigningRequest::new()?;
        files.save_key(&self.node.name, &request.key_pem)?;
        Ok(request)
    }
}
