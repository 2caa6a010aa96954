//! Records what nodes find on their disks. Where a disk and the state disagree, the data stays.

use jaco_model::{
    convert::{InvalidMessage, parse},
    model::{
        AuditType, CopyId, CopyRole, DeploymentName, Digest, DirectoryIdentity, Intent, Lineage,
        NodeId, NodeName, Replica, StorageName, Timestamp, VolumeBackupStatus, VolumeCopy,
        VolumeKind, VolumeRef, WriterStatus,
    },
    pb,
};

use super::{
    leftovers::{FormerData, detach_standing_copies},
    owners,
    records::check_node,
    selection::select,
    trash,
};
use crate::{
    command::{Outcome, delete, rejection::Rejection, updates},
    state::{
        DataHistory, RestoreCheck, Rules, StorageCondition, Transaction, VolumeRecord, payload,
        row::{Row, optional},
    },
};

/// Records what a node has found on the disks of its volumes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ExamineVolumes {
    /// The node.
    pub node: NodeId,
    /// The volumes whose rows are outdated.
    pub findings: Vec<VolumeFinding>,
}

/// The storage of one volume.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct VolumeFinding {
    /// The volume's name.
    pub name: StorageName,
    /// The id of the lineage that its row had. The finding says nothing about other data.
    pub expected: String,
    /// The lineage that is marked on disk, if the row is to have it.
    pub mark: Option<Lineage>,
    /// The state of the storage.
    pub condition: StorageCondition,
    /// The directory of the host that has the data, if the row is to have it.
    pub directory: Option<DirectoryIdentity>,
    /// The new history of the data. It has the position of the history that it replaces.
    pub history: Option<Box<DataHistory>>,
    /// True if that history comes from the disk, which knows more than the state.
    pub is_recovered: bool,
    /// True if the active revision does not fit that history.
    pub is_ahead: bool,
}

impl VolumeFinding {
    /// Returns the finding that a volume has its recorded data.
    #[must_use]
    pub fn new(record: &VolumeRecord) -> Self {
        Self {
            name: record.volume.name.clone(),
            expected: record.data_lineage().id,
            mark: None,
            condition: StorageCondition::Present,
            directory: None,
            history: None,
            is_recovered: false,
            is_ahead: false,
        }
    }

    /// Returns a row with what has been found.
    #[must_use]
    pub fn revise(&self, old: &VolumeRecord) -> VolumeRecord {
        let mut record = VolumeRecord { condition: self.condition, ..old.clone() };
        if let Some(mark) = &self.mark {
            record.lineage = Some(mark.clone());
            // The mark of a directory is not beside it, and its identity proves the data instead.
            record.is_marked = self.directory.is_none();
        }
        record.directory = self.directory.clone().or(record.directory);

        if self.is_ahead {
            record.check = RestoreCheck::Ahead;
        } else if record.check == RestoreCheck::Due && self.condition != StorageCondition::Missing {
            record.check = RestoreCheck::Passed;
        }
        record
    }

    fn record_history(&self, tx: &mut Transaction<'_>, record: &VolumeRecord, position: u64) {
        // Otherwise, the node has not seen the last change, and looks again.
        let Some(history) = self.history.as_deref().filter(|new| new.position == position) else {
            return;
        };
        tx.put_history(history.clone());
        if self.is_recovered {
            tx.strengthen_protection(&record.volume.deployment, &self.name, &history.policy);
        }
    }
}

/// Records what a node has done and found in the directory of its copies.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ReportStore {
    /// The node.
    pub node: NodeName,
    /// The directories with a tombstone that are gone.
    pub deleted: Vec<CopyId>,
    /// The copies that the state lacks, or whose files are of another instant than their row says.
    pub found: Vec<VolumeCopy>,
    /// The ids of the copies whose files are gone.
    pub vanished: Vec<CopyId>,
    /// The paths of the repositories on its own disk whose backups are gone.
    pub vanished_repositories: Vec<String>,
}

