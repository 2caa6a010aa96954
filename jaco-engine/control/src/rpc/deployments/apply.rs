//! Applies a manifest: collects what admission must know from the nodes and the registries, and
//! submits the command.

use std::collections::{BTreeMap, BTreeSet};

use futures::{
    FutureExt as _,
    future::{join, join_all},
};
use jaco_manifest::{Diagnostic, Source};
use jaco_model::{
    error::{ApiError, ErrorCode},
    model::{Hazard, Principal, UnknownHazard},
    pb,
};
use jaco_state::{command::STORAGE_CHANGED, state::State};

use super::{closed_ports, host_paths, jobs, revision, revisions::ReviewedCommand};
use crate::{
    admission::{
        self, Admission, AdmittedManifest, ApplyDecision, ApplyFacts, ImageFacts, ImagePorts,
        MissingFacts, RequestedManifest, RouteImage, StorageFacts, TagMeaning, TagMeanings, TagUse,
        TaggedImage, VolumeQuery, repos::CommitApply,
    },
    rpc::{
        Api, Membership,
        files::contents,
        images,
        volumes::{backups::list_backed_up, inventories},
    },
};

/// Number of attempts while other commands change the same volumes or documents.
const MAX_ATTEMPTS: u32 = 4;

/// The hazards that a caller accepts.
#[derive(Default)]
pub(crate) struct AllowedHazards(BTreeSet<Hazard>);

impl AllowedHazards {
    pub(in crate::rpc) fn parse(names: &[String]) -> Result<Self, ApiError> {
        let hazards = names.iter().map(|name| name.parse()).collect::<Result<_, UnknownHazard>>();
        hazards.map(Self).map_err(|e| ApiError::new(ErrorCode::ValidationFailed, e.to_string()))
    }

    /// Fails with `confirmation_required` if the warnings include another hazard.
    pub(in crate::rpc) fn check(&self, warnings: &[Diagnostic]) -> Result<(), ApiError> {
        self.check_action("apply it", warnings)
    }

    /// Does the same for another command than an apply. `action` completes "to … anyway".
    pub(in crate::rpc) fn check_action(
        &self,
        action: &str,
        warnings: &[Diagnostic],
    ) -> Result<(), ApiError> {
        let is_refused =
            |warning: &&_| Hazard::from_warning(warning).is_some_and(|h| !self.0.contains(&h));
        Hazard::refuse(action, warnings.iter().filter(is_refused)).map_or(Ok(()), Err)
    }
}

/// Applies a manifest, or only shows what it would change.
pub(in crate::rpc) async fn apply(
    api: &Api,
    who: &Principal,
    message: pb::ApplyRequest,
    commit: Option<&CommitApply>,
) -> Result<pb::ApplyResponse, ApiError> {
    let allowed = AllowedHazards::parse(&message.allow)?;
    let mut facts = ApplyFacts::default();
    let mut attempt = 1;
    loop {
        let (membership, _) = api.state()?;
        let apply = Apply {
            api,
            membership: &membership,
            who,
            message: &message,
            commit,
            allowed: &allowed,
        };
        match apply.attempt(&mut facts).boxed().await {
            Ok(Some(response)) => return Ok(response),
            Ok(None) => {}
            Err(error) if error.details.contains_key(STORAGE_CHANGED) && attempt < MAX_ATTEMPTS => {
                attempt += 1
            }
            Err(error) => return Err(error),
        }
        facts = ApplyFacts { images: facts.images, ..ApplyFacts::default() };
    }
}

/// A request to apply a manifest.
struct Apply<'a> {
    api: &'a Api,
    membership: &'a Membership,
    who: &'a Principal,
    message: &'a pb::ApplyRequest,
    commit: Option<&'a CommitApply>,
    allowed: &'a AllowedHazards,
}

