//! Checks the configuration of the mesh interface and the handshake with each peer.

use std::{collections::BTreeMap, time::Duration};

use jaco_model::model::{Check, Finding};
use tokio::time::{Instant, sleep, timeout};

use super::{CHECK_TIMEOUT, DesiredMesh, DesiredPeer, error_chain, join_first};
use crate::{
    MeshConfig, MeshDevice, MeshKey, NetError, PeerStatus,
    mesh::link::{Link, Links},
};

/// Time limit for the first handshake with a peer. The probes that run at the same time trigger it.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_millis(1500);
/// Pause between two reads of the interface.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// The current state of the mesh.
struct MeshState {
    /// True if the interface is up, and its configuration; absent if there is no interface.
    held: Option<(bool, MeshConfig)>,
    peers: BTreeMap<MeshKey, PeerStatus>,
}

/// Returns one finding for the interface and one for each peer.
pub(super) async fn check(desired: &DesiredMesh, device: &dyn MeshDevice) -> Vec<Finding> {
    let cause = match timeout(CHECK_TIMEOUT, read_state(desired, device)).await {
        Ok(Ok(seen)) => return judge(desired, &seen),
        Ok(Err(error)) => error_chain(&error),
        Err(_) => "the mesh interface could not be read within 2 s".to_owned(),
    };
    let fix = "check the log of jacod, and the interface with `ip -d link show` and `ip address`";
    vec![Finding::failed(Check::Mesh, &desired.interface, cause, fix)]
}

async fn read_state(desired: &DesiredMesh, device: &dyn MeshDevice) -> Result<MeshState, NetError> {
    let kernel = Links::connect()?;
    let given_up = Instant::now() + HANDSHAKE_TIMEOUT;
    loop {
        let link = kernel.find(desired.interface.as_str()).await?;
        let held = match (link, device.read().await?) {
            (Some(Link { up, .. }), Some(config)) => Some((up, config)),
            _ => None,
        };
        let peers = device.peers().await?;
        let all = desired.peers.keys().all(|key| peers.get(key).is_some_and(PeerStatus::connected));
        if all || held.is_none() || Instant::now() >= given_up {
            return Ok(MeshState { held, peers });
        }
        sleep(POLL_INTERVAL).await;
    }
}

fn judge(desired: &DesiredMesh, seen: &MeshState) -> Vec<Finding> {
    let held = seen.held.as_ref().map(|(_, config)| config);
    let mut findings = vec![judge_interface(desired, seen.held.as_ref())];
    findings.extend(desired.peers.iter().map(|(key, peer)| match held {
        None => {
            let why = format!("the mesh interface {} is missing", desired.interface);
            Finding::skipped(Check::Mesh, &peer.name, why)
        }
        Some(held) => judge_peer(desired, (key, peer), held, seen.peers.get(key)),
    }));
    findings
}

fn judge_interface(desired: &DesiredMesh, held: Option<&(bool, MeshConfig)>) -> Finding {
    let name = &desired.interface;
    let failed = |cause: String, fix: String| Finding::failed(Check::Mesh, name, cause, fix);
    let fix = format!(
        "the repair corrects it; if {name} changes again, find the program with `ip monitor`"
    );
    let Some((up, held)) = held else {
        let cause = format!("there is no mesh interface {name}");
        return failed(cause, fix);
    };
    let config = &desired.config;
    let mut wrong = Vec::new();
    if !up {
        wrong.push(format!("{name} is down"));
    }
    let missing = config.addresses.difference(&held.addresses);
    wrong.extend(missing.map(|address| format!("{name} does not have its address {address}")));
    let unexpected = held.addresses.difference(&config.addresses);
    wrong.extend(unexpected.map(|address| format!("{name} has the unexpected address {address}")));
    if held.mtu != config.mtu {
        wrong.push(format!("the MTU of {name} is {} instead of {}", held.mtu, config.mtu));
    }
    if held.listen_port != config.listen_port {
        wrong.push(format!(
            "it listens on UDP {} instead of {}",
            held.listen_port, config.listen_port
        ));
    }
    let unknown_peers = held.peers.keys().filter(|key| !config.peers.contains_key(key)).count();
    if unknown_peers > 0 {
        wrong.push(format!("it has {unknown_peers} peers that are not members of the cluster"));
    }
    if wrong.is_empty() { Finding::ok(Check::Mesh, name) } else { failed(join_first(wrong), fix) }
}

