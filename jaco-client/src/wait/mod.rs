//! Waits until a deployment has reached a goal.
//!
//! [`Wait::judge`] decides from one consistent view and is pure.

mod failures;
mod node;
mod surplus;

use std::{fmt, ops::ControlFlow, time::Duration};

use jaco_model::model::{
    DeploymentName, DeploymentState, DeploymentStatus, ReplicaState, ReplicaStatus, RolloutPhase,
    ServiceName, ServiceStatus,
};

use self::failures::FailedReplicas;
pub use self::node::NodeGoal;
use crate::{ApiError, Client, Error, ErrorCode, StatusQuery, StatusView};

/// Time limit for the nodes to report which ports they cannot open.
const PORT_REPORT_TIMEOUT: Duration = Duration::from_secs(5);

/// The goal to wait for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Goal {
    /// Every replica has the current revision and runs.
    Running,
    /// No rollout is in progress, and the last one succeeded.
    Rollout,
    /// The deployment no longer exists.
    Removed,
    /// The deployment has no replicas. It may still exist.
    Stopped,
}

/// A goal for a deployment or one of its services.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Wait {
    /// The deployment.
    pub deployment: DeploymentName,
    /// Only this service of it.
    pub service: Option<ServiceName>,
    /// The goal to wait for.
    pub goal: Goal,
    /// The revision that must be reached. Any when absent.
    pub revision: Option<u64>,
    /// Longest time to wait.
    pub timeout: Duration,
}

/// The state of a goal in one view.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Verdict {
    /// The goal is reached.
    Reached,
    /// The goal is not reached yet, for these reasons.
    Waiting(Vec<String>),
    /// Waiting does not help, for these reasons.
    Failed(Vec<String>),
}

/// The result of waiting.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum WaitResult {
    /// The goal was reached.
    Reached,
    /// The goal cannot be reached, for these reasons.
    Failed(Vec<String>),
    /// The goal was not reached in time, for these reasons.
    TimedOut(Vec<String>),
}

impl fmt::Display for Goal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Self::Running => "running",
            Self::Rollout => "rollout",
            Self::Removed => "removed",
            Self::Stopped => "stopped",
        })
    }
}

impl Wait {
    /// Judges this goal by a view.
    #[must_use]
    pub fn judge(&self, view: &StatusView) -> Verdict {
        let Some(deployment) = view.deployment(&self.deployment) else {
            return match self.goal {
                Goal::Removed => Verdict::Reached,
                _ => Verdict::Failed(vec![format!("there is no deployment {}", self.deployment)]),
            };
        };
        match self.goal {
            Goal::Removed | Goal::Stopped => self.judge_removed(view, deployment),
            Goal::Running | Goal::Rollout => self.judge_running(view, deployment),
        }
    }

    /// Returns the requested service when the deployment does not have it. A service that is to be removed need not
    /// exist.
    fn unknown_service(&self, view: &StatusView) -> Option<&ServiceName> {
        let asked = self.service.as_ref().filter(|_| self.goal != Goal::Removed)?;
        let deployment = view.deployment(&self.deployment)?;
        let known = deployment.services.iter().any(|s| s.name == *asked);
        (!known && self.replicas(view).next().is_none()).then_some(asked)
    }

    /// Returns the reason for which the awaited revision is being rolled back, if it is.
    fn find_rollback_cause(&self, view: &StatusView) -> Option<String> {
        let rollout = view.deployment(&self.deployment)?.rollout.as_ref()?;
        let applies = matches!(self.goal, Goal::Running | Goal::Rollout)
            && rollout.phase == RolloutPhase::RollingBack
            && self.revision.is_none_or(|revision| revision == rollout.from);
        rollout.reason.clone().filter(|_| applies)
    }

    /// Returns true when the ports of the deployment matter for this goal.
    fn includes_ports(&self) -> bool {
        matches!(self.goal, Goal::Running | Goal::Rollout) && self.service.is_none()
    }

