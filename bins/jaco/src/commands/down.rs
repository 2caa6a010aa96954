//! Implements `jaco down`, which stops the project, and deletes it with its volumes only with
//! `--volumes`.

use std::collections::BTreeSet;

use clap::Args;
use jaco_api::model::{DeploymentName, VolumeOrigin};
use jaco_client::{Client, ErrorCode};

use super::{
    apply::DEFAULT_WAIT,
    delete::{self, DeleteArgs},
    stop,
};
use crate::{args::change::WaitFlag, error::Error, output::Output, project::ProjectArgs};

/// The arguments of `jaco down`.
#[derive(Debug, Args)]
pub struct DownArgs {
    /// Delete the deployment with its history, volumes and data, like `jaco delete --volumes`. Asks
    /// for confirmation when run in a terminal.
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

    let deployment = project.merge(&args.project).deployment(None, client).await?;
    let location = out.locate(&deployment);
    let wait = WaitFlag { wait: Some(DEFAULT_WAIT) };
    let result = if args.volumes {
        confirm_deletion(&deployment, client, out).await?;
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
    deployment: &DeploymentName,
    client: &Client,
    out: &mut Output,
) -> Result<(), Error> {
    let mut volumes = client.volume_details(false).await?;
    volumes.retain(|v| v.summary.deployment == *deployment && v.origin == VolumeOrigin::Created);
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
