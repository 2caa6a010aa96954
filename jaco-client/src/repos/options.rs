//! The options of a Git repository.

use std::fmt;

use jaco_model::{
    model::{DeploymentName, Forge, Hazard},
    pb::{self, repo_options::Texts},
};

/// The options of [`Client::add_repo`](crate::Client::add_repo) and
/// [`Client::update_repo`](crate::Client::update_repo). An option that is not set keeps its value,
/// and an empty value restores the default.
#[derive(Clone, Default)]
#[must_use]
pub struct RepoOptions(pub(super) pb::RepoOptions);

// Most options may contain secrets.
impl fmt::Debug for RepoOptions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RepoOptions").finish_non_exhaustive()
    }
}

#[doc(hidden)]
impl From<pb::RepoOptions> for RepoOptions {
    fn from(message: pb::RepoOptions) -> Self {
        Self(message)
    }
}

fn to_texts(values: impl IntoIterator<Item = impl Into<String>>) -> Option<Texts> {
    Some(Texts { values: values.into_iter().map(Into::into).collect() })
}

impl RepoOptions {
    /// Creates options that change nothing.
    pub fn new() -> Self {
        Self::default()
    }

    /// Sets the URL. A token is dropped if the server changes.
    pub fn with_url(mut self, value: impl Into<String>) -> Self {
        self.0.url = Some(value.into());
        self
    }

    /// Follows this branch instead of the default branch.
    pub fn with_branch(mut self, value: impl Into<String>) -> Self {
        self.0.branch = Some(value.into());
        self
    }

    /// Deploys the directories that match these globs, instead of the root.
    pub fn with_paths(mut self, values: impl IntoIterator<Item = impl Into<String>>) -> Self {
        self.0.paths = to_texts(values);
        self
    }

    /// Sets variables, as the contents of env files. They override the repository's files.
    pub fn with_variables(mut self, values: impl IntoIterator<Item = impl Into<String>>) -> Self {
        self.0.variables = to_texts(values);
        self
    }

    /// Sets the user that belongs to the token. Most forges accept any.
    pub fn with_username(mut self, value: impl Into<String>) -> Self {
        self.0.username = Some(value.into());
        self
    }

    /// Sets the token for HTTPS and for commit statuses.
    pub fn with_token(mut self, value: impl Into<String>) -> Self {
        self.0.token = Some(value.into());
        self
    }

    /// Trusts these certificates for the server.
    pub fn with_ca_pem(mut self, value: impl Into<String>) -> Self {
        self.0.ca_pem = Some(value.into());
        self
    }

    /// Pins the SSH host key with this fingerprint, instead of the first key that is seen.
    pub fn with_host_key(mut self, value: impl Into<String>) -> Self {
        self.0.host_key = Some(value.into());
        self
    }

    /// Permits plain HTTP.
    pub fn with_insecure(mut self, value: bool) -> Self {
        self.0.insecure = Some(value);
        self
    }

    /// Limits the repository to the deployments that match these globs.
    pub fn with_deployments(mut self, values: impl IntoIterator<Item = impl Into<String>>) -> Self {
        self.0.deployments = to_texts(values);
        self
    }

    /// Permits services with privileges over their hosts.
    pub fn with_allow_privileged(mut self, value: bool) -> Self {
        self.0.allow_privileged = Some(value);
        self
    }

    /// Permits builds, which run outside of the cluster's isolation.
    pub fn with_allow_builds(mut self, value: bool) -> Self {
        self.0.allow_builds = Some(value);
        self
    }

    /// Deploys a preview for each branch that matches one of these globs.
    pub fn with_previews(mut self, values: impl IntoIterator<Item = impl Into<String>>) -> Self {
        self.0.previews = to_texts(values);
        self
    }

    /// Limits previews to the directories that match these globs.
    pub fn with_preview_paths(
        mut self,
        values: impl IntoIterator<Item = impl Into<String>>,
    ) -> Self {
        self.0.preview_paths = to_texts(values);
        self
    }

    /// Sets the variables of previews, as the contents of env files.
    pub fn with_preview_variables(
        mut self,
        values: impl IntoIterator<Item = impl Into<String>>,
    ) -> Self {
        self.0.preview_variables = to_texts(values);
        self
    }

    /// Starts previews on clones of production's volumes.
    pub fn with_preview_data(mut self, value: bool) -> Self {
        self.0.preview_data = Some(value);
        self
    }

    /// Gives previews production's variables, the SOPS key and unrestricted secrets.
    pub fn with_preview_secrets(mut self, value: bool) -> Self {
        self.0.preview_secrets = Some(value);
        self
    }

    /// Sets the forge's web address, if it does not follow from the repository's URL.
    pub fn with_forge_url(mut self, value: impl Into<String>) -> Self {
        self.0.forge_url = Some(value.into());
        self
    }

    /// Sets the age key that decrypts SOPS files.
    pub fn with_sops_key(mut self, value: impl Into<String>) -> Self {
        self.0.sops_key = Some(value.into());
        self
    }

    /// Limits the size of a commit, in bytes. The default is 256 MiB.
    pub fn with_max_bytes(mut self, bytes: u64) -> Self {
        self.0.max_bytes = Some(bytes);
        self
    }

    /// Reports commit statuses to a forge. This needs a token.
    pub fn with_forge(mut self, forge: Forge) -> Self {
        self.0.forge = Some(forge.to_string());
        self
    }

    /// Replaces the deploy key.
    pub fn with_new_deploy_key(mut self) -> Self {
        self.0.new_deploy_key = true;
        self
    }

    /// Replaces the secret of the webhook.
    pub fn with_new_webhook_secret(mut self) -> Self {
        self.0.new_webhook_secret = true;
        self
    }
}

/// The options of [`Client::sync_repo`](crate::Client::sync_repo).
#[derive(Debug, Clone, Default)]
#[must_use]
pub struct SyncOptions(pub(super) pb::SyncRepoRequest);

impl SyncOptions {
    /// Creates the options of an ordinary poll.
    pub fn new() -> Self {
        Self::default()
    }

    /// Limits the other options to one deployment.
    pub fn with_deployment(mut self, deployment: &DeploymentName) -> Self {
        self.0.deployment = Some(deployment.to_string());
        self
    }

    /// Accepts hazards for the commits that wait because of them, but for no later commit.
    pub fn with_allowed(mut self, hazards: &[Hazard]) -> Self {
        self.0.allow = hazards.iter().map(ToString::to_string).collect();
        self
    }

    /// Applies the newest commit again. This undoes manual changes, and looks up all image tags.
    pub fn with_force(mut self, force: bool) -> Self {
        self.0.force = force;
        self
    }
}
