//! Starts the virtual machine, prints its output and returns the exit code that it reports.

use std::{
    io::{BufRead as _, BufReader},
    path::{Path, PathBuf},
    process::{Child, Command, Stdio},
    sync::mpsc::{self, RecvTimeoutError},
    thread,
    time::{Duration, Instant},
};

use super::root::Root;
use crate::{
    error::{Result, TaskError},
    say,
};

const QEMU: &str = "qemu-system-x86_64";
/// Maximum time for the virtual machine. Without hardware acceleration, it boots in seconds and the tests
/// take a minute or two.
const RUN_TIMEOUT: Duration = Duration::from_secs(900);
/// Maximum time for a machine that only starts and stops.
const PROBE_TIMEOUT: Duration = Duration::from_secs(30);
/// The word before the exit code on the serial line.
const EXIT_MARKER: &str = "JACO-VM-EXIT";
/// The word on the serial line before the machine restarts.
const RESTART_MARKER: &str = "JACO-VM-RESTART";

/// The modules that find the first disk and read its file system.
const DISK_MODULES: &[&str] = &["virtio_pci", "virtio_blk", "crc32c_generic", "ext4"];
/// Starts the system on the first disk, which may appear late.
const START_FROM_DISK: &str = "n=0\n\
    until [ -b /dev/vda ] || [ $n = 100 ]; do busybox usleep 100000; n=$((n + 1)); done\n\
    mount -t ext4 /dev/vda /mnt\n\
    for at in dev proc sys; do mount -o move /$at /mnt/$at; done\n\
    exec busybox switch_root /mnt /sbin/init\n";

/// The processor of the machine.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Processor {
    /// QEMU emulates it in software.
    Emulated,
    /// The machine uses that of this host through KVM.
    Native,
}

/// A virtual machine with a serial line and without a network.
pub(super) struct Machine {
    pub(super) processor: Processor,
    pub(super) memory_mib: u32,
    /// The values of the option `-drive`, in the order `/dev/vda`, `/dev/vdb`, …
    pub(super) drives: Vec<String>,
    /// Further parameters of the kernel.
    pub(super) parameters: &'static str,
    /// Maximum time for all runs until the machine reports an exit code.
    pub(super) time_limit: Duration,
    kernel: PathBuf,
    archive: PathBuf,
}

/// The end of one run.
enum Ending {
    Exit(i32),
    Restart,
}

impl Machine {
    /// Builds a machine that runs a command and powers off.
    pub(super) fn new(root: Root, command: &str) -> Result<Self> {
        Self::with_start(root, &format!("{command}\necho {EXIT_MARKER} $?\npoweroff -f\n"))
    }

    /// Builds a machine that starts the system on its first disk. That system reports the exit code.
    pub(super) fn from_disk(mut root: Root, drives: Vec<String>) -> Result<Self> {
        root.modules(DISK_MODULES)?;
        Ok(Self { drives, ..Self::with_start(root, START_FROM_DISK)? })
    }

    fn with_start(root: Root, script: &str) -> Result<Self> {
        let load = |name: &String| format!("insmod /lib/modules/{name}\n");
        let modules: String = root.loaded().iter().map(load).collect();
        root.script(
            "/init",
            &format!(
                "#!/bin/sh\nexport PATH=/bin\nmount -t proc proc /proc\nmount -t sysfs sys /sys\n\
                 mount -t devtmpfs dev /dev\n{modules}{script}"
            ),
        )?;
        let (kernel, archive) = root.pack()?;
        Ok(Self {
            // Works everywhere: nested virtualisation is unreliable.
            processor: Processor::Emulated,
            memory_mib: 1024,
            drives: Vec::new(),
            parameters: "",
            time_limit: RUN_TIMEOUT,
            kernel,
            archive,
        })
    }

    /// Runs the machine, prints its output and returns the exit code that it reports. Starts it again when it restarts.
    pub(super) fn run(&self) -> Result<i32> {
        let deadline = Instant::now() + self.time_limit;
        loop {
            match self.run_once(deadline)? {
                Ending::Exit(code) => return Ok(code),
                Ending::Restart => say::note("  | (the machine restarts)"),
            }
        }
    }

