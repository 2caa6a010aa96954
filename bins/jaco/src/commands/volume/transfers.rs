//! Implements `jaco volume move`, `clone`, `transfers` and `cancel`, and `--move-data`.

use std::time::Duration;

use clap::Args;
use jaco_api::model::{Availability, NodeName, TransferKind, VolumeRef, VolumeTransfer};
use jaco_client::{Client, TransferOptions};

use super::follow::{follow, wait_for};
use crate::{
    args::complete,
    cli::duration,
    error::Error,
    output::{Output, style, table::Table},
    resources::backups,
};

/// The `--wait` of transfers, which may take hours.
#[derive(Debug, Args)]
pub struct TransferWait {
    /// Wait until it is done and its services run (24h unless DURATION is given).
    #[arg(long, value_name = "DURATION", num_args = 0..=1, require_equals = true, default_missing_value = "24h", value_parser = duration)]
    pub(super) wait: Option<Duration>,
}

/// The arguments of `jaco volume move`.
#[derive(Debug, Args)]
pub struct MoveArgs {
    /// Volume ID, such as shop/data.
    #[arg(value_name = "VOLUME", add = complete::volumes())]
    volume: String,
    /// Target node (default: chosen by the cluster).
    #[arg(long, value_name = "NODE", add = complete::nodes())]
    to: Option<NodeName>,
    /// Source node, if several nodes have the volume.
    #[arg(long, value_name = "NODE", add = complete::nodes())]
    node: Option<NodeName>,
    /// Show the size and the expected downtime without changing anything.
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    wait: TransferWait,
}

/// The arguments of `jaco volume clone`.
#[derive(Debug, Args)]
pub struct CloneArgs {
    #[command(flatten)]
    source: MoveArgs,
    /// ID of the volume to replace or create, such as staging/data.
    #[arg(value_name = "DESTINATION", add = complete::volumes())]
    destination: String,
    /// Read this copy instead of the volume; see `jaco volume copies`.
    #[arg(long, value_name = "ID")]
    copy: Option<String>,
}

impl MoveArgs {
    fn to_options(&self) -> TransferOptions {
        let mut options = TransferOptions::default();
        options.from = self.node.clone();
        options.to = self.to.clone();
        options.dry_run = self.dry_run;
        options
    }
}

fn describe_plan(transfer: &VolumeTransfer) -> String {
    let VolumeTransfer { from, to, services, expected_downtime, .. } = transfer;
    let target = transfer
        .destination
        .as_ref()
        .map_or(to.to_string(), |volume| format!("{} on {to}", volume.id));
    let downtime = if services.is_empty() {
        String::new()
    } else {
        format!("; expected downtime of {}: {expected_downtime}", services.join(", "))
    };
    let remark = transfer.reason.as_ref().map(|reason| format!(" ({reason})")).unwrap_or_default();
    format!(
        "{} ({}) from {from} to {target}{downtime}{remark}",
        VolumeRef::join(&transfer.volumes),
        style::bytes(transfer.total_bytes)
    )
}

fn describe_result(transfer: &VolumeTransfer) -> String {
    let volumes = VolumeRef::join(&transfer.volumes);
    let sent = style::bytes(transfer.sent_bytes);
    let to = &transfer.to;
    if let Some(backup) = transfer.backup.as_ref().filter(|_| transfer.kind.is_backup()) {
        let [size, added] = [backup.bytes(), backup.added_bytes].map(style::bytes);
        return format!(
            "Backed up {} to {} ({size}, {added} added)",
            backups::join_volumes(backup),
            backup.location()
        );
    }
    match (transfer.kind, &transfer.destination) {
        (TransferKind::Restore, _) => format!("Restored {volumes} on {to}"),
        (TransferKind::Failover, _) => format!("Promoted the copy of {volumes} on {to}"),
        (TransferKind::Clone, Some(destination)) => {
            format!("Cloned {volumes} to {} on {to} ({sent} sent)", destination.id)
        }
        (TransferKind::Import, _) => format!("Imported {volumes} on {to} ({sent} sent)"),
        _ => format!("Moved {volumes} to {to} ({sent} sent)"),
    }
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
    done.reason
        .iter()
        .filter(|_| done.reason != transfer.reason)
        .for_each(|warning| out.warn(warning));
    if let Some(copy) = client
        .volume_copies()
        .await
        .unwrap_or_default()
        .iter()
        .find(|copy| copy.id == done.id && copy.expires_at.is_some())
    {
        out.say(&format!(
            "The previous data stays on {} for a week; `jaco volume remove {}` deletes it.",
            copy.node, copy.id
        ));
    }
    Ok(())
}

