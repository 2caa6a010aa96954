//! Implements `vm install`, which installs, uses, upgrades and removes JACO on a Debian system under systemd.
//!
//! The machine has two disks: the system, and one with the release files and `test/test.sh`, which the system runs.

use std::{
    fs,
    path::{Path, PathBuf},
    process::Command,
    time::Duration,
};

use clap::Args;
use jaco_harness::program_image;

use super::{
    machine::{Machine, Processor},
    release_files::ReleaseFiles,
    root::Root,
    system,
};
use crate::{
    debian::remove_directory,
    error::{Result, TaskError, file_error},
    machine::{is_root, run, target, workspace},
    programs, say, setup,
};

/// The programs that this needs, with their packages.
const NEEDED: &[(&str, &str)] = &[
    ("qemu-system-x86_64", "qemu-system-x86"),
    ("qemu-img", "qemu-utils"),
    ("mmdebstrap", "mmdebstrap"),
    ("mke2fs", "e2fsprogs"),
    ("minisign", "minisign"),
    ("strip", "binutils"),
    ("cpio", "cpio"),
    ("depmod", "kmod"),
    ("busybox", "busybox-static"),
];
const MEMORY_MIB: u32 = 3072;
/// The parameter of the kernel with which the system runs the test, instead of a shell on the serial line.
const TEST_PARAMETERS: &str = "jaco.test systemd.show_status=false";

#[derive(Args)]
pub(crate) struct Install {
    /// Directory with the package and the tarball; by default, that of `cargo xtask dist`.
    #[arg(long, value_name = "DIR")]
    packages: Option<PathBuf>,
    /// Keeps the disk of the machine and prints the command that starts it with a shell.
    #[arg(long)]
    keep: bool,
    /// Tests only the installation and the upgrade over SSH.
    #[arg(long)]
    only_ssh: bool,
}

impl Install {
    pub(super) fn run(&self) -> Result<()> {
        if !is_root() {
            return Err(TaskError::NotRoot { what: "the test of the installation" });
        }
        let packages = self.packages.clone().unwrap_or_else(|| target().join("dist"));
        let release = ReleaseFiles::find(&packages)?;
        setup::install_all(NEEDED)?;
        say::step("Building the clients");
        programs::build()?;

        let directory = target().join("vm");
        say::step("Starting a machine to see if KVM works");
        let processor = Processor::fastest(&directory)?;
        let root = Root::create(&directory)?;
        let system = system::disk(&directory, &root)?;
        say::step("Writing the disks of the machine");
        let files = directory.join("files");
        write_files(&release, &files, processor, self.only_ssh)?;
        let own = directory.join("test.qcow2");
        let shared = directory.join("test.img");
        system::write_disk(&files, &shared, "4G")?;
        remove_directory(&files)?;
        // Keeps the changes of this run apart from the system.
        let overlay = ["create", "-q", "-f", "qcow2", "-F", "raw", "-b"];
        run(Command::new("qemu-img").args(overlay).arg(&system).arg(&own))?;
        let drives = vec![
            format!("file={},if=virtio,format=qcow2,cache=unsafe", own.display()),
            format!("file={},if=virtio,format=raw,readonly=on", shared.display()),
        ];

        say::step("Running the test in the machine");
        let mut machine = Machine::from_disk(root, drives)?;
        machine.processor = processor;
        machine.memory_mib = MEMORY_MIB;
        machine.parameters = TEST_PARAMETERS;
        machine.time_limit = time_limit(processor);
        let outcome = machine.run();
        if self.keep {
            machine.parameters = "";
            say::note("The disk is kept. This starts the system with a shell, until `poweroff`:");
            say::data(&quoted_line(machine.command().args(["-serial", "mon:stdio"])));
        } else {
            system::remove_file(&own)?;
            system::remove_file(&shared)?;
        }
        match outcome? {
            0 => Ok(()),
            code => Err(TaskError::Check { what: format!("the test ended with {code}") }),
        }
    }
}

/// Maximum time for the whole test.
fn time_limit(processor: Processor) -> Duration {
    let minutes = match processor {
        Processor::Native => 25,
        Processor::Emulated => 120,
    };
    Duration::from_secs(60 * minutes)
}

/// Writes everything that the test needs into a directory.
fn write_files(
    release: &ReleaseFiles,
    files: &Path,
    processor: Processor,
    only_ssh: bool,
) -> Result<()> {
    remove_directory(files)?;
    let test = workspace().join("bins/xtask/src/vm/test");
    let docs = workspace().join("docs");
    run(Command::new("cp").arg("-r").arg(test).arg(files))?;
    run(Command::new("cp").arg("-r").arg(docs).arg(files))?;
    release.copy_to(&files.join("release"))?;
    let later = files.join("later");
    let broken = files.join("broken");
    if only_ssh {
        // This part needs no signed archives, so it also works for programs that name no commit.
        fs::create_dir(&later).map_err(file_error("create", &later))?;
        let stage = files.join("stage");
        fs::write(&stage, "use_ssh").map_err(file_error("write", &stage))?;
        release.write_later_package(&broken, &later, None)?;
        remove_directory(&broken)?;
    } else {
        release.write_later(&later, &broken, &files.join("release-keys.pub"))?;
    }
    let program = |name| PathBuf::from(programs::program(name).get_program());
    program_image(&program("rig-peer"), files)?;
    let clients = program("rig-clients");
    fs::copy(&clients, files.join("rig-clients")).map_err(file_error("copy", &clients))?;
    let text = match processor {
        Processor::Native => "REQUESTS_PER_SECOND=200 IS_SLOW=false\n",
        Processor::Emulated => "REQUESTS_PER_SECOND=20 IS_SLOW=true\n",
    };
    let settings = files.join("settings");
    fs::write(&settings, text).map_err(file_error("write", &settings))
}

/// Formats a command so that a shell can run it.
fn quoted_line(command: &Command) -> String {
    let words = std::iter::once(command.get_program()).chain(command.get_args());
    let quote = |word: &str| if word.contains(' ') { format!("'{word}'") } else { word.to_owned() };
    words.map(|word| quote(&word.to_string_lossy())).collect::<Vec<_>>().join(" ")
}