impl Apply<'_> {
    /// Collects facts until admission has decided, and carries the decision out. Returns `None`
    /// after fetching images, which may take so long that all other facts are outdated.
    async fn attempt(&self, facts: &mut ApplyFacts) -> Result<Option<pb::ApplyResponse>, ApiError> {
        let Self { api, membership, who, message, .. } = *self;
        let keyring = &membership.keyring;
        let jaco = Source { name: message.jaco_name.clone(), text: message.jaco.clone() };
        let compose = Source { name: message.compose_name.clone(), text: message.compose.clone() };
        let when_asked = membership.state.newest();
        let requested = RequestedManifest::read(&when_asked, who, keyring, &jaco, &compose)?;
        facts.storage = self.collect_storage_facts(&requested).boxed().await;

        loop {
            // Each answer may have taken seconds, in which another apply can have come first.
            let state = membership.state.newest();
            if facts.storage.is_outdated(&when_asked, &state) {
                let message = "a volume was removed while the nodes were being asked; try again";
                return Err(ApiError::new(ErrorCode::Conflict, message).with(STORAGE_CHANGED, true));
            }

            let missing = match requested.decide(
                (&state, api.clock.now()),
                (who, keyring),
                message,
                facts,
            )? {
                Admission::Decided(decision) => {
                    return self.carry_out(&state, *decision).boxed().await.map(Some);
                }
                Admission::Lacks(missing) => missing,
            };

            match missing {
                MissingFacts::Sources { tagged, built, paths } => {
                    let images = self.look_up_images(&state, tagged, built, &mut facts.images);
                    let asked = host_paths::ask_nodes(api, membership, &paths);
                    let ((), found) = join(images.boxed(), asked.boxed()).await;
                    facts.paths = Some(found);
                }
                MissingFacts::HeldPorts { images, tags } => {
                    let held = images::ports::find_ports(api, &state, &tags, images);
                    facts.images.ports.held = held.boxed().await;
                    facts.has_held_ports = true;
                }
                MissingFacts::FetchedPorts { images, tags, warnings } => {
                    // Nobody should wait minutes for a question.
                    self.allowed.check(&warnings)?;
                    if message.announce_fetches {
                        return Ok(Some(announce_fetches(&images)));
                    }
                    fetch_images(api, &state, &tags, &images, &mut facts.images.ports)
                        .boxed()
                        .await;
                    return Ok(None);
                }
                MissingFacts::OpenPorts(probes) => {
                    let found =
                        closed_ports::find_hazards(api, who, requested.deployment(), &probes);
                    facts.closed_ports = Some(found.boxed().await);
                }
            }
        }
    }

    async fn collect_storage_facts(&self, requested: &RequestedManifest<'_>) -> StorageFacts {
        let Self { api, membership, who, message, .. } = *self;
        let mut facts = StorageFacts {
            compose_project: message.compose_project.clone(),
            named_after_directory: message.named_after_directory,
            commit: self.commit.cloned(),
            ..collect_facts(api, membership, who, requested).await
        };

        let state = membership.state.newest();
        if requested.creates_volumes(&state) {
            facts.backed_up =
                list_backed_up(api, &state, who, requested.deployment()).boxed().await;
        }
        // A dry run has not sent its files.
        if message.dry_run {
            facts.sent_files = None;
        }
        facts
    }

    /// Finds the builds that tags stand for, and their platforms, unless an earlier attempt has.
    async fn look_up_images(
        &self,
        state: &State,
        tagged: BTreeMap<TaggedImage, TagUse>,
        built: BTreeSet<String>,
        facts: &mut ImageFacts,
    ) {
        if facts.tags.is_none() {
            let tags = images::resolve_tags(self.api, self.membership, self.who, tagged).await;
            facts.platforms = images::find_platforms(self.api, state, &tags, built).await;
            facts.tags = Some(tags);
        }
    }

    /// Submits the command of a decision, unless the request is a dry run.
    async fn carry_out(
        &self,
        state: &State,
        ApplyDecision { admitted, review, tags }: ApplyDecision,
    ) -> Result<pb::ApplyResponse, ApiError> {
        let Self { api, membership, who, message, allowed, .. } = *self;
        let deployment = admitted.document.deployment.clone();
        let mut answer = pb::ApplyResponse {
            deployment: deployment.to_string(),
            warnings: admitted.warnings.iter().cloned().map(Into::into).collect(),
            ..pb::ApplyResponse::default()
        };
        if message.dry_run {
            admitted.rehearse(state, api.clock.now())?;
            preview_apply(membership, state, &admitted, message.show_secrets, &mut answer)?;
            return Ok(answer);
        }

        allowed.check(&admitted.warnings)?;
        // The answer tells what is replaced. An old document that cannot be read must not prevent a
        // new one.
        if let Err(error) = preview_apply(membership, state, &admitted, false, &mut answer) {
            tracing::debug!(%error, "cannot tell what the new manifest changes");
        }

        let services = admitted.document.services.values();
        let needed = services.flat_map(|(schedule, _)| schedule.contents());
        let inactive = admitted.inactive.iter().flat_map(|inactive| &inactive.contents);
        let needed = needed.chain(inactive.copied()).collect();
        contents::require(api, membership, needed).await?;
        for meaning in tags.values() {
            if let TagMeaning::Build(build) = meaning
                && admitted.uses_image(&build.reference)
            {
                images::pin_build(api, state, build).await?;
            }
        }

        let command = admitted.into_command();
        // A refused commit is tried again and again, which must not fill the log.
        if self.commit.is_some() {
            membership.rehearse(who, command.clone(), api.clock.now())?;
        }
        let outcome = ReviewedCommand::new(command, review)
            .submit(membership, Some((who, &message.request_id)), (allowed, "apply it"))
            .await?;
        (answer.revision, answer.changed) = revision(&outcome)?;

        if allowed.0.contains(&Hazard::JobInterrupted) {
            jobs::interrupt(membership, who, &deployment).await?;
        }
        let state = membership.state.newest();
        answer.warnings.extend(jobs::warn_about_waits(&state, &deployment).map(Into::into));
        Ok(answer)
    }
}

