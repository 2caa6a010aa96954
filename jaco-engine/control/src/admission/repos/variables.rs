//! Finds the values that a commit lacks, usually because Git ignores `.env`.

use std::collections::BTreeMap;

use jaco_manifest::Diagnostic;
use jaco_model::model::{DeploymentDefinition, Hazard, ServiceName, units};

use super::CommitApply;

/// Parts of the names of variables that hold credentials.
const CREDENTIAL_WORDS: [&str; 4] = ["PASS", "SECRET", "TOKEN", "KEY"];

impl CommitApply {
    /// Returns the hazard of a commit that would take values away from the `active` services.
    pub(in crate::admission) fn find_lost_variables(
        &self,
        active: &DeploymentDefinition,
        next: &DeploymentDefinition,
    ) -> Option<Diagnostic> {
        let mut lost = Vec::new();
        for service in next.services.keys() {
            let values = list_values(next, service);
            for (name, old) in list_values(active, service) {
                if self.is_lost(name, &old, values.get(name).map(String::as_str)) {
                    lost.push(format!("{name} of {service}"));
                }
            }
        }
        if lost.is_empty() {
            return None;
        }

        let message = format!("a variable seems to be missing for {}", units::join(lost));
        let repo = &self.source.repo;
        let hint = format!("store all variables with `jaco repo set {repo} --env-file FILE`");
        Some(Hazard::VariableLost.to_warning(message, hint))
    }

    fn is_lost(&self, name: &str, old: &str, new: Option<&str>) -> bool {
        if old.is_empty() || new == Some(old) {
            return false;
        }

        // Neither a default, as in `${PASSWORD:-example}`, nor an optional `env_file` gets a warning.
        let name = name.to_ascii_uppercase();
        if self.takes_over && CREDENTIAL_WORDS.iter().any(|word| name.contains(word)) {
            return true;
        }
        self.has_unset_variables && new.is_some_and(|new| is_subsequence(new, old))
    }
}

/// Returns the environment and the command of a service.
fn list_values<'a>(
    document: &'a DeploymentDefinition,
    service: &ServiceName,
) -> BTreeMap<&'a str, String> {
    let Some((_, container)) = document.services.get(service) else { return BTreeMap::new() };
    let variables = container.environment.iter();
    let variables =
        variables.map(|(name, value)| (name.as_str(), value.clone().unwrap_or_default()));
    let command = container.command.as_ref().map(|words| ("the command", words.join(" ")));
    variables.chain(command).collect()
}

/// Returns whether leaving out some characters of `whole` yields `part`.
fn is_subsequence(part: &str, whole: &str) -> bool {
    let mut rest = whole.chars();
    part.chars().all(|wanted| rest.any(|found| found == wanted))
}
