//! Tests random histories of a cluster: nodes change while services are updated, scaled and moved.

use std::collections::{BTreeMap, BTreeSet};

use jaco_model::model::{
    Availability, FailureAction, Intent, Mode, NodeCondition, NodeId, NodeStatus, Placement,
    ReplicaId, ReplicaState, RolloutPhase, ServiceDefinition, ServiceName, Span, UpdateConfig,
    UpdateOrder,
};
use proptest::prelude::*;

use super::properties::plan_until_rest;
use crate::{
    scheduler::{drain, lost::FENCE_MARGIN},
    state::State,
    testing::world::{World, name, seen, service, stateful},
};

const NODES: [&str; 5] = ["a", "b", "c", "d", "e"];

#[derive(Debug, Clone)]
enum Event {
    Apply(u8, Box<ServiceDefinition>),
    /// Changes the content of the singleton, or removes it.
    Singleton(u8, bool),
    Data(u8),
    Condition(usize, NodeCondition),
    Want(usize, Availability, bool),
    Label(usize, bool),
    Remove(usize),
    Fail(usize),
    Agents,
    Wait(u64),
}

fn schedule() -> impl Strategy<Value = ServiceDefinition> {
    let placement = prop_oneof![
        5 => Just(None),
        1 => Just(Some(Placement::Pack)),
        1 => Just(Some(Placement::Global)),
        1 => Just(Some(Placement::Hosts(NODES[..3].iter().map(|n| name(n)).collect()))),
    ];
    let update = (0u32..3, any::<bool>(), 0u64..4, 0usize..3);
    let more = (0u32..3, any::<bool>(), any::<bool>(), prop::option::of(0u64..10), 0u8..8);
    (0u32..6, placement, update, more).prop_map(|(replicas, placement, update, more)| {
        let (parallelism, stop_first, monitor, action) = update;
        let (most, zones, constrained, reschedule, job) = more;
        ServiceDefinition {
            placement,
            mode: if job == 0 { Mode::Job } else { Mode::Service },
            max_replicas_per_node: most,
            spread_over: if zones { vec!["zone".to_owned()] } else { Vec::new() },
            constraints: if constrained && job == 1 {
                vec!["node.labels.zone == x".to_owned()]
            } else {
                Vec::new()
            },
            reschedule_after: reschedule.map(Span::secs),
            update: UpdateConfig {
                parallelism,
                delay: Span::secs(monitor / 2),
                order: if stop_first { UpdateOrder::StopFirst } else { UpdateOrder::StartFirst },
                monitor: Span::secs(monitor),
                max_failure_permille: 0,
                failure_action: [
                    FailureAction::Rollback,
                    FailureAction::Pause,
                    FailureAction::Continue,
                ][action],
            },
            ..service(replicas)
        }
    })
}

fn event() -> impl Strategy<Value = Event> {
    let condition = prop_oneof![
        3 => Just(NodeCondition::Ready),
        3 => Just(NodeCondition::Down),
        1 => Just(NodeCondition::Degraded),
        1 => Just(NodeCondition::IsolationUnavailable),
    ];
    let wanted = prop_oneof![
        3 => Just(Availability::Active),
        1 => Just(Availability::Cordoned),
        3 => Just(Availability::Draining),
        1 => Just(Availability::Leaving),
    ];
    let forced = prop::bool::weighted(0.3);
    prop_oneof![
        3 => (0u8..3, schedule()).prop_map(|(c, s)| Event::Apply(c, Box::new(s))),
        1 => (0u8..3, any::<bool>()).prop_map(|(c, there)| Event::Singleton(c, there)),
        1 => (0u8..3).prop_map(Event::Data),
        4 => (0usize..5, condition).prop_map(|(n, c)| Event::Condition(n, c)),
        3 => (0usize..5, wanted, forced).prop_map(|(n, a, f)| Event::Want(n, a, f)),
        1 => (0usize..5, any::<bool>()).prop_map(|(n, x)| Event::Label(n, x)),
        1 => (0usize..5).prop_map(Event::Remove),
        1 => (0usize..12).prop_map(Event::Fail),
        8 => Just(Event::Agents),
        6 => (1u64..9).prop_map(Event::Wait),
    ]
}

/// A cluster and the containers that really run on its machines.
struct Machines {
    world: World,
    services: BTreeMap<&'static str, (ServiceDefinition, u8)>,
    /// Containers by node. The state only knows what is reported to it.
    containers: BTreeMap<NodeId, BTreeSet<ReplicaId>>,
}

impl Machines {
    fn new() -> Self {
        let one = ServiceDefinition {
            singleton: true,
            update: UpdateConfig::default_for(true),
            ..service(1)
        };
        let services = BTreeMap::from([
            ("data", (stateful(1, "data"), 0)),
            ("one", (one, 0)),
            ("web", (service(3), 0)),
        ]);
        let world = World::new(&NODES);
        let mut machines = Self { world, services, containers: BTreeMap::new() };
        machines.apply();
        machines
    }

