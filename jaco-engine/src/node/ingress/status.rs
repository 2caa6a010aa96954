//! Reports to the API which routes, certificates and listeners this node serves. It reads them from the proxy,
//! the certificate resolver and the listeners, never from the replicated state, and decides nothing.

use std::{net::IpAddr, sync::Arc};

use jaco_control::rpc::{OwnEdge, OwnServing};
use jaco_ingress::proxy::RouteKey;
use jaco_model::model::{Digest, Domain, Listener, ServedDomain, ServedRoute, ServedUpstream};

use super::served::NodeIngress;

impl OwnServing for NodeIngress {
    fn edge(&self) -> Option<Arc<dyn OwnEdge>> {
        self.edge.borrow().as_ref()?.upgrade()
    }

    fn listeners(&self) -> Vec<Listener> {
        let listeners = self.listeners.borrow();
        let all = listeners.iter();
        all.map(|(name, closed)| Listener { name: name.clone(), closed: closed.clone() }).collect()
    }

    fn domain(&self, domain: &str) -> ServedDomain {
        let config = self.ingress.config();
        let ejected = self.ingress.ejected();
        let in_flight = self.ingress.in_flight();
        let stats = self.ingress.stats();
        let of_domain = config.routes.iter().filter(|route| route.domain == domain);
        let routes = of_domain.map(|route| {
            let key = RouteKey {
                domain: route.domain.clone(),
                path: route.path.clone(),
                deployment: route.deployment.clone(),
                service: route.service.clone(),
            };
            let upstreams = route.upstreams.iter().map(|upstream| ServedUpstream {
                replica: upstream.replica.clone(),
                node: upstream.node.clone(),
                address: upstream.address,
                draining: upstream.draining,
                passed_over: ejected.contains(&upstream.address),
                in_flight: in_flight.get(&upstream.address).map_or(0, |n| *n as u64),
            });
            ServedRoute {
                path: route.path.clone(),
                deployment: route.deployment.clone(),
                service: route.service.clone(),
                in_flight: stats.get(&key).map_or(0, |stats| stats.in_flight),
                upstreams: upstreams.collect(),
            }
        });
        let routes = routes.collect();
        ServedDomain { listeners: OwnServing::listeners(self), routes, leaf: self.leaf(domain) }
    }

    fn led_away(&self, addresses: &[IpAddr], index: u64) -> bool {
        // A node without an ingress sends no requests.
        let applied = [&self.index, &self.network_index]
            .iter()
            .all(|part| part.borrow().is_none_or(|served| served >= index));
        applied && addresses.iter().all(|address| self.ingress.requests(*address) == 0)
    }
}

impl NodeIngress {
    /// Returns the digest of the certificate that clients of the domain get: its own one, or that of its
    /// wildcard.
    fn leaf(&self, domain: &str) -> Option<Digest> {
        let table = self.resolver.table();
        let shown = |name: &str| table.leaf(&name.parse::<Domain>().ok()?).map(Digest::of);
        shown(domain).or_else(|| shown(&format!("*.{}", domain.split_once('.')?.1)))
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use jaco_ingress::{
        Certificate, IngressConfig, Limits,
        route::{IngressRouteOptions, Route, Upstream},
    };
    use jaco_model::model::TlsMode;
    use rcgen::{CertificateParams, KeyPair};

    use super::*;
    use crate::testing::builders::name;

    #[tokio::test]
    async fn a_replica_is_drained_only_when_the_virtual_addresses_have_forgotten_it_too() {
        let served = NodeIngress::new(Limits::default());
        served.index.send_replace(Some(7));
        served.network_index.send_replace(Some(6));
        assert!(!served.led_away(&[], 7));
        served.network_index.send_replace(Some(7));
        assert!(served.led_away(&[], 7));
    }

    #[tokio::test]
    async fn a_domain_is_told_as_it_is_served() {
        let served = NodeIngress::new(Limits::default());
        let upstream = Upstream {
            address: "10.244.0.2:80".parse().unwrap(),
            replica: name("shop.web.1"),
            node: name("node-1"),
            local: true,
            draining: false,
        };
        let route = |domain: &str| Route {
            domain: domain.to_owned(),
            path: "/".to_owned(),
            tls: TlsMode::Auto,
            has_certificate: false,
            deployment: name("shop"),
            service: name("web"),
            upstreams: vec![upstream.clone()],
            options: IngressRouteOptions::default(),
        };
        let routes = vec![route("shop.example.com"), route("other.example.com")];
        served.ingress.set(IngressConfig { routes, challenges: BTreeMap::new() });
        let key = KeyPair::generate().unwrap();
        let params = CertificateParams::new(["*.example.com".to_owned()]).unwrap();
        let made = params.self_signed(&key).unwrap();
        let stored = Certificate { chain: made.pem(), key: key.serialize_pem().into() };
        served.resolver.serve([(&name("*.example.com"), &stored)], [], None);
        let http =
            Listener { name: "http".to_owned(), closed: Some("Address already in use".to_owned()) };
        served.listeners.send_replace([(http.name.clone(), http.closed.clone())].into());

        let reported = served.domain("shop.example.com");
        assert_eq!(reported.listeners, [http]);
        assert_eq!(reported.leaf, Some(Digest::of(made.der())));
        assert_eq!(reported.routes.len(), 1);
        assert_eq!(reported.routes[0].upstreams[0].replica, name("shop.web.1"));
        let nothing = served.domain("shop.example.org");
        assert_eq!((nothing.routes, nothing.leaf), (Vec::new(), None));
    }
}
