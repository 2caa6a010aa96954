//! Converts between exact audit types and the form in which every release stores events.
//!
//! Earlier releases reject a type that they do not know: in the raft log, in snapshots, in backups
//! and in responses. Their filters and scripts also rely on the broad types. An event is therefore
//! stored as its broad type, with entries in its payload that mark the exact type. Only this module
//! reads these markers.

use std::collections::{BTreeMap, BTreeSet};

use super::{AuditEvent, AuditKind, AuditRecord, AuditType};
use crate::model::{Actor, Identity};

type Payload = BTreeMap<String, String>;

/// A property of a payload that distinguishes an exact type from the others of its broad type.
enum Marker {
    /// This key has this value.
    Is(&'static str, &'static str),
    /// This key is present.
    Has(&'static str),
}

impl Marker {
    fn is_in(&self, payload: &Payload) -> bool {
        match *self {
            Self::Is(key, value) => payload.get(key).is_some_and(|actual| actual == value),
            Self::Has(key) => payload.contains_key(key),
        }
    }
}

/// The way in which events of one exact type are stored.
struct StoredForm {
    exact_type: AuditType,
    kind: AuditKind,
    markers: &'static [Marker],
}

const fn form(exact_type: AuditType, kind: AuditKind, markers: &'static [Marker]) -> StoredForm {
    StoredForm { exact_type, kind, markers }
}

/// The stored forms. The first match decides, and an event without a match has its broad type.
///
/// A released row must not change, because nodes of different releases must compute the same state.
const STORED_FORMS: &[StoredForm] = {
    use AuditKind as Kind;
    use AuditType as Type;
    use Marker::{Has, Is};

    const MAINTENANCE: Marker = Is("key", "maintenance");
    const NOTIFY: Marker = Is("key", "notify");
    const VOLUME: Marker = Is("key", "volume");

    &[
        form(Type::NodeCordon, Kind::NodeDrain, &[Is("availability", "cordoned")]),
        form(Type::NodeUncordon, Kind::NodeDrain, &[Is("availability", "active")]),
        form(Type::NodeLeave, Kind::NodeDrain, &[Is("availability", "leaving")]),
        form(Type::NodeLabel, Kind::SettingsChanged, &[Is("key", "labels")]),
        form(Type::MaintenanceOn, Kind::SettingsChanged, &[MAINTENANCE, Is("value", "on")]),
        form(Type::MaintenanceOff, Kind::SettingsChanged, &[MAINTENANCE, Is("value", "off")]),
        form(Type::ProblemSilence, Kind::SettingsChanged, &[Is("key", "silence")]),
        form(Type::FloatingAddressMove, Kind::SettingsChanged, &[Is("key", "floating_holder")]),
        form(Type::DnsRecordsChange, Kind::SettingsChanged, &[Is("key", "dns_records")]),
        form(Type::RepoSet, Kind::SettingsChanged, &[Is("key", "repo")]),
        form(Type::RepoRemove, Kind::SettingsChanged, &[Is("key", "removed_repo")]),
        form(Type::CommitApprove, Kind::SettingsChanged, &[Is("key", "approved_commit")]),
        form(Type::ImageUpdate, Kind::Apply, &[Is("action", "update")]),
        form(Type::SafetyPoint, Kind::SettingsChanged, &[Is("key", "safety_point")]),
        form(Type::TaskStart, Kind::Exec, &[Is("action", "task")]),
        form(Type::TaskStop, Kind::Exec, &[Is("action", "stop_task")]),
        form(Type::FileUpload, Kind::Exec, &[Is("action", "copy_in")]),
        form(Type::FileDownload, Kind::Exec, &[Is("action", "copy_out")]),
        form(Type::ImagePush, Kind::Exec, &[Is("action", "push_image")]),
        form(Type::VolumeMove, Kind::SettingsChanged, &[VOLUME, Is("action", "move")]),
        form(Type::VolumeClone, Kind::SettingsChanged, &[VOLUME, Is("action", "clone")]),
        form(Type::VolumeExport, Kind::SettingsChanged, &[VOLUME, Is("action", "export")]),
        form(Type::VolumeImport, Kind::SettingsChanged, &[VOLUME, Is("action", "import")]),
        form(Type::VolumeBackup, Kind::SettingsChanged, &[VOLUME, Is("action", "backup")]),
        form(Type::VolumeDump, Kind::SettingsChanged, &[VOLUME, Is("action", "dump")]),
        form(Type::VolumeRestore, Kind::SettingsChanged, &[VOLUME, Is("action", "restore")]),
        form(Type::VolumeFailover, Kind::SettingsChanged, &[VOLUME, Is("action", "failover")]),
        // `AuditClassifier` tells a promotion from a failover by who started it.
        form(Type::VolumePromote, Kind::SettingsChanged, &[VOLUME, Is("action", "failover")]),
        form(Type::VolumeAdopt, Kind::SettingsChanged, &[VOLUME, Is("action", "adopt")]),
        form(Type::VolumeForget, Kind::SettingsChanged, &[VOLUME, Is("action", "forget")]),
        form(Type::VolumeCopyFound, Kind::SettingsChanged, &[VOLUME, Is("action", "find_copy")]),
        form(Type::VolumeDownload, Kind::Exec, &[Is("action", "download_volume")]),
        form(Type::VolumeBackupKeep, Kind::SettingsChanged, &[VOLUME, Is("action", "keep")]),
        form(Type::VolumeBackupRelease, Kind::SettingsChanged, &[VOLUME, Is("action", "release")]),
        form(Type::VolumeBackupRemove, Kind::Delete, &[Is("action", "remove_backup")]),
        form(Type::VolumePurge, Kind::Delete, &[Is("action", "purge")]),
        // The removal of a copy also names the volume, so it comes first.
        form(Type::VolumeCopyRemove, Kind::Delete, &[Has("copy")]),
        form(Type::VolumeRemove, Kind::Delete, &[Has("volume")]),
        form(Type::TokenRotate, Kind::TokenIssue, &[Is("rotated", "true")]),
        form(Type::JoinTokenIssue, Kind::TokenIssue, &[Is("kind", "join")]),
        form(Type::ConfigUpsert, Kind::SecretUpsert, &[Is("kind", "config")]),
        form(Type::ConfigRemove, Kind::SecretRemove, &[Is("kind", "config")]),
        form(Type::NotificationTargetAdd, Kind::SettingsChanged, &[NOTIFY, Is("action", "add")]),
        form(
            Type::NotificationTargetRemove,
            Kind::SettingsChanged,
            &[NOTIFY, Is("action", "remove")],
        ),
        form(Type::UpgradeFinished, Kind::UpgradeSucceeded, &[Is("finished", "true")]),
    ]
};

impl AuditType {
    fn find_stored_form(&self) -> Option<&'static StoredForm> {
        STORED_FORMS.iter().find(|form| form.exact_type == *self)
    }

