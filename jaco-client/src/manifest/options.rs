//! Finds and reads the files of a manifest.

use std::{
    collections::BTreeMap,
    fmt,
    path::{Path, PathBuf},
    sync::Arc,
};

use jaco_manifest::{
    ComposeFiles, ResolveOptions, Source, default_jaco, find_compose_files_with, is_compose,
};

use super::{
    Manifest, ManifestError,
    file_system::{EntryKind, FileSystem, HostFileSystem},
    local_files::{Directories, LocalFiles},
};
use crate::{
    context::Environment,
    local_file::{directory, read_text_from},
};

/// The default name of the manifest.
const JACO_FILE: &str = "jaco.yaml";
/// The name of a compose file in messages if it was given as text.
const COMPOSE_FILE: &str = "compose.yaml";

/// Reads a manifest from other compose files or with other variables than [`Manifest::read`].
///
/// ```no_run
/// # fn main() -> Result<(), jaco_client::Error> {
/// use jaco_client::Manifest;
///
/// let manifest = Manifest::options()
///     .compose_file("compose.yaml")
///     .compose_file("compose.production.yaml")
///     .variable("TAG", "2.1")
///     .read("shop/")?;
/// # Ok(())
/// # }
/// ```
#[derive(Clone)]
#[must_use]
pub struct ManifestOptions {
    compose: Vec<PathBuf>,
    env_files: Vec<PathBuf>,
    resolve: ResolveOptions,
    files: Arc<dyn FileSystem>,
    on_compose_files: Arc<dyn Fn(&ComposeFiles) + Send + Sync>,
}

impl fmt::Debug for ManifestOptions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ManifestOptions").field("compose", &self.compose).finish_non_exhaustive()
    }
}

impl ManifestOptions {
    /// Creates options with the variables of this process.
    pub(super) fn from_process() -> Self {
        let mut resolve = ResolveOptions::default();
        resolve.shell = Environment::from_process().vars().clone();
        Self {
            compose: Vec::new(),
            env_files: Vec::new(),
            resolve,
            files: Arc::new(HostFileSystem),
            on_compose_files: Arc::new(|_: &ComposeFiles| ()),
        }
    }

    /// Adds a compose file, which overrides those before it. By default, the compose files are found as Docker Compose
    /// finds them. Relative paths have the working directory as base.
    pub fn compose_file(mut self, path: impl Into<PathBuf>) -> Self {
        self.compose.push(path.into());
        self
    }

    /// Adds a file of variables, like `--env-file`. Such files replace `.env` and the `environment` of `jaco.yaml`. Later
    /// files override earlier ones, and the shell overrides them all.
    pub fn env_file(mut self, path: impl Into<PathBuf>) -> Self {
        self.env_files.push(path.into());
        self
    }

    /// Sets a variable for the compose files, like one of the shell.
    pub fn variable(mut self, name: impl Into<String>, value: impl Into<String>) -> Self {
        self.resolve.shell.insert(name.into(), value.into());
        self
    }

    /// Uses exactly the variables of this environment, instead of those of the process and of earlier calls of
    /// [`Self::variable`].
    pub fn environment(mut self, environment: &Environment) -> Self {
        self.resolve.shell = environment.vars().clone();
        self
    }

    /// Reads nothing from this machine: only these files and variables.
    #[doc(hidden)]
    pub fn confine(
        mut self,
        files: Arc<dyn FileSystem>,
        variables: BTreeMap<String, String>,
    ) -> Self {
        self.files = files;
        self.resolve.shell = variables;
        self
    }

    /// Lets the variables override, or stand in for, the file that `environment` names.
    #[doc(hidden)]
    pub fn prefer_variables(mut self, prefers: bool) -> Self {
        self.resolve.prefers_shell = prefers;
        self
    }

    /// Sets a function that learns which compose files were found, before they are read.
    pub fn on_compose_files(
        mut self,
        hook: impl Fn(&ComposeFiles) + Send + Sync + 'static,
    ) -> Self {
        self.on_compose_files = Arc::new(hook);
        self
    }

