//! Reads, checks and resolves manifests: `jaco.yaml` and compose files.
//!
//! In: the files as text. Out: a [`DeploymentDefinition`], or all problems of all files.
//! The client calls [`resolve_with`], which replaces variables, inserts other files and returns the files to
//! send. The daemon calls [`check`] on these and gets the same document. Nothing here reads a file, a clock or the
//! process environment: the caller passes [`Files`] and the variables of its shell.
//!
//! ```text
//! text ─ yaml ─► tree ─ fold (client) ─► tree ─ compose, jaco ─► drafts ─ merge ─► document
//! ```

#![deny(missing_docs)]
#![forbid(unsafe_code)]

#[doc(hidden)]
pub mod builds;
mod checked;
mod compose;
mod copies;
mod cron;
mod diff;
mod dotenv;
mod explain;
mod fields;
mod find;
mod fold;
#[cfg(feature = "fuzzing")]
#[doc(hidden)]
pub mod fuzzing;
mod interpolate;
mod jaco;
mod merge;
mod naming;
mod normalize;
mod options;
mod pages;
mod preview;
mod privilege;
mod render;
mod report;
mod route;
mod schema;
mod suggest;
mod text;
mod traefik;
mod unused;
mod updates;
mod values;
mod volumes;
mod yaml;

use std::{collections::BTreeSet, fmt};

pub use checked::{
    Checked, check, check_with_storage, explain_yaml, read_storage, translates_labels,
};
pub use diff::{diff, mask, mask_for_viewers, mask_passwords};
pub use explain::{Explanation, UnknownField, explain};
pub use fields::{Supported, Treatment};
pub use find::{COMPOSE_FILE_NAMES, ComposeFiles, find_compose_files, find_compose_files_with};
pub use fold::built::UNBUILT_IMAGE;
pub use jaco_model::{
    diagnostic::{Diagnostic, DiagnosticTopic, Severity},
    model::is_time_zone,
};
pub use naming::{
    ComposeProject, compose_project, default_jaco, deployment_name, is_compose, read_deployment,
    rename_deployment,
};
pub use normalize::{normalize, read_variable};
pub use options::ResolveOptions;
#[doc(hidden)]
pub use options::read_env_texts;
pub use preview::{PreviewRequest, list_preview_variables};
pub use privilege::{HostRight, host_rights, name_rights, privileges};
pub use render::render;
use report::ProblemList;
pub use schema::{schema, shaped};
pub use text::{TextProblem, decode_text};
pub use traefik::{check_traefik_config, mask_traefik_config};
pub use volumes::{
    BoundMount, BoundSource, BoundVolume, DeclaredVolume, PathMount, PathProposal, StorageBindings,
    StorageRequest, delivery_reference,
};

use jaco_model::{
    error::ErrorCode,
    model::{BindAllowlist, DeploymentDefinition, Digest, FileId, NodeName},
};

/// A file as text.
#[derive(Clone, PartialEq, Eq)]
pub struct Source {
    /// Its name in messages.
    pub name: String,
    /// Its content.
    pub text: String,
}

/// One of the two files of a manifest.
#[derive(Debug, Clone, Copy, PartialEq, Eq, serde::Serialize)]
#[serde(rename_all = "snake_case")]
pub enum ManifestFile {
    /// `jaco.yaml`.
    Jaco,
    /// The compose file.
    Compose,
}

/// Access to the files next to the manifest. Only the client has them.
pub trait Files {
    /// Reads a text file. `path` is absolute if [`Files::directory`] knows the directory of the manifest file that
    /// names it; otherwise it is as written there.
    ///
    /// # Errors
    /// [`FileProblem`] with the reason why it cannot be read.
    fn read(&self, path: &str) -> Result<String, FileProblem>;

    /// Reads a file that need not be text.
    ///
    /// # Errors
    /// [`FileProblem`] with the reason why it cannot be read.
    fn read_bytes(&self, path: &str) -> Result<Vec<u8>, FileProblem> {
        self.read(path).map(String::into_bytes)
    }

    /// Returns the names in a directory, or `None` if the path is not one or cannot be read.
    fn list(&self, _path: &str) -> Option<Vec<String>> {
        None
    }

    /// Returns true if a file is executable. A secret or config with its content is then executable, too.
    fn is_executable(&self, _path: &str) -> bool {
        false
    }

    /// Returns the kind of the object at a path of this machine that a service mounts.
    fn look_at(&self, _path: &str) -> ClientPath {
        ClientPath::Unknown
    }