    /// Returns the broad type under which every release lists events of this type, or `None` for a
    /// type of a later release.
    #[must_use]
    pub fn broad_kind(&self) -> Option<AuditKind> {
        match self.find_stored_form() {
            Some(form) => Some(form.kind),
            None => self.as_str().parse().ok(),
        }
    }

    /// Marks a payload with this type, and returns the kind under which to store it.
    ///
    /// # Panics
    /// If the type is of a later release.
    #[doc(hidden)]
    #[must_use]
    pub fn encode(&self, payload: &mut Payload) -> AuditKind {
        let markers = self.find_stored_form().map(|form| form.markers).unwrap_or_default();
        for marker in markers {
            if let Marker::Is(key, value) = *marker {
                payload.insert(key.to_owned(), value.to_owned());
            }
        }

        self.broad_kind().expect("a release records only the types that it knows")
    }
}

impl AuditRecord {
    /// Returns the payload without the entries that only repeat the exact type.
    #[must_use]
    pub fn details(&self) -> BTreeMap<String, String> {
        let mut details = self.payload.clone();

        let form = self.exact_type.find_stored_form();
        for marker in form.map(|form| form.markers).unwrap_or_default() {
            if let Marker::Is(key, _) = *marker {
                details.remove(key);
            }
        }

        details
    }
}

/// Derives the exact types of stored events, which it must see in the order of the log.
#[doc(hidden)]
#[derive(Debug, Default)]
pub struct AuditClassifier {
    /// The ids of the failovers that an operator has started.
    promotions: BTreeSet<String>,
}

impl AuditClassifier {
    /// Returns the exact type of the next event.
    pub fn classify(&mut self, kind: AuditKind, actor: &Actor, payload: &Payload) -> AuditType {
        let is_match = |form: &&StoredForm| {
            form.kind == kind && form.markers.iter().all(|marker| marker.is_in(payload))
        };
        let Some(form) = STORED_FORMS.iter().find(is_match) else {
            return kind.into();
        };

        if form.exact_type == AuditType::VolumeFailover && self.is_promotion(actor, payload) {
            return AuditType::VolumePromote;
        }
        form.exact_type.clone()
    }

    /// Returns the next event with its exact type.
    pub fn read(&mut self, event: &AuditEvent) -> AuditRecord {
        AuditRecord {
            sequence: event.sequence,
            at: event.at,
            broad_type: event.kind.into(),
            exact_type: self.classify(event.kind, &event.actor, &event.payload),
            actor: event.actor.clone(),
            payload: event.payload.clone(),
        }
    }