/// Tells the client which images its next request would wait for.
fn announce_fetches(images: &[RouteImage]) -> pb::ApplyResponse {
    let names = images.iter().map(|image| admission::unpin(&image.reference));
    let images_to_fetch = names.map(str::to_owned).collect();
    pb::ApplyResponse { images_to_fetch, ..pb::ApplyResponse::default() }
}

/// Fetches images, and records their ports or the reason why they are unknown.
async fn fetch_images(
    api: &Api,
    state: &State,
    tags: &TagMeanings,
    missing: &[RouteImage],
    known: &mut ImagePorts,
) {
    let fetches = missing.iter().map(|image| images::ports::fetch_ports(api, state, tags, image));
    for (image, result) in missing.iter().zip(join_all(fetches).await) {
        known.fetched.insert(image.reference.clone(), result.map_err(|error| error.message));
    }
}

/// Asks the nodes for their volumes, and lists the sent directories, if the manifest needs that.
pub(in crate::rpc) async fn collect_facts(
    api: &Api,
    membership: &Membership,
    who: &Principal,
    requested: &RequestedManifest<'_>,
) -> StorageFacts {
    let state = membership.state.newest();
    let mut facts = StorageFacts::default();
    if requested.needs_inventories(&state) {
        let query =
            VolumeQuery { deployment: Some(requested.deployment().clone()), measure: false };
        facts.inventories = Some(inventories::ask_nodes(api, membership, &query).await);
    }
    let is_limited = !who.deployments.is_empty();
    facts.sent_files = is_limited.then(|| contents::list_known(api, &state, who));
    let may_read =
        |content: &_| facts.sent_files.as_ref().is_none_or(|known| known.contains(content));
    for content in requested.compared_contents(&state, may_read) {
        // A dry run has not sent its files.
        if contents::require(api, membership, [content].into()).await.is_ok()
            && let Some(archive) =
                api.contents().ok().and_then(|store| store.read(&membership.keyring, &content))
        {
            facts
                .listings
                .extend(admission::list_archive(&archive).map(|listing| (content, listing)));
        }
    }
    facts
}

/// Shows the changes that an apply would make.
fn preview_apply(
    membership: &Membership,
    state: &State,
    admitted: &AdmittedManifest,
    show_secrets: bool,
    answer: &mut pb::ApplyResponse,
) -> Result<(), ApiError> {
    let deployment = &admitted.document.deployment;
    let present = state.active_revision(deployment);
    let before = present
        .map(|r| admission::open_definition(state, &membership.keyring, deployment, r))
        .transpose()?;
    let mut differences = jaco_manifest::diff(before.as_ref(), &admitted.document, show_secrets);
    admission::describe_effects(state, admitted, &mut differences);
    admission::hide_unknown_ports(&mut differences);
    answer.revision = present.map_or(0, |r| r.number);
    answer.changed = before.as_ref() != Some(&admitted.document);
    answer.differences = differences.into_iter().map(Into::into).collect();
    Ok(())
}
