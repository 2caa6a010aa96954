//! Developer commands of the workspace: `cargo xtask <command>`.
//!
//! All developer scripts belong here. They run other programs and contain no logic of JACO.

mod bench;
mod build;
mod build_settings;
mod compare;
mod debian;
mod demo;
mod dist;
mod docs;
mod error;
mod fuzz;
mod images;
mod lint;
mod machine;
mod mutants;
mod newest_dependencies;
mod package;
mod programs;
mod progress;
mod release_check;
mod released;
mod rig;
mod say;
mod setup;
mod soak;
mod sources;
mod steps;
mod testbed;
mod tests;
mod unpacked_engine;
mod vm;

use std::process::ExitCode;

use clap::{Parser, Subcommand};

#[derive(Parser)]
#[command(name = "cargo xtask", about = "Developer commands of JACO")]
struct Arguments {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Installs the Debian packages that the tests need, unpacks another container engine, and builds the images.
    Setup {
        /// Also installs the packages that only single scenarios need, such as a browser and firewalls.
        #[arg(long)]
        all: bool,
    },
    /// Builds and caches images of PostgreSQL, Redis, nginx and Python for test hosts.
    Images,
    /// Runs three applications on a real cluster on this machine.
    Demo(demo::Demo),
    /// Runs a tier of tests, and reports what it left out.
    Test(tests::Test),
    /// Checks formatting, shell scripts and JavaScript, and runs clippy and rustdoc.
    Lint,
    /// Runs a database for hours under a random operator and random faults, or under power cuts.
    Soak(soak::SoakOptions),
    /// Runs every check, including those that take hours. Continues an interrupted run.
    ReleaseCheck(release_check::ReleaseCheck),
    /// Manages hosts with their own container engines and daemons, for experiments.
    #[command(subcommand)]
    Rig(rig::Rig),
    /// Runs tests in a virtual machine: of the mesh in the kernel, and of the installation.
    #[command(subcommand)]
    Vm(vm::Vm),
    /// Fuzzes all parsers; needs cargo-fuzz.
    Fuzz(fuzz::Fuzz),
    /// Plants bugs in the code that guards data and access, and looks for tests that fail; needs cargo-mutants.
    Mutants(mutants::Mutants),
    /// Writes all generated files: protobuf code, reference pages, help texts and fuzzing seeds.
    Docs(docs::Docs),
    /// Builds the packages, the archive and the checksums of a release.
    Dist(dist::Dist),
    /// Packs the published crates as for a release.
    Package(package::Package),
    /// Checks that the crates compile for a new application, which does not have our lockfile.
    NewestDependencies,
    /// Runs benchmarks and comparisons with other programs.
    Bench(bench::Bench),
    /// Compares JACO with Docker Compose for the same compose files.
    #[command(subcommand)]
    Compare(compare::Compare),
}

fn main() -> ExitCode {
    let outcome = match Arguments::parse().command {
        Command::Setup { all } => setup::prepare_tests(all),
        Command::Images => images::build_and_list(),
        Command::Demo(demo) => demo.run(),
        Command::Test(test) => test.run(),
        Command::Lint => lint::run_all(),
        Command::Soak(soak) => soak.run(),
        Command::ReleaseCheck(check) => check.run(),
        Command::Rig(rig) => rig.run(),
        Command::Vm(vm) => vm.run(),
        Command::Fuzz(fuzz) => fuzz.run(),
        Command::Mutants(mutants) => mutants.run(),
        Command::Docs(docs) => docs.run(),
        Command::Dist(dist) => dist.run(),
        Command::Package(package) => package.run(),
        Command::NewestDependencies => newest_dependencies::check(),
        Command::Bench(bench) => bench.run(),
        Command::Compare(compare) => compare.run(),
    };
    match outcome {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            say::error(&error);
            ExitCode::FAILURE
        }
    }
}