    fn run_once(&self, deadline: Instant) -> Result<Ending> {
        let mut command = self.command();
        command.args(["-serial", "stdio"]).stdin(Stdio::null()).stdout(Stdio::piped());
        let program = QEMU.to_owned();
        let mut child = command.spawn().map_err(|source| TaskError::Start { program, source })?;
        let ending = follow(&mut child, deadline);
        // The process must not outlive this call.
        let _ = child.kill();
        let _ = child.wait();
        ending
    }

    /// Returns the command that starts the machine, without its serial line.
    pub(super) fn command(&self) -> Command {
        let mut command = Command::new(QEMU);
        let (accelerator, for_speed) = match self.processor {
            // Programs at random addresses would be translated again at each start.
            Processor::Emulated => ("tcg,thread=multi", "norandmaps mitigations=off"),
            Processor::Native => ("kvm", ""),
        };
        command.args(["-accel", accelerator, "-cpu", "max", "-smp", "2"]);
        command.args(["-m", &self.memory_mib.to_string()]);
        command.args(["-nodefaults", "-display", "none", "-no-reboot"]);
        command.arg("-kernel").arg(&self.kernel).arg("-initrd").arg(&self.archive);
        for drive in &self.drives {
            command.args(["-drive", drive]);
        }
        let parameters = format!("console=ttyS0 panic=-1 quiet {for_speed} {}", self.parameters);
        command.args(["-append", parameters.trim_end()]);
        command
    }
}

impl Processor {
    /// Chooses that of this host if a machine starts with it. In a virtual machine, KVM may exist without working.
    pub(super) fn fastest(directory: &Path) -> Result<Self> {
        if !Path::new("/dev/kvm").exists() {
            say::note("No /dev/kvm: the processor is emulated, which is about ten times slower");
            return Ok(Self::Emulated);
        }
        let probe = Machine::new(Root::create(directory)?, "true")?;
        let probe = Machine { processor: Self::Native, time_limit: PROBE_TIMEOUT, ..probe };
        match probe.run() {
            Ok(0) => return Ok(Self::Native),
            Ok(code) => say::note(&format!("The machine ended with {code}")),
            Err(error) => say::error(&error),
        }
        say::note(
            "KVM does not work here: the processor is emulated, which is about ten times slower",
        );
        Ok(Self::Emulated)
    }
}

/// Prints the output of a machine until it reports its exit code or ends.
fn follow(child: &mut Child, deadline: Instant) -> Result<Ending> {
    let failed = |what: &str| Err(TaskError::Check { what: what.to_owned() });
    let Some(serial) = child.stdout.take() else {
        return failed("the virtual machine has no serial line");
    };
    let (send, lines) = mpsc::channel();
    thread::spawn(move || {
        let lines = BufReader::new(serial).split(b'\n').map_while(std::io::Result::ok);
        lines.map(|line| send.send(line)).take_while(std::result::Result::is_ok).for_each(drop);
    });
    let mut restarts = false;
    loop {
        match lines.recv_timeout(deadline.saturating_duration_since(Instant::now())) {
            Ok(line) => {
                let line = String::from_utf8_lossy(&line);
                let line = line.trim_end();
                if let Some((_, code)) = line.split_once(EXIT_MARKER) {
                    return Ok(Ending::Exit(code.trim().parse().unwrap_or(-1)));
                }
                restarts |= line.contains(RESTART_MARKER);
                say::note(&format!("  | {line}"));
            }
            Err(RecvTimeoutError::Timeout) => return failed("the virtual machine timed out"),
            Err(RecvTimeoutError::Disconnected) if restarts => return Ok(Ending::Restart),
            Err(RecvTimeoutError::Disconnected) => {
                return failed("the virtual machine ended without an exit code");
            }
        }
    }
}

#[cfg(test)]
mod unit_tests {
    use super::*;

    #[test]
    fn a_machine_reports_an_exit_code_or_restarts() {
        let end = |script: &str| {
            let mut machine = Command::new("sh");
            let mut machine = machine.args(["-c", script]).stdout(Stdio::piped()).spawn().unwrap();
            let ending = follow(&mut machine, Instant::now() + PROBE_TIMEOUT);
            machine.wait().unwrap();
            ending
        };
        let exit = end("echo works; echo JACO-VM-EXIT 3; echo more");
        assert!(matches!(exit, Ok(Ending::Exit(3))));
        assert!(matches!(end("echo JACO-VM-RESTART; echo stopping"), Ok(Ending::Restart)));
        assert!(end("echo a panic of the kernel").is_err());
    }
}
