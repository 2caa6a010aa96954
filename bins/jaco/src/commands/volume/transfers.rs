//! Implements `jaco volume move`, `clone`, `transfers` and `cancel`, and `--move-data`.

use std::time::Duration;

use clap::Args;
use jaco_client::{Client, CloneOptions, EvacuateOptions, MoveOptions};
use jaco_model::model::{Availability, CopyId, NodeName, TransferKind, VolumeId, VolumeRef};

use super::{
    follow::{follow, wait_for},
    report::{
        announce, describe_plan, describe_result, finish, print_dry_run, print_warnings,
        warn_if_created,
    },
};
use crate::{
    args::complete,
    args::hazards::AllowFlag,
    cli::duration,
    error::Error,
    output::{Output, style, table::Table},
};

/// The `--wait` of transfers, which may take hours.
#[derive(Debug, Args)]
pub struct TransferWait {
    /// Wait until it is done and its services run (24h unless DURATION is given).
    #[arg(long, value_name = "DURATION", value_parser = duration)]
    #[arg(num_args = 0..=1, require_equals = true, default_missing_value = "24h")]
    pub(super) wait: Option<Duration>,
}

/// The `--wait` of commands that always wait.
#[derive(Debug, Args)]
pub(super) struct TransferTimeLimit {
    /// Stop waiting after DURATION; the transfer continues (default: no limit).
    #[arg(long, value_name = "DURATION", value_parser = duration)]
    #[arg(num_args = 0..=1, require_equals = true, default_missing_value = "24h")]
    pub(super) wait: Option<Duration>,
}

/// The arguments of `jaco volume move`.
#[derive(Debug, Args)]
pub struct MoveArgs {
    /// Volume ID, such as shop/data.
    #[arg(value_name = "VOLUME", add = complete::volumes())]
    volume: VolumeId,
    /// Source node, if several nodes have the volume.
    #[arg(long, value_name = "NODE", add = complete::nodes())]
    from: Option<NodeName>,
    /// Target node (default: chosen by the cluster).
    #[arg(long, value_name = "NODE", add = complete::nodes())]
    to: Option<NodeName>,
    /// Show the size and the expected downtime without changing anything.
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    wait: TransferWait,
}

/// The arguments of `jaco volume clone`.
#[derive(Debug, Args)]
pub struct CloneArgs {
    /// ID of the volume to read, such as shop/data.
    #[arg(value_name = "VOLUME", add = complete::volumes())]
    source: VolumeId,
    /// ID of the volume to replace or create, such as staging/data.
    #[arg(value_name = "DESTINATION", add = complete::volumes())]
    destination: VolumeId,
    /// Source node, if several nodes have the volume.
    #[arg(long, value_name = "NODE", add = complete::nodes())]
    from: Option<NodeName>,
    /// Target node, if the destination is new or several nodes have it.
    #[arg(long, value_name = "NODE", add = complete::nodes())]
    to: Option<NodeName>,
    /// Read this copy instead of the volume; see `jaco volume copies`.
    #[arg(long, value_name = "ID")]
    copy: Option<CopyId>,
    /// Clone only this volume, and not the others to which the same container writes.
    #[arg(long)]
    only: bool,
    #[command(flatten)]
    allow: AllowFlag,
    /// Show the size and the expected downtime without changing anything.
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    limit: TransferTimeLimit,
}

pub(super) async fn run_move(
    args: MoveArgs,
    client: &Client,
    out: &mut Output,
) -> Result<(), Error> {
    let volume = client.volume(args.volume);
    let options = MoveOptions::new().with_source_node(args.from).with_target_node(args.to);

    if args.dry_run {
        let plan = volume.plan_move(&options).await?;
        return print_dry_run(&plan, &format!("move {}", describe_plan(&plan)), out);
    }

    let started = volume.start_move(&options).await?;
    let line = format!("Moving {}", describe_plan(started.accepted()));
    announce(started.accepted(), &line, args.wait.wait, client, out).await
}

