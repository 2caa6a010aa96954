//! Checks that no step of a rollout leaves fewer running replicas than the service's minimum.

use jaco_engine::testing::replay::{EntryContent, ReplayedEntry};
use jaco_model::model::{
    DeploymentName, DeploymentPhase, Intent, Replica, RolloutPhase, ServiceDefinition, ServiceName,
    Slot,
};
use jaco_state::{
    command::{Command, Outcome},
    state::State,
};

use super::{Broken, Invariant};

pub(super) struct Floor;

impl Invariant for Floor {
    fn name(&self) -> &'static str {
        "rollout floor held"
    }

    fn entry(&mut self, step: &ReplayedEntry) -> Result<(), Broken> {
        let EntryContent::Command { envelope, outcome: Outcome::Done } = &step.content else {
            return Ok(());
        };
        let Command::Reconcile(batch) = &envelope.command else { return Ok(()) };
        let name = &batch.deployment;
        let (Some(row), Some(revision)) =
            (step.before.deployment(name), step.before.active_revision(name))
        else {
            return Ok(());
        };
        let rolls = row
            .rollout
            .as_ref()
            .is_some_and(|r| matches!(r.phase, RolloutPhase::Rolling | RolloutPhase::RollingBack));
        // Stopped and deleted deployments need no running replicas.
        let rolls = rolls && row.phase == DeploymentPhase::Running;
        let same = step.after.deployment(name).is_some_and(|d| d.revision == row.revision);
        if !rolls || !same {
            return Ok(());
        }
        for (service, planned) in &revision.services {
            let schedule = &planned.schedule;
            let after = serving(&step.after, name, service, schedule);
            let taken = taken(step, name, service);
            let expected = match schedule.is_global() {
                true => covered(&step.after, name, service),
                false => schedule.replicas,
            };
            let floor = schedule.floor(expected, revision.origin);
            if !taken.is_empty() && after < floor {
                let index = step.index;
                return Err(format!("entry {index} takes {taken:?} and leaves {after} of {floor}"));
            }
        }
        Ok(())
    }
}

/// Counts the replicas that are running or have completed their job.
fn serving(
    state: &State,
    deployment: &DeploymentName,
    service: &ServiceName,
    schedule: &ServiceDefinition,
) -> u32 {
    let serves = |r: &Replica| r.is_running() || (schedule.may_complete() && r.is_completed());
    let all = state.replicas_of_service(deployment, service);
    let serving = all.filter(|r| serves(r) && state.node(r.node).is_some());
    u32::try_from(serving.count()).unwrap_or(u32::MAX)
}

/// Returns the replicas that ran before an entry and no longer do after it. Ignores replicas that operators
/// gave up with a forced drain.
fn taken(step: &ReplayedEntry, deployment: &DeploymentName, service: &ServiceName) -> Vec<String> {
    let held = |r: &&std::sync::Arc<Replica>| {
        r.is_running() && step.before.node(r.node).is_some_and(|n| !n.gives_up_replicas())
    };
    let before = step.before.replicas_of_service(deployment, service).filter(held);
    // A sidecar is replaced together with the container that it is attached to.
    let alone = |r: &std::sync::Arc<Replica>| {
        let main = step.after.main_replica_of(r).map(|main| main.generation);
        r.beside.as_ref().is_some_and(|attached_to| main != Some(attached_to.generation))
    };
    let gone = before
        .filter(|r| !step.after.replica(&r.id).is_some_and(|r| r.is_running()))
        .filter(|r| !alone(r));
    gone.map(|r| r.id.to_string()).collect()
}

/// Counts the nodes on which a global service must run.
fn covered(state: &State, deployment: &DeploymentName, service: &ServiceName) -> u32 {
    let all = state.replicas_of_service(deployment, service);
    let there = all.filter(|r| {
        let lives = state.node(r.node).is_some_and(|n| n.condition.holds_replicas());
        lives && matches!(r.id.slot, Slot::Node(_)) && r.intent == Intent::Run
    });
    u32::try_from(there.count()).unwrap_or(u32::MAX)
}