    /// Packs a file or directory that a service mounts, and returns the digest under which it will be sent to the
    /// cluster. With `for_volume`, files keep their owners and permissions, because a container will write to them.
    ///
    /// # Errors
    /// [`PackProblem`] with the reason why it cannot be sent.
    fn pack(&self, _path: &str, _for_volume: bool) -> Result<Digest, PackProblem> {
        Err(PackProblem::Missing)
    }

    /// Returns the absolute path of the directory of a manifest file. If it is unknown, the paths of bind mounts
    /// must be absolute.
    fn directory(&self, _of: ManifestFile) -> Option<String> {
        None
    }
}

/// The kind of the object at a path of the machine on which a manifest is resolved.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum ClientPath {
    /// The caller has no access to the file system.
    Unknown,
    /// There is no such path.
    Missing,
    /// A file.
    File,
    /// An empty directory.
    EmptyDirectory,
    /// A directory that is not empty.
    Directory,
    /// A socket, pipe or device.
    Special,
}

/// The reason why a file or directory cannot be sent to the cluster; the end of a sentence.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum PackProblem {
    /// It does not exist.
    #[error("does not exist")]
    Missing,
    /// It is larger than [`MAX_CONTENT_BYTES`](jaco_model::model::MAX_CONTENT_BYTES).
    #[error("is larger than 16 MiB, the limit for files of a manifest")]
    TooLarge,
    /// The operating system returned an error.
    #[error("cannot be read: {0}")]
    Unreadable(String),
}

/// The reason why a file next to the manifest cannot be read; the end of a sentence.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum FileProblem {
    /// It does not exist.
    #[error("does not exist")]
    NotFound,
    /// It is not UTF-8.
    #[error("is not valid UTF-8")]
    NotText,
    /// The operating system returned an error.
    #[error("cannot be read: {0}")]
    Unreadable(String),
}

/// Access to no files: every file is missing.
impl Files for () {
    fn read(&self, _: &str) -> Result<String, FileProblem> {
        Err(FileProblem::NotFound)
    }
}

/// A manifest that does not depend on files or variables of the client any more.
#[derive(Clone, PartialEq, Eq)]
pub struct Resolved {
    /// The resulting document.
    pub document: DeploymentDefinition,
    /// The `jaco.yaml` to send, without variables.
    pub jaco: String,
    /// The compose file to send, with other files inserted and without variables and aliases.
    pub compose: String,
    /// Things that are accepted but probably not intended.
    pub warnings: Vec<Diagnostic>,
}

// Manifests may contain secrets, so only names and sizes are shown.
impl fmt::Debug for Source {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Source({:?}, {} bytes)", self.name, self.text.len())
    }
}
impl fmt::Debug for Resolved {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Resolved({}, {} warnings)", self.document.deployment, self.warnings.len())
    }
}
/// Resolves a manifest on the client, without variables of the shell and for a cluster with an empty
/// `bind_allowlist`.
///
/// # Errors
/// All problems of both files, with warnings: those of `jaco.yaml` first, each ordered by position.
pub fn resolve(
    jaco: &Source,
    compose: &Source,
    files: &dyn Files,
) -> Result<Resolved, Vec<Diagnostic>> {
    resolve_with(jaco, compose, files, &ResolveOptions::default())
}

/// Does the same as [`resolve`], for a cluster with this `bind_allowlist`.
///
/// # Errors
/// The same as [`resolve`].
pub fn resolve_allowing(
    jaco: &Source,
    compose: &Source,
    files: &dyn Files,
    allowed: &BindAllowlist,
) -> Result<Resolved, Vec<Diagnostic>> {
    let options = ResolveOptions { bind_allowlist: allowed.clone(), ..ResolveOptions::default() };
    resolve_with(jaco, compose, files, &options)
}

/// Resolves a manifest on the client with everything that Compose uses: further compose files and the
/// variables of the shell.
///
/// # Errors
/// The same as [`resolve`].
pub fn resolve_with(
    jaco: &Source,
    compose: &Source,
    files: &dyn Files,
    options: &ResolveOptions,
) -> Result<Resolved, Vec<Diagnostic>> {
    let (mut resolved, left_out) =
        unused::retry_without(|unused| resolve_once(jaco, compose, files, options, unused))?;
    resolved.warnings.extend(left_out);
    Ok(resolved)
}

