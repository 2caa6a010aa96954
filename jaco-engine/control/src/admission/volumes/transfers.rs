//! Authorizes and plans transfers of volumes. Permissions follow the owners of the volumes.

use jaco_model::{
    error::{ApiError, ErrorCode, ErrorSubcode},
    model::{
        CopyId, CopyRole, DeletionCause, Node, NodeName, Principal, VolumeCopy, VolumeKind,
        VolumeRef, shares_data,
    },
};
use jaco_state::{
    command::{Command, RemoveCopy},
    scheduler::transfers::{rank_targets, refuse_new_target},
    state::{DataGroup, State, Transfer, TransferOperation, VolumeRecord, is_host_path},
};

use super::{commands::find_changeable, owners::may_read_copy};
use crate::admission::{permit_change, permit_unlimited};

pub(super) fn refuse(subcode: ErrorSubcode, message: String, hint: impl ToString) -> ApiError {
    ApiError::from_subcode(subcode, message).with("hint", hint.to_string())
}

/// Checks that the caller may read and replace volumes. External volumes, and directories that no
/// service mounts, belong to their host.
pub(crate) fn permit_volumes<'a>(
    state: &State,
    who: &Principal,
    volumes: impl IntoIterator<Item = &'a VolumeRef>,
) -> Result<(), ApiError> {
    for VolumeRef { name, deployment, .. } in volumes {
        let is_mounted_path = |record: &VolumeRecord| {
            is_host_path(name) && state.dependants_of_volume(record).next().is_some()
        };
        let is_external = state
            .volume_records_named(name)
            .any(|record| !record.spare && record.volume.external && !is_mounted_path(record));

        if is_external {
            permit_unlimited(who)?;
        } else {
            permit_change(who, deployment)?;
        }
    }
    Ok(())
}

/// Finds a volume in a complete copy.
pub(crate) fn find_copied<'a>(
    state: &'a State,
    who: &Principal,
    copy: &CopyId,
    volume: &str,
) -> Result<(&'a VolumeCopy, &'a VolumeRef), ApiError> {
    let unknown = || {
        let message = format!("{volume} has no complete copy {copy}");
        ApiError::from_subcode(ErrorSubcode::CopyNotFound, message)
            .with("hint", "`jaco volume copies` lists them")
    };
    let complete = state.copy(copy).filter(|copy| copy.taken_at.is_some()).ok_or_else(unknown)?;
    let copied = complete.find_volume(volume).ok_or_else(unknown)?;

    permit_volumes(state, who, [copied])?;
    if !may_read_copy(state, who, complete) {
        return Err(unknown());
    }
    Ok((complete, copied))
}

/// Returns the removal of the copy with this id, or of the only copy of this volume on a node.
/// Returns `None` if there is no such copy.
pub(crate) fn remove_copy(
    state: &State,
    who: &Principal,
    name: &str,
    node: Option<&Node>,
    cause: DeletionCause,
) -> Result<Option<Command>, ApiError> {
    let is_meant = |copy: &&VolumeCopy| {
        let is_there = node.is_some_and(|node| node.name == copy.node);
        copy.id == name
            || (is_there && copy.role != CopyRole::Trash && copy.find_volume(name).is_some())
    };
    let mut copies: Vec<_> = state.copies().filter(is_meant).collect();
    permit_volumes(state, who, copies.iter().flat_map(|copy| &copy.volumes))?;
    copies.retain(|copy| may_read_copy(state, who, copy));

    match copies[..] {
        [] => Ok(None),
        [copy] if copy.role == CopyRole::Trash && cause != DeletionCause::Purged => {
            Err(ApiError::new(ErrorCode::Conflict, format!("{name} is in the trash already"))
                .with("hint", "`--purge` deletes it immediately"))
        }
        [copy] if copy.id == name || copy.volumes.len() == 1 => {
            Ok(Some(Command::RemoveCopy(RemoveCopy::new(copy.id.clone(), cause))))
        }
        _ => Err(ApiError::new(
            ErrorCode::Conflict,
            format!(
                "the node has several copies of {name}, or one that contains other volumes too"
            ),
        )
        .with("hint", "remove a copy by its ID, which `jaco volume copies` shows")),
    }
}

/// The option of a request that selects a volume's node, if several nodes have the volume.
#[derive(Debug, Clone, Copy)]
pub(crate) enum NodeOption {
    From,
    To,
    /// This kind of transfer has no such option.
    Absent,
}

impl NodeOption {
    const fn hint(self) -> &'static str {
        match self {
            Self::From => "choose one with `--from`",
            Self::To => "choose one with `--to`",
            Self::Absent => "`jaco volume export --from NODE` saves the data of one node",
        }
    }
}

/// A transfer that has not been submitted, with the warnings that only the caller gets.
#[derive(Debug, Clone)]
pub(crate) struct PlannedTransfer {
    pub(crate) transfer: Transfer,
    pub(crate) warnings: Vec<String>,
}

impl From<Transfer> for PlannedTransfer {
    fn from(transfer: Transfer) -> Self {
        Self { transfer, warnings: Vec::new() }
    }
}

/// Plans the transfers of one request.
pub(crate) struct TransferPlanner<'a> {
    pub(crate) state: &'a State,
    pub(crate) who: &'a Principal,
    /// Identifies the request.
    pub(crate) seed: &'a str,
    /// The source node that the request names.
    pub(crate) from: Option<&'a Node>,
    /// The target node that the request names.
    pub(crate) to: Option<&'a Node>,
}

