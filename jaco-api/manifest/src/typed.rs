//! The functions of this crate for the engine, which works on [`DeploymentDefinition`].
//!
//! The functions of the same names at the root of the crate do the same for the released `ManifestDocument`. Programs use those:
//! this module can change with every release.

use std::fmt;

use jaco_model::model::{DeploymentDefinition, Password, RouteSettings};

use crate::{
    Diagnostic, Source, StorageBindings, StorageRequest, check_resolved, report::ProblemList,
    volumes, without_bom, yaml,
};
pub use crate::{
    diff::{diff, mask, mask_for_viewers, mask_passwords},
    privilege::host_rights,
    traefik::{check_traefik_config, mask_traefik_config},
};

/// A valid manifest.
#[derive(Clone, PartialEq, Eq)]
pub struct CheckedManifest {
    /// The resulting definition.
    pub document: DeploymentDefinition,
    /// Things that are accepted but probably not intended.
    pub warnings: Vec<Diagnostic>,
    /// The options of the routes that jaco.yaml lists itself. The others come from labels or ports.
    pub written_routes: Vec<RouteSettings<Password>>,
    /// True if some of its routes come from Traefik's labels.
    pub has_label_routes: bool,
}

// Manifests may contain secrets, so only names and sizes are shown.
impl fmt::Debug for CheckedManifest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let deployment = &self.document.deployment;
        write!(f, "CheckedManifest({deployment}, {} warnings)", self.warnings.len())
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

/// Checks a resolved manifest, and returns it with the storage that it asks for.
/// `traefik_config` is the cluster's setting of that name.
///
/// # Errors
/// The same as [`check`](crate::check).
pub fn read_storage(
    jaco: &Source,
    compose: &Source,
    traefik_config: Option<&str>,
) -> Result<(CheckedManifest, StorageRequest), Vec<Diagnostic>> {
    let (checked, draft) = check_resolved(jaco, compose, None, traefik_config)?;
    let request = volumes::request(&draft, &checked.document);
    Ok((checked, request))
}

/// Checks a resolved manifest with the storage that the cluster has chosen.
///
/// # Errors
/// The same as [`check`](crate::check).
pub fn check_with_storage(
    jaco: &Source,
    compose: &Source,
    storage: &StorageBindings,
    traefik_config: Option<&str>,
) -> Result<CheckedManifest, Vec<Diagnostic>> {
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
