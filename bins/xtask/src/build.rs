//! Builds the programs under test.

use std::{fs, path::Path, path::PathBuf, process::Command};

use clap::Args;
use jaco_harness::Binaries;

use crate::{
    error::{Result, TaskError},
    machine::{cargo, run, target},
    programs,
    progress::{announce_first_build, with_reminders},
    say,
};

/// Time for [`BuildKind::Shipped`] in an empty build directory on two cores.
const FIRST_SHIPPED_BUILD_MINUTES: u32 = 19;

/// The ways to build `jaco` and `jacod`.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum BuildKind {
    /// As they are shipped: for benchmarks and tests of limits.
    Shipped,
    /// With the tests, so that nothing is compiled twice. Assertions and checks of overflows are on.
    Tested,
}

/// The option of the commands that run on the build of the tests by default.
#[derive(Args)]
pub(crate) struct BuildChoice {
    /// Runs jaco and jacod as they are shipped, which takes another, longer build.
    #[arg(long)]
    release: bool,
}

impl BuildChoice {
    pub(crate) fn kind(&self) -> BuildKind {
        if self.release { BuildKind::Shipped } else { BuildKind::Tested }
    }
}

/// Builds `jaco`, `jacod` and the shop's static binary into one directory, unless `JACO_BIN_DIR` names
/// one that has them.
pub(crate) fn binaries(kind: BuildKind) -> Result<(PathBuf, Binaries)> {
    if let Some(directory) = std::env::var_os("JACO_BIN_DIR").map(PathBuf::from) {
        say::note(&format!("Using the programs in {}", directory.display()));
        let binaries = Binaries::in_directory(&directory)?;
        return Ok((directory, binaries));
    }
    let built = match kind {
        BuildKind::Shipped => {
            say::step("Building jaco and jacod as they are shipped");
            announce_first_build(&target().join("dist/jacod"), FIRST_SHIPPED_BUILD_MINUTES);
            build_programs()?;
            target().join("dist")
        }
        BuildKind::Tested => {
            programs::build_jaco()?;
            target().join("debug")
        }
    };
    let shop = build_shop()?;

    let directory = shelf();
    let file = |operation, path: &Path| {
        let path = path.display().to_string();
        move |source| TaskError::File { operation, path, source }
    };
    fs::create_dir_all(&directory).map_err(file("create", &directory))?;
    for (name, from) in
        [("jaco", built.join("jaco")), ("jacod", built.join("jacod")), ("shop-app", shop)]
    {
        let to = directory.join(name);
        // Replaced, not overwritten: an old one may still run in a demo.
        match fs::remove_file(&to) {
            Err(error) if error.kind() != std::io::ErrorKind::NotFound => {
                return Err(file("replace", &to)(error));
            }
            _ => fs::copy(&from, &to).map_err(file("copy", &from))?,
        };
    }
    let binaries = Binaries::in_directory(&directory)?;
    Ok((directory, binaries))
}

fn build_programs() -> Result<()> {
    let mut build = cargo(&["build", "--profile", "dist", "-p", "jaco-cli", "-p", "jacod"]);
    with_reminders("Building jaco and jacod", || run(&mut build))
}

/// Builds the program of the shop. It is static, because its image holds nothing else.
fn build_shop() -> Result<PathBuf> {
    let triple = host_triple()?;
    let arguments = ["build", "--release", "-p", "shop-app", "--target", &triple];
    run(cargo(&arguments).env("RUSTFLAGS", "-C target-feature=+crt-static -C strip=symbols"))?;
    Ok(target().join(&triple).join("release/shop-app"))
}

/// Returns the directory for the programs under test.
pub(crate) fn shelf() -> PathBuf {
    std::env::var_os("JACO_BIN_DIR").map_or_else(|| target().join("rig-bin"), PathBuf::from)
}

fn host_triple() -> Result<String> {
    let start = |source| TaskError::Start { program: "rustc".to_owned(), source };
    let output = Command::new("rustc").arg("-vV").output().map_err(start)?;
    let text = String::from_utf8_lossy(&output.stdout).into_owned();
    let host = text.lines().find_map(|line| line.strip_prefix("host: "));
    host.map(str::to_owned).ok_or_else(|| TaskError::Check { what: "rustc names no host".into() })
}
