//! The released functions on a [`ManifestDocument`], and earlier names. Each converts, and calls its counterpart in `typed`.

use std::collections::BTreeMap;

use jaco_model::model::{
    BindAllowlist, DeploymentDefinition, Difference, ManifestDocument, PreviewSpec,
};

use super::{
    Checked, Diagnostic, HostRight, Source, StorageBindings, StorageRequest, check_resolved,
    preview, typed,
};

fn to_definition(document: &ManifestDocument) -> DeploymentDefinition {
    document.clone().into()
}

fn to_checked(checked: typed::CheckedManifest) -> Checked {
    Checked { document: checked.document.into(), warnings: checked.warnings }
}

/// Checks a resolved manifest on the daemon. A `$` has no special meaning, and attributes that name files of the
/// client (`env_file`, `label_file`, `extends`, `include`) are refused. Problems of the compose file do not quote
/// its lines, because these contain values of variables.
///
/// # Errors
/// All problems of both files, with warnings: those of `jaco.yaml` first, each ordered by position.
pub fn check(jaco: &Source, compose: &Source) -> Result<Checked, Vec<Diagnostic>> {
    let (checked, _) = check_resolved(jaco, compose, None, None)?;
    Ok(to_checked(checked))
}

/// Does the same as [`check`], and also returns the storage that the manifest asks for.
///
/// # Errors
/// The same as [`check`].
pub fn read_storage(
    jaco: &Source,
    compose: &Source,
) -> Result<(Checked, StorageRequest), Vec<Diagnostic>> {
    let (checked, request) = typed::read_storage(jaco, compose, None)?;
    Ok((to_checked(checked), request))
}

/// Does the same as [`check`], with the storage that the cluster has chosen.
///
/// # Errors
/// The same as [`check`].
pub fn check_with_storage(
    jaco: &Source,
    compose: &Source,
    storage: &StorageBindings,
) -> Result<Checked, Vec<Diagnostic>> {
    typed::check_with_storage(jaco, compose, storage, None).map(to_checked)
}

/// Replaces the passwords of routes by `•••`.
#[must_use]
pub fn mask_passwords(document: &ManifestDocument) -> ManifestDocument {
    typed::mask_passwords(&to_definition(document)).into()
}

/// Replaces every value that may be secret by `•••`: environment, arguments, contents of secrets and configs,
/// options of drivers, passwords.
#[must_use]
pub fn mask(document: &ManifestDocument) -> ManifestDocument {
    typed::mask(&to_definition(document)).into()
}

/// Does the same as [`mask`], and also replaces the values of headers, labels, annotations and the options of network
/// attachments. Proxies read passwords from labels. JACO's own labels stay.
#[must_use]
pub fn mask_for_viewers(document: &ManifestDocument) -> ManifestDocument {
    typed::mask_for_viewers(&to_definition(document)).into()
}

/// Returns the differences between two documents: services, networks, volumes, routes, certificates, in this
/// order.
///
/// Without `old`, everything is new. Values that may be secret are replaced by `•••` unless `show_secrets` is set;
/// the passwords of routes always are.
#[must_use]
pub fn diff(
    old: Option<&ManifestDocument>,
    new: &ManifestDocument,
    show_secrets: bool,
) -> Vec<Difference> {
    let old = old.map(to_definition);
    typed::diff(old.as_ref(), &to_definition(new), show_secrets)
}

/// Lists the rights that a manifest requires, the most dangerous first. Mounting a path that `allowed` covers
/// requires none.
#[must_use]
pub fn host_rights(document: &ManifestDocument, allowed: &BindAllowlist) -> Vec<HostRight> {
    typed::host_rights(&to_definition(document), allowed)
}

/// Returns the variables of an isolated preview: `JACO_PREVIEW` and, if it has routes, `JACO_URL`, `JACO_DOMAIN` and
/// `JACO_URL_<SERVICE>`.
#[must_use]
pub fn list_preview_variables(
    document: &ManifestDocument,
    spec: &PreviewSpec,
) -> BTreeMap<String, String> {
    preview::list_preview_variables(&to_definition(document), spec)
}

/// Does the same as [`check`]. [`host_rights`] returns the rights that a manifest requires.
///
/// # Errors
/// The same as [`check`].
#[deprecated(
    note = "rights do not affect the validity of a manifest: use `check` and `host_rights`"
)]
#[doc(hidden)]
pub fn check_allowing(
    jaco: &Source,
    compose: &Source,
    _allowed: &BindAllowlist,
) -> Result<Checked, Vec<Diagnostic>> {
    check(jaco, compose)
}