impl ExamineVolumes {
    pub(in crate::command) fn apply(&self, tx: &mut Transaction<'_>) -> Result<Outcome, Rejection> {
        check_node(tx.view(), self.node)?;
        for finding in &self.findings {
            let Some(old) = tx.view().volume_record(&finding.name, self.node) else { continue };
            if old.data_lineage().id != finding.expected {
                continue;
            }

            let was_due = old.check == RestoreCheck::Due;
            let record = finding.revise(old);
            let known = tx.view().data_history(&record.data_lineage());
            let position = known.map_or(0, |history| history.position);
            tx.put_volume_record(record.clone());
            finding.record_history(tx, &record, position);

            if record.data_lineage().id != finding.expected {
                detach_standing_copies(tx, &finding.name, FormerData::OutOfReach);
            }
            owners::pass_on(tx, &record);
            set_aside_if_replaced(tx, &record);
            if was_due {
                delete::finish(tx, &record.volume.deployment);
            }
            if let Some(current) = tx.view().volume_record(&finding.name, self.node) {
                resume_if_returned(tx, VolumeRecord::clone(current));
            }
        }
        Ok(Outcome::Done)
    }
}

/// Keeps the services of a restored cluster from their volumes until their nodes have looked at them.
pub(crate) fn require_checks(tx: &mut Transaction<'_>) {
    let state = tx.view().clone();
    for record in state.volume_records().filter(|row| row.is_marked || row.directory.is_some()) {
        let check = record.check.max(RestoreCheck::Due);
        tx.put_volume_record(VolumeRecord { check, ..VolumeRecord::clone(record) });
    }
}

/// Lets a deployment start on data that is ahead, because a revision has passed the comparison with it.
pub(in crate::command) fn accept_newer_data(tx: &mut Transaction<'_>, name: &DeploymentName) {
    let state = tx.view().clone();
    if state.find_volume_ahead(name).is_none() {
        return;
    }

    // No revision fits a directory whose data is elsewhere.
    let own = state.volume_records().filter(|row| row.volume.deployment == *name && !row.spare);
    for record in own.filter(|record| record.check == RestoreCheck::Ahead && record.has_data()) {
        let check = RestoreCheck::Passed;
        tx.put_volume_record(VolumeRecord { check, ..VolumeRecord::clone(record) });
    }
    // The replicas that have waited must not start with the version that did not fit.
    let is_held = |replica: &Replica| {
        !replica.is_running() || state.data_written_by(replica).next().is_some()
    };
    let waiting = state.replicas_of(name).filter(|replica| replica.intent == Intent::Run);
    for replica in waiting.filter(|replica| is_held(replica) && !state.is_current(replica)) {
        updates::withdraw_replica(tx, replica, true);
    }
}

/// Turns a spare into a diverged copy if its data was replaced while its disk was away. It would
/// otherwise keep the volume from ever returning to that node.
fn set_aside_if_replaced(tx: &mut Transaction<'_>, spare: &VolumeRecord) {
    let state = tx.view();
    let name = &spare.volume.name;
    let Some(used) = state.used_volume(name).filter(|used| used.has_data()) else { return };
    let [own, current] = [spare, used].map(VolumeRecord::data_lineage);

    // A host that joins brings spares, among which an operator chooses.
    let was_member =
        state.node(spare.volume.node).is_some_and(|node| node.joined_at < current.began_at);
    let is_replaced = own.id != current.id && state.continues_lineage(name, &current, &own);
    let is_own = spare.may_retire() && spare.is_marked && spare.has_data();
    if state.follows(Rules::V0_1_4)
        && was_member
        && is_replaced
        && is_own
        && !state.is_in_transit(spare)
    {
        trash::set_aside(tx, &spare.volume);
    }
}

