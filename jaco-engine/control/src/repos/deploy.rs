//! Builds and applies one stack of a commit, and records the result.

use std::sync::Arc;

use futures::FutureExt as _;
use jaco_client::{Client, Error, ResolvedManifest};
use jaco_manifest::builds::share_images;
use jaco_model::{
    error::{ApiError, ErrorCode, ErrorSubcode},
    model::{DeploymentName, Principal},
    pb,
};
use jaco_state::{
    command::{CommitSource, SyncStep},
    repos::choose_builder,
    state::{CommitApproval, RefusalKind, StackKey, StackProgress, StackRecord},
};

use super::{messages::describe_error, pass::SyncPass, stacks::StackManifest};
use crate::{
    admission::repos::{CommitApply, CommittedServices, create_principal},
    rpc::{Delegation, is_on_any_node},
};

const MAX_WARNINGS: usize = 5;

impl SyncPass<'_> {
    /// Deploys a stack. Fails only if the result cannot be recorded.
    pub(super) async fn deploy(
        &mut self,
        key: StackKey,
        record: StackRecord,
        stack: StackManifest,
        services: Arc<CommittedServices>,
    ) -> Result<(), ApiError> {
        let mut attempt = StackAttempt { pass: self, key, record, stack, services };
        let progress = match attempt.run().boxed().await {
            Ok(()) => StackProgress::Applied,
            // A push has overtaken the commit, or the cluster cannot decide now.
            Err(Error::Api(error)) if is_interruption(&error) => return Err(error),
            Err(error) => attempt.explain_refusal(&error),
        };
        attempt.record_progress(progress).await
    }
}

fn is_interruption(error: &ApiError) -> bool {
    matches!(error.code, ErrorCode::NoLeader | ErrorCode::QuorumLost)
        || error.details.contains_key(super::builds::BRANCH_MOVED)
}

fn refuse(message: String) -> Error {
    ApiError::new(ErrorCode::Conflict, message).into()
}

struct StackAttempt<'a, 'b> {
    pass: &'a mut SyncPass<'b>,
    key: StackKey,
    record: StackRecord,
    stack: StackManifest,
    services: Arc<CommittedServices>,
}

impl StackAttempt<'_, '_> {
    async fn run(&mut self) -> Result<(), Error> {
        self.check_ownership()?;
        self.provide_images().boxed().await?;
        if self.pass.repo.is_applied(&self.record) {
            return Ok(());
        }

        let images = self.record.images().ok_or_else(|| refuse("an image was not built".into()))?;
        self.stack.manifest.set_images(share_images(&self.stack.document, &images));
        for hazard in &self.record.approval.hazards {
            self.stack.manifest.allow(*hazard);
        }
        let client = self.connect();
        let resolved = client.resolve(&self.stack.manifest).boxed().await?;
        self.clone_data(&resolved).boxed().await?;

        let applied = resolved.deploy(&client).boxed().await?.into_inner();
        tracing::info!(
            repo = %self.pass.name,
            deployment = %applied.deployment,
            commit = self.record.commit.short_id(),
            revision = applied.revision,
            "applied a commit"
        );
        self.pass.catch_up().await?;

        let mut warnings = applied.warnings;
        warnings.sort_by_key(|warning| !warning.is_about_data());
        let shown = warnings.iter().take(MAX_WARNINGS);
        self.record.warnings =
            shown.map(|warning| self.stack.redactor.redact(&warning.to_string())).collect();
        self.record.approval = CommitApproval::default();
        Ok(())
    }

    /// Returns the deployment of which the stack is a preview.
    fn find_original(&self) -> Option<&DeploymentName> {
        Some(&self.stack.manifest.preview()?.of)
    }

    /// Keeps a branch from naming another application, whose domains and data it would get.
    fn check_ownership(&self) -> Result<(), Error> {
        let state = self.pass.node.membership.state.newest();
        let name = &self.stack.deployment;
        if let Some(owner) = state.find_repo_of(name).filter(|owner| *owner != self.pass.name) {
            return Err(refuse(format!("{name} is deployed from repository {owner}")));
        }

        let Some(original) = self.find_original() else { return Ok(()) };
        let is_here = |key: StackKey| key.preview.is_none() && key.path == self.key.path;
        let is_own = state.find_repo_of(original) == Some(self.pass.name)
            && self.pass.repo.find_stack(original).is_some_and(|(key, _)| is_here(key));
        if is_own || state.deployment(original).is_none() {
            return Ok(());
        }
        Err(refuse(format!(
            "{original} exists, and does not come from this directory of the followed branch"
        )))
    }

    /// Returns the caller of its apply. A preview may change nothing but itself.
    fn create_principal(&self) -> Principal {
        let mut principal = create_principal(self.pass.name, &self.pass.repo.settings);
        if self.key.preview.is_some() {
            principal.deployments = vec![self.stack.deployment.to_string()];
            principal.allow_privileged = false;
        }
        principal
    }

