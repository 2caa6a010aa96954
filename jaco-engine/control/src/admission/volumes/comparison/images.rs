//! Finds images that do not fit their data: older ones, and those whose updates were rolled back.

use std::cmp::Ordering;

use jaco_model::model::{
    ContainerSpec, Hazard, ServiceName, StorageName, Timestamp, image_repository,
};
use jaco_state::state::{DataHistory, RestoreCheck, Rules};

use super::{Comparison, Finding, RevisionCause};
use crate::admission::{
    starts_database, unpin,
    volumes::{history::observe_data, versions::compare_versions},
};

/// Returns whether the data has met an image before it has met another one.
fn has_come_earlier(history: &DataHistory, image: &str, other: &str) -> bool {
    let find = |image: &str| history.writers.iter().position(|writer| writer.image == image);
    find(image).is_some_and(|own| Some(own) < find(other))
}

impl Comparison<'_> {
    pub(super) fn find_unfit_images(&self) -> Vec<Finding> {
        // Earlier versions do not know the hazard.
        if !self.state.follows(Rules::V0_1_4)
            || self.cause == RevisionCause::Scale
            || self.is_preview()
        {
            return Vec::new();
        }

        let mut findings = Vec::from_iter(self.check_restored_version());
        for (service, (schedule, container)) in &self.next.services {
            let mut written =
                self.state.list_written_data(self.deployment, service, schedule).into_iter();
            findings.extend(written.find_map(|name| self.check_image(service, container, name)));
        }
        findings
    }

    /// Finds an update that would let a restored version start, although its data is ahead.
    fn check_restored_version(&self) -> Option<Finding> {
        let is_update = matches!(self.cause, RevisionCause::Update { .. });
        let record = self.state.find_volume_ahead(self.deployment).filter(|_| is_update)?;
        let id = self.state.volume_id(record);
        let message =
            format!("{id} has changed since the backup from which the cluster was restored");
        Some(Finding::new(true, Hazard::ImageDowngraded, message, "apply the current files first"))
    }

    fn check_image(
        &self,
        service: &ServiceName,
        container: &ContainerSpec,
        name: &StorageName,
    ) -> Option<Finding> {
        let image = container.image.as_str();
        let is_ahead = self.state.used_volume(name)?.check == RestoreCheck::Ahead;
        let active = self.active.and_then(|active| active.services.get(service));
        let is_active = active.is_some_and(|(schedule, active)| {
            active.image == image
                && self.state.list_written_data(self.deployment, service, schedule).contains(&name)
        });
        if is_active && !is_ahead {
            return None;
        }

        let record = self.find_valuable(name)?;
        // The node may not have recorded the last start yet.
        let history = observe_data(self.state, self.keyring, record, Timestamp::default())?;
        let is_same_program = |other: &str| image_repository(other) == image_repository(image);
        let writers = history.writers.iter().rev().filter(|writer| is_same_program(&writer.image));
        let last = &writers
            .clone()
            .find(|writer| writer.service == *service)
            .or(writers.clone().next())?
            .image;
        if last == image {
            return None;
        }

        let id = self.state.volume_id(record);
        let is_forced = self.cause == RevisionCause::Update { is_forced: true };
        if history.has_rejected(image) && !is_forced {
            let message = format!(
                "{service} would start on {id} with a build of {} whose update was rolled back",
                unpin(image)
            );
            let hint = format!("name the image that the data has had last: {last}");
            return Some(Finding::new(true, Hazard::ImageDowngraded, message, hint));
        }

        let order = compare_versions(image, last).filter(|order| order.is_ne());
        let is_older = order
            .map_or_else(|| is_active || has_come_earlier(&history, image, last), Ordering::is_lt);
        let is_harmful = is_ahead || (order.is_some() && starts_database(container));
        // A rollback has a warning of its own.
        if !is_older || (!is_harmful && self.cause == RevisionCause::Rollback) {
            return None;
        }

        let [own, newer] = [image, last].map(unpin);
        let newer = if own == newer { "a newer build" } else { newer };
        let message =
            format!("{service} would start with {own} on {id}, to which {newer} has written");
        let hint = if self.state.find_safety_point(self.deployment, None).is_some() {
            format!("`jaco rollback {} --with-data` takes the data back too", self.deployment)
        } else {
            format!("use {newer}, or restore data from before it")
        };
        Some(Finding::new(is_harmful, Hazard::ImageDowngraded, message, hint))
    }
}
