//! Applies a manifest: collects what admission must know from the nodes and the registries, and
//! submits the command.

use std::{collections::BTreeSet, sync::Arc};

use futures::{FutureExt as _, future::join_all};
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
        self, AdmittedManifest, ImagePorts, RequestedManifest, RevisionCause, RouteImage,
        StorageFacts, TagMeaning, TagMeanings, VolumeQuery, repos::CommitApply,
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

/// The result of one attempt to apply a manifest.
enum ApplyAttempt {
    Finished(pb::ApplyResponse),
    /// The ports of routes depend on these images, which no node has.
    NeedsImages {
        images: Vec<RouteImage>,
        tags: TagMeanings,
    },
}

/// The facts about images that earlier attempts have collected.
#[derive(Default)]
struct ImageFacts {
    /// The builds for which images were fetched. Registries count every lookup of a tag.
    tags: Option<TagMeanings>,
    ports: ImagePorts,
}

/// Applies a manifest, or only shows what it would change.
pub(in crate::rpc) async fn apply(
    api: &Api,
    who: &Principal,
    message: pb::ApplyRequest,
    commit: Option<&CommitApply>,
) -> Result<pb::ApplyResponse, ApiError> {
    let allowed = AllowedHazards::parse(&message.allow)?;
    let mut known = ImageFacts::default();
    let mut attempt = 1;
    loop {
        let (membership, state) = api.state()?;
        match try_apply(api, &membership, who, &message, commit, &allowed, &mut known).boxed().await
        {
            Ok(ApplyAttempt::Finished(response)) => return Ok(response),
            Ok(ApplyAttempt::NeedsImages { images, .. }) if message.announce_fetches => {
                let names = images.iter().map(|image| admission::unpin(&image.reference));
                let images_to_fetch = names.map(str::to_owned).collect();
                return Ok(pb::ApplyResponse { images_to_fetch, ..pb::ApplyResponse::default() });
            }
            // A fetch may take minutes, so the manifest is admitted again afterwards.
            Ok(ApplyAttempt::NeedsImages { images, tags }) => {
                fetch_images(api, &state, &tags, &images, &mut known.ports).boxed().await;
                known.tags = Some(tags);
            }
            Err(error) if error.details.contains_key(STORAGE_CHANGED) && attempt < MAX_ATTEMPTS => {
                attempt += 1
            }
            Err(error) => return Err(error),
        }
    }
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

async fn try_apply(
    api: &Api,
    membership: &Membership,
    who: &Principal,
    message: &pb::ApplyRequest,
    commit: Option<&CommitApply>,
    allowed: &AllowedHazards,
    known: &mut ImageFacts,
) -> Result<ApplyAttempt, ApiError> {
    let jaco = Source { name: message.jaco_name.clone(), text: message.jaco.clone() };
    let compose = Source { name: message.compose_name.clone(), text: message.compose.clone() };
    let state = membership.state.newest();
    let requested = RequestedManifest::read(&state, who, &membership.keyring, &jaco, &compose)?;
    let mut facts = StorageFacts {
        compose_project: message.compose_project.clone(),
        named_after_directory: message.named_after_directory,
        commit: commit.cloned(),
        ..collect_facts(api, membership, who, &requested).await
    };
    if !message.dry_run {
        for command in requested.recall_directories(&state, &facts) {
            membership.submit_as_system(command).await?;
        }
    }
    let state = membership.state.newest();
    if requested.creates_volumes(&state) {
        facts.backed_up = list_backed_up(api, &state, who, requested.deployment()).boxed().await;
    }
    // A dry run has not sent its files.
    if message.dry_run {
        facts.sent_files = None;
    }
    let mut admitted =
        requested.admit(&membership.state.newest(), who, &membership.keyring, &facts)?;

    let resolved = known.tags.clone();
    let (state, tags) = pin_images(api, membership, who, &mut admitted, resolved).boxed().await;
    if admitted.is_unattended() {
        refuse_missing_images(&admitted.warnings)?;
    }
    let review = admitted.compare(&state, &membership.keyring, who, &facts, RevisionCause::Apply);
    admitted.warnings.extend_from_slice(review.findings());
    if !message.dry_run {
        allowed.check(&admitted.warnings)?;
    }

    let platforms = images::find_platforms(api, &state, &tags, admitted.built_images()).await;
    admitted.record_platforms(&state, &platforms)?;
    let paths = admitted.host_paths();
    if !paths.is_empty() {
        let found = host_paths::ask_nodes(api, membership, &paths).await;
        admitted.follow_paths(&state, &found)?;
    }

    let route_images = admitted.list_route_images(&state);
    known.ports.held = images::ports::find_ports(api, &state, &tags, route_images).boxed().await;
    let missing = admitted.list_images_to_fetch(&state, &known.ports);
    if !missing.is_empty() && !message.dry_run {
        return Ok(ApplyAttempt::NeedsImages { images: missing, tags });
    }
    admitted.set_route_ports(&state, &known.ports, message.dry_run)?;

    admitted.choose_safety_point(&state, &membership.keyring, message.safety_point)?;
    let deployment = admitted.document.deployment.clone();
    let (after, _) = admitted.simulate(&state, api.clock.now());
    admitted
        .warnings
        .extend(closed_ports::find_hazards(api, who, &deployment, &state, &after).boxed().await);
    if let Some(repo) = state.find_repo_of(&deployment)
        && commit.is_none()
    {
        let message = format!("{deployment} is deployed from repository {repo}");
        let hint = "this apply holds until a commit changes the deployment".to_owned();
        admitted.warnings.push(Diagnostic::of_cluster(message, Some(hint)));
    }
    let mut answer = pb::ApplyResponse {
        deployment: deployment.to_string(),
        warnings: admitted.warnings.iter().cloned().map(Into::into).collect(),
        ..pb::ApplyResponse::default()
    };
    if message.dry_run {
        admitted.rehearse(&state, api.clock.now())?;
        preview_apply(membership, &state, &admitted, message.show_secrets, &mut answer)?;
        return Ok(ApplyAttempt::Finished(answer));
    }
    allowed.check(&admitted.warnings)?;
    // The answer tells what is replaced. An old document that cannot be read must not prevent a new
    // one.
    if let Err(error) = preview_apply(membership, &state, &admitted, false, &mut answer) {
        tracing::debug!(%error, "cannot tell what the new manifest changes");
    }
    let services = admitted.document.services.values();
    let needed = services.flat_map(|(schedule, _)| schedule.contents());
    admitted.inactive = requested.seal_inactive(&membership.keyring, &facts, message);
    let inactive = admitted.inactive.iter().flat_map(|inactive| &inactive.contents);
    let needed = needed.chain(inactive.copied()).collect();
    contents::require(api, membership, needed).await?;
    for meaning in tags.values() {
        if let TagMeaning::Build(build) = meaning
            && admitted.uses_image(&build.reference)
        {
            images::pin_build(api, &state, build).await?;
        }
    }
    let command = admitted.into_command();
    // A refused commit is tried again and again, which must not fill the log.
    if commit.is_some() {
        membership.rehearse(who, command.clone(), api.clock.now())?;
    }
    let outcome = ReviewedCommand::new(command, review)
        .submit(membership, Some((who, &message.request_id)), (allowed, "apply it"))
        .await?;
    (answer.revision, answer.changed) = revision(&outcome)?;
    if allowed.0.contains(&Hazard::JobInterrupted) {
        jobs::interrupt(membership, who, &deployment).await?;
    }
    answer
        .warnings
        .extend(jobs::warn_about_waits(&membership.state.newest(), &deployment).map(Into::into));
    Ok(ApplyAttempt::Finished(answer))
}

/// Keeps a commit waiting whose image a pipeline may not have pushed yet. A failed rollout would
/// not be tried again.
fn refuse_missing_images(warnings: &[Diagnostic]) -> Result<(), ApiError> {
    let Some(image) = warnings.iter().find_map(Diagnostic::missing_image) else { return Ok(()) };
    let message = format!("neither its registry nor a node provides the image {image}");
    let hint = "push it, or check its name and `jaco registry login`";
    Err(ApiError::new(ErrorCode::ImagePullFailed, message).with("hint", hint))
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

/// Resolves the image tags of a manifest to digests and pins them. Returns the state against which
/// they were compared, and their meanings. `resolved` has the meanings if they are already known.
async fn pin_images(
    api: &Api,
    membership: &Membership,
    who: &Principal,
    admitted: &mut AdmittedManifest,
    resolved: Option<TagMeanings>,
) -> (Arc<State>, TagMeanings) {
    let deployment = admitted.document.deployment.clone();
    let keyring = &membership.keyring;
    // An old document that cannot be read must not prevent a new one.
    let in_force = |state: &State| {
        let revision = state.active_revision(&deployment)?;
        admission::open_definition(state, keyring, &deployment, revision).ok()
    };
    let state = membership.state.newest();
    let tagged = admitted.tagged_images(in_force(&state).as_ref());
    if tagged.is_empty() && !admitted.is_unattended() {
        return (state, TagMeanings::new());
    }
    let mut tags = match resolved {
        Some(tags) => tags,
        None => images::resolve_tags(api, membership, who, tagged).await,
    };
    // The registries may have taken seconds to answer. Another apply may have put newer digests in
    // force meanwhile.
    let state = membership.state.newest();
    admitted.skip_rejected_builds(&state, keyring, &mut tags);
    admitted.pin_images(&state, keyring, in_force(&state).as_ref(), &tags);
    (state, tags)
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
