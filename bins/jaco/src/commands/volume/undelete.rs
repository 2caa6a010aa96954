//! Implements `jaco volume undelete`.

use clap::Args;
use jaco_client::{Client, UndeleteOptions};
use jaco_model::model::{CopyId, VolumeCopy, VolumeId, VolumeRef, VolumeTransfer};

use super::{follow::follow, report::print_warnings, transfers::TransferTimeLimit};
use crate::{args::hazards::AllowFlag, error::Error, output::Output};

/// The arguments of `jaco volume undelete`.
#[derive(Debug, Args)]
pub struct UndeleteArgs {
    /// Volume ID, such as shop/data, or a deployment for all its deleted volumes.
    #[arg(value_name = "VOLUME|DEPLOYMENT")]
    volume: String,
    /// Use this entry of the trash instead of the last deletion; see `jaco volume list --trash`.
    #[arg(long, value_name = "ID")]
    copy: Option<CopyId>,
    #[command(flatten)]
    allow: AllowFlag,
    #[command(flatten)]
    limit: TransferTimeLimit,
}

/// Lists the volumes that an argument stands for. It is a volume unless the trash has volumes
/// of such a deployment.
fn list_meant(args: &UndeleteArgs, trash: &[VolumeCopy]) -> Vec<VolumeId> {
    // A volume of which only a spare or a copy is left is refused, and must not hold up the others.
    let mut entries = Vec::from_iter(trash.iter().rev());
    entries.sort_by_key(|copy| !copy.was_in_use);

    let mut ids = Vec::new();
    for copy in entries {
        if args.copy.as_ref().is_some_and(|id| *id != copy.id) {
            continue;
        }
        let own = copy.volumes.iter().filter(|volume| volume.deployment == args.volume.as_str());
        ids.extend(own.map(|volume| volume.id.clone()));
    }

    if ids.is_empty() {
        ids.push(args.volume.as_str().into());
    }
    ids
}

pub(super) async fn run(
    args: &UndeleteArgs,
    client: &Client,
    out: &mut Output,
) -> Result<(), Error> {
    let mut done = Vec::new();
    let result = undelete_all(args, client, out, &mut done).await;

    // The volumes that have come back before a failure stay.
    if !done.is_empty() {
        print_undeleted(&done, out)?;
    }
    result?;

    if done.iter().all(|transfer| transfer.services.is_empty()) {
        out.say("The next `jaco apply` that declares the volumes mounts them.");
    }
    Ok(())
}

/// Undeletes one volume after the other, and adds each finished transfer to `done`.
async fn undelete_all(
    args: &UndeleteArgs,
    client: &Client,
    out: &mut Output,
    done: &mut Vec<VolumeTransfer>,
) -> Result<(), Error> {
    let mut undeleted = Vec::new();

    for id in list_meant(args, &client.trash().await?) {
        // It may have come back with another volume.
        if undeleted.contains(&id) {
            continue;
        }

        let volume = &client.volume(id);
        let start = |allowed| async move {
            let options = UndeleteOptions::new().with_copy(args.copy.clone()).with_allowed(allowed);
            volume.start_undelete(&options).await
        };
        let started = args.allow.send_or_ask(out, start).await?;
        print_warnings(started.accepted(), out);

        let transfer = follow(started.accepted(), args.limit.wait, client, out).await?;
        undeleted.extend(transfer.volumes.iter().map(|volume| volume.id.clone()));
        done.push(transfer);
    }
    Ok(())
}

fn print_undeleted(done: &[VolumeTransfer], out: &mut Output) -> Result<(), Error> {
    out.result(&done, |out| {
        for transfer in done {
            let volumes = VolumeRef::join(&transfer.volumes);
            out.line(&format!("Undeleted {volumes} on {}", transfer.to))?;
        }
        Ok(())
    })?;
    out.flush()?;
    Ok(())
}
