//! Describes what the agent has put into the volume of a sent directory. Pure.
//!
//! Names, kinds and contents count. Owners, modes and times do not, because entrypoints change
//! them.

use std::{collections::BTreeSet, fmt, os::unix::ffi::OsStrExt as _, path::Path};

use jaco_model::model::Digest;

use super::{
    archive::{EntryKind, SentEntry, SentTree, list_parents},
    mount_points::MountPoint,
};

/// Identifies an entry of a tree with its content.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct EntryId {
    /// The digest of its path, kind and size, by which most foreign files are recognised without
    /// reading them.
    outline: Digest,
    content: Digest,
}

fn digest_outline(path: &Path, kind: EntryKind, size: u64) -> Digest {
    Digest::of(&[&[kind as u8][..], &size.to_be_bytes(), path.as_os_str().as_bytes()].concat())
}

impl EntryId {
    pub(super) fn new(path: &Path, kind: EntryKind, content: &[u8]) -> Self {
        let outline = digest_outline(path, kind, content.len() as u64);
        Self { outline, content: Digest::of(content) }
    }

    pub(super) fn from_sent(path: &Path, entry: &SentEntry) -> Self {
        Self::new(path, entry.kind, &entry.content)
    }
}

/// The entries that a volume has as long as no container has written to it. The default describes
/// an empty volume.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct DeliveryFingerprint {
    /// The archive that was delivered completely.
    pub(super) archive: Option<Digest>,
    /// True from the first change of a delivery to its last.
    pub(super) is_unfinished: bool,
    /// The entries that must exist.
    pub(super) required: BTreeSet<EntryId>,
    /// The entries that an unfinished delivery adds or removes. They may exist.
    transient: BTreeSet<EntryId>,
    /// The mount points that were ever needed, with their parents. They may exist.
    pub(super) mount_points: BTreeSet<EntryId>,
}

impl DeliveryFingerprint {
    /// Returns the fingerprint after the delivery of a tree.
    pub(super) fn with_delivered(&self, sent: &SentTree) -> Self {
        let required = sent.entries.iter().map(|(path, entry)| EntryId::from_sent(path, entry));
        Self {
            archive: Some(sent.digest),
            required: required.collect(),
            mount_points: self.mount_points.clone(),
            ..Self::default()
        }
    }

    /// Returns the fingerprint that holds at every moment of the change from this one to `next`.
    pub(super) fn with_unfinished(&self, next: &Self) -> Self {
        Self {
            archive: None,
            is_unfinished: true,
            required: &self.required & &next.required,
            transient: &self.transient | &(&self.required ^ &next.required),
            mount_points: next.mount_points.clone(),
        }
    }

    /// Permits an empty directory or file at each mount point.
    pub(super) fn with_mount_points(mut self, points: &[MountPoint]) -> Self {
        for MountPoint { path, .. } in points {
            let directories = list_parents(path).chain([path.as_path()]);
            self.mount_points
                .extend(directories.map(|p| EntryId::new(p, EntryKind::Directory, b"")));
            self.mount_points.insert(EntryId::new(path, EntryKind::File, b""));
        }
        self
    }

    fn name_sets(&self) -> [(&'static str, &BTreeSet<EntryId>); 3] {
        [
            ("required", &self.required),
            ("transient", &self.transient),
            ("mount", &self.mount_points),
        ]
    }

    /// Returns whether an entry is from the agent.
    pub(super) fn permits(&self, entry: &EntryId) -> bool {
        self.name_sets().iter().any(|(_, set)| set.contains(entry))
    }

    /// Returns whether an entry may be from the agent, depending on its content.
    pub(super) fn may_permit(&self, path: &Path, kind: EntryKind, size: u64) -> bool {
        let outline = digest_outline(path, kind, size);
        let with_content = |byte| EntryId { outline, content: Digest([byte; 32]) };
        let any_content = with_content(u8::MIN)..=with_content(u8::MAX);
        self.name_sets().iter().any(|(_, set)| set.range(any_content.clone()).next().is_some())
    }

    /// Parses the stored form. Returns `None` if it is damaged.
    pub(super) fn from_record(record: &str) -> Option<Self> {
        let mut parsed = Self::default();
        for line in record.lines() {
            match line.split(' ').collect::<Vec<_>>()[..] {
                ["unfinished"] => parsed.is_unfinished = true,
                ["archive", digest] => parsed.archive = Some(digest.parse().ok()?),
                [set, outline, content] => {
                    let set = match set {
                        "required" => &mut parsed.required,
                        "transient" => &mut parsed.transient,
                        "mount" => &mut parsed.mount_points,
                        _ => return None,
                    };
                    set.insert(EntryId {
                        outline: outline.parse().ok()?,
                        content: content.parse().ok()?,
                    });
                }
                _ => return None,
            }
        }
        Some(parsed)
    }
}

/// Writes the stored form.
impl fmt::Display for DeliveryFingerprint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.is_unfinished {
            writeln!(f, "unfinished")?;
        }
        if let Some(digest) = self.archive {
            writeln!(f, "archive {digest}")?;
        }
        for (name, set) in self.name_sets() {
            for id in set {
                writeln!(f, "{name} {} {}", id.outline, id.content)?;
            }
        }
        Ok(())
    }
}
