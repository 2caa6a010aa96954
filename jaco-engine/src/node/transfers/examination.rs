//! Decides whether some storage has the data that its row expects. Pure.

use jaco_control::admission::{is_database_writer, open_definition};
use jaco_model::model::{CopyPolicy, DirectoryIdentity, Lineage};
use jaco_state::{
    seal::Keyring,
    state::{DataHistory, RestoreCheck, State, StorageCondition, VolumeRecord},
};

/// What is at the place of a recorded volume.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Storage {
    Absent,
    /// A tmpfs.
    Memory,
    /// Something else that is not a directory, such as a file of the host.
    Uncopyable,
    /// A directory of the host.
    Directory(FoundDirectory),
    /// Storage that this process cannot see.
    Unreachable,
    /// A volume beside which nothing can be stored.
    Unmarkable,
    Unmarked,
    Marked(Lineage),
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct FoundDirectory {
    pub(super) identity: DirectoryIdentity,
    /// True if a volume is bound to it.
    pub(super) is_bound: bool,
    /// True if it has more than a new file system or a fresh checkout would have.
    pub(super) has_files: bool,
}

/// What a node does about a volume.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Verdict {
    /// The storage has the row's data, and gets its mark.
    Mark,
    /// The storage has taken the place of lost data, and begins another lineage.
    Begin,
    /// The row gets the lineage on disk.
    Adopt(Lineage),
    /// The directory has the row's data.
    Recognise(FoundDirectory),
    Report(StorageCondition),
}

/// What a node does about the note that the data of a host's directory is elsewhere.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum NoteVerdict {
    Agrees,
    Write,
    Remove,
    /// The note is newer than a restored state.
    IsAhead,
}

/// The facts about a volume that its row lacks.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Circumstances {
    pub(super) is_restored: bool,
    pub(super) is_disposable: bool,
    /// True if it has not always been a cache, so that it may have copies and backups.
    pub(super) is_lasting: bool,
    /// True if it is a database, or has rules of its own. People replace other directories, such
    /// as those with configuration, whenever they like.
    pub(super) is_guarded: bool,
}

impl Circumstances {
    pub(super) fn new(state: &State, record: &VolumeRecord) -> Self {
        let policy = state.own_policy(&record.volume.deployment, &record.volume.name);
        let history = state.data_history(&record.data_lineage());
        let is_database =
            history.is_some_and(|history| history.writers.iter().any(is_database_writer));
        let is_ignored =
            policy.interval.is_none() && policy.backup.as_ref().is_some_and(|backup| backup.is_off);
        Self {
            is_restored: state.incarnation() > 0,
            is_disposable: policy.is_disposable,
            is_lasting: history.is_some_and(|history| history.is_lasting),
            is_guarded: is_database || (policy != CopyPolicy::default() && !is_ignored),
        }
    }
}

/// Compares a row with its storage.
pub(super) fn judge(record: &VolumeRecord, storage: Storage, facts: Circumstances) -> Verdict {
    let missing = Verdict::Report(StorageCondition::Missing);
    let is_known = (record.is_marked || record.directory.is_some()) && !facts.is_disposable;
    match storage {
        Storage::Directory(found) => judge_directory(record, found, facts),
        // The agent has created the cache again, or is about to.
        Storage::Absent if facts.is_disposable => Verdict::Report(record.condition),
        Storage::Unmarked if facts.is_disposable && facts.is_lasting => Verdict::Begin,
        Storage::Unmarked if facts.is_disposable => Verdict::Mark,
        Storage::Marked(mark) if facts.is_disposable => Verdict::Adopt(mark),

        Storage::Absent => missing,
        // What was once checked and can no longer be is not present.
        Storage::Unreachable | Storage::Uncopyable if is_known => missing,
        Storage::Uncopyable => Verdict::Report(StorageCondition::Uncopyable),
        Storage::Memory => Verdict::Report(StorageCondition::Memory),
        Storage::Unreachable | Storage::Unmarkable => Verdict::Report(StorageCondition::Present),
        // A volume that vanished before it was marked is not back just because its name is.
        Storage::Unmarked if record.is_marked || !record.has_data() => missing,
        Storage::Unmarked => Verdict::Mark,
        // The data may have been replaced since the backup from which the state was restored.
        Storage::Marked(mark)
            if mark.id == record.data_lineage().id || !record.is_marked || facts.is_restored =>
        {
            Verdict::Adopt(mark)
        }
        // A move gives the volume that it leaves in place a lineage of its own.
        Storage::Marked(mark) if record.spare => Verdict::Adopt(mark),
        Storage::Marked(_) => missing,
    }
}

fn judge_directory(record: &VolumeRecord, found: FoundDirectory, facts: Circumstances) -> Verdict {
    let expected = record.directory.as_ref().filter(|known| known.path == found.identity.path);
    let is_replaced = expected.is_some_and(|expected| *expected != found.identity);
    // Without times of creation, a file system may give the same directory other inodes.
    let is_certain = facts.is_guarded && found.identity.created_at.is_some();
    if is_replaced && !facts.is_disposable && (is_certain || !found.has_files) {
        return Verdict::Report(StorageCondition::Missing);
    }
    Verdict::Recognise(found)
}

