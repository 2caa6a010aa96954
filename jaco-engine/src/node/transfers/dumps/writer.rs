//! Finds the service whose container dumps a volume, and loads that dump again.

use jaco_control::admission::open_definition;
use jaco_model::model::{
    ContainerLabels, ContainerSpec, DeploymentName, Hook, Mode, Mount, MountSource,
    ServiceDefinition, ServiceName, StorageName, VolumeRef, volume_location,
};
use jaco_state::state::is_host_path;

use crate::node::transfers::{NodeTransfers, error::TransferError};

/// A service that writes to a volume, as its active revision defines it.
pub(super) struct WritingService {
    pub(super) deployment: DeploymentName,
    pub(super) name: ServiceName,
    pub(super) schedule: ServiceDefinition,
    pub(super) container: ContainerSpec,
    /// The name of the volume in that revision.
    pub(super) volume: StorageName,
    pub(super) dump: Option<Hook>,
    pub(super) load: Option<Hook>,
}

impl WritingService {
    /// Returns the name of the recorded volume that a mount shows.
    pub(super) fn identify(&self, mount: &Mount) -> Option<&StorageName> {
        self.schedule.volumes.iter().find(|volume| match &mount.source {
            MountSource::Volume { name, .. } => *volume == name.as_str(),
            MountSource::Bind { path, .. } => {
                is_host_path(volume) && path == volume_location(volume)
            }
            _ => false,
        })
    }

    /// Returns the path at which its container writes to the volume.
    pub(super) fn find_target(&self) -> Option<&str> {
        let mut writable = self.container.mounts.iter().filter(|mount| !mount.read_only);
        Some(&writable.find(|mount| self.identify(mount) == Some(&self.volume))?.target)
    }
}

impl NodeTransfers {
    /// Returns the service with the `dump` of a volume, or else its only writer.
    pub(super) fn find_writing_service(
        &self,
        volume: &VolumeRef,
    ) -> Result<Option<WritingService>, TransferError> {
        let state = self.state();
        let VolumeRef { deployment, name: volume, .. } = volume;
        let Some(revision) = state.active_revision(deployment) else { return Ok(None) };
        let definition = open_definition(&state, &self.membership.keyring, deployment, revision)
            .map_err(TransferError::Fail)?;

        let mut writers = Vec::new();
        for (name, (schedule, container)) in definition.services {
            let is_server = schedule.mode == Mode::Service && schedule.cron.is_none();
            if !is_server || !schedule.written_data().contains(&volume) {
                continue;
            }

            let labels = ContainerLabels(&container.labels);
            writers.push(WritingService {
                deployment: deployment.clone(),
                name,
                volume: volume.clone(),
                dump: labels.dump_command(volume).map_err(TransferError::fail)?,
                load: labels.load_command(volume).map_err(TransferError::fail)?,
                schedule,
                container,
            });
        }

        let is_alone = writers.len() == 1;
        Ok(writers.into_iter().find(|writer| writer.dump.is_some() || is_alone))
    }
}
