//! Makes a compose file independent of the client: inserts other files (`extends`, `include`, overrides, env files),
//! replaces variables and resolves relative paths.
//!
//! In: the tree of the compose file. Out: the same tree, changed. This runs exactly once, on the client: replacing
//! variables twice would change values with a `$`.

pub(crate) mod built;
mod client_mounts;
mod contents;
mod env_files;
mod extends;
mod import;
mod include;
mod known;
mod load;
mod modes;
mod overlay;
pub(super) mod paths;
pub(crate) mod profiles;
mod project;
mod sent;
mod traefik;
pub(crate) mod unset;
mod variables;

use std::rc::Rc;

pub(super) use known::ProjectVariables;
use load::{Folding, ParsedComposeFile};
pub(super) use project::{DEFAULT_ENV_FILE, project_variables, warn_shell_differs};

use super::{
    Files, ResolveOptions,
    fields::Supported,
    interpolate::Variables as _,
    jaco::JacoDraft,
    report::{Mark, ProblemList},
    unused::{self, UnusedEntries},
    yaml::{MappingEntry, Value, YamlNode},
};

/// The context of a compose file: its variables, and the files that include it.
struct FileContext {
    /// The number that identifies the scope.
    number: usize,
    known: Option<Rc<ProjectVariables>>,
    /// The chain of files that include each other, down to this one.
    chain: Vec<String>,
}

/// Lists every key of the mappings that are decoded here.
pub(super) fn describe() -> impl Iterator<Item = Supported> {
    let mappings = extends::LONG.describe().chain(include::LONG.describe());
    mappings.chain(env_files::LONG.describe())
}

/// Inserts other files, replaces variables, and decides about each path of this machine: send its content, or mount
/// it on the nodes. The override files are merged into `root` in their order. Without `known`, values with variables
/// are not checked any further.
pub(super) fn fold(
    root: &mut YamlNode,
    jaco: Option<&JacoDraft>,
    options: &ResolveOptions,
    (known, files): (Option<ProjectVariables>, &dyn Files),
    unused: &mut UnusedEntries,
    report: &mut ProblemList<'_>,
) {
    let (mut folding, scope) = merge_files(root, jaco, options, (known, files), unused, report);
    if let Some(known) = &scope.known {
        profiles::activate(root, known);
    }
    built::set_images(root, options);
    folding.contents(root, &scope, options.checks_only, report);
    modes::set_modes(root, &folding.executable);
    folding.read_seccomp_profiles(root, options.checks_only, report);
    if jaco.is_some_and(|jaco| jaco.routes_from_labels.is_some()) {
        folding.attach_traefik_files(root);
    }
    folding.send_client_paths(
        root,
        jaco.and_then(|jaco| jaco.deployment.as_ref()),
        options,
        report,
    );
}

/// Does the same for display on this machine: paths of files and directories stay in place.
pub(super) fn fold_keeping_files(
    root: &mut YamlNode,
    jaco: &JacoDraft,
    options: &ResolveOptions,
    (known, files): (Option<ProjectVariables>, &dyn Files),
    unused: &mut UnusedEntries,
    report: &mut ProblemList<'_>,
) {
    let (mut folding, scope) =
        merge_files(root, Some(jaco), options, (known, files), unused, report);
    profiles::remove_inactive(root, scope.known.as_deref());
    env_files::build_arg_names(root, scope.known.as_deref(), &mut folding.inserted_bytes, report);
    folding.absolute_files(root);
}

/// Merges a compose file with its override files and everything that they include into one document.
fn merge_files<'f>(
    root: &mut YamlNode,
    jaco: Option<&JacoDraft>,
    options: &ResolveOptions,
    (known, files): (Option<ProjectVariables>, &'f dyn Files),
    unused: &mut UnusedEntries,
    report: &mut ProblemList<'_>,
) -> (Folding<'f>, FileContext) {
    let home = known.as_ref().and_then(|known| known.value("HOME")).unwrap_or_default().to_owned();
    let mut folding = Folding::new(files, report.file(), home);
    folding.left_out.clone_from(&unused.left_out);
    // Until the files are merged, only an earlier attempt can say what is unused.
    report.set_usage(&unused.usage);
    folding.interpolation.host_paths.clone_from(&options.host_paths);
    let start = YamlNode::null(root.mark);
    let main = ParsedComposeFile {
        index: 0,
        path: folding.main(),
        root: Rc::new(std::mem::replace(root, start)),
    };
    let scope =
        FileContext { number: 0, known: known.map(Rc::new), chain: vec![main.path.clone()] };
    let mut all = vec![main];
    for source in &options.overrides {
        match folding.open_override(source, report) {
            Some(file) => all.push(file),
            None => report.mark_incomplete(),
        }
    }
    *root = folding.model(&all, &scope, report);
    if let Some(service) = &options.task {
        profiles::enable_for_task(root, service.as_str());
    }
    if let Some(jaco) = jaco {
        unused.find(root, jaco, |service| profiles::is_active(service, scope.known.as_deref()));
        report.set_usage(&unused.usage);
    }
    if let Some(known) = &scope.known {
        folding.interpolation.unset.warn(root, known.file(), report);
    }
    folding.finish(root, &scope, report);
    (folding, scope)
}

