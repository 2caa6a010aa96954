//! Builds the images of a stack. The builder fetches the commit itself, so neither files nor
//! secrets pass through the leader.

use std::{
    collections::{BTreeMap, BTreeSet},
    io,
};

use futures::{FutureExt as _, future::BoxFuture};
use jaco_git::{BuildCredentials, BuildJob, run_blocking};
use jaco_manifest::builds::{ImageBuild, choose_platform, list_builds, name_image};
use jaco_model::{
    convert::parse,
    error::{ApiError, ErrorCode, ErrorSubcode},
    model::{Node, Principal, RepoName, StoredImage, repo_not_found, runs_on},
    pb::{self, relay_client::RelayClient},
};
use jaco_state::{
    registry_login::{LoginSecret, logins},
    repos::can_build,
    state::State,
};

use super::{
    NodeRepos,
    messages::to_api_error,
    stacks::{StackManifest, StackReader},
};
use crate::{
    admission::repos::{RepoConfig, create_principal, unreadable},
    rpc::relayed,
};

/// The detail of the error for a commit that is no longer the newest of its branch.
pub(super) const BRANCH_MOVED: &str = "branch_moved";

fn fail(message: impl ToString) -> ApiError {
    ApiError::from_subcode(ErrorSubcode::BuildFailed, message.to_string())
}

impl NodeRepos {
    /// Has a node build. The build ends if that node is lost or drained, or fills its disk.
    pub(super) async fn build_on(
        &self,
        builder: &Node,
        request: pb::RelayBuild,
    ) -> Result<pb::RelayBuiltImages, ApiError> {
        let build = async {
            if builder.id == self.membership.id {
                return self.build_here(request).await;
            }
            let response =
                RelayClient::new(self.api.peers.channel(builder)?).build_images(request).await;
            Ok(response.map_err(|status| relayed(&builder.name, status))?.into_inner())
        };

        let mut states = self.membership.state.subscribe();
        let is_unfit = |state: &State| !state.node(builder.id).is_some_and(|node| can_build(node));
        tokio::select! {
            biased;
            built = build => built,
            _ = states.wait_until(is_unfit) => {
                let message = format!("the builder {} is down, drained or full", builder.name);
                Err(ApiError::new(ErrorCode::NodeUnreachable, message))
            }
        }
    }

