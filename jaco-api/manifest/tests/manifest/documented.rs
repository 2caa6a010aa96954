//! The tables of keys cover the whole Compose Specification, and the documentation matches them.

use std::{collections::BTreeSet, fmt::Write as _, fs, path::PathBuf};

use jaco_manifest::{Supported, Treatment, supported};
use jaco_model::model::{
    AccessSettings, BackupSettings, EdgeSettings, MonitoringSettings, Settings, UpdateSettings,
};
use serde_json::Value;

/// The JSON schema of the Compose Specification.
const SCHEMA: &str = include_str!("../data/compose-spec.schema.json");

/// Collects the paths of all attributes of a schema. `*` is a name that the user chooses.
fn attributes(root: &Value, node: &Value, path: &str, out: &mut BTreeSet<String>) {
    let below =
        |part: &str| if path.is_empty() { part.to_owned() } else { format!("{path}.{part}") };
    let of = |key: &str| node.get(key).and_then(Value::as_object).into_iter().flatten();
    if let Some(reference) = node.get("$ref").and_then(Value::as_str) {
        let target = root.pointer(reference.trim_start_matches('#')).expect("it is defined");
        attributes(root, target, path, out);
    }
    for (name, schema) in of("properties") {
        out.insert(below(name));
        attributes(root, schema, &below(name), out);
    }
    for (_, schema) in of("patternProperties").filter(|(pattern, _)| *pattern != "^x-") {
        attributes(root, schema, &below("*"), out);
    }
    for key in ["oneOf", "anyOf", "allOf"] {
        for schema in node.get(key).and_then(Value::as_array).into_iter().flatten() {
            attributes(root, schema, path, out);
        }
    }
    for (key, part) in [("items", path.to_owned()), ("additionalProperties", below("*"))] {
        if let Some(schema) = node.get(key).filter(|s| s.is_object()) {
            attributes(root, schema, &part, out);
        }
    }
}

#[test]
fn no_attribute_of_the_specification_is_in_no_table() {
    let schema: Value = serde_json::from_str(SCHEMA).unwrap();
    let mut specified = BTreeSet::new();
    attributes(&schema, &schema, "", &mut specified);
    for deep in ["services.*.image", "services.*.deploy.placement.preferences.spread"] {
        assert!(specified.contains(deep), "{deep}");
    }
    let known: BTreeSet<String> =
        supported().iter().flat_map(|s| s.paths().collect::<Vec<_>>()).collect();
    let missing: Vec<&String> = specified.difference(&known).collect();
    assert!(missing.is_empty(), "{missing:#?}");
    assert!(specified.len() > 250, "{}", specified.len());
}

#[test]
fn every_key_says_what_it_is_in_one_line() {
    for key in supported() {
        let about = key.about;
        assert!(
            about.ends_with('.') && !about.contains('\n'),
            "{} of {}: {about:?}",
            key.name,
            key.of
        );
        assert!(about.len() <= 200, "{} of {}: {}", key.name, key.of, about.len());
    }
}

/// The beginning of the page that lists all keys.
const INTRODUCTION: &str = "\
# Keys of both files

<!-- Generated: cargo xtask docs -->

This page lists every key of `jaco.yaml` and of the compose file. A key is supported unless its entry says otherwise.
Unknown keys are errors, except for extension keys of the compose file, which begin with `x-`. Keys that require
`allow-privileged` give a container [access to its host](compose.md#host-privileges).
";

/// Returns the sentence that says why a key is not supported, or `None` if it is supported.
fn describe_exception(name: &str, treatment: Treatment) -> Option<String> {
    match treatment {
        Treatment::Accepted => None,
        Treatment::Ignored { reason } => Some(format!("**Ignored:** {reason}.")),
        Treatment::Refused { reason, instead } => {
            Some(format!("**Error:** `{name}` {reason}; {instead}."))
        }
        Treatment::Planned => Some("**Not supported yet.**".to_owned()),
    }
}

/// Returns the sentence for a mapping whose keys are all unsupported for the same reason.
fn describe_shared_exception(keys: &[Supported]) -> Option<String> {
    let first = &keys[0];
    if keys.iter().any(|key| key.support != first.support) {
        return None;
    }
    let parent = first.at[0].rsplit('.').find(|part| *part != "*").unwrap_or_default();
    describe_exception(parent, first.support)
}

/// Formats names as a list of code spans.
fn join_names<'a>(names: impl Iterator<Item = &'a str>) -> String {
    let names: Vec<String> = names.map(|name| format!("`{name}`")).collect();
    names.join(", ")
}

/// Formats the page: a table for each mapping, or one line if none of its keys is supported.
fn render_keys(all: &[Supported]) -> String {
    let mut text = INTRODUCTION.to_owned();
    let mut previous = Treatment::Accepted;
    for keys in all.chunk_by(|a, b| a.of == b.of) {
        let first = &keys[0];
        let places = join_names(first.at.iter().copied().filter(|at| !at.is_empty()));
        if let Some(exception) = describe_shared_exception(keys) {
            // Nested mappings follow their parent and share its section.
            if first.support != previous {
                let _ = write!(text, "\n## In {}\n\n{exception}\n\n", first.of);
            }
            let names = join_names(keys.iter().map(|key| key.name));
            let _ = writeln!(text, "- Under {places}: {names}");
            previous = first.support;
            continue;
        }
        previous = Treatment::Accepted;
        let _ = write!(text, "\n## In {}\n\n", first.of);
        if !places.is_empty() {
            let _ = write!(text, "Under {places}.\n\n");
        }
        text.push_str("| key | meaning |\n|---|---|\n");
        for key in keys {
            let meaning = match describe_exception(key.name, key.support) {
                Some(exception) => format!("{} {exception}", key.about),
                None => key.about.to_owned(),
            };
            let _ = writeln!(text, "| `{}` | {} |", key.name, meaning.replace('|', "\\|"));
        }
    }
    text
}

#[test]
fn every_key_is_documented() {
    let text = render_keys(&supported());
    let path = PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("../../docs/manifests/keys.md");
    if std::env::var_os("JACO_WRITE_DOCS").is_some() {
        fs::write(&path, &text).unwrap();
    }
    let present = fs::read_to_string(&path).unwrap_or_default();
    assert!(present == text, "docs/manifests/keys.md is out of date");
}

#[test]
fn every_setting_is_documented_with_its_default() {
    let path = PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("../../docs/operations/settings.md");
    let text = fs::read_to_string(&path).unwrap_or_default();
    let rows: Vec<(&str, &str)> = text
        .lines()
        .filter_map(|line| line.strip_prefix("| `")?.split_once("` | "))
        .filter_map(|(key, rest)| Some((key, rest.split_once(" |")?.0)))
        .collect();
    let mut entries = Settings::default().entries();
    entries.extend(BackupSettings::default().entries());
    entries.extend(AccessSettings::default().entries());
    entries.extend(MonitoringSettings::default().entries());
    entries.extend(EdgeSettings::default().entries());
    entries.extend(UpdateSettings::default().entries());
    let expected: Vec<(&str, String)> = entries
        .iter()
        .map(|(key, value)| {
            (*key, if value.is_empty() { "empty".to_owned() } else { format!("`{value}`") })
        })
        .collect();
    assert_eq!(rows, expected.iter().map(|(k, v)| (*k, v.as_str())).collect::<Vec<_>>());
}
