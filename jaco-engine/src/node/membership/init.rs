//! Creates a cluster on this node.
//!
//! The cluster exists as soon as its first command is committed. Everything that is written before (keys,
//! certificates and a log with one voter) is written again by the next attempt. Everything after it is derived
//! from the state at the next start. So after a crash at any point, the node either has no cluster and
//! `jaco cluster init` can be repeated, or it has one.

use jaco_control::rpc::CreatedCluster;
use jaco_model::{
    error::{ApiError, ErrorCode},
    model::{
        Actor, Availability, ClusterId, Identity, Node, NodeCondition, NodeStatus, OperatorToken,
        Principal, Role,
    },
};
use jaco_raft::{
    pki::{self, Authority, NodeFiles, PeerIdentity},
    raft::Member,
};
use jaco_state::{
    command::{Command, InitCluster},
    seal,
};
use zeroize::Zeroizing;

use super::{MembershipController, identity::append_ca_certificate};
use crate::node::{consensus::Consensus, error::NodeError, parts::FIRST_NODE_ID, status::host};

/// Everything that the first command of a new cluster needs.
pub(crate) struct BootstrapState {
    pub(crate) cluster: ClusterId,
    authority: Authority,
    token: Zeroizing<String>,
    command: InitCluster,
}

impl MembershipController {
    /// Creates a cluster on this node. Its first operator token belongs to `holder`.
    pub(crate) async fn init_cluster(
        &mut self,
        caller: &Principal,
        holder: Identity,
    ) -> Result<CreatedCluster, ApiError> {
        let consensus = self.prepare_log().await?;
        self.check_no_cluster(&consensus).await?;
        let bootstrap = self.prepare_bootstrap(&consensus, holder)?;
        self.write_certificates(&bootstrap)?;
        self.commit_init(&consensus, caller, &bootstrap).await?;
        self.become_member(self.node.first_member(bootstrap.cluster)).await?;
        let ca_pem = bootstrap.authority.ca_pem().to_owned();
        tracing::info!(cluster = %bootstrap.cluster, "cluster created");
        Ok(CreatedCluster {
            cluster: bootstrap.cluster,
            token: bootstrap.token,
            ca_fingerprint: pki::fingerprint(&ca_pem).map_err(NodeError::from)?,
            ca_pem,
            api_addr: self.node.addresses().0.to_string(),
        })
    }

    /// Starts the raft log with this node as its only voter.
    pub(crate) async fn prepare_log(&mut self) -> Result<Consensus, NodeError> {
        let consensus = self.node.open_log(FIRST_NODE_ID).await?;
        let (api_addr, raft_addr) = self.node.addresses();
        consensus
            .initialize_voter(Member { name: self.node.name.clone(), raft_addr, api_addr })
            .await?;
        Ok(consensus)
    }

    /// Refuses to create a second cluster. If the answer of an earlier attempt was lost, the cluster exists
    /// already: this node becomes its member first.
    pub(crate) async fn check_no_cluster(&mut self, consensus: &Consensus) -> Result<(), ApiError> {
        let state = consensus.committed_state().await?;
        let Some(cluster) = state.cluster() else { return Ok(()) };
        let id = cluster.id;
        if self.tasks.is_none() {
            self.become_member(self.node.first_member(id)).await?;
        }
        Err(ApiError::new(
            ErrorCode::ClusterAlreadyInitialized,
            format!("node {} belongs to cluster {id}", self.node.name),
        ))
    }

    /// Builds everything that the first command needs, in memory only.
    pub(crate) fn prepare_bootstrap(
        &self,
        consensus: &Consensus,
        holder: Identity,
    ) -> Result<BootstrapState, NodeError> {
        let now = self.node.dependencies.clock.now();
        let (api_addr, raft_addr) = self.node.addresses();
        let cluster = ClusterId(uuid::Uuid::new_v4());
        let authority = Authority::create(cluster, now)?;
        let (token, hash) = pki::new_token();
        let node = Node {
            id: FIRST_NODE_ID,
            name: self.node.name.clone(),
            status: NodeStatus::Joining,
            condition: NodeCondition::Joining,
            condition_since: now,
            reason: None,
            availability: Availability::Active,
            forced: false,
            labels: Default::default(),
            facts: host::read_host_facts(api_addr, raft_addr, self.node.version.reported()),
            joined_at: now,
            mesh_address: None,
        };
        let token_row = OperatorToken {
            identity: holder,
            hash: Some(hash),
            role: Role::Admin,
            deployments: Vec::new(),
            allow_privileged: true,
            issued_at: now,
            expires_at: None,
            revoked_at: None,
        };
        let command = InitCluster {
            address_pools: self.node.config.address_pools.clone(),
            cluster,
            ca_pem: authority.ca_pem().to_owned(),
            ca_key: consensus.keyring.seal(seal::CA, &authority.pkcs8()),
            node,
            token: token_row,
        };
        Ok(BootstrapState { cluster, authority, token, command })
    }

    /// Writes the node's certificate to disk. This happens before the cluster exists.
    pub(crate) fn write_certificates(&self, bootstrap: &BootstrapState) -> Result<(), NodeError> {
        let addresses = [self.node.addresses().0.ip()];
        let now = self.node.dependencies.clock.now();
        let cluster = bootstrap.cluster;
        let node = self.node.name.clone();
        let first_member = PeerIdentity { cluster, node, member: FIRST_NODE_ID };
        let identity = bootstrap.authority.issue(&first_member, &addresses, now)?;
        let ca_pem = bootstrap.authority.ca_pem();
        let files = NodeFiles::at(self.node.data_dir.node());
        Ok(files.save(ca_pem, &self.node.name, &append_ca_certificate(identity, ca_pem))?)
    }

    /// Commits the first command. The cluster exists from then on.
    pub(crate) async fn commit_init(
        &self,
        consensus: &Consensus,
        caller: &Principal,
        bootstrap: &BootstrapState,
    ) -> Result<(), ApiError> {
        let actor = Actor {
            identity: caller.identity.clone(),
            uid: caller.uid,
            node: Some(self.node.name.clone()),
        };
        let command = Command::InitCluster(Box::new(bootstrap.command.clone()));
        consensus.raft.submitter().submit(actor, None, command).await.map(|_| ())
    }
}
