//! Implements `jaco down`, which stops the project, and deletes it with its volumes only with
//! `--volumes`.

use std::collections::BTreeSet;

use clap::Args;
use jaco_client::{Client, ErrorCode};
use jaco_model::model::{DeploymentName, VolumeDetails, VolumeKind, VolumeOrigin};
use serde_json::Value;

use super::{
    apply::DEFAULT_WAIT,
    delete::{self, DeleteArgs},
    stop,
};
use crate::{args::change::WaitFlag, error::Error, output::Output, project::ProjectArgs};

/// The arguments of `jaco down`.
#[derive(Debug, Args)]
pub struct DownArgs {
    /// Delete the deployment with its history, volumes and data, like `jaco delete --volumes`.
    /// Refuses volumes that the files do not declare, and asks when run in a terminal.
    #[arg(short, long)]
    pub volumes: bool,
    // Replaces the global option, whose short form is taken here.
    /// Print details and debug logs to standard error.
    #[arg(long)]
    pub verbose: bool,
    /// Accepted out of Compose habit: all containers are removed.
    #[arg(long, hide = true)]
    pub remove_orphans: bool,
    /// Accepted only to point to `jaco stop`.
    #[arg(hide = true)]
    pub names: Vec<String>,
    #[command(flatten)]
    #[allow(missing_docs)]
    pub project: ProjectArgs,
}

/// Stops or deletes the project's deployment, and waits until its containers are gone. As in
/// Compose, a project that was never deployed is no error.
///
/// # Errors
/// If there is no project, or the user declines to delete its volumes.
pub async fn run(
    args: &DownArgs,
    project: &ProjectArgs,
    client: &Client,
    out: &mut Output,
) -> Result<(), Error> {
    if let Some(name) = args.names.first() {
        let hint = format!(
            "for a service, run `jaco stop {name}`; for a deployment, `jaco down -p {name}`"
        );
        return Err(Error::usage("`jaco down` takes no names", hint));
    }

    let project = project.merge(&args.project);
    let deployment = project.deployment(None, client).await?;
    let location = out.locate(&deployment);
    let wait = WaitFlag { wait: Some(DEFAULT_WAIT) };
    let result = if args.volumes {
        confirm_deletion(&project, &deployment, client, out).await?;
        delete::run(&DeleteArgs { deployment, volumes: true, purge: false, wait }, client, out)
            .await
    } else {
        let stopped = stop::stop_deployment(&deployment, &wait, client, out).await;
        if stopped.is_ok() {
            out.say("Volumes and history are kept; `jaco up` starts it again.");
        }
        stopped
    };

    match result {
        Err(Error::Client(error)) if error.code() == Some(ErrorCode::DeploymentNotFound) => {
            out.warn(&format!("there is no {location}"));
            Ok(())
        }
        other => other,
    }
}

/// Lists the volumes that will be deleted, and asks on a terminal: for every other command, `-v`
/// means verbose.
async fn confirm_deletion(
    project: &ProjectArgs,
    deployment: &DeploymentName,
    client: &Client,
    out: &mut Output,
) -> Result<(), Error> {
    let mut volumes = client.volume_details(false).await?;
    volumes.retain(|v| v.summary.deployment == *deployment && v.origin == VolumeOrigin::Created);
    refuse_undeclared(project, deployment, &volumes)?;

    let ids: BTreeSet<_> = volumes.into_iter().map(|volume| volume.id).collect();
    if !ids.is_empty() {
        out.warn(&format!("this deletes all data in {}", Vec::from_iter(ids).join(", ")));
    }

    let location = out.locate(deployment);
    if out.can_ask() && !out.confirm(&format!("Delete {location}?")) {
        return Err(Error::refused(
            format!("{location} was not deleted"),
            "without -v, `jaco down` keeps the data",
        ));
    }
    Ok(())
}

/// Refuses to delete volumes that the project's files do not declare. They may be another project's
/// that has the same name.
fn refuse_undeclared(
    project: &ProjectArgs,
    deployment: &DeploymentName,
    volumes: &[VolumeDetails],
) -> Result<(), Error> {
    let manifest = match project.read(None) {
        // As in Compose, a name without files means all its volumes.
        Err(Error::NoCompose { .. }) if project.file.is_empty() => return Ok(()),
        read => read?,
    };
    let compose = manifest.normalize()?;

    let undeclared = volumes.iter().filter(|volume| !is_declared(&compose, volume));
    let ids: BTreeSet<_> = undeclared.map(|volume| volume.id.as_str()).collect();
    if ids.is_empty() {
        return Ok(());
    }
    Err(Error::refused(
        format!(
            "{deployment} has volumes that this project does not declare: {}",
            Vec::from_iter(ids).join(", ")
        ),
        format!("if they are this project's, run `jaco delete {deployment} --volumes`"),
    ))
}

/// Returns whether a compose file in long form has a volume, or a service that could have made it.
fn is_declared(compose: &Value, volume: &VolumeDetails) -> bool {
    let key = volume.id.key();
    match volume.kind {
        VolumeKind::Named | VolumeKind::Network => compose["volumes"].get(key).is_some(),
        // Images declare anonymous volumes too, and a path has many spellings.
        _ => volume
            .summary
            .services
            .iter()
            .all(|service| compose["services"].get(service.as_str()).is_some()),
    }
}