fn resolve_once(
    jaco: &Source,
    compose: &Source,
    files: &dyn Files,
    options: &ResolveOptions,
    unused: &mut unused::UnusedEntries,
) -> Result<Resolved, Vec<Diagnostic>> {
    let mut folded = None;
    let mut resolved_jaco = None;
    // Before an apply, the cluster itself reports the rights that the caller lacks.
    let rights_beyond = options.checks_only.then_some(&options.bind_allowlist);
    let traefik_config = options.traefik_config.as_deref();
    let how = ReadOptions {
        tags: yaml::Tags::Merging,
        rights_beyond,
        storage: None,
        traefik_config,
        client: Some((files, options)),
    };
    let (checked, _) = run(jaco, compose, how, |draft, root, jaco_report, report| {
        // An unreadable jaco.yaml may name the file of variables, so the variables are unknown.
        let variables = draft.and_then(|draft| draft.variables.clone());
        fold::fold(root, draft, options, (variables, files), unused, report);
        unused.attach(root);
        if let Some(draft) = draft {
            pages::attach(root, draft, files, jaco_report);
            resolved_jaco.clone_from(&draft.resolved_text);
        }
        if let Some(spec) = &options.preview {
            preview::attach(root, spec);
        }
        let text = yaml::to_json(root);
        if text.len() > yaml::MAX_BYTES {
            let message = "with aliases, variables and other files, the file is larger than 4 MiB";
            report.coded(ErrorCode::ParseFailed, root.mark, message, None);
        }
        folded = Some(text);
    })?;
    Ok(Resolved {
        document: checked.document,
        jaco: resolved_jaco.unwrap_or_else(|| jaco.text.clone()),
        compose: folded.unwrap_or_default(),
        warnings: checked.warnings,
    })
}

fn check_resolved(
    jaco: &Source,
    compose: &Source,
    storage: Option<&StorageBindings>,
    traefik_config: Option<&str>,
) -> Result<(Checked, compose::ComposeDraft), Vec<Diagnostic>> {
    let how = ReadOptions {
        tags: yaml::Tags::Plain,
        rights_beyond: None,
        storage,
        traefik_config,
        client: None,
    };
    let mut result = run(jaco, compose, how, |draft, root, _, report| {
        if let Some(draft) = draft {
            report.set_usage(&unused::find_in_resolved(root, draft));
        }
    });
    let found = match &mut result {
        Ok((checked, _)) => &mut checked.warnings,
        Err(problems) => problems,
    };
    // Lines that may contain a password are not quoted.
    for problem in found.iter_mut() {
        let near = [&problem.path, &problem.source];
        if near.iter().any(|text| text.contains("basic_auth")) {
            problem.source.clear();
        }
    }
    // The resolved compose file contains values from other files and variables, which may be secret.
    for problem in found.iter_mut().filter(|p| p.file == compose.name) {
        problem.source.clear();
    }
    result
}

/// Returns a resolved compose file in which a service of an inactive profile is enabled for a one-off task.
#[must_use]
pub fn enable_for_task(compose: &Source, service: &str) -> Source {
    let text = without_bom(&compose.text);
    let Some(mut root) = yaml::read(text, &mut ProblemList::new(&compose.name, text)) else {
        return compose.clone();
    };
    fold::profiles::enable_for_task(&mut root, service);
    Source { name: compose.name.clone(), text: yaml::to_json(&root) }
}

/// Reports the hosts in `jaco.yaml` that are not members of the cluster.
#[must_use]
pub fn unknown_hosts(jaco: &Source, members: &BTreeSet<NodeName>) -> Vec<Diagnostic> {
    let text = without_bom(&jaco.text);
    let mut found = ProblemList::new(&jaco.name, text);
    let mut ignored = ProblemList::new(&jaco.name, text);
    let Some(root) = yaml::read(text, &mut ignored) else { return Vec::new() };
    let Some(yaml::Value::List(services)) = root.get("services").map(|n| &n.value) else {
        return Vec::new();
    };
    for (index, service) in services.iter().enumerate() {
        let Some(yaml::Value::List(hosts)) = service.get("hosts").map(|n| &n.value) else {
            continue;
        };
        for (at, host) in hosts.iter().enumerate() {
            let name = host.as_text().unwrap_or_default();
            if NodeName::new(name).is_ok_and(|n| !members.contains(&n)) {
                found.within(&format!("services[{index}].hosts[{at}]"), |report| {
                    report.once(format!("unknown host {name}"), host.mark, |report| {
                        let message = format!("no member of the cluster is named `{name}`");
                        let known = members.iter().map(NodeName::as_str);
                        let hint = suggest::hint(report, name, "the members", known);
                        report.coded(ErrorCode::UnknownHost, host.mark, message, hint);
                    });
                });
            }
        }
    }
    found.finish()
}

