//! Gives a service as many replicas as its queue needs.
//!
//! [`Autoscaler`] decides and makes no calls. [`adjust`] reads the size of the service from the cluster, and changes it.

use std::{num::NonZeroU64, time::Duration};

use clap::Args;
use jaco_client::{
    DeploymentHandle, Error,
    model::{DeploymentState, RolloutPhase},
};
use tokio::time::Instant;

/// Time for which a service must have had too many replicas before it shrinks.
///
/// Without it, a queue that is empty now and then would start and stop containers all the time. Each change is also a
/// revision of the deployment, of which the cluster keeps ten unless `revision_retention` is set.
pub const SHRINK_DELAY: Duration = Duration::from_mins(5);

/// The range in which the size of a service follows its queue. Its minimum must not be above its maximum.
#[derive(Debug, Clone, Args)]
pub struct ReplicaLimits {
    /// Number of waiting jobs for which there is one replica
    #[arg(long, env, default_value = "100")]
    pub jobs_per_replica: NonZeroU64,
    /// Smallest number of replicas
    #[arg(long, env, default_value_t = 1)]
    pub min_replicas: u32,
    /// Largest number of replicas
    #[arg(long, env, default_value_t = 10)]
    pub max_replicas: u32,
}

/// Decides how many replicas a service should have. It has no clock and makes no calls.
#[derive(Debug)]
pub struct Autoscaler {
    limits: ReplicaLimits,
    /// The last time at which the queue needed all replicas.
    busy_at: Instant,
}

impl Autoscaler {
    /// Creates an autoscaler that shrinks nothing before [`SHRINK_DELAY`] has passed.
    pub fn new(limits: ReplicaLimits, now: Instant) -> Self {
        Self { limits, busy_at: now }
    }

    /// Returns the new size of a service that has this number of replicas and waiting jobs. It grows at once, and shrinks
    /// after [`SHRINK_DELAY`].
    pub fn decide(&mut self, replicas: u32, jobs: u64, now: Instant) -> u32 {
        let ReplicaLimits { jobs_per_replica, min_replicas, max_replicas } = self.limits;
        let needed = u32::try_from(jobs.div_ceil(jobs_per_replica.get())).unwrap_or(u32::MAX);
        let needed = needed.clamp(min_replicas, max_replicas);
        if needed >= replicas {
            self.busy_at = now;
        }
        if now - self.busy_at < SHRINK_DELAY { needed.max(replicas) } else { needed }
    }
}

/// Scales the service if it has too few or too many replicas for this number of waiting jobs.
///
/// # Errors
/// When the cluster does not answer or refuses the change.
pub async fn adjust(
    deployment: &DeploymentHandle,
    service: &str,
    autoscaler: &mut Autoscaler,
    jobs: u64,
) -> Result<(), Error> {
    let status = deployment.status().await?;
    let present = status.services.iter().find(|s| s.name == service).map(|s| s.desired);
    let replicas = autoscaler.decide(present.unwrap_or(0), jobs, Instant::now());
    // A new revision during a rollout would make its `jaco apply --wait` fail.
    let is_rolling = status.rollout.as_ref().is_some_and(|rollout| {
        matches!(rollout.phase, RolloutPhase::Rolling | RolloutPhase::RollingBack)
    });
    let is_fixed =
        is_rolling || matches!(status.state, DeploymentState::Stopped | DeploymentState::Deleting);
    // If the service does not exist, the cluster refuses the change with `service_not_found`.
    if !is_fixed && present != Some(replicas) {
        deployment.scale(service, replicas).await?;
        eprintln!("{jobs} jobs are waiting: {service} gets {replicas} replicas");
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn autoscaler(now: Instant) -> Autoscaler {
        let jobs_per_replica = NonZeroU64::new(100).unwrap();
        let limits = ReplicaLimits { jobs_per_replica, min_replicas: 1, max_replicas: 5 };
        Autoscaler::new(limits, now)
    }

    #[test]
    fn a_service_grows_at_once_within_its_limits() {
        let now = Instant::now();
        for (jobs, replicas) in [(0, 1), (100, 1), (101, 2), (500, 5), (u64::MAX, 5)] {
            assert_eq!(autoscaler(now).decide(1, jobs, now), replicas, "{jobs} jobs");
        }
    }

    #[test]
    fn a_service_shrinks_when_it_was_too_large_for_a_while() {
        let start = Instant::now();
        let mut autoscaler = autoscaler(start);
        assert_eq!(autoscaler.decide(4, 150, start + SHRINK_DELAY / 2), 4);
        assert_eq!(autoscaler.decide(4, 150, start + SHRINK_DELAY), 2);
    }

    #[test]
    fn a_queue_that_is_empty_now_and_then_changes_nothing() {
        let mut now = Instant::now();
        let mut autoscaler = autoscaler(now);
        for jobs in [400, 0].repeat(10) {
            now += SHRINK_DELAY / 2;
            assert_eq!(autoscaler.decide(4, jobs, now), 4);
        }
    }
}
