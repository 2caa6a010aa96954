//! Decides if a service can get the virtual addresses that it needs.
//!
//! The state counts the free addresses, and this module subtracts those that the current plan has reserved. The
//! commands choose the addresses when they assign them.

use std::collections::BTreeSet;

use jaco_model::model::{ServiceDefinition, ServiceName, VirtualAddressKey};

use super::input::ServiceInput;
use crate::state::{AddressCount, State};

/// The result for the addresses that a service lacks.
pub(super) enum AddressCheck {
    /// The service lacks no address.
    Complete,
    /// The addresses are free and reserved for it.
    Free,
    /// There are too few addresses. Contains the reason.
    Exhausted(String),
}

/// The virtual addresses that are left during one call of `plan`.
pub(super) struct AddressReservations {
    count: AddressCount,
    reserved: BTreeSet<VirtualAddressKey>,
}

impl AddressReservations {
    pub(super) fn new(state: &State) -> Self {
        Self { count: state.virtual_address_count(), reserved: BTreeSet::new() }
    }

    /// Reserves the addresses that a service lacks, all or none. With `first`, also those of its
    /// sidecars: the first replica of a main service is created together with its sidecars.
    pub(super) fn reserve(
        &mut self,
        state: &State,
        service: &ServiceInput<'_>,
        first: bool,
    ) -> AddressCheck {
        let mut missing = self.missing(state, service, service.name, &service.planned.schedule);
        if first {
            let services = service.revision.services.iter();
            let sidecars =
                services.filter(|(_, s)| s.schedule.beside.as_ref() == Some(service.name));
            for (name, planned) in sidecars {
                missing.extend(self.missing(state, service, name, &planned.schedule));
            }
        }
        let left = self.count.free().saturating_sub(self.reserved.len() as u64);
        if missing.is_empty() {
            return AddressCheck::Complete;
        }
        if missing.len() as u64 > left {
            let needed = missing.len();
            let capacity = self.count.capacity;
            let pool = state.settings().service_pool;
            // The number of free addresses changes with every other service, and each change of the
            // reason is an entry in the log.
            return AddressCheck::Exhausted(format!(
                "too few free addresses in service_pool {pool}: {needed} needed, {capacity} in all"
            ));
        }
        self.reserved.extend(missing);
        AddressCheck::Free
    }

    fn missing(
        &self,
        state: &State,
        service: &ServiceInput<'_>,
        name: &ServiceName,
        schedule: &ServiceDefinition,
    ) -> Vec<VirtualAddressKey> {
        state
            .lacking_addresses(&service.deployment.name, name, schedule)
            .filter(|key| !self.reserved.contains(key))
            .collect()
    }
}
