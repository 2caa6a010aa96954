//! Tests that a rollout watches new versions and added services, and waits for running jobs.

use jaco_model::{
    error::ErrorCode,
    model::{
        Health, Intent, Mode, Observation, Placement, Reason, ReplicaState, RestartCondition,
        RolloutPhase, ServiceDefinition, Span, UpdateOrder,
    },
};

use crate::{
    assignment::waiting_on,
    testing::world::{World, name, seen, service},
};

type Services<'a> = &'a [(&'a str, ServiceDefinition, &'a str)];

/// Builds a cluster that runs some services and has begun to update them.
fn updating(old: Services<'_>, new: Services<'_>) -> World {
    let mut world = World::new(&["a", "b"]);
    for services in [old, new] {
        world.deploy("shop", services);
        world.settle(&[]);
    }
    world
}

fn phase_after(world: &mut World, seconds: u64) -> Option<RolloutPhase> {
    world.pass_time(Span::secs(seconds));
    world.settle(&[]);
    Some(world.state().deployment(&name("shop"))?.rollout.as_ref()?.phase.clone())
}

fn list_wanted(world: &World) -> Vec<String> {
    world.state().replicas().filter(|r| r.intent == Intent::Run).map(|r| r.id.to_string()).collect()
}

fn crash(world: &mut World, replica: &str) {
    let reason = Some(Reason { code: Some(ErrorCode::ContainerExited), message: "exited".into() });
    world.observe(replica, Observation { reason, ..seen(ReplicaState::Degraded, "") });
}

#[test]
fn services_are_watched_once_and_in_parallel() {
    for (monitor, seconds) in [(0, 10), (30, 30)] {
        let mut schedule = service(5);
        schedule.update.monitor = Span::secs(monitor);
        let both = |image| [("web", schedule.clone(), image), ("worker", schedule.clone(), image)];
        let mut world = updating(&both("app:1"), &both("app:2"));
        assert_eq!(world.plan().wake_at(), Some(world.now().after(Span::secs(seconds).to_std())));
        assert_eq!(phase_after(&mut world, seconds - 1), Some(RolloutPhase::Rolling));
        assert_eq!(
            list_wanted(&world).len(),
            12,
            "one new replica of each runs beside the old ones"
        );
        assert_eq!(phase_after(&mut world, 1), Some(RolloutPhase::Completed));
    }
}

#[test]
fn a_health_check_needs_no_watch() {
    let mut world = updating(&[("web", service(1), "app:1")], &[("web", service(1), "app:2")]);
    world.observe(
        "shop.web.2",
        Observation { health: Health::Healthy, ..seen(ReplicaState::Running, "") },
    );
    assert_eq!(phase_after(&mut world, 0), Some(RolloutPhase::Completed));
}

#[test]
fn a_crash_during_the_watch_rolls_back_an_update_or_a_rename() {
    for (next, replica) in [("web", "shop.web.2"), ("front", "shop.front.1")] {
        for seconds in [1, 4, 9] {
            let mut world =
                updating(&[("web", service(1), "app:1")], &[(next, service(1), "app:2")]);
            assert_eq!(phase_after(&mut world, seconds), Some(RolloutPhase::Rolling));
            crash(&mut world, replica);
            assert_eq!(phase_after(&mut world, 0), Some(RolloutPhase::Failed));
            assert_eq!(list_wanted(&world), ["shop.web.1"], "the old replica was never touched");
        }
    }
}

#[test]
fn a_renamed_service_stays_until_its_successor_has_a_node_and_has_settled() {
    let placement = Some(Placement::Hosts([name("c")].into()));
    let front = ServiceDefinition { placement, ..service(1) };
    let mut world = updating(&[("web", service(1), "app:1")], &[("front", front, "app:1")]);
    assert_eq!(phase_after(&mut world, 600), Some(RolloutPhase::Rolling));
    world.add_node("c");
    world.settle(&[]);
    assert_eq!(list_wanted(&world), ["shop.front.1", "shop.web.1"]);
    assert_eq!(phase_after(&mut world, 10), Some(RolloutPhase::Completed));
    assert_eq!(list_wanted(&world), ["shop.front.1"]);
}

#[test]
fn the_next_version_of_a_job_waits_for_the_running_one() {
    let job = |image| [("migrate", ServiceDefinition { mode: Mode::Job, ..service(1) }, image)];
    let mut world = updating(&job("app:1"), &job("app:2"));
    let generation =
        |world: &World| world.state().replica(&name("shop.migrate.1")).unwrap().generation;
    assert_eq!(
        (phase_after(&mut world, 600), generation(&world)),
        (Some(RolloutPhase::Rolling), 1)
    );
    world.enter("shop.migrate.1", ReplicaState::Completed, "");
    world.settle(&[]);
    assert_eq!(generation(&world), 2);
}

