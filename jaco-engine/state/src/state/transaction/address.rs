//! Changes virtual addresses of services: removes those that nothing needs.

use std::{sync::Arc, time::Duration};

use jaco_model::model::{DeploymentName, Replica, VirtualAddress, VirtualAddressKey};

use super::Transaction;
use crate::state::{ReleasedAddress, Rules};

/// The shortest time for which a released address is avoided. Many clients cache an address for
/// longer than its TTL, and must be refused instead of reaching another service or network.
const REUSE_DELAY: Duration = Duration::from_hours(1);

impl Transaction<'_> {
    /// Adds a virtual address. No other service may have it.
    pub(crate) fn put_virtual_address(&mut self, row: VirtualAddress) {
        let key = row.key.clone();
        self.state.released_addresses.remove(&row.address);
        self.state.services_by_address.insert(row.address, key.clone());
        self.state.virtual_addresses.put(key, Arc::new(row));
    }

    fn remove_virtual_address(&mut self, key: &VirtualAddressKey) {
        let Some(old) = self.state.virtual_addresses.remove(key) else { return };
        self.state.services_by_address.remove(&old.address);
        if !self.state.follows(Rules::V0_1_3) {
            return;
        }

        let now = self.at();
        let released = &mut self.state.released_addresses;
        let expired = released.iter().filter(|(_, address)| now.since(address.at) >= REUSE_DELAY);
        for address in expired.map(|(address, _)| *address).collect::<Vec<_>>() {
            released.remove(&address);
        }
        let row = VirtualAddress::clone(&old);
        released.put(old.address, Arc::new(ReleasedAddress { row, at: now }));
    }

    /// Records that another revision is in force, or none: the deployment may need other addresses.
    pub(super) fn recheck_addresses(&mut self, deployment: &DeploymentName) {
        self.addresses_to_check.insert(deployment.clone());
    }

    /// Records that a replica may have been the last one to need an address, if its content changed
    /// or it was removed.
    pub(super) fn recheck_addresses_of(&mut self, old: &Replica, new: Option<&Replica>) {
        let made = |r: &Replica| (r.container, r.epoch, r.revision);
        if new.map(made) != Some(made(old)) {
            self.recheck_addresses(&old.id.deployment);
        }
    }

    /// Removes the virtual addresses that nothing needs any more.
    pub(super) fn remove_unused_addresses(&mut self) {
        for deployment in std::mem::take(&mut self.addresses_to_check) {
            let idle = self.state.virtual_addresses_of(&deployment);
            let idle = idle.filter(|row| !self.state.needs_address(&row.key));
            for key in idle.map(|row| row.key.clone()).collect::<Vec<_>>() {
                self.remove_virtual_address(&key);
            }
        }
    }
}
