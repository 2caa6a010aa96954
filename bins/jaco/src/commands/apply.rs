//! Implements `jaco apply`: reads the files, sends the manifest and, with `--wait`, waits until it runs.

use std::time::Duration;

use clap::Args;
use jaco_client::{Applied, Client, Diagnostic, Goal, Hazard, Manifest, ResolvedManifest};
use jaco_model::model::units::span;

use super::diff;
use crate::{
    args::{
        change::{self, WaitFlag},
        hazards,
        images::ImageArgs,
        preview::PreviewArgs,
    },
    builds::{BuildOptions, provide_images},
    error::Error,
    output::Output,
    project::{ManifestArgs, ProjectArgs},
    shown_warnings::ShownWarnings,
};

/// The arguments of `jaco apply`.
#[derive(Debug, Args)]
#[command(after_help = "Hazards:
- volume-shared: another deployment with the same image, or a second server, writes to the data
- volume-in-use: Docker Compose containers are still using a volume that would be adopted
- volume-recreated: changing driver_opts requires a new, empty volume
- project-replaced: the deployment named after this directory is probably another project
- job-interrupted: a running job is stopped; without this, the apply waits for it
- port-closed: a working route or published port would lead to a port on which nothing listens
- protection-weakened: existing data would lose backups, its standing copy or its failover
- volume-left-out: only for a restore, which lacks a volume to which the same container writes
- volume-replaced: only for `volume undelete`, which would replace a volume
- volume-detached: a service would lose its data, or start empty although that exists
- image-downgraded: an older database, or a build that was rolled back, would start on the data
- variable-lost: only for `repo sync`, whose commit lacks a variable that has had a value
- partial-safety-point: only for `update`, whose safety point would lack some data")]
pub struct ApplyArgs {
    #[command(flatten)]
    #[allow(missing_docs)]
    pub manifest: ManifestArgs,
    /// Accepted out of Compose habit: an apply never attaches to the logs.
    #[arg(short, long, hide = true)]
    pub detach: bool,
    #[command(flatten)]
    #[allow(missing_docs)]
    pub options: ApplyOptions,
}

/// The options that `jaco apply` and `jaco up` share.
#[derive(Debug, Args)]
pub struct ApplyOptions {
    #[command(flatten)]
    #[allow(missing_docs)]
    pub images: ImageArgs,
    /// Accept a hazard that puts data at risk (repeatable or comma-separated). Without this option,
    /// jaco asks for confirmation when run in a terminal.
    #[arg(
        long,
        value_name = "HAZARD",
        value_delimiter = ',',
        ignore_case = true,
        value_parser = hazards::parser()
    )]
    pub allow: Vec<Hazard>,
    /// Copy the data before the new version starts, for `jaco rollback --with-data`.
    #[arg(long, conflicts_with = "no_safety_point")]
    pub safety_point: bool,
    /// Take no safety point, even if jaco.yaml or scheduled backups ask for one.
    #[arg(long)]
    pub no_safety_point: bool,
    /// Show the changes without applying them.
    #[arg(long)]
    pub dry_run: bool,
    /// Show secret values in the --dry-run output.
    #[arg(long, requires = "dry_run")]
    pub show_secrets: bool,
    #[command(flatten)]
    #[allow(missing_docs)]
    pub wait: WaitFlag,
    #[command(flatten)]
    #[allow(missing_docs)]
    pub preview: PreviewArgs,
}

/// The warning for a manifest without an active service.
pub(super) const NO_SERVICES: &str =
    "nothing runs: all services belong to inactive profiles; choose one with --profile";

#[derive(serde::Serialize)]
struct ApplyResult<'a> {
    #[serde(flatten)]
    applied: &'a Applied,
    /// The URLs of a preview.
    #[serde(skip_serializing_if = "Option::is_none")]
    urls: Option<&'a [String]>,
}

