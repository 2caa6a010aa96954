//! Assigns virtual addresses to services, one on each of their networks.

use jaco_model::{
    error::ErrorCode,
    model::{DeploymentName, ServiceDefinition, ServiceName, VirtualAddress},
};

use super::rejection::Rejection;
use crate::state::{AddressCount, Transaction};

/// Assigns all virtual addresses that a service lacks, or none if there are too few.
pub(super) fn provide(
    tx: &mut Transaction<'_>,
    deployment: &DeploymentName,
    service: &ServiceName,
    schedule: &ServiceDefinition,
) -> Result<(), Rejection> {
    let missing: Vec<_> = tx.view().lacking_addresses(deployment, service, schedule).collect();
    if missing.len() as u64 > tx.view().virtual_address_count().free() {
        return Err(exhausted(tx));
    }
    for key in missing {
        let Some(address) = tx.view().choose_virtual_address(&key) else {
            return Err(exhausted(tx));
        };
        tx.put_virtual_address(VirtualAddress { key, address });
    }
    Ok(())
}

/// Does the same before a replica is created. The first replica of a service waits for the addresses.
pub(super) fn provide_first(
    tx: &mut Transaction<'_>,
    deployment: &DeploymentName,
    service: &ServiceName,
    schedule: &ServiceDefinition,
) -> Result<(), Rejection> {
    if tx.view().replicas_of_service(deployment, service).next().is_none() {
        return provide(tx, deployment, service, schedule);
    }
    provide_if_any(tx, deployment, service, schedule);
    Ok(())
}

/// Does the same if there are enough addresses. A service without addresses runs on: its names resolve to its
/// replicas.
pub(super) fn provide_if_any(
    tx: &mut Transaction<'_>,
    deployment: &DeploymentName,
    service: &ServiceName,
    schedule: &ServiceDefinition,
) {
    // If there are too few addresses, none is assigned and the scheduler reports it.
    let _refused = provide(tx, deployment, service, schedule);
}

fn exhausted(tx: &Transaction<'_>) -> Rejection {
    let AddressCount { capacity, used } = tx.view().virtual_address_count();
    let pool = tx.view().settings().service_pool;
    Rejection::new(
        ErrorCode::SubnetPoolExhausted,
        format!(
            "too few addresses for services are free in {pool}: {used} of {capacity} are taken"
        ),
    )
    .with("used", used)
    .with("capacity", capacity)
    .hint("enlarge the pool: `jaco cluster set service_pool <a larger prefix around it>`")
}
