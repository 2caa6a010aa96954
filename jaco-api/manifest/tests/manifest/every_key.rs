//! Asks of every key of `jaco.yaml` whether it takes effect as its author meant it, or is reported.
//!
//! Each test changes one value of a file that has every key, so a new key is tested once it is there.

use std::{collections::BTreeSet, time::Duration};

use jaco_manifest::{
    Diagnostic, ManifestFile, ResolveOptions, Severity, Treatment, explain, read_storage, render,
    resolve_with, supported,
};
use jaco_model::model::{DeploymentDefinition, PreviewSpec};
use serde_json::{Value, json};

use crate::support::{Memory, compose, jaco};

const COMPOSE: &str = "
services:
  web: {image: 'web:${TAG:-1}', networks: [front, back]}
  job: {image: job}
  db: {image: db, volumes: ['data:/data']}
  admin: {image: admin, volumes: ['data:/data']}
  store: {image: store, volumes: ['files:/files', 'cache:/cache']}
  blog:
    image: blog
    labels:
      traefik.enable: 'true'
      traefik.http.routers.blog.rule: Host(`blog.example`)
      traefik.http.routers.blog.tls: 'true'
      traefik.http.services.blog.loadbalancer.server.port: '80'
networks: {front: , back: }
volumes: {data: , files: , cache: }
";

/// A value in the sample.
struct SampleValue {
    /// Its JSON pointer.
    pointer: String,
    value: Value,
}

fn sample() -> Value {
    serde_saphyr::from_str(include_str!("every_key.jaco.yml")).unwrap()
}

/// Lists every value of the sample except the whole.
fn list_values() -> Vec<SampleValue> {
    let mut found = vec![SampleValue { pointer: String::new(), value: sample() }];
    let mut next = 0;
    while let Some(SampleValue { pointer, value }) = found.get(next) {
        let items = value.as_array().into_iter().flatten().enumerate();
        let items = items.map(|(index, item)| (index.to_string(), item));
        let entries =
            value.as_object().into_iter().flatten().map(|(key, child)| (key.clone(), child));
        let below = items.chain(entries).map(|(key, child)| SampleValue {
            pointer: format!("{pointer}/{key}"),
            value: child.clone(),
        });
        let below = Vec::from_iter(below);
        found.extend(below);
        next += 1;
    }
    found.split_off(1)
}

/// Lists the single values that the client may replace, each as text.
fn list_texts() -> Vec<(String, String)> {
    let is_replaced = |pointer: &str| {
        !pointer.ends_with("/command") && !["/deployment", "/environment"].contains(&pointer)
    };
    let texts =
        list_values().into_iter().filter_map(|SampleValue { pointer, value }| match value {
            Value::Array(_) | Value::Object(_) => None,
            Value::String(text) => Some((pointer, text)),
            other => Some((pointer, other.to_string())),
        });
    texts.filter(|(pointer, _)| is_replaced(pointer)).collect()
}

fn with(pointer: &str, value: Value) -> Value {
    let mut changed = sample();
    *changed.pointer_mut(pointer).unwrap() = value;
    changed
}

fn files() -> Memory {
    Memory::with(&[("shop.env", "TAG=2"), ("page.html", "<p>")])
}

/// Returns what the daemon makes of a file that is resolved with the variable `V`. Fails with the
/// problems, even if they are only warnings.
fn read(file: &Value, variable: Option<&str>) -> Result<DeploymentDefinition, Vec<Diagnostic>> {
    let mut options = ResolveOptions::default();
    options.shell.extend(variable.map(|value| ("V".to_owned(), value.to_owned())));
    let resolved = resolve_with(&jaco(&file.to_string()), &compose(COMPOSE), &files(), &options)?;
    if !resolved.warnings.is_empty() {
        return Err(resolved.warnings);
    }
    let (checked, _) =
        read_storage(&jaco(&resolved.jaco), &compose(&resolved.compose), None).unwrap();
    Ok(checked.document)
}

/// Describes what the daemon makes of a preview of a file.
fn describe_preview(file: &Value) -> String {
    let spec = PreviewSpec::new("shop".parse().unwrap(), "pr", Duration::from_hours(1).into());
    let spec = spec.unwrap();
    let mut file = file.clone();
    file["deployment"] = json!(spec.deployment);
    let mut options = ResolveOptions::default();
    options.preview = Some(spec);

    let sent = resolve_with(&jaco(&file.to_string()), &compose(COMPOSE), &files(), &options);
    let sent = sent.unwrap();
    let (checked, storage) =
        read_storage(&jaco(&sent.jaco), &compose(&sent.compose), None).unwrap();
    format!("{:?} {:?}", checked.document.routes, storage.preview)
}

fn expected() -> DeploymentDefinition {
    read(&sample(), None).unwrap_or_else(|problems| panic!("{}", render(&problems, false)))
}

