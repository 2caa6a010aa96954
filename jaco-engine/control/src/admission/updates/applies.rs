//! Connects applies with updates: they take safety points, and skip the builds that have failed.

use jaco_manifest::Diagnostic;
use jaco_model::{
    error::ApiError,
    model::{ServiceDefinition, ServiceName, UpdatePolicy, shorten_digest, units},
};
use jaco_state::{command::SafetyRequest, seal::Keyring, state::State};

use crate::admission::{AdmittedManifest, TagMeaning, TagMeanings, deploy::open_container};

impl AdmittedManifest {
    /// Leaves tags at their current builds if updates to their new builds were rolled back.
    pub(crate) fn skip_rejected_builds(
        &mut self,
        state: &State,
        keyring: &Keyring,
        tags: &mut TagMeanings,
    ) {
        let name = &self.document.deployment;
        let Some(active) = state.active_revision(name) else { return };
        for (image, meaning) in tags {
            let TagMeaning::InRegistry { digest, .. } = &*meaning else { continue };
            if !state.is_rejected_digest(name, digest) {
                continue;
            }

            // An automatic rollback may have left a writer at that build.
            let mut users =
                active.services.iter().filter(|(_, service)| service.schedule.image == image.name);
            let behind = users.find(|(service, planned)| {
                let spec = open_container(state, keyring, service, planned);
                spec.is_ok_and(|spec| {
                    spec.image.split_once('@').is_some_and(|(_, pinned)| pinned != digest)
                })
            });
            if let Some((service, _)) = behind {
                let message = format!(
                    "{} keeps its digest, because the update to {} was rolled back",
                    image.name,
                    shorten_digest(digest)
                );
                let hint = format!("`jaco update {name}/{service} --force` installs it anyway");
                self.warnings.push(Diagnostic::of_cluster(message, Some(hint)));
                *meaning = TagMeaning::Unknown(None);
            }
        }
    }

    /// Decides whether the new version waits for a safety point. `option` is the caller's choice.
    pub(crate) fn choose_safety_point(
        &mut self,
        state: &State,
        keyring: &Keyring,
        option: Option<bool>,
    ) -> Result<(), ApiError> {
        let name = &self.document.deployment;
        if state.deployment(name).is_none() {
            return Ok(());
        }

        let mut changed = Vec::new();
        for (service, (schedule, spec)) in &self.document.services {
            // An image that cannot be compared counts as changed.
            let old = state.active_service(name, service);
            let old = old.and_then(|planned| open_container(state, keyring, service, planned).ok());
            if old.is_none_or(|old| old.image != spec.image) {
                changed.push((service, schedule));
            }
        }
        let key = changed.first().and_then(|(_, schedule)| schedule.updates.safety_point);
        let is_protected = changed
            .iter()
            .any(|(service, schedule)| self.writes_protected_data(state, service, schedule));

        self.safety_point = match (option, key) {
            (Some(false), _) => Some(SafetyRequest::Declined),
            (Some(true), _) | (None, Some(true)) => Some(SafetyRequest::Explicit),
            (None, None) if is_protected => Some(SafetyRequest::Implied),
            (None, _) => None,
        };
        if self.safety_point.is_some_and(|request| request != SafetyRequest::Declined) {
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
