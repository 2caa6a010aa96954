//! Leaves out the declarations that are invalid but unused.
//!
//! Compose drops inactive services, and whatever only they refer to, before it creates anything. People therefore keep macvlan
//! networks, secrets without a file and tools without their variables in files that work.

use std::collections::BTreeSet;

use crate::{
    Diagnostic, Severity,
    jaco::JacoDraft,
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
        let replaced = jaco.services.iter().flat_map(|service| service.networks.iter().flatten());
        let mut used: BTreeSet<_> = replaced.map(|(name, _)| ("networks", name.as_str())).collect();
        used.insert(("networks", "default"));
        let named = jaco.list_named_services();
        for service in
            entries("services").filter(|s| is_active(&s.value) || named.contains(s.key.as_str()))
        {
            used.insert(("services", &service.key));
            used.extend(
                service
                    .value
                    .get("network_mode")
                    .and_then(YamlNode::as_text)
                    .map(|name| ("networks", name)),
            );
            for user in service.value.get("build").into_iter().chain([&service.value]) {
                used.extend(SECTIONS.iter().flat_map(|section| {
                    user.get(section).into_iter().flat_map(list_names).map(|name| (*section, name))
                }));
            }
        }
        let all = SECTIONS
            .into_iter()
            .chain(["services"])
            .flat_map(|section| entries(section).map(move |entry| (section, entry.key.as_str())));
        self.found = all
            .filter(|entry| !used.contains(entry))
            .map(|(section, key)| format!("{section}.{key}"))
            .collect();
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

fn list_names(references: &YamlNode) -> impl Iterator<Item = &str> {
    let listed =
        references.items().iter().filter_map(|item| item.get("source").unwrap_or(item).as_text());
    listed.chain(references.entries().iter().map(|entry| entry.key.as_str()))
}

/// Removes the entries of a section that are left out.
pub(super) fn remove(section: &str, node: &mut YamlNode, left_out: &BTreeSet<String>) {
    if let (Value::Map(entries), false) = (&mut node.value, left_out.is_empty()) {
        entries.retain(|entry| !left_out.contains(&format!("{section}.{}", entry.key)));
    }
}

/// Reads a manifest, and reads it again without the unused entries that have errors. Returns a warning for each of them.
pub(super) fn retry_without<T>(
    mut read: impl FnMut(&mut UnusedEntries) -> Result<T, Vec<Diagnostic>>,
) -> Result<(T, Vec<Diagnostic>), Vec<Diagnostic>> {
    let mut unused = UnusedEntries::default();
    let mut warnings = Vec::new();
    let mut attempts = 0;
    loop {
        let (mut problems, before) = match read(&mut unused) {
            Ok(read) => return Ok((read, warnings)),
            Err(problems) => (problems, warnings.len()),
        };
        attempts += 1;
        for error in problems
            .iter()
            .filter(|problem| problem.severity == Severity::Error && attempts < MAX_ATTEMPTS)
        {
            if let Some(entry) = unused.find_entry(error).cloned() {
                let message = format!(
                    "`{}` is unused, and left out: {}",
                    crate::report::cut(&entry),
                    error.message
                );
                warnings.push(Diagnostic { severity: Severity::Warning, message, ..error.clone() });
                unused.left_out.insert(entry);
            }
        }
        if warnings.len() == before {
            problems.append(&mut warnings);
            return Err(problems);
        }
    }
}
