use std::sync::Arc;

use jaco_model::model::{
    Availability, DeploymentName, EndpointMode, FailureAction, Health, Intent, Mode, NodeCondition,
    NodeStatus, Observation, Placement, ReplicaId, ReplicaState, RolloutPhase, ServiceDefinition,
    Span, UpdateConfig, UpdateOrder,
};
use proptest::prelude::*;

use super::second_plans::PlanPair;
use crate::{
    command::{Action, Command, RestartDeployment, SetSetting, SetStopped},
    scheduler::{Plan, check},
    state::State,
    testing::world::{World, name, seen, service},
};

pub(super) const NODES: [&str; 4] = ["a", "b", "c", "d"];
const SERVICES: [&str; 2] = ["web", "db"];
/// Maximum number of plans after one event. Plans that undo each other again and again exceed any limit.
const MAX_PLANS: usize = 10;

/// An event between two plans.
#[derive(Debug, Clone)]
pub(super) enum Event {
    Deploy(Vec<(u8, ServiceDefinition)>),
    Node(usize, NodeStatus),
    Agents,
    /// The n-th replica enters a state.
    Enter(usize, ReplicaState, Health, u32),
    Prepared(usize, bool),
    Restart,
    SetStopped(bool),
    Wait(u64),
    /// Makes the pool of virtual addresses large or small.
    Room(bool),
}

fn schedule() -> impl Strategy<Value = ServiceDefinition> {
    let placement = prop_oneof![
        4 => Just(None),
        1 => Just(Some(Placement::Pack)),
        1 => Just(Some(Placement::Global)),
        1 => Just(Some(Placement::Hosts(vec![name("a"), name("c")]))),
    ];
    let update = (0u32..3, any::<bool>(), 0u64..3, 0u32..3, 0u32..2);
    let more = (0u32..3, any::<bool>(), prop::bool::weighted(0.15), prop::bool::weighted(0.2));
    let endpoint = (0usize..6, prop::bool::weighted(0.2));
    (0u32..5, placement, update, more, endpoint).prop_map(
        |(replicas, placement, update, more, endpoint)| {
            let (parallelism, stop_first, monitor, action, tolerated) = update;
            let (most, reserves, job, volume) = more;
            let (networks, dnsrr) = endpoint;
            ServiceDefinition {
                placement,
                mode: if job { Mode::Job } else { Mode::Service },
                max_replicas_per_node: most,
                reserved_memory_bytes: if reserves { 3 << 30 } else { 0 },
                volumes: if volume { vec!["data".into()] } else { Vec::new() },
                stateful: volume,
                update: UpdateConfig {
                    parallelism,
                    delay: Span::secs(monitor),
                    order: if stop_first {
                        UpdateOrder::StopFirst
                    } else {
                        UpdateOrder::StartFirst
                    },
                    monitor: Span::secs(monitor),
                    max_failure_permille: tolerated * 400,
                    failure_action: [
                        FailureAction::Rollback,
                        FailureAction::Pause,
                        FailureAction::Continue,
                    ][action as usize],
                },
                networks: ["a", "b", "c", "d", "e"].into_iter().take(networks).map(name).collect(),
                endpoint: if dnsrr { EndpointMode::Dnsrr } else { EndpointMode::Vip },
                ..service(replicas)
            }
        },
    )
}

pub(super) fn event() -> impl Strategy<Value = Event> {
    let state = prop_oneof![
        1 => Just(ReplicaState::Pulling),
        1 => Just(ReplicaState::Starting),
        3 => Just(ReplicaState::Running),
        1 => Just(ReplicaState::Degraded),
        1 => Just(ReplicaState::Failed),
        1 => Just(ReplicaState::Completed),
    ];
    let status = prop_oneof![
        3 => Just(NodeStatus::Ready),
        1 => Just(NodeStatus::Cordoned),
        1 => Just(NodeStatus::Draining),
        1 => Just(NodeStatus::Down),
    ];
    let health = prop_oneof![4 => Just(Health::None), 1 => Just(Health::Unhealthy)];
    prop_oneof![
        3 => prop::collection::vec((0u8..3, schedule()), 1..=2).prop_map(Event::Deploy),
        2 => (0usize..4, status).prop_map(|(n, s)| Event::Node(n, s)),
        6 => Just(Event::Agents),
        4 => (0usize..12, state, health, 0u32..4)
            .prop_map(|(n, s, h, p)| Event::Enter(n, s, h, p)),
        2 => (0usize..12, any::<bool>()).prop_map(|(n, ok)| Event::Prepared(n, ok)),
        1 => Just(Event::Restart),
        1 => any::<bool>().prop_map(Event::SetStopped),
        3 => (1u64..70).prop_map(Event::Wait),
        1 => any::<bool>().prop_map(Event::Room),
    ]
}

