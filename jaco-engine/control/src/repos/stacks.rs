//! Reads the manifests in a commit, as `jaco apply` would read them in a clone.

use std::{
    collections::{BTreeMap, BTreeSet},
    path::Path,
    sync::Arc,
    time::Duration,
};

use jaco_client::{Error, Manifest, TraefikConfig};
use jaco_git::{BuildRecipe, CommitFiles, CommitTree, run_blocking};
use jaco_manifest::{
    COMPOSE_FILE_NAMES, DiagnosticTopic, UNBUILT_IMAGE,
    builds::{list_buildable, share_images},
};
use jaco_model::{
    error::ApiError,
    model::{BindAllowlist, DeploymentName, GitCommit, RepoName},
};
use jaco_state::{
    repos::{EarlierDigest, FoundStack, name_preview},
    state::{StackFingerprint, covers},
};
use serde_json::Value as Json;

use super::{
    NodeRepos,
    messages::{Redactor, describe_error},
};
use crate::admission::repos::{RepoConfig, create_principal, unreadable};

const MAX_STACKS: usize = 200;
/// Keeps the digest of a manifest apart from an [`EarlierDigest`], which covers less.
const MANIFEST_DIGEST_VERSION: u32 = 2;
/// The longest lifetime that a preview can have. Usually its branch is deleted long before.
const PREVIEW_TTL: Duration = Duration::from_hours(90 * 24);

/// A directory of a commit.
pub(super) struct ParsedStack {
    pub(super) facts: FoundStack,
    /// Absent if it is invalid.
    pub(super) manifest: Option<StackManifest>,
}

/// A valid manifest, whose built images are still placeholders.
pub(super) struct StackManifest {
    pub(super) deployment: DeploymentName,
    /// The newest commit of its branch.
    pub(super) head: GitCommit,
    pub(super) manifest: Manifest,
    /// The compose file in long form.
    pub(super) document: Json,
    pub(super) recipes: BTreeMap<String, BuildRecipe>,
    pub(super) redactor: Redactor,
    pub(super) has_unset_variables: bool,
}

impl StackManifest {
    pub(super) fn list_services(&self) -> BTreeSet<String> {
        self.document["services"]
            .as_object()
            .into_iter()
            .flat_map(|services| services.keys().cloned())
            .collect()
    }
}

/// Reads the stacks of one commit.
pub(super) struct StackReader {
    repo: RepoName,
    config: RepoConfig,
    tree: Arc<CommitTree>,
    root_name: String,
    preview: Option<String>,
    traefik_config: TraefikConfig,
    variables: BTreeMap<String, String>,
    sops_key: Result<String, &'static str>,
}

fn describe(error: impl Into<Error>) -> String {
    describe_error(&error.into())
}

impl StackReader {
    pub(super) async fn new(
        node: &NodeRepos,
        name: &RepoName,
        config: &RepoConfig,
        tree: CommitTree,
        preview: Option<&str>,
    ) -> Result<Self, ApiError> {
        let RepoConfig { settings, secrets } = config;
        let gets_secrets = preview.is_none() || settings.preview_secrets;
        let mut variables = if gets_secrets { secrets.variables.clone() } else { BTreeMap::new() };
        if preview.is_some() {
            variables.extend(secrets.preview_variables.clone());
        }
        let sops_key = match secrets.sops_key.as_str() {
            "" => Err("store the key with `jaco repo set NAME --sops-key-file FILE`"),
            _ if !gets_secrets => Err("a preview gets the key only with `--preview-secrets`"),
            key => Ok(key.to_owned()),
        };

        let client = node.connect(create_principal(name, settings));
        Ok(Self {
            traefik_config: client.traefik_config().await.map_err(unreadable)?,
            repo: name.clone(),
            config: config.clone(),
            tree: Arc::new(tree),
            root_name: config.url()?.directory_name().to_owned(),
            preview: preview.map(str::to_owned),
            variables,
            sops_key,
        })
    }

    /// Reads all matching directories.
    pub(super) async fn read_all(self) -> Result<BTreeMap<String, ParsedStack>, ApiError> {
        run_blocking(move || {
            let paths = self.list_directories()?;
            Ok(paths.into_iter().map(|path| (path.to_owned(), self.read(path))).collect())
        })
        .await
    }

    fn list_directories(&self) -> Result<Vec<&str>, ApiError> {
        let is_selected = self.config.compile_paths(self.preview.is_some())?;
        let has_manifest = |path: &&str| {
            let mut names = COMPOSE_FILE_NAMES.into_iter().chain(["jaco.yaml"]);
            names.any(|name| self.tree.may_contain(&Path::new(path).join(name)))
        };

        let selected = self.tree.list_directories().filter(|path| is_selected(path));
        let paths = Vec::from_iter(selected.filter(has_manifest));
        if paths.len() > MAX_STACKS {
            return Err(unreadable(format!("more than {MAX_STACKS} directories match `--path`")));
        }
        Ok(paths)
    }

