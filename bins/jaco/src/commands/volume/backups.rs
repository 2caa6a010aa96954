//! Implements `jaco volume backup`, `restore` and `promote`.

use clap::Args;
use jaco_api::model::{CopyConsistency, NodeName, VolumeRef};
use jaco_client::{Client, TransferOptions};

use super::transfers::{TransferWait, announce};
use crate::{
    args::{complete, time},
    error::Error,
    output::{Output, style},
};

/// The arguments of `jaco volume backup`.
#[derive(Debug, Args)]
pub struct BackupVolumeArgs {
    /// Volume ID, such as shop/data.
    #[arg(value_name = "VOLUME", add = complete::volumes())]
    volume: String,
    #[command(flatten)]
    wait: TransferWait,
}

/// The arguments of `jaco volume promote`.
#[derive(Debug, Args)]
pub struct PromoteArgs {
    #[command(flatten)]
    subject: BackupVolumeArgs,
    /// Show what would be lost without changing anything.
    #[arg(long)]
    dry_run: bool,
}

/// The arguments of `jaco volume restore`.
#[derive(Debug, Args)]
pub struct RestoreVolumeArgs {
    #[command(flatten)]
    subject: BackupVolumeArgs,
    /// Use the newest backup up to this time: an RFC 3339 timestamp, a date, or an age such as 2d.
    #[arg(long, value_name = "TIME")]
    at: Option<String>,
    /// Node to restore to (default: the volume's node, or another one if that is down).
    #[arg(long, value_name = "NODE", add = complete::nodes())]
    node: Option<NodeName>,
    /// Restore only this volume, into the volume with this ID.
    #[arg(long = "as", value_name = "DEPLOYMENT/NAME", add = complete::volumes())]
    destination: Option<String>,
    /// Leave out the files that are damaged in the backup, instead of failing.
    #[arg(long)]
    partial: bool,
    /// Show the backup and the volumes without changing anything.
    #[arg(long)]
    dry_run: bool,
}

pub(super) async fn back_up(
    args: BackupVolumeArgs,
    client: &Client,
    out: &mut Output,
) -> Result<(), Error> {
    let transfer = client.back_up_volume(&args.volume).await?;
    announce(
        &transfer,
        &format!("Backing up {}", VolumeRef::join(&transfer.volumes)),
        &args.wait,
        client,
        out,
    )
    .await
}

pub(super) async fn restore(
    args: RestoreVolumeArgs,
    client: &Client,
    out: &mut Output,
) -> Result<(), Error> {
    let mut options = TransferOptions::default();
    options.to = args.node;
    options.partial = args.partial;
    options.dry_run = args.dry_run;
    options.at = args.at.map(|at| time::point(&at, out.now())).transpose()?;
    let transfer =
        client.restore_volume(&args.subject.volume, args.destination.as_deref(), &options).await?;
    transfer.reason.iter().for_each(|warning| out.warn(warning));
    if transfer.consistency == CopyConsistency::Live {
        out.warn("the backup is not of one instant, because it was taken with `consistency: live`");
    }
    let volumes = VolumeRef::join(&transfer.volumes);
    let size = style::bytes(transfer.total_bytes);
    let plan = format!(
        "{volumes} ({size}) on {} from the backup of {}",
        transfer.to,
        transfer.backup.clone().unwrap_or_default().taken_at
    );
    if args.dry_run {
        return out.result(&transfer, |out| out.line(&format!("Would restore {plan}")));
    }
    announce(&transfer, &format!("Restoring {plan}"), &args.subject.wait, client, out).await
}

pub(super) async fn promote(
    args: PromoteArgs,
    client: &Client,
    out: &mut Output,
) -> Result<(), Error> {
    let mut options = TransferOptions::default();
    options.dry_run = args.dry_run;
    let transfer = client.promote_volume(&args.subject.volume, &options).await?;
    let loss = transfer.reason.as_deref().unwrap_or_default();
    let plan =
        format!("the copy of {} on {}; {loss}", VolumeRef::join(&transfer.volumes), transfer.to);
    if args.dry_run {
        return out.result(&transfer, |out| out.line(&format!("Would promote {plan}")));
    }
    announce(&transfer, &format!("Promoting {plan}"), &args.subject.wait, client, out).await
}
