//! Converts between a transfer and the flat form, which has a field for the data of every kind.
//!
//! The log, snapshots, the calls between nodes and the API have the flat form. No other module of
//! the engine reads its fields.

use jaco_model::{
    convert::InvalidMessage,
    model::{TransferKind, VolumeTransfer},
    pb,
};

use super::{
    BackupOperation, CloneDestination, FailoverOperation, RestoreOperation, Transfer,
    TransferOperation,
};

impl From<Transfer> for VolumeTransfer {
    fn from(transfer: Transfer) -> Self {
        let kind = transfer.kind();
        let source_copy = transfer.source_copy().cloned();
        let destination = transfer.filled_volumes().first().cloned();

        // The pattern has no `..`, so a new field needs a place in the flat form.
        let Transfer {
            id,
            operation,
            phase,
            from,
            to,
            volumes,
            copy,
            consistency,
            services,
            step,
            reason,
            started_at,
            changed_at,
            total_bytes,
            sent_bytes,
            expected_downtime,
            pause,
            lineages,
        } = transfer;

        let mut flat = Self::new("", kind, volumes, from, to);
        flat.id = id;
        flat.phase = phase;
        flat.destination = destination;
        flat.source_copy = source_copy;
        flat.copy = copy;
        flat.consistency = consistency;
        flat.services = services;
        flat.step = step;
        flat.reason = reason;
        flat.started_at = started_at;
        flat.changed_at = changed_at;
        flat.total_bytes = total_bytes;
        flat.sent_bytes = sent_bytes;
        flat.expected_downtime = expected_downtime;
        flat.pause = pause;
        flat.lineages = lineages;
        write_operation(operation, &mut flat);
        flat
    }
}

/// Sets the fields that belong to one kind, apart from the source copy and the first destination.
fn write_operation(operation: TransferOperation, flat: &mut VolumeTransfer) {
    match operation {
        TransferOperation::Move
        | TransferOperation::SafetyPoint
        | TransferOperation::Export
        | TransferOperation::Clone { destination: CloneDestination::Volume(_), source_copy: _ } => {
        }
        TransferOperation::StandingCopy { is_final } => flat.is_final = is_final,
        TransferOperation::Clone { destination: CloneDestination::Group(all), source_copy: _ } => {
            flat.destinations = all;
        }
        TransferOperation::Import { strip_components } => flat.strip_components = strip_components,
        TransferOperation::Backup(backup) | TransferOperation::Dump(backup) => {
            let BackupOperation { archived, is_manual, written } = backup;
            flat.archived = archived;
            flat.is_manual = is_manual;
            flat.backup = written;
        }
        TransferOperation::Restore(restore) => {
            let RestoreOperation { backups, emptied, is_partial, holds_clients, has_lost_source } =
                restore;
            let mut backups = backups.into_iter();
            flat.backup = backups.next().map(Box::new);
            flat.further_backups = backups.collect();
            flat.emptied = emptied;
            flat.is_partial = is_partial;
            flat.holds_clients = holds_clients;
            flat.has_lost_source = has_lost_source;
        }
        TransferOperation::Reinstate { has_lost_source } => flat.has_lost_source = has_lost_source,
        TransferOperation::Failover(failover) => {
            let FailoverOperation { emptied, has_lost_source, has_vanished_source, assumed_loss } =
                failover;
            flat.emptied = emptied;
            flat.has_lost_source = has_lost_source;
            flat.has_vanished_source = has_vanished_source;
            flat.assumed_loss = assumed_loss;
        }
    }
}

impl TryFrom<VolumeTransfer> for Transfer {
    type Error = InvalidMessage;

