//! Reads the virtual addresses of services, and finds services that need one.

use std::{collections::BTreeSet, net::IpAddr, ops::Bound, sync::Arc};

use jaco_model::model::{
    DeploymentName, NetworkName, Replica, ServiceDefinition, ServiceName, Timestamp,
    VirtualAddress, VirtualAddressKey,
};

use super::{State, StoredService};

/// The usage of `service_pool`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct AddressCount {
    /// Total number of addresses.
    pub capacity: u64,
    /// Number of assigned addresses.
    pub used: u64,
}

impl AddressCount {
    /// Returns the number of free addresses.
    #[must_use]
    pub fn free(&self) -> u64 {
        self.capacity.saturating_sub(self.used)
    }
}

/// A virtual address that clients may still have cached.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ReleasedAddress {
    /// The address with its last owner.
    pub(crate) row: VirtualAddress,
    pub(crate) at: Timestamp,
}

impl State {
    /// Returns all virtual addresses, by deployment, network and service.
    pub fn virtual_addresses(&self) -> impl DoubleEndedIterator<Item = &Arc<VirtualAddress>> {
        self.virtual_addresses.iter().map(|(_, row)| row)
    }
    /// Returns the virtual addresses of a deployment, by network and service. O(result).
    pub fn virtual_addresses_of<'a>(
        &'a self,
        deployment: &'a DeploymentName,
    ) -> impl Iterator<Item = &'a Arc<VirtualAddress>> {
        let first = VirtualAddressKey {
            deployment: deployment.clone(),
            network: super::subnets::lowest_network_name(),
            service: super::view::lowest_replica_id().service,
        };
        self.virtual_addresses
            .range((Bound::Included(first), Bound::Unbounded))
            .map(|(_, row)| row)
            .take_while(move |row| row.key.deployment == *deployment)
    }
    /// Returns the virtual address of a service on a network.
    #[must_use]
    pub fn virtual_address(
        &self,
        deployment: &DeploymentName,
        network: &NetworkName,
        service: &ServiceName,
    ) -> Option<IpAddr> {
        let key = VirtualAddressKey {
            deployment: deployment.clone(),
            network: network.clone(),
            service: service.clone(),
        };
        self.virtual_addresses.find(&key).map(|row| row.address)
    }
    /// Returns the free address for the next service. Recently released ones are the last resort.
    #[must_use]
    pub fn next_virtual_address(&self) -> Option<IpAddr> {
        let pool = self.settings.service_pool;
        let used = || self.services_by_address.keys().copied();
        let released = self.released_addresses.iter().map(|(address, _)| *address);
        let avoided: BTreeSet<_> = used().chain(released).collect();
        pool.lowest_free(avoided).or_else(|| pool.lowest_free(used()))
    }
    /// Returns the address for a service on a network. A service that returns, as after a rollback,
    /// gets the one that its clients may have cached.
    pub(crate) fn choose_virtual_address(&self, key: &VirtualAddressKey) -> Option<IpAddr> {
        let mut released = self.released_addresses.iter().map(|(_, released)| &released.row);
        let previous = released
            .find(|row| row.key == *key && self.settings.service_pool.contains(row.address));
        previous.map(|row| row.address).or_else(|| self.next_virtual_address())
    }
    /// Returns the usage of `service_pool`.
    #[must_use]
    pub fn virtual_address_count(&self) -> AddressCount {
        let capacity = self.settings.service_pool.capacity();
        AddressCount { capacity, used: self.virtual_addresses.len() as u64 }
    }

    /// Returns the virtual addresses that a service with this schedule needs but does not have.
    pub(crate) fn lacking_addresses<'a>(
        &'a self,
        deployment: &'a DeploymentName,
        service: &'a ServiceName,
        schedule: &'a ServiceDefinition,
    ) -> impl Iterator<Item = VirtualAddressKey> + 'a {
        let key = |network: &NetworkName| VirtualAddressKey {
            deployment: deployment.clone(),
            network: network.clone(),
            service: service.clone(),
        };
        let lacks = |key: &VirtualAddressKey| !self.virtual_addresses.contains(key);
        schedule.virtual_networks().map(key).filter(lacks)
    }

    /// Returns whether a virtual address is needed: by the revision in force, or by a replica with other
    /// content. A replica whose own revision no longer exists may need it. O(replicas of the
    /// service), less if the revision in force needs the address.
    pub(crate) fn needs_address(&self, key: &VirtualAddressKey) -> bool {
        let VirtualAddressKey { deployment, network, service } = key;
        let asks =
            |planned: &StoredService| planned.schedule.virtual_networks().any(|n| n == network);
        if self.active_service(deployment, service).is_some_and(asks) {
            return true;
        }
        let made = |replica: &Replica| {
            let own = self.stored_revision(deployment, replica.revision)?;
            own.services.get(service)
        };
        let mut others = self
            .replicas_of_service(deployment, service)
            .filter(|replica| !self.is_current(replica));
        others.any(|replica| made(replica).is_none_or(asks))
    }

    /// Builds the index of virtual addresses from the rows.
    pub(super) fn rebuild_address_index(&mut self) {
        self.services_by_address =
            self.virtual_addresses.iter().map(|(key, row)| (row.address, key.clone())).collect();
    }
}
