//! The network of a node: firewall, bridges, mesh and names.
//!
//! In: the newest state. [`config`] derives the network configuration of this node from it, and each task applies
//! its part to the kernel. Out: bridges that are [ready](readiness) for containers. This module must not start or
//! stop containers.
//!
//! | part | task | what the task applies |
//! |---|---|---|
//! | firewall | [`firewall`] | [`firewall_rules`] |
//! | bridges | [`bridges`] | [`bridge_plan`] |
//! | mesh | [`mesh`] | [`mesh_plan`], with the key in [`mesh_key`] |
//! | names | [`dns`] | [`dns_zone`], [`dns_forwarders`] |

mod bridge_plan;
mod bridges;
mod config;
mod dns;
mod dns_forwarders;
pub(super) mod dns_zone;
pub(super) mod doctor;
mod doctor_expectations;
mod doctor_peers;
pub(super) mod firewall;
mod firewall_rules;
pub(super) mod mesh;
pub(super) mod mesh_api;
pub(super) mod mesh_key;
mod mesh_plan;
mod mesh_status;
mod plan;
mod progress;
mod readiness;
mod resync;
pub(super) mod self_test;
mod self_test_state;
mod silent_nodes;
#[cfg(test)]
mod tests;

use std::{net::IpAddr, path::PathBuf, sync::Arc};

use jaco_control::rpc::Membership;
use jaco_model::model::{Actor, MeshKey, NodeName, NodeNetworkConfig, Protocol};
use jaco_net::mesh::KeyFile;
use jaco_runtime::reconcile::{
    EngineStatus, NetworkProgress, NetworkReadiness, NetworkReadinessWatch,
};
use jaco_state::assignment::NameServers;
use tokio::sync::{Mutex, watch};

use self::{
    bridges::{BridgeTask, sync_bridges},
    config::{NetworkConfigSenders, project_network_config},
    dns::{DnsListenerStatus, serve_dns},
    doctor::NodeDoctor,
    doctor_peers::{MemberNetwork, PublishGuard, answer_probes},
    firewall::{FirewallTask, Isolation, sync_firewall},
    mesh::{Mesh, MeshTask, sync_mesh},
    mesh_api::MeshController,
    mesh_key::{MeshAnnouncement, MeshKeyStore},
    progress::{NetworkProgressInputs, NetworkProgressWatch, report_network_progress},
    readiness::{NetworkReadinessInputs, report_network_readiness},
    resync::ResyncTrigger,
    self_test::{NetworkCheck, NetworkChecker, check_network},
    silent_nodes::detect_silent_nodes,
};
use super::{dependencies::NodeDependencies, error::NodeError, tasks::BackgroundTasks};

/// The network tasks of a member before their start, with the channels that other tasks read.
pub(super) struct NetworkTasks {
    mesh_key: Option<Arc<MeshKeyStore>>,
    isolation: watch::Sender<Isolation>,
    readiness: watch::Sender<Option<Arc<NetworkReadiness>>>,
    check_result: watch::Sender<NetworkCheck>,
}

impl NetworkTasks {
    /// Loads or creates the key of the mesh. `address` is where other members reach the mesh interface.
    pub(super) fn prepare(
        dependencies: &NodeDependencies,
        key: PathBuf,
        address: IpAddr,
        node: &NodeName,
    ) -> Result<Self, NodeError> {
        let open = |mesh: &Mesh| {
            let by = Actor::system(Some(node.clone()));
            MeshKeyStore::open(KeyFile::at(key), |key| mesh.facts(key, address), by).map(Arc::new)
        };
        let mesh_key = dependencies.mesh.as_ref().map(open).transpose()?;
        // A node that configures no bridges in the kernel has nothing to check.
        let check_result = match dependencies.bridges {
            Some(_) => NetworkCheck::Pending,
            None => NetworkCheck::Passed,
        };
        Ok(Self {
            mesh_key,
            isolation: watch::Sender::default(),
            readiness: watch::Sender::default(),
            check_result: watch::Sender::new(check_result),
        })
    }

