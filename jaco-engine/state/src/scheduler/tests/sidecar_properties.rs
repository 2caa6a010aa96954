//! Checks the invariants of sidecars after random events of nodes, replicas and manifests.

use jaco_model::model::{
    Availability, DeploymentPhase, Intent, Mode, NodeCondition, ReplicaState, RolloutPhase,
    ServiceDefinition, Span,
};
use proptest::prelude::*;

use super::properties::{
    Event, NODES, all_have_addresses, as_service, event, happen, plan_until_rest, unplaced,
};
use crate::testing::world::{World, name, service, sidecar_of};

/// Deploys the first service as the main service, with its random schedule. The second one, if there is one,
/// becomes its sidecar or, for some contents, an independent service of the same name.
fn deploy(world: &mut World, services: &[(u8, ServiceDefinition)]) {
    let Some((content, schedule)) = services.first() else { return };
    let mut main = ServiceDefinition { mode: Mode::Service, ..as_service("web", schedule) };
    let main_content = format!("web:{content}");
    let side = services.get(1).map(|(c, s)| {
        let alone = c % 2 == 1 && s.replicas % 3 == 0;
        let schedule = ServiceDefinition { replicas: main.replicas, ..sidecar_of("web") };
        let mut schedule = if alone { service(s.replicas % 3) } else { schedule };
        schedule.networks = [name("side")].into();
        (schedule, format!("side:{c}:{alone}"))
    });
    if side.as_ref().is_some_and(|(s, _)| s.beside.is_some()) {
        main.networks.insert(name("side"));
        main.networks_beside.insert(name("side"));
    }
    let mut all = vec![("web", main, main_content.as_str())];
    all.extend(side.iter().map(|(s, c)| ("side", s.clone(), c.as_str())));
    world.say(&format!("# {} {:?}", all[0].2, side.as_ref().map(|(_, c)| c)));
    world.deploy("shop", &all);
}

fn happens(world: &mut World, event: &Event) {
    match event {
        Event::Deploy(services) => deploy(world, services),
        other => happen(world, other),
    }
}

/// Checks that each sidecar that must run is attached to the current container of its main replica.
fn check_attachments(world: &World) -> Result<(), TestCaseError> {
    let state = world.state();
    if state.deployments().any(|d| d.phase != DeploymentPhase::Running) {
        return Ok(());
    }
    for replica in state.replicas().filter(|r| r.intent == Intent::Run) {
        let planned = state.active_service(&replica.id.deployment, &replica.id.service);
        let main = planned.and_then(|p| p.schedule.beside.as_ref());
        let Some(attached_to) =
            replica.beside.as_ref().filter(|b| Some(&b.replica.service) == main)
        else {
            continue;
        };
        let found = state.main_replica_of(replica).map(|l| l.generation);
        prop_assert_eq!(
            found,
            Some(attached_to.generation),
            "{}\n{}",
            replica.id,
            world.transcript()
        );
    }
    Ok(())
}

proptest! {
    #![proptest_config(ProptestConfig::default())]

    #[test]
    fn plans_with_sidecars_are_sound_complete_and_lead_to_pairs(
        events in prop::collection::vec(event(), 1..40),
    ) {
        let mut world = World::new(&NODES);
        happen(&mut world, &Event::Room(false));
        world.deploy("shop", &[("web", service(2), "web:0"), ("side", sidecar_of("web"), "side:0")]);
        for event in &events {
            happens(&mut world, event);
            plan_until_rest(&mut world, |_, _| Ok(()))?;
            check_attachments(&world)?;
        }
        for node in NODES {
            world.node_condition(node, NodeCondition::Ready);
            world.node_availability(node, Availability::Active, false);
        }
        happen(&mut world, &Event::Room(true));
        happen(&mut world, &Event::SetStopped(false));
        let again = world.planned("shop", "web").map(|p| p.schedule.clone()).unwrap_or(service(1));
        let side = ServiceDefinition { replicas: again.replicas, ..sidecar_of("web") };
        world.deploy("shop", &[("web", again.clone(), "web:7"), ("side", side, "side:7")]);
        for _ in 0..80 {
            world.end_outdated_jobs(ReplicaState::Completed);
            world.step();
            world.agents(&[]);
            world.pass_time(Span::secs(1));
        }
        prop_assert!(all_have_addresses(&world), "{}", world.transcript());
        if unplaced(&world) {
            return Ok(());
        }
        let state = world.state();
        let shop = name("shop");
        let rollout = &state.deployment(&shop).unwrap().rollout;
        let ended = rollout.as_ref().map_or(&RolloutPhase::Completed, |r| &r.phase);
        prop_assert_eq!(ended, &RolloutPhase::Completed, "{}", world.transcript());
        let wanted = if again.is_global() { NODES.len() } else { again.replicas as usize };
        let web = name("web");
        let side = name("side");
        let mains: Vec<_> = state.replicas_of_service(&shop, &web).cloned().collect();
        let sidecars: Vec<_> = state.replicas_of_service(&shop, &side).cloned().collect();
        prop_assert_eq!((mains.len(), sidecars.len()), (wanted, wanted), "{}", world.transcript());
        for (main, sidecar) in mains.iter().zip(&sidecars) {
            let both = main.is_running() && sidecar.is_running();
            prop_assert!(both && state.is_current(main) && state.is_current(sidecar));
            let attached_to = sidecar.beside.as_ref().map(|b| (&b.replica, b.generation));
            prop_assert_eq!(attached_to, Some((&main.id, main.generation)), "{}", world.transcript());
            prop_assert_eq!(sidecar.node, main.node);
        }
    }
}