fn print_dry_run(transfer: &VolumeTransfer, out: &mut Output) -> Result<(), Error> {
    out.result(transfer, |out| {
        out.line(&format!("Would {} {}", transfer.kind, describe_plan(transfer)))
    })
}

pub(super) async fn run_move(
    args: &MoveArgs,
    client: &Client,
    out: &mut Output,
) -> Result<(), Error> {
    let transfer = client.move_volume(&args.volume, &args.to_options()).await?;
    let line = format!("Moving {}", describe_plan(&transfer));
    if args.dry_run {
        return print_dry_run(&transfer, out);
    }
    announce(&transfer, &line, &args.wait, client, out).await
}

/// Prints that a transfer has started, and follows it if the user waits.
pub(super) async fn announce(
    transfer: &VolumeTransfer,
    line: &str,
    TransferWait { wait }: &TransferWait,
    client: &Client,
    out: &mut Output,
) -> Result<(), Error> {
    if wait.is_some() {
        out.say(line);
        return finish(transfer, *wait, client, out).await;
    }
    out.result(transfer, |out| out.line(line))?;
    out.flush().map(|()| out.say("`jaco volume transfers --wait` follows it."))
}

pub(super) async fn run_clone(
    args: CloneArgs,
    client: &Client,
    out: &mut Output,
) -> Result<(), Error> {
    let mut options = args.source.to_options();
    options.copy = args.copy;
    let transfer = client.clone_volume(&args.source.volume, &args.destination, &options).await?;
    if options.dry_run {
        return print_dry_run(&transfer, out);
    }
    out.say(&format!("Cloning {}", describe_plan(&transfer)));
    finish(&transfer, args.source.wait.wait, client, out).await
}

/// Cordons a node, lists its volumes, and moves them away. Returns when their services run elsewhere.
pub(crate) async fn move_data(
    node: &NodeName,
    client: &Client,
    out: &mut Output,
) -> Result<(), Error> {
    let mut options = TransferOptions::default();
    options.dry_run = true;
    for transfer in client.move_volumes_from(node, &options).await? {
        out.say(&format!("Will move {}", describe_plan(&transfer)));
    }
    if client
        .nodes()
        .await?
        .iter()
        .any(|row| row.node.name == *node && row.node.availability == Availability::Active)
    {
        client.set_availability(node, Availability::Cordoned, false).await?;
    }
    for transfer in client.move_volumes_from(node, &TransferOptions::default()).await? {
        let done = wait_for(&transfer, client, out).await;
        out.say(&describe_result(&done.inspect_err(|_| {
            out.say(&format!("{node} stays cordoned. Repeat the command to continue."))
        })?));
    }
    Ok(())
}

pub(super) async fn list(
    TransferWait { wait }: TransferWait,
    client: &Client,
    out: &mut Output,
) -> Result<(), Error> {
    let mut transfers = client.transfers().await?;
    for transfer in transfers
        .iter_mut()
        .filter(|t| wait.is_some() && !t.has_ended() && t.kind != TransferKind::Copy)
    {
        *transfer = follow(transfer, wait, client, out).await?;
    }
    out.result(&transfers, |out| {
        let mut table =
            Table::new(&["ID", "KIND", "VOLUMES", "FROM", "TO", "PHASE", "SENT", "AGE", "REASON"])
                .with_optional(&["FROM", "AGE", "SENT"]);
        for t in &transfers {
            let volumes = VolumeRef::join(&t.volumes);
            let sent = style::bytes(t.sent_bytes);
            let age = style::age(out.now(), t.started_at);
            table.row(
                [
                    &t.id,
                    t.kind.as_str(),
                    &volumes,
                    t.from.as_str(),
                    t.to.as_str(),
                    t.phase.as_str(),
                    &sent,
                    &age,
                    t.reason.as_deref().unwrap_or_default(),
                ]
                .map(Into::into),
            );
        }
        let table = table.render(out);
        out.text(&table)
    })
}

pub(super) async fn cancel(id: &str, client: &Client, out: &mut Output) -> Result<(), Error> {
    client.cancel_transfer(id).await?;
    out.result(&serde_json::json!({"transfer": id, "cancelled": true}), |out| {
        out.line(&format!("Cancelled {id}"))
    })
}
