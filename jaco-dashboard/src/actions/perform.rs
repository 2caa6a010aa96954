//! Carries out a confirmed action.

use jaco_client::{
    DataRollbackOptions, DeploymentRestoreOptions, Error, ErrorCode, PromoteOptions, StartedUpdate,
    SyncOptions, TaskOptions, UndeleteOptions, UpdateOptions, VolumeBackupOptions,
    model::{Availability, CopyId, ServiceName},
};

use super::{
    Action, drains,
    modes::{read_duration, read_expiry},
    read_move_options, read_restore_options,
};
use crate::visit::{ServiceSelection, Visit, refuse};

/// Performs the action of a form, and returns the page that shows its progress.
pub(crate) async fn perform(visit: &Visit) -> Result<String, Error> {
    let action = Action::from_visit(visit)?;
    let name = visit.fields.text("name");

    Box::pin(call_cluster(action, visit, name)).await?;

    Ok(action.link_progress(visit, name))
}

async fn call_cluster(action: Action, visit: &Visit, name: &str) -> Result<(), Error> {
    let client = &visit.client;

    match action {
        Action::Restart => {
            let target = read_unchanged_target(visit, name).await?;
            client.restart(&target.deployment, target.service.as_slice()).await?;
        }
        Action::Scale => {
            let target = read_unchanged_target(visit, name).await?;
            let service = require_service(&target)?;
            let replicas = visit.fields.require("replicas")?;
            client.scale(&target.deployment, &[(service, replicas)].into()).await?;
        }
        Action::RollBack => {
            let target = read_unchanged_target(visit, name).await?;
            let revision = visit.fields.require("to")?;
            client.rollback(&target.deployment, Some(revision)).await?;
        }
        Action::Update => {
            let target = read_unchanged_target(visit, name).await?;
            let options = UpdateOptions::new().with_service(target.service);
            require_update(&client.update_images(&target.deployment, &options).await?)?;
        }
        Action::RollBackWithData => {
            let target = read_unchanged_target(visit, name).await?;
            let options =
                DataRollbackOptions::new().with_revision(visit.fields.parse::<u64>("to")?);
            client.rollback_with_data(&target.deployment, &options).await?;
        }
        Action::Run => {
            let target = read_unchanged_target(visit, name).await?;
            let service = require_service(&target)?;
            let mut options = TaskOptions::default();
            options.detach = true;

            // The task is detached, so it keeps running without its handle.
            let _task = client.create_task(&target.deployment, &service, options).await?;
        }
        Action::Drain => {
            client.set_availability(&name.parse()?, Availability::Draining, false).await?;
        }
        Action::Uncordon => {
            client.set_availability(&name.parse()?, Availability::Active, false).await?;
        }
        Action::BackUp => {
            let _transfer = client.volume(name).start_backup(&VolumeBackupOptions::new()).await?;
        }
        Action::Move => {
            let _transfer = client.volume(name).start_move(&read_move_options(visit)?).await?;
        }
        Action::Restore => {
            let _transfer =
                client.volume(name).start_restore(&read_restore_options(visit)?).await?;
        }
        Action::Promote => {
            let _transfer = client.volume(name).start_promotion(&PromoteOptions::new()).await?;
        }
        Action::RestoreLost => {
            let options = DeploymentRestoreOptions::new().with_only_lost(true);
            client.start_deployment_restore(&name.parse()?, &options).await?;
        }
        Action::Undelete => {
            let options = UndeleteOptions::new().with_copy(CopyId::from(visit.fields.text("copy")));
            let _transfer = client.volume(name).start_undelete(&options).await?;
        }
        Action::ExtendPreview => {
            let preview = name.parse()?;
            let remaining = read_expiry(visit, &preview).await?.since(visit.now);
            client.renew_preview(&preview, remaining + read_duration(visit)?).await?;
        }
        Action::DeletePreview => {
            // The dashboard deletes nothing but previews.
            let preview = name.parse()?;
            read_expiry(visit, &preview).await?;
            client.delete(&preview, true).await?;
        }
        Action::DrainWithData => drains::evacuate(client, name.parse()?).await?,
        Action::Drill => _ = client.start_drills(&[name.parse()?]).await?,
        Action::SyncRepo => _ = client.sync_repo(&name.parse()?, &SyncOptions::new()).await?,
        Action::Silence => _ = client.silence_problem(name, read_duration(visit)?).await?,
        Action::Unsilence => client.unsilence_problem(name).await?,
        Action::TestTarget => client.test_notification_target(name).await?,
        Action::TestBackupTarget => _ = client.test_backup_targets().await?,
        Action::Stop => _ = client.stop(&name.parse()?).await?,
        Action::Start => _ = client.start(&name.parse()?).await?,
        Action::BeginMaintenance => client.begin_maintenance(&name.parse()?, &[]).await?,
        Action::EndMaintenance => client.end_maintenance(&name.parse()?).await?,
    }

    Ok(())
}

/// Reads a deployment or a service, and checks that it is still at the revision of the form.
async fn read_unchanged_target(visit: &Visit, name: &str) -> Result<ServiceSelection, Error> {
    let target = ServiceSelection::parse(name)?;
    let deployment = &target.deployment;

    let current = visit.client.deployment(deployment, None, false).await?.revision;
    let shown: u64 = visit.fields.require("revision")?;
    if current != shown {
        let message =
            format!("{deployment} has changed since the form was shown, so nothing was done");
        return Err(refuse(ErrorCode::Conflict, message));
    }

    Ok(target)
}

/// Fails if the registry has failed or changed its mind since the dry run, which does not ask it.
fn require_update(started: &StartedUpdate) -> Result<(), Error> {
    if started.revision.is_some() {
        return Ok(());
    }
    let reason = started.unchanged.iter().find_map(|image| image.reason.as_deref());
    let message = format!("nothing was updated: {}", reason.unwrap_or("there is no newer image"));
    Err(refuse(ErrorCode::Conflict, message))
}

fn require_service(target: &ServiceSelection) -> Result<ServiceName, Error> {
    let service = target.service.clone();
    service.ok_or_else(|| refuse(ErrorCode::ValidationFailed, "this action needs a service"))
}
