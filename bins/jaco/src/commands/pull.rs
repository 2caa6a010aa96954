//! Implements `jaco pull`, which reports the images that the next apply would pull. It changes
//! nothing.

use clap::Args;
use jaco_client::Client;
use jaco_model::model::{Change, Difference, ServiceName};

use super::diff;
use crate::{
    builds::{BuildOptions, BuildStage, UNBUILT, provide_images},
    error::Error,
    output::Output,
    project::ProjectArgs,
};

/// The arguments of `jaco pull`.
#[derive(Debug, Args)]
#[command(after_help = "Downloads nothing: nodes pull the images during `jaco up`.")]
pub struct PullArgs {
    /// Services to check (default: all).
    #[arg(value_name = "SERVICE")]
    pub services: Vec<ServiceName>,
    #[command(flatten)]
    #[allow(missing_docs)]
    pub project: ProjectArgs,
}

/// Prints the services whose images would change.
///
/// # Errors
/// As `jaco diff`; [`Error::Refused`] for an unknown service.
pub async fn run(
    args: &PullArgs,
    project: &ProjectArgs,
    client: &Client,
    out: &mut Output,
) -> Result<(), Error> {
    let mut manifest = project.merge(&args.project).read(Some(out))?;
    super::up::check_active(&manifest.normalize()?, &args.services)?;

    let options =
        BuildOptions { builds_missing: true, stage: BuildStage::Skip, ..BuildOptions::default() };
    provide_images(&mut manifest, &options, client, out).await?;

    let mut preview = client.diff(&manifest).await?;
    let is_selected = |difference: &Difference| {
        let service = difference.service();
        service.is_some_and(|name| args.services.is_empty() || args.services.contains(&name))
    };
    preview.differences.retain_mut(|difference| {
        difference
            .fields
            .retain(|field, (_, new)| field == "image" && new.as_deref() != Some(UNBUILT));
        is_selected(difference)
            && difference.change != Change::Removed
            && !difference.fields.is_empty()
    });
    preview.changed = !preview.differences.is_empty();

    out.warnings(&preview.warnings);
    out.result(&preview, |out| {
        if preview.changed {
            diff::print(&preview, out)
        } else {
            out.line(&format!("{}: no new images", preview.deployment))
        }
    })?;
    out.flush()?;
    if preview.changed {
        out.hint("`jaco up -d` pulls these images on the nodes and rolls them out");
    }
    Ok(())
}
