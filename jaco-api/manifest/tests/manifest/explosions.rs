//! Tests small manifests that would expand to gigabytes or take minutes.

use jaco_manifest::{Diagnostic, check, resolve};

use crate::support::{Memory, NAME, compose, jaco};

fn assert_refused<T>(result: Result<T, Vec<Diagnostic>>, limit: &str) {
    let problems = result.err().expect("it is refused");
    let messages: Vec<&str> = problems.iter().map(|problem| problem.message.as_str()).collect();
    assert!(messages.iter().any(|message| message.contains(limit)), "{messages:?}");
}

/// Returns a thousand services with these keys.
fn services(keys: &str) -> String {
    let lines: Vec<String> =
        (0..1_000).map(|n| format!("  s{n}: {{image: app, {keys}}}\n")).collect();
    format!("services:\n{}", lines.concat())
}

#[test]
fn every_copy_of_a_long_string_counts() {
    let long = "x".repeat(100_000);
    let aliases = vec!["*t"; 30_000].join(",");
    let text = format!("x-t: &t {long}\nservices: {{app: {{image: app, command: [{aliases}]}}}}");
    assert_refused(
        resolve(&jaco(NAME), &compose(&text), &Memory::default()),
        "more than 500000 values",
    );
    assert_refused(check(&jaco(NAME), &compose(&text)), "more than 500000 values");
    let extended = format!(
        "{}  base: {{image: app, command: [{long}]}}\n",
        services("extends: base").replace("  s0:", "#")
    );
    assert_refused(
        resolve(&jaco(NAME), &compose(&extended), &Memory::default()),
        "too many values",
    );
}

#[test]
fn every_use_of_a_large_config_or_volume_counts() {
    let long = "x".repeat(400_000);
    for (keys, declared) in [
        ("configs: [big]", format!("configs: {{big: {{content: {long}}}}}")),
        ("volumes: ['big:/big']", format!("volumes: {{big: {{labels: {{a: {long}}}}}}}")),
    ] {
        assert_refused(check(&jaco(NAME), &compose(&(services(keys) + &declared))), "64 MiB");
    }
}

#[test]
fn every_use_of_an_included_file_counts() {
    let include = |n: usize| format!("include: [f{n}.yml, f{n}.yml, f{n}.yml]\n");
    let mut files = Memory::with(&[("f15.yml", "services: {app: {image: app}}")]);
    files.0.extend((1..15).map(|n| (format!("/srv/app/f{n}.yml"), include(n + 1))));
    assert_refused(
        resolve(&jaco(NAME), &compose(&include(1)), &files),
        "included more than 200 times",
    );
}
