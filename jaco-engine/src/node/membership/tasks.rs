//! The tasks of a cluster member: its TLS ports, its node tasks and, while it is the leader, the leader's
//! tasks.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use jaco_control::{
    admission::Peer,
    control::{Control, ControlOptions, Issuer, Proposer, ServedProtocols, TakeBackup},
    rpc::{self, ClusterKeys, Gate, Membership},
};
use jaco_model::{
    model::{Assignment, ClusterId, NodeName},
    pb,
};
use jaco_raft::{
    pki::{self, ClientAuth, NodeFiles, PeerIdentity},
    raft::{Member, Peer as GroupPeer, PeerServer},
    retry::Backoff,
};
use jaco_runtime::{
    ContainerRuntime,
    reconcile::{AgentOptions, RuntimeAgent},
};
use tokio::sync::{mpsc, watch};

use super::{
    caught_up::report_caught_up,
    data_keys::sync_data_keys,
    identity::{CertificateRenewal, NodeCertificate},
    session::{HeartbeatSender, MembershipEnd},
};
use crate::node::{
    backups::BackupTargets,
    containers::{
        assignments::{AgentPermission, AppliedAssignment, sync_assignment},
        contents::sync_contents,
        draining::DrainProbe,
        engine_memory::RememberingEngine,
        fence_record::FenceRecordFile,
        fencing::Fencing,
        leftovers::LeftoverRemoval,
        offline::guide_starts,
        reports::submit_reports,
        volumes::{inventory::NodeVolumes, report_volumes},
        writer_fence::WriterFence,
    },
    dependencies::NodeDependencies,
    edge,
    error::NodeError,
    images::{NodeImageCleaner, OtherNodes, registries::ClusterLogins},
    ingress,
    monitoring::{QuorumWatch, track_problems, traffic::HeartbeatReporter},
    network::{self, NetworkTasks},
    parts::NodeParts,
    repos,
    status::{
        disk::{watch_data_disk, watch_engine_disks},
        load::measure_load,
        readiness::Readiness,
        report::{NodeStatusReporter, report_node_status},
    },
    tasks::BackgroundTasks,
    transfers::NodeTransfers,
    upgrades::{audit::follow_upgrades, pause::run_unless_outdated},
};

/// Number of reports that are buffered from the runtime agent.
const REPORT_BUFFER_SIZE: usize = 16;

/// All tasks that run while a node is a member of a cluster.
pub(crate) struct MemberTasks {
    control: Control,
    agent: RuntimeAgent,
    background: BackgroundTasks,
    /// Receives the reason why the membership ends.
    pub(super) end: watch::Receiver<Option<MembershipEnd>>,
    /// The assignment that the runtime agent carries out.
    pub(crate) assignments: Arc<watch::Sender<Option<Arc<Assignment>>>>,
}

