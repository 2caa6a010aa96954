//! Resolves manifests for a cluster and sends them.

use std::{borrow::Cow, collections::BTreeSet, fmt, future::pending, panic::resume_unwind};

use bytes::Bytes;
use jaco_manifest::{Diagnostic, Source};
use jaco_model::{
    error::ErrorCode,
    model::{
        DeploymentName, Digest, Hazard, MountSource, NodeName, PreviewSpec, RouteDefinition,
        VolumeDetails, VolumeKind, VolumeName, path_below, volume_location,
    },
    pb,
};

use super::{LocalResolution, Manifest};
use crate::{
    Applied, Apply, Client, Committed, Error, Goal, Wait,
    committed::WAIT_TIMEOUT,
    deploy::{ApplyContext, encode_apply},
    retry::is_transient,
};

/// Number of attempts to send the files of a manifest.
const MAX_UPLOAD_ATTEMPTS: u32 = 3;

/// A manifest that has passed the checks of this machine, with everything that a cluster needs to run it.
#[derive(Clone)]
pub struct ResolvedManifest {
    deployment: DeploymentName,
    request: Apply,
    context: ApplyContext,
    /// The packed files and directories that the manifest mounts.
    contents: Vec<(Digest, Bytes)>,
    warnings: Vec<Diagnostic>,
    urls: Vec<String>,
    has_services: bool,
    /// True if the `jaco.yaml` to send is not the written one, because that has variables.
    is_jaco_rewritten: bool,
    /// The setting with which its labels were translated.
    traefik_config: Option<String>,
    pub(super) preview: Option<PreviewSpec>,
    pub(super) volumes: BTreeSet<VolumeName>,
}

// The documents may contain secrets.
impl fmt::Debug for ResolvedManifest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "ResolvedManifest({}, {} warnings)", self.deployment, self.warnings.len())
    }
}

impl ResolvedManifest {
    /// Returns the name of the deployment.
    #[must_use]
    pub const fn deployment(&self) -> &DeploymentName {
        &self.deployment
    }

    /// Returns the warnings of this machine. Those of the cluster follow with its answer.
    #[must_use]
    pub fn warnings(&self) -> &[Diagnostic] {
        &self.warnings
    }

    /// Returns the URLs of its routes.
    #[must_use]
    pub fn urls(&self) -> &[String] {
        &self.urls
    }

    /// Returns false if all its services belong to inactive profiles.
    #[must_use]
    pub const fn has_services(&self) -> bool {
        self.has_services
    }

    /// Accepts a hazard, like [`Manifest::allow`]. To ask a person first, deploy a clone, and allow the
    /// [hazards of its error](Error::hazards) if the person agrees.
    pub fn allow(&mut self, hazard: Hazard) {
        if !self.request.allow.contains(&hazard) {
            self.request.allow.push(hazard);
        }
    }

    /// Applies the manifest, as [`Client::deploy`] does.
    ///
    /// # Errors
    /// As [`Client::deploy`].
    pub async fn deploy(self, client: &Client) -> Result<Committed<Applied>, Error> {
        let applied = self.send(client).await?;
        let goal = Wait {
            deployment: applied.deployment.clone(),
            service: None,
            goal: Goal::Running,
            revision: Some(applied.revision),
            timeout: WAIT_TIMEOUT,
        };
        Ok(Committed::new(applied, client, goal))
    }

    /// Returns what [`Self::deploy`] would change, as [`Client::diff`] does. `show_secrets` shows secret values, too.
    ///
    /// # Errors
    /// As [`Client::deploy`].
    pub async fn diff(mut self, client: &Client, show_secrets: bool) -> Result<Applied, Error> {
        self.request.dry_run = true;
        self.request.show_secrets = show_secrets;
        self.send(client).await
    }

    /// Sends the files of the manifest, and returns the request that describes it.
    pub(crate) async fn upload(self, client: &Client) -> Result<pb::ApplyRequest, Error> {
        send_contents(self.contents, client).await?;
        Ok(encode_apply(self.request, self.context))
    }