    fn apply(&mut self) {
        let contents: Vec<_> =
            self.services.iter().map(|(n, (_, content))| format!("{n}:{content}")).collect();
        let services: Vec<_> = self
            .services
            .iter()
            .zip(&contents)
            .map(|((n, (s, _)), content)| (*n, s.clone(), content.as_str()))
            .collect();
        self.world.deploy("shop", &services);
    }

    fn is_member(&self, n: usize) -> bool {
        self.world.state().node_named(&name(NODES[n])).is_some()
    }

    fn happen(&mut self, event: &Event) {
        self.world.say(&match event {
            Event::Apply(c, s) => {
                let p = s.placement.as_ref().map(ToString::to_string);
                let u = &s.update;
                format!(
                    "# Apply {c} x{} {p:?} {:?} {:?} {}",
                    s.replicas, s.mode, u.order, u.parallelism
                ) + &format!(" {} {:?} most {}", u.delay, u.failure_action, s.max_replicas_per_node)
            }
            other => format!("# {other:?}"),
        });
        match event {
            Event::Apply(content, schedule) => {
                self.services.insert("web", (ServiceDefinition::clone(schedule), *content));
                self.apply();
            }
            Event::Singleton(content, there) => {
                let one = self.services.get_mut("one").unwrap();
                one.0.replicas = u32::from(*there);
                one.1 = *content;
                self.apply();
            }
            Event::Data(content) => {
                self.services.get_mut("data").unwrap().1 = *content;
                self.apply();
            }
            Event::Condition(n, condition) if self.is_member(*n) => {
                self.world.node_condition(NODES[*n], *condition);
            }
            Event::Want(n, availability, forced) if self.is_member(*n) => {
                self.world.node_availability(NODES[*n], *availability, *forced);
            }
            Event::Label(n, x) if self.is_member(*n) => self.label(NODES[*n], *x),
            Event::Remove(n) if self.is_member(*n) => self.remove(NODES[*n]),
            Event::Fail(n) => self.fail(*n),
            Event::Agents => self.agents(),
            Event::Wait(seconds) => self.wait(Span::secs(*seconds)),
            _ => {}
        }
    }

    fn label(&mut self, node: &str, x: bool) {
        use crate::command::{Command, LabelNode};
        let zone = if x { "x" } else { "y" };
        let set = [("zone".to_owned(), zone.to_owned())].into();
        let node = self.world.node_id(node);
        self.world.command(Command::LabelNode(LabelNode { node, set, remove: BTreeSet::new() }));
    }

    /// Removes a node as the leader does: when nothing is left on it.
    fn remove(&mut self, node: &str) {
        let id = self.world.node_id(node);
        let row = self.world.state().node(id).unwrap();
        let leaves = row.availability == Availability::Leaving;
        if leaves && drain::remaining_replicas(self.world.state(), id, self.world.now()).is_empty()
        {
            self.world.remove_node(node);
        }
    }

    fn fail(&mut self, n: usize) {
        let rows: Vec<_> = self.world.state().replicas().cloned().collect();
        let Some(row) = (!rows.is_empty()).then(|| &rows[n % rows.len()]) else { return };
        if row.intent == Intent::Run && self.is_there(row.node) {
            self.containers.entry(row.node).or_default().remove(&row.id);
            self.world.observe(&row.id.to_string(), seen(ReplicaState::Failed, "so it is"));
        }
    }

    fn is_there(&self, node: NodeId) -> bool {
        self.world.state().node(node).is_some_and(|n| n.condition.holds_replicas())
    }

    /// Lets every reachable agent act. All containers start before any stops, as if the slowest
    /// node stopped last.
    fn agents(&mut self) {
        let rows: Vec<_> = self.world.state().replicas().cloned().collect();
        for row in rows.iter().filter(|r| r.intent == Intent::Run && !r.has_ended()) {
            if self.is_there(row.node) {
                self.containers.entry(row.node).or_default().insert(row.id.clone());
            }
        }
        self.one_singleton();
        self.world.agents(&[]);
        let state = self.world.state().clone();
        let there: Vec<_> = state.nodes().filter(|n| n.condition.holds_replicas()).collect();
        for node in there {
            let wanted = |id: &ReplicaId| {
                state.replica(id).is_some_and(|r| r.node == node.id && r.intent == Intent::Run)
            };
            self.containers.entry(node.id).or_default().retain(wanted);
        }
    }

