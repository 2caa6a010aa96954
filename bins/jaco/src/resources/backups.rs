//! Shows the backups of volumes, and the volumes that lack protection.

use jaco_client::{Client, ErrorCode};
use jaco_model::model::{
    CopyConsistency, DeploymentName, Drill, OperatorAction, ProtectionGap, Timestamp, VolumeBackup,
    VolumeBackupList, VolumeBackupStatus, VolumeRef,
};

use super::warn_if_failed;
use crate::{
    error::Error,
    output::{Output, style, table::Table},
};

/// The length of restic's short ids.
const ID_CHARS: usize = 8;
/// The number of volumes that a message names.
const MAX_NAMED_VOLUMES: usize = 10;

pub(crate) fn join_volumes(backup: &VolumeBackup) -> String {
    Vec::from_iter(backup.volumes.iter().map(|stored| &*stored.volume.id)).join(", ")
}

/// Names a backup, for the end of a sentence.
pub(crate) fn describe_backup(backup: &VolumeBackup) -> String {
    let VolumeBackup { id, taken_at, .. } = backup;
    format!("backup {id:.ID_CHARS$} of {} from {taken_at}", join_volumes(backup))
}

fn describe_retention(backup: &VolumeBackup) -> &'static str {
    if backup.is_kept {
        "for good"
    } else if backup.is_manual {
        "30 days or more"
    } else {
        "by rule"
    }
}

/// Lists the backups of a volume, or else of the deployment with that name, which may be deleted.
async fn list(name: Option<&str>, client: &Client) -> Result<VolumeBackupList, Error> {
    let unknown = match client.volume_backups(name).await {
        Err(error) if error.code() == Some(ErrorCode::VolumeNotFound) => error,
        of_volume => return Ok(of_volume?),
    };

    let is_named = |deployment: &DeploymentName| Some(deployment.as_str()) == name;
    let mut all = client.volume_backups(None).await?;
    all.backups
        .retain(|backup| backup.volumes.iter().any(|stored| is_named(&stored.volume.deployment)));

    if all.backups.is_empty() && all.problems.is_empty() {
        let volumes = client.volume_details(false).await?;
        if !volumes.iter().any(|volume| is_named(&volume.summary.deployment)) {
            return Err(unknown.into());
        }
    }
    Ok(all)
}

pub(crate) async fn run(
    volume: Option<&str>,
    client: &Client,
    out: &mut Output,
) -> Result<(), Error> {
    let list = list(volume, client).await?;
    out.result(&list.backups, |out| {
        let headers = ["BACKUP", "TIME", "VOLUMES", "KIND", "SIZE", "ADDED", "REPOSITORY", "KEPT"];
        let mut table = Table::new(&headers).with_optional(&["REPOSITORY", "ADDED"]);

        for backup in &list.backups {
            let kind = match backup.consistency {
                _ if backup.is_dump && backup.is_damaged => "dump (damaged)",
                _ if backup.is_damaged => "files (damaged)",
                _ if backup.is_dump => "dump",
                CopyConsistency::Live => "files (not consistent)",
                _ => "files",
            };
            let [size, added] = [backup.bytes(), backup.added_bytes].map(style::bytes);
            let id = backup.id.chars().take(ID_CHARS).collect();
            let cells = [
                id,
                backup.taken_at.to_string(),
                join_volumes(backup),
                kind.to_owned(),
                size,
                added,
                backup.location(),
                describe_retention(backup).to_owned(),
            ];
            table.row(cells.map(Into::into));
        }
        let table = table.render(out);
        out.text(&table)
    })?;
    out.flush()?;
    for problem in &list.problems {
        out.warn(&format!("the list may be incomplete: {problem}"));
    }
    Ok(())
}

