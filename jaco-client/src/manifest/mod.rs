//! Manifests on this machine: finds, reads and checks `jaco.yaml`, its compose files and the local files that they name.

mod error;
pub mod file_system;
mod local_files;
mod naming;
mod options;
mod pack;
mod preview;
mod resolved;
mod traefik;

use std::{collections::BTreeMap, fmt, path::Path};

use bytes::Bytes;
use jaco_manifest::{
    Diagnostic, ResolveOptions, Resolved, Severity, Source, normalize, read_variable, resolve_with,
};
use jaco_model::model::{BindAllowlist, Digest, Hazard, NodeName, ServiceName, VolumeDetails};

use self::local_files::{Directories, LocalFiles};
pub use self::{
    error::ManifestError,
    naming::NameConflict,
    options::ManifestOptions,
    preview::ClonedVolumes,
    resolved::ResolvedManifest,
    traefik::{TraefikConfig, TraefikConfigSet},
};
use crate::deploy::ApplyContext;

/// A `jaco.yaml` and its compose files, read but not yet checked. [`Client::deploy`](crate::Client::deploy) applies it.
///
/// ```
/// # fn main() -> Result<(), Box<dyn std::error::Error>> {
/// use jaco_client::Manifest;
///
/// let directory = tempfile::tempdir()?;
/// std::fs::write(directory.path().join("compose.yaml"), "services: { web: { image: nginx } }")?;
/// let manifest = Manifest::read(directory.path())?;
/// let checked = manifest.check(&Default::default())?;
/// assert_eq!(checked.document.services.len(), 1);
/// # Ok(())
/// # }
/// ```
#[derive(Clone)]
pub struct Manifest {
    /// The `jaco.yaml`, or its default content if the file does not exist.
    jaco: Source,
    has_jaco_file: bool,
    /// The name in Compose, if the caller has confirmed another one in `jaco.yaml`.
    migrated_project: Option<String>,
    /// The first compose file.
    compose: Source,
    directories: Directories,
    options: ResolveOptions,
    allowed: Vec<Hazard>,
    safety_point: Option<bool>,
}

impl fmt::Debug for Manifest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Manifest")
            .field("jaco", &self.jaco)
            .field("compose", &self.compose)
            .finish_non_exhaustive()
    }
}

/// The outcome of resolving a manifest on this machine.
struct LocalResolution {
    result: Result<Resolved, ManifestError>,
    /// The packed files and directories that the manifest mounts.
    contents: Vec<(Digest, Bytes)>,
    /// True if a service mounts a path of this machine, whose data the cluster may already have.
    has_local_mounts: bool,
    /// True if a variable may have derived such a path from a directory of this machine.
    has_variables: bool,
}

impl Manifest {
    /// Reads the manifest at `path`, like `jaco apply <path>`: a directory, its `jaco.yaml` or a compose file. Finds the
    /// compose files as Docker Compose does. Variables come from this process, and then from `.env` beside the compose file.
    ///
    /// # Errors
    /// When a file cannot be read or there is no compose file.
    pub fn read(path: impl AsRef<Path>) -> Result<Self, ManifestError> {
        Self::options().read(path)
    }

    /// Creates a manifest from the texts of a `jaco.yaml` and a compose file, for example of files in the program. If `jaco` is
    /// empty, the deployment has the `name` in the compose file. Relative paths start at the working directory, whose `.env`
    /// counts, too.
    ///
    /// ```
    /// # fn main() -> Result<(), jaco_client::Error> {
    /// use jaco_client::Manifest;
    ///
    /// // In your program, this can be `include_str!("compose.yaml")`.
    /// let compose = "services: { web: { image: nginx } }";
    /// let manifest = Manifest::from_text("deployment: hello", compose);
    /// assert_eq!(manifest.check(&Default::default())?.document.deployment.as_str(), "hello");
    /// # Ok(())
    /// # }
    /// ```
    #[must_use]
    pub fn from_text(jaco: impl Into<String>, compose: impl Into<String>) -> Self {
        Self::options().with_texts(jaco.into(), compose.into(), Vec::new())
    }

    /// Returns options with which a manifest is read from other compose files or with other variables.
    pub fn options() -> ManifestOptions {
        ManifestOptions::from_process()
    }

    /// Sets the images of services, by service, instead of `image` and `build`. They come from the nodes, never from a
    /// registry: [`Client::push_image`](crate::Client::push_image) sends them.
    pub fn set_images(&mut self, images: BTreeMap<String, String>) {
        self.options.images = images;
    }