    /// Sends the files and the documents, and adds the warnings and problems that only the cluster finds. They have no position
    /// in the compose file, because the cluster receives the resolved document.
    async fn send(self, client: &Client) -> Result<Applied, Error> {
        let Self { request, context, mut warnings, contents, is_jaco_rewritten, .. } = self;
        let traefik_config = self.traefik_config.as_deref();
        let mut attempts = 1;
        let result = loop {
            let sent = if request.dry_run {
                Ok(())
            } else {
                send_contents(contents.clone(), client).await
            };
            let is_cut_off =
                matches!(&sent, Err(error @ Error::Transport { .. }) if is_transient(error));
            let result = match sent {
                Ok(()) => client.send_apply(request.clone(), context.clone()).await,
                Err(error) => Err(error),
            };
            // A node that has restarted, or another one, does not know that this caller has sent the files.
            let is_missing =
                result.as_ref().is_err_and(|e| e.code() == Some(ErrorCode::ContentMissing));
            if !(is_cut_off || is_missing) || attempts == MAX_UPLOAD_ATTEMPTS {
                break result;
            }
            attempts += 1;
        };
        match result {
            Ok(mut applied) => {
                remove_known(&mut applied.warnings, &warnings, &request, traefik_config);
                remove_positions(&mut applied.warnings, &request, is_jaco_rewritten);
                warnings.append(&mut applied.warnings);
                applied.warnings = warnings;
                Ok(applied)
            }
            Err(Error::Api(mut refusal)) => {
                remove_known(&mut refusal.diagnostics, &warnings, &request, traefik_config);
                remove_positions(&mut refusal.diagnostics, &request, is_jaco_rewritten);
                Err(Error::Api(refusal))
            }
            Err(error) => Err(error),
        }
    }
}

/// Removes the cluster's warnings that repeat the `local` ones.
fn remove_known(
    problems: &mut Vec<Diagnostic>,
    local: &[Diagnostic],
    request: &Apply,
    traefik_config: Option<&str>,
) {
    let is_in = |known: &[Diagnostic], problem: &Diagnostic| {
        known.iter().any(|seen| seen.path == problem.path && seen.message == problem.message)
    };
    problems.retain(|problem| !is_in(local, problem));
    if problems.iter().all(|problem| problem.file.is_empty()) {
        return;
    }

    // A warning may count or name other places, which differ in the documents that were sent.
    let jaco = Source { name: request.jaco_name.clone(), text: request.jaco.clone() };
    let compose = Source { name: request.compose_name.clone(), text: request.compose.clone() };
    if let Ok((checked, _)) = jaco_manifest::read_storage(&jaco, &compose, traefik_config) {
        problems.retain(|problem| !is_in(&checked.warnings, problem));
    }
}

/// Removes the positions in documents that the user has never seen. Their lines contain the values
/// of variables.
fn remove_positions(problems: &mut [Diagnostic], request: &Apply, is_jaco_rewritten: bool) {
    for problem in problems {
        let is_in_jaco = problem.file == request.jaco_name;
        if problem.file == request.compose_name || (is_in_jaco && is_jaco_rewritten) {
            problem.line = 0;
            problem.column = 0;
            problem.length = 0;
            problem.source.clear();
        }
    }
}

/// Sends the contents that the cluster does not have yet.
async fn send_contents(contents: Vec<(Digest, Bytes)>, client: &Client) -> Result<(), Error> {
    if contents.is_empty() {
        return Ok(());
    }
    let digests: Vec<Digest> = contents.iter().map(|(digest, _)| *digest).collect();
    let missing = client.missing_contents(&digests).await?;
    for (digest, archive) in contents.into_iter().filter(|(digest, _)| missing.contains(digest)) {
        client.put_content(digest, archive).await?;
    }
    Ok(())
}

/// Resolves a manifest on a blocking thread, because packing the files that services mount can take long.
async fn resolve_in_background(
    manifest: &Manifest,
    node: Option<NodeName>,
    volumes: Vec<VolumeDetails>,
) -> LocalResolution {
    let manifest = manifest.clone();
    match tokio::task::spawn_blocking(move || manifest.resolve(node, volumes)).await {
        Ok(resolution) => resolution,
        Err(failed) => match failed.try_into_panic() {
            Ok(panic) => resume_unwind(panic),
            // The runtime is stopping, and this task with it.
            Err(_) => pending().await,
        },
    }
}

/// Returns whether a volume stores a relative path of a compose file.
fn is_relative_path(volume: &VolumeDetails) -> bool {
    matches!(volume.kind, VolumeKind::HostPath | VolumeKind::Directory | VolumeKind::File)
}

/// # Manifests
impl Client {
    /// Applies a manifest of this machine, as `jaco apply` does: fills in variables, merges all files into one document,
    /// checks it, and sends it with the files that services mount. Returns when the change is stored;
    /// [`Committed::wait`] waits until the deployment runs.
    ///
    /// ```no_run
    /// # async fn example() -> Result<(), jaco_client::Error> {
    /// use jaco_client::{Client, Manifest};
    ///
    /// let client = Client::from_env().await?;
    /// let applied = client.deploy(&Manifest::read("shop/")?).await?;
    /// applied.wait().await?;
    /// println!("{} runs at revision {}", applied.deployment, applied.revision);
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// [`Error::Manifest`] with all problems that this machine finds, before anything is sent. Then those that only the
    /// cluster can find, such as `port_conflict`, `route_conflict`, `privilege_denied` and `confirmation_required`.
    pub async fn deploy(&self, manifest: &Manifest) -> Result<Committed<Applied>, Error> {
        self.resolve(manifest).await?.deploy(self).await
    }

