//! Implements `jaco update`, which rolls out the images to which the tags point now.

use std::time::Duration;

use clap::Args;
use jaco_client::{Client, StartedUpdate, StatusQuery, UpdateOptions, UpdateQuery};
use jaco_model::model::{DeploymentName, DeploymentState, ImageUpdate, ImageUpdateState, units};

use super::apply::DEFAULT_WAIT;
use crate::{
    args::{
        change::{self, WaitFlag},
        complete,
        hazards::AllowFlag,
        target::Target,
    },
    error::Error,
    output::Output,
    project::ProjectArgs,
    resources::updates::{format_digest, require_checked},
};

/// The arguments of `jaco update`.
#[derive(Debug, Args)]
#[command(
    after_help = "`jaco rollback --with-data` undoes an update. To upgrade JACO itself, use \
    `jaco cluster upgrade`."
)]
pub struct UpdateArgs {
    /// Deployment or service to update (default: the project, or all deployments outside a project).
    #[arg(value_name = "DEPLOYMENT[/SERVICE]", add = complete::targets())]
    pub target: Option<String>,
    /// Update all deployments, one at a time.
    #[arg(short, long, conflicts_with = "target")]
    pub all: bool,
    /// Also install an image that was rolled back, or that is older than the current image.
    #[arg(long, requires = "target")]
    pub force: bool,
    #[command(flatten)]
    #[allow(missing_docs)]
    pub allow: AllowFlag,
    #[command(flatten)]
    #[allow(missing_docs)]
    pub wait: WaitFlag,
}

/// Updates one deployment or all of them.
///
/// # Errors
/// Fails if a registry cannot be asked, or if an update is refused or does not become healthy.
pub async fn run(
    args: &UpdateArgs,
    project: &ProjectArgs,
    client: &Client,
    out: &mut Output,
) -> Result<(), Error> {
    let target: Option<Target> = match &args.target {
        Some(text) => Some(project.resolve(text, client).await?),
        None if args.all => None,
        None => project.find_name(client).await?.map(Target::from),
    };
    let Some(Target { deployment, service }) = target else {
        return update_all(args, client, out).await;
    };

    let options = UpdateOptions::new().with_service(service).with_force(args.force);
    update(&deployment, &options, &args.allow, args.wait.limit(), client, out).await
}

async fn update_all(args: &UpdateArgs, client: &Client, out: &mut Output) -> Result<(), Error> {
    let checked = client.updates(&UpdateQuery::new().with_refresh(true)).await?;
    let status = client.status(&StatusQuery::default()).await?;
    let mut due = Vec::new();
    for own in &checked {
        let name = &own.deployment;
        if own.list_outdated().next().is_none() {
            explain_unchanged(name, &own.images, out);
        } else if status.deployment(name).is_some_and(|row| row.state == DeploymentState::Stopped) {
            out.say(&format!("{name} is not updated: it is stopped"));
        } else {
            due.push(name);
        }
    }
    if due.is_empty() {
        out.say("Nothing to update.");
    }

    // Each update must have ended before the next begins.
    let limit = args.wait.limit().or((due.len() > 1).then_some(DEFAULT_WAIT));
    let options = UpdateOptions::new().with_unversioned_skipped(true);
    let mut failed = Vec::new();
    for name in due {
        match update(name, &options, &args.allow, limit, client, out).await {
            Ok(()) => {}
            Err(error @ Error::NotInTime { .. }) => return Err(error),
            Err(error) => {
                // The other deployments are still updated, and the exit status is set at the end.
                let _ = out.fail(&error);
                failed.push(name);
            }
        }
    }

    if !failed.is_empty() {
        let message = format!("the update of {} has failed", units::join(failed));
        return Err(Error::UpdatesIncomplete { message, reasons: Vec::new() });
    }
    require_checked(checked.iter().flat_map(|status| &status.images))
}

async fn update(
    name: &DeploymentName,
    options: &UpdateOptions,
    allow: &AllowFlag,
    limit: Option<Duration>,
    client: &Client,
    out: &mut Output,
) -> Result<(), Error> {
    let send = |allowed| async move {
        client.update_images(name, &options.clone().allowing(allowed)).await
    };
    let started = allow.send_or_ask(out, send).await?;
    out.data_warnings(&started.warnings);
    explain_unchanged(name, &started.unchanged, out);
    if started.revision.is_none() {
        require_checked(&started.unchanged)?;
    }
    out.item(&started, |out| print_start(&started, out))?;
    out.flush()?;

    if let Some(revision) = started.revision {
        change::announce("Changed", name, out);
        if let Some(limit) = limit {
            change::wait_for_version(name, revision, limit, client, out).await?;
        }
    }
    require_checked(&started.unchanged)
}

fn print_start(started: &StartedUpdate, out: &mut Output) -> Result<(), Error> {
    let name = &started.deployment;
    let Some(revision) = started.revision else {
        return out.line(&format!("Nothing to update in {name}"));
    };
    out.line(&format!("Updating {name} (revision {revision})"))?;
    for image in &started.updated {
        let old = format_digest(image.current_digest.as_ref());
        let new = format_digest(image.available_digest.as_ref());
        out.line(&format!("  {}: {}, {old} → {new}", image.service, image.image))?;
    }
    Ok(())
}

fn explain_unchanged(name: &DeploymentName, images: &[ImageUpdate], out: &Output) {
    // Errors are reported at the end.
    for image in images.iter().filter(|image| image.state != ImageUpdateState::Error) {
        if let Some(reason) = &image.reason {
            out.say(&format!("{name}/{} is not updated: {reason}", image.service));
        }
    }
}