pub(super) async fn run_clone(
    args: CloneArgs,
    client: &Client,
    out: &mut Output,
) -> Result<(), Error> {
    let destination = client.volume(args.destination);
    let options = CloneOptions::new()
        .with_source_node(args.from)
        .with_target_node(args.to)
        .with_copy(args.copy)
        .with_only(args.only);

    if args.dry_run {
        let plan = destination.plan_clone_from(args.source, &options).await?;
        print_warnings(&plan, out);
        warn_if_created(&plan, client, out).await?;
        return print_dry_run(&plan, &format!("clone {}", describe_plan(&plan)), out);
    }

    let start = |allowed| {
        let options = options.clone().with_allowed(allowed);
        let destination = destination.clone();
        let source = args.source.clone();
        async move { destination.start_clone_from(source, &options).await }
    };
    let started = args.allow.send_or_ask(out, start).await?;
    print_warnings(started.accepted(), out);
    out.say(&format!("Cloning {}", describe_plan(started.accepted())));
    finish(started.accepted(), args.limit.wait, client, out).await
}

/// Cordons a node, lists its volumes, and moves them away. Returns when their services run
/// elsewhere.
pub(crate) async fn move_data(
    node: &NodeName,
    target: Option<NodeName>,
    client: &Client,
    out: &mut Output,
) -> Result<(), Error> {
    // If a volume cannot move, the dry run fails before the node is cordoned.
    let options = EvacuateOptions::new().with_target_node(target);
    for plan in client.plan_evacuation(node, &options).await? {
        out.say(&format!("Will move {}", describe_plan(&plan)));
    }

    let nodes = client.nodes().await?;
    let own = nodes.iter().find(|row| row.node.name == *node);
    if own.is_some_and(|row| row.node.availability == Availability::Active) {
        client.set_availability(node, Availability::Cordoned, false).await?;
    }

    for started in client.start_evacuation(node, &options).await? {
        match wait_for(started.accepted(), client, out).await {
            Ok(done) => out.say(&describe_result(&done)),
            Err(error) => {
                out.say(&format!("{node} stays cordoned. Repeat the command to continue."));
                return Err(error);
            }
        }
    }
    Ok(())
}

pub(super) async fn list(
    TransferWait { wait }: TransferWait,
    client: &Client,
    out: &mut Output,
) -> Result<(), Error> {
    let mut transfers = client.transfers().await?;
    if wait.is_some() {
        for transfer in &mut transfers {
            // The update of a standing copy leaves no result that a wait could find.
            if !transfer.has_ended() && transfer.kind != TransferKind::Copy {
                *transfer = follow(transfer, wait, client, out).await?;
            }
        }
    }

    out.result(&transfers, |out| {
        let mut table =
            Table::new(&["ID", "KIND", "VOLUMES", "FROM", "TO", "PHASE", "SENT", "AGE", "REASON"])
                .with_optional(&["FROM", "AGE", "SENT"]);
        for transfer in &transfers {
            let cells = [
                transfer.id.clone(),
                transfer.kind.to_string(),
                VolumeRef::join(&transfer.volumes),
                transfer.from.to_string(),
                transfer.to.to_string(),
                transfer.phase.to_string(),
                style::bytes(transfer.sent_bytes),
                style::age(out.now(), transfer.started_at),
                transfer.reason.clone().unwrap_or_default(),
            ];
            table.row(cells.map(Into::into));
        }

        let table = table.render(out);
        out.text(&table)
    })
}

pub(super) async fn cancel(id: &str, client: &Client, out: &mut Output) -> Result<(), Error> {
    // The id of a volume has a slash, unlike that of a transfer.
    if id.contains('/') {
        client.volume(id).cancel_transfer().await?;
    } else {
        client.transfer(id).cancel().await?;
    }

    let report = serde_json::json!({"transfer": id, "cancelled": true});
    out.result(&report, |out| out.line(&format!("Cancelled {id}")))
}
