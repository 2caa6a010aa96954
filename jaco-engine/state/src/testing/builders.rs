//! Builds states for tests: an initialised cluster to which a test applies commands one after the other.
//!
//! Everything is deterministic: time moves only on request, and equal calls lead to equal states.

use std::{collections::BTreeMap, net::SocketAddr};

use jaco_model::model::{
    Actor, Availability, CertificateSource, ClusterId, ContainerSpec, CopyPolicy, DeploymentName,
    Digest, Identity, Intent, NetworkName, NetworkSpec, Node, NodeCondition, NodeFacts, NodeId,
    NodeName, NodeStatus, Observation, OperatorToken, Replica, ReplicaId, ReplicaReport,
    ReplicaState, Report, Role, RouteDefinition, RouteOptions, Sealed, ServiceDefinition,
    ServiceName, Slot, Span, StoredCertificate, Timestamp, UpdateConfig, VolumeName, VolumeRef,
    VolumeSpec,
};

use super::CURRENT_VERSION;
use crate::{
    command::{
        Action, ApplyDeployment, Command, Envelope, InitCluster, Outcome, Reconcile, UpdateNode,
    },
    state::{
        Cluster, DataHistory, DataWriter, InactiveServices, SavedVersion, ServiceImages, State,
        StoredService, StoredTraefikConfig, TaskDefinition, Transaction, Transfer,
        TransferOperation,
    },
};

/// A secret that [`Stack`] puts into every container's environment. No log entry or snapshot may contain it.
pub const SENTINEL: &str = "hunter2-in-the-clear";

/// Parses a name, which must be valid.
///
/// # Panics
/// Panics if the name is invalid.
pub fn name<N: std::str::FromStr<Err: std::fmt::Debug>>(text: &str) -> N {
    text.parse().expect("a valid name")
}

/// Returns the id of a service's replica with this index.
#[must_use]
pub fn replica_id(deployment: &str, service: &str, index: u32) -> ReplicaId {
    ReplicaId { deployment: name(deployment), service: name(service), slot: Slot::Index(index) }
}

/// Returns a ready node with this id and the name `node-<number>`.
#[must_use]
pub fn node(number: u64) -> Node {
    let port = u16::try_from(7000 + number * 2 % 1000).expect("a port");
    let address = |port| SocketAddr::from(([10, 0, 0, 1], port));
    Node {
        id: NodeId(number),
        name: name(&format!("node-{number}")),
        status: NodeStatus::Ready,
        condition: NodeCondition::Ready,
        condition_since: Timestamp(0),
        reason: None,
        availability: Availability::Active,
        forced: false,
        labels: BTreeMap::new(),
        facts: NodeFacts {
            api_addr: address(port),
            raft_addr: address(port + 1),
            version: CURRENT_VERSION.into(),
            engine: Some("docker 27.0".into()),
            platform: "linux/amd64".into(),
            cpu_millis: 4000,
            memory_bytes: 8 << 30,
            mesh: None,
        },
        joined_at: Timestamp(0),
        mesh_address: None,
    }
}

/// Returns an operator token for this holder. Its hash is derived from `secret`.
#[must_use]
pub fn token(holder: &str, secret: &str) -> OperatorToken {
    OperatorToken {
        identity: name(holder),
        hash: Some(Digest::of(secret.as_bytes())),
        role: Role::Admin,
        deployments: Vec::new(),
        allow_privileged: false,
        issued_at: Timestamp(0),
        expires_at: None,
        revoked_at: None,
    }
}

/// Returns a value that looks like an encrypted one. It contains no encryption.
#[must_use]
pub fn sealed(plain: &[u8]) -> Sealed {
    Sealed { key_id: 1, bytes: Digest::of(plain).0.as_slice().into() }
}

/// Returns a certificate with all fields set. The state does not read its chain and key.
#[must_use]
pub fn certificate(domain: &str, source: CertificateSource) -> StoredCertificate {
    StoredCertificate {
        domain: domain.to_owned(),
        source,
        chain: "-----BEGIN CERTIFICATE-----".into(),
        key: sealed(b"key"),
        names: vec![domain.to_owned()],
        issuer: "CN=Example CA".to_owned(),
        not_before: Timestamp(0),
        not_after: Timestamp(90 * 24 * 3_600_000),
        fingerprint: Digest::of(domain.as_bytes()),
        stored_at: Timestamp(0),
    }
}