    /// Returns a receiver for the status of the firewall.
    pub(super) fn isolation(&self) -> watch::Receiver<Isolation> {
        self.isolation.subscribe()
    }

    /// Returns a receiver for the result of the network checks since the start.
    pub(super) fn check_result(&self) -> watch::Receiver<NetworkCheck> {
        self.check_result.subscribe()
    }

    /// Returns a receiver for the bridges that are ready for containers. `None` if the container engine alone
    /// configures the network.
    pub(super) fn readiness(
        &self,
        dependencies: &NodeDependencies,
    ) -> Option<NetworkReadinessWatch> {
        let any = dependencies.firewall.enforces()
            || dependencies.mesh.is_some()
            || dependencies.names.is_some();
        any.then(|| self.readiness.subscribe())
    }

    /// Returns a value that lets starting containers wait until names and firewall rules are up to date. `None` if
    /// the container engine alone configures the network.
    pub(super) fn progress(
        &self,
        dependencies: &NodeDependencies,
        membership: &Arc<Membership>,
    ) -> Option<Arc<dyn NetworkProgress>> {
        self.readiness(dependencies)?;
        let membership = Arc::clone(membership);
        let reached = dependencies.node_ingress.network_index.subscribe();
        Some(Arc::new(NetworkProgressWatch { membership, reached }))
    }

    /// Returns a receiver for the mesh facts that this node reports to the cluster.
    pub(super) fn mesh_announcement(&self) -> watch::Receiver<Option<MeshAnnouncement>> {
        self.mesh_key.as_ref().map_or_else(|| watch::channel(None).1, |key| key.announcement())
    }