fn judge_peer(
    desired: &DesiredMesh,
    (key, peer): (&MeshKey, &DesiredPeer),
    held: &MeshConfig,
    status: Option<&PeerStatus>,
) -> Finding {
    let name = &peer.name;
    let failed = |cause: String, fix: String| Finding::failed(Check::Mesh, name, cause, fix);
    let fix = "the repair configures the peer again; if it disappears again, \
               check the interface with `wg show`";
    let (Some(entry), Some(status)) = (held.peers.get(key), status) else {
        return failed(
            format!("{} does not know the key of {name}", desired.interface),
            fix.to_owned(),
        );
    };
    let allowed = desired.config.peers.get(key).map(|desired| &desired.allowed);
    if allowed.is_some_and(|allowed| *allowed != entry.allowed) {
        let cause = format!("{} has other addresses for {name} than configured", desired.interface);
        return failed(cause, fix.to_owned());
    }
    if status.connected() {
        return Finding::ok(Check::Mesh, name);
    }
    let port = desired.config.listen_port;
    let when = match status.last_handshake {
        None => format!("there was never a handshake with {name}"),
        Some(age) => format!("the last handshake with {name} was {} s ago", age.as_secs()),
    };
    let Some(endpoint) = status.endpoint else {
        let fix = format!(
            "set an `advertise_addr` on {name} that other nodes can reach, \
             and open UDP port {port} there"
        );
        return failed(format!("{when}: its address is unknown"), fix);
    };
    let fix = format!(
        "open UDP port {port} in both directions between this node and {endpoint} (firewalls of \
         the hosts, security groups of the provider); check that jacod runs on {name}, \
         and that `jaco node inspect {name}` shows the same mesh key on both nodes"
    );
    failed(format!("{when}: no valid packet arrives from {endpoint}"), fix)
}

#[cfg(test)]
mod tests {
    use jaco_model::model::FindingOutcome;

    use super::*;
    use crate::MeshPeer;

    const KEY: MeshKey = MeshKey([2; 32]);

    fn desired_mesh() -> DesiredMesh {
        let peer = MeshPeer {
            endpoint: Some("192.0.2.2:51820".parse().unwrap()),
            allowed: ["10.243.0.2/32".parse().unwrap()].into(),
            keepalive: None,
        };
        DesiredMesh {
            interface: "jaco0".parse().unwrap(),
            config: MeshConfig {
                addresses: ["10.243.0.1/32".parse().unwrap()].into(),
                listen_port: 51820,
                mtu: 1420,
                peers: [(KEY, peer)].into(),
            },
            peers: [(
                KEY,
                DesiredPeer {
                    name: "node-b".parse().unwrap(),
                    address: "10.243.0.2".parse().unwrap(),
                },
            )]
            .into(),
            probe_port: 51821,
        }
    }

    fn connected() -> PeerStatus {
        PeerStatus {
            endpoint: Some("192.0.2.2:51820".parse().unwrap()),
            last_handshake: Some(Duration::from_secs(10)),
            received: 1,
            sent: 1,
        }
    }

    /// Returns the subject and cause of each finding. The cause is empty for a passed check.
    fn causes(seen: &MeshState) -> Vec<(String, String)> {
        let cause = |finding: Finding| match finding.outcome {
            FindingOutcome::Failed { cause, .. } => (finding.subject, cause),
            FindingOutcome::Skipped { why } => (finding.subject, format!("skipped: {why}")),
            _ => (finding.subject, String::new()),
        };
        judge(&desired_mesh(), seen).into_iter().map(cause).collect()
    }

    #[test]
    fn what_the_interface_lacks_is_named() {
        let peers = || BTreeMap::from([(KEY, connected())]);
        let sound = MeshState { held: Some((true, desired_mesh().config)), peers: peers() };
        assert!(causes(&sound).iter().all(|(_, cause)| cause.is_empty()));

        let mut config = desired_mesh().config;
        config.addresses = ["10.243.0.9/32".parse().unwrap()].into();
        config.mtu = 1500;
        config.listen_port = 1;
        let cause = &causes(&MeshState { held: Some((false, config)), peers: peers() })[0].1;
        for part in [
            "jaco0 is down",
            "its address 10.243.0.1/32",
            "10.243.0.9/32",
            "MTU of jaco0 is 1500 instead of 1420",
        ] {
            assert!(cause.contains(part), "{part}: {cause}");
        }
        let gone = causes(&MeshState { held: None, peers: BTreeMap::new() });
        assert_eq!(gone[0], ("jaco0".into(), "there is no mesh interface jaco0".into()));
        assert!(gone[1].1.starts_with("skipped"), "{gone:?}");
    }

    #[test]
    fn a_peer_without_keys_says_where_it_was_looked_for() {
        let with = |status: PeerStatus, config: MeshConfig| {
            let seen = MeshState { held: Some((true, config)), peers: [(KEY, status)].into() };
            causes(&seen)[1].1.clone()
        };
        let never = PeerStatus { last_handshake: None, ..connected() };
        let cause = with(never.clone(), desired_mesh().config);
        assert_eq!(
            cause,
            "there was never a handshake with node-b: no valid packet arrives from 192.0.2.2:51820"
        );
        let nowhere = PeerStatus { endpoint: None, ..never };
        assert!(with(nowhere, desired_mesh().config).ends_with("its address is unknown"));
        let old = PeerStatus { last_handshake: Some(Duration::from_secs(600)), ..connected() };
        assert!(
            with(old, desired_mesh().config)
                .starts_with("the last handshake with node-b was 600 s ago")
        );

        let mut other = desired_mesh().config;
        other.peers.get_mut(&KEY).unwrap().allowed.clear();
        assert!(with(connected(), other).contains("other addresses"));
        let mut without = desired_mesh().config;
        without.peers.clear();
        assert!(with(connected(), without).contains("does not know the key"));
    }
}