/// Merges two documents of one compose file, as if the second were an override file.
pub(crate) fn merge_documents(
    base: YamlNode,
    next: YamlNode,
    report: &mut ProblemList<'_>,
) -> YamlNode {
    if next.is_null() { base } else { overlay::files(overlay::without_tags(base), next, report) }
}

impl Folding<'_> {
    /// Merges compose files, each with the files that it includes.
    fn model(
        &mut self,
        files: &[ParsedComposeFile],
        scope: &FileContext,
        report: &mut ProblemList<'_>,
    ) -> YamlNode {
        let mut model: Option<YamlNode> = None;
        for file in files {
            let mut next = self.one_file_model(file, scope, report);
            if let Some(include) = next.take("include") {
                next = self.merge_over_included(next, &include.value, scope, report);
            }
            model = Some(match model {
                None => next,
                Some(base) => overlay::files(overlay::without_tags(base), next, report),
            });
        }
        let mut model =
            overlay::without_tags(model.unwrap_or_else(|| YamlNode::null(Mark::default())));
        if let Some(Value::Map(services)) = model.get_mut("services").map(|n| &mut n.value) {
            for service in services.iter_mut() {
                self.absolute_binds(&mut service.value);
            }
        }
        self.absolute_devices(&mut model);
        model
    }

    /// Resolves the variables and the `extends` of one file.
    fn one_file_model(
        &mut self,
        file: &ParsedComposeFile,
        scope: &FileContext,
        report: &mut ProblemList<'_>,
    ) -> YamlNode {
        let YamlNode { mark, merging, .. } = *file.root;
        let Value::Map(entries) = &file.root.value else {
            let mut root = YamlNode::clone(&file.root);
            self.variables(&mut root, scope, report);
            return root;
        };
        let mut out = Vec::with_capacity(entries.len());
        for entry in entries {
            let value = match &entry.value.value {
                Value::Map(services) if entry.key == "services" => {
                    self.services(file, services, &entry.value, scope, report)
                }
                _ => {
                    let mut value = entry.value.clone();
                    unused::remove(&entry.key, &mut value, &self.left_out);
                    report.within(&entry.key, |report| self.variables(&mut value, scope, report));
                    value
                }
            };
            out.push(MappingEntry { key: entry.key.clone(), mark: entry.mark, value });
        }
        YamlNode { mark, value: Value::Map(out), merging }
    }

    fn services(
        &mut self,
        file: &ParsedComposeFile,
        services: &[MappingEntry],
        node: &YamlNode,
        scope: &FileContext,
        report: &mut ProblemList<'_>,
    ) -> YamlNode {
        let is_kept =
            |service: &&MappingEntry| !self.left_out.contains(&format!("services.{}", service.key));
        let services: Vec<_> = services.iter().filter(is_kept).collect();
        for service in &services {
            self.service(file, service, scope, report);
        }
        // These are not needed again, so they are moved, not copied.
        let built = services.iter().map(|service| {
            let MappingEntry { key, mark, .. } = service;
            let built = self.built.remove(&(file.index, scope.number, key.clone()));
            let value =
                built.map_or_else(|| service.value.clone(), |b| Rc::unwrap_or_clone(b.node));
            MappingEntry { key: key.clone(), mark: *mark, value }
        });
        YamlNode { value: Value::Map(built.collect()), mark: node.mark, merging: node.merging }
    }

    fn variables(
        &mut self,
        node: &mut YamlNode,
        scope: &FileContext,
        report: &mut ProblemList<'_>,
    ) {
        variables::variables(node, scope.known.as_deref(), &mut self.interpolation, report);
    }

    /// Inserts env files and label files, after all merges that can change their paths.
    fn finish(&mut self, model: &mut YamlNode, scope: &FileContext, report: &mut ProblemList<'_>) {
        if let Some(Value::Map(services)) = model.get_mut("services").map(|n| &mut n.value) {
            for MappingEntry { key, value, .. } in services {
                let known = self.known_to("services", key, scope);
                let known = known.as_deref();
                report.within(&format!("services.{key}"), |report| {
                    env_files::env_names(value, known, &mut self.inserted_bytes, report);
                    env_files::hook_env_names(value, known, &mut self.inserted_bytes, report);
                    self.fold_files(value, &env_files::ENV_FILE, known, report);
                    self.fold_files(value, &env_files::LABEL_FILE, known, report);
                });
            }
        }
    }

    /// Returns the variables for an entry: those of the included file that it comes from, or of the project.
    fn known_to(
        &self,
        section: &'static str,
        name: &str,
        scope: &FileContext,
    ) -> Option<Rc<ProjectVariables>> {
        let included = self.included.get(&(section, name.to_owned()));
        included.unwrap_or(&scope.known).clone()
    }
}
