//! The options that turn an apply into a preview.

use std::time::Duration;

use clap::Args;
use jaco_client::{Client, Manifest, ResolvedManifest};
use jaco_model::model::{DeploymentName, PreviewSpec};

use super::complete;
use crate::{cli::duration, commands::volume::follow::show_progress, error::Error, output::Output};

/// The preview options of `jaco apply` and `jaco up`.
#[derive(Debug, Args)]
pub struct PreviewArgs {
    /// Deploy a temporary, isolated copy named DEPLOYMENT-NAME, and print its URLs.
    #[arg(long, value_name = "NAME")]
    pub preview: Option<String>,
    /// Delete the preview and its volumes this long after its last apply (default: 3d).
    #[arg(long, value_name = "DURATION", requires = "preview", value_parser = duration)]
    pub ttl: Option<Duration>,
    /// Start a new preview on clones of this deployment's volumes.
    #[arg(long, value_name = "DEPLOYMENT", requires = "preview", add = complete::deployments())]
    pub data_from: Option<DeploymentName>,
}

impl PreviewArgs {
    /// Turns a manifest into the preview, if there is one. Call it before images are built, which
    /// are named after the deployment.
    pub(crate) async fn convert(
        &self,
        mut manifest: Manifest,
        client: &Client,
    ) -> Result<Manifest, Error> {
        let Some(name) = &self.preview else { return Ok(manifest) };

        // Builds can use the URLs of the preview, which depend on how its labels are translated.
        if manifest.translates_labels() {
            manifest.set_traefik_config(&client.traefik_config().await?);
        }
        manifest.set_preview(name, self.ttl.unwrap_or(PreviewSpec::DEFAULT_TTL.to_std()))?;
        Ok(manifest)
    }

    /// Carries out `--data-from`.
    pub(crate) async fn clone_data(
        &self,
        manifest: &ResolvedManifest,
        client: &Client,
        out: &Output,
    ) -> Result<(), Error> {
        let Some(source) = &self.data_from else { return Ok(()) };
        let name = manifest.deployment();

        let volumes = client.clone_into_preview(source, manifest, show_progress(out)).await?;
        let Some(volumes) = volumes else {
            out.say(&format!(
                "{name} keeps its data. For new clones, first run `jaco delete {name} --volumes`."
            ));
            return Ok(());
        };

        match &volumes.cloned[..] {
            [] => out.warn(&format!("{name} starts empty: it has none of the volumes of {source}")),
            all => out.say(&format!("Cloned {}.", all.join(", "))),
        }
        if !volumes.skipped.is_empty() {
            out.warn(&format!(
                "not cloned: {}; a preview gets only the named volumes and relative directories \
                 that it mounts",
                volumes.skipped.join(", ")
            ));
        }
        Ok(())
    }
}
