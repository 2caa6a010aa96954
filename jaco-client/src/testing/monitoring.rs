//! The problems, the usage and the notification targets of the fake cluster. It sends nothing.

use jaco_model::{
    error::{ApiError, ErrorCode},
    pb::{
        self, monitoring_server::Monitoring, notifications_server::Notifications,
        troubleshooting_server::Troubleshooting,
    },
    sync::LockExt as _,
};
use tonic::Request;

use super::{FakeCluster, services::Answer};

/// What the fake cluster reports about itself.
#[derive(Debug, Default)]
#[non_exhaustive]
pub struct MonitoringTables {
    /// The problems.
    pub problems: Vec<pb::ClusterProblem>,
    /// The problems that have ended.
    pub ended: Vec<pb::ClusterProblem>,
    /// The deployments in maintenance mode.
    pub in_maintenance: Vec<String>,
    /// The error of every dry run; `None` accepts them.
    pub refusal: Option<ApiError>,
    /// The error of every request for the floating address and the witnesses.
    pub edge_refusal: Option<ApiError>,
    /// Explanations, which are found by the last word of their subject.
    pub explanations: Vec<pb::Explanation>,
    /// The usage for every query.
    pub history: pb::UsageHistory,
    /// The last deploy of each deployment.
    pub deploys: Vec<pb::LastDeploy>,
    /// The targets of notifications.
    pub targets: Vec<pb::NotificationTarget>,
}

impl FakeCluster {
    /// Reads or changes the problems, explanations, usage and notification targets.
    pub fn edit_monitoring<T>(&self, change: impl FnOnce(&mut MonitoringTables) -> T) -> T {
        change(&mut self.monitoring.lock_anyway())
    }

    fn monitor<R, T>(
        &self,
        request: &Request<R>,
        call: &str,
        change: impl FnOnce(&mut MonitoringTables) -> T,
    ) -> Answer<T> {
        self.answer(request, call.to_owned(), |_| Ok(self.edit_monitoring(change)))
    }

    fn change_targets<R>(
        &self,
        request: &Request<R>,
        call: &str,
        change: impl FnOnce(&mut Vec<pb::NotificationTarget>),
    ) -> Answer<pb::NotificationTargets> {
        self.monitor(request, call, |t| {
            change(&mut t.targets);
            pb::NotificationTargets { targets: t.targets.clone() }
        })
    }
}

#[tonic::async_trait]
impl Monitoring for FakeCluster {
    async fn problems(&self, r: Request<pb::ProblemsRequest>) -> Answer<pb::ProblemsResponse> {
        let since = r.get_ref().ended_since;
        let is_wanted =
            |problem: &&pb::ClusterProblem| since.is_some() && problem.ended_at >= since;
        self.monitor(&r, "problems", |t| pb::ProblemsResponse {
            problems: t.problems.clone(),
            ended: t.ended.iter().filter(is_wanted).cloned().collect(),
            keeps_records: true,
            in_maintenance: t.in_maintenance.clone(),
        })
    }

    async fn explain(&self, r: Request<pb::ExplainRequest>) -> Answer<pb::ExplainResponse> {
        let name = &r.get_ref().name;
        let mut explanations = self.edit_monitoring(|t| t.explanations.clone());
        explanations.retain(|text| text.subject.rsplit(' ').next() == Some(name));
        if explanations.is_empty() {
            return Err(ApiError::new(
                ErrorCode::DeploymentNotFound,
                format!("nothing is called {name}"),
            )
            .into());
        }
        self.monitor(&r, "explain", |_| pb::ExplainResponse { explanations })
    }

    async fn history(&self, r: Request<pb::UsageHistoryRequest>) -> Answer<pb::UsageHistory> {
        self.monitor(&r, "usage history", |t| t.history.clone())
    }

    async fn identify(&self, r: Request<pb::IdentifyRequest>) -> Answer<pb::IdentifyResponse> {
        self.monitor(&r, "identify", |_| pb::IdentifyResponse {
            identity: "admin".to_owned(),
            role: pb::Role::Admin.into(),
            ..Default::default()
        })
    }
}

#[tonic::async_trait]
impl Troubleshooting for FakeCluster {
    async fn dry_run(&self, r: Request<pb::DryRunRequest>) -> Answer<pb::DryRunResponse> {
        if let Some(refusal) = self.edit_monitoring(|t| t.refusal.clone()) {
            return Err(refusal.into());
        }
        self.monitor(&r, "dry run", |_| pb::DryRunResponse::default())
    }

    /// The silence counts from the beginning of the problem, because the fake cluster has no clock.
    async fn list_deploys(
        &self,
        r: Request<pb::ListDeploysRequest>,
    ) -> Answer<pb::ListDeploysResponse> {
        self.monitor(&r, "list deploys", |t| pb::ListDeploysResponse { deploys: t.deploys.clone() })
    }

    async fn silence(&self, r: Request<pb::SilenceRequest>) -> Answer<pb::SilenceResponse> {
        let pb::SilenceRequest { problem: id, duration_ms, .. } = r.get_ref();
        self.monitor(&r, "silence", |t| {
            let problem = t.problems.iter_mut().find(|problem| problem.id == *id);
            let until = problem.and_then(|problem| {
                problem.silenced_until = (*duration_ms > 0).then(|| problem.since + duration_ms);
                problem.silenced_until
            });
            pb::SilenceResponse { until }
        })
    }
}

#[tonic::async_trait]
impl Notifications for FakeCluster {
    async fn add(
        &self,
        r: Request<pb::AddNotificationTargetRequest>,
    ) -> Answer<pb::NotificationTargets> {
        let pb::AddNotificationTargetRequest { name, kind, filter, .. } = r.get_ref().clone();
        self.change_targets(&r, "add target", |all| {
            all.retain(|target| target.name != name);
            all.push(pb::NotificationTarget { name, kind, filter, ..Default::default() });
        })
    }

    async fn list(
        &self,
        r: Request<pb::ListNotificationTargetsRequest>,
    ) -> Answer<pb::NotificationTargets> {
        self.change_targets(&r, "list targets", |_| ())
    }

    async fn test(
        &self,
        r: Request<pb::NotificationTargetRequest>,
    ) -> Answer<pb::NotificationTargets> {
        self.change_targets(&r, "test target", |_| ())
    }

    async fn remove(
        &self,
        r: Request<pb::NotificationTargetRequest>,
    ) -> Answer<pb::NotificationTargets> {
        self.change_targets(&r, "remove target", |all| {
            all.retain(|target| target.name != r.get_ref().name)
        })
    }
}