pub(super) fn refuse_lost_data(id: &str) -> ApiError {
    refuse(
        ErrorSubcode::VolumeNotTransferable,
        format!("{id} has lost its data"),
        format!("run `jaco volume restore {id}`"),
    )
}

impl<'a> TransferPlanner<'a> {
    /// Finds the volume that services use.
    pub(crate) fn find(&self, id: &str, option: NodeOption) -> Result<&'a VolumeRecord, ApiError> {
        let node = match option {
            NodeOption::From => self.from,
            NodeOption::To => self.to,
            NodeOption::Absent => None,
        };
        let mut records = find_changeable(self.state, self.who, id, node)?;
        records.retain(|record| !record.spare && !record.volume.removing);

        match records[..] {
            [] => Err(refuse(
                ErrorSubcode::VolumeNotTransferable,
                format!("{id} is a spare, or is being removed"),
                "`jaco volume list` shows its state",
            )),
            [first, ..] if self.state.volume_kind(first) == VolumeKind::Network => Err(refuse(
                ErrorSubcode::VolumeNotTransferable,
                format!("{id} is a network volume"),
                "its services can run on any node; copy its data on its server",
            )),
            [only] => Ok(only),
            _ => Err(refuse(
                ErrorSubcode::VolumeAmbiguous,
                format!("several nodes have a volume {id}"),
                option.hint(),
            )),
        }
    }

    /// Refuses to replace a directory of a host with a volume if a container would keep using the
    /// directory.
    pub(in crate::admission) fn check_path(
        &self,
        volume: &VolumeRef,
        node: &NodeName,
    ) -> Result<(), ApiError> {
        let record = self.state.live_volume(&volume.name, node);
        let Some(own) = record.filter(|record| record.location().starts_with('/')) else {
            return Ok(());
        };

        let mut dependants = self.state.dependants_of_volume(own);
        if dependants.any(|(.., service)| !service.schedule.describes_storage()) {
            return Err(refuse(
                ErrorSubcode::VolumeNotTransferable,
                format!("{} was applied by an earlier version", volume.deployment),
                "apply it again first",
            ));
        }

        let mut others = self.state.local_volumes_on(own.volume.node).filter(|other| *other != own);
        if others.any(|other| shares_data(&other.location(), &own.location())) {
            return Err(refuse(
                ErrorSubcode::VolumeNotTransferable,
                format!("{} overlaps another recorded directory of {node}", volume.id),
                "export it, and import it into a named volume",
            ));
        }
        Ok(())
    }

    /// Refuses to read a volume that waits for its restore. It is empty or outdated.
    pub(super) fn refuse_lost(&self, volume: &VolumeRef) -> Result<(), ApiError> {
        if self.state.is_awaited_volume(&volume.name) {
            return Err(refuse_lost_data(&volume.id));
        }
        Ok(())
    }

    fn check_movable(&self, group: &DataGroup<'_>, from: &NodeName) -> Result<(), ApiError> {
        permit_volumes(self.state, self.who, &group.volumes)?;

        for (deployment, service, planned) in &group.services {
            if planned.schedule.is_global() {
                return Err(refuse(
                    ErrorSubcode::VolumeNotTransferable,
                    format!(
                        "{deployment}/{service} is global, so it has its own volumes on each node"
                    ),
                    "`jaco volume export` saves their data",
                ));
            }

            if let Some(path) =
                planned.schedule.written_data().iter().find(|data| data.starts_with('/'))
            {
                let message = format!(
                    "{deployment}/{service} also writes to {path}, which belongs to {from}"
                );
                return Err(refuse(
                    ErrorSubcode::VolumeNotTransferable,
                    message,
                    "mount it read-only, or import its data into a named volume",
                ));
            }
        }

        for volume in &group.volumes {
            self.refuse_lost(volume)?;
            self.check_path(volume, from)?;
        }
        Ok(())
    }

    /// Returns a move of a volume's group for each node that may take it, the best first. There is
    /// at least one.
    pub(crate) fn plan_moves(&self, seed: &VolumeRecord) -> Result<Vec<Transfer>, ApiError> {
        let state = self.state;
        let group = state.data_group(seed);
        let from = state.node_name(seed.volume.node);
        self.check_movable(&group, &from)?;

        let targets = match self.to {
            Some(to) => vec![to],
            None => rank_targets(state, &group.volumes, seed.volume.node),
        };

        let ids = VolumeRef::join(&group.volumes);
        let mut moves = Vec::new();
        let mut reasons = Vec::new();
        for node in targets {
            if node.name == from {
                reasons.push(format!("it is already on {from}"));
            } else if let Some(reason) = refuse_new_target(state, &group, node) {
                reasons.push(reason);
            } else {
                let mut transfer = Transfer::new(
                    &format!("{} {ids}", self.seed),
                    TransferOperation::Move,
                    group.volumes.clone(),
                    from.clone(),
                    node.name.clone(),
                );
                transfer.services = group.service_ids();
                moves.push(transfer);
            }
        }

        if moves.is_empty() {
            let reasons = if reasons.is_empty() {
                "the cluster has no other node".to_owned()
            } else {
                reasons.join("; ")
            };
            return Err(refuse(
                ErrorSubcode::TargetUnsuitable,
                format!("cannot move {ids}: {reasons}"),
                "choose another node, or apply a placement that allows the node",
            ));
        }
        Ok(moves)
    }
}