/// Gives services the very data for which they wait, because its host has joined again.
fn resume_if_returned(tx: &mut Transaction<'_>, record: VolumeRecord) {
    let state = tx.view();
    let name = &record.volume.name;
    let awaited = state.backup_status(name).and_then(|status| status.lineage.as_ref());
    let has_returned = state.is_awaited_volume(name)
        && record.is_marked
        && record.has_data()
        && !record.volume.removing
        && awaited.is_some_and(|awaited| awaited.id == record.data_lineage().id);

    // A restore is a person's decision, and a service must get all its volumes on one node.
    let is_being_restored = state.transfers().any(|transfer| {
        transfer.is_undecided() && transfer.all_volumes().any(|volume| volume.name == *name)
    });
    let others = state.data_group(state.used_volume(name).unwrap_or(&record)).volumes;
    let is_split = others
        .iter()
        // While a volume is awaited, its row may be a spare that only holds its place.
        .filter(|other| !state.is_awaited_volume(&other.name))
        .filter_map(|other| state.used_volume(&other.name))
        .any(|other| other.confirmed && other.volume.node != record.volume.node);
    // A service that has other anonymous volumes does not get this one back.
    let is_unassigned = state.volume_kind(&record) == VolumeKind::Anonymous
        && !state.is_anonymous(&state.volume_ref(&record))
        && state.follows(Rules::V0_1_4);
    if !has_returned || is_being_restored || is_split || is_unassigned {
        return;
    }

    let facts = payload([
        ("deployment", record.volume.deployment.to_string()),
        ("volume", state.volume_id(&record).into()),
        ("node", state.node_name(record.volume.node).to_string()),
    ]);
    tx.audit(AuditType::VolumeAdopt, facts);

    let record = VolumeRecord { spare: false, ..record };
    tx.put_volume_record(record.clone());
    select(tx, &record);
}

impl ReportStore {
    /// Creates a report of nothing.
    #[must_use]
    pub const fn new(node: NodeName) -> Self {
        Self {
            node,
            deleted: Vec::new(),
            found: Vec::new(),
            vanished: Vec::new(),
            vanished_repositories: Vec::new(),
        }
    }

    pub(in crate::command) fn apply(&self, tx: &mut Transaction<'_>) -> Result<Outcome, Rejection> {
        for directory in &self.deleted {
            tx.remove_tombstone(&self.node, directory);
        }

        for copy in &self.found {
            let state = tx.view();
            if state.has_missed_update(copy) {
                tx.edit_copy(&copy.id, |row| row.taken_at = copy.taken_at);
                continue;
            }
            if state.has_lost_update(copy) {
                tx.edit_copy(&copy.id, |row| date_back(row, copy.taken_at));
                continue;
            }

            let is_known = state.copy(&copy.id).is_some()
                || state.tombstones_on(&self.node).any(|row| row.directory == copy.id);
            if is_known || copy.node != self.node || state.node_named(&self.node).is_none() {
                continue;
            }

            for VolumeRef { id, deployment, .. } in &copy.volumes {
                let facts = payload([
                    ("deployment", deployment.to_string()),
                    ("volume", id.to_string()),
                    ("copy", copy.id.to_string()),
                    ("node", self.node.to_string()),
                ]);
                tx.audit(AuditType::VolumeCopyFound, facts);
            }
            tx.put_copy(VolumeCopy::clone(copy));
        }

        for id in &self.vanished {
            self.forget_vanished(tx, id);
        }
        self.discount_vanished_backups(tx);
        Ok(Outcome::Done)
    }

    /// Stops counting the vanished backups as protection. They stay on record, so that a restore
    /// does not silently take an older one while their disk is only unmounted.
    fn discount_vanished_backups(&self, tx: &mut Transaction<'_>) {
        let state = tx.view().clone();
        let vanished = state
            .backup_statuses_on(&self.node)
            .filter(|status| self.vanished_repositories.contains(&status.repository));

        for VolumeBackupStatus { volume, repository, .. } in vanished {
            tx.update_backup_status(volume, |status| {
                status.coverage = None;
                status.warning =
                    Some(format!("its backups in {}:{repository} are gone", self.node));
            });
        }
    }

