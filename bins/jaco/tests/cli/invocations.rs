//! Tests whole invocations of the program: help texts, usage errors, messages and `validate`.
//!
//! `TRYCMD=overwrite cargo test -p jaco-cli invocations::` updates the expected output.

use std::process::Command;

use jaco_model::build::{COMMIT, VERSION};

#[test]
fn whole_invocations() {
    let cases = trycmd::TestCases::new();
    cases
        .env("HOME", "/nonexistent")
        .env("NO_COLOR", "1")
        .env("COLUMNS", "100")
        .env("JACO_SOCKET", "/nonexistent/jaco.sock")
        .case("tests/cmd/*.trycmd");
}

/// Not among the cases above, because only some builds know their commit.
#[test]
fn the_version_names_the_commit_if_the_build_knows_it() {
    let with_commit = |text: fn(&str) -> String| COMMIT.map(text).unwrap_or_default();
    let plain = format!("jaco {VERSION}{}\n", with_commit(|commit| format!(" ({commit})")));
    let json = with_commit(|commit| format!(",\n  \"commit\": \"{commit}\""));
    let json = format!("{{\n  \"version\": \"{VERSION}\"{json}\n}}\n");
    let yaml = with_commit(|commit| format!("commit: {commit}\n"));
    let yaml = format!("version: \"{VERSION}\"\n{yaml}");
    let cases: [(&[&str], String); 4] = [
        (&["version"], plain.clone()),
        (&["--version"], plain),
        (&["version", "-o", "json"], json),
        (&["version", "-o", "yaml"], yaml),
    ];
    for (arguments, expected) in cases {
        let output = Command::new(env!("CARGO_BIN_EXE_jaco")).args(arguments).output().unwrap();
        assert_eq!(String::from_utf8(output.stdout).unwrap(), expected, "{arguments:?}");
    }
}

#[test]
fn a_time_limit_without_an_equals_sign_is_explained() {
    for (line, code) in [("apply --wait 10m", 1), ("volume move shop/data --wait 10m", 2)] {
        let output = Command::new(env!("CARGO_BIN_EXE_jaco"))
            .args(line.split(' '))
            .env_clear()
            .env("HOME", "/nonexistent")
            .env("JACO_SOCKET", "/nonexistent/jaco.sock")
            .output()
            .unwrap();

        let stderr = String::from_utf8(output.stderr).unwrap();
        assert!(stderr.contains("needs an equals sign: `--wait=10m`"), "{stderr}");
        assert_eq!(output.status.code(), Some(code), "{stderr}");
    }
}
