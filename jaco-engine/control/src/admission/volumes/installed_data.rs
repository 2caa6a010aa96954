//! Finds transfers that would install unusable database files: a newer version has written them,
//! or they are in another directory of the volume than the database expects. Pure.

use std::{cmp::Ordering, collections::BTreeMap};

use jaco_manifest::Diagnostic;
use jaco_model::model::{Hazard, Lineage, Timestamp, TransferKind, VolumeRef, image_repository};
use jaco_state::state::{DataWriter, Rules, State, Transfer};

use super::{
    databases::{is_database_image, is_database_writer},
    table_mount::{TableMount, TablePlace},
    versions::compare_versions,
};
use crate::admission::unpin;

/// Returns the hazards for the databases of the volumes that a transfer installs.
pub(super) fn find_unfit_data(state: &State, transfer: &Transfer) -> Vec<Diagnostic> {
    // Earlier versions keep no histories, and do not know all hazards.
    if !state.follows(Rules::V0_1_4) {
        return Vec::new();
    }

    let mut hazards = Vec::new();
    for (source, installed) in transfer.volumes.iter().zip(transfer.installed_volumes()) {
        let backup = transfer.find_restored(source).map(|(backup, _)| backup);
        // A server of any version and layout loads a dump.
        if backup.is_some_and(|backup| backup.is_dump) {
            continue;
        }

        let authors = list_authors(state, transfer, source);
        let images: Vec<&str> = match backup {
            // The cluster may have no history of this data. A platform follows each image.
            Some(backup) => {
                backup.images.iter().filter_map(|image| image.split(' ').next()).collect()
            }
            None => authors.iter().map(|author| author.image.as_str()).collect(),
        };
        hazards.extend(check_versions(state, installed, &images));
        hazards.extend(check_places(state, installed, &authors));
    }
    hazards
}

/// Lists the last writers of the data that a transfer takes for a volume.
fn list_authors<'a>(
    state: &'a State,
    transfer: &Transfer,
    source: &VolumeRef,
) -> Vec<&'a DataWriter> {
    if let Some((backup, stored)) = transfer.find_restored(source) {
        let data = backup.lineages.of(&stored.volume.name);
        return list_last_writers(state, &data, Some(backup.taken_at));
    }
    if let Some(copy) = transfer.source_copy().and_then(|id| state.copy(id)) {
        return list_last_writers(state, &copy.lineages.of(&source.name), copy.taken_at);
    }
    match state.used_volume(&source.name) {
        Some(record) if transfer.kind() == TransferKind::Clone => {
            list_last_writers(state, &record.data_lineage(), None)
        }
        _ => Vec::new(),
    }
}

/// Lists the version of each service that had written to some data at an instant, by default now.
fn list_last_writers<'a>(
    state: &'a State,
    data: &Lineage,
    at: Option<Timestamp>,
) -> Vec<&'a DataWriter> {
    let writers = state.data_history(data).into_iter().flat_map(|history| &history.writers);
    let earlier = writers.filter(|writer| at.is_none_or(|at| writer.since <= at));
    let last = BTreeMap::from_iter(earlier.map(|writer| (&writer.service, writer)));
    last.into_values().collect()
}

fn check_versions(state: &State, installed: &VolumeRef, authors: &[&str]) -> Option<Diagnostic> {
    state.services_in_force().find_map(|(deployment, service, planned)| {
        let image = planned.schedule.image.as_str();
        let program = image_repository(image);
        let written = state.list_written_data(deployment, service, &planned.schedule);
        if !written.contains(&&installed.name) || !is_database_image(program) {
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

fn check_places(
    state: &State,
    installed: &VolumeRef,
    authors: &[&DataWriter],
) -> Option<Diagnostic> {
    // Without a service, the next apply compares its database with the data.
    let record = state.used_volume(&installed.name)?;
    state.volume_users(record).next()?;

    let writers = &state.data_history(&record.data_lineage())?.writers;
    let database = writers.iter().rfind(|writer| is_database_writer(writer))?;
    let databases = authors.iter().filter(|author| is_database_writer(author));
    let author = databases.max_by_key(|author| author.since)?;
    let [own, other] = [database, author].map(TableMount::from_writer);

    // Other databases have their files at the top of the volume, wherever that is mounted.
    let places = [own, other].map(TableMount::locate_tables);
    let [TablePlace::InVolume(expected), TablePlace::InVolume(actual)] = places else {
        return None;
    };
    if expected == actual {
        return None;
    }

    let message = format!(
        "{} would look for its files at another place in the new data of {}, and may start empty",
        database.service, installed.id
    );
    let hint = format!("that data was mounted {other}; apply those settings first");
    Some(Hazard::VolumeDetached.to_warning(message, hint))
}
