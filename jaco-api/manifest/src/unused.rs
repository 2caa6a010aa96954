//! Leaves out the declarations that are invalid but unused.
//!
//! Compose drops inactive services, and whatever only they refer to, before it creates anything.
//! People therefore keep macvlan networks, secrets without a file and tools without their variables
//! in files that work.

use std::collections::{BTreeMap, BTreeSet};

use crate::{
    Diagnostic, Severity,
    jaco::JacoDraft,
    report::{cut, list_quoted},
    yaml::{Value, YamlNode},
};

const SECTIONS: [&str; 3] = ["networks", "secrets", "configs"];
/// Leaving an entry out may break another one, and an attempt reports a limited number of problems.
const MAX_ATTEMPTS: usize = 8;
/// The key of a resolved compose file that lists the services that were left out.
const LEFT_OUT_KEY: &str = "x-jaco-left-out";

/// Says for each entry of the top level whether a deployed service needs it, by a path such as
/// `networks.lan`.
#[derive(Clone, Default)]
pub(super) struct EntryUsage(BTreeMap<String, bool>);

impl EntryUsage {
    /// Returns the entry that a path belongs to, if that entry is unused.
    pub(super) fn find_unused(&self, path: &str) -> Option<&str> {
        // A key may contain dots, so the longest match counts.
        let parents = path.rmatch_indices('.').map(|(end, _)| &path[..end]);
        let (entry, is_used) =
            [path].into_iter().chain(parents).find_map(|entry| self.0.get_key_value(entry))?;
        if *is_used { None } else { Some(entry) }
    }
}

/// The unused entries of the top level.
#[derive(Default)]
pub(super) struct UnusedEntries {
    pub(super) usage: EntryUsage,
    /// The unused entries that have errors, by their paths.
    pub(super) left_out: BTreeSet<String>,
}

impl UnusedEntries {
    /// Records the entries of a merged compose file that no deployed service needs.
    pub(super) fn find(
        &mut self,
        model: &YamlNode,
        jaco: &JacoDraft,
        is_active: impl Fn(&YamlNode) -> bool,
    ) {
        let entries = |section| model.get(section).into_iter().flat_map(YamlNode::entries);

        // Each entry is identified by its section and its key.
        let mut used = BTreeSet::from([("networks", "default")]);
        for service in &jaco.services {
            for (network, _) in service.networks.iter().flatten() {
                used.insert(("networks", network.as_str()));
            }
        }

        let named = jaco.list_named_services();
        for service in entries("services") {
            if !is_active(&service.value) && !named.contains(service.key.as_str()) {
                continue;
            }
            used.insert(("services", &service.key));
            if let Some(network) = service.value.get("network_mode").and_then(YamlNode::as_text) {
                used.insert(("networks", network));
            }
            add_references(&service.value, &mut used);
            if let Some(build) = service.value.get("build") {
                add_references(build, &mut used);
            }
        }

        self.usage.0.clear();
        for section in SECTIONS.into_iter().chain(["services"]) {
            for entry in entries(section) {
                let is_used = used.contains(&(section, entry.key.as_str()));
                self.usage.0.insert(format!("{section}.{}", entry.key), is_used);
            }
        }
    }

    /// Names the services that were left out in a compose file, which may have no others.
    pub(super) fn attach(&self, root: &mut YamlNode) {
        let services = self.left_out.iter().filter_map(|entry| entry.strip_prefix("services."));
        let names = Vec::from_iter(services).join(",");
        if !names.is_empty() {
            root.set_text(LEFT_OUT_KEY, names);
        }
    }
}

/// Finds the unused entries of a resolved compose file, in which only inactive services still have
/// profiles.
pub(super) fn find_in_resolved(root: &YamlNode, jaco: &JacoDraft) -> EntryUsage {
    let mut unused = UnusedEntries::default();
    unused.find(root, jaco, |service| service.get("profiles").is_none_or(|p| p.items().is_empty()));
    unused.usage
}

/// Returns the services that were left out of a resolved compose file.
pub(super) fn read_left_out(root: &YamlNode) -> BTreeSet<String> {
    let names = root.get(LEFT_OUT_KEY).and_then(YamlNode::as_text);
    names.into_iter().flat_map(|names| names.split(',')).map(str::to_owned).collect()
}

/// Adds the networks, secrets and configs that a service or a build refers to.
fn add_references<'a>(user: &'a YamlNode, used: &mut BTreeSet<(&'a str, &'a str)>) {
    for section in SECTIONS {
        if let Some(references) = user.get(section) {
            used.extend(list_names(references).map(|name| (section, name)));
        }
    }
}

fn list_names(references: &YamlNode) -> impl Iterator<Item = &str> {
    let listed =
        references.items().iter().filter_map(|item| item.get("source").unwrap_or(item).as_text());
    listed.chain(references.entries().iter().map(|entry| entry.key.as_str()))
}

/// Removes the entries of a section that are left out.
pub(super) fn remove(section: &str, node: &mut YamlNode, left_out: &BTreeSet<String>) {
    if !left_out.is_empty()
        && let Value::Map(entries) = &mut node.value
    {
        entries.retain(|entry| !left_out.contains(&format!("{section}.{}", entry.key)));
    }
}

/// Reads a manifest, and reads it again without the unused entries that have errors. Returns one
/// warning for all of them.
pub(super) fn retry_without<T>(
    mut read: impl FnMut(&mut UnusedEntries) -> Result<T, Vec<Diagnostic>>,
) -> Result<(T, Option<Diagnostic>), Vec<Diagnostic>> {
    let mut unused = UnusedEntries::default();
    let mut first = None;
    let mut attempts = 0;
    loop {
        let mut problems = match read(&mut unused) {
            Ok(read) => return Ok((read, first.map(|first| warn(first, &unused.left_out)))),
            Err(problems) => problems,
        };
        attempts += 1;

        let mut may_retry = false;
        if attempts < MAX_ATTEMPTS {
            for error in problems.iter().filter(|problem| problem.severity == Severity::Error) {
                let Some(entry) = unused.usage.find_unused(&error.path) else { continue };
                first.get_or_insert_with(|| (entry.to_owned(), error.clone()));
                unused.left_out.insert(entry.to_owned());
                may_retry = true;
            }
        }

        if !may_retry {
            problems.extend(first.map(|first| warn(first, &unused.left_out)));
            return Err(problems);
        }
    }
}

/// Turns the error of the first entry that was left out into a warning that names all of them.
fn warn((entry, error): (String, Diagnostic), left_out: &BTreeSet<String>) -> Diagnostic {
    let mut message = format!("`{}` is unused, and left out: {}", cut(&entry), error.message);
    let others: Vec<&str> = left_out.iter().map(String::as_str).filter(|e| *e != entry).collect();
    if !others.is_empty() {
        message.push_str(&format!("; also left out: {}", list_quoted(&others)));
    }
    Diagnostic { severity: Severity::Warning, message, ..error }
}
