//! Prints the plans and the results of transfers.

use std::{fmt::Write as _, time::Duration};

use jaco_client::Client;
use jaco_model::model::{TransferKind, VolumeCopy, VolumeRef, VolumeTransfer};

use super::follow::follow;
use crate::{
    error::Error,
    output::{Output, style},
    resources::backups,
};

/// Describes a planned move or clone, for the end of a sentence.
pub(super) fn describe_plan(transfer: &VolumeTransfer) -> String {
    let VolumeTransfer { from, to, services, expected_downtime, .. } = transfer;
    let volumes = VolumeRef::join(&transfer.volumes);
    let size = style::bytes(transfer.total_bytes);
    let target = match transfer.filled_volumes() {
        [] => to.to_string(),
        filled => format!("{} on {to}", VolumeRef::join(filled)),
    };

    let mut text = format!("{volumes} ({size}) from {from} to {target}");
    if !services.is_empty() {
        let _ = write!(text, "; expected downtime of {}: {expected_downtime}", services.join(", "));
    }
    if let Some(reason) = &transfer.reason {
        let _ = write!(text, " ({reason})");
    }
    text
}

/// Lists the volumes that go into a backup. The copy from which it is written may have more.
pub(super) fn list_archived(backup: &VolumeTransfer) -> Vec<VolumeRef> {
    let mut volumes = backup.volumes.clone();
    volumes.retain(|volume| {
        backup.archived.is_empty() || backup.archived.contains(&volume.name.to_string())
    });
    volumes
}

pub(super) fn describe_backup_plan(backup: &VolumeTransfer) -> String {
    format!("Backing up {}", VolumeRef::join(&list_archived(backup)))
}

/// Describes a transfer that has succeeded.
pub(super) fn describe_result(transfer: &VolumeTransfer) -> String {
    if transfer.kind.is_backup()
        && let Some(backup) = &transfer.backup
    {
        let volumes = backups::join_volumes(backup);
        let size = style::bytes(backup.bytes());
        let added = style::bytes(backup.added_bytes);
        return format!("Backed up {volumes} to {} ({size}, {added} added)", backup.location());
    }

    let volumes = VolumeRef::join(&transfer.volumes);
    let sent = style::bytes(transfer.sent_bytes);
    let to = &transfer.to;
    match transfer.kind {
        TransferKind::Restore => format!("Restored {volumes} on {to}"),
        TransferKind::Failover => format!("Promoted the copy of {volumes} on {to}"),
        TransferKind::Clone => {
            let filled = VolumeRef::join(transfer.filled_volumes());
            format!("Cloned {volumes} to {filled} on {to} ({sent} sent)")
        }
        TransferKind::Import => format!("Imported {volumes} on {to} ({sent} sent)"),
        _ => format!("Moved {volumes} to {to} ({sent} sent)"),
    }
}

/// Prints the cluster's warnings about a plan.
pub(super) fn print_warnings(plan: &VolumeTransfer, out: &Output) {
    for warning in &plan.warnings {
        out.warn(warning);
    }
}

/// Prints the result of a dry run. `action` begins with a verb.
pub(super) fn print_dry_run(
    plan: &VolumeTransfer,
    action: &str,
    out: &mut Output,
) -> Result<(), Error> {
    out.result(plan, |out| out.line(&format!("Would {action}")))
}

/// Warns if a planned import or clone would not replace a volume but create one, because a mistyped
/// name has the same effect.
pub(super) async fn warn_if_created(
    plan: &VolumeTransfer,
    client: &Client,
    out: &Output,
) -> Result<(), Error> {
    let Some(destination) = &plan.destination else { return Ok(()) };

    let volumes = client.volume_details(false).await?;
    if volumes.iter().all(|volume| volume.id != destination.id) {
        let VolumeRef { id, deployment, .. } = destination;
        out.warn(&format!(
            "there is no volume {id}; it would be created for the deployment {deployment}"
        ));
    }
    Ok(())
}

/// Prints that a transfer has started, and follows it if the user waits.
pub(super) async fn announce(
    transfer: &VolumeTransfer,
    line: &str,
    wait: Option<Duration>,
    client: &Client,
    out: &mut Output,
) -> Result<(), Error> {
    if wait.is_some() {
        out.say(line);
        return finish(transfer, wait, client, out).await;
    }

    out.result(transfer, |out| out.line(line))?;
    out.flush()?;
    out.say("`jaco volume transfers --wait` follows it.");
    Ok(())
}

/// Waits for a transfer, and prints its result.
pub(super) async fn finish(
    transfer: &VolumeTransfer,
    limit: Option<Duration>,
    client: &Client,
    out: &mut Output,
) -> Result<(), Error> {
    let done = follow(transfer, limit, client, out).await?;
    out.result(&done, |out| out.line(&describe_result(&done)))?;
    out.flush()?;

    // A warning from the plan was printed before the wait.
    if let Some(warning) = &done.reason
        && done.reason != transfer.reason
    {
        out.warn(warning);
    }

    name_previous_data(&done, client, out).await;
    Ok(())
}

/// Says how to return to the data that a transfer has replaced.
pub(super) async fn name_previous_data(done: &VolumeTransfer, client: &Client, out: &Output) {
    // The transfer has succeeded, so the command must not fail because this remark is missing.
    let Ok(copies) = client.volume_copies().await else { return };
    let previous = copies.iter().find(|copy| copy.id == done.previous_data());
    if let Some(copy) = previous
        && copy.expires_at.is_some()
    {
        let VolumeCopy { id, node, volumes, .. } = copy;
        let volume = volumes.first().map_or("", |volume| &volume.id);
        out.say(&format!(
            "The previous data stays on {node} for a week; `jaco volume remove {id}` deletes it, \
             and `jaco volume restore {volume} --copy {id}` returns to it."
        ));
    }
}
