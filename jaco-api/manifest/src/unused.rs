//! Leaves out the declarations that are invalid but unused.
//!
//! Compose drops inactive services, and whatever only they refer to, before it creates anything.
//! People therefore keep macvlan networks, secrets without a file and tools without their variables
//! in files that work.

use std::collections::BTreeSet;

use crate::{
    Diagnostic, Severity,
    jaco::JacoDraft,
    report::cut,
    yaml::{Value, YamlNode},
};

const SECTIONS: [&str; 3] = ["networks", "secrets", "configs"];
/// An attempt reports a repeated mistake only once, and leaving an entry out may break another one.
const MAX_ATTEMPTS: usize = 8;

/// Entries of the top level, by a path such as `networks.lan`.
#[derive(Default)]
pub(super) struct UnusedEntries {
    found: BTreeSet<String>,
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

        self.found.clear();
        for section in SECTIONS.into_iter().chain(["services"]) {
            for entry in entries(section) {
                if !used.contains(&(section, entry.key.as_str())) {
                    self.found.insert(format!("{section}.{}", entry.key));
                }
            }
        }
    }

    /// Returns the unused entry that a problem belongs to.
    fn find_entry(&self, problem: &Diagnostic) -> Option<&String> {
        let path = problem.path.as_str();
        path.match_indices('.')
            .map(|(end, _)| &path[..end])
            .chain([path])
            .find_map(|entry| self.found.get(entry))
    }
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

/// Reads a manifest, and reads it again without the unused entries that have errors. Returns a
/// warning for each of them.
pub(super) fn retry_without<T>(
    mut read: impl FnMut(&mut UnusedEntries) -> Result<T, Vec<Diagnostic>>,
) -> Result<(T, Vec<Diagnostic>), Vec<Diagnostic>> {
    let mut unused = UnusedEntries::default();
    let mut warnings = Vec::new();
    let mut attempts = 0;
    loop {
        let mut problems = match read(&mut unused) {
            Ok(read) => return Ok((read, warnings)),
            Err(problems) => problems,
        };
        attempts += 1;

        let mut may_retry = false;
        if attempts < MAX_ATTEMPTS {
            for error in problems.iter().filter(|problem| problem.severity == Severity::Error) {
                let Some(entry) = unused.find_entry(error).cloned() else { continue };
                let message =
                    format!("`{}` is unused, and left out: {}", cut(&entry), error.message);
                warnings.push(Diagnostic { severity: Severity::Warning, message, ..error.clone() });
                unused.left_out.insert(entry);
                may_retry = true;
            }
        }

        if !may_retry {
            problems.append(&mut warnings);
            return Err(problems);
        }
    }
}
