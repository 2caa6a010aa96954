//! The cluster's setting `traefik_config`: the options and middlewares of a Traefik that ran
//! outside of the deployments.

use std::collections::BTreeMap;

use jaco_model::diagnostic::Diagnostic;

use super::{
    objects::{self, ObjectKey, ObjectKind, ObjectOrigin, TraefikObject},
    options::{OBJECT_SECTIONS, Refusal, WrittenOption, flatten, split_list},
    proxy::{ProxySettings, is_harmless},
};
use crate::{
    report::{Mark, ProblemList, cut},
    without_bom,
    yaml::{self, YamlNode},
};

const SETTING: &str = "traefik_config";

/// A valid hash that no password is known to have.
const HIDDEN_HASH: &str = "{SHA}HiddenHiddenHiddenHiddenHid=";
const HIDDEN_VALUE: &str = "hidden";
/// The parts of keys whose values may be secret.
const SECRET_KEYS: [&str; 6] = [
    "customrequestheaders.",
    "customresponseheaders.",
    "digestauth.",
    "plugin.",
    "redis.",
    "tls.key",
];

pub(super) struct SharedConfig {
    /// The options of entry points and providers.
    pub(super) start_options: Vec<WrittenOption>,
    /// The options of middlewares, transports and TLS.
    object_options: Vec<WrittenOption>,
}

impl SharedConfig {
    pub(super) fn parse(text: &str) -> Result<Self, Vec<Diagnostic>> {
        let text = without_bom(text);
        let mut report = ProblemList::new(SETTING, text);
        if is_toml(text) {
            let message = format!("`{SETTING}` must be YAML, not TOML");
            report.error_hint(Mark::default(), message, "write the same options in YAML");
        } else if let Some(root) = yaml::read_file(0, text, yaml::Tags::Merging, &mut report) {
            match Self::read(root) {
                Ok(config) => return Ok(config),
                Err(reason) => report.error(Mark::default(), format!("`{SETTING}`: {reason}")),
            }
        }
        Err(report.finish())
    }

    fn read(mut root: YamlNode) -> Result<Self, Refusal> {
        let labels = root.take("labels").map(|entry| read_labels(&entry.value));
        let all = flatten(&root)?.into_iter().chain(labels.unwrap_or_default());
        let (mut object_options, mut start_options): (Vec<_>, Vec<_>) =
            all.partition(|option| OBJECT_SECTIONS.contains(&option.section().as_str()));

        ProxySettings::read(&start_options, None)?;
        start_options.retain(|option| !is_harmless(option));
        check_objects(&object_options)?;

        let is_used = |key: ObjectKey<'_>| {
            !matches!(key.kind, ObjectKind::Router(_) | ObjectKind::Service(_))
        };
        object_options.retain(|option| ObjectKey::parse(&option.key).is_some_and(is_used));
        Ok(Self { start_options, object_options })
    }

    pub(super) fn list_objects(&self) -> Vec<TraefikObject> {
        objects::group(&self.object_options, &ObjectOrigin::Setting)
    }
}

/// Returns whether a text has the heading of a table, such as `[http.middlewares]`.
fn is_toml(text: &str) -> bool {
    text.lines().any(|line| line.starts_with('[') && line.trim_end().ends_with(']'))
}

/// Returns the labels of a list or a mapping from a compose file, without their root.
fn read_labels(node: &YamlNode) -> Vec<WrittenOption> {
    let listed = node.items().iter().filter_map(|item| item.as_text()?.split_once('='));
    let mapped =
        node.entries().iter().map(|entry| (&*entry.key, entry.value.as_text().unwrap_or("")));

    let mut labels = Vec::new();
    for (key, value) in listed.chain(mapped) {
        let Some(key) = key.strip_prefix("traefik.") else { continue };
        let label = WrittenOption::new(key, value.replace("$$", "$"));
        if OBJECT_SECTIONS.contains(&label.section().as_str()) {
            labels.push(label);
        }
    }
    labels
}

/// Refuses what would be dropped although it may protect something.
fn check_objects(options: &[WrittenOption]) -> Result<(), Refusal> {
    // Certificates and their stores are of no use here.
    let is_unknown = |option: &&WrittenOption| {
        option.section() != "tls" && ObjectKey::parse(&option.key).is_none()
    };
    if let Some(unknown) = options.iter().find(is_unknown) {
        return Err(format!("`{}` is not an option of Traefik", cut(&unknown.key)));
    }

    for object in objects::group(options, &ObjectOrigin::Setting) {
        let is_dashboard = object.option("service").is_some_and(super::service::is_dashboard);
        if matches!(object.kind, ObjectKind::Router(_)) && !is_dashboard {
            return Err(format!(
                "the router `{}` would have no effect; remove it, and write it as a route of a \
                 deployment",
                cut(&object.name)
            ));
        }
    }
    Ok(())
}

/// Checks a value of the setting `traefik_config`.
///
/// # Errors
/// The problems of its YAML, or the first option that cannot be used.
pub fn check_traefik_config(text: &str) -> Result<(), Vec<Diagnostic>> {
    SharedConfig::parse(text)?;
    Ok(())
}

/// Returns a value of the setting `traefik_config` with one option on each line, and with
/// placeholders for its secrets. Labels translate with it as they do with the original.
#[must_use]
pub fn mask_traefik_config(text: &str) -> String {
    let Ok(config) = SharedConfig::parse(text) else { return String::new() };
    let mut lines = BTreeMap::new();
    for option in config.start_options.iter().chain(&config.object_options) {
        lines.insert(&option.key, mask_value(option));
    }

    let mut masked = String::new();
    for (key, value) in lines {
        let is_plain =
            key.bytes().all(|byte| byte.is_ascii_alphanumeric() || b".-_".contains(&byte));
        let key = if is_plain { key.clone() } else { quote(key) };
        masked.push_str(&format!("{key}: {}\n", quote(&value)));
    }
    masked
}

fn quote(text: &str) -> String {
    serde_json::Value::from(text).to_string()
}

fn mask_value(option: &WrittenOption) -> String {
    let key = option.key.to_ascii_lowercase();
    if key.ends_with("basicauth.users") {
        let mask = |user: &str| match user.split_once(':') {
            Some((name, _)) => format!("{name}:{HIDDEN_HASH}"),
            None => HIDDEN_VALUE.to_owned(),
        };
        return split_list(&option.value).map(mask).collect::<Vec<_>>().join(",");
    }

    // An empty value removes a header.
    let is_secret = SECRET_KEYS.iter().any(|part| key.contains(part)) && !option.value.is_empty();
    let authority = option.value.split('/').nth(2).unwrap_or_default();
    let has_login = key.ends_with("forwardauth.address") && authority.contains('@');
    if is_secret || has_login {
        return HIDDEN_VALUE.to_owned();
    }
    option.value.clone()
}
