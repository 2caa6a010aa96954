//! Simulates a cluster without running nodes: the test controls state, time and the behaviour of the nodes'
//! agents. Use it for tests and benchmarks of pure code such as the scheduler.

use std::{collections::BTreeMap, fmt::Write as _, sync::Arc};

use jaco_model::model::{
    Actor, Availability, ClusterId, DependencyCondition, DeploymentName, Digest, Health, Identity,
    Intent, Mode, Node, NodeCondition, NodeFacts, NodeId, NodeName, NodeStatus, Observation,
    OperatorToken, Reason, Replica, ReplicaId, ReplicaReport, ReplicaState, Report, Role,
    RouteDefinition, Sealed, ServiceDefinition, ServiceName, Span, Timestamp, UpdateConfig,
};

use super::CURRENT_VERSION;
use crate::{
    assignment,
    command::{
        Action, ApplyDeployment, Command, Envelope, InitCluster, Outcome, Reconcile, RemoveNode,
        RolloutEnd, SetAvailability, UpdateNode,
    },
    restore::{RestoredHost, begin_incarnation},
    scheduler::{Plan, Readings, plan_with},
    state::{State, StoredService},
};

/// Parses a name, which must be valid.
///
/// # Panics
/// Panics if the name is invalid.
#[must_use]
pub fn name<N: std::str::FromStr<Err: std::fmt::Debug>>(text: &str) -> N {
    text.parse().expect("a valid name")
}

/// Returns the schedule of a stateless service. Tests change the fields that matter to them.
#[must_use]
pub fn service(replicas: u32) -> ServiceDefinition {
    ServiceDefinition { replicas, ..ServiceDefinition::new("app:1") }
}

/// Returns the schedule of a sidecar whose containers are attached to those of the service `main`.
#[must_use]
pub fn sidecar_of(main: &str) -> ServiceDefinition {
    ServiceDefinition {
        beside: Some(name(main)),
        depends_on: [(name(main), DependencyCondition::Started)].into(),
        update: UpdateConfig::default_for(true),
        ..service(1)
    }
}

/// Returns the schedule of a service with one volume.
#[must_use]
pub fn stateful(replicas: u32, volume: &str) -> ServiceDefinition {
    ServiceDefinition {
        volumes: vec![volume.to_owned().into()],
        stateful: true,
        update: UpdateConfig::default_for(true),
        ..service(replicas)
    }
}

/// The state of a cluster, its time, and a transcript of the planned actions.
#[derive(Debug, Clone)]
pub struct World {
    state: Arc<State>,
    now: Timestamp,
    readings: Readings,
    transcript: String,
    /// True if every running container passes a health check.
    has_health_checks: bool,
}

impl World {
    /// Creates a cluster with these nodes, all of them ready.
    ///
    /// # Panics
    /// Panics if the state machine rejects the cluster.
    #[must_use]
    pub fn new(nodes: &[&str]) -> Self {
        let now = Timestamp(1_000_000);
        let token = OperatorToken {
            identity: name("root"),
            hash: Some(Digest::of(b"token")),
            role: Role::Admin,
            deployments: Vec::new(),
            allow_privileged: true,
            issued_at: now,
            expires_at: None,
            revoked_at: None,
        };
        let first = nodes.first().expect("a cluster has a node");
        let init = InitCluster {
            address_pools: None,
            cluster: ClusterId(uuid::Uuid::from_u128(7)),
            ca_pem: "pem".to_owned(),
            ca_key: sealed(),
            node: node(1, first),
            token,
        };
        let (state, readings, transcript) = Default::default();
        let mut world = Self { state, now, readings, transcript, has_health_checks: false };
        let outcome = world.command(Command::InitCluster(Box::new(init)));
        assert!(!matches!(outcome, Outcome::Rejected(_)), "{outcome:?}");
        world.set_node(first, |_| {});
        for added in &nodes[1..] {
            world.add_node(added);
        }
        world
    }

    /// Creates a cluster whose services all have a health check, which passes as soon as they run. A
    /// rollout watches other services for ten seconds before it continues.
    #[must_use]
    pub fn with_health_checks(nodes: &[&str]) -> Self {
        Self { has_health_checks: true, ..Self::new(nodes) }
    }