    /// Reads one directory. This blocks.
    pub(super) fn read(&self, path: &str) -> ParsedStack {
        let tree = Arc::clone(&self.tree);
        let files = Arc::new(CommitFiles::new(tree, &self.root_name, self.sops_key.clone()));
        let digest_inputs = || self.config.digest(&(files.digest_used(), &self.variables));
        let mut facts = FoundStack {
            deployment: None,
            fingerprint: StackFingerprint { inputs: digest_inputs(), manifest: None },
            earlier_digest: None,
            builds: BTreeMap::new(),
            error: None,
        };

        let result = self.parse(&files, path, &mut facts);
        facts.fingerprint.inputs = digest_inputs();
        if let Err(error) = &result {
            facts.error = Some(Redactor::new(&self.variables, &files).redact(error));
        }
        ParsedStack { facts, manifest: result.ok() }
    }

    /// Checks a manifest, and fills in its facts as far as it gets.
    fn parse(
        &self,
        files: &Arc<CommitFiles>,
        path: &str,
        facts: &mut FoundStack,
    ) -> Result<StackManifest, String> {
        let mut manifest = self.open_manifest(files, path)?;
        let deployment = manifest.deployment().map_err(describe)?;
        facts.deployment = Some(deployment.clone());

        let document = manifest.normalize().map_err(describe)?;
        let recipes = self.read_recipes(files, &manifest, &document)?;
        let placeholders = recipes.keys().map(|name| (name.clone(), UNBUILT_IMAGE.to_owned()));
        manifest.set_images(share_images(&document, &placeholders.collect()));
        let checked = manifest.check(&BindAllowlist::default()).map_err(describe)?;

        // Only the compose file has the services of inactive profiles.
        let digested = (MANIFEST_DIGEST_VERSION, &checked.document, &checked.compose);
        facts.fingerprint.manifest = Some(self.config.digest(&digested));
        facts.earlier_digest = Some(EarlierDigest::new(checked.document, |document| {
            self.config.digest(&(document, &checked.compose))
        }));
        for (service, recipe) in &recipes {
            let platform = &document["services"][service]["platform"];
            facts.builds.insert(service.clone(), self.config.digest(&(recipe.digest(), platform)));
        }

        let head = self.tree.commit().clone();
        let redactor = Redactor::new(&self.variables, files);
        let has_unset_variables = checked
            .warnings
            .iter()
            .any(|warning| warning.topic == Some(DiagnosticTopic::UnsetVariable));
        Ok(StackManifest {
            deployment,
            head,
            manifest,
            document,
            recipes,
            redactor,
            has_unset_variables,
        })
    }

    fn open_manifest(&self, files: &Arc<CommitFiles>, path: &str) -> Result<Manifest, String> {
        let mut variables = self.variables.clone();
        variables.insert("PWD".to_owned(), files.locate(path));
        // Paths with `~` then fail like all others outside the repository.
        variables.entry("HOME".to_owned()).or_insert_with(|| "/home".to_owned());

        let options = Manifest::options().confine(files.clone(), variables);
        let options = options.prefer_variables(!self.variables.is_empty());
        let mut manifest = options.read(path).map_err(describe)?;
        manifest.set_traefik_config(&self.traefik_config);

        let name = manifest.deployment().map_err(describe)?;
        let permitted = &self.config.settings.deployments;
        if !covers(permitted, name.as_str()) {
            let permitted = permitted.join(",");
            return Err(format!(
                "{path} defines {name}, but `--deployments` permits only {permitted}"
            ));
        }
        if let Some(branch) = &self.preview {
            manifest
                .set_preview(&name_preview(name.as_str(), branch), PREVIEW_TTL)
                .map_err(describe)?;
        }
        Ok(manifest)
    }

    fn read_recipes(
        &self,
        files: &CommitFiles,
        manifest: &Manifest,
        document: &Json,
    ) -> Result<BTreeMap<String, BuildRecipe>, String> {
        let may_build = self.config.settings.allow_builds;
        let directory = manifest.compose_directory().unwrap_or(Path::new("."));
        let mut recipes = BTreeMap::new();
        for (name, service) in list_buildable(document) {
            let can_pull = service["image"].is_string() && service["pull_policy"] != "build";
            if can_pull && (!may_build || service["pull_policy"] == "always") {
                continue;
            }
            if !may_build {
                return Err(format!(
                    "service {name} has `build`; `jaco repo set {} --allow-builds` permits this",
                    self.repo
                ));
            }

            let recipe = BuildRecipe::read(files, directory, document, name, |variable| {
                manifest.variable(variable)
            });
            let recipe = recipe.map_err(|problem| format!("cannot build {name}: {problem}"))?;
            recipes.insert(name.clone(), recipe);
        }
        Ok(recipes)
    }
}
