//! Loses the host of the database while no other host has a disk that could take it.

use jaco_engine::testing::cluster::host_name;
use rand::RngExt as _;

use super::{FailoverWorkload, TAKEOVER_TIME, WAIT_TIMEOUT};
use crate::{
    fault::{FaultKind, UNTIL_REPAIRED, draw_disk_fault},
    invariants::{Checked, require},
    world::World,
};

impl FailoverWorkload {
    /// Checks that the operator learns why there is no failover, and that the database starts again
    /// with all writes when its host returns.
    pub(super) async fn check_failed_disks(&mut self, world: &mut World, source: usize) -> Checked {
        let fault = draw_disk_fault(&mut self.rng);
        let others = Vec::from_iter(world.site.hosts().filter(|at| *at != source));
        for at in &others {
            world.inject(FaultKind::BadEngineDisk(fault).on(*at, UNTIL_REPAIRED)).await?;
        }
        let is_reported = |world: &World| {
            let state = world.site.state();
            let mut nodes = others.iter().filter_map(|at| state.node_named(&host_name(*at)));
            nodes.all(|node| node.disk_fault() == Some(fault))
        };
        let is_reported = world.wait_until(WAIT_TIMEOUT, is_reported).await?;
        require(is_reported, "a node reports the state of its disks", || fault.to_string())?;

        world.inject(FaultKind::PowerLoss.on(source, UNTIL_REPAIRED)).await?;
        world.pass((self.after + TAKEOVER_TIME).mul_f64(self.rng.random_range(1.0..3.0))).await?;
        let problems = world.site.client().problems().await.expect("the others have a quorum");
        let is_explained = problems.iter().any(|problem| {
            problem.title.ends_with("cannot fail over")
                && problem.cause.contains(&fault.to_string())
        });
        let invariant = "a problem says why a database does not fail over";
        require(is_explained, invariant, || format!("{problems:?}"))?;

        world.switch_on(source).await;
        self.wait_for_database(world, false).await?;
        let losses = self.database.take_losses();
        let invariant = "no database fails over to a disk that has a fault";
        require(losses.is_empty(), invariant, || format!("{losses:?}"))
    }
}