/// Compares the row of a host's directory with its note. A restored row changes no note.
pub(super) fn judge_note(record: &VolumeRecord, is_noted: bool) -> NoteVerdict {
    let is_replaced = record.spare || record.is_replaced_path();
    let is_trusted = record.check == RestoreCheck::Passed;
    match (is_replaced, is_noted) {
        (true, false) if is_trusted => NoteVerdict::Write,
        (false, true) if is_trusted => NoteVerdict::Remove,
        (false, true) => NoteVerdict::IsAhead,
        _ => NoteVerdict::Agrees,
    }
}

/// Returns whether the active revision of a restored state does not fit the history on a disk.
pub(super) fn contradicts(
    state: &State,
    keyring: &Keyring,
    record: &VolumeRecord,
    found: &DataHistory,
) -> bool {
    let name = &record.volume.deployment;
    let active = state
        .active_revision(name)
        .and_then(|active| open_definition(state, keyring, name, active).ok());
    let Some(active) = active.filter(|_| !state.is_disposable(&state.volume_ref(record))) else {
        return false;
    };

    let mut images = active.services.values().map(|(_, container)| container.image.as_str());
    let matching = found.list_matching_images();
    let is_rejected =
        |image: &str| found.has_rejected(image) && !matching.values().any(|own| own == image);
    let has_other_writer = found.list_last_writers().into_iter().any(|writer| {
        active
            .services
            .get(&writer.service)
            .is_some_and(|(_, container)| container.image != writer.image)
    });
    has_other_writer || images.any(is_rejected)
}

#[cfg(test)]
mod tests {
    use jaco_model::model::NodeId;

    use super::{StorageCondition::*, *};

    fn create_record() -> VolumeRecord {
        let new = VolumeRecord::new(&"data".into(), NodeId(1), &"shop".parse().unwrap(), false);
        VolumeRecord { confirmed: true, ..new }
    }

    #[test]
    fn storage_without_the_recorded_lineage_is_missing() {
        let own = Lineage::inherited(&"data".into());
        let other = Lineage::inherited(&"other".into());
        let cases = [
            // Is the row marked, is the state restored, what is on disk?
            (false, false, Storage::Unmarked, Verdict::Mark),
            (true, false, Storage::Unmarked, Verdict::Report(Missing)),
            (true, true, Storage::Unmarked, Verdict::Report(Missing)),
            (true, false, Storage::Absent, Verdict::Report(Missing)),
            (true, false, Storage::Unreachable, Verdict::Report(Missing)),
            (true, false, Storage::Marked(own.clone()), Verdict::Adopt(own)),
            (true, false, Storage::Marked(other.clone()), Verdict::Report(Missing)),
            (false, false, Storage::Marked(other.clone()), Verdict::Adopt(other.clone())),
            (true, true, Storage::Marked(other.clone()), Verdict::Adopt(other)),
            (false, false, Storage::Unmarkable, Verdict::Report(Present)),
            (false, false, Storage::Unreachable, Verdict::Report(Present)),
        ];

        for (is_marked, is_restored, storage, expected) in cases {
            let record = VolumeRecord { is_marked, ..create_record() };
            let facts = Circumstances { is_restored, ..Circumstances::default() };
            assert_eq!(judge(&record, storage.clone(), facts), expected, "{storage:?}");
        }
    }

    #[test]
    fn a_spare_takes_another_mark_but_is_missing_without_one() {
        let spare = VolumeRecord { spare: true, is_marked: true, ..create_record() };
        let other = Lineage::inherited(&"other".into());
        let judge_spare = |storage| judge(&spare, storage, Circumstances::default());

        assert_eq!(judge_spare(Storage::Marked(other.clone())), Verdict::Adopt(other));
        assert_eq!(judge_spare(Storage::Unmarked), Verdict::Report(Missing));
    }

    #[test]
    fn another_directory_is_missing_if_it_is_empty_or_guarded() {
        let identify =
            |created_at| DirectoryIdentity { path: "/data".to_owned(), inode: 2, created_at };
        let record = VolumeRecord { directory: Some(identify(Some(1))), ..create_record() };
        for (created_at, has_files, is_guarded, is_missing) in [
            (Some(1), false, true, false),
            (Some(2), false, false, true),
            (Some(2), true, false, false),
            (Some(2), true, true, true),
            (None, true, true, false),
            (None, false, false, true),
        ] {
            let found =
                FoundDirectory { identity: identify(created_at), is_bound: false, has_files };
            let facts = Circumstances { is_guarded, ..Circumstances::default() };
            let verdict = judge(&record, Storage::Directory(found.clone()), facts);
            assert_eq!(verdict == Verdict::Report(Missing), is_missing, "{found:?} {facts:?}");
        }
    }
}