impl MemberTasks {
    /// Opens the ports, then starts the node's tasks, then the leader's.
    pub(crate) fn start(
        node: &mut NodeParts,
        membership: Arc<Membership>,
        certificate: NodeCertificate,
    ) -> Result<Self, NodeError> {
        node.dependencies.tls.trust(&certificate.ca_pem, certificate.credentials.clone());
        open_ports(node, &membership, &certificate)?;
        node.dependencies
            .readiness
            .send_replace(Readiness::Waiting("its tasks are starting".to_owned()));
        let background = BackgroundTasks::new(&node.stop);
        let key = node.data_dir.mesh_key();
        let address = node.addresses().0.ip();
        let network = NetworkTasks::prepare(&node.dependencies, key, address, &membership.name)?;
        let (caught_up, catching_up) = watch::channel(false);
        let (applied, applied_watch) = watch::channel(AppliedAssignment::default());
        let (assignments, assigned) = watch::channel(None);
        let assignments = Arc::new(assignments);
        let lease = Arc::clone(&membership.lease);
        let leased = lease.subscribe();
        let (data_disk, data_disk_fault) = watch::channel(None);
        let (engine_disks, engine_disk_fault) = watch::channel(None);
        let (measured, load) = watch::channel(pb::NodeLoad::default());
        let (accepted, accepted_addresses) = watch::channel(None);
        let (ended, end) = watch::channel(None);
        let (reports, reported) = mpsc::channel(REPORT_BUFFER_SIZE);
        let engine = Arc::new(RememberingEngine::new(
            Arc::clone(&node.dependencies.runtime),
            node.data_dir.agent().join("sees-processes"),
        ));
        let state = membership.state.clone();
        let keyring = membership.keyring.clone();
        let logins = Arc::new(ClusterLogins::new(state, keyring));
        let mut options = AgentOptions::new(engine.clone(), assigned, reports)
            .with_credentials(logins.clone())
            .at(node.dependencies.clock.now())
            .keeping(node.data_dir.agent());
        options.underlay = network.readiness(&node.dependencies);
        let progress = network.progress(&node.dependencies, &membership);
        let (dependencies, dependency_status) = watch::channel(None);
        let other_nodes = OtherNodes(open_targets(node, &membership));
        let agent = RuntimeAgent::start_on_node(
            options,
            progress,
            Some(dependency_status),
            Arc::new(other_nodes),
        );
        engine.report_kills_to(agent.killed_containers());
        let status_reporter = NodeStatusReporter {
            addresses: accepted_addresses,
            version: node.version.subscribe(),
            mesh: network.mesh_announcement(),
            engine: agent.engine(),
            isolation: network.isolation(),
            network_check: network.check_result(),
            caught_up: catching_up.clone(),
            readiness: node.dependencies.readiness.clone(),
            present_replicas: agent.present_replicas(),
            disk_full: agent.image_cleaner().disk_full(),
            engine_disk_fault,
            data_disk_fault,
        };
        let certificate_renewal = CertificateRenewal {
            membership: Arc::clone(&membership),
            files: NodeFiles::at(node.data_dir.node()),
            credentials: certificate.credentials,
            clock: Arc::clone(&node.dependencies.clock),
        };
        let m = || Arc::clone(&membership);
        network.start(
            &node.dependencies,
            &membership,
            agent.engine(),
            catching_up.clone(),
            &background,
        );
        edge::start(node, &membership, &catching_up, &background);
        ingress::start(&node.dependencies, &membership, &background);
        let image_cleaner = Arc::new(NodeImageCleaner {
            cleaner: agent.image_cleaner(),
            membership: m(),
            caught_up: catching_up.clone(),
        });
        node.dependencies.image_cleaner.send_replace(Arc::downgrade(&image_cleaner));
        background.spawn(image_cleaner.run());
        background.spawn(watch_engine_disks(engine.clone(), agent.engine(), engine_disks));
        let transfers = Arc::new(NodeTransfers::new(
            open_targets(node, &m()),
            Arc::clone(&engine),
            agent.volume_files(),
            assignments.subscribe(),
        ));
        background.spawn(run_unless_outdated(membership.state.subscribe(), {
            let transfers = Arc::clone(&transfers);
            let caught_up = catching_up.clone();
            move || Arc::clone(&transfers).run(caught_up.clone())
        }));
        // Writers must be stopped in time whatever the versions are, so this task never pauses.
        background.spawn(Arc::clone(&transfers).keep_standby(
            catching_up.clone(),
            node.departure.clone(),
            node.data_dir.suspension_mark(),
        ));
        let volumes = Arc::new(NodeVolumes {
            transfers,
            membership: m(),
            runtime: Arc::clone(&node.dependencies.runtime),
            files: agent.volume_files(),
            contents: Arc::clone(&node.dependencies.contents),
        });
        node.dependencies.volumes.send_replace(Arc::downgrade(&volumes));
        background.spawn(run_unless_outdated(membership.state.subscribe(), {
            let caught_up = catching_up.clone();
            let assigned = assignments.subscribe();
            move || Arc::clone(&volumes).keep_records(caught_up.clone(), assigned.clone())
        }));
        background.spawn(report_caught_up(m(), caught_up));
        background.spawn(guide_starts(m(), agent.offline(), catching_up.clone(), dependencies));
        background.spawn(sync_data_keys(m()));
        background.spawn(logins.follow());
        background.spawn(node.dependencies.daemon_ports.clone().report(Arc::clone(&membership)));
        let reporter = start_monitoring(node, &membership, &background);
        background.spawn(sync_contents(
            Arc::clone(&node.api),
            Arc::clone(&node.dependencies.contents),
            m(),
        ));
        if node.dependencies.reports_load {
            let runtime = Arc::clone(&node.dependencies.runtime);
            background.spawn(watch_data_disk(node.data_dir.path().to_owned(), data_disk));
            let NodeDependencies { monitoring, clock, node_ingress, .. } = &node.dependencies;
            background.spawn(Arc::clone(monitoring).record_usage(
                m(),
                Arc::clone(&runtime),
                node_ingress.ingress.clone(),
                Arc::clone(clock),
            ));
            background.spawn(measure_load(m(), runtime, measured));
        }
        let tidied = agent.tidied();
        let node_ingress = node.dependencies.node_ingress.clone();
        let add_confirmations = move |load: pb::NodeLoad| {
            let applied = *applied_watch.borrow();
            let networks = applied.confirmed_index(tidied.borrow().as_ref().map(|a| a.index));
            pb::NodeLoad { networks, served: *node_ingress.index.borrow(), ..load }
        };
        let heartbeats = HeartbeatSender {
            membership: m(),
            start: node.consensus.as_ref().map_or(0, |consensus| consensus.start),
            addresses: node.advertised.subscribe(),
            peers: node.config.peers.clone(),
            lease,
            accepted,
            end: ended,
            restart: node.restart.clone(),
            reporter,
        };
        background.spawn(heartbeats.run(load, add_confirmations, node.watchdog.register()));
        let sender = Arc::clone(&assignments);
        let contents = Arc::clone(&node.dependencies.contents);
        let serving = Arc::new(node.dependencies.node_ingress.clone());
        let drain_probe = DrainProbe { serving, peers: Arc::clone(&node.api.peers) };
        let runtime = Arc::clone(&node.dependencies.runtime);
        let mark = node.data_dir.return_mark();
        let removal = LeftoverRemoval::new(m(), runtime, catching_up.clone(), mark);
        let record = FenceRecordFile::in_data_dir(node.data_dir.path());
        let writer_fence =
            WriterFence::new(m(), Arc::clone(&node.dependencies.clock), engine, record);
        let permission = AgentPermission {
            caught_up: catching_up,
            leftovers: removal.status(),
            writers: writer_fence.permission(),
            departure: node.departure.subscribe(),
            probe: node.watchdog.register(),
        };
        background.spawn(writer_fence.run(node.watchdog.register()));
        background.spawn(removal.run());
        background.spawn(sync_assignment(
            m(),
            contents,
            drain_probe,
            permission,
            Fencing::new(leased, node.data_dir.agent().join("cut-off")),
            sender,
            applied,
        ));
        background.spawn(submit_reports(m(), reported));
        background.spawn(report_volumes(m(), agent.mounted_volumes()));
        background.spawn(report_node_status(m(), status_reporter));
        background.spawn(follow_upgrades(
            m(),
            node.data_dir.upgrade(),
            Arc::clone(&node.version),
            node.dependencies.readiness.subscribe(),
            Arc::clone(&node.dependencies.clock),
        ));
        background.spawn(certificate_renewal.run());
        repos::start(node, &membership, &background);
        background.spawn(jaco_control::updates::keep_updated(
            Arc::clone(&node.api),
            Arc::clone(&membership),
        ));
        attach_transport(node, &membership);
        let control = start_leader_tasks(node, &membership);
        Ok(Self { control, agent, background, end, assignments })
    }

