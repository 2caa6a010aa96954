//! Gives a page its client and its parameters.

use std::{collections::BTreeMap, fmt::Display, str::FromStr, time::Duration};

use jaco_client::{
    ApiError, Client, Error, ErrorCode, UsageQuery,
    model::{DeploymentName, Principal, Span, Timestamp, UsageHistory},
};

const MIN_PERIOD: Duration = Duration::from_secs(60);

/// The fields of a query or a form. Empty ones count as absent.
#[derive(Default)]
pub(crate) struct Fields(pub(crate) BTreeMap<String, String>);

impl Fields {
    pub(crate) fn decode(text: &[u8]) -> Self {
        Self(
            form_urlencoded::parse(text)
                .into_owned()
                .filter(|(_, value)| !value.is_empty())
                .collect(),
        )
    }

    pub(crate) fn text(&self, key: &str) -> &str {
        self.0.get(key).map_or("", |value| value.trim())
    }

    pub(crate) fn require<T: FromStr<Err: Display>>(&self, key: &str) -> Result<T, Error> {
        self.text(key).parse().map_err(|error| {
            refuse(ErrorCode::ValidationFailed, format!("`{key}` is invalid: {error}"))
        })
    }

    pub(crate) fn parse<T: FromStr<Err: Display>>(&self, key: &str) -> Result<Option<T>, Error> {
        self.0.contains_key(key).then(|| self.require(key)).transpose()
    }
}

pub(crate) fn refuse(code: ErrorCode, message: impl Into<String>) -> Error {
    ApiError::new(code, message).with("hint", "go back, and check the page again").into()
}

/// Returns the relative URL of a page.
pub(crate) fn link(page: &str, fields: &[(&str, &str)]) -> String {
    format!(
        "./{page}?{}",
        form_urlencoded::Serializer::new(String::new()).extend_pairs(fields).finish()
    )
}

/// Returns `None` if the node is too old for a call.
pub(crate) fn if_supported<T>(result: Result<T, Error>) -> Result<Option<T>, Error> {
    match result {
        Err(error) if error.code() == Some(ErrorCode::VersionMismatch) => Ok(None),
        other => other.map(Some),
    }
}

pub(crate) struct Visit {
    pub(crate) client: Client,
    /// Decides only which buttons are shown; the cluster authorizes every call. Absent if the node does not say.
    pub(crate) who: Option<Principal>,
    pub(crate) page: String,
    pub(crate) fields: Fields,
    pub(crate) form_key: String,
    pub(crate) now: Timestamp,
}

impl Visit {
    /// Returns the URL of this page with another value of one field.
    pub(crate) fn link_with(&self, key: &str, value: &str) -> String {
        let others = self
            .fields
            .0
            .iter()
            .map(|(key, value)| (&**key, &**value))
            .filter(|(other, _)| ![key, "after", "form_key"].contains(other));
        link(&self.page, &Vec::from_iter(others.chain([(key, value)])))
    }

    /// Returns the period that the page shows.
    pub(crate) fn period(&self) -> Result<Span, Error> {
        Ok(self.fields.parse("period")?.unwrap_or(Span::secs(if self.page == "timeline" {
            86_400
        } else {
            3600
        })))
    }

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
        let usage = if_supported(self.client.usage_history(&query).await)?.unwrap_or_default();
        // The graphs of something new begin with its first values.
        let series =
            usage.services.values().chain(usage.nodes.values().filter(|_| deployment.is_none()));
        match series.filter_map(|series| series.points.iter().position(Option::is_some)).min() {
            Some(empty @ 1..) => {
                query.period =
                    query.period.saturating_sub(usage.step.to_std() * empty as u32).max(MIN_PERIOD);
                self.client.usage_history(&query).await
            }
            _ => Ok(usage),
        }
    }
}