/// Returns the schedule of a stateless service with default values, on the network `default`.
#[must_use]
pub fn schedule(image: &str, replicas: u32) -> ServiceDefinition {
    ServiceDefinition {
        replicas,
        networks: [NetworkName::default_network()].into(),
        ..ServiceDefinition::new(image)
    }
}

/// Builds the command that applies a deployment.
#[derive(Debug, Clone)]
pub struct Stack {
    command: ApplyDeployment,
}

impl Stack {
    /// Creates a deployment without services.
    #[must_use]
    pub fn new(deployment: &str) -> Self {
        Self {
            command: ApplyDeployment {
                deployment: name(deployment),
                services: BTreeMap::new(),
                networks: BTreeMap::from([(
                    NetworkName::default_network(),
                    NetworkSpec::default(),
                )]),
                volumes: BTreeMap::new(),
                routes: Vec::new(),
                acme_email: None,
                documents: BTreeMap::new(),
                privileged: BTreeMap::new(),
            },
        }
    }
    /// Adds a stateless service.
    #[must_use]
    pub fn service(self, service: &str, image: &str, replicas: u32) -> Self {
        self.scheduled(service, schedule(image, replicas))
    }
    /// Adds a service with this schedule. Its container is derived from the image.
    #[must_use]
    pub fn scheduled(mut self, service: &str, schedule: ServiceDefinition) -> Self {
        let environment = BTreeMap::from([("SECRET".to_owned(), Some(SENTINEL.to_owned()))]);
        let spec =
            ContainerSpec { image: schedule.image.clone(), environment, ..Default::default() };
        let digest = spec.digest();
        self.command.documents.insert(digest, sealed(&spec.to_canonical()));
        self.command.services.insert(name(service), (schedule, digest));
        self
    }
    /// Adds a service with a volume of the same name.
    #[must_use]
    pub fn stateful(mut self, service: &str, image: &str) -> Self {
        let deployment = self.command.deployment.clone();
        let volume = name::<VolumeName>(service);
        let engine_name = VolumeSpec::engine_name(&deployment, &volume);
        let volumes = vec![engine_name.clone()];
        let spec = VolumeSpec { engine_name, ..VolumeSpec::default() };
        self.command.volumes.insert(volume, spec);
        let update = UpdateConfig { monitor: Span(0), ..UpdateConfig::default_for(true) };
        self.scheduled(
            service,
            ServiceDefinition { volumes, stateful: true, update, ..schedule(image, 1) },
        )
    }
    /// Adds a service that uses secrets and configs of the cluster.
    #[must_use]
    pub fn using(self, service: &str, image: &str, files: &[&str]) -> Self {
        let files = files.iter().map(|id| name(id)).collect();
        self.scheduled(service, ServiceDefinition { files, ..schedule(image, 1) })
    }
    /// Adds a route.
    #[must_use]
    pub fn route(mut self, domain: &str, path: &str, service: &str) -> Self {
        self.command.routes.push(RouteDefinition::new(domain, path, name(service), 80));
        self
    }
    /// Sets the options of the route that was added last.
    #[must_use]
    pub fn options(mut self, options: RouteOptions) -> Self {
        if let Some(route) = self.command.routes.last_mut() {
            route.options = options;
        }
        self
    }
    /// Returns the command, for changes that the other methods do not support.
    #[must_use]
    pub fn command(self) -> ApplyDeployment {
        self.command
    }
}

impl From<Stack> for Command {
    fn from(stack: Stack) -> Self {
        stack.command.into()
    }
}

/// An initialised cluster with its log.
#[derive(Debug, Clone)]
pub struct Scenario {
    /// The state after the last command.
    pub state: State,
    /// Every entry since the creation of the cluster, with its index.
    pub log: Vec<(u64, Envelope)>,
    /// The time of the next command.
    pub now: Timestamp,
}

impl Default for Scenario {
    fn default() -> Self {
        Self::new()
    }
}

