//! Writes the compose files as one document in long form, like `docker compose config`.
//!
//! The result shows the files as they are on this machine, with local paths, not as they are sent to the cluster.

mod service;
mod values;

use serde_json::{Map, Value as Json};

use self::values::{boolean, pairs, plain, text_or_null, truth};
use super::{
    Diagnostic, Files, ResolveOptions, Severity, Source, fold,
    interpolate::Variables as _,
    jaco,
    report::ProblemList,
    unused::{self, UnusedEntries},
    without_bom,
    yaml::{self, Value, YamlNode},
};

/// The sections whose entries have a name in the engine.
const NAMED_SECTIONS: [&str; 4] = ["networks", "volumes", "secrets", "configs"];

/// Writes the compose files of a manifest as one document: inserts other files, replaces variables and writes every
/// value in its long form. Omits services whose profiles are not active.
///
/// # Errors
/// All problems that prevent reading the files.
pub fn normalize(
    jaco: &Source,
    compose: &Source,
    files: &dyn Files,
    options: &ResolveOptions,
) -> Result<Json, Vec<Diagnostic>> {
    Ok(unused::retry_without(|unused| normalize_once(jaco, compose, files, options, unused))?.0)
}

fn normalize_once(
    jaco: &Source,
    compose: &Source,
    files: &dyn Files,
    options: &ResolveOptions,
    unused: &mut UnusedEntries,
) -> Result<Json, Vec<Diagnostic>> {
    let jaco_text = without_bom(&jaco.text);
    let compose_text = without_bom(&compose.text);
    let mut jaco_report = ProblemList::new(&jaco.name, jaco_text);
    let mut report = ProblemList::new(&compose.name, compose_text);
    let draft = yaml::read(jaco_text, &mut jaco_report)
        .map(|root| jaco::resolve(root, files, options, &mut jaco_report, &mut report));
    let root = yaml::read_file(0, compose_text, yaml::Tags::Merging, &mut report);
    let document = root.zip(draft).map(|(mut root, mut draft)| {
        let variables = draft.variables.take();
        fold::fold_keeping_files(
            &mut root,
            &draft,
            options,
            (variables, files),
            unused,
            &mut report,
        );
        let name = draft.deployment.map(|name| name.to_string()).unwrap_or_default();
        let mut document = document(&root, &name);
        escape(&mut document);
        document
    });
    let mut found = jaco_report.finish();
    found.extend(report.finish());
    match document {
        Some(document) if found.iter().all(|d| d.severity == Severity::Warning) => Ok(document),
        _ => Err(found),
    }
}

/// Returns the value of one of the project's variables, or `None` if it is not set or its file is invalid.
#[must_use]
pub fn read_variable(
    jaco: &Source,
    files: &dyn Files,
    options: &ResolveOptions,
    name: &str,
) -> Option<String> {
    let text = without_bom(&jaco.text);
    let mut jaco_report = ProblemList::new(&jaco.name, text);
    let mut report = ProblemList::new("", "");
    let root = yaml::read(text, &mut jaco_report)?;
    let draft = jaco::resolve(root, files, options, &mut jaco_report, &mut report);
    draft.variables?.value(name).map(str::to_owned)
}

/// Doubles every `$`, because a program that reads the document replaces variables.
fn escape(value: &mut Json) {
    match value {
        Json::String(text) if text.contains('$') => *text = text.replace('$', "$$"),
        Json::Array(items) => items.iter_mut().for_each(escape),
        Json::Object(entries) => entries.values_mut().for_each(escape),
        _ => {}
    }
}

fn document(root: &YamlNode, name: &str) -> Json {
    let mut out = Map::new();
    out.insert("name".to_owned(), name.into());
    let Value::Map(sections) = &root.value else { return out.into() };
    let mut used: Vec<(&str, String)> = Vec::new();
    for section in sections {
        let Value::Map(entries) = &section.value.value else {
            if section.key.starts_with("x-") {
                out.insert(section.key.clone(), plain(&section.value));
            }
            continue;
        };
        if section.key == "services" {
            let services = entries.iter().map(|service| {
                let value = service::service(&service.value, &mut used);
                (service.key.clone(), value)
            });
            out.insert("services".to_owned(), Json::Object(services.collect()));
        } else if section.key.starts_with("x-") {
            out.insert(section.key.clone(), plain(&section.value));
        }
    }
    used.sort_unstable();
    used.dedup();
    for section in NAMED_SECTIONS {
        let declared = root.get(section);
        let of_section = used.iter().filter(|(of, _)| *of == section);
        let entries: Map<String, Json> = of_section
            .map(|(_, key)| {
                let entry = declared.and_then(|declared| declared.get(key));
                (key.clone(), resource(section, key, entry, name))
            })
            .collect();
        if !entries.is_empty() {
            out.insert(section.to_owned(), entries.into());
        }
    }
    out.into()
}

/// Writes a network, volume, secret or config with its name in the engine.
fn resource(section: &str, key: &str, entry: Option<&YamlNode>, project: &str) -> Json {
    let mut out = Map::new();
    let external = entry.and_then(|entry| entry.get("external"));
    let is_external =
        external.is_some_and(|e| matches!(e.value, Value::Map(_)) || boolean(e) == Some(true));
    let name = entry.and_then(|entry| entry.get("name")).or_else(|| external?.get("name"));
    let name = name.and_then(YamlNode::as_text).map(str::to_owned);
    let own = || if is_external { key.to_owned() } else { format!("{project}_{key}") };
    out.insert("name".to_owned(), name.unwrap_or_else(own).into());
    if section == "networks" {
        out.insert("ipam".to_owned(), Map::new().into());
    }
    if is_external {
        out.insert("external".to_owned(), true.into());
        return out.into();
    }
    let Some(Value::Map(attributes)) = entry.map(|entry| &entry.value) else { return out.into() };
    for attribute in attributes.iter().filter(|a| !a.value.is_null()) {
        let value = match attribute.key.as_str() {
            "name" | "external" => continue,
            "internal" | "attachable" | "enable_ipv4" | "enable_ipv6" => truth(&attribute.value),
            "labels" | "driver_opts" => pairs(&attribute.value, text_or_null),
            _ => plain(&attribute.value),
        };
        out.insert(attribute.key.clone(), value);
    }
    out.into()
}
