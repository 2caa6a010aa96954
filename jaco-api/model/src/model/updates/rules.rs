//! The rules for updates: a deployment's own in `jaco.yaml`, and the cluster's defaults.

use serde::{Deserialize, Serialize};

use super::UpdatePolicy;
use crate::model::{DeploymentName, InvalidSetting, ServiceName, Span, Timestamp};

const DAY_SECONDS: u64 = 24 * 3600;
const MIN_RETENTION: Span = Span::secs(3600);
const MAX_EXCEPTIONS: usize = 200;

/// The rules of `jaco.yaml`, as one service stores them. An absent value follows the cluster.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct UpdateRules {
    /// The policy of the deployment.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub policy: Option<UpdatePolicy>,
    /// The cron expression of [`UpdatePolicy::Schedule`].
    #[serde(skip_serializing_if = "Option::is_none")]
    pub schedule: Option<String>,
    /// The time zone of the schedule.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub timezone: Option<String>,
    /// The time for which the cluster must have seen an image before the schedule installs it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub min_age: Option<Span>,
    /// True if `include` lists this service, and false if `except` does.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub include: Option<bool>,
    /// Whether an apply that changes an image takes a safety point.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub safety_point: Option<bool>,
}

/// The cluster's settings for updates.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct UpdateSettings {
    /// The policy of the deployments that have none.
    pub policy: UpdatePolicy,
    /// The cron expression of [`UpdatePolicy::Schedule`].
    pub schedule: Option<String>,
    /// The time zone of schedules.
    pub timezone: String,
    /// The default of [`UpdateRules::min_age`].
    pub min_age: Span,
    /// The deployments and services that are left out, such as `shop` or `blog/db`.
    pub exceptions: Vec<String>,
    /// The time for which a safety point is kept.
    pub retention: Span,
    /// The time of the last change. A schedule does not make up for earlier times.
    pub changed_at: Timestamp,
}

impl Default for UpdateSettings {
    fn default() -> Self {
        Self {
            policy: UpdatePolicy::Check,
            schedule: None,
            timezone: "UTC".to_owned(),
            min_age: Span(0),
            exceptions: Vec::new(),
            retention: Span::secs(30 * DAY_SECONDS),
            changed_at: Timestamp(0),
        }
    }
}

impl UpdateSettings {
    /// The keys of the settings.
    pub const KEYS: [&'static str; 5] = [
        "updates",
        "updates_timezone",
        "updates_min_age",
        "updates_except",
        "safety_point_retention",
    ];
    /// The longest minimum age and retention.
    pub const MAX_DURATION: Span = Span::secs(366 * DAY_SECONDS);

    /// Lists the keys with their values.
    pub fn entries(&self) -> impl Iterator<Item = (&'static str, String)> {
        Self::KEYS.into_iter().zip([
            self.schedule.clone().unwrap_or_else(|| self.policy.to_string()),
            self.timezone.clone(),
            self.min_age.to_string(),
            self.exceptions.join(","),
            self.retention.to_string(),
        ])
    }

    /// Returns the settings with one of the [`Self::KEYS`] changed. An empty value restores the
    /// default. Schedules and time zones are not checked, because versions may judge them differently.
    ///
    /// # Errors
    /// Fails if the value does not fit the key.
    pub fn with(&self, key: &str, value: &str) -> Result<Self, InvalidSetting> {
        let default = Self::default().entries().find(|(name, _)| *name == key);
        let Some((key, default)) = default else {
            let known = Self::KEYS.join(", ");
            return Err(InvalidSetting::Unknown { key: key.to_owned(), known });
        };
        let value = if value.trim().is_empty() { &default } else { value.trim() };
        let refuse = |expected| InvalidSetting::Value { key, value: value.to_owned(), expected };
        let parse_span = |min: Span| {
            let span = value.to_lowercase().parse().ok();
            span.filter(|span| (min..=Self::MAX_DURATION).contains(span))
        };

        let mut next = self.clone();
        match key {
            "updates" => {
                let expected = "off, check, notify or a cron expression such as \"0 4 * * sun\"";
                next.policy = UpdatePolicy::from_value(value).ok_or_else(|| refuse(expected))?;
                next.schedule = (next.policy == UpdatePolicy::Schedule).then(|| value.to_owned());
            }
            "updates_timezone" => next.timezone = value.to_owned(),
            "updates_min_age" => {
                let expected = "a duration of up to a year, such as 3d";
                next.min_age = parse_span(Span(0)).ok_or_else(|| refuse(expected))?;
            }
            "updates_except" => {
                let expected = "up to 200 deployments and services, such as shop,blog/db";
                next.exceptions = parse_exceptions(value).ok_or_else(|| refuse(expected))?;
            }
            _ => {
                let expected = "a duration from an hour to a year, such as 30d";
                next.retention = parse_span(MIN_RETENTION).ok_or_else(|| refuse(expected))?;
            }
        }
        Ok(next)
    }

    /// Returns whether a service is among the exceptions.
    #[must_use]
    pub fn excepts(&self, deployment: &DeploymentName, service: &ServiceName) -> bool {
        let id = format!("{deployment}/{service}");
        self.exceptions.iter().any(|exception| exception == deployment.as_str() || *exception == id)
    }
}

impl UpdatePolicy {
    /// Returns the policy that a value of `updates` stands for: a word, or a cron expression.
    #[doc(hidden)]
    #[must_use]
    pub fn from_value(value: &str) -> Option<Self> {
        match value.trim().to_lowercase().as_str() {
            "off" | "false" | "no" => Some(Self::Off),
            "check" => Some(Self::Check),
            "notify" => Some(Self::Notify),
            other => other.contains([' ', '\t', '@']).then_some(Self::Schedule),
        }
    }
}

fn parse_exceptions(value: &str) -> Option<Vec<String>> {
    let mut names = Vec::new();
    for name in value.split([',', ' ']).filter(|name| !name.is_empty()) {
        let mut parts = name.splitn(2, '/');
        parts.next()?.parse::<DeploymentName>().ok()?;
        parts.next().map(str::parse::<ServiceName>).transpose().ok()?;
        names.push(name.to_owned());
    }
    (names.len() <= MAX_EXCEPTIONS).then_some(names)
}
