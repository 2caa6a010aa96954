//! Marks what a node must stop because other nodes may have declared it lost.

use jaco_model::model::{Assignment, Intent, Mode, NodeId, RestartCondition};

use crate::state::State;

/// Marks the singletons of an assignment to be killed: another node may be about to start them. All other replicas keep
/// running.
pub fn fence(state: &State, assignment: &mut Assignment) {
    for (id, assigned) in &mut assignment.replicas {
        let service = state.replica(id).and_then(|replica| state.service_of_replica(replica));
        assigned.fenced |= service.is_some_and(|service| service.schedule.singleton);
    }
}

/// Keeps the writers of a node from starting while it has promised that their standing copy stays complete. Without a
/// lease, the node cannot take that back, so it holds only those that fail over.
pub fn hold_writers(state: &State, node: NodeId, has_lease: bool, assignment: &mut Assignment) {
    for copy in state.standing_copies_from(node) {
        let standby = copy.standby;
        if standby.writers.stop_cause().is_none() || (!has_lease && standby.fence_delay.is_none()) {
            continue;
        }

        let writers =
            state.replicas_on(node).filter(|replica| state.writes_to(replica, &copy.volumes));
        for replica in writers {
            let assigned = assignment.replicas.get_mut(&replica.id);
            if let Some(assigned) = assigned.filter(|replica| replica.intent == Intent::Run) {
                assigned.waiting_on.push(format!("the release of its copy on {}", copy.node));
            }
        }
    }
}

/// Marks the jobs of an assignment to be killed as well: another node may be about to run them again. Scheduled runs
/// that never start again keep running.
pub fn fence_jobs(assignment: &mut Assignment) {
    for assigned in assignment.replicas.values_mut() {
        let runs_once =
            assigned.tick.is_some() && assigned.restart.condition == RestartCondition::None;
        assigned.fenced |= assigned.mode == Mode::Job && !runs_once;
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use jaco_model::model::{
        ContainerSpec, Digest, FileContent, NamedFile, NodeId, ServiceDefinition, Span, StopCause,
        Timestamp, WriterStatus,
    };

    use super::*;
    use crate::{
        assignment::{Documents, project},
        testing::{
            rows::{SOURCE, VolumeRows},
            world::{World, service},
        },
    };

    struct NoDocuments;
    impl Documents for NoDocuments {
        fn container(&self, _: &Digest) -> Option<Arc<ContainerSpec>> {
            None
        }
        fn file(&self, _: &NamedFile) -> Option<FileContent> {
            None
        }
    }

    #[test]
    fn singletons_are_killed_first_and_jobs_later() {
        let mut world = World::new(&["a"]);
        let job = ServiceDefinition { mode: Mode::Job, ..service(1) };
        let one = ServiceDefinition { singleton: true, ..service(1) };
        let services = [("job", job, "job:1"), ("one", one, "one:1"), ("web", service(1), "web:1")];
        world.deploy("shop", &services);
        world.step();
        let mut assignment = project(world.state(), NodeId(1), &NoDocuments, true).unwrap();
        let fenced = |assignment: &Assignment| -> Vec<bool> {
            assignment.replicas.values().map(|r| r.fenced).collect()
        };
        fence(world.state(), &mut assignment);
        assert_eq!(fenced(&assignment), [false, true, false]);
        fence_jobs(&mut assignment);
        assert_eq!(fenced(&assignment), [true, true, false]);
        let run = assignment.replicas.values_mut().next().unwrap();
        run.fenced = false;
        run.tick = Some(Timestamp(1));
        run.restart.condition = RestartCondition::None;
        fence_jobs(&mut assignment);
        assert_eq!(fenced(&assignment), [false, true, false], "it never starts again");

        assignment.replicas.values_mut().next().unwrap().tick = None;
        fence_jobs(&mut assignment);
        assert_eq!(fenced(&assignment), [true, true, false], "another node may run a job again");
    }

    #[test]
    fn stopping_writers_are_held_unless_the_node_could_never_release_them() {
        let stopping = WriterStatus::Stopping(StopCause::Shutdown);
        for (writers, has_lease, delay, is_held) in [
            (WriterStatus::Running, true, None, false),
            (stopping, true, None, true),
            (stopping, false, None, false),
            (stopping, false, Some(Span::secs(9)), true),
        ] {
            let mut rows = VolumeRows::with_failover();
            rows.edit_copy("standing", |copy| {
                copy.standby.writers = writers;
                copy.standby.fence_delay = delay;
            });

            let mut assignment = project(&rows.state, SOURCE, &NoDocuments, true).unwrap();
            hold_writers(&rows.state, SOURCE, has_lease, &mut assignment);
            let mut waits = assignment.replicas.values().flat_map(|replica| &replica.waiting_on);
            let is_waiting = waits.any(|wait| wait == "the release of its copy on b");
            assert_eq!(is_waiting, is_held, "{writers:?} {has_lease} {delay:?}");
        }
    }
}