    /// Makes every node report this version.
    pub fn set_version(&mut self, version: &str) {
        let rows: Vec<_> = self.state.nodes().map(|row| Node::clone(row)).collect();
        self.edit_nodes(|state| {
            for mut row in rows {
                version.clone_into(&mut row.facts.version);
                state.nodes.put(row.id, Arc::new(row));
            }
        });
    }

    /// Returns the state.
    #[must_use]
    pub fn state(&self) -> &Arc<State> {
        &self.state
    }
    /// Returns the time.
    #[must_use]
    pub fn now(&self) -> Timestamp {
        self.now
    }
    /// Returns the leader's own measurements, which are empty unless the test changes them.
    pub fn readings(&mut self) -> &mut Readings {
        &mut self.readings
    }
    /// Returns the transcript so far.
    #[must_use]
    pub fn transcript(&self) -> &str {
        &self.transcript
    }
    /// Adds a line to the transcript.
    pub fn say(&mut self, line: &str) {
        let _ = writeln!(self.transcript, "{line}");
    }
    /// Moves the time forward.
    pub fn pass_time(&mut self, span: Span) {
        self.now = self.now.after(span.to_std());
        self.say(&format!("... {span} pass"));
    }

    /// Adds a ready node.
    pub fn add_node(&mut self, added: &str) {
        let id = self.state.nodes().map(|n| n.id.0).max().unwrap_or(0) + 1;
        self.edit_nodes(|state| {
            let row = node(id, added);
            state.node_names.insert(row.name.clone(), row.id);
            state.nodes.put(row.id, Arc::new(row));
        });
    }

    /// Continues from a backup of the present state on the host `named`, which is then ready. All other nodes are down
    /// until they join again.
    ///
    /// # Panics
    /// Panics if there is no cluster.
    pub fn restore_on(&mut self, named: &str) {
        let host = RestoredHost { name: name(named), facts: node(0, named).facts };
        let begun = begin_incarnation(&self.state, &host, self.now);
        self.state = Arc::new(begun.expect("a cluster").0);
        self.set_node(named, |_| {});
        self.say(&format!("restored on {named}"));
    }

    /// Resets a node to ready and active, and then changes it without a command. Only the node's status is
    /// updated.
    ///
    /// # Panics
    /// Panics if there is no such node.
    pub fn set_node(&mut self, named: &str, change: impl FnOnce(&mut Node)) {
        let mut row = Node::clone(self.state.node_named(&name(named)).expect("a known node"));
        row.condition = NodeCondition::Ready;
        row.availability = Availability::Active;
        row.forced = false;
        change(&mut row);
        self.edit_nodes(|state| {
            state.nodes.put(row.id, Arc::new(row.settled()));
        });
    }

    /// Changes nodes in the state without a command.
    fn edit_nodes(&mut self, change: impl FnOnce(&mut State)) {
        let mut state = State::clone(&self.state);
        state.index += 1;
        change(&mut state);
        self.state = Arc::new(state);
    }

    /// Applies a command at the current time.
    pub fn command(&mut self, command: Command) -> Outcome {
        let actor = Actor { identity: Identity::local(), uid: None, node: None };
        let envelope = Envelope { at: self.now, actor, request_id: None, command };
        let (state, outcome) = self.state.apply(self.state.index() + 1, &envelope);
        self.state = Arc::new(state);
        outcome
    }

    /// Applies a deployment. Each service has a schedule, and a text that stands for its content.
    ///
    /// # Panics
    /// Panics if the deployment is rejected.
    pub fn deploy(&mut self, deployment: &str, services: &[(&str, ServiceDefinition, &str)]) {
        self.deploy_with(deployment, services, Vec::new());
    }

