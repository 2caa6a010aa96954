//! Waits until services have no more replicas than they should.

use std::{collections::BTreeMap, ops::ControlFlow};

use jaco_model::model::{DeploymentName, ReplicaState, ServiceName};
use tokio::time::{Instant, timeout};

use super::{Goal, Wait};
use crate::{Client, Error, StatusQuery, StatusView};

/// # Wait for a number of replicas
impl Client {
    /// Waits like [`Self::wait_for`], and then until these services have no more replicas than that. A service counts as
    /// running while the replicas that are too many are still being stopped.
    ///
    /// # Errors
    /// As [`Self::wait_for`].
    pub async fn wait_for_replicas(
        &self,
        wait: &Wait,
        replicas: &BTreeMap<ServiceName, u32>,
        mut progress: impl FnMut(&StatusView) + Send,
    ) -> Result<(), Error> {
        let begun = Instant::now();
        self.wait_for(wait, &mut progress).await?;
        if replicas.is_empty() {
            return Ok(());
        }
        let query =
            StatusQuery { deployment: Some(wait.deployment.clone()), ..StatusQuery::default() };
        let mut left = Vec::new();
        let following = Box::pin(self.follow(&query, |view| {
            progress(view);
            left = describe_surplus(view, &wait.deployment, replicas);
            if left.is_empty() { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
        }));
        match timeout(wait.timeout.saturating_sub(begun.elapsed()), following).await {
            Ok(result) => result,
            Err(_) => Err(Error::NotInTime {
                what: wait.deployment.to_string(),
                goal: Goal::Stopped,
                after: wait.timeout,
                reasons: left,
            }),
        }
    }
}

/// Lists the replicas that are being stopped although the service has enough others. A lost node stops its replicas
/// when it is back, which may take long.
fn describe_surplus(
    view: &StatusView,
    deployment: &DeploymentName,
    replicas: &BTreeMap<ServiceName, u32>,
) -> Vec<String> {
    let mut left = Vec::new();
    for (service, count) in replicas {
        let own = || view.replicas_of(deployment, Some(service)).filter(|r| r.tick.is_none());
        if own().count() > *count as usize {
            let stopping = own().filter(|r| r.state == ReplicaState::Stopping);
            left.extend(stopping.map(|r| format!("{} on {} is being stopped", r.id, r.node)));
        }
    }
    left
}
