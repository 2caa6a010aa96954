//! The ids of volumes, transfers, copies and backups, and the names of storage.
//!
//! Each kind of id has its own type, so that one cannot be passed for another or compared with it.
//! They accept any string: the cluster assigns ids, only it knows whether one exists, and whatever
//! a release has stored must remain readable.

use std::{borrow::Borrow, convert::Infallible, fmt, ops::Deref, str::FromStr};

use serde::{Deserialize, Serialize};

use super::{backup::VolumeBackup, transfer::VolumeTransfer};
use crate::model::DeploymentName;

macro_rules! id {
    ($(#[$doc:meta])* $name:ident) => {
        $(#[$doc])*
        #[derive(Clone, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
        #[serde(transparent)]
        pub struct $name(String);

        impl $name {
            /// Returns the id as a string.
            #[must_use]
            pub fn as_str(&self) -> &str {
                &self.0
            }
        }

        impl fmt::Debug for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                fmt::Debug::fmt(&self.0, f)
            }
        }

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.pad(&self.0)
            }
        }

        impl Deref for $name {
            type Target = str;

            fn deref(&self) -> &str {
                &self.0
            }
        }

        impl Borrow<str> for $name {
            fn borrow(&self) -> &str {
                &self.0
            }
        }

        impl PartialEq<str> for $name {
            fn eq(&self, other: &str) -> bool {
                self.0 == other
            }
        }

        impl PartialEq<&str> for $name {
            fn eq(&self, other: &&str) -> bool {
                self.0 == *other
            }
        }

        impl From<$name> for String {
            fn from(id: $name) -> Self {
                id.0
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

        impl FromStr for $name {
            type Err = Infallible;

            fn from_str(id: &str) -> Result<Self, Infallible> {
                Ok(id.into())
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
    /// The name of a volume's storage: its name in the container engine, such as `jaco_shop_data`.
    ///
    /// A directory of one node is named `<node>:<path>`. In a schedule, an absolute path stands for
    /// that directory on whichever node runs the service.
    StorageName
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

impl VolumeId {
    /// Creates the id of a deployment's volume.
    #[must_use]
    pub fn new(deployment: &DeploymentName, key: &str) -> Self {
        Self(format!("{deployment}/{key}"))
    }

    /// Returns the name of the volume within its deployment, such as `data` or `./data`.
    #[must_use]
    pub fn key(&self) -> &str {
        self.0.split_once('/').map_or("", |(_deployment, key)| key)
    }
}

impl VolumeBackup {
    /// Returns the typed form of [`id`](Self::id).
    #[must_use]
    pub fn backup_id(&self) -> VolumeBackupId {
        VolumeBackupId(self.id.clone())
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