/// Adapts a random schedule: `web` may become global and back, `db` may have data. Both at once take several plans.
pub(super) fn as_service(name: &str, schedule: &ServiceDefinition) -> ServiceDefinition {
    let mut schedule = schedule.clone();
    if name == "web" {
        schedule.volumes.clear();
        schedule.stateful = false;
    } else if schedule.is_global() {
        schedule.placement = None;
    }
    schedule
}

pub(super) fn happen(world: &mut World, event: &Event) {
    let description = match event {
        Event::Deploy(services) => services
            .iter()
            .map(|(c, s)| {
                let p = s.placement.as_ref().map(ToString::to_string);
                let u = &s.update;
                format!(" {c} x{} {p:?} {:?} {:?} {}", s.replicas, s.mode, u.order, u.parallelism)
                    + &format!(" {} {:?} {:?}", u.delay, u.failure_action, s.volumes)
            })
            .collect(),
        other => format!("{other:?}"),
    };
    world.say(&format!("# {description}"));
    let nth = |world: &World, n: usize| {
        let replicas: Vec<_> = world.state().replicas().collect();
        (!replicas.is_empty()).then(|| replicas[n % replicas.len()].clone())
    };
    match event {
        Event::Deploy(services) => {
            let contents: Vec<_> = services.iter().map(|(c, _)| format!("image:{c}")).collect();
            let services: Vec<_> = services
                .iter()
                .zip(SERVICES)
                .zip(&contents)
                .map(|(((_, s), n), c)| (n, as_service(n, s), c.as_str()))
                .collect();
            world.deploy("shop", &services);
        }
        Event::Node(n, status) => match status {
            NodeStatus::Ready => {
                world.node_condition(NODES[*n], NodeCondition::Ready);
                world.node_availability(NODES[*n], Availability::Active, false);
            }
            NodeStatus::Down => world.node_condition(NODES[*n], NodeCondition::Down),
            NodeStatus::Cordoned => {
                world.node_availability(NODES[*n], Availability::Cordoned, false)
            }
            _ => world.node_availability(NODES[*n], Availability::Draining, false),
        },
        Event::Agents => world.agents(&[]),
        Event::Enter(n, state, health, pull_failures) => {
            let Some(replica) = nth(world, *n).filter(|r| r.intent == Intent::Run) else { return };
            let health = if *state == ReplicaState::Running { Health::None } else { *health };
            let pull_failures = if *state == ReplicaState::Pulling { *pull_failures } else { 0 };
            let seen = Observation { health, pull_failures, ..seen(*state, "so it is") };
            world.observe(&replica.id.to_string(), seen);
        }
        Event::Prepared(n, ok) => {
            let Some(replica) = nth(world, *n).filter(|r| r.preparation.is_some()) else { return };
            let result = if *ok { Ok(()) } else { Err("no such image") };
            world.prepared(&replica.id.to_string(), result);
        }
        Event::Restart => {
            let deployment = name("shop");
            let services = Default::default();
            world.command(Command::RestartDeployment(RestartDeployment { deployment, services }));
        }
        Event::SetStopped(stopped) => {
            let deployment = name("shop");
            let stopped = *stopped;
            world.command(Command::HoldDeployment(SetStopped { deployment, stopped }));
        }
        Event::Room(large) => {
            // This is refused while more addresses are in use.
            let key = "service_pool".to_owned();
            let value = ["10.7.0.0/29", "10.7.0.0/24"];
            let value = value[usize::from(*large)].to_owned();
            world.command(Command::SetSetting(SetSetting { key, value }));
        }
        Event::Wait(seconds) => world.pass_time(Span::secs(*seconds)),
    }
}

/// Returns whether every service with replicas has its addresses.
pub(super) fn all_have_addresses(world: &World) -> bool {
    let state = world.state();
    let shop = name::<DeploymentName>("shop");
    let services = state.active_revision(&shop).into_iter().flat_map(|r| &r.services);
    services.filter(|(service, _)| state.replicas_of_service(&shop, service).next().is_some()).all(
        |(service, planned)| {
            state.lacking_addresses(&shop, service, &planned.schedule).next().is_none()
        },
    )
}

pub(super) fn unplaced(world: &World) -> bool {
    world.state().deployments().any(|d| !d.unplaced.is_empty())
}

