//! Tells apart the cases that share an error code.
//!
//! Programs and scripts compare codes, and an older client reads an unknown code as `internal`. An
//! error therefore never gets another code. It gets a subcode, which older clients see as a detail.

use std::fmt;

use super::{ApiError, ErrorCode};

/// The key of the subcode in [`ApiError::details`].
const DETAIL_KEY: &str = "subcode";

macro_rules! subcodes {
    ($($(#[doc = $doc:literal])* $variant:ident = $name:literal in $code:ident;)*) => {
        /// A specific case of an [`ErrorCode`]. The text form is stable.
        #[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
        #[non_exhaustive]
        pub enum ErrorSubcode { $($(#[doc = $doc])* $variant,)* }

        impl ErrorSubcode {
            /// All subcodes, in the order of the documentation.
            pub const ALL: &[Self] = &[$(Self::$variant,)*];

            /// Returns the stable `snake_case` name.
            #[must_use]
            pub const fn as_str(self) -> &'static str {
                match self { $(Self::$variant => $name,)* }
            }

            /// Returns the code of the errors that have this subcode.
            #[must_use]
            pub const fn code(self) -> ErrorCode {
                match self { $(Self::$variant => ErrorCode::$code,)* }
            }

            /// Returns its description, which is also the text of the documentation page.
            #[must_use]
            pub const fn meaning(self) -> &'static str {
                match self { $(Self::$variant => concat!($($doc),*).trim_ascii(),)* }
            }
        }
    };
}

subcodes! {
    /// The notification target does not exist.
    NotificationTargetNotFound = "notification_target_not_found" in ValidationFailed;
    /// The transfer does not exist, or the volume has no running transfer.
    TransferNotFound = "transfer_not_found" in VolumeNotFound;
    /// The copy does not exist, is incomplete, or does not contain the volume.
    CopyNotFound = "copy_not_found" in VolumeNotFound;
    /// Several nodes have a volume with this id, and the request does not select one of them.
    VolumeAmbiguous = "volume_ambiguous" in TransferFailed;
    /// The volume's kind, state or configuration does not allow this transfer.
    VolumeNotTransferable = "volume_not_transferable" in TransferFailed;
    /// The volume is not a directory that its node can read, but for example a tmpfs.
    VolumeNotCopyable = "volume_not_copyable" in TransferFailed;
    /// The target node cannot take the volume, or the cluster has found no node that can.
    TargetUnsuitable = "target_unsuitable" in TransferFailed;
    /// The volume has no backup or dump, or none up to the requested time.
    BackupNotFound = "backup_not_found" in TransferFailed;
    /// A repository that may have the requested backup cannot be read at the moment.
    BackupUnavailable = "backup_unavailable" in TransferFailed;
    /// The request fits several backups, or the newest one may be of an empty namesake.
    BackupAmbiguous = "backup_ambiguous" in TransferFailed;
    /// The backup is a dump, which only the database's own client can restore.
    BackupIsDump = "backup_is_dump" in TransferFailed;
    /// A standing copy cannot be promoted while the volume's node is up.
    SourceNotDown = "source_not_down" in TransferFailed;
    /// The volume has no standing copy on which its services could start.
    CopyNotPromotable = "copy_not_promotable" in TransferFailed;
    /// The transfer had started, and then failed or was cancelled.
    TransferAborted = "transfer_aborted" in TransferFailed;
    /// The download of an archive or a dump ended before it was complete.
    DownloadIncomplete = "download_incomplete" in TransferFailed;
    /// A route from Traefik labels has no port in its labels, its compose file or its image.
    RoutePortUnknown = "route_port_unknown" in ValidationFailed;
    /// The cluster follows no Git repository with this name.
    RepoNotFound = "repo_not_found" in ValidationFailed;
    /// A Git repository or its branch cannot be read.
    RepoUnreadable = "repo_unreadable" in ValidationFailed;
    /// An image could not be built from a commit.
    BuildFailed = "build_failed" in ValidationFailed;
    /// A safety point cannot be taken or restored now.
    SafetyPointUnavailable = "safety_point_unavailable" in Conflict;
    /// The deployment has no safety point for its last update, or for this revision.
    SafetyPointNotFound = "safety_point_not_found" in NoPreviousRevision;
}

impl fmt::Display for ErrorSubcode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.as_str())
    }
}

impl ApiError {
    /// Creates an error with a subcode and the code that it belongs to.
    pub fn from_subcode(subcode: ErrorSubcode, message: impl Into<String>) -> Self {
        Self::new(subcode.code(), message).with(DETAIL_KEY, subcode)
    }

    /// Adds a subcode if the error has the matching code and no subcode yet.
    #[must_use]
    pub fn or_subcode(self, subcode: ErrorSubcode) -> Self {
        if self.code != subcode.code() || self.details.contains_key(DETAIL_KEY) {
            return self;
        }
        self.with(DETAIL_KEY, subcode)
    }

    /// Returns the subcode, or `None` if the error has none that this version knows.
    #[must_use]
    pub fn subcode(&self) -> Option<ErrorSubcode> {
        let name = self.details.get(DETAIL_KEY)?;
        ErrorSubcode::ALL.iter().copied().find(|subcode| subcode.as_str() == name)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_subcode_never_changes_the_code() {
        for subcode in ErrorSubcode::ALL {
            let error = ApiError::from_subcode(*subcode, "refused");
            assert_eq!(error.code, subcode.code());
            assert_eq!(error.subcode(), Some(*subcode));
        }

        let other = ApiError::new(ErrorCode::DiskFull, "full");
        assert_eq!(other.clone().or_subcode(ErrorSubcode::TargetUnsuitable), other);
    }

    #[test]
    fn the_subcode_of_a_newer_version_is_passed_on() {
        let newer = ApiError::new(ErrorCode::TransferFailed, "refused").with(DETAIL_KEY, "newer");

        assert_eq!(newer.subcode(), None);
        assert_eq!(newer.clone().or_subcode(ErrorSubcode::TransferAborted), newer);
    }
}
