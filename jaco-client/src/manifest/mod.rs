//! Manifests on this machine: finds, reads and checks `jaco.yaml`, its compose files and the local files that they name.

mod error;
mod local_files;
mod options;
mod pack;
mod resolved;

use std::{collections::BTreeMap, fmt, path::Path};

use bytes::Bytes;
use jaco_api::{
    manifest::{ResolveOptions, Resolved, Source, normalize, resolve_with},
    model::{BindAllowlist, Digest, NodeName},
};

use self::local_files::{Directories, LocalFiles};
pub use self::{error::ManifestError, options::ManifestOptions, resolved::ResolvedManifest};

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
    /// The first compose file.
    compose: Source,
    directories: Directories,
    options: ResolveOptions,
}

impl fmt::Debug for Manifest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Manifest")
            .field("jaco", &self.jaco)
            .field("compose", &self.compose)
            .finish_non_exhaustive()
    }
}

/// A resolved manifest, and the packed files and directories that it mounts.
type ResolvedWithContents = (Resolved, Vec<(Digest, Bytes)>);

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

    /// Returns the directory of the first compose file, if it is known.
    #[must_use]
    pub fn compose_directory(&self) -> Option<&Path> {
        self.directories.compose.as_deref().map(Path::new)
    }

    /// Checks the manifest without a cluster, like `jaco validate`. `allowed` are the host paths that everyone may mount.
    ///
    /// # Errors
    /// [`ManifestError::Invalid`] with all problems of all files.
    pub fn check(&self, allowed: &BindAllowlist) -> Result<Resolved, ManifestError> {
        let mut options = self.options.clone();
        options.checks_only = true;
        options.bind_allowlist = allowed.clone();
        self.resolve_with(&options).map(|(resolved, _)| resolved)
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
    fn resolve(&self, node: Option<NodeName>) -> Result<ResolvedWithContents, ManifestError> {
        let mut options = self.options.clone();
        options.node = node;
        self.resolve_with(&options)
    }

    fn resolve_with(
        &self,
        options: &ResolveOptions,
    ) -> Result<ResolvedWithContents, ManifestError> {
        let files = LocalFiles::new(&self.directories);
        let resolved = resolve_with(&self.jaco, &self.compose, &files, options);
        Ok((resolved.map_err(ManifestError::Invalid)?, files.into_packed()))
    }
}
