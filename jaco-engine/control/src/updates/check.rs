//! Compares the images of deployments with their tags, and records the results.
//!
//! One check asks about each tag once, however many services have it. It describes only the builds
//! that the state does not know yet.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use jaco_model::{
    error::{ApiError, ErrorCode},
    model::{DeploymentName, RegistryBuild, RegistryPath, read_tag},
};
use jaco_state::{
    command::ImageChange,
    state::{ImageFinding, State},
    updates::{TagResponse, judge_tag},
};
use tokio::time::{sleep, timeout};

use super::{LookupFailure, TagLookup};
use crate::{
    admission::updates::{FollowedTag, list_tags},
    rpc::{Api, Membership},
};

const LOOKUP_TIMEOUT: Duration = Duration::from_secs(30);

/// One round of requests, for any number of deployments.
pub(crate) struct ImageCheck<'a> {
    api: &'a Api,
    membership: &'a Membership,
    lookup: Box<dyn TagLookup>,
    /// The delay before each tag but the first.
    pause: Duration,
    /// The results by repository and tag.
    digests: BTreeMap<String, Result<Option<String>, String>>,
    /// The results by repository and digest.
    builds: BTreeMap<String, Result<Option<RegistryBuild>, String>>,
    /// The registries that are left alone, each with the reason.
    avoided: BTreeMap<String, String>,
}

/// Makes a request within the time limit, unless its registry is `avoided`.
async fn ask<T>(
    avoided: &mut BTreeMap<String, String>,
    image: &str,
    request: impl Future<Output = Result<T, LookupFailure>>,
) -> Result<T, String> {
    let host = RegistryPath::of_image(image).host().to_owned();
    if let Some(reason) = avoided.get(&host) {
        return Err(reason.clone());
    }

    let failure = match timeout(LOOKUP_TIMEOUT, request).await {
        Ok(Ok(response)) => return Ok(response),
        Ok(Err(failure)) => failure,
        Err(_) => LookupFailure {
            message: format!("{host} did not respond in time"),
            affects_registry: true,
        },
    };
    tracing::warn!(image, error = failure.message, "cannot check an image for updates");
    if failure.affects_registry {
        avoided.insert(host, failure.message.clone());
    }
    Err(failure.message)
}

impl<'a> ImageCheck<'a> {
    pub(crate) fn new(api: &'a Api, membership: &'a Membership) -> Result<Self, ApiError> {
        let lookup = api.images()?.open_tag_lookup(membership).ok_or_else(|| {
            ApiError::new(ErrorCode::Internal, format!("{} cannot ask registries", api.node))
        })?;
        Ok(Self {
            api,
            membership,
            lookup,
            pause: Duration::ZERO,
            digests: BTreeMap::new(),
            builds: BTreeMap::new(),
            avoided: BTreeMap::new(),
        })
    }

    /// Spreads the requests over time.
    pub(super) fn with_pause(self, pause: Duration) -> Self {
        Self { pause, ..self }
    }

    /// Checks a deployment, and returns a state that contains the results.
    pub(crate) async fn run(&mut self, name: &DeploymentName) -> Result<Arc<State>, ApiError> {
        // Without a leader, the results could not be recorded.
        let state = self.membership.raft.present().await?;
        let mut findings = BTreeMap::new();
        for (service, mut finding, tag) in list_tags(&state, &self.membership.keyring, name)? {
            if let Some(FollowedTag { image, superseded }) = tag {
                let response = self.read_tag(&image, &mut finding).await;
                let response = response.unwrap_or_else(TagResponse::Failed);
                let known = finding.candidate.clone();
                judge_tag(&mut finding, response, &superseded, self.api.clock.now());

                if finding.candidate != known {
                    let verdict = &finding.verdict;
                    tracing::info!(
                        deployment = %name, %service, image, ?verdict,
                        "a tag has moved"
                    );
                }
            }
            findings.insert(service, finding);
        }

        let command = ImageChange::RecordCheck(findings).into_command(name);
        self.membership.submit_as_system(command).await?;
        self.membership.raft.present().await
    }

    /// Reads a tag. If it has moved, also completes the description of the finding's current build.
    async fn read_tag(
        &mut self,
        image: &str,
        finding: &mut ImageFinding,
    ) -> Result<TagResponse, String> {
        let Some(digest) = self.read_digest(image).await? else { return Ok(TagResponse::Missing) };
        if digest == finding.current.digest {
            return Ok(TagResponse::Found(finding.current.clone()));
        }
        if let Some(known) =
            finding.candidate.as_ref().filter(|candidate| candidate.build.digest == digest)
        {
            return Ok(TagResponse::Found(known.build.clone()));
        }

        let platform = finding.platforms.first().map_or("", String::as_str);
        let Some(build) = self.describe_build(image, &digest, platform).await? else {
            return Ok(TagResponse::Missing);
        };
        // Some registries delete a build when it loses its tag.
        if finding.current.platforms.is_empty()
            && let Some(current) =
                self.describe_build(image, &finding.current.digest, platform).await?
        {
            finding.current = current;
        }
        Ok(TagResponse::Found(build))
    }

    async fn read_digest(&mut self, image: &str) -> Result<Option<String>, String> {
        let key = format!("{}:{}", RegistryPath::of_image(image), read_tag(image));
        if !self.digests.contains_key(&key) {
            if !self.digests.is_empty() {
                sleep(self.pause).await;
            }
            let result = ask(&mut self.avoided, image, self.lookup.read_digest(image)).await;
            self.digests.insert(key.clone(), result);
        }
        self.digests[&key].clone()
    }

    async fn describe_build(
        &mut self,
        image: &str,
        digest: &str,
        platform: &str,
    ) -> Result<Option<RegistryBuild>, String> {
        // Another registry may lie about the same digest.
        let key = format!("{}@{digest}", RegistryPath::of_image(image));
        if !self.builds.contains_key(&key) {
            let request = self.lookup.describe_build(image, digest, platform);
            let result = ask(&mut self.avoided, image, request).await;
            self.builds.insert(key.clone(), result);
        }
        self.builds[&key].clone()
    }
}
