//! Checks that the kernel routes packets through the bridges and the mesh.

use std::net::IpAddr;

use ipnet::IpNet;
use jaco_model::model::{Check, Finding};

use super::{DesiredNetwork, ExistingLinks, join_first};
use crate::{InterfaceName, NetError};

/// The interface to which the kernel routes one prefix.
struct RouteLookup {
    prefix: IpNet,
    /// The interface; `None` if there is no route.
    through: Option<String>,
}

/// Looks up the routes to every block of this node and every prefix of every peer.
pub(super) async fn check(
    desired: &DesiredNetwork,
    seen: &ExistingLinks,
) -> Result<Vec<Finding>, NetError> {
    let mut findings = Vec::new();
    for (name, bridge) in &desired.bridges {
        if !seen.links.contains_key(name) {
            let why = format!("its bridge {name} is missing");
            findings.push(Finding::skipped(Check::Route, &bridge.scope, why));
            continue;
        }
        let samples =
            bridge.blocks.iter().map(|(block, gateway)| (*block, sample(*block, Some(*gateway))));
        let routes = look_up_routes(seen, samples).await?;
        findings.push(judge(&bridge.scope, name, &routes));
    }
    let Some(mesh) = &desired.mesh else { return Ok(findings) };
    for (key, peer) in &mesh.peers {
        if !seen.links.contains_key(&mesh.interface) {
            let why = format!("the mesh interface {} is missing", mesh.interface);
            findings.push(Finding::skipped(Check::Route, &peer.name, why));
            continue;
        }
        let allowed = mesh.config.peers.get(key).into_iter().flat_map(|peer| &peer.allowed);
        let samples = allowed.map(|prefix| (*prefix, sample(*prefix, None)));
        let routes = look_up_routes(seen, samples).await?;
        findings.push(judge(&peer.name, &mesh.interface, &routes));
    }
    Ok(findings)
}

async fn look_up_routes(
    seen: &ExistingLinks,
    samples: impl Iterator<Item = (IpNet, IpAddr)>,
) -> Result<Vec<RouteLookup>, NetError> {
    let mut routes = Vec::new();
    for (prefix, address) in samples {
        let through = match seen.kernel.output_interface(address).await? {
            Some(index) => seen.kernel.find_by_index(index).await?.map(|link| link.name),
            None => None,
        };
        routes.push(RouteLookup { prefix, through });
    }
    Ok(routes)
}

/// Returns an address of the prefix that a container may have.
fn sample(prefix: IpNet, gateway: Option<IpAddr>) -> IpAddr {
    prefix.hosts().find(|address| Some(*address) != gateway).unwrap_or(prefix.network())
}

/// Checks that all routes lead through `interface`.
fn judge(
    subject: impl std::fmt::Display,
    interface: &InterfaceName,
    routes: &[RouteLookup],
) -> Finding {
    let leads_elsewhere =
        |route: &&RouteLookup| route.through.as_deref() != Some(interface.as_str());
    let wrong: Vec<_> = routes.iter().filter(leads_elsewhere).collect();
    let Some(first) = wrong.first() else { return Finding::ok(Check::Route, subject) };
    let words = wrong.iter().map(|route| match &route.through {
        None => format!("there is no route to {}", route.prefix),
        Some(other) => format!("{} leads through {other} instead of {interface}", route.prefix),
    });
    let fix = match &first.through {
        None => format!(
            "the repair adds it again; if it disappears again, \
             find the program with `ip monitor route`. By hand: `ip route add {} dev {interface}`",
            first.prefix
        ),
        Some(other) => format!(
            "remove the conflicting route through {other} (`ip route get {}`), \
             or use other `address_pools` for the cluster",
            sample(first.prefix, None)
        ),
    };
    Finding::failed(Check::Route, subject, join_first(words.collect()), fix)
}

#[cfg(test)]
mod tests {
    use jaco_model::model::FindingOutcome;

    use super::*;

    #[test]
    fn a_sample_is_an_address_of_a_container() {
        let of = |prefix: &str, gateway: Option<&str>| {
            sample(prefix.parse().unwrap(), gateway.map(|g| g.parse().unwrap())).to_string()
        };
        assert_eq!(of("10.244.0.0/24", Some("10.244.0.1")), "10.244.0.2");
        assert_eq!(of("10.244.0.0/24", None), "10.244.0.1");
        assert_eq!(of("10.243.0.2/32", None), "10.243.0.2");
        assert_eq!(of("fd00:1::/64", Some("fd00:1::")), "fd00:1::1");
    }

    #[test]
    fn a_way_that_is_missing_and_one_that_leads_elsewhere_are_told_apart() {
        let route = |prefix: &str, through: Option<&str>| RouteLookup {
            prefix: prefix.parse().unwrap(),
            through: through.map(str::to_owned),
        };
        let mesh = "jaco0".parse().unwrap();
        let judged = |routes: &[RouteLookup]| judge("node-b", &mesh, routes).outcome;
        assert_eq!(judged(&[route("10.244.1.0/24", Some("jaco0"))]), FindingOutcome::Ok);
        assert_eq!(judged(&[]), FindingOutcome::Ok);
        let FindingOutcome::Failed { cause, fix } =
            judged(&[route("10.243.0.2/32", Some("jaco0")), route("10.244.1.0/24", Some("eth0"))])
        else {
            panic!("the wrong route was not found");
        };
        assert_eq!(cause, "10.244.1.0/24 leads through eth0 instead of jaco0");
        assert!(fix.contains("eth0") && fix.contains("10.244.1.1"), "{fix}");
        let FindingOutcome::Failed { cause, fix } = judged(&[route("10.244.1.0/24", None)]) else {
            panic!("the missing route was not found");
        };
        assert_eq!(cause, "there is no route to 10.244.1.0/24");
        assert!(fix.contains("ip route add 10.244.1.0/24 dev jaco0"), "{fix}");
    }
}
