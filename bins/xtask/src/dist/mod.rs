//! Implements `dist`, which builds the files of a release: packages, an archive for other systems, and their checksums.
//!
//! All are made from one [`tree::FileTree`]. The same commit gives the same bytes: times come from the commit, order
//! and owners are fixed, and the programs have no paths of this machine.

mod apk_package;
mod architecture;
mod archive;
pub(crate) mod check;
mod compile;
mod deb_package;
mod description;
mod keys;
mod licences;
mod pages;
mod programs;
mod purge_check;
mod release;
mod rpm_check;
mod rpm_package;
mod sums;
mod tarball;
mod tree;

use std::{
    fs,
    path::{Path, PathBuf},
};

use clap::{Args, Subcommand};

use self::{
    architecture::Architecture, description::Scripts, programs::Programs, release::Release,
};
use crate::{
    error::{Result, TaskError, file_error},
    machine::target,
    say,
};

#[derive(Args)]
#[command(args_conflicts_with_subcommands = true)]
pub(crate) struct Dist {
    #[command(subcommand)]
    command: Option<DistCommand>,
    /// Packs the programs in this directory instead of building them.
    #[arg(long, value_name = "DIR")]
    binaries: Option<PathBuf>,
    /// The processor to build for; by default that of this machine.
    #[arg(long, conflicts_with = "binaries")]
    arch: Option<Architecture>,
    /// Signs the checksums with this secret key of minisign.
    #[arg(long, value_name = "KEYFILE")]
    sign_with: Option<PathBuf>,
    /// Directory for the files; by default `dist` in the build directory.
    #[arg(long, value_name = "DIR")]
    output: Option<PathBuf>,
}

#[derive(Subcommand)]
enum DistCommand {
    /// Creates the keys that sign releases.
    Keys(keys::Keys),
}

impl Dist {
    pub(crate) fn run(&self) -> Result<()> {
        if let Some(DistCommand::Keys(keys)) = &self.command {
            return keys.run();
        }
        if self.sign_with.is_some() {
            release::refuse_changes()?;
        }
        let (directory, built) = match &self.binaries {
            Some(directory) => (directory.clone(), None),
            None => {
                let release = Release::of_checkout()?;
                let architecture = self.arch.map_or_else(Architecture::of_host, Ok)?;
                (compile::build(architecture, &release)?, Some(release))
            }
        };
        let programs = Programs::read(&directory)?;
        let runs_here = programs.architecture == Architecture::of_host()?;
        let jaco = if runs_here { directory.join("jaco") } else { compile::build_for_host()? };
        let release = match built {
            Some(release) => release,
            None if runs_here => Release::of_program(&jaco)?,
            None => Release::of_checkout()?,
        };
        say::step(&format!("Packing jaco {}", release.full_version()));
        let output = self.output.clone().unwrap_or_else(|| target().join("dist"));
        for file in pack(&programs, &jaco, &release, &output)? {
            say::note(&format!("  {}", file.display()));
        }
        say::note(&programs.describe_libc());
        sums::write(&output, &release, self.sign_with.as_deref())
    }
}

/// Writes the packages and the archive to a directory, and returns their paths.
fn pack(
    programs: &Programs,
    jaco: &Path,
    release: &Release,
    output: &Path,
) -> Result<[PathBuf; 3]> {
    let tree = tree::collect(programs, jaco)?;
    let scripts = Scripts::read()?;
    fs::create_dir_all(output).map_err(file_error("create", output))?;
    let write = |name: String, bytes: Vec<u8>| {
        let path = output.join(name);
        fs::write(&path, bytes).map_err(file_error("write", &path))?;
        Ok::<_, TaskError>(path)
    };

    if programs.needed_glibc.is_none() {
        let package = apk_package::build(&tree, programs, release)?;
        let path = write(apk_package::file_name(programs, release), package)?;
        say::note(&format!("  {}", path.display()));
    } else {
        say::note("No apk package: Alpine needs static programs");
    }

    Ok([
        write(
            deb_package::file_name(programs, release),
            deb_package::build(&tree, programs, &scripts, release)?,
        )?,
        write(
            rpm_package::file_name(programs, release),
            rpm_package::build(&tree, programs, &scripts, release)?,
        )?,
        write(
            tarball::file_name(programs, release),
            tarball::build(&tree, programs, &scripts, release)?,
        )?,
    ])
}
