//! The ids by which requests refer to volumes, transfers, copies and backups.
//!
//! Each kind of id has its own type, so that one cannot be passed for another. They accept any
//! string: the cluster assigns ids, and only it knows whether one exists.

use std::fmt;

use serde::{Deserialize, Serialize};

use super::{
    VolumeDetails,
    backup::VolumeBackup,
    transfer::{VolumeCopy, VolumeRef, VolumeTransfer},
};

macro_rules! id {
    ($(#[$doc:meta])* $name:ident) => {
        $(#[$doc])*
        #[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
        #[serde(transparent)]
        pub struct $name(String);

        impl $name {
            /// Returns the id as a string.
            #[must_use]
            pub fn as_str(&self) -> &str {
                &self.0
            }
        }

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.pad(&self.0)
            }
        }

        impl AsRef<str> for $name {
            fn as_ref(&self) -> &str {
                &self.0
            }
        }

        impl From<String> for $name {
            fn from(id: String) -> Self {
                Self(id)
            }
        }

        impl From<&str> for $name {
            fn from(id: &str) -> Self {
                Self(id.to_owned())
            }
        }

        impl From<&$name> for $name {
            fn from(id: &$name) -> Self {
                id.clone()
            }
        }
    };
}

id! {
    /// The id of a volume, such as `shop/data`. Requests also accept the volume's name in the
    /// container engine.
    VolumeId
}
id! {
    /// The id of a transfer.
    TransferId
}
id! {
    /// The id of a copy of volumes.
    CopyId
}
id! {
    /// The id of a backup of volumes, or an unambiguous beginning of that id.
    VolumeBackupId
}

impl VolumeDetails {
    /// Returns the typed form of [`id`](Self::id).
    #[must_use]
    pub fn volume_id(&self) -> VolumeId {
        VolumeId(self.id.clone())
    }
}

impl VolumeRef {
    /// Returns the typed form of [`id`](Self::id).
    #[must_use]
    pub fn volume_id(&self) -> VolumeId {
        VolumeId(self.id.clone())
    }
}

impl VolumeBackup {
    /// Returns the typed form of [`id`](Self::id).
    #[must_use]
    pub fn backup_id(&self) -> VolumeBackupId {
        VolumeBackupId(self.id.clone())
    }
}

impl VolumeCopy {
    /// Returns the typed form of [`id`](Self::id).
    #[must_use]
    pub fn copy_id(&self) -> CopyId {
        CopyId(self.id.clone())
    }
}

impl VolumeTransfer {
    /// Returns the typed form of [`id`](Self::id).
    #[must_use]
    pub fn transfer_id(&self) -> TransferId {
        TransferId(self.id.clone())
    }

    /// Returns the id of the copy that keeps the data which the transfer has replaced, if any.
    #[must_use]
    pub fn previous_data(&self) -> CopyId {
        CopyId(self.id.clone())
    }
}