/// Names the volumes that have backups, but that the cluster does not know.
pub(crate) async fn name_unknown_volumes(client: &Client, out: &Output) {
    let ids = match list_unknown_volumes(client).await {
        Ok(ids) => ids,
        Err(error) => {
            return out.warn(&format!("cannot look for backups of other volumes: {error}"));
        }
    };
    let Some(newest) = ids.first() else { return };

    let (named, rest) = ids.split_at(ids.len().min(MAX_NAMED_VOLUMES));
    let more = if rest.is_empty() { String::new() } else { format!(" and {} more", rest.len()) };
    out.say(&format!(
        "There are also backups of volumes that were deleted, or created after the cluster's own \
         backup: {}{more}. To bring one back, run `{} --wait`, and then apply its deployment.",
        named.join(", "),
        OperatorAction::Restore { volume: newest.as_str().into() }
    ));
}

/// Returns the ids of those volumes, the one with the newest backup first.
async fn list_unknown_volumes(client: &Client) -> Result<Vec<String>, jaco_client::Error> {
    let backups = client.volume_backups(None).await?.backups;
    let known = client.volume_details(false).await?;
    // An anonymous volume that was given up has no record until its restore has ended.
    let mut transfers = client.transfers().await?;
    transfers.retain(|transfer| !transfer.has_ended());

    let mut ids = Vec::new();
    for volume in
        backups.iter().rev().flat_map(|backup| &backup.volumes).map(|stored| &stored.volume)
    {
        let is_known =
            known.iter().any(|listed| listed.id == volume.id || listed.summary.name == volume.name)
                || transfers.iter().any(|transfer| transfer.volumes.contains(volume));
        if !is_known && !ids.contains(&volume.id) {
            ids.push(volume.id.clone());
        }
    }
    Ok(ids.into_iter().map(String::from).collect())
}

/// Describes the newest backup of a volume in a few words.
pub(super) fn summarize(status: &VolumeBackupStatus, now: Timestamp) -> String {
    let newest = status.taken_at.map_or("none".to_owned(), |at| {
        let place = match &status.node {
            Some(node) => format!(" on {node}"),
            None if status.repository.starts_with("s3") => " in a bucket".to_owned(),
            None => String::new(),
        };
        format!("{} ({}){place}", style::age(now, at), style::bytes(status.bytes))
    });
    format!("backup: {newest}{}", if status.error.is_some() { " (failing)" } else { "" })
}

/// Names the volumes of some deployments that the loss of a node would hurt.
pub(crate) async fn warn_of_gaps(
    is_shown: impl Fn(&DeploymentName) -> bool,
    client: &Client,
    out: &mut Output,
) -> Result<(), Error> {
    out.flush()?;
    let mut bare = Vec::new();
    for ProtectionGap { volume, problem } in list_gaps(client, out).await {
        match problem {
            _ if !is_shown(&volume.deployment) => {}
            Some(problem) => out.warn(&format!("{}: {problem}", volume.id)),
            None => bare.push(volume),
        }
    }
    let drills = warn_if_failed("the drills", client.exposure().await, out).drills;
    warn_of_failed_drills(drills.iter().filter(|drill| is_shown(&drill.deployment)), out);

    if !bare.is_empty() {
        out.say(&format!(
            "No backup or copy: {}. `jaco protect` shows what is at risk, and how to change that.",
            VolumeRef::join(&bare)
        ));
    }
    Ok(())
}

async fn list_gaps(client: &Client, out: &Output) -> Vec<ProtectionGap> {
    warn_if_failed("the unprotected volumes", client.protection_gaps().await, out)
}

pub(crate) fn warn_of_failed_drills<'a>(drills: impl IntoIterator<Item = &'a Drill>, out: &Output) {
    for Drill { deployment, result, .. } in drills {
        if let Some(error) = result.as_ref().and_then(|result| result.error.as_ref()) {
            out.warn(&format!("{deployment} has failed its last drill: {error}"));
        }
    }
}

/// Prints what is wrong with the backups and failovers of volumes. Never fails.
pub(crate) async fn warn_of_problems(client: &Client, out: &Output) {
    for ProtectionGap { volume, problem } in list_gaps(client, out).await {
        if let Some(problem) = problem {
            out.warn(&format!("{}: {problem}", volume.id));
        }
    }
}