    /// Applies a deployment with routes.
    pub fn deploy_with(
        &mut self,
        deployment: &str,
        services: &[(&str, ServiceDefinition, &str)],
        routes: Vec<RouteDefinition>,
    ) {
        let contents = services.iter().map(|(service, schedule, content)| {
            let schedule = ServiceDefinition { image: (*content).to_owned(), ..schedule.clone() };
            (name(service), (schedule, Digest::of(content.as_bytes())))
        });
        let apply = ApplyDeployment {
            deployment: name(deployment),
            services: contents.collect(),
            networks: BTreeMap::new(),
            volumes: BTreeMap::new(),
            routes,
            acme_email: None,
            documents: services.iter().map(|s| (Digest::of(s.2.as_bytes()), sealed())).collect(),
            privileged: BTreeMap::new(),
        };
        let outcome = self.command(Command::from(apply));
        assert!(matches!(outcome, Outcome::Revision { .. }), "{outcome:?}");
    }

    /// Plans all deployments without applying the plan.
    #[must_use]
    pub fn plan(&self) -> Plan {
        let all = self.state.deployments().map(|d| d.name.clone()).collect();
        plan_with(&self.state, &all, self.now, &self.readings)
    }

    /// Plans all deployments and applies the plan once. Returns whether there was anything to do.
    ///
    /// # Panics
    /// Panics if the state machine rejects a batch.
    pub fn step(&mut self) -> bool {
        self.carry_out(&self.plan())
    }

    /// Does the same as [`Self::step`] for one deployment.
    pub fn step_of(&mut self, deployment: &str) -> bool {
        let one = [name(deployment)].into();
        self.carry_out(&plan_with(&self.state, &one, self.now, &self.readings))
    }

    fn carry_out(&mut self, plan: &Plan) -> bool {
        for batch in &plan.batches {
            let lines: Vec<_> = batch.actions.iter().map(|a| self.describe(batch, a)).collect();
            let outcome = self.command(Command::Reconcile(batch.clone()));
            assert_eq!(outcome, Outcome::Done, "{lines:?}\n{}", self.transcript);
            lines.iter().for_each(|line| self.say(&format!("  {line}")));
        }
        if let Some(at) = plan.wake_at() {
            let span = Span::from(at.since(self.now));
            self.say(&format!("  (again in {span})"));
        }
        !plan.batches.is_empty()
    }

    /// Describes a step as the transcript does.
    pub(crate) fn describe(&self, batch: &Reconcile, action: &Action) -> String {
        let deployment = &batch.deployment;
        let node =
            |id: NodeId| self.state.node(id).map_or_else(|| id.to_string(), |n| n.name.to_string());
        match action {
            Action::Create { service, node: on, slot: None } => {
                format!("create {deployment}.{service} on {}", node(*on))
            }
            Action::Create { service, slot: Some(slot), .. } => {
                format!("create {deployment}.{service}.{slot}")
            }
            Action::SafetyPoint(step) => format!("safety point {step:?}"),
            Action::Address { service } => format!("address {deployment}.{service}"),
            Action::Accompany { service, lead } => format!("accompany {lead} by {service}"),
            Action::Prepare { replica } => format!("prepare {replica}"),
            Action::Advance { replica } => format!("advance {replica}"),
            Action::Remove { replica } => format!("remove {replica}"),
            Action::Evict { replica, reason } => format!("remove {replica}: {reason}"),
            Action::Move { replica, to, reason } => {
                format!("move {replica} to {}: {reason}", node(*to))
            }
            Action::Unplaced { service, reason: Some(reason) } => {
                format!("{deployment}.{service} cannot be placed: {reason}")
            }
            Action::Unplaced { service, reason: None } => {
                format!("{deployment}.{service} is placed")
            }
            Action::StartRun { service, tick, node: on } => {
                format!("run {deployment}.{service} of {tick} on {}", node(*on))
            }
            Action::CancelRun { service, tick, reason } => {
                format!("cancel {deployment}.{service} of {tick}: {reason}")
            }
            Action::DropRun { service, tick } => {
                format!("drop {deployment}.{service} of {tick}")
            }
            Action::CountFailure { reason, .. } => format!("failure: {reason}"),
            Action::EndRollout(RolloutEnd::Completed) => "rollout completed".to_owned(),
            Action::EndRollout(RolloutEnd::Paused { reason }) => format!("pause: {reason}"),
            Action::EndRollout(RolloutEnd::RolledBack { reason }) => format!("roll back: {reason}"),
            Action::EndRollout(RolloutEnd::Failed { reason }) => format!("give up: {reason}"),
        }
    }

