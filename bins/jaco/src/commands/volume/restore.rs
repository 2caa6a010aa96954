//! Implements `jaco volume restore`, for a volume or for whole applications.

use std::time::Duration;

use clap::Args;
use jaco_client::{Client, DeploymentRestoreOptions, RestoreOptions, StatusQuery};
use jaco_model::model::{
    CopyConsistency, CopyId, DeploymentName, NodeName, Timestamp, VolumeBackupId, VolumeId,
    VolumeRef, VolumeTransfer,
};

use super::{
    follow::{limit_wait, show_progress, wait_for_services},
    report::{announce, describe_result, name_previous_data, print_dry_run, print_warnings},
    transfers::TransferWait,
};
use crate::{
    args::{
        complete,
        hazards::AllowFlag,
        time::{BackupChoice, read_backup_choice},
    },
    error::Error,
    output::{Output, style},
    project::ProjectArgs,
    resources::backups::name_unknown_volumes,
};

/// The arguments of `jaco volume restore`.
#[derive(Debug, Args)]
pub struct RestoreVolumeArgs {
    /// Volume ID such as shop/data, or a deployment (default: the project).
    #[arg(value_name = "VOLUME|DEPLOYMENT", add = complete::volumes())]
    name: Option<String>,
    #[command(flatten)]
    wait: TransferWait,
    /// Restore only the volumes that are missing or whose node is down; without a name, those of all deployments.
    #[arg(long, conflicts_with_all = ["backup", "copy", "destination"])]
    lost: bool,
    /// Use the newest backup up to this time, such as 2h ago, 23:46, yesterday or 2026-12-28 23:46, or the backup with this ID. A date alone stands for its start in UTC.
    #[arg(long, value_name = "TIME")]
    at: Option<String>,
    /// Use this backup instead of the newest one; see `jaco volume backups`.
    #[arg(long, value_name = "ID", conflicts_with_all = ["at", "copy"], requires = "name")]
    backup: Option<VolumeBackupId>,
    /// Target node (default: the volume's node, or another one if that is down).
    #[arg(long, value_name = "NODE", add = complete::nodes())]
    to: Option<NodeName>,
    /// Restore only this volume, into the volume with this ID.
    #[arg(long = "as", value_name = "DEPLOYMENT/NAME", requires = "name")]
    #[arg(add = complete::volumes())]
    destination: Option<VolumeId>,
    /// Use this copy instead of a backup, on the copy's node; see `jaco volume copies`.
    #[arg(long, value_name = "ID", requires = "name")]
    #[arg(conflicts_with_all = ["at", "to", "destination", "partial"])]
    copy: Option<CopyId>,
    /// Leave out the files that are damaged in the backup, instead of failing.
    #[arg(long)]
    partial: bool,
    /// Show the backup and the volumes without changing anything.
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    allow: AllowFlag,
}

/// The backup and the node that the options select.
struct RestoreChoice {
    latest_time: Option<Timestamp>,
    backup: Option<VolumeBackupId>,
    node: Option<NodeName>,
}

pub(super) async fn run(
    mut args: RestoreVolumeArgs,
    project: &ProjectArgs,
    client: &Client,
    out: &mut Output,
) -> Result<(), Error> {
    let at = args.at.as_ref().map(|at| read_backup_choice(at, out)).transpose()?;
    let (latest_time, backup) = match at {
        Some(BackupChoice::UpTo(time)) => (Some(time), None),
        Some(BackupChoice::Id(id)) => (None, Some(id)),
        None => (None, args.backup.take()),
    };
    let choice = RestoreChoice { latest_time, backup, node: args.to.take() };

    let is_of_one = choice.backup.is_some() || args.copy.is_some() || args.destination.is_some();
    let is_of_cluster = args.lost && args.name.is_none();
    let deployments = match args.name.take() {
        Some(name) => match find_deployment(&name, client).await? {
            Some(deployment) => vec![deployment],
            None if args.lost => {
                let message = format!("there is no deployment {name}");
                return Err(Error::usage(message, "`--lost` takes a deployment, or no name"));
            }
            None => return restore_volume(name.as_str().into(), args, choice, client, out).await,
        },
        None if args.lost => list_deployments(client).await?,
        None => vec![project.deployment(None, client).await?],
    };

    if is_of_one {
        let message = "a single backup, a copy and `--as` need the ID of a volume";
        return Err(Error::usage(message, "name one, such as shop/data, or use `--at TIME`"));
    }

    let restored = restore_applications(&deployments, &args, choice, client, out).await;
    if is_of_cluster {
        name_unknown_volumes(client, out).await;
    }
    restored
}