    /// Reads the flat form without its warnings, which are only for the caller of a request.
    ///
    /// No release has written a field that does not belong to the transfer's kind. Such a field is
    /// refused, because members that ignored it would differ from those that understand it.
    fn try_from(mut flat: VolumeTransfer) -> Result<Self, InvalidMessage> {
        flat.warnings.clear();
        let transfer = Self {
            id: flat.id.clone(),
            operation: read_operation(&flat)?,
            phase: flat.phase,
            from: flat.from.clone(),
            to: flat.to.clone(),
            volumes: flat.volumes.clone(),
            copy: flat.copy.clone(),
            consistency: flat.consistency,
            services: flat.services.clone(),
            step: flat.step,
            reason: flat.reason.clone(),
            started_at: flat.started_at,
            changed_at: flat.changed_at,
            total_bytes: flat.total_bytes,
            sent_bytes: flat.sent_bytes,
            expected_downtime: flat.expected_downtime,
            pause: flat.pause,
            lineages: flat.lineages.clone(),
        };

        if VolumeTransfer::from(transfer.clone()) != flat {
            let problem = format!("a {} does not fit the other fields of {}", flat.kind, flat.id);
            return Err(InvalidMessage::new("kind", problem));
        }
        Ok(transfer)
    }
}

fn read_operation(flat: &VolumeTransfer) -> Result<TransferOperation, InvalidMessage> {
    let has_lost_source = flat.has_lost_source;
    let read_backup = || BackupOperation {
        archived: flat.archived.clone(),
        is_manual: flat.is_manual,
        written: flat.backup.clone(),
    };

    Ok(match flat.kind {
        TransferKind::Move => TransferOperation::Move,
        TransferKind::Copy => TransferOperation::StandingCopy { is_final: flat.is_final },
        TransferKind::SafetyPoint => TransferOperation::SafetyPoint,
        TransferKind::Export => TransferOperation::Export,
        TransferKind::Clone => TransferOperation::Clone {
            source_copy: flat.source_copy.clone(),
            destination: read_destination(flat)?,
        },
        TransferKind::Import if flat.volumes.len() != 1 => {
            return Err(InvalidMessage::new("volumes", "an import must have exactly one"));
        }
        TransferKind::Import => {
            TransferOperation::Import { strip_components: flat.strip_components }
        }
        TransferKind::Backup => TransferOperation::Backup(read_backup()),
        TransferKind::Dump => TransferOperation::Dump(read_backup()),
        TransferKind::Restore if flat.source_copy.is_some() => {
            TransferOperation::Reinstate { has_lost_source }
        }
        TransferKind::Restore => TransferOperation::Restore(RestoreOperation {
            backups: flat.list_backups().cloned().collect(),
            emptied: flat.emptied.clone(),
            is_partial: flat.is_partial,
            holds_clients: flat.holds_clients,
            has_lost_source,
        }),
        TransferKind::Failover => TransferOperation::Failover(FailoverOperation {
            emptied: flat.emptied.clone(),
            has_lost_source,
            has_vanished_source: flat.has_vanished_source,
            assumed_loss: flat.assumed_loss.clone(),
        }),
        unknown => {
            let problem = format!("this version cannot carry out a {unknown}");
            return Err(InvalidMessage::new("kind", problem));
        }
    })
}

fn read_destination(flat: &VolumeTransfer) -> Result<CloneDestination, InvalidMessage> {
    let destination = match &flat.destination {
        None => return Err(InvalidMessage::new("destination", "a clone must have one")),
        Some(volume) if flat.destinations.is_empty() => CloneDestination::Volume(volume.clone()),
        Some(_) => CloneDestination::Group(flat.destinations.clone()),
    };

    if destination.volumes().len() != flat.volumes.len() {
        return Err(InvalidMessage::new("destinations", "a clone must have one for each volume"));
    }
    Ok(destination)
}

impl From<Transfer> for pb::VolumeTransfer {
    fn from(transfer: Transfer) -> Self {
        VolumeTransfer::from(transfer).into()
    }
}

impl TryFrom<pb::VolumeTransfer> for Transfer {
    type Error = InvalidMessage;

    fn try_from(message: pb::VolumeTransfer) -> Result<Self, InvalidMessage> {
        VolumeTransfer::try_from(message)?.try_into()
    }
}

#[cfg(test)]
mod tests;
