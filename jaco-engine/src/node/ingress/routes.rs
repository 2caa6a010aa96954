//! Builds the configuration of a node's ingress from its [`ServedFrontends`]. Pure.

use std::{collections::BTreeMap, net::SocketAddr};

use jaco_ingress::{
    IngressConfig,
    l4::Target,
    proxy::ProxyHeader,
    route::{Route, Upstream},
};
use jaco_model::model::{Backend, Challenge, Protocol, ProxyProtocol, Timestamp};
use jaco_state::{
    assignment::{Entrance, ServedFrontends},
    state::Published,
};

use super::{
    policies::PolicyBuilder,
    route_options::{RoutePasswords, convert_options},
};
use crate::node::sockets::SocketKey;

/// Returns the routes with the replicas that this node can reach. Replicas on other nodes need the mesh.
/// `has_certificate` returns whether the ingress has a certificate for a domain.
pub(crate) fn build_ingress_config(
    served: &ServedFrontends,
    meshed: bool,
    has_certificate: impl Fn(&str) -> bool,
    challenges: BTreeMap<String, String>,
    passwords: &mut RoutePasswords,
) -> IngressConfig {
    passwords.start_config();
    let policies = PolicyBuilder::new(served, meshed);
    let routes = served.frontends.routes.iter().map(|route| Route {
        domain: route.spec.domain.clone(),
        path: route.spec.path.clone(),
        tls: route.spec.tls.clone(),
        has_certificate: has_certificate(&route.spec.domain),
        deployment: route.deployment.clone(),
        service: route.spec.service.clone(),
        upstreams: upstreams(
            served,
            &Entrance::from_route(&route.spec),
            &route.backends,
            route.spec.port,
            meshed,
        ),
        options: convert_options(&route.spec.options, policies.build(route), passwords),
    });
    let mut routes: Vec<_> = routes.collect();

    // The ingress prefers local replicas, so a new one on another node might get no requests.
    for route in
        routes.iter_mut().filter(|route| served.extras.on_trial.contains(&route.deployment))
    {
        for upstream in &mut route.upstreams {
            upstream.local = false;
        }
    }
    IngressConfig { routes, challenges }
}

/// Returns the answers to HTTP-01 challenges by token, and the time when the first challenge expires.
pub(crate) fn http01_answers(
    challenges: &[Published],
    now: Timestamp,
) -> (BTreeMap<String, String>, Option<Timestamp>) {
    let valid = || challenges.iter().filter(|published| published.until > now);
    let answers = valid().filter_map(|published| match &published.challenge {
        Challenge::Http01 { token, key_authorization, .. } => {
            Some((token.clone(), key_authorization.clone()))
        }
        Challenge::TlsAlpn01 { .. } | Challenge::Dns01(_) => None,
    });
    (answers.collect(), valid().map(|published| published.until).min())
}

/// Returns the published ports with their replicas.
pub(crate) fn build_port_targets(
    served: &ServedFrontends,
    meshed: bool,
) -> BTreeMap<SocketKey, Target> {
    let ports = served.frontends.ports.iter().map(|(key, port)| {
        let upstreams =
            upstreams(served, &Entrance::Port(key.0, key.1), &port.backends, port.target, meshed);
        (SocketKey::published(*key), port.proxy_protocol, upstreams)
    });
    let bound = served.extras.bound_ports.iter().map(|(port, backends)| {
        (
            SocketKey::bound(port.address, port.protocol),
            port.proxy_protocol,
            list_reachable(served, backends, meshed),
        )
    });
    let targets = ports.chain(bound).map(|(key, proxy_protocol, upstreams)| {
        let idle = match key.protocol {
            Protocol::Tcp => Target::TCP_IDLE,
            Protocol::Udp => Target::UDP_IDLE,
        };
        (key, Target { upstreams, idle, proxy_header: proxy_protocol.map(convert_proxy_protocol) })
    });
    targets.collect()
}

pub(super) fn convert_proxy_protocol(version: ProxyProtocol) -> ProxyHeader {
    match version {
        ProxyProtocol::V1 => ProxyHeader::V1,
        ProxyProtocol::V2 => ProxyHeader::V2,
    }
}