async fn list_deployments(client: &Client) -> Result<Vec<DeploymentName>, Error> {
    let view = client.status(&StatusQuery::default()).await?;
    Ok(view.deployments().map(|deployment| deployment.name.clone()).collect())
}

/// Returns the deployment of a name, unless a volume has that name in its engine.
async fn find_deployment(name: &str, client: &Client) -> Result<Option<DeploymentName>, Error> {
    let Ok(deployment) = name.parse() else { return Ok(None) };
    if !list_deployments(client).await?.contains(&deployment) {
        return Ok(None);
    }

    let volumes = client.volume_details(false).await?;
    Ok(volumes.iter().all(|volume| volume.summary.name != name).then_some(deployment))
}

async fn restore_volume(
    volume: VolumeId,
    args: RestoreVolumeArgs,
    choice: RestoreChoice,
    client: &Client,
    out: &mut Output,
) -> Result<(), Error> {
    let mut options = RestoreOptions::new()
        .with_target_node(choice.node)
        .with_latest_time(choice.latest_time)
        .with_backup(choice.backup)
        .with_copy(args.copy)
        .with_partial(args.partial);

    let replaced = if let Some(destination) = args.destination {
        options = options.with_backup_of(volume);
        client.volume(destination)
    } else {
        client.volume(volume)
    };

    if args.dry_run {
        let plan = replaced.plan_restore(&options).await?;
        warn_about_backup(&plan, out);
        return print_dry_run(&plan, &format!("restore {}", describe_restore(&plan)), out);
    }

    let start = |allowed| {
        let options = options.clone().with_allowed(allowed);
        let replaced = &replaced;
        async move { replaced.start_restore(&options).await }
    };
    let started = args.allow.send_or_ask(out, start).await?;
    warn_about_backup(started.accepted(), out);
    let line = format!("Restoring {}", describe_restore(started.accepted()));
    announce(started.accepted(), &line, args.wait.wait, client, out).await
}

/// Restores each application. One that fails does not keep the others from their data.
async fn restore_applications(
    deployments: &[DeploymentName],
    args: &RestoreVolumeArgs,
    choice: RestoreChoice,
    client: &Client,
    out: &mut Output,
) -> Result<(), Error> {
    let options = DeploymentRestoreOptions::new()
        .with_only_lost(args.lost)
        .with_latest_time(choice.latest_time)
        .with_target_node(choice.node)
        .with_partial(args.partial);

    let mut restores = Vec::new();
    let mut failures = Vec::new();
    for deployment in deployments {
        match start_application(deployment, &options, args, client, out).await {
            Ok(own) => restores.extend(own),
            Err(error) if deployments.len() == 1 => return Err(error),
            Err(error) => {
                out.warn(&format!("cannot restore {deployment}: {error}"));
                failures.push(deployment.clone());
            }
        }
    }
    if restores.is_empty() && failures.is_empty() {
        out.say("No volume has lost its data.");
    }

    let verb = if args.dry_run { "Would restore" } else { "Restoring" };
    let describe = |restore: &_| format!("{verb} {}", describe_restore(restore));
    let mut lines: Vec<_> = restores.iter().map(describe).collect();
    let wait = args.wait.wait.filter(|_| !args.dry_run && !restores.is_empty());
    if let Some(limit) = wait {
        lines.iter().for_each(|line| out.say(line));
        restores = wait_for_all(&restores, limit, &mut failures, client, out).await?;
        lines = restores.iter().map(describe_result).collect();
    }

    out.result(&restores, |out| lines.iter().try_for_each(|line| out.line(line)))?;
    out.flush()?;
    if wait.is_none() && !args.dry_run && !restores.is_empty() {
        out.say("`jaco volume transfers --wait` follows them.");
    }
    for restore in restores.iter().filter(|restore| restore.has_succeeded()) {
        name_previous_data(restore, client, out).await;
    }

    let Some(first) = failures.first() else { return Ok(()) };
    let names = Vec::from_iter(failures.iter().map(DeploymentName::as_str)).join(", ");
    let option = if args.lost { " --lost" } else { "" };
    Err(Error::refused(
        format!("not all data of {names} was restored"),
        format!("remove the cause, and run `jaco volume restore {first}{option} --wait`"),
    ))
}

