//! Pauses the tasks that change or delete data while a member of the cluster is outdated.
//!
//! The version gate refuses their commands, but they also act on this node's disks.

use jaco_raft::watch::StateWatch;
use jaco_state::version_gate::has_outdated_member;

/// Runs a task whenever no member is outdated, until it returns or the state machine stops. The
/// task is dropped wherever it is, as if the daemon had been killed.
pub(crate) async fn run_unless_outdated<F: Future<Output = ()>>(
    mut states: StateWatch,
    mut start: impl FnMut() -> F,
) {
    while states.wait_until(|state| !has_outdated_member(state)).await.is_ok() {
        tokio::select! {
            biased;
            outdated = states.wait_until(has_outdated_member) => {
                if outdated.is_err() {
                    return;
                }
            }
            () = start() => return,
        }
    }
}

#[cfg(test)]
mod tests {
    use std::{future::pending, pin::pin, sync::Arc};

    use futures::poll;
    use jaco_raft::watch::channel;
    use jaco_state::testing::{CURRENT_VERSION, world::World};

    use super::*;

    #[tokio::test]
    async fn a_task_exists_only_while_no_member_is_outdated() {
        let mut world = World::new(&["a"]);
        let (publisher, states) = channel(Arc::clone(world.state()));
        let running = Arc::new(());
        let start = || {
            let running = Arc::clone(&running);
            async move {
                let _running = running;
                pending().await
            }
        };
        let mut paused = pin!(run_unless_outdated(states, start));

        for (version, tasks) in [("0.1.2", 0), ("0.1.3", 1), ("0.1.2", 0), (CURRENT_VERSION, 1)] {
            world.set_version(version);
            publisher.publish(Arc::clone(world.state()));
            assert!(poll!(&mut paused).is_pending());
            assert_eq!(Arc::strong_count(&running) - 1, tasks, "{version}");
        }
        drop(publisher);
        paused.await;
    }
}
