//! Implements `newest-dependencies`, which compiles the crates as a new application would.
//!
//! An application gets neither our lockfile nor our patches, so a release of any dependency can break its build while ours
//! still works.

use std::fs;

use crate::{
    debian::remove_directory,
    error::{Result, file_error},
    machine::{cargo, run, target, workspace},
};

pub(crate) fn check() -> Result<()> {
    let directory = target().join("newest-dependencies");
    let application = directory.join("application");
    // This removes the lockfile of the previous run.
    remove_directory(&application)?;

    let sources = application.join("src");
    fs::create_dir_all(&sources).map_err(file_error("create", &sources))?;
    fs::write(sources.join("lib.rs"), "").map_err(file_error("write to", &sources))?;
    let manifest = application.join("Cargo.toml");
    fs::write(&manifest, render_manifest()).map_err(file_error("write", &manifest))?;

    let mut command = cargo(&["check", "--manifest-path"]);
    run(command.arg(manifest).env("CARGO_TARGET_DIR", directory.join("target")))
}

/// Between them, these two dependencies use every published crate.
fn render_manifest() -> String {
    let facade = workspace().join("jaco");
    let cli = workspace().join("bins/jaco");
    format!(
        r#"[package]
name = "application"
edition = "2024"

[workspace]

[dependencies]
jaco = {{ path = {facade:?}, features = ["engine", "testing"] }}
jaco-cli = {{ path = {cli:?} }}
"#
    )
}