#[test]
fn a_removed_job_runs_to_its_end() {
    let job = ("migrate", ServiceDefinition { mode: Mode::Job, ..service(1) }, "app:1");
    let web = ("web", service(1), "app:1");
    let mut world = updating(&[job, web.clone()], &[web]);
    phase_after(&mut world, 600);
    assert_eq!(list_wanted(&world), ["shop.migrate.1", "shop.web.1"]);
    world.enter("shop.migrate.1", ReplicaState::Completed, "");
    world.settle(&[]);
    assert_eq!(list_wanted(&world), ["shop.web.1"]);
}

#[test]
fn a_renamed_job_waits_for_its_predecessor() {
    let job = |name| [(name, ServiceDefinition { mode: Mode::Job, ..service(1) }, "app:1")];
    let mut world = updating(&job("migrate"), &job("schema"));
    let awaited = |world: &World| {
        waiting_on(world.state(), world.state().replica(&name("shop.schema.1")).unwrap())
    };
    assert_eq!(awaited(&world), ["shop.migrate.1 to end"]);
    world.enter("shop.migrate.1", ReplicaState::Completed, "");
    assert_eq!(awaited(&world), [""; 0]);
}

#[test]
fn an_old_network_is_served_until_its_old_clients_are_gone() {
    for client_network in ["default", "other"] {
        let on = |network: &str, replicas| ServiceDefinition {
            networks: [name(network)].into(),
            ..service(replicas)
        };
        let mut slow = on(client_network, 1);
        slow.update.monitor = Span::secs(30);
        let mut world = updating(
            &[("proxy", on("default", 1), "proxy:1"), ("web", on("default", 2), "app:1")],
            &[("proxy", slow, "proxy:2"), ("web", on("other", 2), "app:2")],
        );
        assert_eq!(phase_after(&mut world, 10), Some(RolloutPhase::Rolling));
        assert_eq!(list_wanted(&world).len(), 5, "one old replica of each service stays");
        assert_eq!(phase_after(&mut world, 20), Some(RolloutPhase::Completed));
        assert_eq!(list_wanted(&world), ["shop.proxy.2", "shop.web.3", "shop.web.4"]);
    }
}

#[test]
fn the_reason_of_a_rollback_promises_no_next_try() {
    let mut world = updating(&[("web", service(1), "app:1")], &[("web", service(1), "app:2")]);
    world.enter("shop.web.2", ReplicaState::Failed, "exited; next try at 2026-01-01T00:00:00Z");
    assert_eq!(phase_after(&mut world, 0), Some(RolloutPhase::Failed));
    let rollout = world.state().deployment(&name("shop")).unwrap().rollout.clone().unwrap();
    assert!(rollout.reason.unwrap().ends_with("exited"));
}

/// Returns a service that is not restarted after a successful exit.
fn build_finite_service(replicas: u32, order: UpdateOrder) -> ServiceDefinition {
    let mut schedule = service(replicas);
    schedule.restart.condition = RestartCondition::OnFailure;
    schedule.update.order = order;
    schedule
}

fn complete_new_replica(world: &mut World) {
    let state = world.state().clone();
    let new = state.replicas().find(|replica| state.is_current(replica)).unwrap();
    world.enter(&new.id.to_string(), ReplicaState::Completed, "");
}

#[test]
fn a_completed_replica_is_removed_before_one_that_still_serves() {
    let web = |image| [("web", build_finite_service(1, UpdateOrder::StartFirst), image)];
    let mut world = updating(&web("app:1"), &web("app:2"));
    world.enter("shop.web.1", ReplicaState::Completed, "");
    world.deploy("shop", &web("app:3"));

    assert_eq!(phase_after(&mut world, 0), Some(RolloutPhase::Rolling));
    assert_eq!(list_wanted(&world), ["shop.web.2", "shop.web.3"]);
    assert_eq!(phase_after(&mut world, 10), Some(RolloutPhase::Completed));
}

#[test]
fn a_version_that_exits_successfully_does_not_replace_one_that_runs() {
    for order in [UpdateOrder::StartFirst, UpdateOrder::StopFirst] {
        let web = |image| [("web", build_finite_service(2, order), image)];
        let mut world = updating(&web("app:1"), &web("app:2"));
        complete_new_replica(&mut world);

        world.settle(&[]);
        assert_eq!(phase_after(&mut world, 60), Some(RolloutPhase::Failed), "{order:?}");
        assert_eq!(world.state().replicas().filter(|replica| replica.is_running()).count(), 2);
    }
}

#[test]
fn a_replica_of_a_proven_version_may_complete_during_its_rollout() {
    for order in [UpdateOrder::StartFirst, UpdateOrder::StopFirst] {
        let web = |image| [("web", build_finite_service(5, order), image)];
        let mut world = updating(&web("app:1"), &web("app:2"));
        world.pass_time(Span::secs(10));
        let count_new = |world: &World| {
            let state = world.state();
            state
                .replicas()
                .filter(|replica| replica.is_running() && state.is_current(replica))
                .count()
        };
        while count_new(&world) < 2 {
            world.step();
            world.agents(&[]);
        }

        complete_new_replica(&mut world);
        world.settle(&[]);
        assert_eq!(phase_after(&mut world, 60), Some(RolloutPhase::Completed), "{order:?}");
    }
}
