//! The functions of this crate for the engine, which works on [`DeploymentDefinition`].
//!
//! The functions of the same names at the root of the crate do the same for the released `ManifestDocument`. Programs use those:
//! this module can change with every release.

use std::fmt;

use jaco_model::model::{DeploymentDefinition, Password, RouteSettings};

use crate::{Diagnostic, Source, StorageBindings, StorageRequest, check_resolved, volumes};
pub use crate::{
    diff::{diff, mask, mask_for_viewers, mask_passwords},
    privilege::host_rights,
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
}

// Manifests may contain secrets, so only names and sizes are shown.
impl fmt::Debug for CheckedManifest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let deployment = &self.document.deployment;
        write!(f, "CheckedManifest({deployment}, {} warnings)", self.warnings.len())
    }
}

/// Checks a resolved manifest, and returns it with the storage that it asks for.
///
/// # Errors
/// The same as [`check`](crate::check).
pub fn read_storage(
    jaco: &Source,
    compose: &Source,
) -> Result<(CheckedManifest, StorageRequest), Vec<Diagnostic>> {
    let (checked, draft) = check_resolved(jaco, compose, None)?;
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
) -> Result<CheckedManifest, Vec<Diagnostic>> {
    let (checked, _) = check_resolved(jaco, compose, Some(storage))?;
    Ok(checked)
}
