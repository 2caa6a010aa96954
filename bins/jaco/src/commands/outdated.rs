//! Implements `jaco outdated`, which lists the services whose tags point to newer images.

use clap::Args;
use jaco_client::{Client, UpdateQuery};
use jaco_model::model::{DeploymentUpdates, ImageUpdateState, units};

use crate::{
    args::{complete, target::Target},
    error::Error,
    output::{Output, style::age},
    project::{ProjectArgs, check_services},
    resources::updates::{ImageRow, build_image_table, require_checked},
};

/// The arguments of `jaco outdated`.
#[derive(Debug, Args)]
#[command(after_help = "Exits with status 1 if a registry cannot be asked.")]
pub struct OutdatedArgs {
    /// Deployment or service to check (default: all).
    #[arg(value_name = "DEPLOYMENT[/SERVICE]", add = complete::targets())]
    pub target: Option<String>,
    /// Also list the services that are up to date or skipped.
    #[arg(short, long)]
    pub all: bool,
    /// Show the result of the last check instead of asking the registries.
    #[arg(long)]
    pub cached: bool,
}

/// Asks the registries, and prints the services that need attention.
///
/// # Errors
/// `deployment_not_found`, `service_not_found`; [`Error::UpdatesIncomplete`] after the list.
pub async fn run(
    args: &OutdatedArgs,
    project: &ProjectArgs,
    client: &Client,
    out: &mut Output,
) -> Result<(), Error> {
    let target: Option<Target> = project.resolve_filter(args.target.as_deref(), client).await?;
    let mut query = UpdateQuery::new().with_refresh(!args.cached);
    if let Some(target) = &target {
        check_services(&target.deployment, target.service.as_slice(), client).await?;
        query = query.with_deployment(&target.deployment);
    }
    let deployments = client.updates(&query).await?;

    let service = target.and_then(|target| target.service);
    let mut rows = Vec::new();
    for DeploymentUpdates { deployment, images, .. } in &deployments {
        let selected = images
            .iter()
            .filter(|image| service.as_ref().is_none_or(|name| image.service == *name));
        rows.extend(selected.map(|image| ImageRow { deployment, image }));
    }
    let skipped = rows.iter().filter(|row| row.image.state == ImageUpdateState::Skipped).count();
    let is_fine = |state| matches!(state, ImageUpdateState::Current | ImageUpdateState::Skipped);
    rows.retain(|row| args.all || !is_fine(row.image.state));

    out.result(&rows, |out| {
        if rows.is_empty() {
            return out.line("No newer images.");
        }
        let table = build_image_table(&rows, out).render(out);
        out.text(&table)
    })?;
    out.flush()?;

    if skipped > 0 && !args.all {
        out.say(&format!("Skipped {}; `--all` shows why.", units::count(skipped, "service")));
    }
    print_times(&deployments, args, out);
    require_checked(rows.iter().map(|row| row.image))
}

fn print_times(deployments: &[DeploymentUpdates], args: &OutdatedArgs, out: &Output) {
    if args.cached
        && let Some(oldest) = deployments.iter().filter_map(|status| status.checked_at).min()
    {
        out.say(&format!("Checked {} ago.", age(out.now(), oldest)));
    }
    for status in
        deployments.iter().filter(|status| args.all || status.list_outdated().next().is_some())
    {
        if let Some(at) = status.next_update_at {
            out.say(&format!(
                "The next scheduled update of {} is in {}.",
                status.deployment,
                age(at, out.now())
            ));
        }
    }
}
