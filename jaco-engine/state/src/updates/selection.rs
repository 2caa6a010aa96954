//! Chooses the services that an update gives a newer image, and explains the others.

use std::{collections::BTreeMap, fmt, time::Duration};

use jaco_model::model::{
    DeploymentName, ImageUpdate, ImageUpdateState, RegistryBuild, RegistryPath, ServiceName,
    StorageName, Timestamp, UpdatePolicy, read_tag, units,
};

use super::EffectiveRules;
use crate::state::{CandidateBuild, ImageFinding, State, StoredService, TagVerdict};

/// The prefixes that may precede the major version in a tag, as in `v2` or `pg17`.
const VERSION_PREFIXES: [&str; 6] = ["", "v", "pg", "version-", "version-v", "release-"];

/// The request that decides which newer images are installed. The default is `jaco update DEPLOYMENT`.
#[derive(Debug, Clone, Default)]
pub struct UpdateSelection {
    /// Limits it to the image of this service, and overrules all exceptions.
    pub service: Option<ServiceName>,
    /// Includes builds that were rolled back or are older.
    pub is_forced: bool,
    /// Leaves out the writers whose tags have no major version.
    pub skips_unversioned: bool,
    /// The time, if the schedule asks.
    pub scheduled_at: Option<Timestamp>,
}

/// The reason why an update leaves out a newer image.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Exclusion {
    /// The rules except this service, which has the image.
    Excepted(ServiceName),
    /// This service writes data, and its tag could lead to another major version.
    Unversioned(ServiceName),
    /// A safety point would lack this data.
    Unsaved(String),
    /// The image reaches the minimum age after this time.
    TooYoung(Duration),
}

impl fmt::Display for Exclusion {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        const INCLUDE: &str = "`updates.include` in jaco.yaml accepts that";
        match self {
            Self::Excepted(service) => write!(f, "{service} is excepted from updates"),
            Self::Unversioned(service) => {
                write!(f, "{service} writes data, and its tag has no major version; {INCLUDE}")
            }
            Self::Unsaved(data) => write!(f, "a safety point cannot contain {data}; {INCLUDE}"),
            Self::TooYoung(left) => write!(f, "it reaches `min_age` in {}", units::span(*left)),
        }
    }
}

pub(super) fn has_major_version(image: &str) -> bool {
    let tag = read_tag(image).to_lowercase();
    let mut rests = VERSION_PREFIXES.iter().filter_map(|prefix| tag.strip_prefix(prefix));
    rests.any(|rest| rest.starts_with(|first: char| first.is_ascii_digit()))
}

impl State {
    /// Returns the result of the last check of a service, unless the service has changed since.
    pub fn image_finding(
        &self,
        name: &DeploymentName,
        service: &ServiceName,
    ) -> Option<&ImageFinding> {
        let container = self.active_service(name, service)?.container;
        self.updates(name).findings.get(service).filter(|finding| finding.container == container)
    }

    /// Returns whether a service writes data, and its tag could lead to another major version.
    pub fn is_unversioned_writer(&self, name: &DeploymentName, service: &ServiceName) -> bool {
        self.active_service(name, service).is_some_and(|StoredService { schedule, .. }| {
            let written = self.list_written_data(name, service, schedule);
            let is_kept = |data: &&StorageName| !self.own_policy(name, data).is_disposable;
            !has_major_version(&schedule.image) && written.iter().any(is_kept)
        })
    }

    /// Returns whether jaco.yaml, or else a label or the cluster, excepts a service from updates.
    pub(crate) fn is_excepted_from_updates(
        &self,
        name: &DeploymentName,
        service: &ServiceName,
    ) -> bool {
        match self
            .active_service(name, service)
            .and_then(|planned| planned.schedule.updates.include)
        {
            Some(is_included) => !is_included,
            None => {
                self.image_finding(name, service).is_some_and(|finding| finding.has_opted_out)
                    || self.update_settings().excepts(name, service)
            }
        }
    }

    fn is_skipped(&self, name: &DeploymentName, finding: &ImageFinding) -> bool {
        let candidate = finding.candidate.as_ref();
        candidate.is_some_and(|candidate| finding.undone.contains(&candidate.build.digest))
            || self.is_rejected(name, finding)
    }

