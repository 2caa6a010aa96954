//! Runs an operator who mixes all commands that touch data, while the services write.
//!
//! It tells the ledger what each confirmed command has named. A new feature that
//! touches data gets a command here.

mod applications;
mod command;
mod commits;
mod deployments;
mod disasters;
mod exposure;
mod hosts;
mod operator;
mod project;
mod recovery;
mod revisions;
mod transfers;

use std::time::Duration;

use async_trait::async_trait;
use jaco_model::model::DeploymentName;
use rand::{RngExt as _, rngs::StdRng};

use self::{
    command::{Command, CommandMix},
    operator::{Attempt, Operator},
    project::Project,
};
use super::Workload;
use crate::{
    fault::{Fault, FaultKind},
    invariants::Checked,
    mix::WorkloadKind,
    world::{Upheaval, World},
};

/// The number of commands in a round without other workloads, not counting those that are skipped.
const COMMANDS_ALONE: usize = 22;
/// The same number in a round with others.
const COMMANDS_MIXED: usize = 6;
/// The time within which a node notices that its disk has other copies.
const STORE_CHECK_TIME: Duration = Duration::from_secs(35);

/// The projects of an operator.
pub struct DataWorkload {
    rng: StdRng,
    projects: Vec<Project>,
    commands: CommandMix,
    is_alone: bool,
    /// True once the backups go to the file server.
    uses_share: bool,
    /// True if no member had an earlier version during the set-up.
    has_begun_upgraded: bool,
    /// The number of commits so far.
    commits: u32,
    /// The number of times that it has accepted a start on other data than the last.
    detachments: u32,
    /// The deployment, the revision and the digest of the last update.
    last_update: Option<(DeploymentName, u64, String)>,
}

impl DataWorkload {
    pub(crate) async fn set_up(
        world: &mut World,
        mut rng: StdRng,
        workloads: &[WorkloadKind],
    ) -> Checked<Self> {
        let is_alone = workloads.len() == 1;
        let mut projects = vec![Project::draw(&mut rng, "store")];
        if rng.random_bool(0.25) {
            projects.push(Project::draw(&mut rng, "stage"));
        }
        for project in &projects {
            world.ledger.watch(project.name);
        }

        let commands = CommandMix::draw(&mut rng);
        let mut own = Self {
            rng,
            projects,
            commands,
            is_alone,
            uses_share: false,
            has_begun_upgraded: world.is_upgraded(),
            commits: 0,
            detachments: 0,
            last_update: None,
        };
        let mut operator = Operator { world, own: &mut own };
        for project in operator.own.projects.clone() {
            operator.prepare(&project).await;
        }
        operator.carry_out(Command::Apply).await?;
        if !is_alone {
            // The incidents of that workload strike any host as if it had services.
            let allows_witness = !workloads.contains(&WorkloadKind::Reports);
            for command in command::draw_past(&mut operator.own.rng, allows_witness) {
                operator.carry_out(command).await?;
            }
            // The next workloads expect every host to be a member.
            if !world.site.hosts().all(|at| world.site.is_listed(at)) {
                world.repair().await?;
            }
        }
        Ok(own)
    }
}

#[async_trait(?Send)]
impl Workload for DataWorkload {
    async fn start_work(&mut self, world: &mut World) -> Checked {
        if !self.is_alone && self.rng.random() {
            Operator { world, own: self }.start_transfer().await;
        }
        Ok(())
    }

    fn find_host(&self, world: &World) -> Option<usize> {
        let state = world.site.state();
        let volume = state.volumes().find(|volume| volume.deployment == self.projects[0].name)?;
        Some(world.site.find_host(&state.node_name(volume.node)))
    }

    async fn lead(&mut self, world: &mut World) -> Checked<Option<Fault>> {
        let mut left = if self.is_alone { COMMANDS_ALONE } else { COMMANDS_MIXED };
        let mut operator = Operator { world, own: self };
        let mut previous = Command::Apply;
        while left > 0 {
            let command = operator.own.commands.choose(&mut operator.own.rng, previous);
            if operator.carry_out(command).await? == Attempt::Made {
                previous = command;
                left -= 1;
            }
        }

        // Each repair takes one host a step further.
        for _ in 0..2 {
            operator.carry_out(Command::Repair).await?;
        }
        Ok(None)
    }

    fn outlives(&self, _: Upheaval) -> bool {
        true
    }

    async fn check(&mut self, world: &mut World) -> Checked {
        let mut operator = Operator { world, own: self };
        if operator.world.round.upheavals.contains(&Upheaval::Loss) {
            operator.renew_target().await;
        }
        let has_remounted = |fault: &Fault| fault.kind == FaultKind::UnmountedDisk;
        if operator.world.round.faults.iter().any(has_remounted) {
            operator.pass(STORE_CHECK_TIME).await?;
        }
        operator.check_ledger().await
    }

    /// Lets everything expire that may.
    async fn finish(&mut self, world: &mut World) -> Checked {
        Operator { world, own: self }.carry_out(Command::SkipWeek).await.map(drop)
    }
}
