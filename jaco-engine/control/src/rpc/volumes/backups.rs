//! Finds backups of volumes. The repositories are the only list of them, because a restored state lacks the newer ones.

use std::{sync::Arc, time::Duration};

use futures::future::join_all;
use jaco_api::{
    error::{ApiError, ErrorCode},
    model::{
        BackupTarget, DeploymentName, Node, Principal, Timestamp, VolumeBackup, VolumeBackupList,
    },
};

use super::data::{BackupListQuery, VolumeData, reach_volume_data};
use crate::{
    admission::{VisibleDeployments, permit_change, permit_volumes},
    rpc::{Api, nodes::ask::with_time_limit},
    state::State,
};

/// The time in which a node has reached a store, or has given up.
const STORE_TIMEOUT: Duration = Duration::from_secs(120);

/// Returns the data of a node, unless the node is known to be down.
fn reach(api: &Arc<Api>, state: &State, node: &Node) -> Result<Arc<dyn VolumeData>, ApiError> {
    if state.is_down(&node.name) {
        return Err(ApiError::new(ErrorCode::NodeUnreachable, format!("{} is down", node.name)));
    }
    reach_volume_data(api, &node.name)
}

async fn list_on_node(
    api: &Arc<Api>,
    state: &State,
    node: &Node,
    query: &BackupListQuery,
) -> Result<VolumeBackupList, ApiError> {
    let data = reach(api, state, node)?;
    with_time_limit(STORE_TIMEOUT, node, data.list_backups(query)).await
}

async fn test_on_node(api: &Arc<Api>, state: &State, node: &Node) -> Result<Vec<String>, ApiError> {
    let data = reach(api, state, node)?;
    with_time_limit(STORE_TIMEOUT, node, data.test_targets()).await
}

/// Returns the owner of a volume, and the name that it has in backups even if its id has changed.
fn identify(state: &State, id: &str) -> Result<(DeploymentName, String), ApiError> {
    let known = state
        .volume_records()
        .find(|record| record.volume.name == id || state.volume_id(record) == id);
    let by_id = || Some((id.split_once('/')?.0.parse().ok()?, id.to_owned()));
    known.map(|r| (r.volume.deployment.clone(), r.volume.name.clone())).or_else(by_id).ok_or_else(
        || {
            ApiError::new(ErrorCode::VolumeNotFound, format!("there is no volume {id}"))
                .with("hint", "name it as DEPLOYMENT/VOLUME")
        },
    )
}

/// Lists the backups of one volume, or all that the caller may see.
pub(super) async fn list(
    api: &Arc<Api>,
    state: &State,
    who: &Principal,
    volume: Option<&str>,
) -> Result<VolumeBackupList, ApiError> {
    let volume = volume
        .map(|id| identify(state, id).map(|(owner, name)| (owner, [id.to_owned(), name])))
        .transpose()?;
    let deployments = match &volume {
        Some((owner, _)) if !VisibleDeployments::of(who).includes(owner) => {
            return Ok(VolumeBackupList::default());
        }
        Some((owner, _)) => vec![owner.to_string()],
        None => who.deployments.clone(),
    };
    let has_bucket = matches!(state.backup_settings().volume_target, Some(BackupTarget::Bucket(_)));
    let on_disks = BackupListQuery { deployments: deployments.clone(), in_bucket: false };
    let in_bucket = BackupListQuery { deployments, in_bucket: true };

    let mut requests = Vec::new();
    for node in state.nodes() {
        // With a bucket, a node that is down has at most old backups, which is not worth a warning.
        if !has_bucket || !state.is_down(&node.name) {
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
    all.backups.retain(|backup| {
        volume.iter().all(|(_, names)| names.iter().any(|name| backup.find_volume(name).is_some()))
    });
    all.backups.sort_by(|a, b| (a.taken_at, &a.id).cmp(&(b.taken_at, &b.id)));
    // Every node lists a shared directory.
    all.backups.dedup_by(|a, b| a.id == b.id);
    Ok(all)
}

/// Finds the newest backup of a volume up to the second `at`, and returns it with the volume's name in it. It never takes an older
/// backup in place of one that is out of reach, or of the other kind.
pub(super) async fn choose(
    api: &Arc<Api>,
    state: &State,
    who: &Principal,
    id: &str,
    at: Option<u64>,
    is_dump: bool,
) -> Result<(String, VolumeBackup), ApiError> {
    let (owner, name) = identify(state, id)?;
    permit_change(who, &owner)?;
    let VolumeBackupList { backups, problems, .. } = list(api, state, who, Some(id)).await?;
    let is_in_time = |time: Timestamp| {
        at.is_none_or(|at| time.0 <= if at % 1000 == 0 { at.saturating_add(999) } else { at })
    };
    let newest = backups
        .into_iter()
        .rfind(|backup| is_in_time(backup.taken_at) && (backup.is_dump || !is_dump));
    let known = state
        .backup_statuses()
        .filter(|s| s.volume.id == id || s.volume.name == name)
        .filter_map(|s| s.taken_at)
        .max();
    let refuse = |message: String| {
        let message = [vec![message], problems.clone()].concat().join("; ");
        ApiError::new(ErrorCode::TransferFailed, message)
            .with("hint", format!("`jaco volume backups {id}` lists the times that `--at` takes"))
    };
    let until = at.map(|at| format!(" up to {}", Timestamp(at))).unwrap_or_default();
    let backup = newest.ok_or_else(|| {
        refuse(format!("{id} has no {}{until}", if is_dump { "dump" } else { "backup" }))
    })?;
    if let Some(known) = known.filter(|known| is_in_time(*known) && *known > backup.taken_at) {
        return Err(refuse(format!("the newest backup of {id}, from {known}, is not available")));
    }
    if backup.is_dump && !is_dump {
        let hint = format!("pipe `jaco volume export {id} --dump` into the database's client");
        return Err(refuse(format!("the backup of {id} is a dump")).with("hint", hint));
    }
    permit_volumes(state, who, backup.volumes.iter().map(|stored| &stored.volume))?;
    Ok((backup.find_volume(id).map_or(name, |stored| stored.volume.name.clone()), backup))
}

/// Makes all nodes that are up try the targets, and returns these.
pub(super) async fn test_targets(api: &Arc<Api>, state: &State) -> Result<Vec<String>, ApiError> {
    let nodes = state.nodes().filter(|node| !state.is_down(&node.name));
    let requests: Vec<_> = nodes.map(|node| test_on_node(api, state, node)).collect();
    let results: Result<Vec<_>, _> = join_all(requests).await.into_iter().collect();
    let mut targets =
        results.map_err(|error| ApiError::new(ErrorCode::BackupFailed, error.message))?.concat();
    targets.sort();
    targets.dedup();
    Ok(targets)
}
