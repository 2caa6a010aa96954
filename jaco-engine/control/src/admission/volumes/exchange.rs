//! Plans the transfers that read a volume or fill one: exports, imports and clones.

use std::num::NonZeroU32;

use jaco_model::{
    error::{ApiError, ErrorCode, ErrorSubcode},
    model::{
        CopyId, DeploymentName, NodeName, VolumeCopy, VolumeId, VolumeKind, VolumeName, VolumeRef,
        VolumeSpec, key_of_directory,
    },
};
use jaco_state::state::{CloneDestination, Transfer, TransferOperation, VolumeRecord};

use super::{
    commands::find_planned,
    transfers::{
        NodeOption, PlannedTransfer, TransferPlanner, find_copied, permit_volumes, refuse,
    },
};

impl<'a> TransferPlanner<'a> {
    /// Finds a volume that is exported or replaced on its own.
    fn find_single(&self, id: &str, option: NodeOption) -> Result<(VolumeRef, NodeName), ApiError> {
        let record = self.find(id, option)?;
        if self.state.volume_kind(record) == VolumeKind::File {
            return Err(refuse(
                ErrorSubcode::VolumeNotTransferable,
                format!("{id} is a single file"),
                "use `jaco cp`",
            ));
        }

        let volume = self.state.volume_ref(record);
        permit_volumes(self.state, self.who, [&volume])?;
        if record.condition.is_uncopyable() {
            return Err(refuse(
                ErrorSubcode::VolumeNotCopyable,
                format!("{id} is not a directory that its node can read"),
                "only directories and local volumes are copied; use `jaco cp`",
            ));
        }
        Ok((volume, self.state.node_name(record.volume.node)))
    }

    /// Finds a volume that is read on its own.
    fn find_source(&self, id: &str) -> Result<(VolumeRef, NodeName), ApiError> {
        let (volume, node) = self.find_single(id, NodeOption::From)?;
        self.refuse_lost(&volume)?;
        Ok((volume, node))
    }

    /// Plans the export of a volume.
    pub(crate) fn plan_export(&self, id: &str) -> Result<Transfer, ApiError> {
        let (volume, node) = self.find_source(id)?;
        let mut transfer =
            Transfer::new(self.seed, TransferOperation::Export, vec![volume], node.clone(), node);
        transfer.consistency = self.state.copy_policy(&transfer.volumes).consistency;
        Ok(transfer)
    }

    /// Finds a volume in a copy that a clone reads.
    fn find_cloned_copy(
        &self,
        id: &str,
        copy: &CopyId,
    ) -> Result<(&'a VolumeCopy, &'a VolumeRef), ApiError> {
        let (copy, volume) = find_copied(self.state, self.who, copy, id)?;
        if let Some(from) = self.from
            && from.name != copy.node
        {
            let message = format!(
                "the option `from` names {}, but the copy {} is on {}",
                from.name, copy.id, copy.node
            );
            return Err(ApiError::new(ErrorCode::ValidationFailed, message));
        }

        Ok((copy, volume))
    }

    /// Plans a clone, which reads like an export and writes like an import.
    pub(crate) fn plan_clone(
        &self,
        id: &str,
        copy: Option<&CopyId>,
        destination: &str,
    ) -> Result<Transfer, ApiError> {
        let copied = copy.map(|copy| self.find_cloned_copy(id, copy)).transpose()?;
        let (volume, from) = match copied {
            Some((copy, volume)) => (volume.clone(), copy.node.clone()),
            None => self.find_source(id)?,
        };
        let import = self.plan_import(destination, &from, None)?;
        let filled = import.volumes[0].clone();

        if filled == volume && import.to == from && copy.is_none() {
            return Err(refuse(
                ErrorSubcode::TargetUnsuitable,
                format!("cannot clone {id} into itself"),
                "name another destination, or a copy with `--copy`",
            ));
        }

        let operation = TransferOperation::Clone {
            source_copy: copied.map(|(copy, _)| copy.id.clone()),
            destination: CloneDestination::Volume(filled),
        };
        let mut transfer = Transfer::new(self.seed, operation, vec![volume], from, import.to);
        transfer.consistency = match copied {
            Some((copy, _)) => copy.consistency,
            None => self.state.copy_policy(&transfer.volumes).consistency,
        };
        transfer.services = import.services;
        Ok(transfer)
    }

    /// Lists the other volumes that an export or a clone could read at the same instant.
    fn list_companions(&self, transfer: &Transfer) -> Vec<VolumeRef> {
        let state = self.state;
        let named = &transfer.volumes[0];
        let copy = transfer.source_copy().and_then(|id| state.copy(id));
        let record = match copy {
            Some(_) => state.used_volume(&named.name),
            None => state.live_volume(&named.name, &transfer.from),
        };

        let mut others =
            record.map(|record| state.instant_group(record).volumes).unwrap_or_default();
        others.retain(|other| {
            let record = state.used_volume(&other.name);
            let is_readable = match copy {
                Some(copy) => copy.find_volume(&other.name).is_some(),
                None => record.is_some_and(VolumeRecord::has_data),
            };
            let is_file =
                record.is_some_and(|record| state.volume_kind(record) == VolumeKind::File);
            other.name != named.name && is_readable && !is_file
        });
        others
    }

