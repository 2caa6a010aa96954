//! Compares the build of a service with the build to which its tag points.

use std::collections::BTreeSet;

use jaco_model::model::{RegistryBuild, Timestamp};

use crate::state::{CandidateBuild, CheckFailure, ImageFinding, TagVerdict};

/// The start of 2013. Reproducible builds state a fixed date before Docker existed.
const FIRST_PLAUSIBLE_DATE: Timestamp = Timestamp(1_356_998_400_000);

/// The response of a registry about a tag.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum TagResponse {
    /// The tag points to this build.
    Found(RegistryBuild),
    /// The tag does not exist.
    Missing,
    /// The registry could not be asked, for this reason.
    Failed(String),
}

/// Updates a finding with a response. `superseded` contains the digests that the service had
/// before its current digest.
pub fn judge_tag(
    finding: &mut ImageFinding,
    response: TagResponse,
    superseded: &BTreeSet<String>,
    now: Timestamp,
) {
    let earlier_failure = finding.failure.take();
    let build = match response {
        TagResponse::Found(build) => build,
        TagResponse::Missing => {
            finding.verdict = TagVerdict::Withdrawn;
            finding.candidate = None;
            return;
        }
        // The candidate stays, so that an outage of the registry does not reset its age.
        TagResponse::Failed(message) => {
            let since = earlier_failure.map_or(now, |failure| failure.since.min(now));
            finding.failure = Some(CheckFailure { since, message });
            return;
        }
    };

    let mut candidate = CandidateBuild { build, first_seen_at: now, outdated_since: now };
    if let Some(known) = &finding.candidate {
        if known.build.matches(&candidate.build, &finding.platforms) {
            candidate.first_seen_at = known.first_seen_at.min(now);
        }
        if finding.verdict == TagVerdict::Newer {
            candidate.outdated_since = known.outdated_since.min(now);
        }
    }

    finding.verdict = compare(finding, &candidate.build, superseded, now);
    finding.candidate = (candidate.build.digest != finding.current.digest).then_some(candidate);
}

fn compare(
    finding: &ImageFinding,
    build: &RegistryBuild,
    superseded: &BTreeSet<String>,
    now: Timestamp,
) -> TagVerdict {
    let current = &finding.current;
    if build.matches(current, &finding.platforms) {
        return TagVerdict::Current;
    }

    // If the current build lacks the platform too, the engine emulates another platform.
    let lacks = |build: &RegistryBuild, platform: &str| {
        !build.platforms.is_empty() && build.list_manifests(platform).is_empty()
    };
    let mut platforms = finding.platforms.iter();
    if let Some(lost) =
        platforms.find(|platform| lacks(build, platform) && !lacks(current, platform))
    {
        return TagVerdict::LacksPlatform(lost.clone());
    }

    // The latest possible date allows for the clock of the builder.
    let plausible = FIRST_PLAUSIBLE_DATE..now.after(super::schedule::DAY);
    let date = |build: &RegistryBuild| build.created_at.filter(|at| plausible.contains(at));
    let is_older = match (date(build), date(current)) {
        (Some(new), Some(old)) if new != old => new < old,
        _ => superseded.contains(&build.digest),
    };
    if is_older { TagVerdict::Older } else { TagVerdict::Newer }
}