impl Scenario {
    /// Creates a cluster with one ready node, `node-1`, and the token `admin`.
    #[must_use]
    pub fn new() -> Self {
        let mut scenario =
            Self { state: State::default(), log: Vec::new(), now: Timestamp(1_700_000_000_000) };
        let outcome = scenario.run(Command::InitCluster(Box::new(InitCluster {
            address_pools: None,
            cluster: name::<ClusterId>("0190b5f4-6d1c-7c3a-9a52-4a86d3b1f0e1"),
            ca_pem: "-----BEGIN CERTIFICATE-----".into(),
            ca_key: sealed(b"ca key"),
            node: node(1),
            token: token("admin", "first"),
        })));
        assert_eq!(outcome, Outcome::Done, "a cluster can be initialised");
        scenario
    }

    /// Adds ready nodes up to this id. The log starts after them.
    #[must_use]
    pub fn with_nodes(mut self, count: u64) -> Self {
        let actor = Actor::system(None);
        let mut tx = Transaction::begin(&self.state, self.state.index(), self.now, &actor);
        for number in 2..=count {
            tx.put_node(node(number));
        }
        self.state = tx.commit();
        self.log.clear();
        self
    }

    /// Makes every node report this version.
    pub fn set_version(&mut self, version: &str) {
        let nodes: Vec<_> = self.state.nodes().map(|n| (n.id, n.facts.clone())).collect();
        for (node, facts) in nodes {
            let facts = Some(NodeFacts { version: version.to_owned(), ..facts });
            let condition = None;
            let closed_listeners = None;
            self.run(Command::UpdateNode(UpdateNode { node, facts, condition, closed_listeners }));
        }
    }

    /// Moves the time forward.
    pub fn pass(&mut self, time: Span) {
        self.now = Timestamp(self.now.0 + time.0);
    }

    /// Applies a command as `tester`.
    pub fn run(&mut self, command: impl Into<Command>) -> Outcome {
        self.run_as(None, command)
    }

    /// Applies a command with a request id.
    pub fn run_as(&mut self, request: Option<&str>, command: impl Into<Command>) -> Outcome {
        let envelope = Envelope {
            at: self.now,
            actor: Actor {
                identity: name::<Identity>("tester"),
                uid: Some(1000),
                node: Some(name::<NodeName>("node-1")),
            },
            request_id: request.map(str::to_owned),
            command: command.into(),
        };
        let index = self.state.index() + 1;
        let (state, outcome) = self.state.apply(index, &envelope);
        self.state = state;
        self.log.push((index, envelope));
        outcome
    }

    /// Stores a certificate without a command.
    pub fn store_certificate(&mut self, certificate: StoredCertificate) {
        self.state.certificates.put(name(&certificate.domain), certificate.into());
    }

    /// Applies a batch of the scheduler for the deployment's current version.
    pub fn reconcile(&mut self, deployment: &str, actions: Vec<Action>) -> Outcome {
        let deployment: DeploymentName = name(deployment);
        let version = self.state.deployment(&deployment).map_or(0, |d| d.version);
        self.run(Command::Reconcile(Reconcile { deployment, version, actions }))
    }

    /// Creates replicas of a service on `node-1` and returns them.
    pub fn create(&mut self, deployment: &str, service: &str, count: usize) -> Vec<ReplicaId> {
        let known: Vec<_> = self.replicas(deployment).into_iter().map(|r| r.id).collect();
        let create = Action::Create { service: name(service), node: NodeId(1), slot: None };
        let outcome = self.reconcile(deployment, vec![create; count]);
        assert_eq!(outcome, Outcome::Done, "replicas can be created");
        let all = self.replicas(deployment).into_iter().map(|r| r.id);
        all.filter(|id| !known.contains(id)).collect()
    }

    /// Reports a state for the current generation of a replica, as the node that owns it.
    pub fn observe(&mut self, id: &ReplicaId, state: ReplicaState) -> Outcome {
        let generation = self.replica(id).generation;
        self.report(id, Some(Observation { generation, state, ..Observation::default() }))
    }

    /// Reports an observation of one replica. `None` means that its container is gone.
    pub fn report(&mut self, id: &ReplicaId, observation: Option<Observation>) -> Outcome {
        let node = self.replica(id).node;
        let part = ReplicaReport { id: id.clone(), observation, prepared: None, log_tail: None };
        self.run(Command::Report(Report {
            node,
            replicas: vec![part],
            removed_volumes: Vec::new(),
        }))
    }