    /// Reads the manifest at `path`: a directory, its `jaco.yaml` or a compose file.
    ///
    /// # Errors
    /// When a file cannot be read or there is no compose file.
    pub fn read(self, path: impl AsRef<Path>) -> Result<Manifest, ManifestError> {
        let path = path.as_ref();
        let files = &*self.files;
        let mut options = self.resolve;
        let mut paths = self.compose;
        set_working_directory(files, &mut options);
        options.variable_files = read_sources(files, &self.env_files)?;
        let is_directory =
            files.metadata(path).is_ok_and(|metadata| metadata.kind == EntryKind::Directory);
        let jaco_path = if is_directory {
            // Messages name `jaco.yaml` instead of `./jaco.yaml`.
            if path == Path::new(".") { JACO_FILE.into() } else { path.join(JACO_FILE) }
        } else if paths.is_empty() && is_compose(&read_source(files, path)?) {
            paths.push(path.to_owned());
            path.with_file_name(JACO_FILE)
        } else {
            path.to_owned()
        };
        let is_implied = jaco_path != path;
        // Without its jaco.yaml, a deployment would lose its routes.
        let exists = match files.metadata(&jaco_path) {
            Ok(_) => true,
            Err(error) => error.kind() == std::io::ErrorKind::Unsupported,
        };
        let found =
            if exists || !is_implied { Some(read_source(files, &jaco_path)?) } else { None };
        let jaco = found.clone();
        let jaco =
            jaco.unwrap_or(Source { name: jaco_path.display().to_string(), text: String::new() });
        let beside = absolute(files, &jaco_path);
        let mut directories =
            Directories { jaco: beside.clone(), compose: beside, files: Arc::clone(&self.files) };
        if paths.is_empty() {
            let found = find_compose_files_with(&jaco, &LocalFiles::new(&directories), &options);
            (self.on_compose_files)(&found);
            paths = found.paths.iter().map(PathBuf::from).collect();
            options.env_file = found.env_file;
        }
        let Some((first, overrides)) = paths.split_first() else {
            return Err(ManifestError::NoCompose { dir: directory(&jaco_path).to_owned() });
        };
        directories.compose = absolute(files, first);
        options.overrides = read_sources(files, overrides)?;
        let compose = read_source(files, first)?;
        let has_jaco_file = found.is_some();
        let jaco = match found {
            Some(jaco) => jaco,
            None => default_jaco(&compose, &LocalFiles::new(&directories), &options),
        };
        Ok(Manifest {
            jaco,
            has_jaco_file,
            migrated_project: None,
            compose,
            directories,
            options,
            allowed: Vec::new(),
            safety_point: None,
        })
    }

    /// Creates the manifest from texts instead of files, like [`Manifest::from_text`]. The files of [`Self::compose_file`]
    /// override `compose`.
    ///
    /// # Errors
    /// When one of these files cannot be read.
    pub fn read_text(
        mut self,
        jaco: impl Into<String>,
        compose: impl Into<String>,
    ) -> Result<Manifest, ManifestError> {
        let files = &*self.files;
        self.resolve.variable_files = read_sources(files, &self.env_files)?;
        let overrides = read_sources(files, &self.compose)?;
        Ok(self.with_texts(jaco.into(), compose.into(), overrides))
    }

    /// Creates the manifest from these texts. Its directory is the working directory.
    pub(super) fn with_texts(
        self,
        jaco: String,
        compose: String,
        overrides: Vec<Source>,
    ) -> Manifest {
        let mut options = self.resolve;
        options.overrides = overrides;
        let files = &*self.files;
        let directory = set_working_directory(files, &mut options);
        let directories = Directories {
            jaco: directory.clone(),
            compose: directory,
            files: Arc::clone(&self.files),
        };
        let compose = Source { name: COMPOSE_FILE.to_owned(), text: compose };
        let has_jaco_file = !jaco.trim().is_empty();
        let jaco = if has_jaco_file {
            Source { name: JACO_FILE.to_owned(), text: jaco }
        } else {
            default_jaco(&compose, &LocalFiles::new(&directories), &options)
        };
        Manifest {
            jaco,
            has_jaco_file,
            migrated_project: None,
            compose,
            directories,
            options,
            allowed: Vec::new(),
            safety_point: None,
        }
    }
}

/// Sets `PWD` to the working directory, as Docker Compose does if the shell has not. Returns the directory.
fn set_working_directory(files: &dyn FileSystem, options: &mut ResolveOptions) -> Option<String> {
    let directory = absolute(files, Path::new(JACO_FILE))?;
    options.shell.entry("PWD".to_owned()).or_insert_with(|| directory.clone());
    Some(directory)
}

fn read_sources(files: &dyn FileSystem, paths: &[PathBuf]) -> Result<Vec<Source>, ManifestError> {
    paths.iter().map(|path| read_source(files, path)).collect()
}

pub(super) fn read_source(files: &dyn FileSystem, path: &Path) -> Result<Source, ManifestError> {
    match read_text_from(files, path) {
        Ok(text) => Ok(Source { name: path.display().to_string(), text }),
        Err(source) => Err(ManifestError::File { path: path.to_owned(), source }),
    }
}

/// Returns the absolute path of the directory that contains a file.
fn absolute(files: &dyn FileSystem, file: &Path) -> Option<String> {
    files.make_absolute(directory(file)).ok()?.into_os_string().into_string().ok()
}