async fn start_application(
    deployment: &DeploymentName,
    options: &DeploymentRestoreOptions,
    args: &RestoreVolumeArgs,
    client: &Client,
    out: &mut Output,
) -> Result<Vec<VolumeTransfer>, Error> {
    let restores = if args.dry_run {
        client.plan_deployment_restore(deployment, options).await?
    } else {
        let start = |allowed| {
            let options = options.clone().with_allowed(allowed);
            async move { client.start_deployment_restore(deployment, &options).await }
        };
        let started = args.allow.send_or_ask(out, start).await?;
        started.iter().map(|restore| restore.accepted().clone()).collect()
    };

    restores.iter().for_each(|restore| warn_about_backup(restore, out));
    Ok(restores)
}

/// Waits for restores, and then for the services of the applications that have all their data.
/// Returns those that have succeeded, and adds the deployments of the others to `failures`.
async fn wait_for_all(
    restores: &[VolumeTransfer],
    limit: Duration,
    failures: &mut Vec<DeploymentName>,
    client: &Client,
    out: &Output,
) -> Result<Vec<VolumeTransfer>, Error> {
    let waiting = async {
        let mut done = Vec::new();
        for restore in restores {
            let handle = client.transfer(restore.transfer_id());
            match handle.wait_with_progress(Duration::MAX, show_progress(out)).await {
                Ok(finished) => done.push(finished),
                Err(error) => {
                    let volumes = VolumeRef::join(&restore.volumes);
                    out.warn(&format!("cannot restore {volumes}: {error}"));
                    failures.push(restore.volumes[0].deployment.clone());
                }
            }
        }
        failures.dedup();

        for restore in
            done.iter().filter(|restore| !failures.contains(&restore.volumes[0].deployment))
        {
            wait_for_services(restore, client).await?;
        }
        Ok(done)
    };
    limit_wait(waiting, restores, Some(limit), client).await
}

fn warn_about_backup(restore: &VolumeTransfer, out: &Output) {
    print_warnings(restore, out);
    if let Some(warning) = &restore.reason {
        out.warn(warning);
    }
    if restore.consistency == CopyConsistency::Live {
        out.warn("the backup is not of one instant, because it was taken with `consistency: live`");
    }
}

fn describe_restore(restore: &VolumeTransfer) -> String {
    let volumes = VolumeRef::join(&restore.volumes);
    let to = &restore.to;
    let times = Vec::from_iter(restore.list_backups().map(|backup| backup.taken_at.to_string()));

    match (times.len(), &restore.source_copy) {
        (0, Some(copy)) => format!("{volumes} on {to} from the copy {copy}"),
        (0, None) => format!("{volumes} on {to}"),
        (count, _) => {
            let size = style::bytes(restore.total_bytes);
            let noun = if count == 1 { "backup" } else { "backups" };
            format!("{volumes} ({size}) on {to} from the {noun} of {}", times.join(" and "))
        }
    }
}
