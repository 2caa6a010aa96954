//! Connects applies with updates: they take safety points, and skip the builds that have failed.

use jaco_manifest::Diagnostic;
use jaco_model::{
    error::ApiError,
    model::{ServiceDefinition, ServiceName, StorageName, UpdatePolicy, shorten_digest, units},
};
use jaco_state::{command::SafetyRequest, seal::Keyring, state::State};

use crate::admission::{
    AdmittedManifest, StorageFacts, TagMeaning, TagMeanings, deploy::open_container,
};

impl AdmittedManifest {
    /// Leaves tags at their current builds if updates to their new builds were rolled back.
    pub(crate) fn skip_rejected_builds(
        &mut self,
        state: &State,
        keyring: &Keyring,
        tags: &mut TagMeanings,
    ) {
        let name = &self.document.deployment;
        for (image, meaning) in tags {
            let TagMeaning::InRegistry { digest, .. } = meaning else { continue };
            if !state.is_rejected_digest(name, digest) {
                continue;
            }

            // An automatic rollback may have left a writer at that build.
            let is_behind = |reference: &str| {
                reference
                    .split_once('@')
                    .is_some_and(|(tag, pinned)| tag == image.name && pinned != digest)
            };
            let mut active =
                state.active_revision(name).into_iter().flat_map(|active| &active.services);
            let running = active.find(|(service, planned)| {
                open_container(state, keyring, service, planned)
                    .is_ok_and(|spec| is_behind(&spec.image))
            });
            let remembered =
                self.recall_images(state).into_iter().find(|(_, last)| is_behind(last));
            let Some(service) = running
                .map(|(service, _)| service)
                .or(remembered.as_ref().map(|(service, _)| service))
            else {
                continue;
            };

            let message = format!(
                "{} keeps its digest, because the update to {} was rolled back",
                image.name,
                shorten_digest(digest)
            );
            let hint = format!("`jaco update {name}/{service} --force` installs it anyway");
            self.warnings.push(Diagnostic::of_cluster(message, Some(hint)));
            match remembered.as_ref().and_then(|(_, last)| last.split_once('@')) {
                Some((_, last)) if running.is_none() => last.clone_into(digest),
                _ => *meaning = TagMeaning::Unknown(None),
            }
        }
    }

    /// Decides whether the new version waits for a safety point. `option` is the caller's choice.
    pub(crate) fn choose_safety_point(
        &mut self,
        state: &State,
        keyring: &Keyring,
        facts: &StorageFacts,
        option: Option<bool>,
    ) -> Result<(), ApiError> {
        let name = &self.document.deployment;
        let is_deleted = state.deployment(name).is_none();
        if is_deleted && !self.has_kept_data(state, facts) {
            return Ok(());
        }

        let remembered = self.recall_images(state);
        let mut changed = Vec::new();
        for (service, (schedule, spec)) in &self.document.services {
            // An image that cannot be compared counts as changed.
            let old = state.active_service(name, service);
            let old = old.and_then(|planned| open_container(state, keyring, service, planned).ok());
            let old = if is_deleted {
                remembered.get(service)
            } else {
                old.as_ref().map(|old| &old.image)
            };
            if old != Some(&spec.image) {
                changed.push((service, schedule));
            }
        }
        let key = changed.first().and_then(|(_, schedule)| schedule.updates.safety_point);
        // A node that could not identify some data cannot copy it either, and the apply would fail.
        let is_readable = |data: &StorageName| {
            let record = state.used_volume(data);
            record.is_some_and(|record| record.is_marked || record.directory.is_some())
                || facts.has_left_data(data)
        };
        let is_protected = changed.iter().any(|(service, schedule)| {
            // No revision is left to which a rollback could return, and nobody has seen the image on this data.
            let mut written = state.list_written_data(name, service, schedule).into_iter();
            let meets_kept_data = is_deleted && !remembered.is_empty() && written.any(is_readable);
            meets_kept_data || self.writes_protected_data(state, service, schedule)
        });

        self.safety_point = match (option, key) {
            (Some(false), _) => Some(SafetyRequest::Declined),
            (Some(true), _) | (None, Some(true)) => Some(SafetyRequest::Explicit),
            (None, None) if is_protected => Some(SafetyRequest::Implied),
            (None, _) => None,
        };
        let is_saved = self.safety_point.is_some_and(|request| request != SafetyRequest::Declined);
        if is_deleted {
            self.earlier = self.list_earlier_versions(state, keyring, is_saved);
        }
        if is_saved {
            let uncopyable = state.find_safety_scope(name).uncopyable;
            if !uncopyable.is_empty() {
                let message =
                    format!("the safety point cannot contain {}", units::join(uncopyable));
                self.warnings.push(Diagnostic::of_data(message, None));
            }
        }
        Ok(())
    }

    /// Returns whether a service writes to an existing volume that has scheduled backups, or
    /// under scheduled updates, whose user expects a safety point before every new image.
    fn writes_protected_data(
        &self,
        state: &State,
        service: &ServiceName,
        schedule: &ServiceDefinition,
    ) -> bool {
        let written = state.list_written_data(&self.document.deployment, service, schedule);
        let policy = schedule.updates.policy.unwrap_or(state.update_settings().policy);
        let is_updated =
            policy == UpdatePolicy::Schedule && state.preview(&self.document.deployment).is_none();
        let mut records = written.into_iter().filter_map(|data| state.used_volume(data));
        records.any(|record| {
            record.confirmed
                && (is_updated || state.backup_policy(&state.volume_ref(record)).schedule.is_some())
        })
    }
}