    /// Lets time pass. Nodes that are cut off stop their singletons.
    fn wait(&mut self, span: Span) {
        self.world.pass_time(span);
        let now = self.world.now();
        let state = self.world.state().clone();
        for node in state.nodes().filter(|n| n.condition == NodeCondition::Down) {
            if node.condition_since.after(FENCE_MARGIN) <= now {
                let one: ServiceName = name("one");
                self.containers.entry(node.id).or_default().retain(|id| id.service != one);
            }
        }
    }

    fn one_singleton(&self) {
        let one: ServiceName = name("one");
        let copies = self.containers.values().flatten().filter(|id| id.service == one).count();
        assert!(copies <= 1, "{:?}\n{}", self.containers, self.world.transcript());
    }

    /// Plans and carries out steps until nothing is left to plan.
    fn plan(&mut self) -> Result<(), TestCaseError> {
        plan_until_rest(&mut self.world, Self::check_lost_replicas)
    }

    /// Checks that a lost replica is removed only if enough others exist, or if operators gave it
    /// up.
    fn check_lost_replicas(world: &World, before: &State) -> Result<(), TestCaseError> {
        let state = world.state();
        let Some(planned) = world.planned("shop", "web") else { return Ok(()) };
        let shop = name("shop");
        let web = name("web");
        let runs = |id: &ReplicaId| state.replica(id).is_some_and(|r| r.intent == Intent::Run);
        let staying = state.replicas_of_service(&shop, &web).filter(|r| runs(&r.id));
        // One plan may drop a lost replica as surplus, and then give up a reachable one by force.
        let given_up = before.replicas_of_service(&shop, &web).filter(|r| {
            let node = before.node(r.node).filter(|n| n.condition.holds_replicas());
            r.intent == Intent::Run && !runs(&r.id) && node.is_some_and(|n| n.gives_up_replicas())
        });
        let present = staying.count() + given_up.count();
        if planned.schedule.is_global() || present >= planned.schedule.replicas as usize {
            return Ok(());
        }
        for old in before.replicas_of_service(&shop, &web).filter(|r| r.intent == Intent::Run) {
            let Some(node) = before.node(old.node) else { continue };
            let goes = state.replica(&old.id).is_none_or(|r| r.intent == Intent::Remove);
            let lost = !node.condition.holds_replicas() && !old.has_ended();
            let excused = node.gives_up_replicas()
                || node.is_being_emptied()
                || old.replaces.is_some()
                || planned.schedule.mode == Mode::Job
                || !matches!(planned.schedule.placement, None | Some(Placement::Spread))
                || !planned.schedule.constraints.is_empty();
            prop_assert!(!(goes && lost) || excused, "{}\n{}", old.id, world.transcript());
        }
        Ok(())
    }

    /// Repairs all nodes, and gives another chance to everything that was given up.
    fn heal(&mut self) {
        self.world.say("--- healed");
        for node in NODES {
            if self.world.state().node_named(&name(node)).is_some() {
                self.world.node_condition(node, NodeCondition::Ready);
                self.world.node_availability(node, Availability::Active, false);
            } else {
                self.world.add_node(node);
            }
            self.label(node, true);
        }
        for (_, content) in self.services.values_mut() {
            *content += 10;
        }
        self.apply();
    }
}

proptest! {
    #![proptest_config(ProptestConfig::default())]

    #[test]
    fn whatever_nodes_do_plans_are_sound_and_lead_back(
        events in prop::collection::vec(event(), 1..40),
    ) {
        let mut machines = Machines::new();
        for event in &events {
            machines.happen(event);
            machines.plan()?;
        }
        machines.heal();
        for _ in 0..80 {
            machines.world.end_outdated_jobs(ReplicaState::Completed);
            machines.plan()?;
            machines.agents();
            machines.wait(Span::secs(1));
        }
        let world = &machines.world;
        let shop = name("shop");
        let state = world.state();
        let deployment = state.deployment(&shop).unwrap();
        for (service, (schedule, _)) in &machines.services {
            let info = || format!("{service}\n{}", world.transcript());
            if deployment.unplaced.contains_key(&name::<ServiceName>(service)) {
                continue;
            }
            let rows: Vec<_> = state.replicas_of_service(&shop, &name(service)).cloned().collect();
            let ready = state.nodes().filter(|n| n.status == NodeStatus::Ready).count();
            let wanted = if schedule.is_global() { ready } else { schedule.replicas as usize };
            prop_assert_eq!(rows.len(), wanted, "{}", info());
            prop_assert!(rows.iter().all(|r| r.is_running() && state.is_current(r)), "{}", info());
        }
        if deployment.unplaced.is_empty() {
            let ended = deployment.rollout.as_ref().map_or(&RolloutPhase::Completed, |r| &r.phase);
            prop_assert_eq!(ended, &RolloutPhase::Completed, "{}", world.transcript());
        }
    }
}