    /// Returns what [`Self::deploy`] would change, without changing anything. Secret values are masked.
    ///
    /// # Errors
    /// As [`Self::deploy`].
    pub async fn diff(&self, manifest: &Manifest) -> Result<Applied, Error> {
        self.resolve(manifest).await?.diff(self, false).await
    }

    /// Does everything of [`Self::deploy`] that happens on this machine. The warnings are then known before the manifest
    /// is sent. If services mount paths of this machine, asks the cluster for its volumes: a path whose data the cluster
    /// has may be missing here, or too large to send.
    ///
    /// If routes come from Traefik labels, asks the cluster for its `traefik_config`.
    ///
    /// # Errors
    /// [`Error::Manifest`], or when the cluster does not respond.
    pub async fn resolve(&self, manifest: &Manifest) -> Result<ResolvedManifest, Error> {
        let mut manifest = Cow::Borrowed(manifest);
        if manifest.translates_labels() {
            manifest.to_mut().set_traefik_config(&Box::pin(self.traefik_config()).await?);
        }
        let manifest = &*manifest;

        let node = self.own_node().await?;
        let mut resolution = resolve_in_background(manifest, node.clone(), Vec::new()).await;
        if resolution.has_local_mounts {
            let stored = async {
                let host_paths = if resolution.has_variables {
                    self.list_host_paths(manifest).await?
                } else {
                    BTreeSet::new()
                };
                Ok((self.volumes_if_available().await?, host_paths))
            };
            match Box::pin(stored).await {
                Ok((volumes, host_paths))
                    if volumes.iter().any(is_relative_path) || !host_paths.is_empty() =>
                {
                    drop(resolution);
                    let mut manifest = manifest.clone();
                    manifest.options.host_paths = host_paths;
                    resolution = resolve_in_background(&manifest, node, volumes).await;
                }
                Ok(_) => {}
                // The problems of a manifest are worth reporting even if the cluster is unreachable.
                Err(error) => return Err(resolution.result.err().map_or(error, Error::from)),
            }
        }
        let resolved = resolution.result?;
        Ok(ResolvedManifest {
            deployment: resolved.document.deployment,
            urls: resolved.document.routes.iter().map(RouteDefinition::url).collect(),
            has_services: !resolved.document.services.is_empty(),
            is_jaco_rewritten: resolved.jaco != manifest.jaco.text,
            traefik_config: manifest.options.traefik_config.clone(),
            preview: manifest.preview().cloned(),
            volumes: resolved.document.volumes.into_keys().collect(),
            request: Apply {
                jaco: resolved.jaco,
                compose: resolved.compose,
                jaco_name: manifest.jaco.name.clone(),
                compose_name: manifest.compose.name.clone(),
                allow: manifest.allowed.clone(),
                ..Apply::default()
            },
            context: manifest.apply_context(),
            contents: resolution.contents,
            warnings: resolved.warnings,
        })
    }

    /// Lists the absolute paths that a manifest's deployment mounts from its nodes.
    async fn list_host_paths(&self, manifest: &Manifest) -> Result<BTreeSet<String>, Error> {
        let document = match self.deployment(&manifest.deployment()?, None, false).await {
            Ok(fetched) => fetched.document,
            // A revision that cannot be read must not prevent a new one.
            Err(Error::Answer { .. }) => return Ok(BTreeSet::new()),
            Err(error)
                if matches!(
                    error.code(),
                    Some(
                        ErrorCode::DeploymentNotFound
                            | ErrorCode::PermissionDenied
                            | ErrorCode::Internal
                    )
                ) =>
            {
                return Ok(BTreeSet::new());
            }
            Err(error) => return Err(error),
        };
        let mut paths = BTreeSet::new();
        for (schedule, container) in document.services.into_values() {
            let is_relative = |path: &str| {
                schedule
                    .relative_paths()
                    .any(|(name, _)| path_below(path, volume_location(name)).is_some())
            };
            paths.extend(
                container
                    .mounts
                    .into_iter()
                    .filter_map(|mount| match mount.source {
                        MountSource::Bind { path, .. } => Some(path),
                        _ => None,
                    })
                    .filter(|path| path.starts_with('/') && !is_relative(path)),
            );
        }
        Ok(paths)
    }

    /// Returns the cluster's volumes, or none if the token may not list them.
    async fn volumes_if_available(&self) -> Result<Vec<VolumeDetails>, Error> {
        self.volume_details(false).await.or_else(|error| match error.code() {
            Some(ErrorCode::PermissionDenied) => Ok(Vec::new()),
            _ => Err(error),
        })
    }

    /// Returns the node that this machine is. A local client runs on the host of its node.
    async fn own_node(&self) -> Result<Option<NodeName>, Error> {
        if !self.is_local() {
            return Ok(None);
        }
        Ok(self.cluster_status().await?.node.parse().ok())
    }
}
