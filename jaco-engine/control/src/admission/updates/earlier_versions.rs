//! Rebuilds the versions that the kept data of a deleted deployment has had, from its history.

use std::collections::{BTreeMap, BTreeSet};

use jaco_model::model::{
    CopyId, CopyRole, Mount, ServiceDefinition, StorageName, Timestamp, Volume, image_repository,
};
use jaco_state::{
    command::{ApplyDeployment, EarlierVersion},
    seal::Keyring,
    state::{Rules, ServiceImages, State, VolumeRecord},
};

use crate::admission::{
    AdmittedManifest, StorageFacts, apply::seal_containers, unpin, volumes::comparison::find_policy,
};

impl AdmittedManifest {
    /// Returns the images to which the data of its deployment belongs. The volumes that it writes to
    /// have the last word, because an unused one may have met other images.
    pub(super) fn recall_images(&self, state: &State) -> ServiceImages {
        let name = &self.document.deployment;
        // Replaced data may still name the volume in its history, so only the row counts.
        let records =
            self.list_written_data(state).into_iter().filter_map(|data| state.used_volume(data));
        let written = BTreeSet::from_iter(records.map(|record| record.data_lineage().id));

        let mut histories =
            Vec::from_iter(state.list_histories_of(name).filter(|history| history.is_lasting));
        histories.sort_by_key(|history| (written.contains(&history.lineage), history.position));
        histories.into_iter().flat_map(|history| history.list_matching_images()).collect()
    }

    fn list_written_data<'a>(&'a self, state: &'a State) -> BTreeSet<&'a StorageName> {
        let name = &self.document.deployment;
        let services = self.document.services.iter();
        services
            .flat_map(|(service, (schedule, _))| state.list_written_data(name, service, schedule))
            .collect()
    }

    /// Returns the rows that a new deployment takes over from others, as they would be afterwards.
    pub(crate) fn list_inherited(&self, state: &State) -> Vec<VolumeRecord> {
        let name = &self.document.deployment;
        if state.deployment(name).is_some() || self.is_preview() {
            return Vec::new();
        }

        let schedules = self.document.services.values().map(|(schedule, _)| schedule);
        let written = schedules.flat_map(ServiceDefinition::written_data);
        let records = written.filter_map(|data| state.used_volume(data));
        let abandoned = records
            .filter(|record| record.volume.deployment != *name && state.is_abandoned(record));
        let inherit = |record: &VolumeRecord| {
            let volume = Volume { deployment: name.clone(), ..Volume::clone(&record.volume) };
            VolumeRecord { volume: volume.into(), ..record.clone() }
        };
        abandoned.map(inherit).collect()
    }

    /// Returns whether its services write to data that exists before its deployment does.
    pub(super) fn has_kept_data(&self, state: &State, facts: &StorageFacts) -> bool {
        let has_data = |data: &StorageName| {
            let record = state.used_volume(data);
            !find_policy(&self.document, data).is_disposable
                && record.map_or_else(|| facts.has_files(data), VolumeRecord::has_data)
        };
        let mut written = self.list_written_data(state).into_iter();
        state.follows(Rules::V0_1_4) && !self.is_preview() && written.any(has_data)
    }

    /// Lists the versions of its safety points, and then the one that its data has now. `is_saved`
    /// is true if that gets a safety point too.
    pub(super) fn list_earlier_versions(
        &self,
        state: &State,
        keyring: &Keyring,
        is_saved: bool,
    ) -> Vec<EarlierVersion> {
        let name = &self.document.deployment;
        let mut points = BTreeMap::<Timestamp, (&ServiceImages, BTreeSet<CopyId>)>::new();
        for saved in state.list_histories_of(name).flat_map(|history| &history.saved) {
            if state.copy(&saved.copy).is_some_and(|copy| copy.role == CopyRole::Previous) {
                let (_, copies) =
                    points.entry(saved.taken_at).or_insert((&saved.images, BTreeSet::new()));
                copies.insert(saved.copy.clone());
            }
        }
        if points.is_empty() && !is_saved {
            return Vec::new();
        }

        let rebuild = |(images, copies)| EarlierVersion {
            apply: self.rewind(state, keyring, images),
            copies: Vec::from_iter::<BTreeSet<_>>(copies),
        };
        let mut versions = Vec::from_iter(points.into_values().map(rebuild));

        // An apply that repeats the last revision would change nothing, and save nothing.
        let mut last = self.rewind(state, keyring, &self.recall_images(state));
        if last.services == self.command.services {
            last = self.without_services();
        }
        versions.push(EarlierVersion { apply: last, copies: Vec::new() });
        versions
    }

    /// Returns its content with other images. If one is unknown, nothing must run on the data.
    fn rewind(&self, state: &State, keyring: &Keyring, images: &ServiceImages) -> ApplyDeployment {
        let mut document = self.document.clone();
        for (service, (schedule, container)) in &mut document.services {
            let image =
                images.get(service).or_else(|| self.find_renamed_image(images, &container.image));
            let Some(image) = image else { return self.without_services() };
            if *image == container.image {
                continue;
            }
            container.image.clone_from(image);
            schedule.image = unpin(image).to_owned();

            // The new files may leave it to their image to declare a volume.
            for row in state.anonymous_volumes_of(&self.document.deployment) {
                let is_covered = container.mounts.iter().any(|mount| mount.target == row.path);
                if row.replica.service == *service && !is_covered {
                    container.mounts.push(Mount::volume("", &row.path));
                }
            }
        }

        let (services, documents) = seal_containers(state, keyring, &mut document);
        ApplyDeployment { services, documents, ..self.command.clone() }
    }

    /// Finds another version of an image among the services that it no longer has, if there is
    /// exactly one.
    fn find_renamed_image<'a>(&self, images: &'a ServiceImages, image: &str) -> Option<&'a String> {
        let mut candidates = images.iter().filter(|(service, earlier)| {
            !self.document.services.contains_key(*service)
                && image_repository(earlier) == image_repository(image)
        });
        let (_, first) = candidates.next()?;
        candidates.all(|(_, other)| other == first).then_some(first)
    }

    fn without_services(&self) -> ApplyDeployment {
        let command = self.command.clone();
        ApplyDeployment {
            services: BTreeMap::new(),
            documents: BTreeMap::new(),
            routes: Vec::new(),
            privileged: BTreeMap::new(),
            ..command
        }
    }
}