    fn judge_removed(&self, view: &StatusView, deployment: &DeploymentStatus) -> Verdict {
        // A stopped deployment keeps scheduled runs that have ended.
        let stays = |r: &&ReplicaStatus| {
            let ended = matches!(r.state, ReplicaState::Completed | ReplicaState::Failed);
            self.goal == Goal::Stopped && r.tick.is_some() && ended
        };
        let left: Vec<_> = self.replicas(view).filter(|r| !stays(r)).map(describe).collect();
        let gone = match (self.goal, &self.service) {
            (Goal::Removed, None) => false,
            (Goal::Removed, Some(service)) => {
                left.is_empty() && !deployment.services.iter().any(|s| s.name == *service)
            }
            _ => left.is_empty(),
        };
        if gone { Verdict::Reached } else { Verdict::Waiting(left) }
    }

    fn judge_running(&self, view: &StatusView, deployment: &DeploymentStatus) -> Verdict {
        let newer = self.revision.filter(|r| deployment.revision > *r);
        if let Some(revision) = self.revision.filter(|r| deployment.revision < *r) {
            return Verdict::Waiting(vec![format!("revision {revision} is not active yet")]);
        }
        match deployment.state {
            DeploymentState::Deleting => {
                return Verdict::Failed(vec![format!("{} is being deleted", self.deployment)]);
            }
            DeploymentState::Stopped => {
                return Verdict::Failed(vec![format!("{} is stopped", self.deployment)]);
            }
            _ => {}
        }
        let replaced = |revision: u64| {
            let newer = deployment.revision;
            Verdict::Failed(vec![format!("revision {revision} was replaced by revision {newer}")])
        };
        let phase = deployment.rollout.as_ref().map(|r| &r.phase);
        match (phase, newer) {
            (Some(RolloutPhase::RollingBack), _) | (Some(RolloutPhase::Rolling), None) => {
                Verdict::Waiting(self.reasons(view, deployment))
            }
            // A failed rollout restored an earlier content as a newer revision.
            (Some(RolloutPhase::Failed), Some(revision)) => {
                let why = deployment.rollout.as_ref().and_then(|r| r.reason.clone());
                let end = format!(
                    "revision {revision} failed, revision {} restores the earlier content",
                    deployment.revision
                );
                Verdict::Failed(why.into_iter().chain([end]).collect())
            }
            (_, Some(revision)) => replaced(revision),
            (Some(RolloutPhase::Failed | RolloutPhase::Paused), None) => {
                match self.judge_services(view, deployment) {
                    Verdict::Reached if self.goal == Goal::Running => Verdict::Reached,
                    // The replicas may recover, but the rollout does not continue.
                    Verdict::Waiting(reasons)
                        if self.goal == Goal::Running && self.revision.is_none() =>
                    {
                        Verdict::Waiting(reasons)
                    }
                    _ => Verdict::Failed(self.reasons(view, deployment)),
                }
            }
            (Some(RolloutPhase::Completed) | None, None) => self.judge_services(view, deployment),
        }
    }

    /// Returns the reason of the rollout, then the obstacles.
    fn reasons(&self, view: &StatusView, deployment: &DeploymentStatus) -> Vec<String> {
        let rollout = deployment.rollout.as_ref().and_then(|r| r.reason.clone());
        rollout.into_iter().chain(self.obstacles(view, deployment)).collect()
    }

    fn judge_services(&self, view: &StatusView, deployment: &DeploymentStatus) -> Verdict {
        let mut services = deployment
            .services
            .iter()
            .filter(|s| self.service.as_ref().is_none_or(|name| s.name == *name));
        if services.all(is_up) {
            return Verdict::Reached;
        }
        let obstacles = self.obstacles(view, deployment);
        let has_failed = |r: &ReplicaStatus| has_failed_for_good(r) || lacks_image(deployment, r);
        if self.replicas(view).any(|r| r.tick.is_none() && has_failed(r)) {
            Verdict::Failed(obstacles)
        } else {
            Verdict::Waiting(obstacles)
        }
    }

