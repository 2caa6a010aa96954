//! The identity of data. Names are for people: a volume that merely has the same name is other data.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::transfer::TransferKind;
use crate::model::{Digest, Identity, StorageName, Timestamp};

/// The number of hexadecimal digits of an id.
const ID_CHARS: usize = 24;

/// One line of writes. It begins with an empty volume, or where other data was installed.
#[doc(hidden)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Lineage {
    /// Its identifier.
    pub id: String,
    /// The id of its first ancestor, or its own if it has none.
    pub origin: String,
    /// The id of the lineage from which it has forked.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub parent: Option<String>,
    /// The instant of the fork, or the creation of the empty volume.
    pub began_at: Timestamp,
    /// The identity whose change has created it; absent for data from before 0.1.3.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub creator: Option<Identity>,
    /// The kind of the transfer that has begun it; absent for an empty volume.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub source: Option<TransferKind>,
}

impl Lineage {
    /// Begins the lineage of an empty volume. The seed must never repeat.
    #[must_use]
    pub fn new(seed: &str, at: Timestamp, creator: Option<Identity>) -> Self {
        let mut id = Digest::of(format!("lineage {seed}").as_bytes()).to_string();
        id.truncate(ID_CHARS);
        Self { origin: id.clone(), id, parent: None, began_at: at, creator, source: None }
    }

    /// Returns the lineage of data from before 0.1.3. Volumes, copies and backups of that time have
    /// only their name in common, so it derives from the name, and none of them needs a migration.
    #[must_use]
    pub fn inherited(name: &StorageName) -> Self {
        Self::new(&format!("inherited {name}"), Timestamp(0), None)
    }

    /// Begins a lineage with the data that this one had at an instant.
    #[must_use]
    pub fn fork(&self, seed: &str, instant: Timestamp, creator: Option<Identity>) -> Self {
        let parent = Some(self.id.clone());
        Self { origin: self.origin.clone(), parent, ..Self::new(seed, instant, creator) }
    }

    /// Returns whether `other` is this lineage, its parent or its first ancestor. It records no others.
    #[must_use]
    pub fn refers_to(&self, other: &Self) -> bool {
        self.id == other.id || self.origin == other.id || self.parent.as_ref() == Some(&other.id)
    }

    /// Returns whether both descend from the same empty volume.
    #[must_use]
    pub fn is_related_to(&self, other: &Self) -> bool {
        self.origin == other.origin
    }
}

/// The lineages of the volumes of a copy, a backup or a transfer, by the names in revisions.
#[doc(hidden)]
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Lineages(pub BTreeMap<StorageName, Lineage>);

impl Lineages {
    /// Returns the lineage of a volume. One that was not recorded is from before 0.1.3.
    #[must_use]
    pub fn of(&self, name: &StorageName) -> Lineage {
        self.0.get(name).cloned().unwrap_or_else(|| Lineage::inherited(name))
    }

    /// Returns whether none was recorded.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

/// Tells a directory of a host from another one at the same path, such as an empty mount point. A
/// mark inside it would be visible to containers.
#[doc(hidden)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DirectoryIdentity {
    /// Its absolute path.
    pub path: String,
    /// Its inode number, which a later directory may get again.
    pub inode: u64,
    /// The time of its creation in nanoseconds, if its file system records that.
    pub created_at: Option<u64>,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn forks_stay_related_and_a_reused_name_does_not() {
        let first = Lineages::default().of(&"jaco_shop_data".into());
        let restored = first.fork("restore", Timestamp(5), None);
        let promoted = restored.fork("failover", Timestamp(9), None);

        assert!(promoted.is_related_to(&first) && promoted.id != restored.id);
        assert_eq!(promoted.parent, Some(restored.id));
        assert!(!Lineage::new("jaco_shop_data", Timestamp(9), None).is_related_to(&first));
    }
}