/// Reports the secrets and configs in a valid manifest that the cluster does not have, each with its position.
#[must_use]
pub fn missing_files(compose: &Source, missing: &BTreeSet<FileId>) -> Vec<Diagnostic> {
    let text = without_bom(&compose.text);
    let mut found = ProblemList::new(&compose.name, text);
    let Some(root) = yaml::read(text, &mut ProblemList::new(&compose.name, text)) else {
        return Vec::new();
    };
    for id in missing {
        let all = format!("{}s", id.kind);
        let Some(yaml::Value::Map(entries)) = root.get(&all).map(|n| &n.value) else { continue };
        for entry in entries {
            let external = entry.value.get("external");
            let name = entry.value.get("name").or_else(|| external?.get("name"));
            let name = name.and_then(yaml::YamlNode::as_text).unwrap_or(&entry.key);
            if external.is_none() || id.name != *name {
                continue;
            }
            found.within(&format!("{all}.{}", entry.key), |report| {
                let message = format!("the cluster has no {} named `{}`", id.kind, id.name);
                let hint = format!("set it: `jaco {} set {}`", id.kind, id.name);
                report.coded(ErrorCode::SecretNotFound, entry.mark, message, Some(hint));
            });
        }
    }
    let mut found = found.finish();
    // As in `check`, the lines may contain secret values.
    for problem in found.iter_mut() {
        problem.source.clear();
    }
    found
}

/// Lists every key of both files with its treatment, from the tables that the parser uses.
#[must_use]
pub fn supported() -> Vec<Supported> {
    jaco::describe().into_iter().chain(of_compose()).collect()
}

/// Lists every key of a compose file.
fn of_compose() -> Vec<Supported> {
    compose::describe().into_iter().chain(fold::describe()).collect()
}

fn without_bom(text: &str) -> &str {
    text.strip_prefix('\u{feff}').unwrap_or(text)
}

/// Options for reading a manifest.
struct ReadOptions<'a> {
    /// The treatment of YAML tags.
    tags: yaml::Tags,
    /// The allowlist of host directories, if warnings must list the rights that the manifest requires.
    rights_beyond: Option<&'a BindAllowlist>,
    /// The storage that the cluster has chosen.
    storage: Option<&'a StorageBindings>,
    /// The cluster's setting of this name.
    traefik_config: Option<&'a str>,
    /// The sources of variables, which only the client has.
    client: Option<(&'a dyn Files, &'a ResolveOptions)>,
}

/// Reads both files, calls `fold` to change the tree of the compose file, decodes both and merges them.
fn run(
    jaco: &Source,
    compose: &Source,
    ReadOptions { tags, rights_beyond, storage, traefik_config, client }: ReadOptions<'_>,
    fold: impl FnOnce(
        Option<&jaco::JacoDraft>,
        &mut yaml::YamlNode,
        &mut ProblemList<'_>,
        &mut ProblemList<'_>,
    ),
) -> Result<(Checked, compose::ComposeDraft), Vec<Diagnostic>> {
    let jaco_text = without_bom(&jaco.text);
    let compose_text = without_bom(&compose.text);
    let mut jaco_report = ProblemList::new(&jaco.name, jaco_text);
    let mut compose_report = ProblemList::new(&compose.name, compose_text);
    let mut jaco_draft = yaml::read(jaco_text, &mut jaco_report).map(|root| match client {
        Some((files, options)) => {
            jaco::resolve(root, files, options, &mut jaco_report, &mut compose_report)
        }
        None => jaco::decode(&root, &mut jaco_report),
    });
    let compose_root = yaml::read_file(0, compose_text, tags, &mut compose_report);
    let compose_draft = compose_root.map(|mut root| {
        fold(jaco_draft.as_ref(), &mut root, &mut jaco_report, &mut compose_report);
        let preview = preview::detach(&mut root, jaco_draft.as_ref(), &mut compose_report);
        let mut draft =
            compose::ComposeDraft { preview, ..compose::decode(&root, &mut compose_report) };
        if let Some(jaco) = &mut jaco_draft {
            draft.pages = pages::read(&root, jaco, &mut jaco_report);
            let context = traefik::LabelContext { root: &root, setting: traefik_config };
            traefik::add_routes(jaco, &mut draft, context, &mut compose_report);
            preview::isolate_storage(jaco, &mut draft, &mut compose_report);
        }
        if let Some(bindings) = storage {
            volumes::bind(&mut draft, bindings);
        }
        draft
    });
    let document = match (&jaco_draft, &compose_draft) {
        (Some(jaco), Some(compose)) => {
            merge::merge(jaco, compose, rights_beyond, &mut jaco_report, &mut compose_report)
        }
        _ => None,
    };
    let mut found = jaco_report.finish();
    found.extend(compose_report.finish());
    match document.zip(compose_draft) {
        Some((document, draft)) if found.iter().all(|d| d.severity == Severity::Warning) => {
            let has_label_routes = draft.has_label_routes;
            Ok((Checked { document, warnings: found, has_label_routes }, draft))
        }
        _ => Err(found),
    }
}