    /// Forgets a copy without a tombstone, so that whatever is left of it is found again.
    fn forget_vanished(&self, tx: &mut Transaction<'_>, id: &CopyId) {
        let state = tx.view().clone();
        let Some(copy) = state.copy(id).filter(|copy| copy.node == self.node) else { return };
        if state.is_copy_in_use(copy) {
            return;
        }

        for volume in &copy.volumes {
            let facts = payload([
                ("deployment", volume.deployment.to_string()),
                ("volume", volume.id.to_string()),
                ("copy", id.to_string()),
                ("reason", "vanished".to_owned()),
            ]);
            tx.audit(AuditType::VolumeCopyRemove, facts);
        }
        tx.forget_copies(|other| other.id == *id);
        if copy.role != CopyRole::Standing {
            return;
        }

        // An empty successor shows the loss until the next update has filled it. The index keeps
        // its id apart from that of a real copy, if the same backup of the cluster is restored twice.
        let successor = Digest::of(format!("successor {id} {}", state.index()).as_bytes()).short();
        let mut successor = VolumeCopy::new(successor, copy.role, &copy.node, &copy.volumes);
        successor.lineages = copy.lineages.clone();
        successor.attempted_at = tx.at();
        successor.reason = Some(format!("its files on {} are gone", copy.node));
        tx.put_copy(successor);
    }
}

/// Gives a standing copy the instant that its files really have.
fn date_back(copy: &mut VolumeCopy, taken_at: Option<Timestamp>) {
    copy.taken_at = taken_at;
    if let WriterStatus::Stopped { is_copied, .. } = &mut copy.standby.writers {
        *is_copied = false;
    }
}

impl Row for ExamineVolumes {
    type Message = pb::ExamineVolumes;
    fn write(&self) -> pb::ExamineVolumes {
        let findings = self.findings.iter().map(|finding| pb::examine_volumes::Finding {
            name: finding.name.to_string(),
            expected: finding.expected.clone(),
            mark: finding.mark.clone().map(Into::into),
            condition: finding.condition.write(),
            directory: finding.directory.as_ref().map(Row::write),
            history: finding.history.as_deref().map(Row::write),
            recovered: finding.is_recovered,
            ahead: finding.is_ahead,
        });
        pb::ExamineVolumes { node: self.node.0, findings: findings.collect() }
    }
    fn read(m: pb::ExamineVolumes) -> Result<Self, InvalidMessage> {
        let mut findings = Vec::new();
        for finding in m.findings {
            findings.push(VolumeFinding {
                name: finding.name.into(),
                expected: finding.expected,
                mark: finding.mark.map(TryInto::try_into).transpose()?,
                condition: Row::read(finding.condition)?,
                directory: optional(finding.directory)?,
                history: optional(finding.history)?.map(Box::new),
                is_recovered: finding.recovered,
                is_ahead: finding.ahead,
            });
        }
        Ok(Self { node: NodeId(m.node), findings })
    }
}

impl Row for ReportStore {
    type Message = pb::ReportStore;
    fn write(&self) -> pb::ReportStore {
        pb::ReportStore {
            node: self.node.to_string(),
            deleted: self.deleted.iter().map(ToString::to_string).collect(),
            found: self.found.iter().map(Row::write).collect(),
            vanished: self.vanished.iter().map(ToString::to_string).collect(),
            vanished_repositories: self.vanished_repositories.clone(),
        }
    }
    fn read(m: pb::ReportStore) -> Result<Self, InvalidMessage> {
        Ok(Self {
            node: parse("node", &m.node)?,
            deleted: m.deleted.into_iter().map(Into::into).collect(),
            vanished: m.vanished.into_iter().map(Into::into).collect(),
            vanished_repositories: m.vanished_repositories,
            found: m.found.into_iter().map(Row::read).collect::<Result<_, _>>()?,
        })
    }
}
