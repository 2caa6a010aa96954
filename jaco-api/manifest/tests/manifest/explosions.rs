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

/// Returns extensions whose last anchor, `*many`, stands for a list of 10,000 copies of an item.
fn many(item: &str) -> String {
    format!("x-one: &one {item}\nx-many: &many [{}]\n", vec!["*one"; 10_000].join(","))
}

#[test]
fn the_aliases_of_all_included_files_count_together() {
    let text = format!("{}x-more: [{}]\nservices: {{}}", many("a"), vec!["*many"; 30].join(","));
    let names: Vec<String> = (0..150).map(|n| format!("f{n}.yml")).collect();
    let files =
        Memory(names.iter().map(|name| (format!("/srv/app/{name}"), text.clone())).collect());
    for included in [names.join(","), vec!["f0.yml"; 150].join(",")] {
        let main = compose(&format!("include: [{included}]"));
        assert_refused(resolve(&jaco(NAME), &main, &files), "too many values");
    }
}

#[test]
fn every_use_of_a_long_variable_counts() {
    let long = format!("LONG={}", "x".repeat(900_000));
    let files = Memory::with(&[(".env", &long), ("short.env", "COPY=$LONG")]);
    let secrets =
        String::from_iter((0..10_000).map(|n| format!("  s{n}: {{environment: LONG}}\n")));
    let used = Vec::from_iter((0..20).map(|n| format!("s{n}"))).join(",");
    for (text, limit) in [
        (many("LONG") + "services: {app: {image: a, environment: *many}}", "4 MiB"),
        (many("$LONG$LONG") + "services: {app: {image: a, command: *many}}", "too long in total"),
        (many("short.env") + "services: {app: {image: a, env_file: *many}}", "64 MiB"),
        (services("env_file: short.env"), "4 MiB"),
        (
            format!("services: {{app: {{image: a, secrets: [{used}]}}}}\nsecrets:\n{secrets}"),
            "4 MiB",
        ),
    ] {
        assert_refused(resolve(&jaco(NAME), &compose(&text), &files), limit);
    }

    let hosts = vec!["$LONG"; 10_000].join(",");
    let text = format!("{NAME}services: [{{name: app, constraints: [{hosts}]}}]");
    let stack = compose("services: {app: {image: a}}");
    assert_refused(resolve(&jaco(&text), &stack, &files), "too long in total");
}

#[test]
fn an_alias_counts_on_every_network() {
    let networks = Vec::from_iter((0..64).map(|n| format!("n{n}")));
    let name = "x".repeat(20_000);
    let head = format!(
        "x-networks: &networks [{}]\nx-name: &name {name}\nx-link: &link s0:{name}\nnetworks: {{{}: }}\n",
        networks.join(","),
        networks.join(": , ")
    );
    for key in ["container_name: *name", "external_links: [*link]"] {
        let text = head.clone() + &services(&format!("networks: *networks, {key}"));
        assert_refused(check(&jaco(NAME), &compose(&text)), "64 MiB");
    }
}