    /// Adds the volumes to an export that must be of one instant with its own.
    pub(crate) fn extend_export(&self, transfer: &mut Transfer) -> Result<(), ApiError> {
        let companions = self.list_companions(transfer);
        permit_volumes(self.state, self.who, &companions)?;

        transfer.volumes.extend(companions);
        transfer.consistency = self.state.copy_policy(&transfer.volumes).consistency;
        Ok(())
    }

    /// Adds the volumes to a clone that must be of one instant with its own. Each goes into the
    /// volume with its key, so the clone itself must keep its key.
    pub(crate) fn extend_clone(
        &self,
        PlannedTransfer { transfer, warnings }: &mut PlannedTransfer,
    ) {
        let state = self.state;
        let Some(first) = transfer.filled_volumes().first().cloned() else { return };
        let keeps_key = first.id.key() == transfer.volumes[0].id.key();
        if !keeps_key {
            return;
        }

        let to = state.node_named(&transfer.to).map(|node| &**node);
        let planner = TransferPlanner { to, ..*self };
        let mut destinations = vec![first.clone()];
        for companion in self.list_companions(transfer) {
            let id = VolumeId::new(&first.deployment, companion.id.key());
            let import = permit_volumes(state, self.who, [&companion])
                .and_then(|()| planner.plan_import(&id, &transfer.to, None));
            match import {
                Ok(import) => {
                    transfer.volumes.push(companion);
                    transfer.services.extend(import.services);
                    destinations.extend(import.volumes);
                }
                Err(error) => warnings.push(format!(
                    "the clone leaves out {}, to which the same container writes: {}",
                    companion.id, error.message
                )),
            }
        }

        if let TransferOperation::Clone { destination, .. } = &mut transfer.operation
            && destinations.len() > 1
        {
            *destination = CloneDestination::Group(destinations);
            transfer.services.sort();
            transfer.services.dedup();
            if transfer.source_copy().is_none() {
                transfer.consistency = state.copy_policy(&transfer.volumes).consistency;
            }
        }
    }

    /// Plans an import. A volume that does not exist yet is created on `nearest`, unless the
    /// request names a node.
    pub(crate) fn plan_import(
        &self,
        id: &str,
        nearest: &NodeName,
        strip_components: Option<NonZeroU32>,
    ) -> Result<Transfer, ApiError> {
        let (volume, to) = match self.find_single(id, NodeOption::To) {
            Err(error) if error.code == ErrorCode::VolumeNotFound => {
                self.plan_volume(id, nearest).ok_or(error)?
            }
            found => found?,
        };
        permit_volumes(self.state, self.who, [&volume])?;
        self.check_path(&volume, &to)?;

        let users = self
            .state
            .live_volume(&volume.name, &to)
            .into_iter()
            .flat_map(|record| self.state.dependants_of_volume(record));
        let operation = TransferOperation::Import { strip_components };
        let mut transfer =
            Transfer::new(self.seed, operation, vec![volume.clone()], to.clone(), to);
        transfer.services =
            users.map(|(deployment, service, _)| format!("{deployment}/{service}")).collect();
        Ok(transfer)
    }

    /// Names a volume that a manifest declares but no replica has used, or a volume of a deployment
    /// that does not exist yet.
    pub(super) fn plan_volume(
        &self,
        id: &str,
        nearest: &NodeName,
    ) -> Option<(VolumeRef, NodeName)> {
        let (deployment, key) = id.split_once('/')?;
        let deployment: DeploymentName = deployment.parse().ok()?;

        // A new volume joins the other volumes of its deployment.
        let of_others = self
            .state
            .volumes_of(&deployment)
            .find_map(|volume| self.state.node(self.state.volume(&volume.name)?.node));
        let default_node = of_others.or(self.state.node_named(nearest));
        let node = self.to.or(default_node.map(|node| &**node))?;

        let name = match self.state.deployment(&deployment) {
            Some(_) => {
                let planned = find_planned(self.state, id, node.id)?;
                if planned.volume.external {
                    return None;
                }
                planned.volume.name.clone()
            }
            // The directories of a preview are always volumes.
            None if key.starts_with(['.', '~']) && self.state.preview(&deployment).is_some() => {
                VolumeSpec::engine_name(&deployment, &key_of_directory(key))
            }
            None => VolumeSpec::engine_name(&deployment, &VolumeName::new(key).ok()?),
        };

        let is_taken = self.state.volume_records_named(&name).next().is_some();
        if is_taken {
            return None;
        }
        Some((VolumeRef { id: id.into(), name, deployment }, node.name.clone()))
    }
}