/// Plans and carries out steps until nothing is left to plan. Calls `check_step` after each plan, with the state before
/// it.
///
/// Every plan must be valid, and the state machine must accept it. One plan must be enough: a further plan may contain
/// only steps that the plan before has made possible, by one of the changes that `second_plans` lists. No plan may undo
/// an earlier one: a replica that was just started is neither removed nor replaced.
pub(super) fn plan_until_rest(
    world: &mut World,
    check_step: impl Fn(&World, &State) -> Result<(), TestCaseError>,
) -> Result<(), TestCaseError> {
    let start = world.state().clone();
    let mut former: Option<(Arc<State>, Plan)> = None;
    for _ in 0..MAX_PLANS {
        let before = world.state().clone();
        let plan = world.plan();
        if plan.batches.is_empty() {
            return Ok(());
        }
        let found = check::violations(&before, &plan);
        prop_assert!(found.is_empty(), "{:?}\n{}", found, world.transcript());
        if let Some((state, first)) = &former {
            let now = world.now();
            let pair = PlanPair { before: state, first, between: &before, second: &plan, now };
            if let Some(text) = pair.describe_needless(world) {
                let text = format!("{text}\nhistory:\n{}", world.transcript());
                return Err(TestCaseError::fail(text));
            }
        }
        let generation = |state: &State, id: &ReplicaId| state.replica(id).map(|r| r.generation);
        let is_new = |id: &ReplicaId| generation(&before, id) != generation(&start, id);
        let undoes = |action: &&Action| match action {
            Action::Advance { replica }
            | Action::Remove { replica }
            | Action::Evict { replica, .. } => is_new(replica),
            _ => false,
        };
        let undone = plan.batches.iter().flat_map(|b| &b.actions).find(undoes);
        prop_assert!(undone.is_none(), "{:?}\n{}", undone, world.transcript());
        // Panics with the transcript when a batch is refused.
        world.step();
        check_step(world, &before)?;
        former = Some((before, plan));
    }
    let why =
        format!("no rest after {MAX_PLANS} plans: {:?}\n{}", world.plan(), world.transcript());
    Err(TestCaseError::fail(why))
}

proptest! {
    #![proptest_config(ProptestConfig::default())]

    /// After any events, every plan is valid, the state machine accepts it, and it leaves nothing to
    /// plan, except for steps that it made possible.
    #[test]
    fn a_plan_is_sound_accepted_and_complete(
        events in prop::collection::vec(event(), 1..40),
    ) {
        let mut world = World::new(&NODES);
        happen(&mut world, &Event::Room(false));
        world.deploy("shop", &[("web", service(3), "image:0")]);
        for event in &events {
            happen(&mut world, event);
            plan_until_rest(&mut world, |_, _| Ok(()))?;
        }
    }

    /// When nothing more fails, everything that can be placed runs and the rollout ends.
    #[test]
    fn with_working_agents_and_nodes_it_ends_as_wanted(
        events in prop::collection::vec(event(), 1..25),
    ) {
        let mut world = World::new(&NODES);
        happen(&mut world, &Event::Room(false));
        world.deploy("shop", &[("web", service(3), "image:0")]);
        for event in &events {
            happen(&mut world, event);
            world.step();
        }
        for node in NODES {
            world.node_condition(node, NodeCondition::Ready);
            world.node_availability(node, Availability::Active, false);
        }
        happen(&mut world, &Event::Room(true));
        happen(&mut world, &Event::SetStopped(false));
        // The operator applies again, which gives another chance to everything that was given up.
        let again = world.planned("shop", "web").map(|p| p.schedule.clone()).unwrap_or(service(1));
        world.deploy("shop", &[("web", again, "image:7")]);
        for _ in 0..60 {
            world.end_outdated_jobs(ReplicaState::Completed);
            world.step();
            world.agents(&[]);
            world.pass_time(Span::secs(1));
        }
        prop_assert!(all_have_addresses(&world), "{}", world.transcript());
        let state = world.state();
        let deployment = state.deployment(&name("shop")).unwrap();
        if let Some(rollout) = &deployment.rollout
            && deployment.unplaced.is_empty()
        {
            prop_assert_eq!(&rollout.phase, &RolloutPhase::Completed, "{}", world.transcript());
        }
        for replica in state.replicas().filter(|_| deployment.unplaced.is_empty()) {
            prop_assert!(state.is_current(replica), "{}\n{}", replica.id, world.transcript());
        }
        let wanted = world.planned("shop", "web").unwrap().schedule.clone();
        let present = state.replicas().count();
        if wanted.is_global() {
            prop_assert_eq!(present, NODES.len());
        } else if deployment.unplaced.is_empty() {
            prop_assert_eq!(present, wanted.replicas as usize, "{}", world.transcript());
        }
    }
}
