//! A network in memory, whose hosts hold, announce and probe floating addresses.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::IpAddr,
    sync::{Arc, Mutex},
    time::Duration,
};

use async_trait::async_trait;
use ipnet::IpNet;
use jaco_model::sync::LockExt as _;
use tokio::time::{Instant, sleep};

use crate::edge::{
    AddressRole, FloatingError, HostInterfaces, InterfaceAddress, MacAddress, PROBE_TIMEOUT,
    find_network,
};

/// The network `10.0.0.0/24`, in which host 0 has `10.0.0.1`. Clones are the same network.
#[derive(Debug, Clone, Default)]
pub struct FakeLan(Arc<Mutex<LanState>>);

#[derive(Debug, Default)]
struct LanState {
    /// The time at which each host loses each of its floating addresses.
    expiries: BTreeMap<(usize, IpAddr), Instant>,
    /// The cache of the clients, which only announcements change.
    announced: BTreeMap<IpAddr, usize>,
    /// The hosts that reach each other, but neither the other hosts nor the clients.
    cut_off: BTreeSet<usize>,
    frozen: BTreeSet<usize>,
}

impl FakeLan {
    /// Returns the interfaces of a host.
    #[must_use]
    pub fn connect(&self, host: usize) -> Arc<dyn HostInterfaces> {
        Arc::new(FakeInterfaces { lan: self.clone(), host })
    }

    /// Separates these hosts from the others and from the clients.
    pub fn set_cut_off(&self, hosts: impl IntoIterator<Item = usize>) {
        self.0.lock_anyway().cut_off = hosts.into_iter().collect();
    }

    /// Blocks the calls of these hosts' daemons.
    pub fn set_frozen(&self, hosts: impl IntoIterator<Item = usize>) {
        self.0.lock_anyway().frozen = hosts.into_iter().collect();
    }

    /// Removes the floating addresses of a host that has lost its power.
    pub fn switch_off(&self, host: usize) {
        self.0.lock_anyway().expiries.retain(|(holder, _), _| *holder != host);
    }

    /// Lists the hosts that have an address.
    #[must_use]
    pub fn list_holders(&self, address: IpAddr) -> Vec<usize> {
        let held = self.list_held().into_iter();
        held.filter(|(_, claimed)| *claimed == address).map(|(host, _)| host).collect()
    }

    /// Returns the host that accepts the clients' packets for an address.
    #[must_use]
    pub fn find_receiver(&self, address: IpAddr) -> Option<usize> {
        let holders = self.list_holders(address);
        let state = self.0.lock_anyway();
        let announced = state.announced.get(&address).copied();
        announced.filter(|host| holders.contains(host) && !state.cut_off.contains(host))
    }

    fn list_held(&self) -> Vec<(usize, IpAddr)> {
        let mut state = self.0.lock_anyway();
        state.expiries.retain(|_, expiry| Instant::now() < *expiry);
        state.expiries.keys().copied().collect()
    }

    fn is_cut_off(&self, host: usize) -> bool {
        self.0.lock_anyway().cut_off.contains(&host)
    }
}

struct FakeInterfaces {
    lan: FakeLan,
    host: usize,
}

#[async_trait]
impl HostInterfaces for FakeInterfaces {
    async fn list_addresses(&self) -> Result<Vec<InterfaceAddress>, FloatingError> {
        while self.lan.0.lock_anyway().frozen.contains(&self.host) {
            sleep(PROBE_TIMEOUT).await;
        }

        let describe = |network, role| InterfaceAddress { interface: 2, network, role };
        let own = IpNet::new_assert([10, 0, 0, self.host as u8 + 1].into(), 24);
        let mut all = vec![describe(own, AddressRole::Own)];
        for (host, address) in self.lan.list_held() {
            if host == self.host {
                all.push(describe(address.into(), AddressRole::Floating));
            }
        }
        Ok(all)
    }

    async fn check(&self, address: IpAddr) -> Result<(), FloatingError> {
        find_network(&self.list_addresses().await?, address).map(drop)
    }

    async fn hold(&self, address: IpAddr, lifetime: Duration) -> Result<(), FloatingError> {
        match self.check(address).await {
            Ok(()) | Err(FloatingError::NoNetwork) => {}
            Err(error) => return Err(error),
        }
        self.lan.0.lock_anyway().expiries.insert((self.host, address), Instant::now() + lifetime);
        Ok(())
    }

    async fn release(&self, address: IpAddr) -> Result<(), FloatingError> {
        self.lan.0.lock_anyway().expiries.remove(&(self.host, address));
        Ok(())
    }

    async fn announce(&self, address: IpAddr) -> Result<(), FloatingError> {
        self.check(address).await?;
        if !self.lan.is_cut_off(self.host) {
            self.lan.0.lock_anyway().announced.insert(address, self.host);
        }
        Ok(())
    }

    async fn probe(&self, address: IpAddr) -> Result<Option<MacAddress>, FloatingError> {
        self.check(address).await?;
        let side = self.lan.is_cut_off(self.host);
        let mut holders = self.lan.list_holders(address).into_iter();
        let other = holders.find(|host| *host != self.host && self.lan.is_cut_off(*host) == side);
        if other.is_none() {
            sleep(PROBE_TIMEOUT).await;
        }
        Ok(other.map(|host| MacAddress([2, 0, 0, 0, 0, host as u8])))
    }

    async fn defer_connections(&self, _: IpAddr) -> Result<(), FloatingError> {
        // The clients of this network have no connections.
        Ok(())
    }
}
