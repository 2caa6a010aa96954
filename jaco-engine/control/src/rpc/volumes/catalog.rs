//! Finds the backup that a restore or a download means.

use std::collections::BTreeMap;

use jaco_model::{
    error::{ApiError, ErrorSubcode},
    model::{
        BackupTarget, DeploymentName, NodeName, Principal, StorageName, Timestamp, VolumeBackup,
        VolumeBackupList,
    },
};
use jaco_state::state::State;

use super::backups::{identify, read_reachable_repositories};
use crate::{
    admission::{
        BackupHistory, choose_default_backup, find_current_data, may_read_backup, permit_change,
        permit_volumes,
    },
    rpc::Api,
};

/// Selects a backup of a volume, by default the newest.
pub(super) struct BackupQuery<'a> {
    /// The volume's id or name.
    pub(super) volume: &'a str,
    /// The id of one backup, or its beginning.
    pub(super) backup: Option<&'a str>,
    /// Leaves out later backups.
    pub(super) at: Option<Timestamp>,
    /// Leaves out backups of files.
    pub(super) is_dump: bool,
}

impl BackupQuery<'_> {
    fn includes(&self, taken_at: Timestamp) -> bool {
        match self.at {
            None => true,
            // People type times without milliseconds, and mean the whole second.
            Some(at) if at.0 % 1000 == 0 => taken_at.0 <= at.0.saturating_add(999),
            Some(at) => taken_at <= at,
        }
    }
}

/// The result of [`BackupCatalog::choose`].
pub(super) struct ChosenBackup {
    pub(super) backup: VolumeBackup,
    /// The name of the requested volume in the backup.
    pub(super) volume_name: StorageName,
    /// A doubt whether it is the backup that the caller means.
    pub(super) warning: Option<String>,
}

/// The backups that one request has listed. Each repository is read once.
pub(super) struct BackupCatalog<'a> {
    api: &'a Api,
    state: &'a State,
    who: &'a Principal,
    lists: BTreeMap<DeploymentName, VolumeBackupList>,
}

impl<'a> BackupCatalog<'a> {
    pub(super) fn new(api: &'a Api, state: &'a State, who: &'a Principal) -> Self {
        Self { api, state, who, lists: BTreeMap::new() }
    }

    /// Finds the backup that a query selects. It never takes an older backup in place of one that
    /// is out of reach, or of the other kind.
    pub(super) async fn choose(
        &mut self,
        query: &BackupQuery<'_>,
    ) -> Result<ChosenBackup, ApiError> {
        let Self { api, state, who, .. } = *self;
        let mut subject = identify(state, query.volume)?;
        let owner = subject.owner.clone();
        permit_change(who, &owner)?;

        if !self.lists.contains_key(&owner) {
            let found = read_reachable_repositories(api, state, &[owner.to_string()]).await;
            self.lists.insert(owner.clone(), found);
        }
        let mut found = self.lists[&owner].clone();
        found.backups.retain(|backup| may_read_backup(state, who, backup));
        subject.select(query.volume, &mut found.backups);
        choose_among(state, who, query, subject.name, found)
    }
}

/// Lists the nodes that are down and may have backups. With a bucket, they have only old ones.
fn list_unread_nodes(state: &State) -> Vec<&NodeName> {
    if matches!(state.backup_settings().volume_target, Some(BackupTarget::Bucket(_))) {
        return Vec::new();
    }
    state.nodes().map(|node| &node.name).filter(|node| state.is_down(node)).collect()
}

/// Chooses among the backups of the volume that has this `name` in them.
fn choose_among(
    state: &State,
    who: &Principal,
    query: &BackupQuery<'_>,
    name: StorageName,
    VolumeBackupList { backups, problems, .. }: VolumeBackupList,
) -> Result<ChosenBackup, ApiError> {
    let id = query.volume;
    let unread = list_unread_nodes(state);
    let refuse = |subcode, message: String| {
        let outages = unread.iter().map(|node| format!("{node} is down"));
        let reasons: Vec<_> =
            [message].into_iter().chain(problems.clone()).chain(outages).collect();

        let mut hint = format!("`jaco volume backups {id}` lists the times that `--at` takes");
        // Giving up any other node would cost its data, and change nothing here.
        let statuses = state.backup_statuses().filter(|status| status.volume.id == id);
        let keeper =
            statuses.filter_map(|status| status.node.as_ref()).find(|node| state.is_down(node));
        if let (ErrorSubcode::BackupUnavailable, Some(node)) = (subcode, keeper) {
            hint = format!(
                "{hint}; if {node} will not return, `jaco node remove {node} --force` gives up \
                 its backups"
            );
        }
        ApiError::from_subcode(subcode, reasons.join("; ")).with("hint", hint)
    };
    let recorded = state
        .backup_statuses()
        .filter(|status| status.volume.id == id || status.volume.name == name)
        .filter_map(|status| status.taken_at)
        .max();

    // A search for files finds dumps too, so that it does not skip them for outdated files.
    let fitting = backups
        .iter()
        .filter(|backup| query.includes(backup.taken_at) && (backup.is_dump || !query.is_dump));
    let history = BackupHistory { id, name: &name, backups: fitting.collect() };
    let Some(newest) = history.backups.last() else {
        let noun = if query.is_dump { "dump" } else { "backup" };
        let until = query.at.map(|at| format!(" up to {at}")).unwrap_or_default();
        // It may be in a repository that was not read. A node that is down must not block the
        // recovery from its own loss, so the state decides for the volumes that it knows.
        let was_never_backed_up = recorded.is_none() && find_current_data(state, &name).is_some();
        let subcode = if problems.is_empty() && (unread.is_empty() || was_never_backed_up) {
            ErrorSubcode::BackupNotFound
        } else {
            ErrorSubcode::BackupUnavailable
        };
        let error = refuse(subcode, format!("{id} has no {noun}{until}"));
        if subcode != ErrorSubcode::BackupNotFound || query.at.is_some() || query.is_dump {
            return Err(error);
        }

        // The list of its backups would be empty.
        let hint = if state.used_volume(&name).is_some() {
            "`jaco volume copies` lists other earlier data, if there is any"
        } else {
            "no volume has that name either; `jaco volume backups` lists all backups"
        };
        return Err(error.with("hint", hint));
    };

    if let Some(recorded) = recorded
        && query.backup.is_none()
        && query.includes(recorded)
        && recorded > newest.taken_at
    {
        let message = format!("the newest backup of {id}, from {recorded}, is not available");
        return Err(refuse(ErrorSubcode::BackupUnavailable, message));
    }

    let (backup, warning) = match (query.backup, query.at) {
        (Some(prefix), _) => (history.find(prefix)?, None),
        (None, Some(_)) => (*newest, None),
        (None, None) => choose_default_backup(state, &history, newest, recorded)?,
    };

    permit_volumes(state, who, backup.volumes.iter().map(|stored| &stored.volume))?;
    let volume_name = backup.find_volume(id).map_or(&name, |stored| &stored.volume.name).clone();
    Ok(ChosenBackup { backup: backup.clone(), volume_name, warning })
}
