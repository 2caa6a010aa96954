//! The ways in which a command can harm data or clients.

use std::{fmt, str::FromStr};

use serde::{Deserialize, Serialize};

use crate::{
    diagnostic::{Diagnostic, DiagnosticTopic},
    error::{ApiError, ErrorCode},
};

/// Detail of `confirmation_required` that lists the hazards.
const HAZARDS_DETAIL: &str = "hazards";
/// A way in which a command would harm data or clients. It fails with `confirmation_required` unless the caller allows it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum Hazard {
    /// A service would write to a volume to which a service with the same image in another deployment writes, or a second
    /// container would write to the files of a database.
    VolumeShared,
    /// Containers that JACO does not manage, usually Docker Compose's, still write to a volume that would be taken over.
    /// Or the version that a rollback with data undoes may still run on a node that is down.
    VolumeInUse,
    /// Changed driver options need a new, empty volume, and the old volume holds data.
    VolumeRecreated,
    /// The deployment's name comes from a directory, and the deployment has no service in common with the manifest.
    ProjectReplaced,
    /// A running job would be stopped for its next version. An apply that does not allow this waits for the job.
    JobInterrupted,
    /// A route or a published port that works would lead to a port on which the running containers do not listen.
    PortClosed,
    /// Existing data would lose its backups, its standing copy, its failover or its safety points, or
    /// become disposable.
    ProtectionWeakened,
    /// A restore would leave out a volume to which the same container writes.
    VolumeLeftOut,
    /// A volume from the trash would replace one that was created since.
    VolumeReplaced,
    /// A service would lose its data, or start on empty or older data although other data exists.
    VolumeDetached,
    /// A commit would deploy a service without the value that a variable has had.
    VariableLost,
    /// An update could not be undone completely, because the deployment writes to data that a safety
    /// point cannot contain.
    PartialSafetyPoint,
    /// An older image, or one whose update was rolled back, would start on data that it may damage.
    ImageDowngraded,
}

impl Hazard {
    /// All hazards.
    pub const ALL: &[Self] = &[
        Self::VolumeShared,
        Self::VolumeInUse,
        Self::VolumeRecreated,
        Self::ProjectReplaced,
        Self::JobInterrupted,
        Self::PortClosed,
        Self::ProtectionWeakened,
        Self::VolumeLeftOut,
        Self::VolumeReplaced,
        Self::VolumeDetached,
        Self::VariableLost,
        Self::PartialSafetyPoint,
        Self::ImageDowngraded,
    ];