/// Applies the manifest. Prints `Applied revision: N` as soon as the change is committed.
///
/// # Errors
/// All problems of the manifest at once; `confirmation_required` for a hazard that is not allowed; with
/// `--wait`, the reasons why the deployment does not run.
pub async fn run(
    args: &ApplyArgs,
    project: &ProjectArgs,
    client: &Client,
    out: &mut Output,
) -> Result<(), Error> {
    let options = &args.options;
    let manifest = args.manifest.read(project, out)?;
    let mut manifest = options.preview.convert(manifest, client).await?;

    // A new preview has no earlier build to keep.
    let builds = BuildOptions {
        builds_missing: manifest.preview().is_some(),
        ..options.images.to_options(options.dry_run)
    };
    provide_images(&mut manifest, &builds, client, out).await?;
    apply(manifest, options, options.wait.limit(), client, out).await
}

/// Applies a manifest whose images are set, or shows its changes. With a `limit`, waits until it runs.
pub(super) async fn apply(
    mut manifest: Manifest,
    args: &ApplyOptions,
    limit: Option<Duration>,
    client: &Client,
    out: &mut Output,
) -> Result<(), Error> {
    for hazard in &args.allow {
        manifest.allow(*hazard);
    }
    if args.safety_point || args.no_safety_point {
        manifest.set_safety_point(args.safety_point);
    }
    if args.dry_run {
        let preview = diff::preview(&manifest, args.show_secrets, &args.allow, client, out);
        preview.await?;
        return Ok(());
    }
    let resolved = client.resolve(&manifest).await?;
    Box::pin(args.preview.clone_data(&resolved, client, out)).await?;
    let urls = manifest.preview().map(|_| resolved.urls().to_vec());
    let has_services = resolved.has_services();
    let applied = deploy(resolved, client, out).await?;
    out.result(&ApplyResult { applied: &applied, urls: urls.as_deref() }, |out| {
        out.line(&format!("Applied revision: {}", applied.revision))?;
        urls.iter().flatten().try_for_each(|url| out.line(url))
    })?;
    out.flush()?;
    let name = out.locate(&applied.deployment);
    out.say(&match (applied.changed, applied.revision) {
        (false, _) => {
            format!("Nothing changed: this is the current revision of {name}.")
        }
        (true, 1) => format!("Created {name}."),
        (true, _) => format!("Changed {name}."),
    });
    for difference in &applied.differences {
        if let Some(effect) = &difference.effect {
            out.say(&format!("{}: {effect}", difference.subject));
        }
    }
    if let Some(preview) = manifest.preview() {
        out.say(&format!(
            "It is deleted with its volumes in {}, unless it is applied again.",
            span(preview.ttl.to_std())
        ));
    }
    if !has_services {
        out.warn(NO_SERVICES);
    }
    match limit {
        None => Ok(()),
        Some(limit) if applied.changed => {
            change::wait_for_version(&applied.deployment, applied.revision, limit, client, out)
                .await
        }
        Some(limit) => {
            let revision = Some(applied.revision);
            let goal = change::build_wait(&applied.deployment, Goal::Running, revision, limit);
            change::wait(&goal, client, out).await
        }
    }
}

/// Sends the manifest and prints its warnings. Local warnings about data come first, before anything changes; the others
/// may have been shown by an earlier apply.
async fn deploy(
    manifest: ResolvedManifest,
    client: &Client,
    out: &mut Output,
) -> Result<Applied, Error> {
    let deployment = manifest.deployment().clone();
    let local = manifest.warnings().len();
    let (about_data, mut warnings): (Vec<_>, Vec<_>) =
        manifest.warnings().iter().cloned().partition(Diagnostic::is_about_data);
    out.warnings(&about_data);
    let result = hazards::deploy_or_ask(manifest, client, out).await;
    let shown = match &result {
        Ok(_) | Err(Error::Client(jaco_client::Error::Api(_))) => {
            ShownWarnings::load(&deployment, client, out).await
        }
        // The cluster is unreachable, so it cannot be identified either.
        Err(_) => ShownWarnings::default(),
    };
    if let Ok((applied, confirmed)) = &result {
        warnings.extend_from_slice(&applied.warnings[local..]);
        // The question has just shown these hazards.
        warnings.retain(|w| Hazard::from_warning(w).is_none_or(|h| !confirmed.contains(&h)));
    }
    shown.print(&warnings, out);
    if result.is_ok() {
        shown.save(&warnings, out);
    }
    result.map(|(applied, _)| applied)
}

/// The time limit of a wait if none is given.
pub const DEFAULT_WAIT: Duration = Duration::from_mins(5);
