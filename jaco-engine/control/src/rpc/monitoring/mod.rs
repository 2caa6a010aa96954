//! `jaco.v1.Monitoring` and `jaco.v1.Notifications`.

mod history;
pub(super) mod notifications;

use std::{sync::Arc, time::Duration};

use async_trait::async_trait;
use futures::stream::BoxStream;
use jaco_api::{
    error::{ApiError, ErrorCode},
    model::{
        Notification, NotificationChannel, ProblemKind, ProblemSubject, Timestamp, UsageHistory,
    },
    pb::{self, monitoring_server::Monitoring},
};
use tonic::{Request, Response, Status};

use super::{Api, Membership, transport::gate::caller};
use crate::{
    admission::VisibleDeployments,
    backup::schedule::ScheduleProgress,
    seal,
    state::State,
    summary::{
        self,
        problems::{Symptom, find_symptoms, fold_symptoms},
    },
};

/// The time after its schedule at which a backup of the cluster is overdue.
const BACKUP_GRACE: Duration = Duration::from_mins(10);
/// The time without a lease after which a node reports that it has no leader.
const LEADER_GRACE: Duration = Duration::from_secs(2);

/// What a node has recorded, and its way to the targets of notifications.
#[async_trait]
pub trait OwnMonitoring: Send + Sync {
    /// Returns the usage of this node and of its share of the services.
    ///
    /// # Errors
    /// Fails if the node keeps no history.
    fn read_history(&self, request: &pb::UsageHistoryRequest) -> Result<UsageHistory, ApiError>;

    /// Returns the lines of removed containers, ordered by time. The last message may have a gap.
    fn read_archive(&self, request: pb::LogsRequest) -> BoxStream<'static, pb::RelayLines>;

    /// Checks a channel without using it, and returns its host.
    ///
    /// # Errors
    /// `validation_failed`.
    fn check_channel(&self, channel: &NotificationChannel) -> Result<String, ApiError>;

    /// Sends a message.
    async fn notify(
        &self,
        channel: &NotificationChannel,
        message: &Notification,
    ) -> Result<(), ApiError>;
}

/// Lists everything that is wrong according to a state.
pub fn list_symptoms(membership: &Membership, state: &State, now: Timestamp) -> Vec<Symptom> {
    let mut symptoms = find_symptoms(state, now);
    if let Some(overdue) = find_overdue_backup(membership, state, now) {
        symptoms.push(overdue);
    }
    symptoms
}

fn find_overdue_backup(membership: &Membership, state: &State, now: Timestamp) -> Option<Symptom> {
    let settings = state.backup_settings();
    settings.schedule.as_ref()?;
    let due = ScheduleProgress::of(state).first_missing(settings)?;
    if now.since(due) <= BACKUP_GRACE {
        return None;
    }

    let cause = match membership.board.backups().and_then(|task| task.error) {
        Some(error) => error.message,
        None => format!("none has succeeded since {due}"),
    };
    let symptom = Symptom::new(
        ProblemKind::Backup,
        ProblemSubject::ClusterBackup,
        "The backup of the cluster is overdue".to_owned(),
        due,
    );
    Some(symptom.with_advice(cause, "jaco backup --test-target"))
}

/// Returns a symptom if this node's lease has ended. The state cannot show that, because the node
/// no longer receives it.
fn find_missing_leader(api: &Api, membership: &Membership, now: Timestamp) -> Option<Symptom> {
    let silence = membership.lease.borrow().fence_at().elapsed();
    if silence < LEADER_GRACE {
        return None;
    }

    let symptom = Symptom::new(
        ProblemKind::NoLeader,
        ProblemSubject::Leader,
        format!("{} reaches no leader", api.node),
        Timestamp(now.0.saturating_sub(silence.as_millis() as u64)),
    );
    let cause = "it is cut off, or most voters are down; what it shows may be outdated";
    Some(symptom.with_advice(cause, "jaco cluster status").critical_if(true))
}

pub(crate) struct MonitoringService(pub(crate) Arc<Api>);

#[async_trait]
impl Monitoring for MonitoringService {
    async fn problems(
        &self,
        request: Request<pb::ProblemsRequest>,
    ) -> Result<Response<pb::ProblemsResponse>, Status> {
        let visible = VisibleDeployments::of(&caller(&request)?);
        let (membership, state) = self.0.state()?;
        let now = self.0.clock.now();

        let mut symptoms = list_symptoms(&membership, &state, now);
        if let Some(no_leader) = find_missing_leader(&self.0, &membership, now) {
            symptoms.insert(0, no_leader);
        }

        let mut problems = Vec::new();
        for Symptom { mut problem, output, .. } in
            fold_symptoms(symptoms, |name| visible.includes(name))
        {
            // A problem is reported even if this node cannot decrypt its output.
            let output = output
                .and_then(|sealed| membership.keyring.open(seal::LOG_TAIL, &sealed).ok())
                .unwrap_or_default();
            problem.last_output =
                String::from_utf8_lossy(&output).lines().map(str::to_owned).collect();
            problems.push(problem.into());
        }
        Ok(Response::new(pb::ProblemsResponse { problems }))
    }

    async fn explain(
        &self,
        request: Request<pb::ExplainRequest>,
    ) -> Result<Response<pb::ExplainResponse>, Status> {
        let visible = VisibleDeployments::of(&caller(&request)?);
        let name = &request.get_ref().name;
        let state = self.0.membership()?.subscribe_to_local_view().newest();

        let found =
            summary::explain(&state, name, self.0.clock.now(), |name| visible.includes(name));
        if found.is_empty() {
            let error = ApiError::new(
                ErrorCode::DeploymentNotFound,
                format!("no deployment, service, replica, route or volume is called {name:.200}"),
            );
            let hint = "names look like shop, shop/web, shop.web.1, shop.example.com or shop/data; \
                        `jaco status` lists them";
            return Err(error.with("hint", hint).into());
        }
        Ok(Response::new(pb::ExplainResponse {
            explanations: found.into_iter().map(Into::into).collect(),
        }))
    }

    async fn history(
        &self,
        request: Request<pb::UsageHistoryRequest>,
    ) -> Result<Response<pb::UsageHistory>, Status> {
        let visible = VisibleDeployments::of(&caller(&request)?);
        let history = history::collect(&self.0, request.into_inner(), &visible).await?;
        Ok(Response::new(history.into()))
    }

    async fn identify(
        &self,
        request: Request<pb::IdentifyRequest>,
    ) -> Result<Response<pb::IdentifyResponse>, Status> {
        let who = caller(&request)?;
        Ok(Response::new(pb::IdentifyResponse {
            identity: who.identity.to_string(),
            role: pb::Role::from(who.role).into(),
            deployments: who.deployments,
            allow_privileged: who.allow_privileged,
        }))
    }
}