    /// Submits a report about one replica.
    ///
    /// # Panics
    /// Panics if there is no such replica.
    pub fn report(&mut self, id: &ReplicaId, mut part: ReplicaReport) {
        if self.has_health_checks
            && let Some(seen) = &mut part.observation
            && (seen.state, seen.health) == (ReplicaState::Running, Health::None)
        {
            seen.health = Health::Healthy;
        }

        let node = self.state.replica(id).expect("a known replica").node;
        let report = Report { node, replicas: vec![part], removed_volumes: Vec::new() };
        let outcome = self.command(Command::Report(report));
        assert_eq!(outcome, Outcome::Done);
    }

    /// Reports an observation of a replica. The generation is filled in.
    ///
    /// # Panics
    /// Panics if there is no such replica.
    pub fn observe(&mut self, replica: &str, seen: Observation) {
        let id: ReplicaId = name(replica);
        let generation = self.state.replica(&id).expect("a known replica").generation;
        let observation = Some(Observation { generation, ..seen });
        self.report(
            &id,
            ReplicaReport { id: id.clone(), observation, prepared: None, log_tail: None },
        );
    }

    /// Reports a state and a reason for a replica, and adds them to the transcript.
    pub fn enter(&mut self, replica: &str, state: ReplicaState, reason: &str) {
        self.say(format!("{replica} {state} {reason}").trim_end());
        self.observe(replica, seen(state, reason));
    }

    /// Reports the result of fetching the image for a replica's next generation.
    pub fn prepared(&mut self, replica: &str, result: Result<(), &str>) {
        self.say(&format!("{replica} prepared {result:?}"));
        let id: ReplicaId = name(replica);
        let result = result.map_err(|m| Reason { code: None, message: m.to_owned() });
        let row = self.state.replica(&id);
        let asked = row.and_then(|r| r.preparation.as_ref()).map(|p| p.container);
        let prepared = asked.map(|of| (of, result));
        let observation = row.map(|r| r.observed.clone());
        self.report(&id, ReplicaReport { id: id.clone(), observation, prepared, log_tail: None });
    }

    /// Lets the agents of all nodes that are up act at once: they fetch images, run containers that do not wait
    /// for a dependency, and remove what must be removed. Replicas whose content is in `broken` stay as they
    /// are.
    pub fn agents(&mut self, broken: &[&str]) {
        let broken: Vec<_> = broken.iter().map(|c| Digest::of(c.as_bytes())).collect();
        let rows: Vec<_> = self.state.replicas().cloned().collect();
        for row in rows {
            if let Some(part) = self.agent(&row, &broken) {
                self.report(&row.id, part);
            }
        }
    }

    /// Lets the running jobs of earlier revisions enter a state. A rollout waits until they end.
    pub fn end_outdated_jobs(&mut self, end: ReplicaState) {
        let state = Arc::clone(&self.state);
        for job in state.replicas().filter(|row| row.is_running() && !state.is_current(row)) {
            let service = state.service_of_replica(job);
            if service.is_some_and(|service| service.schedule.mode == Mode::Job) {
                self.observe(&job.id.to_string(), seen(end, ""));
            }
        }
    }

    fn agent(&self, row: &Replica, broken: &[Digest]) -> Option<ReplicaReport> {
        let part = |observation, prepared| {
            Some(ReplicaReport { id: row.id.clone(), observation, prepared, log_tail: None })
        };
        if self.state.node(row.node).is_none_or(|n| !n.condition.holds_replicas()) {
            return None;
        }
        if row.intent == Intent::Remove {
            return part(None, None);
        }
        if let Some(preparation) = row.preparation.as_ref().filter(|p| p.result.is_none())
            && !broken.contains(&preparation.container)
        {
            return part(Some(row.observed.clone()), Some((preparation.container, Ok(()))));
        }
        let waits = !assignment::waiting_on(&self.state, row).is_empty();
        if row.is_running() || waits || broken.contains(&row.container) {
            return None;
        }
        if row.observed.state == ReplicaState::Completed || !row.takes_room() {
            return None;
        }
        let generation = row.generation;
        part(Some(Observation { generation, ..seen(ReplicaState::Running, "") }), None)
    }

