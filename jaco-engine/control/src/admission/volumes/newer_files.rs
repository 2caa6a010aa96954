//! Finds transfers that would give a database the files of a newer version. Pure.

use std::{cmp::Ordering, collections::BTreeMap};

use jaco_manifest::Diagnostic;
use jaco_model::model::{Hazard, Lineage, Timestamp, TransferKind, VolumeRef, image_repository};
use jaco_state::state::{Rules, State, Transfer};

use super::{databases::is_database_image, versions::compare_versions};
use crate::admission::unpin;

/// Returns a hazard for each installed volume whose database is older than its new data.
pub(super) fn find_newer_files(state: &State, transfer: &Transfer) -> Vec<Diagnostic> {
    // Earlier versions do not know the hazard.
    if !state.follows(Rules::V0_1_4) {
        return Vec::new();
    }

    let mut hazards = Vec::new();
    for (source, installed) in transfer.volumes.iter().zip(transfer.installed_volumes()) {
        let authors = list_authors(state, transfer, source);
        hazards.extend(check_databases(state, installed, &authors));
    }
    hazards
}

/// Lists the images that have written last to the data which a transfer takes for a volume.
fn list_authors<'a>(state: &'a State, transfer: &'a Transfer, source: &VolumeRef) -> Vec<&'a str> {
    if let Some((backup, _)) = transfer.find_restored(source) {
        // Any version loads a dump.
        if backup.is_dump {
            return Vec::new();
        }
        // The cluster may have no history of this data. A platform follows each image.
        return backup.images.iter().filter_map(|image| image.split(' ').next()).collect();
    }

    if let Some(copy) = transfer.source_copy().and_then(|id| state.copy(id)) {
        return list_last_images(state, &copy.lineages.of(&source.name), copy.taken_at);
    }
    match state.used_volume(&source.name) {
        Some(record) if transfer.kind() == TransferKind::Clone => {
            list_last_images(state, &record.data_lineage(), None)
        }
        _ => Vec::new(),
    }
}

/// Lists the image that each service has run on some data at an instant, by default now.
fn list_last_images<'a>(state: &'a State, data: &Lineage, at: Option<Timestamp>) -> Vec<&'a str> {
    let writers = state.data_history(data).into_iter().flat_map(|history| &history.writers);
    let earlier = writers.filter(|writer| at.is_none_or(|at| writer.since <= at));
    let last = BTreeMap::from_iter(earlier.map(|writer| (&writer.service, writer.image.as_str())));
    last.into_values().collect()
}

fn check_databases(state: &State, installed: &VolumeRef, authors: &[&str]) -> Option<Diagnostic> {
    state.services_in_force().find_map(|(deployment, service, planned)| {
        let image = planned.schedule.image.as_str();
        let program = image_repository(image);
        let writes = planned.schedule.written_data().contains(&&installed.name);
        if !writes || !is_database_image(program) {
            return None;
        }

        let mut own = authors.iter().filter(|author| image_repository(author) == program);
        let newer = own.find(|author| compare_versions(image, author) == Some(Ordering::Less))?;
        let [own, newer] = [image, newer].map(unpin);
        let message = format!(
            "{} would get files that {newer} has written, but {service} runs {own}",
            installed.id
        );
        let hint = format!("apply {deployment} with {newer} first, or choose earlier data");
        Some(Hazard::ImageDowngraded.to_warning(message, hint))
    })
}