    /// Carries out `Relay.BuildImages`.
    pub(crate) fn build_here(
        &self,
        request: pb::RelayBuild,
    ) -> BoxFuture<'_, Result<pb::RelayBuiltImages, ApiError>> {
        Box::pin(async move {
            let _turn = self.build_turn.lock().await;
            let (stack, principal) = self.fetch_stack(&request).boxed().await?;
            let commit = stack.head.short_id();
            tracing::info!(deployment = %stack.deployment, commit, "building images");

            let writer = self.logs.begin(&stack.deployment, &stack.head, self.api.clock.now());
            let log = |line: &str| writer.write(stack.redactor.redact(line));
            let result = self.build_stack(&stack, &request.services, principal, &log).boxed().await;
            match &result {
                Ok(_) => log("Finished"),
                Err(error) => log(&format!("Failed: {}", error.message)),
            }
            Ok(pb::RelayBuiltImages { images: result? })
        })
    }

    /// Returns the stack to build, and the caller that stores its images.
    async fn fetch_stack(
        &self,
        request: &pb::RelayBuild,
    ) -> Result<(StackManifest, Principal), ApiError> {
        let name: RepoName = parse("repo", &request.repo)?;
        let repo = self.membership.raft.present().await?.repo(&name).cloned();
        let repo = repo.ok_or_else(|| repo_not_found(&name))?;
        let config = RepoConfig::open(&self.membership.keyring, &repo)?;
        let moved =
            || ApiError::new(ErrorCode::Conflict, "the branch has moved").with(BRANCH_MOVED, true);
        let failed =
            |why: String| unreadable(format!("{} cannot read the commit: {why}", self.api.node));

        let preview = request.preview_branch.as_deref();
        let branch = &repo.branch(preview).ok_or_else(moved)?.name;
        let tree = self.tools.fetch(&config.remote()?, branch).await;
        let tree = tree.map_err(|error| failed(error.to_string()))?;
        if tree.commit().id != request.commit {
            return Err(moved());
        }

        let reader = StackReader::new(self, &name, &config, tree, preview).await?;
        let path = request.path.clone();
        let parsed = run_blocking(move || reader.read(&path)).await;
        let stack =
            parsed.manifest.ok_or_else(|| failed(parsed.facts.error.unwrap_or_default()))?;

        let deployments = vec![stack.deployment.to_string()];
        Ok((stack, Principal { deployments, ..create_principal(&name, &repo.settings) }))
    }

    async fn build_stack(
        &self,
        stack: &StackManifest,
        services: &[String],
        principal: Principal,
        log: &(dyn Fn(&str) + Sync),
    ) -> Result<BTreeMap<String, String>, ApiError> {
        let client = self.connect(principal);
        let credentials = self.list_credentials()?;
        let is_requested = |service: &str| services.iter().any(|requested| requested == service);

        let mut built = BTreeMap::new();
        let mut images = BTreeMap::new();
        for build in list_builds(stack.document.clone(), is_requested).map_err(fail)? {
            let service = &build.service;
            let recipe =
                stack.recipes.get(service).ok_or_else(|| fail("builds are not permitted"))?;
            let platform = self.choose_foreign_platform(&build)?;

            // Services often share their `build`.
            let inputs = (recipe.digest(), platform.clone());
            if !built.contains_key(&inputs) {
                log(&format!("Building {}/{service} on {}", stack.deployment, self.api.node));
                let job = BuildJob {
                    recipe,
                    platform: platform.as_deref(),
                    credentials: &credentials,
                    log,
                };
                built.insert(inputs.clone(), self.build_image(service, job).await?);
            }

            // The engine has the image, so the push only names it, and copies it to a second node.
            let image = &built[&inputs];
            let name = name_image(&stack.deployment, service, &image.id).map_err(fail)?;
            let open = || Err::<io::Empty, _>(io::Error::other("the built image has been removed"));
            client
                .push_image(&name, image, |_| None, open, |_| ())
                .boxed()
                .await
                .map_err(to_api_error)?;
            log(&format!("Stored {name}"));
            images.insert(service.clone(), name.to_string());
        }
        Ok(images)
    }

    async fn build_image(&self, service: &str, job: BuildJob<'_>) -> Result<StoredImage, ApiError> {
        let built = self.tools.build(job).await;
        let name =
            built.map_err(|error| fail(format!("the build of {service} has failed: {error}")))?;
        let image = self.api.images()?.find(&name, "").await?;
        image.ok_or_else(|| fail(format!("the build of {service} has produced no image")))
    }

    /// Returns the platform of an image, unless it is this node's.
    fn choose_foreign_platform(&self, build: &ImageBuild) -> Result<Option<String>, ApiError> {
        let state = self.membership.state.newest();
        let mut platforms: BTreeSet<_> =
            state.servers().map(|server| server.facts.platform.clone()).collect();
        platforms.remove("");

        let own = state.node(self.membership.id);
        let is_foreign =
            |platform: &&str| own.is_none_or(|node| !runs_on(platform, &node.facts.platform));
        Ok(choose_platform(build, &platforms).map_err(fail)?.filter(is_foreign).map(str::to_owned))
    }

    /// Returns the cluster's credentials for base images. Docker takes the last ones for a host.
    fn list_credentials(&self) -> Result<Vec<BuildCredentials>, ApiError> {
        let state = self.membership.state.newest();
        let mut stored = Vec::from_iter(logins(&state));
        stored.sort_by_key(|(registry, _)| registry.path().is_empty());

        let mut credentials = Vec::new();
        for (registry, file) in stored {
            let secret = LoginSecret::open(&self.membership.keyring, file).map_err(fail)?;
            credentials.push(BuildCredentials {
                registry: registry.host().to_owned(),
                username: secret.username.clone(),
                password: secret.password.clone(),
            });
        }
        Ok(credentials)
    }
}
