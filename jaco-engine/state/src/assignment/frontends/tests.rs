use std::collections::BTreeMap;

use jaco_model::model::{
    NetworkName, NodeCondition, NodeId, Observation, Protocol, ProxyProtocol, PublishedPort,
    ReplicaState, RouteDefinition, TlsMode,
};

use super::{NodeFrontends, served_frontends};
use crate::testing::world::{World, name, seen, service};

/// Builds a cluster with `shop/web` on both nodes, one route, and three ports of which two are published.
fn world() -> World {
    let mut world = World::new(&["a", "b"]);
    let mut schedule = service(2);
    schedule.networks = [NetworkName::default_network()].into();
    let port = |published, target, protocol, proxy_protocol| PublishedPort {
        published,
        target,
        protocol,
        proxy_protocol,
    };
    schedule.ports = vec![
        port(Some(5353), 53, Protocol::Udp, None),
        port(None, 8080, Protocol::Tcp, None),
        port(Some(6379), 6379, Protocol::Tcp, Some(ProxyProtocol::V1)),
    ];
    let route =
        RouteDefinition::new("shop.example.com", "/", name("web"), 8080).with_tls(TlsMode::Off);
    world.deploy_with("shop", &[("web", schedule, "web:1")], vec![route]);
    while world.step() {}
    world
}

fn runs_at(world: &mut World, replica: &str, address: &str) {
    let addresses = BTreeMap::from([(NetworkName::default_network(), address.parse().unwrap())]);
    let running = seen(ReplicaState::Running, "");
    world.observe(replica, Observation { addresses, reason: None, ..running });
}

fn of(world: &World) -> NodeFrontends {
    served_frontends(world.state(), NodeId(1)).unwrap().frontends
}

fn answering(world: &World) -> Vec<(String, bool)> {
    let backends = of(world).routes[0].backends.clone();
    backends.iter().map(|b| (format!("{} {}", b.replica, b.address), b.draining)).collect()
}

#[test]
fn routes_and_ports_lead_to_replicas_that_run() {
    let mut world = world();
    assert_eq!(served_frontends(world.state(), NodeId(9)), None);
    assert!(of(&world).routes[0].backends.is_empty(), "known before anything runs");
    runs_at(&mut world, "shop.web.1", "10.244.0.2");
    runs_at(&mut world, "shop.web.2", "10.244.1.2");
    let both = [("shop.web.1 10.244.0.2", false), ("shop.web.2 10.244.1.2", false)];
    let both = both.map(|(text, draining)| (text.to_owned(), draining));
    assert_eq!(answering(&world), both);
    let found = of(&world);
    let headers = found.ports.iter().map(|(key, port)| (*key, port.proxy_protocol));
    let expected =
        [((5353, Protocol::Udp), None), ((6379, Protocol::Tcp), Some(ProxyProtocol::V1))];
    assert_eq!(headers.collect::<Vec<_>>(), expected);
    let port = &found.ports[&(5353, Protocol::Udp)];
    assert_eq!((port.target, port.backends.len()), (53, 2));

    world.enter("shop.web.1", ReplicaState::Degraded, "unhealthy");
    assert_eq!(answering(&world), both[1..]);
    runs_at(&mut world, "shop.web.1", "10.244.0.2");
    let away = world.state().replica(&name("shop.web.2")).unwrap().node;
    let away = world.state().node(away).unwrap().name.to_string();
    world.node_condition(&away, NodeCondition::Down);
    assert_eq!(answering(&world), both[..1]);
}

#[test]
fn an_ill_replica_is_better_than_none() {
    let mut world = world();
    let enters = |world: &mut World, replica: &str, address: &str, state| {
        runs_at(world, replica, address);
        let addresses =
            BTreeMap::from([(NetworkName::default_network(), address.parse().unwrap())]);
        world.observe(replica, Observation { addresses, ..seen(state, "") });
    };
    let one = ("shop.web.1 10.244.0.2".to_owned(), false);
    let other = ("shop.web.2 10.244.1.2".to_owned(), false);
    enters(&mut world, "shop.web.1", "10.244.0.2", ReplicaState::Degraded);
    assert_eq!(answering(&world), std::slice::from_ref(&one), "an unhealthy one is used");
    enters(&mut world, "shop.web.2", "10.244.1.2", ReplicaState::Starting);
    assert_eq!(answering(&world), [one, other.clone()], "it has only just started");
    runs_at(&mut world, "shop.web.2", "10.244.1.2");
    assert_eq!(answering(&world), [other], "once one is healthy, only healthy ones are used");
}

#[test]
fn each_replica_is_reached_as_its_own_revision_defines_it() {
    let route = of(&world()).routes.remove(0).spec;
    for (next, new_replica) in [("web", "shop.web.2"), ("www", "shop.www.1")] {
        let mut world = World::new(&["a"]);
        let deploy = |world: &mut World, service_name: &str, image, port| {
            let mut schedule = service(1);
            schedule.ports = vec![PublishedPort {
                published: Some(81),
                target: port,
                protocol: Protocol::Tcp,
                proxy_protocol: None,
            }];
            let mut route = route.clone();
            route.service = name(service_name);
            route.port = port;
            world.deploy_with("shop", &[(service_name, schedule, image)], vec![route]);
            while world.step() {}
        };
        deploy(&mut world, "web", "web:1", 1);
        runs_at(&mut world, "shop.web.1", "10.244.0.2");
        // A corrected port applies to the replica that already runs.
        deploy(&mut world, "web", "web:1", 8080);
        deploy(&mut world, next, "web:2", 9090);
        assert_eq!(answering(&world), [("shop.web.1 10.244.0.2".to_owned(), false)]);
        runs_at(&mut world, new_replica, "10.244.0.3");
        let served = served_frontends(world.state(), NodeId(1)).unwrap();
        let port = &served.frontends.ports[&(81, Protocol::Tcp)];
        assert_eq!((answering(&world).len(), port.backends.len(), port.target), (2, 2, 9090));
        let old = BTreeMap::from([(name("shop.web.1"), 8080)]);
        assert_eq!(Vec::from_iter(served.earlier_ports.values()), [&old, &old]);
    }
}