    /// Stops all tasks in reverse order. Containers keep running.
    pub(crate) async fn stop(self) {
        self.control.shutdown().await;
        self.agent.shutdown().await;
        self.background.stop().await;
    }

    /// Removes every container and network of the cluster from this node, then stops all tasks. Each of the two
    /// steps ends after `timeout`, even if something is left.
    pub(crate) async fn remove_workloads(
        self,
        dependencies: &NodeDependencies,
        cluster: ClusterId,
        node: NodeName,
        timeout: Duration,
    ) {
        // From here on, no other task changes the assignment.
        self.control.shutdown().await;
        self.background.stop().await;
        // Nobody answers clients any more, so they must be refused.
        dependencies.sockets.release_all();
        self.assignments.send_replace(Some(Arc::new(empty_assignment(cluster, node))));
        let mut present_replicas = self.agent.present_replicas();
        let empty = present_replicas.wait_for(|ids| ids.as_ref().is_some_and(BTreeSet::is_empty));
        if tokio::time::timeout(timeout, empty).await.is_err() {
            tracing::error!(
                "cannot remove all containers of the former cluster from this node in time"
            );
        }
        let removed = wait_until_networks_removed(&*dependencies.runtime, cluster);
        if tokio::time::timeout(timeout, removed).await.is_err() {
            tracing::error!(
                "cannot remove all networks of the former cluster from this node in time"
            );
        }
        network::remove(dependencies).await;
        self.agent.shutdown().await;
    }
}

/// Starts the tasks that find and report problems. Returns the source of the heartbeats' reports.
fn start_monitoring(
    node: &NodeParts,
    membership: &Arc<Membership>,
    background: &BackgroundTasks,
) -> HeartbeatReporter {
    let NodeDependencies { monitoring, clock, node_ingress, traffic, .. } = &node.dependencies;
    let m = || Arc::clone(membership);

    let sessions = node.consensus.as_ref().map(|c| c.sessions.clone()).unwrap_or_default();
    background.spawn(track_problems(Arc::clone(&node.api), m(), sessions));
    background.spawn(Arc::clone(monitoring).send_notifications(m(), Arc::clone(clock)));
    let watch = QuorumWatch {
        monitoring: Arc::clone(monitoring),
        membership: m(),
        clock: Arc::clone(clock),
    };
    background.spawn(watch.run());
    if node.dependencies.ingress.is_some() {
        let ingress = node_ingress.ingress.clone();
        background.spawn(Arc::clone(monitoring).run_checks(m(), ingress, Arc::clone(clock)));
    }

    let source = traffic.clone().unwrap_or_else(|| Arc::new(node_ingress.clone()));
    HeartbeatReporter::new(m(), Arc::clone(monitoring), source, Arc::clone(clock))
}

