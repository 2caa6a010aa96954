//! Records what nodes find on their disks. Where a disk and the state disagree, the data stays.

use jaco_model::{
    convert::{InvalidMessage, parse},
    model::{
        AuditType, CopyId, CopyRole, Digest, Lineage, NodeId, NodeName, StorageName,
        VolumeBackupStatus, VolumeCopy, VolumeRef,
    },
    pb,
};

use super::{
    leftovers::{FormerData, detach_standing_copies},
    records::{check_node, select},
};
use crate::{
    command::{Outcome, rejection::Rejection},
    state::{StorageCondition, Transaction, VolumeRecord, payload, row::Row},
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
}

/// Records what a node has done and found in the directory of its copies.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ReportStore {
    /// The node.
    pub node: NodeName,
    /// The directories with a tombstone that are gone.
    pub deleted: Vec<CopyId>,
    /// The copies that the state lacks, or whose last update it has missed.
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

            let mut record =
                VolumeRecord { condition: finding.condition, ..VolumeRecord::clone(old) };
            if let Some(mark) = &finding.mark {
                record.lineage = Some(mark.clone());
                record.is_marked = true;
            }
            tx.put_volume_record(record.clone());

            if record.data_lineage().id != finding.expected {
                detach_standing_copies(tx, &finding.name, FormerData::OutOfReach);
            }
            resume_if_returned(tx, record);
        }
        Ok(Outcome::Done)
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
    if !has_returned || is_being_restored || is_split {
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

impl Row for ExamineVolumes {
    type Message = pb::ExamineVolumes;
    fn write(&self) -> pb::ExamineVolumes {
        let findings = self.findings.iter().map(|finding| pb::examine_volumes::Finding {
            name: finding.name.to_string(),
            expected: finding.expected.clone(),
            mark: finding.mark.clone().map(Into::into),
            condition: finding.condition.write(),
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
