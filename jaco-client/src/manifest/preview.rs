//! Previews: isolated copies of a deployment that expire.

use std::time::Duration;

use jaco_manifest::list_preview_variables;
use jaco_model::{
    error::{ApiError, ErrorCode, ErrorSubcode},
    model::{
        DeploymentName, PreviewSpec, VolumeId, VolumeKind, VolumeState, VolumeTransfer,
        key_of_directory,
    },
    pb::{self, deployment_modes_client::DeploymentModesClient},
};

use super::{Manifest, ManifestError, ResolvedManifest};
use crate::{Client, CloneOptions, Error, call::request_id, retry::Idempotent};

/// The result of [`Client::clone_into_preview`].
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct ClonedVolumes {
    /// The ids of the volumes that were cloned. Those to which one container writes are of one instant.
    pub cloned: Vec<VolumeId>,
    /// The ids of the others: anonymous and network volumes, single files, tmpfs volumes, and volumes that the preview does not mount.
    pub skipped: Vec<VolumeId>,
}

impl Manifest {
    /// Turns the manifest into the preview `<deployment>-<name>`, which has its own volumes, networks and domains. The cluster
    /// deletes it with its volumes when `ttl` has passed since it was last deployed.
    ///
    /// # Errors
    /// `validation_failed` for an invalid name or lifetime, or if the manifest is invalid or cannot be isolated.
    /// The problems of a manifest that translates Traefik labels are reported when it is deployed.
    pub fn set_preview(&mut self, name: &str, ttl: Duration) -> Result<(), Error> {
        let of = self.preview().map_or_else(|| self.deployment(), |spec| Ok(spec.of.clone()))?;
        let spec = PreviewSpec::new(of, name, ttl.into())?;
        let mut preview = self.clone();
        preview.set_deployment(&spec.deployment)?;
        preview.options.preview = Some(spec);

        // Labels may refer to the cluster's `traefik_config`, so only a deploy can judge them.
        if let Err(error) = preview.set_preview_variables()
            && !preview.translates_labels()
        {
            return Err(error.into());
        }
        *self = preview;
        Ok(())
    }

    /// Lets the compose file of a preview use its URLs, which are known only once it has been read.
    pub(super) fn set_preview_variables(&mut self) -> Result<(), ManifestError> {
        let Some(spec) = self.preview() else { return Ok(()) };

        let document = self.check(&self.options.bind_allowlist)?.document;
        let variables = list_preview_variables(&document, spec);
        self.options.shell.extend(variables);
        Ok(())
    }

    /// Returns the preview that the manifest is, if any.
    #[must_use]
    pub fn preview(&self) -> Option<&PreviewSpec> {
        self.options.preview.as_ref()
    }
}

/// # Previews
impl Client {
    /// Clones the volumes of `source` for a preview that is about to be deployed. Each clone briefly pauses the volume's writers.
    /// Returns `None` if the preview exists, because it then keeps its data.
    ///
    /// # Errors
    /// `permission_denied` unless the caller may change both deployments; the errors of a dry run and of a transfer. What has been
    /// cloned by then expires like the preview.
    pub async fn clone_into_preview(
        &self,
        source: &DeploymentName,
        manifest: &ResolvedManifest,
        mut on_progress: impl FnMut(&VolumeTransfer),
    ) -> Result<Option<ClonedVolumes>, Error> {
        let spec = manifest.preview.as_ref().ok_or_else(|| {
            ApiError::new(ErrorCode::ValidationFailed, "the manifest is not a preview")
        })?;
        self.deployment(source, None, false).await?;
        if manifest.clone().diff(self, false).await?.revision > 0 {
            return Ok(None);
        }
        let request = pb::ReservePreviewRequest {
            of: spec.of.to_string(),
            name: spec.name.clone(),
            ttl_ms: spec.ttl.max(PreviewSpec::DEFAULT_TTL).0,
            request_id: request_id(),
        };
        self.call(Idempotent::Yes, &request, |c, r| async move {
            DeploymentModesClient::new(c).reserve_preview(r).await
        })
        .await?;
        let mut result = ClonedVolumes::default();
        let mut volumes = self.volume_details(false).await?;
        volumes.retain(|volume| {
            volume.summary.deployment == *source
                && !matches!(volume.state, VolumeState::Spare | VolumeState::Removing)
        });
        // A global service has the volume on every node.
        volumes.dedup_by(|a, b| a.id == b.id);
        for volume in volumes {
            // The clone of another volume of the same container has included it.
            if result.cloned.contains(&volume.id) {
                continue;
            }

            let key = volume.id.key();
            let is_mounted = match volume.kind {
                VolumeKind::Named => manifest.volumes.contains(key),
                VolumeKind::Directory | VolumeKind::HostPath => {
                    !key.starts_with('/') && manifest.volumes.contains(&key_of_directory(key))
                }
                _ => false,
            };
            if !is_mounted {
                result.skipped.push(volume.id);
                continue;
            }

            // On the same node, the placement of the same services allows it.
            let node = &volume.summary.node;
            let options =
                CloneOptions::new().with_source_node(node.clone()).with_target_node(node.clone());
            let destination = self.volume(format!("{}/{key}", spec.deployment));
            let transfer = match destination.start_clone_from(volume.id.clone(), &options).await {
                Err(error) if error.subcode() == Some(ErrorSubcode::VolumeNotCopyable) => {
                    result.skipped.push(volume.id);
                    continue;
                }
                started => started?,
            };
            let done = transfer.follow(&mut on_progress).await?;
            result.cloned.extend(done.volumes.into_iter().map(|cloned| cloned.id));
        }
        result.skipped.retain(|id| !result.cloned.contains(id));
        Ok(Some(result))
    }
}