    fn replicas<'a>(&'a self, view: &'a StatusView) -> impl Iterator<Item = &'a ReplicaStatus> {
        view.replicas_of(&self.deployment, self.service.as_ref())
    }

    /// Returns the reasons of services that are not up, then the replicas that do not run. Leaves out the reason of a
    /// service if it is that of one of these replicas.
    fn obstacles(&self, view: &StatusView, deployment: &DeploymentStatus) -> Vec<String> {
        let replicas: Vec<_> = self
            .replicas(view)
            .filter(|r| !matches!(r.state, ReplicaState::Running | ReplicaState::Completed))
            .filter(|r| r.tick.is_none())
            .collect();
        let services = deployment
            .services
            .iter()
            .filter(|s| self.service.as_ref().is_none_or(|name| s.name == *name))
            .filter(|s| !is_up(s))
            .filter_map(|s| Some((&s.name, s.reason.as_deref()?)))
            .filter(|(_, why)| !replicas.iter().any(|replica| is_reason_of(replica, why)))
            .map(|(name, why)| format!("{name}: {why}"));
        services.chain(replicas.iter().copied().map(describe)).collect()
    }
}

/// Returns true if the reason of a service only repeats that of this replica.
fn is_reason_of(replica: &ReplicaStatus, why: &str) -> bool {
    replica.reason.as_ref().is_some_and(|reason| why == format!("{}: {reason}", replica.id))
}

/// Returns true when a replica will not run until a person changes something: its restart policy allows no further start,
/// or the engine refuses its container.
///
/// A program that exits again and again may run as soon as a service that it needs is ready, however long that takes. So
/// its node keeps starting it. Such a replica has been restarted before it is reported as failed.
fn has_failed_for_good(replica: &ReplicaStatus) -> bool {
    use ErrorCode::{ContainerExited, HealthcheckFailed, HookFailed};
    let code = replica.reason.as_ref().and_then(|reason| reason.code);
    let is_restarted = replica.restarts > 0
        && matches!(code, Some(ContainerExited | HealthcheckFailed | HookFailed));
    replica.state == ReplicaState::Failed && !is_restarted
}

/// Returns true when the image of a replica cannot be fetched and the service has failed because of that. Its node
/// keeps trying, but a name or a login that is wrong stays wrong.
fn lacks_image(deployment: &DeploymentStatus, replica: &ReplicaStatus) -> bool {
    let code = replica.reason.as_ref().and_then(|reason| reason.code);
    let mut services = deployment.services.iter();
    code == Some(ErrorCode::ImagePullFailed)
        && services.any(|s| s.name == replica.id.service && s.state == DeploymentState::Failed)
}

/// Returns true when a service is complete. The results of scheduled runs do not count.
fn is_up(service: &ServiceStatus) -> bool {
    matches!(service.state, DeploymentState::Active | DeploymentState::Scheduled)
}

fn describe(replica: &ReplicaStatus) -> String {
    match &replica.reason {
        Some(reason) => {
            format!("{} on {} is {}: {reason}", replica.id, replica.node, replica.state)
        }
        None => format!("{} on {} is {}", replica.id, replica.node, replica.state),
    }
}