    /// Enables a service whatever its profiles are, for [`TaskOptions::manifest`](crate::TaskOptions::manifest).
    pub fn enable_for_task(&mut self, service: ServiceName) {
        self.options.task = Some(service);
    }

    /// Accepts a hazard, like `jaco apply --allow`. An apply that would harm data in any other way fails with
    /// `confirmation_required`.
    ///
    /// ```no_run
    /// # async fn example(client: jaco_client::Client) -> Result<(), jaco_client::Error> {
    /// use jaco_client::{Hazard, Manifest};
    ///
    /// let mut manifest = Manifest::read("reports/")?;
    /// manifest.allow(Hazard::VolumeShared);
    /// client.deploy(&manifest).await?;
    /// # Ok(())
    /// # }
    /// ```
    pub fn allow(&mut self, hazard: Hazard) {
        if !self.allowed.contains(&hazard) {
            self.allowed.push(hazard);
        }
    }

    /// Returns the directory of the first compose file, if it is known.
    #[must_use]
    pub fn compose_directory(&self) -> Option<&Path> {
        self.directories.compose.as_deref().map(Path::new)
    }

    /// Returns the value that a variable has in the compose files: from the shell, `.env` or another file of variables.
    #[must_use]
    pub fn variable(&self, name: &str) -> Option<String> {
        read_variable(&self.jaco, &LocalFiles::new(&self.directories), &self.options, name)
    }

    /// Sets whether its new version waits for a [safety point](crate::model::SafetyPoint), whatever
    /// jaco.yaml and the backups would decide.
    pub fn set_safety_point(&mut self, is_taken: bool) -> &mut Self {
        self.safety_point = Some(is_taken);
        self
    }

    /// Checks the manifest without a cluster, like `jaco validate`. `allowed` are the host paths that everyone may mount.
    ///
    /// # Errors
    /// [`ManifestError::Invalid`] with all problems of all files.
    pub fn check(&self, allowed: &BindAllowlist) -> Result<Resolved, ManifestError> {
        let mut options = self.options.clone();
        options.checks_only = true;
        options.bind_allowlist = allowed.clone();
        self.resolve_with(&options).result
    }

    /// Returns the errors that a first deploy from this machine would have, although [`check`](Self::check) only warns of them:
    /// files that are missing or too large. It assumes that images are built, and that this machine is not a node.
    #[must_use]
    pub fn find_unsendable(&self, checked: &Resolved) -> Vec<Diagnostic> {
        let Some(Err(ManifestError::Invalid(problems))) =
            (!checked.warnings.is_empty()).then(|| self.resolve_with(&self.options).result)
        else {
            return Vec::new();
        };
        let was_warned = |error: &Diagnostic| {
            checked.warnings.iter().any(|warning| warning.message == error.message)
        };
        problems
            .into_iter()
            .filter(|problem| problem.severity == Severity::Error && was_warned(problem))
            .collect()
    }

    /// Returns the compose files as one document in long form, like `docker compose config`.
    ///
    /// # Errors
    /// [`ManifestError::Invalid`] with all problems that prevent reading the files.
    pub fn normalize(&self) -> Result<serde_json::Value, ManifestError> {
        let files = LocalFiles::new(&self.directories);
        normalize(&self.jaco, &self.compose, &files, &self.options).map_err(ManifestError::Invalid)
    }

    /// Fills in variables, includes other files and checks the result. `node` is this machine if it belongs to the cluster.
    fn resolve(&self, node: Option<NodeName>, volumes: Vec<VolumeDetails>) -> LocalResolution {
        let mut options = self.options.clone();
        options.node = node;
        options.volumes = volumes;
        self.resolve_with(&options)
    }

    fn resolve_with(&self, options: &ResolveOptions) -> LocalResolution {
        let files = LocalFiles::new(&self.directories);
        let result = resolve_with(&self.jaco, &self.compose, &files, options);
        LocalResolution {
            result: result.map_err(ManifestError::Invalid),
            has_local_mounts: files.has_seen_mount(),
            has_variables: files.has_seen_variable()
                || [&self.compose]
                    .into_iter()
                    .chain(&options.overrides)
                    .any(|source| source.text.contains('$')),
            contents: files.into_packed(),
        }
    }

    /// Returns the facts that are sent beside the documents.
    fn apply_context(&self) -> ApplyContext {
        let project = self.compose_project();
        ApplyContext {
            safety_point: self.safety_point,
            compose_project: self.migrated_project.clone().unwrap_or(project.name),
            is_named_after_directory: project.is_named_after_directory && !self.has_jaco_file,
        }
    }
}
