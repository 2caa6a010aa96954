//! Builds `jaco` and `jacod` as they are shipped.

use std::{
    env,
    path::{Path, PathBuf},
    process::Command,
};

use super::{architecture::Architecture, release::Release};
use crate::{
    error::{Result, TaskError},
    machine::{cargo, has, run, target, workspace},
    programs::output,
    say,
};

/// Separates the flags in `CARGO_ENCODED_RUSTFLAGS`.
const FLAG_SEPARATOR: &str = "\x1f";

/// A target of the compiler that can be used on this machine.
struct Target {
    triple: String,
    /// The linker, if it is not that of the host.
    linker: Option<String>,
}

impl Target {
    /// Chooses the target for an architecture: with musl if everything for it is installed, because such programs are
    /// static, and otherwise with glibc.
    fn choose(architecture: Architecture) -> Result<Self> {
        let is_native = architecture == Architecture::of_host()?;
        let name = architecture.name();
        let find = |libc: &str, compilers: &[&str]| {
            let triple = format!("{name}-unknown-linux-{libc}");
            let mut compilers = compilers.iter().map(|compiler| compiler.replace("ARCH", name));
            let compiler = compilers.find(|compiler| has(compiler))?;
            let linker = (!is_native).then_some(compiler);
            has_standard_library(&triple).then_some(Self { triple, linker })
        };
        let found = if is_native {
            find("musl", &["ARCH-linux-musl-gcc", "musl-gcc"]).or_else(|| find("gnu", &["cc"]))
        } else {
            find("musl", &["ARCH-linux-musl-gcc"]).or_else(|| find("gnu", &["ARCH-linux-gnu-gcc"]))
        };
        found.ok_or_else(|| {
            let cross_compiler = format!("{name}-linux-gnu-gcc");
            let compiler = if is_native { "gcc" } else { cross_compiler.as_str() };
            TaskError::Release(format!(
                "cannot build for {name}: run `rustup target add {name}-unknown-linux-gnu`, \
                 and install {compiler}"
            ))
        })
    }
}

/// Returns true if Rust's standard library is installed for a target.
fn has_standard_library(triple: &str) -> bool {
    let mut rustc = Command::new("rustc");
    let directory = output(rustc.args(["--print", "target-libdir", "--target", triple]));
    directory.is_ok_and(|directory| Path::new(directory.trim()).is_dir())
}

/// Builds the programs and returns their directory.
///
/// They are the same wherever this repository and the crates are: their paths are replaced in everything that the
/// compilers write.
pub(super) fn build(architecture: Architecture, release: &Release) -> Result<PathBuf> {
    let Target { triple, linker } = Target::choose(architecture)?;
    say::step(&format!("Building jaco and jacod {} for {triple}", release.full_version()));
    let arguments = [
        "build",
        "--locked",
        "--profile",
        "dist",
        "-p",
        "jaco-cli",
        "-p",
        "jacod",
        "--target",
        &triple,
    ];
    let mut command = cargo(&arguments);
    let paths = replaced_paths();
    let flags = paths.iter().map(|(from, to)| format!("--remap-path-prefix={from}={to}"));
    command.env("CARGO_ENCODED_RUSTFLAGS", flags.collect::<Vec<_>>().join(FLAG_SEPARATOR));
    let flags = paths.iter().map(|(from, to)| format!("-ffile-prefix-map={from}={to}"));
    command.env("CFLAGS", flags.collect::<Vec<_>>().join(" "));
    command.env("SOURCE_DATE_EPOCH", release.time.to_string());
    if let Some(commit) = &release.commit {
        command.env("JACO_COMMIT", commit);
    }
    if let Some(linker) = linker {
        let variable = triple.to_uppercase().replace('-', "_");
        command.env(format!("CARGO_TARGET_{variable}_LINKER"), linker);
    }
    run(&mut command)?;
    Ok(target().join(triple).join("dist"))
}

/// Returns the paths of this machine that occur in messages of the programs, each with what replaces it. Compilers use
/// the last one that fits.
fn replaced_paths() -> Vec<(String, &'static str)> {
    let home = env::var_os("HOME").map(|home| PathBuf::from(home).join(".cargo"));
    let cargo_home = env::var_os("CARGO_HOME").map(PathBuf::from).or(home);
    let paths = [(cargo_home, "/cargo"), (Some(workspace()), "/jaco"), (Some(target()), "/target")];
    let known = paths.into_iter().filter_map(|(from, to)| Some((from?, to)));
    known.map(|(from, to)| (from.display().to_string(), to)).collect()
}

/// Builds `jaco` for this machine, in order to print its manual pages.
pub(super) fn build_for_host() -> Result<PathBuf> {
    run(&mut cargo(&["build", "-q", "-p", "jaco-cli"]))?;
    Ok(target().join("debug/jaco"))
}