fn upstreams(
    served: &ServedFrontends,
    entrance: &Entrance,
    backends: &[Backend],
    port: u16,
    meshed: bool,
) -> Vec<Upstream> {
    let earlier_port =
        |backend: &Backend| served.earlier_ports.get(entrance)?.get(&backend.replica).copied();
    let with_ports =
        backends.iter().map(|backend| (backend.clone(), earlier_port(backend).unwrap_or(port)));
    list_reachable(served, &Vec::from_iter(with_ports), meshed)
}

/// Returns the backends that this node can reach, each at its port.
pub(super) fn list_reachable(
    served: &ServedFrontends,
    backends: &[(Backend, u16)],
    meshed: bool,
) -> Vec<Upstream> {
    let upstream = |(backend, port): &(Backend, u16)| Upstream {
        address: SocketAddr::new(backend.address, *port),
        replica: backend.replica.clone(),
        node: backend.node.clone(),
        local: backend.node == served.frontends.node,
        draining: backend.draining,
    };
    backends.iter().map(upstream).filter(|upstream| upstream.local || meshed).collect()
}

#[cfg(test)]
mod tests {
    use jaco_model::model::{FrontPort, RouteDefinition, TlsMode};
    use jaco_state::{
        assignment::{NodeFrontends, RouteFrontend},
        seal::Keyring,
    };

    use super::*;

    fn parse<T: std::str::FromStr<Err: std::fmt::Debug>>(text: &str) -> T {
        text.parse().unwrap()
    }

    fn frontends() -> ServedFrontends {
        let backend = |replica, node, address| Backend {
            replica: parse(replica),
            node: parse(node),
            address: parse(address),
            draining: false,
        };
        let backends = vec![
            backend("shop.web.1", "a", "10.244.0.2"),
            backend("shop.web.2", "b", "10.244.1.2"),
        ];
        let mut spec = RouteDefinition::new("shop.example.com", "/", parse("web"), 8080)
            .with_tls(TlsMode::Off);
        spec.options.strip_path = true;
        let port = FrontPort {
            deployment: parse("shop"),
            service: parse("web"),
            target: 53,
            proxy_protocol: None,
            backends: backends.clone(),
        };
        let frontends = NodeFrontends {
            node: parse("a"),
            index: 1,
            routes: vec![RouteFrontend { deployment: parse("shop"), spec, backends }],
            ports: [((5353, Protocol::Udp), port)].into(),
        };
        ServedFrontends { frontends, earlier_ports: BTreeMap::new(), extras: Default::default() }
    }

    #[test]
    fn replicas_of_others_are_reached_by_the_mesh_alone() {
        let addresses = |upstreams: &[Upstream]| -> Vec<(String, bool)> {
            upstreams.iter().map(|u| (u.address.to_string(), u.local)).collect()
        };
        let local = ("10.244.0.2:8080".to_owned(), true);
        let mut passwords = RoutePasswords::new(Keyring::ephemeral());
        let mut config_with = |meshed| {
            let challenges = BTreeMap::new();
            build_ingress_config(&frontends(), meshed, |_| false, challenges, &mut passwords)
        };
        let found = config_with(true);
        assert!(found.routes[0].options.strip_path);
        let remote = ("10.244.1.2:8080".to_owned(), false);
        assert_eq!(addresses(&found.routes[0].upstreams), [local.clone(), remote]);
        assert_eq!(addresses(&config_with(false).routes[0].upstreams), [local]);
        let ports = build_port_targets(&frontends(), false);
        let port = &ports[&SocketKey::published((5353, Protocol::Udp))];
        assert_eq!(addresses(&port.upstreams), [("10.244.0.2:53".to_owned(), true)]);
        assert_eq!((port.idle, port.proxy_header), (Target::UDP_IDLE, None));
    }

    #[test]
    fn a_port_sends_the_address_of_its_clients_if_the_manifest_says_so() {
        let mut served = frontends();
        let port = served.frontends.ports[&(5353, Protocol::Udp)].clone();
        for (version, header) in
            [(ProxyProtocol::V1, ProxyHeader::V1), (ProxyProtocol::V2, ProxyHeader::V2)]
        {
            let asking = FrontPort { proxy_protocol: Some(version), ..port.clone() };
            served.frontends.ports = [((6379, Protocol::Tcp), asking)].into();
            let target =
                &build_port_targets(&served, true)[&SocketKey::published((6379, Protocol::Tcp))];
            assert_eq!((target.idle, target.proxy_header), (Target::TCP_IDLE, Some(header)));
        }
    }
}
