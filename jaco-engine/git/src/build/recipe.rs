//! Reads `build` of a service from a commit. Nothing in the result refers to the builder's files.

use std::{
    collections::BTreeMap,
    fs::{self, File},
    io,
    os::unix::fs::{PermissionsExt as _, symlink},
    path::{Path, PathBuf},
    sync::Arc,
};

use jaco_client::file_system::FileSystem as _;
use jaco_manifest::builds::{translate_options, unescape};
use jaco_model::model::Digest;
use serde_json::{Map, Value as Json, json};

use crate::{
    CommitFiles, CommitTree,
    tree::{ObjectKind, digest_entries, refuse_submodule},
};

const IGNORE_FILE: &str = ".dockerignore";
const MAX_FILE_BYTES: u64 = 1 << 20;

/// Everything from which an image is built.
#[derive(Clone)]
pub struct BuildRecipe {
    tree: Arc<CommitTree>,
    context: PathBuf,
    pub(crate) dockerfile: Vec<u8>,
    ignored: Option<Vec<u8>>,
    /// The options of `docker build`.
    pub(super) options: Vec<String>,
    /// The values of its secrets, by their ids.
    pub(super) secrets: BTreeMap<String, Vec<u8>>,
}

impl BuildRecipe {
    /// Reads a service of a compose file in long form. `directory` is the default context.
    ///
    /// # Errors
    /// The description of an attribute or a file that cannot be used.
    pub fn read(
        files: &CommitFiles,
        directory: &Path,
        document: &Json,
        service: &str,
        variable: impl Fn(&str) -> Option<String>,
    ) -> Result<Self, String> {
        let mut build = document["services"][service]["build"].clone();
        unescape(&mut build);
        let options = translate_options(&select_options(&build)?)?;

        let written = build["context"].as_str().unwrap_or(".");
        if written.contains("://") || written.contains("git@") {
            return Err("the context must be a directory of the repository".to_owned());
        }
        let unusable = |error| format!("the context {written} cannot be read: {error}");
        let path = build["context"].as_str().map_or(directory, Path::new);
        let context = files.resolve(path, true).map_err(unusable)?;

        let name = build["dockerfile"].as_str().unwrap_or("Dockerfile");
        let dockerfile = match build["dockerfile_inline"].as_str() {
            Some(text) => text.into(),
            None => read_file(files, &context.join(name))?,
        };
        let candidates = [context.join(format!("{name}{IGNORE_FILE}")), context.join(IGNORE_FILE)];
        let ignore_file = candidates.iter().find(|path| files.symlink_metadata(path).is_ok());
        let ignored = ignore_file.map(|path| read_file(files, path)).transpose()?;

        let mut secrets = BTreeMap::new();
        for used in build["secrets"].as_array().into_iter().flatten() {
            let source = used.as_str().or(used["source"].as_str()).unwrap_or_default();
            let id = used["target"].as_str().unwrap_or(source);
            if id.contains([',', '"', '\n']) {
                return Err(format!("{id:?} cannot be the id of a secret"));
            }
            let declared = &document["secrets"][source];
            let from_variable = declared["environment"].as_str().and_then(&variable);
            let value = match (declared["file"].as_str(), from_variable) {
                (Some(path), _) => read_file(files, Path::new(path))?,
                (None, Some(value)) => value.into_bytes(),
                (None, None) => {
                    return Err(format!("the variable of secret `{source}` is not set"));
                }
            };
            secrets.insert(id.to_owned(), value);
        }
        Ok(Self { tree: Arc::clone(&files.tree), context, dockerfile, ignored, options, secrets })
    }

    /// Returns a digest of its inputs. As in Docker's cache, the values of secrets do not count.
    #[must_use]
    pub fn digest(&self) -> Digest {
        let context = digest_entries(self.tree.walk(&self.context));
        let ids = Vec::from_iter(self.secrets.keys());
        let inputs = json!([context, self.dockerfile, self.ignored, self.options, ids]);
        Digest::of(inputs.to_string().as_bytes())
    }

    /// Writes the context into a new directory.
    ///
    /// # Errors
    /// Fails for submodules and files in LFS.
    pub fn export_context(&self, directory: &Path) -> io::Result<()> {
        fs::create_dir(directory)?;
        // Docker follows no link in a context, except for this file.
        if let Some(ignored) = &self.ignored {
            fs::write(directory.join(IGNORE_FILE), ignored)?;
        }

        for (path, entry) in self.tree.walk(&self.context) {
            let source = self.context.join(path);
            let target = directory.join(path);
            match entry.kind {
                _ if path == Path::new(IGNORE_FILE) => continue,
                ObjectKind::Submodule => return Err(refuse_submodule(&source)),
                ObjectKind::Link => {
                    symlink(self.tree.read_link(&source)?, target)?;
                    continue;
                }
                ObjectKind::Directory => fs::create_dir(&target)?,
                ObjectKind::File | ObjectKind::Executable => {
                    self.tree.copy(&source, u64::MAX, &mut File::create_new(&target)?)?;
                }
            }
            // The modes end up in the image, so the daemon's umask must not matter.
            fs::set_permissions(target, fs::Permissions::from_mode(entry.mode()))?;
        }
        Ok(())
    }
}

fn read_file(files: &CommitFiles, path: &Path) -> Result<Vec<u8>, String> {
    match files.read(path, MAX_FILE_BYTES + 1) {
        Ok(content) if content.len() as u64 <= MAX_FILE_BYTES => Ok(content),
        Ok(_) => Err(format!("{} is larger than 1 MiB", path.display())),
        Err(error) => Err(format!("{} cannot be read: {error}", path.display())),
    }
}

/// Returns the attributes that may be passed to Docker, and refuses those that reach into its host.
fn select_options(build: &Json) -> Result<Json, String> {
    let mut selected = Map::new();
    for (name, value) in build.as_object().into_iter().flatten() {
        let is_passed = match name.as_str() {
            "args" | "extra_hosts" | "labels" | "no_cache" | "no_cache_filter" | "pull"
            | "shm_size" | "target" | "ulimits" => true,
            "network" if matches!(value.as_str(), Some("default" | "host" | "none")) => true,
            // These are read elsewhere.
            "context" | "dockerfile" | "dockerfile_inline" | "platforms" | "secrets" => false,
            // These do not change the image.
            "cache_from" | "cache_to" | "provenance" | "sbom" | "tags" => false,
            _ if name.starts_with("x-") || value.is_null() || *value == false => false,
            _ => return Err(format!("`build.{name}` is not supported for builds on the cluster")),
        };
        if is_passed {
            selected.insert(name.clone(), value.clone());
        }
    }
    Ok(selected.into())
}