    /// Plans, applies and lets the agents act until there is nothing left to do.
    ///
    /// # Panics
    /// Panics if this does not end.
    pub fn settle(&mut self, broken: &[&str]) {
        for _ in 0..200 {
            let before = self.state.index();
            self.step();
            self.agents(broken);
            if self.state.index() == before {
                return;
            }
        }
        panic!("the cluster does not settle:\n{}", self.transcript);
    }

    /// Returns a line per replica: `shop.web.1 on a: running, generation 1, revision 1`.
    #[must_use]
    pub fn replicas(&self) -> Vec<String> {
        let line = |r: &Arc<Replica>| {
            let node = self.state.node(r.node).map(|n| n.name.to_string()).unwrap_or_default();
            let state = r.observed.state;
            let generation = r.generation;
            let revision = r.revision;
            let going = if r.intent == Intent::Remove { ", going" } else { "" };
            let id = &r.id;
            format!("{id} on {node}: {state}, generation {generation}, revision {revision}{going}")
        };
        self.state.replicas().map(line).collect()
    }

    /// Adds the replicas to the transcript.
    pub fn show(&mut self) {
        for line in self.replicas() {
            self.say(&format!("= {line}"));
        }
    }

    /// Returns a service of the current revision.
    #[must_use]
    pub fn planned(&self, deployment: &str, service: &str) -> Option<&StoredService> {
        let deployment: DeploymentName = name(deployment);
        let service: ServiceName = name(service);
        self.state.active_service(&deployment, &service)
    }

    /// Changes a node's condition with a command.
    pub fn node_condition(&mut self, named: &str, condition: NodeCondition) {
        let node = self.node_id(named);
        self.say(&format!("{named} is {condition:?}"));
        let condition = Some((condition, None));
        let update = UpdateNode { node, facts: None, condition, closed_listeners: None };
        self.command(Command::UpdateNode(update));
    }

    /// Removes a node that is leaving the cluster.
    ///
    /// # Panics
    /// Panics if the node is not leaving.
    pub fn remove_node(&mut self, named: &str) {
        let node = self.node_id(named);
        self.say(&format!("{named} is removed"));
        let outcome = self.command(Command::RemoveNode(RemoveNode { node }));
        assert_eq!(outcome, Outcome::Done);
    }

    /// Changes a node's availability with a command.
    pub fn node_availability(&mut self, named: &str, availability: Availability, forced: bool) {
        let node = self.node_id(named);
        self.say(&format!("{named} is to be {availability:?}"));
        self.command(Command::SetAvailability(SetAvailability { node, availability, forced }));
    }

    /// Returns the id of a node. For an unknown node, returns an id that no node has.
    #[must_use]
    pub fn node_id(&self, named: &str) -> NodeId {
        self.state.node_named(&name(named)).map(|n| n.id).unwrap_or_default()
    }
}

/// Returns an observation with this state and, unless it is empty, this reason.
#[must_use]
pub fn seen(state: ReplicaState, reason: &str) -> Observation {
    Observation {
        state,
        health: Health::None,
        reason: (!reason.is_empty()).then(|| Reason { code: None, message: reason.to_owned() }),
        ..Observation::default()
    }
}

fn sealed() -> Sealed {
    Sealed { key_id: 1, bytes: Arc::from(&b"sealed"[..]) }
}

fn node(id: u64, named: &str) -> Node {
    let address = ([127, 0, 0, 1], 7000).into();
    Node {
        id: NodeId(id),
        name: name::<NodeName>(named),
        status: NodeStatus::Ready,
        condition: NodeCondition::Ready,
        condition_since: Timestamp(0),
        reason: None,
        availability: Availability::Active,
        forced: false,
        labels: BTreeMap::new(),
        facts: NodeFacts {
            api_addr: address,
            raft_addr: address,
            version: CURRENT_VERSION.to_owned(),
            engine: Some("fake 1".to_owned()),
            platform: "linux/amd64".to_owned(),
            cpu_millis: 4_000,
            memory_bytes: 8 << 30,
            mesh: None,
        },
        joined_at: Timestamp(0),
        mesh_address: None,
    }
}
