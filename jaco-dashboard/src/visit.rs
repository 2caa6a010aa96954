//! Gives a page its client and its parameters.

use std::{collections::BTreeMap, fmt::Display, str::FromStr, sync::Arc, time::Duration};

use globset::Glob;
use jaco_client::{
    ApiError, Client, Error, ErrorCode, ProblemQuery, ProblemReport, UsageQuery,
    model::{
        ClusterProblem, DeploymentName, Principal, ProblemSubject, ReplicaId, Role, ServiceName,
        Span, Timestamp, UsageHistory,
    },
};
use jiff::tz::TimeZone;

use crate::sessions::SessionState;

const DEFAULT_PERIOD: Span = Span::secs(3600);
/// The timeline looks further back, because events are rare.
const DEFAULT_TIMELINE_PERIOD: Span = Span::secs(86_400);
const MIN_GRAPH_PERIOD: Duration = Duration::from_secs(60);

/// The fields of a query or a form. Empty fields count as absent.
#[derive(Default)]
pub(crate) struct Fields(BTreeMap<String, String>);

impl Fields {
    pub(crate) fn decode(encoded: &[u8]) -> Self {
        let pairs = form_urlencoded::parse(encoded).into_owned();
        Self(pairs.filter(|(_, value)| !value.is_empty()).collect())
    }

    /// Adds other fields, which replace those with the same keys.
    pub(crate) fn extend(&mut self, other: Self) {
        self.0.extend(other.0);
    }

    /// Returns a field, or an empty string if it is absent.
    pub(crate) fn text(&self, key: &str) -> &str {
        self.0.get(key).map_or("", |value| value.trim())
    }

    /// Parses a field that must be present.
    pub(crate) fn require<T: FromStr<Err: Display>>(&self, key: &str) -> Result<T, Error> {
        self.text(key).parse().map_err(|error| {
            refuse(ErrorCode::ValidationFailed, format!("`{key}` is invalid: {error}"))
        })
    }

    /// Parses a field that may be absent.
    pub(crate) fn parse<T: FromStr<Err: Display>>(&self, key: &str) -> Result<Option<T>, Error> {
        if !self.0.contains_key(key) {
            return Ok(None);
        }
        Ok(Some(self.require(key)?))
    }
}

/// A deployment or one of its services, which URLs name as `shop` or `shop/web`.
pub(crate) struct ServiceSelection {
    pub(crate) deployment: DeploymentName,
    pub(crate) service: Option<ServiceName>,
}

impl ServiceSelection {
    pub(crate) fn parse(name: &str) -> Result<Self, Error> {
        Ok(match name.split_once('/') {
            Some((deployment, service)) => {
                Self { deployment: deployment.parse()?, service: Some(service.parse()?) }
            }
            None => Self { deployment: name.parse()?, service: None },
        })
    }

    pub(crate) fn includes(&self, service: &ServiceName) -> bool {
        self.service.as_ref().is_none_or(|selected| selected == service)
    }
}

/// Returns an error of the dashboard itself.
pub(crate) fn refuse(code: ErrorCode, message: impl Into<String>) -> Error {
    // The usual hint of a code is for the command line.
    let hint = if code == ErrorCode::Conflict { "go back, and check the page again" } else { "" };
    ApiError::new(code, message).with("hint", hint).into()
}

/// Returns the relative URL of a page.
pub(crate) fn link(page: &str, fields: &[(&str, &str)]) -> String {
    let query = form_urlencoded::Serializer::new(String::new()).extend_pairs(fields).finish();
    format!("./{page}?{query}")
}

/// Returns the relative URL of a page about a deployment, a service, a volume or the like.
pub(crate) fn link_to(page: &str, name: &str) -> String {
    link(page, &[("name", name)])
}

/// Returns the time that is some length before another.
pub(crate) fn before(at: Timestamp, length: Duration) -> Timestamp {
    Timestamp(at.0.saturating_sub(Span::from(length).0))
}

/// One request of a signed-in user.
pub(crate) struct Visit {
    pub(crate) client: Client,
    /// The user, once the node has accepted the token. This decides only which buttons are shown;
    /// the cluster authorizes every call.
    pub(crate) who: Option<Principal>,
    /// The problems. Every page needs them, because they show whether the rest of it is current.
    pub(crate) problems: ProblemReport,
    pub(crate) page: String,
    pub(crate) fields: Fields,
    pub(crate) form_key: String,
    pub(crate) now: Timestamp,
    /// The time zone of the browser.
    pub(crate) zone: TimeZone,
    pub(crate) session: Arc<SessionState>,
    pub(crate) has_terminal: bool,
}

impl Visit {
    /// Reads as much about the problems as the page shows.
    pub(crate) async fn read_problems(&mut self) -> Result<(), Error> {
        let mut query = ProblemQuery::default();
        query.skip_remedies =
            !matches!(self.page.as_str(), "" | "deployment" | "nodes" | "incident");
        query.ended_since = match self.page.as_str() {
            "" => Some(before(self.now, Duration::from_hours(24))),
            "timeline" => Some(self.since()?),
            "incident" | "incidents" | "search" => Some(Timestamp(0)),
            _ => None,
        };
        self.problems = self.client.problem_report(&query).await?;
        Ok(())
    }

