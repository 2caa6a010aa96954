use std::{collections::BTreeMap, sync::Arc};

use jaco_model::model::{
    Assignment, Attachment, ContainerSpec, Digest, FileContent, Intent, NamedFile, NetworkName,
    NodeId, Observation, ReplicaState, RouteDefinition, TlsMode,
};

use super::{DrainRequest, DrainingReplicas, is_published};
use crate::{
    assignment::{Documents, project},
    command::{Command, DeleteDeployment},
    testing::world::{World, name, seen, service},
};

/// Returns the same container document for every digest.
struct Same;

impl Documents for Same {
    fn container(&self, _: &Digest) -> Option<Arc<ContainerSpec>> {
        let networks = vec![Attachment::to(NetworkName::default_network())];
        Some(Arc::new(ContainerSpec { networks, ..Default::default() }))
    }
    fn file(&self, _: &NamedFile) -> Option<FileContent> {
        None
    }
}

/// Builds a node that runs `shop/web` with a route and `shop/db` without one.
fn world() -> World {
    let mut world = World::new(&["a"]);
    let route =
        RouteDefinition::new("shop.example.com", "/", name("web"), 8080).with_tls(TlsMode::Off);
    let services = [("web", service(1), "web:1"), ("db", service(1), "db:1")];
    world.deploy_with("shop", &services, vec![route]);
    while world.step() {}
    for (replica, address) in [("shop.web.1", "10.244.0.2"), ("shop.db.1", "10.244.0.3")] {
        let addresses = [(NetworkName::default_network(), address.parse().unwrap())].into();
        let running = seen(ReplicaState::Running, "");
        world.observe(replica, Observation { addresses, reason: None, ..running });
    }
    world
}

fn delete(world: &mut World) {
    let delete = DeleteDeployment { deployment: name("shop"), volumes: false };
    world.command(Command::DeleteDeployment(delete));
    while world.step() {}
}

fn assignment(world: &World) -> Assignment {
    project(world.state(), NodeId(1), &Same, true).unwrap()
}

/// Returns the next assignment and the replicas that start to drain.
fn next(
    world: &World,
    draining: &mut DrainingReplicas,
    present: &Assignment,
) -> (Assignment, Vec<DrainRequest>) {
    let mut next = assignment(world);
    let published = |replica: &_| is_published(world.state(), replica);
    let requests = draining.put_back(Some(present), &mut next, present.index, published);
    (next, requests)
}

fn intents(assignment: &Assignment) -> BTreeMap<String, Intent> {
    assignment.replicas.iter().map(|(id, replica)| (id.to_string(), replica.intent)).collect()
}

#[test]
fn a_replica_with_clients_goes_on_until_it_is_drained() {
    let mut world = world();
    let mut draining = DrainingReplicas::default();
    let present = assignment(&world);
    delete(&mut world);
    let (delayed, requests) = next(&world, &mut draining, &present);
    let [request] = &requests[..] else { panic!("{requests:?}") };
    assert_eq!((request.id.to_string().as_str(), request.generation), ("shop.web.1", 1));
    assert_eq!(request.addresses, ["10.244.0.2".parse::<std::net::IpAddr>().unwrap()]);
    let web = &delayed.replicas[&name("shop.web.1")];
    assert_eq!((web.intent, web.generation), (Intent::Run, 1));
    let mut others = intents(&delayed).into_iter().filter(|(id, _)| id != "shop.web.1");
    assert!(others.all(|(_, intent)| intent != Intent::Run), "{:?}", intents(&delayed));
    assert_eq!(delayed.networks, present.networks, "it needs its network");
    assert_eq!(delayed.index, present.index, "the index must match the older networks");

    // The replica stays until its clients are drained, and is returned only once.
    let (still, again) = next(&world, &mut draining, &delayed);
    assert_eq!((intents(&still), again), (intents(&delayed), Vec::new()));
    draining.end(request);
    let (last, again) = next(&world, &mut draining, &still);
    assert_eq!((&last, again), (&assignment(&world), Vec::new()));
    let (after, again) = next(&world, &mut draining, &last);
    assert_eq!((&after, again), (&last, Vec::new()), "it does not drain twice");
}

#[test]
fn a_draining_replica_must_not_start_again() {
    let mut world = world();
    let present = assignment(&world);
    delete(&mut world);

    let (delayed, _) = next(&world, &mut DrainingReplicas::default(), &present);
    assert_eq!(delayed.replicas[&name("shop.web.1")].waiting_on, ["its connections to drain"]);
}

#[test]
fn draining_does_not_lift_a_fence() {
    let mut world = world();
    let mut draining = DrainingReplicas::default();
    let present = assignment(&world);
    delete(&mut world);
    let (delayed, _) = next(&world, &mut draining, &present);

    let mut fenced = assignment(&world);
    fenced.replicas.get_mut(&name("shop.web.1")).unwrap().fenced = true;
    draining.put_back(Some(&delayed), &mut fenced, delayed.index, |_| true);
    assert!(fenced.replicas[&name("shop.web.1")].fenced);
}

#[test]
fn another_generation_waits_for_the_one_before() {
    let world = world();
    let mut draining = DrainingReplicas::default();
    let mut present = assignment(&world);
    let mut newer = assignment(&world);
    newer.index += 1;
    newer.replicas.get_mut(&name("shop.web.1")).unwrap().generation = 2;
    let put_back = |draining: &mut DrainingReplicas, present: &Assignment| {
        let mut next = newer.clone();
        let requests = draining.put_back(Some(present), &mut next, present.index, |_| true);
        (next, requests)
    };
    let (delayed, requests) = put_back(&mut draining, &present);
    assert_eq!(delayed.replicas[&name("shop.web.1")].generation, 1);
    // A replica that is wanted again stops draining, and the end of an earlier drain does not
    // affect it.
    let (back, none) = next(&world, &mut draining, &delayed);
    assert_eq!((back.replicas, none), (present.replicas.clone(), Vec::new()));
    present.index += 5;
    let (delayed, second) = put_back(&mut draining, &present);
    assert_eq!(delayed.replicas[&name("shop.web.1")].generation, 1);
    draining.end(&requests[0]);
    assert_eq!(put_back(&mut draining, &delayed).0.replicas[&name("shop.web.1")].generation, 1);
    draining.end(&second[0]);
    assert_eq!(put_back(&mut draining, &delayed).0.replicas[&name("shop.web.1")].generation, 2);
}

#[test]
fn what_serves_nobody_is_not_held() {
    let mut world = world();
    let mut present = assignment(&world);
    delete(&mut world);
    let drained = |present: &Assignment, caught_up: bool, published: bool| {
        let mut next = assignment(&world);
        next.caught_up = caught_up;
        DrainingReplicas::default().put_back(Some(present), &mut next, present.index, |_| published)
    };
    assert_eq!(drained(&present, true, true).len(), 2);
    assert_eq!(drained(&present, true, false), [], "it has no clients");
    assert_eq!(drained(&present, false, true), [], "a node that lags stops nothing");
    for replica in present.replicas.values_mut() {
        replica.fenced = true;
    }
    assert_eq!(drained(&present, true, true), [], "it may run elsewhere already");
    for replica in present.replicas.values_mut() {
        replica.fenced = false;
        replica.observed.state = ReplicaState::Degraded;
    }
    assert_eq!(drained(&present, true, true).len(), 2, "clients use unhealthy replicas, too");
    for replica in present.replicas.values_mut() {
        replica.observed.addresses.clear();
    }
    assert_eq!(drained(&present, true, true), [], "a stopped replica has no clients");
}
