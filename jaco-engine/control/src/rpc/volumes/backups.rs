//! Finds, keeps and deletes backups of volumes.
//!
//! The repositories are the only list of them, because a restored state lacks the newer ones.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use futures::future::join_all;
use jaco_model::{
    convert::parse,
    error::{ApiError, ErrorCode, ErrorSubcode},
    model::{
        BackupChange, BackupTarget, DeploymentName, Node, Principal, StorageName, VolumeBackup,
        VolumeBackupList, VolumeId,
    },
    pb,
};
use jaco_state::{
    command::RecordBackupChange,
    state::{State, parse_anonymous_id},
    version_gate::OutdatedMembers,
};
use tokio::time::timeout;

use super::data::{BackupListQuery, VolumeData, reach_volume_data};
use crate::{
    admission::{
        BackupHistory, VisibleDeployments, find_current_data, list_last_backed_up, may_read_backup,
        permit_change, permit_purge,
    },
    rpc::{Api, nodes::ask::with_time_limit},
};

/// The time in which a node has reached a store, or has given up.
pub(super) const STORE_TIMEOUT: Duration = Duration::from_secs(120);
const WARNING_TIMEOUT: Duration = Duration::from_secs(3);
/// Operators remove nodes that have just stopped responding.
const DEPARTURE_TIMEOUT: Duration = Duration::from_secs(10);

/// Returns the data of a node, unless the node is known to be down.
fn reach(api: &Api, state: &State, node: &Node) -> Result<Arc<dyn VolumeData>, ApiError> {
    if state.is_down(&node.name) {
        return Err(ApiError::new(ErrorCode::NodeUnreachable, format!("{} is down", node.name)));
    }
    reach_volume_data(api, &node.name)
}

async fn list_on_node(
    api: &Api,
    state: &State,
    node: &Node,
    query: &BackupListQuery,
) -> Result<VolumeBackupList, ApiError> {
    let data = reach(api, state, node)?;
    with_time_limit(STORE_TIMEOUT, node, data.list_backups(query)).await
}

async fn test_on_node(api: &Api, state: &State, node: &Node) -> Result<Vec<String>, ApiError> {
    let data = reach(api, state, node)?;
    with_time_limit(STORE_TIMEOUT, node, data.test_targets()).await
}

/// A volume whose backups are wanted. It need not exist any longer.
pub(super) struct BackupSubject {
    pub(super) owner: DeploymentName,
    /// The name that the volume has in backups, even if its id has changed.
    pub(super) name: StorageName,
}

impl BackupSubject {
    /// Keeps the backups of the volume that a request calls `id`.
    pub(super) fn select(&mut self, id: &str, backups: &mut Vec<VolumeBackup>) {
        // An anonymous volume gets another id from each replica that inherits it.
        let is_previous_id = self.name == id && parse_anonymous_id(&id.into()).is_some();
        let newest = backups.iter().rev().find_map(|backup| backup.find_volume(id));
        if let Some(stored) = newest.filter(|_| is_previous_id) {
            self.name.clone_from(&stored.volume.name);
        }
        backups
            .retain(|backup| backup.find_volume(id).or(backup.find_volume(&self.name)).is_some());
    }
}

pub(super) fn identify(state: &State, id: &str) -> Result<BackupSubject, ApiError> {
    let known = state
        .volume_records()
        .find(|record| record.volume.name == id || state.volume_id(record) == id);
    if let Some(record) = known {
        let volume = &record.volume;
        return Ok(BackupSubject { owner: volume.deployment.clone(), name: volume.name.clone() });
    }

    if let Some(lost) = state.list_awaited_volumes().find(|volume| volume.id == id) {
        return Ok(BackupSubject { owner: lost.deployment.clone(), name: lost.name.clone() });
    }

    // Only the id tells the owner of a deleted volume.
    if let Some((deployment, _)) = id.split_once('/')
        && let Ok(owner) = deployment.parse()
    {
        return Ok(BackupSubject { owner, name: id.into() });
    }

    Err(ApiError::new(ErrorCode::VolumeNotFound, format!("there is no volume {id}"))
        .with("hint", "name it as DEPLOYMENT/VOLUME"))
}