    pub(crate) fn list_problems(&self) -> impl Iterator<Item = &ClusterProblem> {
        self.problems.current.iter()
    }

    /// Lists the current problems, followed by the ended ones that the page has read.
    pub(crate) fn list_incidents(&self) -> impl Iterator<Item = &ClusterProblem> {
        self.list_problems().chain(&self.problems.ended)
    }

    /// Formats a time in the browser's time zone, with a pattern of `strftime`.
    pub(crate) fn format_time(&self, at: Timestamp, pattern: &str) -> String {
        let instant = jiff::Timestamp::from_millisecond(at.0.cast_signed()).unwrap_or_default();
        instant.to_zoned_datetime(self.zone.clone()).strftime(pattern).to_string()
    }

    /// Returns whether the user has a role for a deployment, or for the cluster itself.
    pub(crate) fn has_role(&self, role: Role, deployment: Option<&str>) -> bool {
        self.who.as_ref().is_some_and(|who| who.role >= role) && !self.is_outside_limit(deployment)
    }

    pub(crate) fn offers_terminal(&self, replica: &ReplicaId) -> bool {
        self.has_terminal && self.has_role(Role::Deployer, Some(replica.deployment.as_str()))
    }

    /// Returns the problem that a subject has or follows from, unless it has recovered.
    pub(crate) fn find_problem(&self, subject: &ProblemSubject) -> Option<&ClusterProblem> {
        self.list_problems()
            .find(|problem| problem.recovered_at.is_none() && problem.concerns(subject))
    }

    /// Returns whether the node reaches no leader, so that what it shows may have changed.
    pub(crate) fn is_outdated(&self) -> bool {
        self.find_problem(&ProblemSubject::Leader).is_some()
    }

    pub(crate) fn is_in_maintenance(&self, deployment: &DeploymentName) -> bool {
        self.problems.in_maintenance.contains(deployment)
    }

    /// Returns whether the user's token is limited to other deployments. `None` stands for the
    /// cluster itself.
    fn is_outside_limit(&self, deployment: Option<&str>) -> bool {
        let Some(who) = self.who.as_ref().filter(|who| !who.deployments.is_empty()) else {
            return false;
        };
        let mut globs = who.deployments.iter().flat_map(|glob| Glob::new(glob));
        !deployment.is_some_and(|name| globs.any(|glob| glob.compile_matcher().is_match(name)))
    }

    /// Returns the URL of this page with another value of one field.
    pub(crate) fn link_with(&self, key: &str, value: &str) -> String {
        self.link_other(&self.page, key, value)
    }

    /// Does the same for another page.
    pub(crate) fn link_other(&self, page: &str, key: &str, value: &str) -> String {
        // `after` belongs to one update of a log, `done` to one action, and `form_key` is a secret.
        let omitted = [key, "after", "done", "form_key"];

        let mut fields = Vec::new();
        for (key, value) in &self.fields.0 {
            if !omitted.contains(&key.as_str()) {
                fields.push((key.as_str(), value.as_str()));
            }
        }
        fields.push((key, value));

        link(page, &fields)
    }

    /// Returns the period that the page shows.
    pub(crate) fn period(&self) -> Result<Span, Error> {
        let default =
            if self.page == "timeline" { DEFAULT_TIMELINE_PERIOD } else { DEFAULT_PERIOD };
        Ok(self.fields.parse("period")?.unwrap_or(default))
    }

    /// Returns the beginning of the period that the page shows.
    pub(crate) fn since(&self) -> Result<Timestamp, Error> {
        Ok(Timestamp(self.now.0.saturating_sub(self.period()?.0)))
    }

    /// Reads the usage of the nodes, and of one deployment's services or else of all deployments.
    pub(crate) async fn read_usage(
        &self,
        points: u32,
        deployment: Option<&DeploymentName>,
    ) -> Result<UsageHistory, Error> {
        let mut query = UsageQuery::new(self.period()?.to_std(), points);
        query.deployment = deployment.cloned();
        query.by_deployment = deployment.is_none();
        let usage = self.client.usage_history(&query).await?;

        // The page of a deployment has no graphs of nodes.
        let mut shown = Vec::from_iter(usage.services.values());
        if deployment.is_none() {
            shown.extend(usage.nodes.values());
        }

        let first_values = shown.iter().filter_map(|s| s.points.iter().position(Option::is_some));
        let empty_steps = first_values.min().unwrap_or(0);
        if empty_steps == 0 {
            return Ok(usage);
        }

        // The graphs of something new begin with its first values, at a finer resolution.
        let empty_time = usage.step.to_std() * empty_steps as u32;
        query.period = query.period.saturating_sub(empty_time).max(MIN_GRAPH_PERIOD);
        self.client.usage_history(&query).await
    }
}
