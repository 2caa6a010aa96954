//! Implements `jaco volume backup`, `keep` and `promote`.

use std::time::Duration;

use clap::Args;
use jaco_client::{Client, ErrorCode, PromoteOptions, VolumeBackupOptions};
use jaco_model::model::{VolumeBackupId, VolumeExposure, VolumeId, VolumeRef, VolumeTransfer};

use super::{
    applications::{BackupRound, BackupScope},
    report::{announce, describe_backup_plan, print_dry_run, print_warnings},
    transfers::TransferWait,
};
use crate::{
    args::{complete, target::Target},
    error::Error,
    output::Output,
    project::{ProjectArgs, check_services},
    resources::backups::describe_backup,
};

/// The arguments of `jaco volume backup`.
#[derive(Debug, Args)]
pub struct BackupVolumeArgs {
    /// Volume ID such as shop/data, a deployment, or a service (default: the project).
    #[arg(value_name = "VOLUME|DEPLOYMENT", add = complete::volumes())]
    name: Option<String>,
    #[command(flatten)]
    wait: TransferWait,
}

/// The arguments of `jaco volume keep`.
#[derive(Debug, Args)]
pub struct KeepBackupArgs {
    /// Volume ID, such as shop/data.
    #[arg(value_name = "VOLUME", add = complete::volumes())]
    volume: VolumeId,
    /// Backup to keep (default: the newest); see `jaco volume backups`.
    #[arg(long, value_name = "ID")]
    backup: Option<VolumeBackupId>,
    /// Leave the backup to the retention rules again. Needs the role admin.
    #[arg(long, requires = "backup")]
    release: bool,
}

/// The arguments of `jaco volume promote`.
#[derive(Debug, Args)]
pub struct PromoteArgs {
    /// Volume ID, such as shop/data.
    #[arg(value_name = "VOLUME", add = complete::volumes())]
    volume: VolumeId,
    #[command(flatten)]
    wait: TransferWait,
    /// Show what would be lost without changing anything.
    #[arg(long)]
    dry_run: bool,
}

pub(super) async fn back_up(
    args: BackupVolumeArgs,
    project: &ProjectArgs,
    client: &Client,
    out: &mut Output,
) -> Result<(), Error> {
    let wait = args.wait.wait;
    let Some(name) = &args.name else {
        let deployment = project.deployment(None, client).await?;
        check_services(&deployment, &[], client).await?;
        let volumes = client.exposure().await?.volumes;
        return back_up_all(&volumes, deployment.into(), wait, client, out).await;
    };

    // A volume takes precedence over a deployment or a service of the same name.
    let unknown = match client.volume(name.as_str()).start_backup(&VolumeBackupOptions::new()).await
    {
        Ok(started) => {
            let backup = started.accepted();
            print_warnings(backup, out);
            return announce(backup, &describe_backup_plan(backup), wait, client, out).await;
        }
        Err(error) if error.code() == Some(ErrorCode::VolumeNotFound) => error,
        Err(error) => return Err(error.into()),
    };

    if let Ok(exposure) = client.exposure().await
        && let Ok(target) = project.resolve::<Target>(name, client).await
        && exposure.volumes.iter().any(|volume| BackupScope::Of(target.clone()).includes(volume))
    {
        return back_up_all(&exposure.volumes, target, wait, client, out).await;
    }
    Err(unknown.into())
}

async fn back_up_all(
    volumes: &[VolumeExposure],
    target: Target,
    wait: Option<Duration>,
    client: &Client,
    out: &mut Output,
) -> Result<(), Error> {
    let scope = BackupScope::Of(target.clone());
    let own: Vec<_> = volumes.iter().filter(|volume| scope.includes(volume)).collect();
    for exposure in &own {
        if let Some(limit) = exposure.limit {
            out.warn(&format!("{} is left out, because {}", exposure.volume.id, limit.explain()));
        }
    }
    if own.iter().all(|exposure| exposure.limit.is_some()) {
        let message = format!("{target} has no volume to back up");
        return Err(Error::refused(message, "`jaco volume list` shows the volumes"));
    }

    let mut round = BackupRound::default();
    round.start(volumes, &scope, client, out).await;
    if wait.is_some() {
        round.wait(wait, client, out).await?;
    }
    out.result(&round.transfers, |out| {
        if wait.is_none() {
            for backup in &round.transfers {
                out.line(&describe_backup_plan(backup))?;
            }
        }
        Ok(())
    })?;
    out.flush()?;

    if wait.is_none() {
        out.say("`jaco volume transfers --wait` follows them.");
    }
    round.check()
}

pub(super) async fn keep(
    args: KeepBackupArgs,
    client: &Client,
    out: &mut Output,
) -> Result<(), Error> {
    let volume = client.volume(args.volume);
    let backup = match &args.backup {
        Some(id) if args.release => volume.release_backup(id).await?,
        id => volume.keep_backup(id.as_ref()).await?,
    };

    let verb = if backup.is_kept { "Keeping" } else { "Released" };
    out.result(&backup, |out| out.line(&format!("{verb} {}", describe_backup(&backup))))
}

pub(super) async fn promote(
    args: PromoteArgs,
    client: &Client,
    out: &mut Output,
) -> Result<(), Error> {
    let volume = client.volume(args.volume);
    let options = PromoteOptions::new();

    if args.dry_run {
        let plan = volume.plan_promotion(&options).await?;
        return print_dry_run(&plan, &format!("promote {}", describe_promotion(&plan)), out);
    }

    let started = volume.start_promotion(&options).await?;
    let line = format!("Promoting {}", describe_promotion(started.accepted()));
    announce(started.accepted(), &line, args.wait.wait, client, out).await
}

fn describe_promotion(promotion: &VolumeTransfer) -> String {
    let volumes = VolumeRef::join(&promotion.volumes);
    let loss = promotion.reason.as_deref().unwrap_or_default();
    format!("the copy of {volumes} on {}; {loss}", promotion.to)
}
