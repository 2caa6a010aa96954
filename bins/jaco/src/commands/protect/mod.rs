//! Implements `jaco protect`, which shows what the loss of hosts would cost, and turns backups on.

mod drill;

use clap::Args;
use jaco_client::{Client, ProtectOptions};
use jaco_model::model::{BackupTarget, DeploymentName, ExpectedLoss, Exposure};

use super::volume::applications::{BackupRound, BackupScope};
use crate::{
    args::{access_key, complete, secret::read_whole_secret},
    error::Error,
    output::{Output, style},
    resources::{backups, exposure},
};

/// The arguments of `jaco protect`.
#[derive(Debug, Args)]
#[command(
    after_help = "A bucket's access key is read from AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY. \
                  Without them, the cluster keeps the key that it has, or a terminal asks for one."
)]
pub struct ProtectArgs {
    /// Back up all volumes and the cluster state to this bucket or directory, now and each night.
    #[arg(long, value_name = "TARGET", value_parser = parse_target)]
    to: Option<BackupTarget>,
    /// Read the bucket's key from standard input, as ACCESS_KEY:SECRET_KEY or an environment file.
    #[arg(long, requires = "to")]
    access_key_stdin: bool,
    /// Back up all volumes and the cluster state to their present targets now.
    #[arg(long, conflicts_with = "to")]
    now: bool,
    /// Start these deployments, or all, on their newest backups in an isolated copy, and report.
    #[arg(long, value_name = "DEPLOYMENT", num_args = 0.., conflicts_with_all = ["to", "now"])]
    #[arg(add = complete::deployments())]
    drill: Option<Vec<DeploymentName>>,
}

pub(super) fn parse_target(text: &str) -> Result<BackupTarget, String> {
    let text = text.trim();
    if let Some(address) = text.strip_prefix("https://") {
        return Err(format!("write a bucket as s3://{address}"));
    }
    if text.starts_with("http://") {
        return Err(format!("write a bucket without TLS as s3+{text}"));
    }
    text.parse().map_err(|expected| format!("it must be {expected}"))
}

/// Runs the command.
///
/// # Errors
/// `backup_failed` if the target does not work; no setting has changed then. Or a backup has
/// failed, after all others were taken.
pub async fn run(args: &ProtectArgs, client: &Client, out: &mut Output) -> Result<(), Error> {
    if let Some(deployments) = &args.drill {
        return drill::run(deployments, client, out).await;
    }
    let mut round = BackupRound::default();
    if let Some(target) = &args.to {
        let options = choose_options(args, target, client, out).await?;
        let earlier = client.transfers().await?;
        client.protect(target, &options).await?;
        out.say(&format!("Every node can use {target}. Scheduled backups go there from now on."));
        round.follow_schedule(&earlier, client, out).await?;
    }

    let mut backed_up = Ok(());
    if args.to.is_some() || args.now {
        backed_up = back_up_everything(round, client, out).await;
    }

    let found = client.exposure().await?;
    exposure::print(&found, out)?;
    backups::warn_of_problems(client, out).await;
    backups::warn_of_failed_drills(&found.drills, out);
    let has_outage = exposure::warn_of_outages(&found, client, out).await;
    backed_up?;

    if let Some(target) = &args.to {
        say_what_to_keep(target, &found, out);
    } else if !has_outage {
        exposure::suggest_next_step(&found, out);
    }
    Ok(())
}

async fn choose_options(
    args: &ProtectArgs,
    target: &BackupTarget,
    client: &Client,
    out: &Output,
) -> Result<ProtectOptions, Error> {
    let options = ProtectOptions::new();
    if !matches!(target, BackupTarget::Bucket(_)) {
        return Ok(options);
    }
    if args.access_key_stdin {
        return Ok(options.with_access_key(read_whole_secret("access key")?.as_str()));
    }
    if let Some(key) = access_key::read_variables() {
        out.say("Using the access key in AWS_ACCESS_KEY_ID.");
        return Ok(options.with_access_key(key.as_str()));
    }

    let settings = client.settings().await?;
    if settings.get("backup_credentials").is_some_and(|secret| !secret.is_empty()) {
        return Ok(options);
    }
    Ok(options.with_access_key(access_key::ask(out)?.as_str()))
}

/// Backs up the volumes and then the state, which so knows their backups.
async fn back_up_everything(
    mut round: BackupRound,
    client: &Client,
    out: &mut Output,
) -> Result<(), Error> {
    let volumes = client.exposure().await?.volumes;
    round.start(&volumes, &BackupScope::Everything, client, out).await;
    round.wait(None, client, out).await?;

    let state = client.back_up_cluster().await?;
    let size = style::bytes(state.bytes);
    out.say(&format!("Backed up the cluster state to {} ({size})", state.location));
    round.check()
}

fn say_what_to_keep(target: &BackupTarget, found: &Exposure, out: &Output) {
    if found.cluster.if_all_lost == ExpectedLoss::Everything {
        out.warn(&format!(
            "{target} is on the hosts' own disks, and would be lost with them; copy it elsewhere, \
             or use a bucket or a network file system"
        ));
    }

    out.say("To recover from the loss of all hosts, keep these outside the cluster:");
    out.say("  the recovery key, which `jaco cluster init` has printed");
    out.say(&format!("  the target, {target}"));
    if matches!(target, BackupTarget::Bucket(_)) {
        out.say("  its access key");
    }
}