    /// Returns a client whose apply succeeds only at the repository's current version.
    fn connect(&self) -> Client {
        let repo = &self.pass.repo;
        let key = self.key.clone();
        let commit = CommitApply {
            source: CommitSource { repo: self.pass.name.clone(), version: repo.version, key },
            is_forced: self.record.approval.is_forced,
            takes_over: !repo.applied.contains_key(&self.stack.deployment),
            has_unset_variables: self.stack.has_unset_variables,
            withholds_secrets: !repo.settings.preview_secrets,
            services: Arc::clone(&self.services),
        };
        let principal = self.create_principal();
        self.pass.node.server.delegate(Delegation { principal, commit: Some(commit) })
    }

    /// Builds the images whose inputs have changed, and those that have been lost with their nodes.
    async fn provide_images(&mut self) -> Result<(), Error> {
        let node = self.pass.node;
        let state = node.membership.state.newest();
        let mut services = Vec::new();
        for (service, build) in &self.record.builds {
            match &build.image {
                Some(image) if is_on_any_node(&node.api, &state, image).await => {}
                _ => services.push(service.clone()),
            }
        }
        if services.is_empty() {
            return Ok(());
        }

        // A commit that would be refused runs no build steps.
        self.connect().diff(&self.stack.manifest).boxed().await?;
        let builder = choose_builder(&state, self.record.builder.as_ref(), node.membership.id);
        let builder = builder.map_err(refuse)?.clone();
        drop(state);
        self.record.builder = Some(builder.name.clone());
        self.record_progress(StackProgress::Building).await?;

        let request = pb::RelayBuild {
            repo: self.pass.name.to_string(),
            preview_branch: self.key.preview.clone(),
            path: self.key.path.clone(),
            commit: self.stack.head.id.clone(),
            services,
        };
        for (service, image) in node.build_on(&builder, request).await?.images {
            self.record.builds.entry(service).and_modify(|build| build.image = Some(image));
        }
        Ok(self.record_progress(StackProgress::Queued).await?)
    }

    async fn clone_data(&self, resolved: &ResolvedManifest) -> Result<(), Error> {
        let Some(original) = self.find_original() else { return Ok(()) };
        let node = self.pass.node;
        let exists = |name| node.membership.state.newest().deployment(name).is_some();
        if !self.pass.repo.settings.preview_data
            || !exists(original)
            || exists(resolved.deployment())
        {
            return Ok(());
        }

        // A clone pauses production's writers, so it must not be repeated for a refused commit.
        resolved.clone().diff(&self.connect(), false).boxed().await?;
        tracing::info!(preview = %resolved.deployment(), %original, "cloning the volumes");
        let mut principal = self.create_principal();
        principal.deployments.push(original.to_string());
        node.connect(principal).clone_into_preview(original, resolved, |_| ()).boxed().await?;
        Ok(())
    }

    fn explain_refusal(&self, error: &Error) -> StackProgress {
        let name = &self.stack.deployment;
        let state = self.pass.node.membership.state.newest();
        let intervention = state.find_newer_intervention(&self.pass.repo, &self.record);
        let hazards = error.hazards();

        let repo = self.pass.name;
        let description = match error {
            // The usual advice is about tokens.
            Error::Api(ApiError { code: ErrorCode::PrivilegeDenied, message, .. }) => {
                format!("{message}; `jaco repo set {repo} --allow-privileged` permits this")
            }
            other => describe_error(other),
        };

        let mut reason = self.stack.redactor.redact(&description);
        let kind = match (error, intervention) {
            (Error::Manifest(_), _) => RefusalKind::Invalid,
            _ if error.subcode() == Some(ErrorSubcode::BuildFailed) => RefusalKind::Build,
            _ if !hazards.is_empty() => RefusalKind::Hazards(hazards.into_iter().collect()),
            (_, Some(change)) => {
                reason = if self.record.is_reconfigured {
                    format!("{name} was {change}, which the repository's new options would undo")
                } else {
                    format!("{name} was {change} after this commit had arrived")
                };
                RefusalKind::Overtaken
            }
            _ => RefusalKind::Cluster,
        };
        let commit = self.record.commit.short_id();
        tracing::warn!(%repo, deployment = %name, commit, reason, "refused a commit");
        StackProgress::Refused(kind, reason)
    }

    async fn record_progress(&mut self, progress: StackProgress) -> Result<(), ApiError> {
        self.record.progress = progress;
        if self.pass.repo.stack(&self.key) == Some(&self.record) {
            return Ok(());
        }
        self.pass
            .record(SyncStep::UpdateStack(self.key.clone(), Box::new(self.record.clone())))
            .await
    }
}
