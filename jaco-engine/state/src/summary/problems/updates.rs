//! Finds the problems of image updates: images that are not installed, and data that is not back.

use std::{sync::Arc, time::Duration};

use jaco_model::model::{
    ImageUpdate, ImageUpdateState, OperatorAction, ProblemKind, ProblemSubject, Remedy, Replica,
    ServiceName, UpdatePolicy,
};

use super::{Symptom, rollouts::SUSPICION_TIME, services::DeploymentCheck};
use crate::{
    state::TagVerdict,
    updates::{EffectiveRules, Exclusion, Stranding, UpdateSelection, describe_images},
};

/// The time for which checks must keep failing to be a problem. It covers one retry.
const CHECK_GRACE: Duration = Duration::from_mins(50);
/// The number of services that a problem names.
const MAX_LISTED_IMAGES: usize = 5;

impl DeploymentCheck<'_> {
    /// Reports the images that need an operator, if the owner has asked for messages or updates.
    pub(super) fn check_images(&self) -> Option<Symptom> {
        let name = &self.row.name;
        let record = self.state.updates(name);
        record.checked_at?;
        let rules = EffectiveRules::new(self.state, name);
        if !matches!(rules.policy, UpdatePolicy::Notify | UpdatePolicy::Schedule) {
            return None;
        }

        let mut causes = Vec::new();
        let mut is_outdated = false;
        for image in describe_images(self.state, name, self.now) {
            if let Some(reason) = self.explain_neglect(&image, &rules) {
                causes.push(format!("{} ({}): {reason}", image.service, image.image));
                is_outdated |= image.state == ImageUpdateState::Outdated;
            }
        }
        if causes.is_empty() {
            return None;
        }
        if causes.len() > MAX_LISTED_IMAGES {
            let surplus = causes.split_off(MAX_LISTED_IMAGES).len();
            causes.push(format!("and {surplus} more"));
        }

        let title = if is_outdated {
            format!("Newer images are available for {name}")
        } else {
            format!("The images of {name} cannot be updated")
        };
        let subject = ProblemSubject::Images(name.clone());
        let mut symptom = Symptom::new(ProblemKind::ImagesOutdated, subject, title, self.now);
        if is_outdated {
            symptom = symptom.with_remedies([self.suggest_update(None, "installs them")]);
        }
        let inspection = OperatorAction::ShowOutdated { deployment: name.clone() };
        Some(symptom.with_advice(causes.join("; "), inspection).affecting([name]))
    }

    /// Returns the reason why an image stays as it is until an operator acts.
    fn explain_neglect(&self, image: &ImageUpdate, rules: &EffectiveRules) -> Option<String> {
        let name = &self.row.name;
        let record = self.state.updates(name);
        let finding = self.state.image_finding(name, &image.service)?;
        if self.state.is_excepted_from_updates(name, &image.service) {
            return None;
        }
        if let Some(failure) = &finding.failure {
            let has_lasted = record.checked_at?.since(failure.since) >= CHECK_GRACE;
            let is_known = self
                .state
                .monitoring()
                .find_open(&ProblemSubject::Images(name.clone()).to_string())
                .is_some();
            return (has_lasted || is_known || record.missed.is_some())
                .then(|| failure.message.clone());
        }
        if matches!(
            finding.verdict,
            TagVerdict::Withdrawn | TagVerdict::LacksPlatform(_) | TagVerdict::PulledByNodes
        ) {
            return image.reason.clone();
        }
        if image.state != ImageUpdateState::Outdated {
            return None;
        }

        let selection = UpdateSelection::from_schedule(self.now);
        match selection.find_exclusion(self.state, name, &image.service) {
            Some(Exclusion::Excepted(_)) => None,
            _ if rules.policy == UpdatePolicy::Notify => Some("its tag has moved".to_owned()),
            Some(Exclusion::TooYoung(_)) => {
                let due_at =
                    finding.candidate.as_ref()?.outdated_since.after(rules.min_age.to_std() * 2);
                let reason = "its tag moves so often that no image reaches `min_age`";
                (due_at <= self.now).then(|| reason.to_owned())
            }
            Some(exclusion) => Some(exclusion.to_string()),
            None => Some(format!("the scheduled update was missed: {}", record.missed.as_ref()?)),
        }
    }

    pub(super) fn suggest_update(&self, service: Option<ServiceName>, effect: &str) -> Remedy {
        Remedy::new(OperatorAction::Update { deployment: self.row.name.clone(), service }, effect)
    }

    /// Advises to restore the safety point of the last change, if it has data.
    pub(super) fn suggest_data_rollback(&self) -> Option<Remedy> {
        let deployment = self.row.name.clone();
        let point = self.state.find_safety_point(&deployment, None)?;
        point.volumes().next()?;

        let is_stranded = |replica: &Arc<Replica>| {
            self.state.find_stranding(replica, point) == Some(Stranding::UpgradeUnfinished)
        };
        if self.state.replicas_of(&deployment).any(is_stranded) {
            let effect = format!(
                "during the upgrade, lets `jaco rollback {deployment} --with-data` restore the data"
            );
            return Some(Remedy::new(OperatorAction::Stop { deployment }, effect));
        }

        let effect = format!(
            "restores revision {} with its data, and sets the later writes aside",
            point.revision
        );
        Some(Remedy::new(OperatorAction::RollbackWithData { deployment, revision: None }, effect))
    }

    /// Advises to go further back if several versions have failed in a row.
    pub(super) fn suggest_earlier_data_rollback(&self) -> Option<Remedy> {
        let deployment = self.row.name.clone();
        let last = self.state.find_safety_point(&deployment, None)?;
        let revision = Some(self.state.find_earlier_safety_point(&deployment, last)?.revision);
        let effect = "if an earlier failed version had damaged the data already";
        Some(Remedy::new(OperatorAction::RollbackWithData { deployment, revision }, effect))
    }

    /// Reports a rollback that has restored only a part of the data.
    pub(super) fn check_data_rollback(&self) -> Option<Symptom> {
        let name = &self.row.name;
        let cause = self.state.updates(name).rollback.as_ref()?.failure.as_ref()?;
        let again = OperatorAction::RollbackWithData { deployment: name.clone(), revision: None };
        let restart = OperatorAction::Restart { deployment: name.clone(), service: None };

        let subject = ProblemSubject::Rollout(name.clone());
        let title = format!("The rollback of {name}'s data has failed");
        let symptom = Symptom::new(ProblemKind::RolloutFailed, subject, title, self.now)
            .with_advice(cause, Remedy::new(again, "restores the remaining volumes"))
            .with_remedies([Remedy::new(restart, "starts on the data as it is now")]);
        Some(symptom.critical_if(true).affecting([name]))
    }

    /// Makes a failed update the origin of the failures that have begun with it. The previous
    /// version may fail too, because of the data that the new version has left.
    pub(super) fn attribute_to_update(&self, symptoms: &mut [Symptom]) {
        let name = &self.row.name;
        let subject = ProblemSubject::Rollout(name.clone());
        let Some(failed) = symptoms.iter().find(|symptom| symptom.subject == subject) else {
            return;
        };
        let Some(point) = self.state.find_safety_point(name, None) else { return };
        let Some(applied) = self.state.stored_revision(name, point.guarded) else { return };
        let period = applied.at..failed.problem.since.after(SUSPICION_TIME);

        let mut adopted = Vec::new();
        for symptom in symptoms.iter().filter(|symptom| symptom.origin.is_none()) {
            let recorded = self.state.monitoring().find_open(&symptom.problem.id);
            let since = recorded.unwrap_or(&symptom.problem).since;
            let is_of_service = matches!(
                symptom.subject,
                ProblemSubject::Service { .. }
                    | ProblemSubject::Route { .. }
                    | ProblemSubject::Port { .. }
            );
            if is_of_service && period.contains(&since) {
                adopted.push(symptom.subject.clone());
            }
        }
        for symptom in symptoms.iter_mut().filter(|symptom| adopted.contains(&symptom.root())) {
            symptom.origin = Some(subject.clone());
        }
    }
}
