//! Assigns blocks of addresses to networks that replicas need, and releases blocks.

use jaco_model::{
    convert::InvalidMessage,
    error::ErrorCode,
    model::{AuditKind, BlockCount, DeploymentName, NodeId, ServiceDefinition, Subnet, SubnetKey},
    pb,
};

use super::{Outcome, rejection::Rejection};
use crate::state::{Transaction, row::Row};

/// Releases blocks after their quarantine, when every node has confirmed that their bridges are gone.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ReleaseSubnets {
    /// The blocks as they were then. A block that has changed since is not released.
    pub subnets: Vec<Subnet>,
}

impl ReleaseSubnets {
    pub(super) fn apply(&self, tx: &mut Transaction<'_>) -> Result<Outcome, Rejection> {
        for found in &self.subnets {
            let row = tx.view().subnet(&found.key);
            if found.released.is_some() && row.is_some_and(|row| **row == *found) {
                tx.remove_subnet(&found.key);
            }
        }
        Ok(Outcome::Done)
    }
}

/// Assigns a block on a node to each network of a service that has none there: all or none. Takes a block of the
/// network out of quarantine again, since no other network has used it.
pub(super) fn provide(
    tx: &mut Transaction<'_>,
    deployment: &DeploymentName,
    schedule: &ServiceDefinition,
    node: NodeId,
) -> Result<(), Rejection> {
    let key = |network: &_| SubnetKey {
        deployment: deployment.clone(),
        network: jaco_model::model::NetworkName::clone(network),
        node,
    };
    let mut missing = Vec::new();
    let mut released = Vec::new();
    for key in schedule.networks.iter().map(key) {
        match tx.view().subnet(&key) {
            None => missing.push(key),
            Some(row) if row.released.is_some() => released.push(Subnet::clone(row)),
            Some(_) => {}
        }
    }
    if missing.len() as u64 > tx.view().blocks().free() {
        return Err(exhausted(tx));
    }
    for row in released {
        allocate(tx, Subnet { released: None, ..row });
    }
    for key in missing {
        let Some(prefix) = tx.view().next_block() else { return Err(exhausted(tx)) };
        allocate(tx, Subnet { key, prefix, released: None });
    }
    Ok(())
}

fn allocate(tx: &mut Transaction<'_>, row: Subnet) {
    tx.audit_subnet(AuditKind::SubnetAllocated, &row);
    tx.put_subnet(row);
}

fn exhausted(tx: &Transaction<'_>) -> Rejection {
    let BlockCount { capacity, taken, used, quarantined } = tx.view().blocks();
    let mut rejection = Rejection::new(
        ErrorCode::SubnetPoolExhausted,
        format!(
            "no address block is free: {taken} of {capacity} are taken, \
             {quarantined} of them in quarantine"
        ),
    )
    .with("used", used)
    .with("quarantined", quarantined)
    .with("capacity", capacity)
    .hint(
        "add a pool: \
         `jaco cluster set address_pools \"<present pools>, <address>/<length>:<block>\"`",
    );
    for (pool, count) in tx.view().pools() {
        let BlockCount { capacity, used, quarantined, .. } = count;
        let text = format!("{used} used, {quarantined} quarantined, {capacity} in all");
        rejection = rejection.with(&format!("pool {pool}"), text);
    }
    rejection
}

impl Row for ReleaseSubnets {
    type Message = pb::ReleaseSubnets;
    fn write(&self) -> pb::ReleaseSubnets {
        pb::ReleaseSubnets { subnets: self.subnets.iter().map(Row::write).collect() }
    }
    fn read(m: pb::ReleaseSubnets) -> Result<Self, InvalidMessage> {
        Ok(Self { subnets: m.subnets.into_iter().map(Row::read).collect::<Result<_, _>>()? })
    }
}
