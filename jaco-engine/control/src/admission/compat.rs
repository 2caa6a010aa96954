//! The functions of admission that take or return released types, and earlier names. Only released programs use them.

#![allow(deprecated, reason = "these items use each other")]

use std::collections::BTreeSet;

use jaco_manifest::{Diagnostic, Source};
use jaco_model::{
    error::ApiError,
    model::{DeploymentName, Difference, ManifestDocument, Principal, Revision},
};
use jaco_state::{
    command::{ApplyDeployment, Command},
    seal::Keyring,
    state::State,
};

use super::{
    AdmittedManifest, PathsOfNodes, TokenRequest, admit_manifest, describe_effects,
    open_definition, set_stopped,
};

/// The released form of [`AdmittedManifest`].
#[derive(Debug)]
#[deprecated(since = "0.1.3", note = "use `AdmittedManifest`")]
#[doc(hidden)]
pub struct Admitted {
    /// The parsed manifest.
    pub document: ManifestDocument,
    /// Warnings about parts that have no effect or are probably mistakes.
    pub warnings: Vec<Diagnostic>,
    command: ApplyDeployment,
    admitted: AdmittedManifest,
}

impl Admitted {
    fn new(admitted: AdmittedManifest) -> Self {
        Self {
            document: admitted.document.clone().into(),
            warnings: admitted.warnings.clone(),
            command: admitted.command.clone().into(),
            admitted,
        }
    }

    /// Returns the current form, with the changes that the caller has made to the public fields.
    fn to_current(&self) -> AdmittedManifest {
        let mut admitted = self.admitted.clone();
        admitted.document = self.document.clone().into();
        admitted.warnings.clone_from(&self.warnings);
        admitted
    }

    /// Converts the manifest into the command that activates it.
    #[must_use]
    pub fn into_command(self) -> Command {
        self.admitted.into_command()
    }

    /// Returns the command that activates the manifest.
    #[must_use]
    pub fn command(&self) -> &ApplyDeployment {
        &self.command
    }

    /// Lists the paths of hosts that the services mount.
    #[must_use]
    pub fn host_paths(&self) -> BTreeSet<String> {
        self.to_current().host_paths()
    }

    /// Restricts the services to the nodes that have the paths they mount.
    ///
    /// # Errors
    /// The same as [`AdmittedManifest::follow_paths`].
    pub fn follow_paths(&mut self, state: &State, found: &PathsOfNodes) -> Result<(), ApiError> {
        let mut admitted = self.to_current();
        admitted.follow_paths(state, found)?;
        *self = Self::new(admitted);
        Ok(())
    }
}

/// Does the same as [`admit_manifest`], with the released types.
///
/// # Errors
/// The same as [`admit_manifest`].
#[deprecated(since = "0.1.3", note = "use `admit_manifest`")]
#[doc(hidden)]
pub fn apply(
    state: &State,
    who: &Principal,
    keyring: &Keyring,
    jaco: &Source,
    compose: &Source,
) -> Result<Admitted, ApiError> {
    admit_manifest(state, who, keyring, jaco, compose).map(Admitted::new)
}

/// Does the same as [`describe_effects`], with the released types.
#[deprecated(since = "0.1.3", note = "use `describe_effects`")]
#[doc(hidden)]
pub fn describe(state: &State, admitted: &Admitted, differences: &mut Vec<Difference>) {
    describe_effects(state, &admitted.to_current(), differences);
}

/// Does the same as [`open_definition`], with the released types.
///
/// # Errors
/// The same as [`open_definition`].
#[deprecated(since = "0.1.3", note = "use `open_definition`")]
#[doc(hidden)]
pub fn document_of(
    state: &State,
    keyring: &Keyring,
    deployment: &DeploymentName,
    revision: &Revision,
) -> Result<ManifestDocument, ApiError> {
    open_definition(state, keyring, deployment, &revision.into()).map(ManifestDocument::from)
}

/// Former name of [`TokenRequest`].
#[deprecated(since = "0.1.1", note = "renamed to `TokenRequest`")]
#[doc(hidden)]
pub type Wish = TokenRequest;

/// Former name of [`set_stopped`].
///
/// # Errors
/// `permission_denied`, `deployment_not_found`.
#[deprecated(since = "0.1.1", note = "renamed to `set_stopped`")]
#[doc(hidden)]
pub fn hold(
    state: &State,
    who: &Principal,
    deployment: DeploymentName,
    stopped: bool,
) -> Result<Command, ApiError> {
    set_stopped(state, who, deployment, stopped)
}