    /// Returns whether an event of a failover belongs to one that an operator has started.
    ///
    /// Only the first event of a transfer says who asked for it. Nodes report the later ones, and
    /// an operator may also cancel an automatic failover.
    fn is_promotion(&mut self, actor: &Actor, payload: &Payload) -> bool {
        let Some(transfer) = payload.get("transfer") else {
            return false;
        };

        let is_start = Marker::Is("result", "started").is_in(payload);
        if is_start && actor.identity != Identity::system() {
            self.promotions.insert(transfer.clone());
        }

        self.promotions.contains(transfer)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Reads an event that is written as `identity kind key=value…`.
    fn read(classifier: &mut AuditClassifier, line: &str) -> AuditRecord {
        let mut words = line.split(' ');
        let identity = words.next().unwrap().parse().unwrap();
        let kind = words.next().unwrap().parse().unwrap();
        let entries = words.map(|word| word.split_once('=').unwrap());

        classifier.read(&AuditEvent {
            sequence: 1,
            at: Default::default(),
            kind,
            actor: Actor { identity, uid: None, node: None },
            payload: entries.map(|(key, value)| (key.to_owned(), value.to_owned())).collect(),
        })
    }

    #[test]
    fn the_events_of_0_1_2_get_their_exact_types() {
        for (stored, expected) in [
            ("apply deployment=shop revision=1", "apply"),
            ("settings_changed key=backup_keep old=7 new=8", "settings_changed"),
            ("settings_changed key=labels node=a new=disk", "node_label"),
            ("settings_changed key=maintenance value=on", "maintenance_on"),
            ("settings_changed key=maintenance value=off", "maintenance_off"),
            ("settings_changed key=notify action=add", "notification_target_add"),
            ("settings_changed key=notify action=remove", "notification_target_remove"),
            ("settings_changed key=volume action=move", "volume_move"),
            ("settings_changed key=volume action=clone", "volume_clone"),
            ("settings_changed key=volume action=export", "volume_export"),
            ("settings_changed key=volume action=import", "volume_import"),
            ("settings_changed key=volume action=backup", "volume_backup"),
            ("settings_changed key=volume action=dump", "volume_dump"),
            ("settings_changed key=volume action=restore", "volume_restore"),
            ("settings_changed key=volume action=adopt", "volume_adopt"),
            ("settings_changed key=volume action=forget", "volume_forget"),
            ("exec action=run replica=shop.db.1", "exec"),
            ("exec action=task", "task_start"),
            ("exec action=stop_task", "task_stop"),
            ("exec action=copy_in", "file_upload"),
            ("exec action=copy_out", "file_download"),
            ("exec action=push_image", "image_push"),
            ("exec action=download_volume copy=c1", "volume_download"),
            ("delete deployment=shop volumes=true", "delete"),
            ("delete deployment=shop volume=jaco_shop_data node=a", "volume_remove"),
            ("delete deployment=shop volume=shop/data copy=c1", "volume_copy_remove"),
            ("node_drain availability=draining", "node_drain"),
            ("node_drain availability=cordoned", "node_cordon"),
            ("node_drain availability=active", "node_uncordon"),
            ("node_drain availability=leaving", "node_leave"),
            ("token_issue token=ci rotated=false", "token_issue"),
            ("token_issue token=ci rotated=true", "token_rotate"),
            ("token_issue kind=join", "join_token_issue"),
            ("secret_upsert kind=secret", "secret_upsert"),
            ("secret_upsert kind=config", "config_upsert"),
            ("secret_remove kind=config", "config_remove"),
            ("upgrade_succeeded from=0.1.1 finished_at=now", "upgrade_succeeded"),
            ("upgrade_succeeded finished=true", "upgrade_finished"),
        ] {
            let record = read(&mut AuditClassifier::default(), &format!("admin {stored}"));
            assert_eq!(record.exact_type.as_str(), expected, "{stored}");
        }
    }

    #[test]
    fn all_events_of_a_failover_are_a_promotion_if_an_operator_started_it() {
        let mut classifier = AuditClassifier::default();

        for (identity, facts, expected) in [
            ("system", "transfer=t1 result=started", AuditType::VolumeFailover),
            ("admin", "transfer=t2 result=started", AuditType::VolumePromote),
            ("system", "transfer=t2 result=switched", AuditType::VolumePromote),
            ("admin", "transfer=t1 result=failed", AuditType::VolumeFailover),
            ("system", "transfer=t2 result=done", AuditType::VolumePromote),
        ] {
            let line = format!("{identity} settings_changed key=volume action=failover {facts}");
            assert_eq!(read(&mut classifier, &line).exact_type, expected, "{line}");
        }
    }

    #[test]
    fn every_type_is_read_as_it_was_stored() {
        for written in AuditType::ALL {
            let facts: &[_] = match written {
                AuditType::VolumeRemove => &[("volume", "shop/data")],
                AuditType::VolumeCopyRemove => &[("volume", "shop/data"), ("copy", "c1")],
                AuditType::VolumePromote => &[("transfer", "t1"), ("result", "started")],
                _ => &[],
            };
            let facts = facts.iter().map(|(key, value)| (key.to_string(), value.to_string()));
            let mut payload: Payload = facts.collect();
            let actor = Actor { identity: Identity::local(), uid: None, node: None };

            let kind = written.encode(&mut payload);

            assert_eq!(AuditClassifier::default().classify(kind, &actor, &payload), *written);
        }
    }

    #[test]
    fn the_details_leave_out_only_what_repeats_the_type() {
        let mut classifier = AuditClassifier::default();
        let moved = read(&mut classifier, "admin settings_changed key=volume action=move to=b");
        let setting = read(&mut classifier, "admin settings_changed key=backup_keep");

        assert_eq!(Vec::from_iter(moved.details().into_keys()), ["to"]);
        assert_eq!(setting.details(), setting.payload);
    }
}
