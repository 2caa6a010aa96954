//! Checks a manifest that the client has resolved, as the daemon does.

use std::fmt;

use jaco_model::model::DeploymentDefinition;

use crate::{
    Diagnostic, Source, StorageBindings, StorageRequest, check_resolved, report::ProblemList,
    volumes, without_bom, yaml,
};

/// A valid manifest.
#[derive(Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Checked {
    /// The resulting definition.
    pub document: DeploymentDefinition,
    /// Things that are accepted but probably not intended.
    pub warnings: Vec<Diagnostic>,
    /// True if some of its routes come from Traefik's labels.
    pub has_label_routes: bool,
}

// Manifests may contain secrets, so only names and sizes are shown.
impl fmt::Debug for Checked {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let deployment = &self.document.deployment;
        write!(f, "Checked({deployment}, {} warnings)", self.warnings.len())
    }
}

/// Explains the first mistake in a file that is not valid YAML, for the readers of other files.
#[must_use]
pub fn explain_yaml(source: &Source) -> Option<Diagnostic> {
    let text = without_bom(&source.text);
    let mut report = ProblemList::new(&source.name, text);
    yaml::read(text, &mut report);
    report.finish().into_iter().next()
}

/// Checks a resolved manifest on the daemon. A `$` has no special meaning, and attributes that name
/// files of the client (`env_file`, `label_file`, `extends`, `include`) are refused. Problems of the
/// compose file do not quote its lines, because these contain values of variables.
///
/// # Errors
/// All problems of both files, with warnings: those of `jaco.yaml` first, each ordered by position.
pub fn check(jaco: &Source, compose: &Source) -> Result<Checked, Vec<Diagnostic>> {
    let (checked, _) = check_resolved(jaco, compose, None, None)?;
    Ok(checked)
}

/// Checks a resolved manifest, and returns it with the storage that it asks for.
/// `traefik_config` is the cluster's setting of that name.
///
/// # Errors
/// The same as [`check`].
pub fn read_storage(
    jaco: &Source,
    compose: &Source,
    traefik_config: Option<&str>,
) -> Result<(Checked, StorageRequest), Vec<Diagnostic>> {
    let (checked, draft) = check_resolved(jaco, compose, None, traefik_config)?;
    let request = volumes::request(&draft, &checked.document);
    Ok((checked, request))
}

/// Checks a resolved manifest with the storage that the cluster has chosen.
///
/// # Errors
/// The same as [`check`].
pub fn check_with_storage(
    jaco: &Source,
    compose: &Source,
    storage: &StorageBindings,
    traefik_config: Option<&str>,
) -> Result<Checked, Vec<Diagnostic>> {
    let (checked, _) = check_resolved(jaco, compose, Some(storage), traefik_config)?;
    Ok(checked)
}

/// Returns whether a `jaco.yaml` turns Traefik's labels into routes, and therefore depends on the
/// setting `traefik_config`.
#[must_use]
pub fn translates_labels(jaco: &Source) -> bool {
    let text = without_bom(&jaco.text);
    let root = yaml::read(text, &mut ProblemList::new(&jaco.name, text));
    root.is_some_and(|root| root.get("routes_from_labels").is_some_and(|value| !value.is_null()))
}