/// # Wait for a deployment
impl Client {
    /// Waits for a goal. Calls `progress` with every consistent view. The last one contains the ports that nodes cannot
    /// open.
    ///
    /// # Errors
    /// When the cluster does not answer. A goal that is not reached is a [`WaitResult`].
    pub async fn wait(
        &self,
        wait: &Wait,
        mut progress: impl FnMut(&StatusView) + Send,
    ) -> Result<WaitResult, Error> {
        let query =
            StatusQuery { deployment: Some(wait.deployment.clone()), ..StatusQuery::default() };
        let mut last = Vec::new();
        let mut reached = None;
        let mut rollback_cause = None;
        let following = self.follow(&query, |view| {
            progress(view);
            if let Some(service) = wait.unknown_service(view) {
                return ControlFlow::Break(Err(service.clone()));
            }
            if rollback_cause.is_none() {
                rollback_cause = wait.find_rollback_cause(view);
            }
            match wait.judge(view) {
                Verdict::Reached => {
                    reached = view.deployment(&wait.deployment).cloned();
                    ControlFlow::Break(Ok(WaitResult::Reached))
                }
                Verdict::Failed(reasons) => ControlFlow::Break(Ok(WaitResult::Failed(reasons))),
                Verdict::Waiting(reasons) => {
                    last = reasons;
                    ControlFlow::Continue(())
                }
            }
        });
        let mut result = match tokio::time::timeout(wait.timeout, following).await {
            Ok(Err(Error::Api(e))) if e.code == ErrorCode::DeploymentNotFound => {
                // A deployment that no longer exists has an empty view.
                match wait.judge(&StatusView::default()) {
                    Verdict::Reached => Ok(WaitResult::Reached),
                    _ => Err(Error::Api(e)),
                }
            }
            Ok(Ok(Err(service))) => {
                let message = format!("deployment {} has no service {service}", wait.deployment);
                Err(Error::Api(ApiError::new(ErrorCode::ServiceNotFound, message)))
            }
            Ok(Ok(Ok(result))) => Ok(result),
            Ok(Err(error)) => Err(error),
            Err(_) => Ok(WaitResult::TimedOut(last)),
        };
        // If the rollback fails too, its own failure replaces the reason for which it began.
        if let Ok(WaitResult::Failed(reasons) | WaitResult::TimedOut(reasons)) = &mut result
            && let Some(cause) = rollback_cause
            && !reasons.iter().any(|reason| reason.contains(&cause))
        {
            reasons.insert(0, cause);
        }
        if let Some(reached) = reached
            && wait.includes_ports()
        {
            // Nodes try to open changed ports a moment after the change, even if no container is replaced.
            let newest = Box::pin(self.status_with_ports(&query));
            if let Ok(Ok(view)) = tokio::time::timeout(PORT_REPORT_TIMEOUT, newest).await
                && view.deployment(&wait.deployment).is_some_and(|newest| *newest != reached)
            {
                progress(&view);
            }
        }
        result
    }

    /// Waits like [`Self::wait`], but returns an error if the goal is not reached. It has the reasons and the last output of
    /// the replicas that have failed.
    ///
    /// ```
    /// # use jaco_client::{Client, Error, Goal, Wait};
    /// # async fn example(client: &Client) -> Result<(), Error> {
    /// let wait = Wait {
    ///     deployment: "shop".parse()?,
    ///     service: None,
    ///     goal: Goal::Running,
    ///     revision: None,
    ///     timeout: std::time::Duration::from_secs(300),
    /// };
    /// client.wait_for(&wait, |view| println!("{} replicas", view.replicas().len())).await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// [`Error::NotReached`] when waiting does not help, [`Error::NotInTime`] when the time is over, or when the cluster does
    /// not answer.
    pub async fn wait_for(
        &self,
        wait: &Wait,
        mut progress: impl FnMut(&StatusView) + Send,
    ) -> Result<(), Error> {
        let mut failed = FailedReplicas::default();
        let waiting = self.wait(wait, |view| {
            progress(view);
            failed.record(wait, view);
        });
        let (mut reasons, is_over) = match Box::pin(waiting).await? {
            WaitResult::Reached => return Ok(()),
            WaitResult::Failed(reasons) => (reasons, false),
            WaitResult::TimedOut(reasons) => (reasons, true),
        };
        reasons.extend(failed.read_last_output(self).await);
        let what = match &wait.service {
            Some(service) => format!("{}/{service}", wait.deployment),
            None => wait.deployment.to_string(),
        };
        let goal = wait.goal;
        let after = wait.timeout;
        Err(if is_over {
            Error::NotInTime { what, goal, after, reasons }
        } else {
            Error::NotReached { what, goal, reasons }
        })
    }
}
