//! Implements `jaco up`: an apply that builds missing images, waits until the services run, and
//! follows their logs.

use std::collections::BTreeSet;

use clap::Args;
use jaco_client::{Client, Manifest};
use jaco_model::model::{DeploymentState, ServiceName};
use serde_json::Value as Json;

use super::{
    apply::{self, ApplyOptions, DEFAULT_WAIT},
    logs::{self, LogsArgs},
};
use crate::{
    builds::{BuildOptions, list_image_users, provide_images},
    error::Error,
    output::Output,
    project::{ProjectArgs, find_deployment},
};

/// The arguments of `jaco up`.
#[derive(Debug, Args)]
#[command(
    after_help = "Waits up to 5m until the services run; use --wait=DURATION to change this. \
                        Then follows their logs, unless -d or --wait is given."
)]
pub struct UpArgs {
    /// Services to build and update, with their dependencies (default: all). Fails if other
    /// services would change too.
    #[arg(value_name = "SERVICE")]
    pub services: Vec<ServiceName>,
    /// Exit once the services run, instead of following their logs.
    #[arg(short, long)]
    pub detach: bool,
    /// Do not include the dependencies of SERVICE.
    #[arg(long)]
    pub no_deps: bool,
    /// Do not build missing images.
    #[arg(long, conflicts_with = "build")]
    pub no_build: bool,
    /// Accepted out of Compose habit: services that are not in the files are always removed.
    #[arg(long, hide = true)]
    pub remove_orphans: bool,
    #[command(flatten)]
    #[allow(missing_docs)]
    pub options: ApplyOptions,
    #[command(flatten)]
    #[allow(missing_docs)]
    pub project: ProjectArgs,
}

/// Deploys the project, and starts it if it is stopped.
///
/// # Errors
/// As `jaco apply --wait`; [`Error::Refused`] if services would change that were not selected.
pub async fn run(
    args: &UpArgs,
    project: &ProjectArgs,
    client: &Client,
    out: &mut Output,
) -> Result<(), Error> {
    let UpArgs { options, services, .. } = args;
    let manifest = project.merge(&args.project).read(Some(out))?;
    let mut manifest = options.preview.convert(manifest, client).await?;
    let deployment = manifest.deployment()?;

    let mut builds = BuildOptions {
        builds_missing: !args.no_build,
        ..options.images.to_options(options.dry_run)
    };
    if !services.is_empty() {
        builds.services = select_services(&manifest.normalize()?, args)?;
    }
    provide_images(&mut manifest, &builds, client, out).await?;
    if !services.is_empty() {
        refuse_other_changes(&manifest, &builds.services, client).await?;
    }

    let began = out.now();
    let limit = options.wait.limit();
    apply::apply(manifest, options, limit.or(Some(DEFAULT_WAIT)), client, out).await?;
    if args.detach || options.dry_run || limit.is_some() {
        return Ok(());
    }

    out.say(&format!(
        "Following the logs. Ctrl-C leaves {deployment} running; `jaco down` stops it."
    ));
    let sources = services.iter().map(|service| format!("{deployment}/{service}")).collect();
    let logs =
        LogsArgs { sources, follow: true, since: Some(began.to_string()), ..LogsArgs::default() };
    let project = ProjectArgs { project_name: Some(deployment), ..ProjectArgs::default() };
    logs::run(&logs, &project, client, out).await
}

/// Checks that a compose file in long form has these services.
pub(super) fn check_active(document: &Json, services: &[ServiceName]) -> Result<(), Error> {
    match services.iter().find(|name| document["services"].get(name.as_str()).is_none()) {
        None => Ok(()),
        Some(unknown) => Err(Error::refused(
            format!("the project has no active service {unknown}"),
            "check the name, or enable the service's profile with --profile",
        )),
    }
}

/// Returns the named services, their dependencies, and the services that share their built images.
fn select_services(document: &Json, args: &UpArgs) -> Result<BTreeSet<String>, Error> {
    check_active(document, &args.services)?;
    let services = &document["services"];
    let mut pending: Vec<_> = args.services.iter().map(ToString::to_string).collect();
    let mut selected = BTreeSet::new();
    while let Some(name) = pending.pop() {
        if !selected.insert(name.clone()) {
            continue;
        }
        if !args.no_deps
            && let Some(dependencies) = services[&name]["depends_on"].as_object()
        {
            pending.extend(dependencies.keys().cloned());
        }
        pending.extend(list_image_users(document, &name));
    }
    Ok(selected)
}

/// Fails if the apply would change or start other services. A revision covers the whole deployment,
/// so their changes cannot be held back.
async fn refuse_other_changes(
    manifest: &Manifest,
    selected: &BTreeSet<String>,
    client: &Client,
) -> Result<(), Error> {
    let preview = client.diff(manifest).await?;
    let current = find_deployment(&preview.deployment, true, client).await?;

    let changed = preview.differences.iter().filter_map(|difference| difference.service());
    let mut others: BTreeSet<_> = changed.map(String::from).collect();
    // An apply starts all services of a stopped deployment.
    if let Some(current) = &current
        && current.state == DeploymentState::Stopped
    {
        others.extend(current.services.iter().map(|service| service.name.to_string()));
    }
    others.retain(|name| !selected.contains(name));

    if others.is_empty() {
        return Ok(());
    }
    Err(Error::refused(
        format!(
            "this would also change or start {}, because a deployment is updated as a whole",
            Vec::from_iter(others).join(", ")
        ),
        "`jaco diff` shows the changes; to apply them all, run `jaco up` without services",
    ))
}