    /// Starts all network tasks. They run until the membership ends.
    pub(super) fn start(
        self,
        dependencies: &NodeDependencies,
        membership: &Arc<Membership>,
        engine: watch::Receiver<EngineStatus>,
        caught_up: watch::Receiver<bool>,
        background: &BackgroundTasks,
    ) {
        let readiness = self.readiness(dependencies);
        let (network_configs, network_config) = watch::channel(None);
        let (name_servers, own_servers) = watch::channel(NameServers::default());
        let (index, projected) = watch::channel(0);
        let (loaded, rules) = watch::channel(0);
        let resync_request = watch::Sender::new(0);
        let resync = ResyncTrigger::new(resync_request.subscribe(), dependencies.auto_repair);
        let mut readiness_inputs = NetworkReadinessInputs {
            policed: dependencies.firewall.enforces(),
            isolation: self.isolation.subscribe(),
            dns: None,
            mtu: None,
        };
        if let (Some(mesh), Some(key)) = (dependencies.mesh.clone(), self.mesh_key) {
            let (mtu, measured) = watch::channel(None);
            readiness_inputs.mtu = Some(measured);
            let (device_key, current_key) = watch::channel(None);
            let mesh_task = MeshTask {
                mesh: mesh.clone(),
                keys: key.keys(),
                network_config: network_config.clone(),
                resync: resync.clone(),
                mtu,
                device_key,
            };
            let controller = mesh_controller(mesh, key, membership, &network_config, current_key);
            let channel = dependencies.mesh_controller.clone();
            background.spawn(async move {
                let _published = PublishGuard::new(&channel, controller);
                sync_mesh(mesh_task).await;
            });
            let silent_nodes = dependencies.node_ingress.silent_nodes.clone();
            background.spawn(detect_silent_nodes(network_config.clone(), silent_nodes));
        }
        if let Some(naming) = dependencies.names.clone() {
            let (status_sender, dns) = watch::channel(DnsListenerStatus::default());
            readiness_inputs.dns = Some(dns);
            let node = membership.name.clone();
            let counters = Arc::clone(&dependencies.counters.queries);
            let dns_task = serve_dns(
                node,
                naming,
                counters,
                Arc::new(dependencies.sockets.clone()),
                network_config.clone(),
                own_servers,
                status_sender,
            );
            background.spawn(dns_task);
        }
        let member_network = MemberNetwork {
            network_config: network_config.clone(),
            mesh: dependencies.mesh.clone().zip(readiness_inputs.mtu.clone()),
            policed: dependencies.firewall.enforces(),
            names: dependencies.names.is_some(),
            resync_request: resync_request.clone(),
        };
        background.spawn(answer_probes(member_network, dependencies.managed_network.clone()));
        if readiness.is_some() {
            let options = dependencies.ingress.as_ref();
            let addresses = options.map(|options| [options.http, options.https]);
            let addresses = addresses.into_iter().flatten().flatten();
            let ingress_ports = addresses.map(|at| (at.port(), Protocol::Tcp)).collect();
            let senders = NetworkConfigSenders { network_configs, name_servers, index };
            background.spawn(project_network_config(
                Arc::clone(membership),
                ingress_ports,
                dependencies.node_ingress.silent_nodes.subscribe(),
                senders,
            ));
            let dns = readiness_inputs.dns.clone();
            let progress_inputs = NetworkProgressInputs {
                projected,
                network_config: network_config.clone(),
                rules,
                dns,
            };
            let reached = watch::Sender::clone(&dependencies.node_ingress.network_index);
            reached.send_replace(None);
            background.spawn(report_network_progress(progress_inputs, reached));
            background.spawn(report_network_readiness(readiness_inputs, self.readiness));
        }
        if let Some(bridges) = dependencies.bridges.clone() {
            background.spawn(sync_bridges(BridgeTask {
                bridges,
                runtime: Arc::clone(&dependencies.runtime),
                cluster: membership.cluster,
                network_config: network_config.clone(),
                isolation: self.isolation.subscribe(),
                resync: resync.clone(),
            }));
            let doctor = NodeDoctor::new(
                Arc::clone(&dependencies.runtime),
                Arc::clone(&dependencies.firewall),
                dependencies.mesh.as_ref(),
                dependencies.managed_network.subscribe(),
                Arc::clone(&dependencies.read_mounts),
            );
            let checker = NetworkChecker {
                doctor,
                caught_up,
                engine: engine.clone(),
                network_config: network_config.clone(),
            };
            background.spawn(check_network(Arc::clone(membership), checker, self.check_result));
        }
        let firewall_task = FirewallTask {
            firewall: Arc::clone(&dependencies.firewall),
            chains: dependencies.chains.clone(),
            mesh: dependencies.mesh.clone(),
            network_config,
            engine,
            resync,
            counters: Arc::clone(&dependencies.counters),
            loaded,
        };
        background.spawn(sync_firewall(Arc::clone(membership), firewall_task, self.isolation));
    }
}

/// Creates the controller of this node's mesh interface, for the API and the metrics.
fn mesh_controller(
    mesh: Mesh,
    key: Arc<MeshKeyStore>,
    membership: &Arc<Membership>,
    network_config: &watch::Receiver<Option<Arc<NodeNetworkConfig>>>,
    device_key: watch::Receiver<Option<MeshKey>>,
) -> Arc<MeshController> {
    let membership = Arc::clone(membership);
    let network_config = network_config.clone();
    let rotation_lock = Mutex::default();
    Arc::new(MeshController { mesh, key, membership, network_config, device_key, rotation_lock })
}

/// Removes everything that the network tasks created, after the node has left its cluster. Failures are only
/// logged: the tasks of the next membership replace what is left.
pub(super) async fn remove(dependencies: &NodeDependencies) {
    if let Err(error) = dependencies.firewall.remove().await {
        tracing::error!(%error, "cannot remove the firewall rules of the former cluster");
    }
    if let Some(chains) = &dependencies.chains
        && let Err(error) = chains.unpin().await
    {
        tracing::error!(%error, "cannot remove the accept rules from the chains of iptables");
    }
    if let Some(bridges) = &dependencies.bridges
        && let Err(error) = bridges.sweep(&[]).await
    {
        tracing::error!(%error, "cannot remove the bridges of the former cluster");
    }
    if let Some(mesh) = &dependencies.mesh
        && let Err(error) = mesh.device.remove().await
    {
        tracing::error!(%error, "cannot remove the mesh interface of the former cluster");
    }
}
