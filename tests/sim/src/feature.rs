//! Tells from a state which features of the product are in use. Pure.

use jaco_model::model::{CopyRole, Mode, TransferKind, VolumeKind};
use jaco_state::state::{Rules, State};
use strum::VariantArray as _;

/// A feature that faults can meet.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, strum::IntoStaticStr, strum::VariantArray,
)]
#[strum(serialize_all = "lowercase")]
pub enum Feature {
    /// A job or a scheduled service.
    Job,
    /// A floating address.
    Edge,
    /// A deployment that follows a repository.
    Git,
    /// A safety point.
    Update,
    /// A preview.
    Preview,
    /// A standing copy.
    Copy,
    /// A standing copy that takes over by itself.
    Failover,
    /// A backup of a volume.
    Backup,
    /// A restore of a volume.
    Restore,
    /// A move of a volume.
    Move,
    /// A drill.
    Drill,
    /// A volume in the trash.
    Trash,
    /// A directory of a node, such as `./data`.
    Directory,
    /// An anonymous volume.
    Anonymous,
    /// A volume that is marked as `disposable`.
    Disposable,
    /// A volume that is marked as `external`.
    External,
    /// A witness.
    Witness,
    /// A cluster that was restored from a backup.
    Recovered,
    /// A member of the last release.
    Upgrade,
}

impl Feature {
    /// Returns its name.
    #[must_use]
    pub fn name(self) -> &'static str {
        self.into()
    }

    /// Lists the features that a state has rows for.
    pub(crate) fn list_used(state: &State) -> impl Iterator<Item = Self> {
        Self::VARIANTS.iter().copied().filter(|feature| feature.is_used(state))
    }

    fn is_used(self, state: &State) -> bool {
        let mut names = state.deployments().map(|row| &row.name);
        let mut schedules = state.services_in_force().map(|(.., service)| &service.schedule);
        let mut records = state.volume_records();
        let has_copy = |role| state.copies().any(|copy| copy.role == role);
        let has_transfer = |kind| state.transfers().any(|transfer| transfer.kind() == kind);
        let has_volume = |kind| state.volume_records().any(|row| state.volume_kind(row) == kind);

        match self {
            Self::Job => schedules.any(|own| own.mode == Mode::Job || own.cron.is_some()),
            Self::Edge => state.edge().settings.floating_address.is_some(),
            Self::Git => names.any(|name| state.find_repo_of(name).is_some()),
            Self::Update => names.any(|name| !state.updates(name).points.is_empty()),
            Self::Preview => state.previews().next().is_some(),
            Self::Copy => has_copy(CopyRole::Standing),
            Self::Failover => state.copies().any(|copy| state.failover_policy(copy).is_some()),
            Self::Backup => state.backup_statuses().any(|status| status.taken_at.is_some()),
            Self::Restore => has_transfer(TransferKind::Restore),
            Self::Move => has_transfer(TransferKind::Move),
            Self::Drill => state.drills().next().is_some(),
            Self::Trash => has_copy(CopyRole::Trash),
            Self::Directory => has_volume(VolumeKind::HostPath),
            Self::Anonymous => has_volume(VolumeKind::Anonymous),
            Self::Disposable => records.any(|row| state.is_disposable(&state.volume_ref(row))),
            Self::External => state.deployments().any(|row| {
                let active = state.active_revision(&row.name);
                active.is_some_and(|active| active.volumes.values().any(|spec| spec.external))
            }),
            Self::Witness => state.nodes().any(|node| state.is_witness(node.id)),
            Self::Recovered => state.incarnation() > 0,
            Self::Upgrade => !state.follows(Rules::CURRENT),
        }
    }
}