#[test]
fn the_sample_has_every_key() {
    let to_path = |sample: SampleValue| {
        let mut keys: Vec<&str> = sample.pointer.split('/').skip(1).collect();
        keys.retain(|key| key.parse::<usize>().is_err());
        if let ["volumes", name, ..] = &mut keys[..] {
            *name = "*";
        }
        keys.join(".")
    };
    let present: BTreeSet<String> = list_values().into_iter().map(to_path).collect();

    let is_own = |path: &String| {
        let found = explain(path).unwrap_or_default();
        found.iter().any(|key| key.file == ManifestFile::Jaco && key.path == *path)
    };
    let accepted = supported().into_iter().filter(|key| key.support == Treatment::Accepted);
    let own: BTreeSet<String> =
        accepted.flat_map(|key| Vec::from_iter(key.paths())).filter(is_own).collect();
    assert!(own.len() > 90, "{own:?}");
    let missing = Vec::from_iter(own.difference(&present));
    assert!(missing.is_empty(), "add these to every_key.jaco.yml: {missing:?}");
}

#[test]
fn every_key_has_an_effect() {
    let expected = expected();
    for SampleValue { pointer, .. } in list_values() {
        let (parent, key) = pointer.rsplit_once('/').unwrap();
        let mut changed = sample();
        let Value::Object(entries) = changed.pointer_mut(parent).unwrap() else { continue };
        entries.remove(key);

        if pointer.starts_with("/previews") {
            assert_ne!(describe_preview(&changed), describe_preview(&sample()), "{pointer}");
        } else {
            assert!(read(&changed, None).as_ref() != Ok(&expected), "{pointer}");
        }
    }
}

#[test]
fn a_variable_means_the_same_as_its_value() {
    let expected = expected();
    for (pointer, text) in list_texts() {
        for reference in ["${V}", "$V", "${UNSET:-${V}}"] {
            let found = read(&with(&pointer, json!(reference)), Some(&text));
            assert!(found.as_ref() == Ok(&expected), "{pointer}: {reference}: {:?}", found.err());
        }
    }
}

#[test]
fn a_variable_without_a_value_is_an_error() {
    for (pointer, _) in list_texts() {
        for (reference, value, phrase) in [
            ("${V}", None, "the variable `V` is not set"),
            ("$V", Some(""), "the variable `V` is empty"),
            ("${V:-}", None, "is empty after its variables are replaced"),
        ] {
            let problems = read(&with(&pointer, json!(reference)), value).err().unwrap_or_default();
            let says = |p: &Diagnostic| p.severity == Severity::Error && p.message.contains(phrase);
            assert!(problems.iter().any(says), "{pointer}: {reference}: {problems:?}");
        }
    }
}

#[test]
fn a_placeholder_is_never_taken_in_silence() {
    for (pointer, _) in list_texts() {
        for placeholder in ["{{ value }}", "/$NAME", "%NAME%"] {
            let is_password = pointer.contains("basic_auth") && placeholder == "/$NAME";
            let found = read(&with(&pointer, json!(placeholder)), None);
            assert!(found.is_err() || is_password, "{pointer}: {placeholder}");
        }
    }
}

#[test]
fn an_empty_value_is_reported_unless_it_has_a_meaning() {
    // Each of these says the same as no key, or asks for the defaults.
    let is_meant = |pointer: &str, empty: &Value| {
        let key = pointer.rsplit('/').next().unwrap();
        match empty {
            Value::Null => ["/services", "/routes", "/volumes"].contains(&pointer),
            Value::String(_) => pointer.contains("/set/"),
            Value::Array(_) => {
                let cors = ["methods", "headers", "expose_headers"];
                ["services", "routes", "constraints", "remove", "copy_headers", "except", "include"]
                    .contains(&key)
                    || (pointer.contains("/cors/") && cors.contains(&key))
            }
            _ => {
                let volumes = ["volumes", "data", "files", "cache"];
                let headers = ["headers", "request", "response", "set"];
                let defaults = ["previews", "failover", "history", "check"];
                [volumes, headers, defaults].concat().contains(&key) || key == "updates"
            }
        }
    };

    for SampleValue { pointer, .. } in list_values() {
        for empty in [Value::Null, json!(""), json!([]), json!({})] {
            let is_silent = read(&with(&pointer, empty.clone()), None).is_ok();
            assert!(!is_silent || is_meant(&pointer, &empty), "{pointer}: {empty}");
        }
    }
}

#[test]
fn a_value_of_another_shape_is_an_error() {
    for SampleValue { pointer, .. } in list_values() {
        for other in [json!([["a"]]), json!({"a b": {"c": "d"}})] {
            let problems = read(&with(&pointer, other.clone()), None).err().unwrap_or_default();
            assert!(problems.iter().any(|p| p.severity == Severity::Error), "{pointer}: {other}");
        }
    }
}
