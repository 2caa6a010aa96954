//! Options for resolving a manifest.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
};

use super::{
    Source,
    dotenv::{self, Entries, OuterVariables},
};
use jaco_model::model::{BindAllowlist, NodeName, PreviewSpec, ServiceName, VolumeDetails};

/// Options for [`resolve_with`](super::resolve_with): further files, the variables of the shell, and the cluster.
///
/// ```
/// let mut options = jaco_manifest::ResolveOptions::default();
/// options.shell.insert("TAG".to_owned(), "2.1".to_owned());
/// ```
#[derive(Clone, Default)]
#[non_exhaustive]
pub struct ResolveOptions {
    /// Override files, which are merged into the first compose file in this order. Their relative paths are relative to
    /// the directory of the first one.
    pub overrides: Vec<Source>,
    /// The variables of the shell. They have precedence over `.env`, but not over the file that `environment` in
    /// `jaco.yaml` names.
    pub shell: BTreeMap<String, String>,
    /// Gives `shell` precedence over that file too, which then need not exist.
    #[doc(hidden)]
    pub prefers_shell: bool,
    /// A file of variables with precedence over the `.env` next to the compose file; see
    /// [`ComposeFiles::env_file`](super::ComposeFiles::env_file).
    pub env_file: Option<Source>,
    /// Files of variables that replace `.env` and the file that `environment` in `jaco.yaml` names, like Compose's
    /// `--env-file`. Later files override earlier ones, and the shell overrides them all.
    pub variable_files: Vec<Source>,
    /// The setting `bind_allowlist` of the cluster.
    pub bind_allowlist: BindAllowlist,
    /// The setting `traefik_config` of the cluster, with which Traefik's labels become routes.
    pub traefik_config: Option<String>,
    /// The name of this machine, if it is a node of the cluster. Then its directories are mounted, not sent.
    pub node: Option<NodeName>,
    /// The images that the client has built and sent to the cluster, by service. They replace `image` and `build`.
    pub images: BTreeMap<String, String>,
    /// The service of a one-off task. It is enabled whatever its profiles are.
    pub task: Option<ServiceName>,
    /// True if the manifest is only checked, not sent. Then files that an apply needs may be missing, images need not be
    /// built, and warnings list the rights that the manifest requires.
    pub checks_only: bool,
    /// The volumes of the cluster. A path whose data the cluster has need not exist on this machine, and may be too large to
    /// send.
    pub volumes: Vec<VolumeDetails>,
    /// The absolute paths that the deployment already mounts from its nodes. They stay there, even if a variable derives them
    /// from a directory of this machine.
    pub host_paths: BTreeSet<String>,
    /// Turns the deployment into this preview. `jaco.yaml` must already have the preview's deployment name.
    pub preview: Option<PreviewSpec>,
}

impl ResolveOptions {
    /// Returns the variables that the caller has set in the shell or in `variable_files`. Skips invalid files,
    /// which resolving the manifest reports.
    #[must_use]
    pub fn explicit_variables(&self) -> BTreeMap<String, String> {
        let mut variables = Entries::new();
        for file in &self.variable_files {
            let outer = OuterVariables { above: &self.shell, below: &variables };
            let content = dotenv::read(&file.text, outer).unwrap_or_default();
            variables.extend(content.entries);
        }
        variables.extend(self.shell.clone());
        variables
    }
}

/// Reads the variables of env files. Later files override earlier ones.
///
/// # Errors
/// The position and the description of the first problem.
pub fn read_env_texts(texts: &[String]) -> Result<BTreeMap<String, String>, String> {
    let mut variables = Entries::new();
    for text in texts {
        let outer = OuterVariables { above: &Entries::new(), below: &variables };
        let content = dotenv::read(text, outer)
            .map_err(|problem| format!("line {}: {}", problem.line, problem.message))?;

        // Usually this is a password with a dollar sign, which would be cut short.
        if let Some(name) = content.incomplete.first() {
            return Err(format!(
                "{name} refers to a variable that is not set; put a value with `$` in single quotes"
            ));
        }
        variables.extend(content.entries);
    }
    Ok(variables)
}

// Variables may be secret, so only their number is shown.
impl fmt::Debug for ResolveOptions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ResolveOptions")
            .field("overrides", &self.overrides)
            .field("shell", &format_args!("{} variables", self.shell.len()))
            .field("env_file", &self.env_file)
            .field("variable_files", &self.variable_files)
            .field("bind_allowlist", &self.bind_allowlist)
            .field("traefik_config", &self.traefik_config.as_ref().map(String::len))
            .field("node", &self.node)
            .field("images", &self.images)
            .field("task", &self.task)
            .field("checks_only", &self.checks_only)
            .field("volumes", &self.volumes)
            .field("host_paths", &self.host_paths)
            .field("preview", &self.preview)
            .finish()
    }
}
