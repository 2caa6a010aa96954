//! Reports to the runtime agent on which bridges it may start containers.

use std::{collections::BTreeSet, net::IpAddr, sync::Arc};

use jaco_runtime::reconcile::NetworkReadiness;
use tokio::sync::watch;

use super::{dns::DnsListenerStatus, firewall::Isolation};

/// The parts of the node's network that containers need. `None` stands for a part that this node does not have.
pub(crate) struct NetworkReadinessInputs {
    /// True if the firewall enforces rules.
    pub(crate) policed: bool,
    pub(crate) isolation: watch::Receiver<Isolation>,
    pub(crate) dns: Option<watch::Receiver<DnsListenerStatus>>,
    pub(crate) mtu: Option<watch::Receiver<Option<u32>>>,
}

/// Reports every change until the node stops.
pub(crate) async fn report_network_readiness(
    mut inputs: NetworkReadinessInputs,
    readiness_sender: watch::Sender<Option<Arc<NetworkReadiness>>>,
) {
    loop {
        let next = inputs.read();
        readiness_sender.send_if_modified(|current| {
            let differs = current.as_deref() != next.as_ref();
            if differs {
                *current = next.map(Arc::new);
            }
            differs
        });
        tokio::select! {
            Ok(()) = inputs.isolation.changed() => {}
            Ok(()) = changed(&mut inputs.dns) => {}
            Ok(()) = changed(&mut inputs.mtu) => {}
            else => return,
        }
    }
}

async fn changed<T>(watch: &mut Option<watch::Receiver<T>>) -> Result<(), watch::error::RecvError> {
    match watch {
        Some(watch) => watch.changed().await,
        None => std::future::pending().await,
    }
}

impl NetworkReadinessInputs {
    fn read(&mut self) -> Option<NetworkReadiness> {
        let isolation = self.isolation.borrow_and_update().clone();
        let dns = self.dns.as_mut().map(|a| a.borrow_and_update().clone());
        let mtu = self.mtu.as_mut().map(|mtu| *mtu.borrow_and_update());
        network_readiness(self.policed, &isolation, dns.as_ref(), mtu)
    }
}

/// Returns `None` before the packet size is known, because networks are created with it. Pure.
fn network_readiness(
    policed: bool,
    isolation: &Isolation,
    dns: Option<&DnsListenerStatus>,
    mtu: Option<Option<u32>>,
) -> Option<NetworkReadiness> {
    if mtu == Some(None) || *isolation == Isolation::Unknown {
        return None;
    }
    let (isolated, mut reason) = match isolation {
        Isolation::Loaded(gateways) => (gateways.clone(), None),
        Isolation::Unavailable(why) => (BTreeSet::new(), Some(why.clone())),
        Isolation::Unknown => return None,
    };
    let answered = |gateway: &IpAddr| dns.is_none_or(|a| a.bound.contains(gateway));
    if reason.is_none() {
        let failed = dns.and_then(|a| a.failed.iter().find(|(at, _)| isolated.contains(at)));
        reason = failed
            .map(|(at, why)| format!("the DNS server for containers cannot listen on {at}: {why}"));
    }
    Some(NetworkReadiness {
        ready: isolated.into_iter().filter(answered).collect(),
        reason,
        mtu: mtu.flatten(),
        policed,
        names: dns.is_some(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_bridge_is_ready_when_it_is_policed_and_names_are_answered_on_it() {
        let at = |text: &str| text.parse::<IpAddr>().unwrap();
        let one = at("10.244.0.1");
        let other = at("10.244.1.1");
        let loaded = Isolation::Loaded([one, other].into());
        let mut dns = DnsListenerStatus { bound: [one].into(), ..DnsListenerStatus::default() };
        dns.failed.insert(other, "UDP cannot be listened on".into());
        let with = |isolation: &Isolation, mtu| network_readiness(true, isolation, Some(&dns), mtu);
        assert_eq!(with(&Isolation::Unknown, None), None);
        assert_eq!(with(&loaded, Some(None)), None, "no network is created without its MTU");
        let found = with(&loaded, Some(Some(1_380))).unwrap();
        assert_eq!((found.ready, found.mtu), ([one].into(), Some(1_380)));
        assert!(found.reason.unwrap().contains("10.244.1.1: UDP"));
        let broken = with(&Isolation::Unavailable("no nft".into()), None).unwrap();
        assert_eq!((broken.ready.len(), broken.reason), (0, Some("no nft".into())));
        assert!(network_readiness(false, &loaded, None, None).unwrap().ready.contains(&other));
    }
}