    /// Returns whether the data of a deployment has rejected a build under an earlier deployment.
    fn is_rejected_for_data(&self, name: &DeploymentName, digest: &str) -> bool {
        self.list_histories_of(name).any(|history| history.rejected.contains(digest))
    }

    fn is_rejected(&self, name: &DeploymentName, finding: &ImageFinding) -> bool {
        let mut rejected = self.updates(name).rejected.iter();
        finding.candidate.as_ref().is_some_and(|candidate| {
            rejected.any(|build| build.matches(&candidate.build, &finding.platforms))
                || self.is_rejected_for_data(name, &candidate.build.digest)
        })
    }

    /// Returns whether a check has found that a tag no longer points to a digest.
    pub fn has_tag_left(&self, digest: &str) -> bool {
        let mut findings = self.updates.iter().flat_map(|(_, record)| record.findings.values());
        findings.any(|finding| finding.current.digest == digest && finding.candidate.is_some())
    }

    /// Returns whether an update of a deployment to a digest was rolled back.
    pub fn is_rejected_digest(&self, name: &DeploymentName, digest: &str) -> bool {
        let record = self.updates(name);
        let is_alias = |finding: &ImageFinding| {
            finding.candidate.as_ref().is_some_and(|candidate| candidate.build.digest == digest)
                && self.is_rejected(name, finding)
        };
        record.rejected.iter().any(|build| build.digest == digest)
            || self.is_rejected_for_data(name, digest)
            || record.findings.values().any(is_alias)
    }
}

impl UpdateSelection {
    /// Returns the selection of the schedule.
    #[must_use]
    pub fn from_schedule(now: Timestamp) -> Self {
        Self { skips_unversioned: true, scheduled_at: Some(now), ..Self::default() }
    }

    /// Returns the new build of each service that is updated.
    #[must_use]
    pub fn choose_builds(
        &self,
        state: &State,
        name: &DeploymentName,
    ) -> BTreeMap<ServiceName, RegistryBuild> {
        let mut builds = BTreeMap::new();
        for (service, _) in self.list_requested(state, name) {
            if let Some(candidate) = self.find_candidate(state, name, service)
                && self.find_exclusion(state, name, service).is_none()
            {
                builds.insert(service.clone(), candidate.build.clone());
            }
        }
        builds
    }

    /// Describes the images of the requested services.
    #[must_use]
    pub fn describe(&self, state: &State, name: &DeploymentName) -> Vec<ImageUpdate> {
        let mut images = Vec::new();
        for (service, planned) in self.list_requested(state, name) {
            let mut image = ImageUpdate::new(service.clone(), planned.schedule.image.clone());
            if let Some(finding) = state.image_finding(name, service) {
                describe_finding(finding, state.is_skipped(name, finding), &mut image);
            }
            if let Some(exclusion) = self.find_exclusion(state, name, service) {
                image.reason = Some(exclusion.to_string());
            }
            images.push(image);
        }
        images
    }

