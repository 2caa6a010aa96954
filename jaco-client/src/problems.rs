//! Lists and silences problems, and tries their remedies.

use std::{collections::BTreeSet, time::Duration};

use jaco_manifest::Diagnostic;
use jaco_model::{
    error::{ApiError, ErrorCode},
    model::{ClusterProblem, DeploymentName, OperatorAction, Span, Timestamp},
    pb::{self, troubleshooting_client::TroubleshootingClient},
};

use crate::{
    Client, Error, call::request_id, deploy::decode_warnings, monitoring::service,
    retry::Idempotent,
};

/// Selects what a [`ProblemReport`] contains.
#[derive(Debug, Clone, Default)]
#[non_exhaustive]
pub struct ProblemQuery {
    /// Also lists the problems that have ended at or after this time.
    pub ended_since: Option<Timestamp>,
    /// Leaves out the remedies that change something. Checking them may take a few seconds.
    pub skip_remedies: bool,
}

/// The problems that a caller may see.
#[derive(Debug, Clone, Default)]
#[non_exhaustive]
pub struct ProblemReport {
    /// The current problems, the most urgent first.
    pub current: Vec<ClusterProblem>,
    /// The problems that have ended, the newest first.
    pub ended: Vec<ClusterProblem>,
    /// The deployments whose clients get the maintenance page.
    pub in_maintenance: BTreeSet<DeploymentName>,
}

/// # Problems
impl Client {
    /// Lists the current problems that the caller may see, the most urgent first.
    ///
    /// # Errors
    /// When no node responds.
    pub async fn problems(&self) -> Result<Vec<ClusterProblem>, Error> {
        Ok(self.problem_report(&ProblemQuery::default()).await?.current)
    }

    /// Lists the current problems, and those that have ended.
    ///
    /// # Errors
    /// When no node responds.
    pub async fn problem_report(&self, query: &ProblemQuery) -> Result<ProblemReport, Error> {
        let request = pb::ProblemsRequest {
            ended_since: query.ended_since.map(|since| since.0),
            skip_remedies: query.skip_remedies,
        };
        let response = self
            .call(Idempotent::Yes, &request, |c, r| async move { service(c).problems(r).await })
            .await?;

        let in_maintenance = response.in_maintenance.iter().map(|name| name.parse());
        Ok(ProblemReport {
            in_maintenance: in_maintenance.collect::<Result<_, _>>()?,
            current: response.problems.into_iter().map(Into::into).collect(),
            ended: response.ended.into_iter().map(Into::into).collect(),
        })
    }

    /// Asks whether the cluster would accept an action from this client now, and changes nothing.
    /// Returns its warnings, which include the hazards that it would have to accept.
    ///
    /// # Errors
    /// The error that the action would get.
    pub async fn dry_run(&self, action: &OperatorAction) -> Result<Vec<Diagnostic>, Error> {
        let request = pb::DryRunRequest { action: Some(action.clone().into()) };
        let response = self.call(Idempotent::Yes, &request, |c, r| async move {
            TroubleshootingClient::new(c).dry_run(r).await
        });
        decode_warnings(response.await?.warnings).map_err(Error::answer)
    }

    /// Stops the messages about a problem for up to 30 days, and returns the end of that time. The
    /// problem stays listed.
    ///
    /// # Errors
    /// `validation_failed` if no problem has this id, or the duration is zero or too long.
    pub async fn silence_problem(&self, id: &str, duration: Duration) -> Result<Timestamp, Error> {
        let duration = Span::from(duration);
        if duration.0 == 0 {
            let message = "a silence needs a duration above zero";
            return Err(ApiError::new(ErrorCode::ValidationFailed, message).into());
        }
        let until = self.send_silence(id, duration).await?;
        until.ok_or_else(|| Error::answer("the silence has no end"))
    }

    /// Ends the silence of a problem.
    ///
    /// # Errors
    /// `validation_failed` if no problem has this id.
    pub async fn unsilence_problem(&self, id: &str) -> Result<(), Error> {
        self.send_silence(id, Span(0)).await.map(drop)
    }

    async fn send_silence(&self, id: &str, duration: Span) -> Result<Option<Timestamp>, Error> {
        let request = pb::SilenceRequest {
            problem: id.to_owned(),
            duration_ms: duration.0,
            request_id: request_id(),
        };
        let response = self.call(Idempotent::Yes, &request, |c, r| async move {
            TroubleshootingClient::new(c).silence(r).await
        });
        Ok(response.await?.until.map(Timestamp))
    }
}