/// Lists the backups of one volume, or all that the caller may see.
pub(super) async fn list(
    api: &Api,
    state: &State,
    who: &Principal,
    volume: Option<&str>,
) -> Result<VolumeBackupList, ApiError> {
    let mut found = match volume {
        Some(id) => list_of_volume(api, state, who, id).await?,
        None => read_repositories(api, state, &who.deployments).await,
    };
    found.backups.retain(|backup| may_read_backup(state, who, backup));
    Ok(found)
}

async fn list_of_volume(
    api: &Api,
    state: &State,
    who: &Principal,
    id: &str,
) -> Result<VolumeBackupList, ApiError> {
    let mut subject = identify(state, id)?;
    if !VisibleDeployments::of(who).includes(&subject.owner) {
        return Ok(VolumeBackupList::default());
    }

    let mut found = read_repositories(api, state, &[subject.owner.to_string()]).await;
    subject.select(id, &mut found.backups);
    Ok(found)
}

/// Returns the ids of a deployment's volumes that have backups. It is only for a warning, so a slow
/// repository does not hold the caller up.
pub(in crate::rpc) async fn list_backed_up(
    api: &Api,
    state: &State,
    who: &Principal,
    deployment: &DeploymentName,
) -> BTreeSet<VolumeId> {
    // Nothing is backed up without a recovery key.
    if state.backup_settings().recipients.is_empty() {
        return BTreeSet::new();
    }

    let patterns = [deployment.to_string()];
    let found = timeout(WARNING_TIMEOUT, read_repositories(api, state, &patterns)).await;
    let mut backups = found.unwrap_or_default().backups;
    backups.retain(|backup| may_read_backup(state, who, backup));
    backups.into_iter().flat_map(|backup| backup.volumes).map(|stored| stored.volume.id).collect()
}

/// Lists the backups of the deployments that match the patterns, or of all, the oldest first.
pub(super) async fn read_repositories(
    api: &Api,
    state: &State,
    deployments: &[String],
) -> VolumeBackupList {
    read_some_repositories(api, state, deployments, |_node| true).await
}

/// Lists the same backups, and does not count the nodes that are down as problems.
pub async fn read_reachable_repositories(
    api: &Api,
    state: &State,
    deployments: &[String],
) -> VolumeBackupList {
    read_some_repositories(api, state, deployments, |node| !state.is_down(&node.name)).await
}

/// Does the same for the bucket and the disks of the selected nodes.
async fn read_some_repositories(
    api: &Api,
    state: &State,
    deployments: &[String],
    selects: impl Fn(&Node) -> bool,
) -> VolumeBackupList {
    let has_bucket = matches!(state.backup_settings().volume_target, Some(BackupTarget::Bucket(_)));
    let on_disks = BackupListQuery { deployments: deployments.to_vec(), in_bucket: false };
    let in_bucket = BackupListQuery { deployments: deployments.to_vec(), in_bucket: true };

    let mut requests = Vec::new();
    for node in state.nodes() {
        // With a bucket, a node that is down has at most old backups, which is not worth a warning.
        if selects(node) && (!has_bucket || !state.is_down(&node.name)) {
            requests.push(list_on_node(api, state, node, &on_disks));
        }
        if has_bucket && node.name == api.node {
            requests.push(list_on_node(api, state, node, &in_bucket));
        }
    }

    let mut all = VolumeBackupList::default();
    for response in join_all(requests).await {
        match response {
            Ok(own) => {
                all.backups.extend(own.backups);
                all.problems.extend(own.problems);
            }
            Err(error) => all.problems.push(error.message),
        }
    }

    all.backups.sort_by(VolumeBackup::compare_age);
    // Every node lists a shared directory.
    all.backups.dedup_by(|a, b| a.id == b.id);
    all
}

