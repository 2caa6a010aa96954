//! Spawns background tasks that end with the membership of a node.

use futures::future::BoxFuture;
use tokio_util::{sync::CancellationToken, task::TaskTracker};

/// The background tasks of a member.
#[derive(Debug)]
pub(super) struct BackgroundTasks {
    stop: CancellationToken,
    tasks: TaskTracker,
}

impl BackgroundTasks {
    /// Creates an empty group of tasks, which also ends when `parent` is cancelled.
    pub(super) fn new(parent: &CancellationToken) -> Self {
        Self { stop: parent.child_token(), tasks: TaskTracker::new() }
    }

    /// Runs a task until it returns or the group is stopped.
    pub(super) fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        self.spawn_boxed(Box::pin(task));
    }

    /// Has no type parameter, so that tokio's code for a task is compiled once for all of them.
    fn spawn_boxed(&self, task: BoxFuture<'static, ()>) {
        let stop = self.stop.clone();
        self.tasks.spawn(async move {
            stop.run_until_cancelled(task).await;
        });
    }

    /// Stops all tasks and waits for their end.
    pub(super) async fn stop(&self) {
        self.stop.cancel();
        self.tasks.close();
        self.tasks.wait().await;
    }
}
