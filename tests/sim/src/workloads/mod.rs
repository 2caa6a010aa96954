//! Defines what runs on the hosts: each workload uses one feature, and knows what it promises.
//!
//! A run is a series of rounds. All workloads come to rest and start some work. Then one of them
//! leads: it chooses a fault, or causes trouble of its own. The hosts are repaired, and each
//! workload checks its promises. A new feature gets a workload here, or joins one.

pub mod data;
pub mod edge;
pub mod failover;
pub mod reports;
pub mod repos;
pub mod services;
pub mod updates;

use std::{fmt::Debug, str::FromStr, time::Duration};

use async_trait::async_trait;

use crate::{
    fault::{Fault, FaultKind},
    invariants::Checked,
    world::{Upheaval, World},
};

/// A use of the cluster, with its operator and its checks.
#[async_trait(?Send)]
pub trait Workload {
    /// Waits until it is at rest.
    async fn settle(&mut self, _world: &mut World) -> Checked {
        Ok(())
    }

    /// Starts work that the faults of the round will meet, and does not wait for it.
    async fn start_work(&mut self, _world: &mut World) -> Checked {
        Ok(())
    }

    /// Returns the host on which it depends most.
    fn find_host(&self, _world: &World) -> Option<usize> {
        None
    }

    /// Leads a round. It returns the fault that it wants, or causes its trouble itself.
    async fn lead(&mut self, world: &mut World) -> Checked<Option<Fault>>;

    /// Looks at the cluster at the last moment of a round's only fault.
    async fn observe(&mut self, _world: &mut World, _fault: Fault) -> Checked {
        Ok(())
    }

    /// Returns whether it can still judge the cluster. If not, its deployments stay under the
    /// invariants and the ledger, but it takes no further part.
    fn outlives(&self, upheaval: Upheaval) -> bool;

    /// Checks its promises after the hosts have been repaired.
    async fn check(&mut self, world: &mut World) -> Checked;

    /// Ends its work after the last round.
    async fn finish(&mut self, _world: &mut World) -> Checked {
        Ok(())
    }
}

/// Parses a name that is known to be valid.
///
/// # Panics
/// Panics if it is not.
#[must_use]
pub fn named<T: FromStr<Err: Debug>>(name: &str) -> T {
    name.parse().expect("the name is valid")
}

/// Returns another host than `own`: the leader's, if possible.
#[must_use]
pub fn find_other_host(world: &World, own: usize) -> usize {
    let next = (own + 1) % world.site.hosts().len();
    world.leader().filter(|leader| *leader != own).unwrap_or(next)
}

/// Waits until all workloads are at rest.
///
/// # Errors
/// The first invariant that is broken.
pub async fn begin_round(world: &mut World, workloads: &mut [&mut dyn Workload]) -> Checked {
    for workload in workloads {
        workload.settle(world).await?;
    }
    world.round = crate::world::Round::default();
    world.round.has_begun_upgraded = world.is_upgraded();
    world.ledger.close_expectations(&world.site)
}

/// Lets a fault strike, and waits until just before its end.
///
/// # Errors
/// The first invariant that is broken.
pub async fn strike(
    world: &mut World,
    workloads: &mut [&mut dyn Workload],
    fault: Fault,
) -> Checked {
    world.inject(fault).await?;
    // The rival has taken its own time.
    if fault.kind != FaultKind::RivalDns {
        world.pass(fault.time.saturating_sub(Duration::from_millis(1))).await?;
    }

    world.round.incident = Some(fault);
    for workload in workloads {
        workload.observe(world, fault).await?;
    }
    Ok(())
}

/// Repairs the hosts, and lets the workloads that have outlived the round check their promises.
///
/// # Errors
/// The first invariant that is broken.
pub async fn end_round(world: &mut World, workloads: &mut [&mut dyn Workload]) -> Checked {
    world.repair().await?;
    for workload in workloads {
        if has_outlived(*workload, world) {
            workload.check(world).await?;
        }
    }
    world.ledger.check_writes(&world.site).await
}

pub(crate) fn has_outlived(workload: &dyn Workload, world: &World) -> bool {
    world.round.upheavals.iter().all(|upheaval| workload.outlives(*upheaval))
}