/// Keeps, releases or deletes a backup, by default the newest. Returns the record of that.
pub(super) async fn change(
    api: &Api,
    state: &State,
    who: &Principal,
    request: &pb::ChangeBackupRequest,
) -> Result<RecordBackupChange, ApiError> {
    // The repository changes before the gate sees the command.
    if let Some(members) = OutdatedMembers::find(state) {
        return Err(members.into());
    }

    let change = parse("change", &request.change)?;
    let id = request.volume.as_str();
    let mut subject = identify(state, id)?;
    let owner = &subject.owner;
    if change == BackupChange::Keep {
        permit_change(who, owner)?;
    } else {
        permit_purge(who, owner)?;
    }

    let mut all = read_repositories(api, state, &[owner.to_string()]).await.backups;
    all.retain(|backup| may_read_backup(state, who, backup));
    let mut own = all.clone();
    subject.select(id, &mut own);
    let name = &subject.name;
    let history = BackupHistory { id, name, backups: own.iter().collect() };
    let backup = match &request.backup {
        Some(prefix) => history.find(prefix)?,
        None => history.find_newest(find_current_data(state, name).as_ref()).ok_or_else(|| {
            ApiError::from_subcode(ErrorSubcode::BackupNotFound, format!("{id} has no backup"))
        })?,
    };

    if change == BackupChange::Remove {
        refuse_if_needed(state, id, backup)?;
    }
    // A backup without a node is in the bucket, which every node can reach.
    let node = backup.node.as_ref().unwrap_or(&api.node);
    reach_volume_data(api, node)?.change_backup(backup, change).await?;

    let mut newest = Vec::new();
    for stored in &backup.volumes {
        let is_left = |other: &&VolumeBackup| {
            other.id != backup.id && other.find_volume(&stored.volume.name).is_some()
        };
        newest.extend(all.iter().rfind(is_left).cloned());
    }
    newest.sort_by(|a, b| b.compare_age(a));

    let mut backup = Box::new(backup.clone());
    backup.is_kept = change == BackupChange::Keep;
    Ok(RecordBackupChange { backup, change, newest })
}

/// Refuses to delete a backup that is kept for good, or that a restore is reading.
fn refuse_if_needed(state: &State, id: &str, backup: &VolumeBackup) -> Result<(), ApiError> {
    let subject = format!("the backup of {}", backup.taken_at);
    if backup.is_kept {
        let hint = format!("first run `jaco volume keep {id} --backup {:.8} --release`", backup.id);
        let error = ApiError::new(ErrorCode::Conflict, format!("{subject} is kept for good"));
        return Err(error.with("hint", hint));
    }

    let mut open = state.transfers().filter(|transfer| transfer.is_undecided());
    if open.any(|transfer| transfer.operation.backups().iter().any(|read| read.id == backup.id)) {
        let error = ApiError::new(ErrorCode::Conflict, format!("a restore is reading {subject}"));
        return Err(error.with("hint", "wait for it with `jaco volume transfers --wait`"));
    }
    Ok(())
}

/// Refuses to remove a node that has the newest backup of some data.
///
/// # Errors
/// `drain_blocked`.
pub(in crate::rpc) async fn refuse_departure(
    api: &Api,
    state: &State,
    node: &Node,
) -> Result<(), ApiError> {
    let query = BackupListQuery { deployments: Vec::new(), in_bucket: false };
    let statuses =
        state.backup_statuses().filter(|status| status.node.as_ref() == Some(&node.name));
    let mut ids: BTreeSet<VolumeId> = statuses.map(|status| status.volume.id.clone()).collect();

    // The repositories know more: the backups of deleted volumes, and directories that nodes share.
    if let Ok(Ok(own)) = timeout(DEPARTURE_TIMEOUT, list_on_node(api, state, node, &query)).await {
        let mut others = Vec::new();
        if !own.backups.is_empty() {
            others =
                read_some_repositories(api, state, &[], |other| other.id != node.id).await.backups;
        }
        ids = list_last_backed_up(&own.backups, &others);
    }

    let Some(first) = ids.first() else { return Ok(()) };
    let name = &node.name;
    let message =
        format!("{name} has the newest backups of {}", Vec::from_iter(ids.clone()).join(", "));
    let hint = format!(
        "run `jaco node drain {name}`, and then `jaco volume backup {first} --wait` for a backup \
         elsewhere; with --force, the backups stay on the host and leave the cluster"
    );
    Err(ApiError::new(ErrorCode::DrainBlocked, message).with("hint", hint))
}

/// Makes all nodes that are up try the targets, and returns these.
pub(super) async fn test_targets(api: &Api, state: &State) -> Result<Vec<String>, ApiError> {
    let nodes = state.nodes().filter(|node| !state.is_down(&node.name));
    let requests: Vec<_> = nodes.map(|node| test_on_node(api, state, node)).collect();

    let mut targets = Vec::new();
    for response in join_all(requests).await {
        let own =
            response.map_err(|error| ApiError::new(ErrorCode::BackupFailed, error.message))?;
        targets.extend(own);
    }

    targets.sort();
    targets.dedup();
    Ok(targets)
}
