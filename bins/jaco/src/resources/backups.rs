//! Shows the backups of volumes, and the volumes that lack protection.

use jaco_api::model::{
    CopyConsistency, DeploymentName, Drill, ProtectionGap, Timestamp, VolumeBackup,
    VolumeBackupStatus, VolumeRef,
};
use jaco_client::Client;

use crate::{
    error::Error,
    output::{Output, style, table::Table},
};

/// The length of restic's short ids.
const ID_CHARS: usize = 8;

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

pub(crate) async fn run(
    volume: Option<&str>,
    client: &Client,
    out: &mut Output,
) -> Result<(), Error> {
    let list = client.volume_backups(volume).await?;
    out.result(&list.backups, |out| {
        // Scripts rely on the columns of 0.1.2.
        let headers = ["BACKUP", "TIME", "VOLUMES", "KIND", "SIZE", "ADDED", "REPOSITORY", "KEPT"];
        let columns = headers.len() - usize::from(!out.shows_new_columns());
        let mut table = Table::new(&headers[..columns]).with_optional(&["REPOSITORY", "ADDED"]);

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
            table.add_row(cells.into_iter().take(columns).map(Into::into));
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

/// Names the volumes of some deployments that the loss of a node would hurt. Nodes before 0.1.2 report none.
pub(crate) async fn warn_of_gaps(
    is_shown: impl Fn(&DeploymentName) -> bool,
    client: &Client,
    out: &mut Output,
) -> Result<(), Error> {
    out.flush()?;
    let mut bare = Vec::new();
    for ProtectionGap { volume, problem } in client.protection_gaps().await.unwrap_or_default() {
        match problem {
            _ if !is_shown(&volume.deployment) => {}
            Some(problem) => out.warn(&format!("{}: {problem}", volume.id)),
            None => bare.push(volume),
        }
    }
    // Nodes before 0.1.3 have no drills.
    let drills = client.exposure().await.unwrap_or_default().drills;
    warn_of_failed_drills(drills.iter().filter(|drill| is_shown(&drill.deployment)), out);

    if !bare.is_empty() {
        out.say(&format!(
            "No backup or copy: {}. `jaco protect` shows what is at risk, and how to change that.",
            VolumeRef::join(&bare)
        ));
    }
    Ok(())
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
    for ProtectionGap { volume, problem } in client.protection_gaps().await.unwrap_or_default() {
        if let Some(problem) = problem {
            out.warn(&format!("{}: {problem}", volume.id));
        }
    }
}