    /// Returns the stable name, as `--allow` takes it.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::VolumeShared => "volume-shared",
            Self::VolumeInUse => "volume-in-use",
            Self::VolumeRecreated => "volume-recreated",
            Self::ProjectReplaced => "project-replaced",
            Self::JobInterrupted => "job-interrupted",
            Self::PortClosed => "port-closed",
            Self::ProtectionWeakened => "protection-weakened",
            Self::VolumeLeftOut => "volume-left-out",
            Self::VolumeReplaced => "volume-replaced",
            Self::VolumeDetached => "volume-detached",
            Self::VariableLost => "variable-lost",
            Self::PartialSafetyPoint => "partial-safety-point",
            Self::ImageDowngraded => "image-downgraded",
        }
    }

    /// Creates the warning by which a dry run, or an apply that allows the hazard, reports it.
    #[must_use]
    pub fn to_warning(self, message: String, hint: String) -> Diagnostic {
        let topic = Some(DiagnosticTopic::Hazard(self));
        Diagnostic { topic, ..Diagnostic::of_cluster(message, Some(hint)) }
    }

    /// Returns the hazard that a warning describes, if any.
    #[must_use]
    pub fn from_warning(warning: &Diagnostic) -> Option<Self> {
        match warning.topic {
            Some(DiagnosticTopic::Hazard(hazard)) => Some(hazard),
            _ => None,
        }
    }

    /// Creates the error `confirmation_required` from the warnings that describe hazards. Returns `None` if there are none.
    #[must_use]
    pub fn to_error<'a>(warnings: impl IntoIterator<Item = &'a Diagnostic>) -> Option<ApiError> {
        Self::refuse("apply it", warnings)
    }

    /// Works like [`Self::to_error`] for any command. `action` completes "to … anyway".
    #[doc(hidden)]
    #[must_use]
    pub fn refuse<'a>(
        action: &str,
        warnings: impl IntoIterator<Item = &'a Diagnostic>,
    ) -> Option<ApiError> {
        let mut hazards = Vec::new();
        let mut messages = Vec::new();
        let mut hints = Vec::new();
        for warning in warnings {
            let Some(hazard) = Self::from_warning(warning) else { continue };
            push_once(&mut hazards, hazard.as_str());
            push_once(&mut messages, &warning.message);
            if let Some(hint) = &warning.hint {
                push_once(&mut hints, hint);
            }
        }
        if hazards.is_empty() {
            return None;
        }
        let hazards = hazards.join(",");
        let hints = hints.join("; ");
        let hint = format!("{hints}; to {action} anyway, pass `--allow {hazards}`");
        let error = ApiError::new(ErrorCode::ConfirmationRequired, messages.join("; "));
        Some(error.with(HAZARDS_DETAIL, hazards).with("hint", hint))
    }

    /// Returns the hazards for which an apply was refused. The list is empty for other errors.
    #[must_use]
    pub fn from_error(error: &ApiError) -> Vec<Self> {
        let names = error.details.get(HAZARDS_DETAIL).into_iter().flat_map(|all| all.split(','));
        names.filter_map(|name| name.parse().ok()).collect()
    }
}

fn push_once<'a>(list: &mut Vec<&'a str>, item: &'a str) {
    if !list.contains(&item) {
        list.push(item);
    }
}

impl fmt::Display for Hazard {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.as_str())
    }
}

/// The error for a string that is not the name of a [`Hazard`].
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error(
    "unknown hazard {0:?}; the hazards are {names}",
    names = Hazard::ALL.iter().map(|hazard| hazard.as_str()).collect::<Vec<_>>().join(", ")
)]
pub struct UnknownHazard(String);

impl FromStr for Hazard {
    type Err = UnknownHazard;

    /// Parses a name in any letter case, with hyphens or underscores.
    fn from_str(name: &str) -> Result<Self, UnknownHazard> {
        let plain = name.trim().to_ascii_lowercase().replace('_', "-");
        let found = Self::ALL.iter().find(|hazard| hazard.as_str() == plain);
        found.copied().ok_or_else(|| UnknownHazard(name.to_owned()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_error_names_each_hazard_once_with_the_option_that_allows_it() {
        let warning = |hazard: Hazard, text: &str| hazard.to_warning(text.into(), "stop".into());
        let other = Diagnostic::of_cluster("harmless".into(), None);
        assert_eq!(Hazard::to_error([&other]), None);
        let all = [
            warning(Hazard::VolumeShared, "a"),
            other,
            warning(Hazard::VolumeShared, "b"),
            warning(Hazard::VolumeInUse, "c"),
        ];
        let error = Hazard::to_error(&all).unwrap();
        assert_eq!(error.message, "a; b; c");
        let hint = "stop; to apply it anyway, pass `--allow volume-shared,volume-in-use`";
        assert_eq!(error.hint(), Some(hint));
        assert_eq!(Hazard::from_error(&error), [Hazard::VolumeShared, Hazard::VolumeInUse]);
    }

    #[test]
    fn a_name_is_read_in_any_spelling() {
        assert_eq!("Volume_Shared".parse(), Ok(Hazard::VolumeShared));
        assert!("all".parse::<Hazard>().unwrap_err().to_string().contains("project-replaced"));
    }
}
