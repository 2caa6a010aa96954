//! Chooses what the operator does next.

use rand::{RngExt as _, rngs::StdRng, seq::IndexedRandom as _};

/// Something that an operator does, or that happens to the hosts. The operator picks a fitting
/// deployment, volume or host for it, and skips it if there is none.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Command {
    Apply,
    ApplyChanged,
    /// Changes the database's image, service or volumes, or makes them disposable.
    ChangeDatabase,
    /// Deploys a new build of the database.
    Release,
    Rename,
    /// Commits a second stack with the same volume.
    CopyStack,
    Update,
    Rollback,
    RollbackWithData,
    Stop,
    Scale,
    Delete,
    DeleteWithVolumes,
    Purge,
    Undelete,
    Preview,
    BackUp,
    Restore,
    /// Restores the volumes of a deployment that are missing or on a lost node.
    RestoreLost,
    Drill,
    Import,
    Clone,
    Move,
    Promote,
    RemoveCopy,
    RestoreCopy,
    KeepBackup,
    RemoveBackup,
    FollowHint,
    Drain,
    RemoveNode,
    RemoveNodeByForce,
    /// Restores a volume of a lost node immediately after its removal.
    RemoveNodeAndRestore,
    /// Switches a host on, or joins it again.
    Repair,
    SwitchOff,
    DestroyDisk,
    UnmountDisk,
    FillDisk,
    AddWitness,
    /// Deletes a volume with `docker volume rm`, and perhaps creates it again.
    DeleteVolumeOnHost,
    BackUpCluster,
    RestoreCluster,
    /// Sends all backups to the file server from now on.
    BackUpToShare,
    /// Destroys a host with data, and recovers its volumes as the manual says.
    LoseHost,
    /// Does the same with all hosts.
    LoseAllHosts,
    SkipHours,
    SkipWeek,
}

/// The commands in groups that need one another, each with its weight.
const FEATURES: &[&[(Command, u32)]] = &[
    &[(Command::ApplyChanged, 5), (Command::Rollback, 3)],
    &[(Command::ChangeDatabase, 6), (Command::Release, 2), (Command::Rollback, 1)],
    &[(Command::Rename, 2), (Command::CopyStack, 2)],
    &[(Command::Update, 6), (Command::RollbackWithData, 1)],
    &[(Command::UnmountDisk, 3), (Command::FillDisk, 1)],
    &[(Command::RemoveNode, 1), (Command::AddWitness, 3)],
    &[(Command::Stop, 2)],
    &[(Command::Scale, 1)],
    &[(Command::Delete, 3)],
    &[(Command::DeleteWithVolumes, 3), (Command::Undelete, 3), (Command::Purge, 1)],
    &[(Command::Preview, 1)],
    &[(Command::BackUp, 4), (Command::Restore, 4)],
    &[(Command::BackUp, 3), (Command::Drill, 2), (Command::RestoreLost, 2)],
    &[(Command::Import, 2), (Command::Clone, 2)],
    &[(Command::Move, 2), (Command::Drain, 1)],
    &[(Command::RemoveCopy, 1), (Command::RestoreCopy, 2)],
    &[(Command::KeepBackup, 1), (Command::RemoveBackup, 1)],
    &[(Command::RemoveNode, 2), (Command::Repair, 2)],
    &[(Command::SwitchOff, 5), (Command::Promote, 3), (Command::Repair, 3)],
    &[
        (Command::SwitchOff, 5),
        (Command::RemoveNodeByForce, 5),
        (Command::RemoveNodeAndRestore, 2),
        (Command::Repair, 4),
    ],
    &[(Command::SwitchOff, 4), (Command::DestroyDisk, 4), (Command::RemoveNodeByForce, 2)],
    &[(Command::Stop, 2), (Command::DeleteVolumeOnHost, 4)],
    &[(Command::BackUpCluster, 2), (Command::RestoreCluster, 2)],
    &[(Command::BackUp, 3), (Command::LoseHost, 3), (Command::Repair, 3)],
    &[(Command::BackUpToShare, 4), (Command::BackUp, 3), (Command::LoseAllHosts, 3)],
    &[(Command::SkipHours, 3)],
    &[(Command::SkipWeek, 2)],
];
const ALWAYS: [(Command, u32); 2] = [(Command::Apply, 4), (Command::FollowHint, 3)];

/// What a cluster may have behind it when a mixed run begins. Each leaves a feature in use, which
/// the few commands of such a run would rarely do.
const PASTS: &[&[Command]] = &[
    &[Command::DeleteWithVolumes, Command::Apply],
    &[Command::BackUp, Command::Restore],
    &[Command::BackUp, Command::Drill],
    &[Command::Move],
    &[Command::Update],
    &[Command::RemoveNode, Command::AddWitness],
    &[Command::BackUpCluster, Command::RestoreCluster],
    &[Command::Preview],
];
const SHARE_OF_PASTS: f64 = 0.3;

/// Draws the commands with which a mixed run begins.
pub(super) fn draw_past(rng: &mut StdRng, allows_witness: bool) -> Vec<Command> {
    let allowed =
        PASTS.iter().filter(|past| allows_witness || !past.contains(&Command::AddWitness));
    let chosen = allowed.filter(|_past| rng.random_bool(SHARE_OF_PASTS));
    chosen.flat_map(|past| past.iter().copied()).collect()
}

/// The share of commands that follow from the previous one, if any do.
const SHARE_OF_SEQUELS: f64 = 0.7;

impl Command {
    /// Lists what people often do next. Chance alone would rarely bring four such commands in a row.
    const fn list_sequels(self) -> &'static [Self] {
        use Command::*;
        match self {
            Update => &[RollbackWithData, RollbackWithData, BackUpCluster, Move],
            ChangeDatabase => &[RollbackWithData, RestoreCluster, ChangeDatabase, Apply],
            Release => &[Release],
            RollbackWithData => &[Delete, RestoreCluster, Apply],
            Delete => &[Apply, Release],
            DeleteWithVolumes => &[Apply, Undelete],
            Move => &[BackUp, DeleteWithVolumes],
            BackUp => &[RollbackWithData, DeleteWithVolumes, Restore, Update, SwitchOff],
            BackUpCluster => &[RollbackWithData, ChangeDatabase],
            SwitchOff => &[RemoveNodeByForce, Promote, DestroyDisk],
            RemoveNodeByForce => &[Delete, ChangeDatabase, Rollback, Repair, FollowHint],
            _ => &[],
        }
    }
}

/// The commands of one run.
///
/// Each run has only some of the features. Its commands then meet more often, and a frequent fault
/// does not hide the rare ones.
pub(super) struct CommandMix(Vec<(Command, u32)>);

impl CommandMix {
    pub(super) fn draw(rng: &mut StdRng) -> Self {
        let share = rng.random_range(0.2..0.6);
        let chosen = FEATURES.iter().filter(|_feature| rng.random_bool(share));
        Self(chosen.flat_map(|feature| feature.iter().copied()).chain(ALWAYS).collect())
    }

    pub(super) fn choose(&self, rng: &mut StdRng, previous: Command) -> Command {
        if let Some(sequel) = previous.list_sequels().choose(rng)
            && rng.random_bool(SHARE_OF_SEQUELS)
        {
            return *sequel;
        }

        let chosen = self.0.choose_weighted(rng, |(_, weight)| *weight);
        chosen.expect("some commands are in every mix").0
    }
}
