//! Refuses the options of a request that its kind of transfer would ignore. Pure.

use jaco_model::{
    error::{ApiError, ErrorCode},
    model::TransferKind,
    pb,
};

/// Checks that the transfer honours every option that the request sets. All kinds have a dry run.
///
/// # Errors
/// `validation_failed` with the name of the option.
pub(crate) fn check_transfer_options(
    kind: TransferKind,
    request: &pb::StartTransfersRequest,
) -> Result<(), ApiError> {
    use TransferKind::{Clone, Export, Import, Move, Restore};

    let check = |option: &str, is_set: bool, honoured_by: &[TransferKind]| {
        if is_set && !honoured_by.contains(&kind) {
            let message = format!("the option `{option}` does not apply to a volume {kind}");
            return Err(ApiError::new(ErrorCode::ValidationFailed, message));
        }
        Ok(())
    };
    let names_node = |name: &Option<String>| name.as_ref().is_some_and(|name| !name.is_empty());

    // The pattern has no `..`, so a new field needs a decision here.
    let pb::StartTransfersRequest {
        kind: _,
        volume: _,
        dry_run: _,
        request_id: _,
        allow: _,
        only,
        strip_components,
        backup,
        trash,
        group,
        from,
        to,
        destination,
        copy,
        at,
        partial,
        deployment,
        lost,
    } = request;

    check("from", names_node(from), &[Move, Export, Clone])?;
    check("to", names_node(to), &[Move, Import, Clone, Restore])?;
    check("destination", destination.is_some(), &[Clone, Restore])?;
    check("copy", copy.is_some(), &[Clone, Restore])?;
    check("trash", *trash, &[Restore])?;
    check("only", *only, &[Clone])?;
    check("group", *group, &[Export])?;
    check("backup", backup.is_some(), &[Restore])?;
    check("strip_components", *strip_components > 0, &[Import])?;
    check("at", at.is_some(), &[Restore])?;
    check("partial", *partial, &[Restore])?;
    check("deployment", deployment.is_some(), &[Restore])?;
    check("lost", *lost, if deployment.is_some() { &[Restore] } else { &[] })?;

    let is_of_one_volume =
        request.volume.is_some() || destination.is_some() || backup.is_some() || copy.is_some();
    if deployment.is_some() && (is_of_one_volume || *trash) {
        let message = "the restore of a deployment takes none of the options for one volume";
        return Err(ApiError::new(ErrorCode::ValidationFailed, message));
    }

    // The restore of a copy renames directories on the copy's node, and reads no backup.
    let is_of_backup =
        names_node(to) || destination.is_some() || at.is_some() || backup.is_some() || *partial;
    if kind == Restore && (copy.is_some() || *trash) && is_of_backup {
        let message = "the restore of a copy takes none of the options for a backup";
        return Err(ApiError::new(ErrorCode::ValidationFailed, message));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn request_with(option: &str) -> pb::StartTransfersRequest {
        let mut request = pb::StartTransfersRequest::default();
        match option {
            "from" => request.from = Some("a".to_owned()),
            "to" => request.to = Some("b".to_owned()),
            "destination" => request.destination = Some("drill/data".to_owned()),
            "copy" => request.copy = Some("5f2c01d9a7e3".to_owned()),
            "at" => request.at = Some(1),
            "partial" => request.partial = true,
            "only" => request.only = true,
            "group" => request.group = true,
            "trash" => request.trash = true,
            "backup" => request.backup = Some("5d41402a".to_owned()),
            "strip_components" => request.strip_components = 1,
            _ => request.dry_run = true,
        }
        request
    }

    #[test]
    fn each_kind_refuses_the_options_that_it_would_ignore() {
        let of_restores = ["to", "destination", "at", "partial", "copy", "trash", "backup"];
        let others = ["from", "only", "group", "strip_components"];

        for (kind, honoured) in [
            (TransferKind::Move, &["from", "to"][..]),
            (TransferKind::Export, &["from", "group"]),
            (TransferKind::Import, &["to", "strip_components"]),
            (TransferKind::Clone, &["from", "to", "destination", "copy", "only"]),
            (TransferKind::Backup, &[]),
            (TransferKind::Restore, &of_restores),
            (TransferKind::Failover, &[]),
        ] {
            assert!(check_transfer_options(kind, &request_with("dry_run")).is_ok());
            for option in of_restores.into_iter().chain(others) {
                let result = check_transfer_options(kind, &request_with(option));

                assert_eq!(result.is_ok(), honoured.contains(&option), "{kind} with {option}");
                if let Err(error) = result {
                    assert_eq!(error.code, ErrorCode::ValidationFailed);
                    assert!(error.message.contains(&format!("`{option}`")), "{error}");
                }
            }
        }
    }
}