/// Waits until the runtime agent has removed the unused networks of the cluster.
async fn wait_until_networks_removed(runtime: &dyn ContainerRuntime, cluster: ClusterId) {
    let labels = jaco_runtime::spec::cluster_labels(cluster);
    let mut pauses = Backoff::new(Duration::from_millis(50), Duration::from_secs(1));
    while !runtime.networks(&labels).await.is_ok_and(|networks| networks.is_empty()) {
        tokio::time::sleep(pauses.pause()).await;
    }
}

/// Returns an assignment without replicas, networks and volumes.
fn empty_assignment(cluster: ClusterId, node: NodeName) -> Assignment {
    Assignment {
        cluster,
        node,
        index: u64::MAX,
        caught_up: true,
        replicas: Default::default(),
        networks: Default::default(),
        remove_volumes: Default::default(),
    }
}

/// Tells transports without ports that this node now answers.
fn attach_transport(node: &NodeParts, membership: &Arc<Membership>) {
    let (api_addr, raft_addr) = node.addresses();
    let member = Member { name: membership.name.clone(), raft_addr, api_addr };
    let me = GroupPeer { id: membership.id, member };
    let clock = Arc::clone(&node.dependencies.clock);
    let gate = Arc::new(Gate { membership: Arc::clone(membership), clock });
    node.dependencies.transport().attached(&me, membership.raft.service(), gate);
}

fn start_leader_tasks(node: &NodeParts, membership: &Arc<Membership>) -> Control {
    let sessions = node.consensus.as_ref().map(|c| c.sessions.clone()).unwrap_or_default();
    let options = ControlOptions {
        node: membership.name.clone(),
        id: membership.id,
        group: Arc::new(membership.raft.clone()),
        sessions,
        keys: Arc::new(ClusterKeys(Arc::clone(membership))),
        issuer: build_issuer(node, membership),
        board: membership.board.clone(),
        state: membership.state.clone(),
        propose: Arc::new(Proposer::new(membership.submitter.clone(), membership.name.clone())),
        clock: Arc::clone(&node.dependencies.clock),
    };
    let backups: Arc<dyn TakeBackup> = Arc::new(open_targets(node, membership));
    Control::spawn_with_backups(options, Some(backups), membership.raft.status(), |status| {
        status.is_leader.then_some(status.term)
    })
}

/// Returns the task that obtains certificates while this node is the leader. `None` if the node serves no
/// clients.
fn build_issuer(node: &NodeParts, membership: &Membership) -> Option<Arc<Issuer>> {
    let dependencies = &node.dependencies;
    let listeners = dependencies.ingress.as_ref()?;
    let options = dependencies.acme.clone()?;
    Some(Arc::new(Issuer {
        options,
        ways: ServedProtocols { http: listeners.http.is_some(), https: listeners.https.is_some() },
        keyring: membership.keyring.clone(),
        cache: Arc::clone(&node.dependencies.certs),
    }))
}

/// Returns the identity in the client certificate of a connection.
fn client_identity(connection: &tonic::Extensions) -> Option<PeerIdentity> {
    match connection.get::<Peer>()? {
        Peer::Remote { certificate, .. } => certificate.clone(),
        Peer::InProcess | Peer::Local { .. } => None,
    }
}

/// Opens the TLS ports. Does nothing if they are open already.
fn open_ports(
    node: &mut NodeParts,
    membership: &Membership,
    certificate: &NodeCertificate,
) -> Result<(), NodeError> {
    let Some((api, raft)) = node.ports.take() else { return Ok(()) };
    let config =
        |clients| pki::server_config(&certificate.ca_pem, &certificate.credentials, clients);
    let api_config = config(ClientAuth::Optional)?;
    let raft_config = config(ClientAuth::Required)?;
    let api = api.listen()?;
    let raft = raft.listen()?;
    let peers = PeerServer::new(&membership.raft, membership.cluster, Arc::new(client_identity));
    let with_internal = node.server.clone().with_internal(&peers);
    let raft_only = node.server.raft_only(&peers);
    let stop = &node.ports_open;
    node.serve(with_internal, rpc::remote(pki::incoming(api, api_config)), stop);
    node.serve(raft_only, rpc::remote(pki::incoming(raft, raft_config)), stop);
    Ok(())
}

fn open_targets(node: &NodeParts, membership: &Arc<Membership>) -> BackupTargets {
    BackupTargets {
        api: Arc::clone(&node.api),
        membership: Arc::clone(membership),
        data_dir: node.config.data_dir.clone(),
        runtime: Arc::clone(&node.dependencies.runtime),
        read_mounts: Arc::clone(&node.dependencies.read_mounts),
    }
}
