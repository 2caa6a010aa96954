//! Finds anonymous volumes that would stay behind. They belong to the replicas of one service, so
//! no other service, and no other kind of replica, gets them.

use std::collections::BTreeMap;

use jaco_model::model::{Hazard, ServiceName, image_repository};
use jaco_state::state::{DataHistory, DataWriter, is_anonymous_name};

use super::{Comparison, Finding, global::find_global};
use crate::admission::volumes::access::DataAccess;

impl Comparison<'_> {
    pub(super) fn find_left_anonymous_volumes(&self) -> Vec<Finding> {
        let mut findings = self.check_covered_and_removed();
        for history in self.list_anonymous_histories().filter(|_| !self.is_preview()) {
            findings.extend(if self.would_be_missed(&history.volume.name) {
                self.check_heir(history)
            } else {
                self.check_given_up(history)
            });
        }
        findings
    }

    /// Finds the anonymous volumes that a mount covers, or whose service is removed.
    fn check_covered_and_removed(&self) -> Vec<Finding> {
        let mut findings = Vec::new();
        let Some(active) = self.active else { return findings };
        for row in self.state.anonymous_volumes_of(self.deployment) {
            let service = &row.replica.service;
            let path = &row.path;
            let covers =
                |access: &DataAccess<'_>| access.service == service && access.mount.target == *path;
            let is_covered = self.after.iter().any(covers);
            let is_used = active.services.contains_key(service) && !self.before.iter().any(covers);

            if is_used && (is_covered || !self.next.services.contains_key(service)) {
                let message =
                    format!("the data of {service} at {path} stays behind in an anonymous volume");
                let is_harmful = is_covered && self.find_valuable(&row.name).is_some();
                findings.extend(self.report_detached(&row.name, is_harmful, message));
            }
        }
        findings
    }

    /// Lists the last history of each anonymous volume that the deployment has had.
    fn list_anonymous_histories(&self) -> impl Iterator<Item = &DataHistory> {
        let mut own = Vec::from_iter(self.state.data_histories().filter(|history| {
            history.volume.deployment == *self.deployment && is_anonymous_name(&history.volume.name)
        }));
        own.sort_by_key(|history| history.position);
        let by_name = own.into_iter().map(|history| (&history.volume.name, history));
        BTreeMap::from_iter(by_name).into_values()
    }

    /// Finds a service that returns after its unused volume has left with its node.
    fn check_given_up(&self, history: &DataHistory) -> Option<Finding> {
        let writer = history.writers.last().filter(|_| !history.policy.is_disposable)?;
        let own = Some(&writer.service).filter(|own| self.next.services.contains_key(*own));
        let service = own.or_else(|| self.find_renamed(writer))?;
        let (schedule, _) = &self.next.services[service];
        let is_new = self.active.is_none_or(|active| !active.services.contains_key(service));
        let has_other_data = schedule.covers(&writer.target)
            || self.state.replica_volumes_of(self.deployment, service).next().is_some();
        if !is_new || has_other_data || history.deleted_by.is_some() {
            return None;
        }

        let id = &history.volume.id;
        let hint = self.suggest_recovery_of(history)?;
        let message = format!("{service} starts empty, although its data has been in {id}");
        Some(Finding::Harm(Hazard::VolumeDetached, message, hint))
    }

    /// Finds a service that takes the place of a volume's writer, but would not get the volume.
    fn check_heir(&self, history: &DataHistory) -> Option<Finding> {
        let writer = history.writers.last()?;
        let DataWriter { service, target, .. } = writer;
        let is_kept = self.next.services.contains_key(service);
        let heir = if is_kept { service } else { self.find_renamed(writer)? };
        let change =
            if is_kept { self.describe_other_replicas(service)? } else { "is another service" };

        // A mount that covers the volume of the same service has its own finding.
        let mount =
            self.after.iter().find(|new| new.service == heir && new.mount.target == *target);
        if mount.is_some_and(|new| is_kept || self.find_valuable(&new.name_storage()).is_some()) {
            return None;
        }

        let id = &history.volume.id;
        let message =
            format!("{heir} {change}, so it would start without the anonymous volume {id}");
        let hint = "first mount a named volume at another path, and fill it with `jaco volume \
                    clone`; then move that mount to the path of the data";
        Some(Finding::new(true, Hazard::VolumeDetached, message, hint))
    }

    /// Says why the replicas of a service are no longer those that have its anonymous volumes.
    fn describe_other_replicas(&self, service: &ServiceName) -> Option<&'static str> {
        let was_global = self.active.and_then(|active| find_global(active, service)).is_some();
        if find_global(self.next, service).is_some() && !was_global {
            return Some("is global");
        }

        let (next, _) = &self.next.services[service];
        let active = self.active.and_then(|active| active.services.get(service));
        let has_other_main = active.is_some_and(|(active, _)| active.beside != next.beside);
        (next.beside.is_some() && has_other_main).then_some("runs beside another service")
    }

    /// Returns a new service with the image of a writer.
    fn find_renamed(&self, writer: &DataWriter) -> Option<&ServiceName> {
        let is_known = |service: &ServiceName| match self.active {
            Some(active) => active.services.contains_key(service),
            None => self.has_written(service),
        };
        let mut services = self.next.services.iter();
        let (heir, _) = services.find(|(service, (_, container))| {
            image_repository(&container.image) == image_repository(&writer.image)
                && !is_known(service)
        })?;
        Some(heir)
    }

    /// Returns whether a service has written to any of the deployment's volumes.
    fn has_written(&self, service: &ServiceName) -> bool {
        let mut writers =
            self.state.list_histories_of(self.deployment).flat_map(|own| &own.writers);
        writers.any(|writer| writer.service == *service)
    }
}
