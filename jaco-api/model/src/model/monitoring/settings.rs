//! The settings for messages.

use serde::{Deserialize, Serialize};

use crate::model::{InvalidSetting, is_deceptive};

const MAX_NAME_CHARS: usize = 40;
const MAX_URL_BYTES: usize = 200;

/// The cluster settings that tell the recipients of a message where it comes from.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct MonitoringSettings {
    /// The name of the cluster; empty for the name of its oldest node.
    pub cluster_name: String,
    /// The URL of the dashboard; empty for the address at which the leader serves it.
    pub dashboard_url: String,
}

impl MonitoringSettings {
    /// The keys of the settings.
    pub const KEYS: [&'static str; 2] = ["cluster_name", "dashboard_url"];

    /// Lists the keys with their values.
    pub fn entries(&self) -> impl Iterator<Item = (&'static str, String)> {
        Self::KEYS.into_iter().zip([self.cluster_name.clone(), self.dashboard_url.clone()])
    }

    /// Returns the settings with one of the [`Self::KEYS`] changed.
    ///
    /// # Errors
    /// Fails if the value does not fit the key.
    pub fn with(&self, key: &str, value: &str) -> Result<Self, InvalidSetting> {
        let value = value.trim().to_owned();
        let refuse = |key, expected| InvalidSetting::Value { key, value: value.clone(), expected };

        if key == "cluster_name" {
            if value.chars().count() > MAX_NAME_CHARS || value.contains(is_deceptive) {
                return Err(refuse("cluster_name", "one line of at most 40 characters"));
            }
            return Ok(Self { cluster_name: value, ..self.clone() });
        }

        let rest = value.strip_prefix("https://").or_else(|| value.strip_prefix("http://"));
        let is_allowed = |c: char| c.is_ascii_alphanumeric() || "-._~:/[]%?=&".contains(c);
        let has_host =
            |rest: &str| rest.starts_with(|c: char| c.is_ascii_alphanumeric() || c == '[');
        let is_url = rest.is_some_and(|rest| has_host(rest) && rest.chars().all(is_allowed));
        if !(value.is_empty() || is_url) || value.len() > MAX_URL_BYTES {
            return Err(refuse("dashboard_url", "a URL such as https://jaco.example.com:7443"));
        }
        Ok(Self { dashboard_url: value, ..self.clone() })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_that_could_forge_a_message_are_refused() {
        let settings = MonitoringSettings::default();
        for (key, value, is_valid) in [
            ("cluster_name", " Zürich prod\r\n", true),
            ("cluster_name", "prod\nRun: rm", false),
            ("dashboard_url", "https://[fd00::1]:7443/", true),
            ("dashboard_url", "", true),
            ("dashboard_url", "ops.example", false),
            ("dashboard_url", "https://a.example|click", false),
        ] {
            assert_eq!(settings.with(key, value).is_ok(), is_valid, "{value:?}");
        }
    }
}
