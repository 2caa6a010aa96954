//! Helpers to resolve, check and render manifests.

use std::collections::BTreeMap;

use jaco_manifest::{
    Checked, Diagnostic, FileProblem, Files, ManifestFile, Resolved, Source, check, render, resolve,
};
use jaco_model::model::{ContainerSpec, DeploymentDefinition, ServiceDefinition};

/// Files in memory, next to a manifest in `/srv/app`.
#[derive(Default)]
pub(crate) struct Memory(pub(crate) BTreeMap<String, String>);

impl Memory {
    pub(crate) fn with(files: &[(&str, &str)]) -> Self {
        Self(files.iter().map(|(k, v)| (format!("/srv/app/{k}"), (*v).to_owned())).collect())
    }
}

impl Files for Memory {
    fn read(&self, path: &str) -> Result<String, FileProblem> {
        self.0.get(path).cloned().ok_or(FileProblem::NotFound)
    }
    fn directory(&self, _: ManifestFile) -> Option<String> {
        Some("/srv/app".to_owned())
    }
}

pub(crate) fn jaco(text: &str) -> Source {
    Source { name: "jaco.yaml".to_owned(), text: text.to_owned() }
}

pub(crate) fn compose(text: &str) -> Source {
    Source { name: "compose.yml".to_owned(), text: text.to_owned() }
}

pub(crate) const NAME: &str = "deployment: shop\n";

pub(crate) fn resolved(jaco_text: &str, compose_text: &str, files: &dyn Files) -> Resolved {
    match resolve(&jaco(jaco_text), &compose(compose_text), files) {
        Ok(resolved) => {
            same_when_checked(&resolved);
            resolved
        }
        Err(problems) => panic!("{}", render(&problems, false)),
    }
}

/// Checks that the daemon gets the same document from the resolved files.
pub(crate) fn same_when_checked(resolved: &Resolved) {
    let Checked { document, .. } = check(&jaco(&resolved.jaco), &compose(&resolved.compose))
        .unwrap_or_else(|p| panic!("{}\n{}", resolved.compose, render(&p, false)));
    assert_eq!(document, resolved.document, "{}", resolved.compose);
}

pub(crate) fn document(compose_text: &str) -> DeploymentDefinition {
    resolved(NAME, compose_text, &Memory::default()).document
}

pub(crate) fn service(compose_text: &str, name: &str) -> (ServiceDefinition, ContainerSpec) {
    document(compose_text).services[name].clone()
}

pub(crate) fn problems(jaco_text: &str, compose_text: &str) -> Vec<Diagnostic> {
    match resolve(&jaco(jaco_text), &compose(compose_text), &Memory::default()) {
        Ok(resolved) => resolved.warnings,
        Err(problems) => problems,
    }
}

/// Returns the messages and hints of all problems, and whether one is an error.
pub(crate) fn report(jaco_text: &str, compose_text: &str) -> (String, bool) {
    let found = problems(jaco_text, compose_text);
    let lines = found.iter().map(|problem| {
        format!("{}; {}\n", problem.message, problem.hint.as_deref().unwrap_or_default())
    });
    (
        lines.collect(),
        found.iter().any(|problem| problem.severity == jaco_manifest::Severity::Error),
    )
}

#[track_caller]
pub(crate) fn assert_error(jaco_text: &str, compose_text: &str, phrase: &str) {
    let (text, failed) = report(jaco_text, compose_text);
    assert!(
        failed && text.contains(phrase),
        "{jaco_text}{compose_text}\nlacks the error {phrase:?}:\n{text}"
    );
}

#[track_caller]
pub(crate) fn assert_warning(jaco_text: &str, compose_text: &str, phrase: &str) {
    let (text, failed) = report(jaco_text, compose_text);
    assert!(
        !failed && text.contains(phrase),
        "{jaco_text}{compose_text}\nlacks the warning {phrase:?}:\n{text}"
    );
}

/// Returns a compose file whose service `web` has these keys. `rest` continues the mapping of services.
pub(crate) fn web_with(keys: &str, rest: &str) -> String {
    format!("services:\n  web: {{image: 'app:1', {keys}}}\n{rest}\n")
}
