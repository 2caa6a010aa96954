//! Carries out the operations on data through a node's API.

use jaco_client::{Error, ForgetVolumeOptions, RemoveVolumeOptions};
use jaco_manifest::ResolveOptions;
use jaco_model::model::{Digest, Hazard, VolumeDetails, VolumeKind, VolumeState};

use super::manifest::resolve;
use crate::{
    scenario::{ClientMachine, DataSource, Deployment, Layout},
    world::operate::{Answer, Operator},
};

impl Operator {
    /// Applies a layout as `jaco apply` does.
    pub(in crate::world) async fn apply_layout(
        &self,
        deployment: Deployment,
        layout: &Layout,
    ) -> Result<Answer, Error> {
        let client = &self.through;
        let mut options = ResolveOptions::default();
        options.node = matches!(layout.client, ClientMachine::Node(_)).then(|| self.node.clone());
        options.volumes = client.volume_details(false).await?;
        let (apply, archive) =
            resolve(deployment, layout, &options).expect("clients accept every layout");
        if let Some(archive) = archive {
            let digest = Digest::of(&archive);
            if !client.missing_contents(&[digest]).await?.is_empty() {
                client.put_content(digest, archive.into()).await?;
            }
        }
        let allows_sharing = layout.allows_sharing || self.ignores_hazards;
        // Its layouts swap and drop volumes on purpose.
        let mut allow = vec![Hazard::VolumeDetached];
        allow.extend(allows_sharing.then_some(Hazard::VolumeShared));
        let applied = client.apply(jaco_client::Apply { allow, ..apply }).await?;
        let is_blind = applied.warnings.iter().any(|w| w.message.contains("not answer"));
        Ok(if is_blind { Answer::DoneWithoutAllNodes } else { Answer::Done(None) })
    }

    /// Removes a volume, even if a rollback could need it.
    pub(in crate::world) async fn remove_volume(
        &self,
        deployment: Deployment,
        source: DataSource,
    ) -> Result<Answer, Error> {
        let Some(volume) = self.find_volumes(deployment, source).await?.pop() else {
            return Ok(Answer::Refused("no such volume".to_owned()));
        };
        let options = RemoveVolumeOptions::new().with_force(true);
        self.through.volume(volume.id.clone()).remove(&options).await?;
        Ok(Answer::Done(None))
    }

    /// Lets the services use a spare of a volume.
    pub(in crate::world) async fn adopt_spare(
        &self,
        deployment: Deployment,
        source: DataSource,
    ) -> Result<Answer, Error> {
        let mut volumes = self.find_volumes(deployment, source).await?.into_iter();
        let Some(spare) = volumes.find(|volume| volume.state == VolumeState::Spare) else {
            return Ok(Answer::Refused("no spare".to_owned()));
        };
        self.through.adopt_volumes(&[spare.id], &spare.summary.node).await?;
        Ok(Answer::Done(None))
    }

    /// Forgets the volumes that their nodes no longer have.
    pub(in crate::world) async fn forget_missing_volumes(&self) -> Result<Answer, Error> {
        let mut answer = Answer::Refused("no missing volume".to_owned());
        for (name, node) in &self.missing_volumes {
            // After an error, other volumes may have been forgotten, so the result is not a refusal.
            if let Err(error) = self
                .through
                .volume(name.as_str())
                .forget(&ForgetVolumeOptions::new().with_node(node.clone()))
                .await
            {
                return Ok(Answer::Failed(error.to_string()));
            }
            answer = Answer::Done(None);
        }
        Ok(answer)
    }

    /// Returns the volumes of a deployment's source on all nodes.
    async fn find_volumes(
        &self,
        deployment: Deployment,
        source: DataSource,
    ) -> Result<Vec<VolumeDetails>, Error> {
        let mut volumes = self.through.volume_details(false).await?;
        volumes.retain(|volume| match source {
            DataSource::Common => volume.summary.name == source.key(),
            DataSource::Anonymous => {
                volume.summary.deployment.as_str() == deployment.name()
                    && volume.kind == VolumeKind::Anonymous
            }
            _ => volume.id == *format!("{}/{}", deployment.name(), source.key()),
        });
        Ok(volumes)
    }
}
