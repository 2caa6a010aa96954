//! Loses the host of the database while no other host has a disk that could take it.

use jaco_engine::testing::cluster::host_name;
use jaco_model::model::{DiskFault, DiskFaultKind, NodeDisk};
use rand::{RngExt as _, seq::IndexedRandom as _};

use super::{Checked, FailoverRun, TAKEOVER_TIME};
use crate::invariants::Violation;

const DISKS: [NodeDisk; 2] = [NodeDisk::Images, NodeDisk::Volumes];
const KINDS: [DiskFaultKind; 2] = [DiskFaultKind::OutOfInodes, DiskFaultKind::Failed];

impl FailoverRun {
    /// Checks that the operator learns why there is no failover, and that the database starts again
    /// with all writes when its host returns.
    pub(super) async fn check_failed_disks(&mut self) -> Checked {
        self.settle(true).await?;
        let (source, ..) = self.database.history().server.clone().expect("it has settled");
        let disk = *DISKS.choose(&mut self.rng).expect("it has values");
        let kind = *KINDS.choose(&mut self.rng).expect("it has values");
        let fault = DiskFault { disk, kind };

        self.note(format_args!("on all hosts but {source}, {fault}"));
        self.set_fault_of_others(source, Some(fault)).await?;
        self.note(format_args!("host {source} loses power"));
        self.site.switch_off(source).await;
        let time = (self.after + TAKEOVER_TIME).mul_f64(self.rng.random_range(1.0..3.0));
        self.pass(time).await;

        let problems = self.site.client().problems().await.expect("the others have a quorum");
        let is_explained = problems.iter().any(|problem| {
            problem.title.ends_with("cannot fail over")
                && problem.cause.contains(&fault.to_string())
        });
        if !is_explained {
            let invariant = "a problem says why a database does not fail over";
            return Err(Violation { invariant, what: format!("{problems:?}") });
        }

        self.site.switch_on(source).await;
        self.settle(false).await?;
        self.set_fault_of_others(source, None).await?;
        match self.database.take_losses()[..] {
            [] => Ok(()),
            ref losses => {
                let invariant = "no database fails over to a disk that has a fault";
                Err(Violation { invariant, what: format!("{losses:?}") })
            }
        }
    }

    /// Sets the fault of all hosts but one, and waits until they have reported it.
    async fn set_fault_of_others(&self, spared: usize, fault: Option<DiskFault>) -> Checked {
        let others = Vec::from_iter(self.site.hosts().filter(|at| *at != spared));
        for at in &others {
            self.site.cluster.host(*at).engine().set_disk_fault(fault);
        }

        let is_reported = |run: &Self| {
            let state = run.site.state();
            let mut nodes = others.iter().filter_map(|at| state.node_named(&host_name(*at)));
            nodes.all(|node| node.disk_fault() == fault)
        };
        if self.wait_until(is_reported).await {
            return Ok(());
        }
        let invariant = "a node reports the state of its disks";
        Err(Violation { invariant, what: format!("{fault:?} is not reported") })
    }
}