    fn list_requested<'a>(
        &self,
        state: &'a State,
        name: &DeploymentName,
    ) -> Vec<(&'a ServiceName, &'a StoredService)> {
        match &self.service {
            Some(service) => list_with_same_image(state, name, service),
            None => state
                .active_revision(name)
                .into_iter()
                .flat_map(|revision| &revision.services)
                .collect(),
        }
    }

    fn find_candidate<'a>(
        &self,
        state: &'a State,
        name: &DeploymentName,
        service: &ServiceName,
    ) -> Option<&'a CandidateBuild> {
        let finding = state.image_finding(name, service)?;
        let is_wanted = match finding.verdict {
            TagVerdict::Newer => self.is_forced || !state.is_skipped(name, finding),
            TagVerdict::Older => self.is_forced,
            _ => false,
        };
        // After a failed check, the candidate may have been withdrawn.
        if is_wanted && finding.failure.is_none() { finding.candidate.as_ref() } else { None }
    }

    /// Returns the reason why the newer image of a service is left out. Services that share an
    /// image are updated together, so a reason for one of them applies to all.
    #[must_use]
    pub fn find_exclusion(
        &self,
        state: &State,
        name: &DeploymentName,
        service: &ServiceName,
    ) -> Option<Exclusion> {
        self.find_candidate(state, name, service)?;
        if self.service.is_some() {
            return None;
        }

        let mut first_seen_at = Timestamp(u64::MAX);
        let mut are_included = true;
        for (other, planned) in list_with_same_image(state, name, service) {
            let Some(candidate) = self.find_candidate(state, name, other) else { continue };
            first_seen_at = first_seen_at.min(candidate.first_seen_at);

            if planned.schedule.updates.include == Some(true) {
                continue;
            }
            are_included = false;
            if state.is_excepted_from_updates(name, other) {
                return Some(Exclusion::Excepted(other.clone()));
            }
            if self.skips_unversioned && state.is_unversioned_writer(name, other) {
                return Some(Exclusion::Unversioned(other.clone()));
            }
        }

        let now = self.scheduled_at?;
        let uncopyable = state.find_safety_scope(name).uncopyable;
        if !are_included && !uncopyable.is_empty() {
            return Some(Exclusion::Unsaved(units::join(uncopyable)));
        }
        let min_age = EffectiveRules::new(state, name).min_age.to_std();
        let left = min_age.saturating_sub(now.since(first_seen_at));
        (!left.is_zero()).then_some(Exclusion::TooYoung(left))
    }
}

fn list_with_same_image<'a>(
    state: &'a State,
    name: &DeploymentName,
    service: &ServiceName,
) -> Vec<(&'a ServiceName, &'a StoredService)> {
    let identify = |planned: &'a StoredService| {
        let image = planned.schedule.image.as_str();
        (RegistryPath::of_image(image), read_tag(image))
    };
    let wanted = state.active_service(name, service).map(identify);
    let services = state.active_revision(name).into_iter().flat_map(|revision| &revision.services);
    services.filter(|(_, other)| Some(identify(other)) == wanted).collect()
}

fn describe_finding(finding: &ImageFinding, is_rejected: bool, image: &mut ImageUpdate) {
    use ImageUpdateState::{Current, Error, Held, Outdated, Skipped};

    let digest = &finding.current.digest;
    image.current_digest = (!digest.is_empty()).then(|| digest.clone());
    if let Some(failure) = &finding.failure {
        image.state = Error;
        image.reason = Some(failure.message.clone());
        return;
    }
    if let Some(candidate) = &finding.candidate {
        image.available_digest = Some(candidate.build.digest.clone());
        image.first_seen_at = Some(candidate.first_seen_at);
    }

    let because = |state, reason: &str| (state, Some(reason.to_owned()));
    (image.state, image.reason) = match &finding.verdict {
        TagVerdict::Current if finding.candidate.is_none() => (Current, None),
        TagVerdict::Current => because(Current, "the tag has changed only for other platforms"),
        TagVerdict::Newer | TagVerdict::Older if is_rejected => {
            because(Held, "this image has failed or was rolled back, and is skipped")
        }
        TagVerdict::Newer => (Outdated, None),
        TagVerdict::Older => because(Held, "the tag has moved back to an older image"),
        TagVerdict::LacksPlatform(platform) => {
            because(Held, &format!("the new image does not exist for the platform {platform}"))
        }
        TagVerdict::Withdrawn => because(Held, "the registry no longer has this tag"),
        TagVerdict::Pinned => because(Skipped, "the compose file pins its digest"),
        TagVerdict::PulledByNodes => {
            because(Skipped, "its `pull_policy` bypasses updates; remove that key")
        }
        TagVerdict::Local => {
            because(Skipped, "it was built, pushed, or applied without a registry's digest")
        }
    };
}

/// Describes the images of a deployment, with the reasons that its policy has for leaving any out.
#[must_use]
pub fn describe_images(state: &State, name: &DeploymentName, now: Timestamp) -> Vec<ImageUpdate> {
    let selection = match EffectiveRules::new(state, name).policy {
        UpdatePolicy::Schedule => UpdateSelection::from_schedule(now),
        _ => UpdateSelection::default(),
    };
    selection.describe(state, name)
}