    /// Returns a replica, which must exist.
    ///
    /// # Panics
    /// Panics if the replica does not exist.
    #[must_use]
    pub fn replica(&self, id: &ReplicaId) -> Replica {
        Replica::clone(self.state.replica(id).expect("the replica exists"))
    }

    /// Returns the replicas of a deployment.
    #[must_use]
    pub fn replicas(&self, deployment: &str) -> Vec<Replica> {
        self.state.replicas_of(&name(deployment)).map(|r| Replica::clone(r)).collect()
    }

    /// Applies a stack, creates its replicas on `node-1` and reports them as running. Returns their ids.
    pub fn deploy(&mut self, stack: Stack) -> Vec<ReplicaId> {
        let deployment = stack.command.deployment.clone();
        let services: Vec<(ServiceName, u32)> =
            stack.command.services.iter().map(|(n, (s, _))| (n.clone(), s.replicas)).collect();
        let outcome = self.run(stack);
        assert!(matches!(outcome, Outcome::Revision { .. }), "the stack is accepted: {outcome:?}");
        for (service, count) in services {
            self.create(deployment.as_ref(), service.as_ref(), count as usize);
        }
        let ids: Vec<_> = self.replicas(deployment.as_ref()).into_iter().map(|r| r.id).collect();
        for id in &ids {
            if self.replica(id).intent == Intent::Run {
                self.observe(id, ReplicaState::Running);
            }
        }
        ids
    }
}

/// Returns an empty state at a raft index.
#[must_use]
pub fn empty_state_at(index: u64) -> State {
    State { index, ..State::default() }
}

/// Replaces the row of the cluster in a state.
#[must_use]
pub fn with_cluster(state: State, cluster: Cluster) -> State {
    State { cluster: Some(cluster.into()), ..state }
}

/// Returns the definition of an attached task of `web`.
#[must_use]
pub fn task(planned: StoredService) -> TaskDefinition {
    TaskDefinition {
        service: name("web"),
        planned,
        networks: [(name("tools"), NetworkSpec::default())].into(),
        is_attached: true,
        is_manual_run: true,
        exclusive_data: vec!["/srv/data".to_owned()],
    }
}

/// Returns the setting `traefik_config` with this text.
#[must_use]
pub fn traefik_config(text: &str) -> StoredTraefikConfig {
    let plain = text.as_bytes();
    StoredTraefikConfig {
        text: sealed(plain),
        digest: Digest::of(plain),
        size_bytes: plain.len() as u64,
    }
}

/// Returns a history with a writer and a safety point.
#[must_use]
pub fn data_history() -> DataHistory {
    let volume =
        VolumeRef { id: "shop/data".into(), name: "shop_data".into(), deployment: name("shop") };
    let images = ServiceImages::from([(name("db"), "postgres:16".to_owned())]);
    let writer = DataWriter {
        service: name("db"),
        target: "/data".to_owned(),
        pgdata: Some("/data/tables".to_owned()),
        image: "postgres:17".to_owned(),
        since: Timestamp(5),
    };
    DataHistory {
        lineage: "a".to_owned(),
        position: 9,
        volume,
        node: name("a"),
        location: "shop_data".to_owned(),
        writers: vec![writer],
        written_at: Timestamp(3),
        images: images.clone(),
        revision: 3,
        is_from_commit: true,
        rejected: ["sha256:1".to_owned()].into(),
        saved: vec![SavedVersion { copy: "c1".into(), taken_at: Timestamp(4), images }],
        policy: CopyPolicy::default(),
        is_lasting: true,
        deleted_by: Some(name("ann")),
        is_forgotten: true,
        backup: None,
    }
}

/// Returns an inactive service with an image and a sent file.
#[must_use]
pub fn inactive_services() -> InactiveServices {
    InactiveServices {
        services: [name("tool")].into(),
        manifest: sealed(b"manifest"),
        contents: [Digest::of(b"script")].into(),
        images: ["tool:1".to_owned()].into(),
    }
}

/// Returns a queued move of `shop/data`.
pub fn transfer() -> Transfer {
    let volume = VolumeRef {
        id: "shop/data".into(),
        name: "jaco_shop_data".into(),
        deployment: name("shop"),
    };
    Transfer::new("seed", TransferOperation::Move, vec![volume], name("a"), name("b"))
}
