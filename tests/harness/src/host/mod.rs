//! Simulates a host with a network namespace and its own container engine.

mod cpu_share;
mod network;
mod record;
mod removal;
mod server;

use std::{
    fs,
    net::Ipv4Addr,
    path::{Path, PathBuf},
    process::Command,
};

use crate::{
    Engine, HarnessError, Process, Result, Signal, Timeout,
    http::fetch,
    image_store::is_on_overlay,
    process::{alive, signal_pid, tail},
    registry, run, until,
};

pub(crate) use network::TABLE as FAULT_TABLE;
pub use network::{Direction, UPLINK};
pub(crate) use record::HostRecord;
pub(crate) use removal::{remove, remove_link};

/// A host with its own network and engine. All hosts share the kernel of the machine.
#[derive(Debug)]
pub struct Host {
    record: HostRecord,
    engine: Engine,
    dockerd: Option<Process>,
    sshd: Option<Process>,
    /// The further flags with which the engine was started.
    flags: String,
}

impl Host {
    pub(crate) fn create(record: HostRecord) -> Result<Self> {
        let namespace = record.namespace();
        let link = record.link();
        run("ip", &["netns", "add", &namespace])?;
        let peer = ["type", "veth", "peer", "name", "eth0", "netns", &namespace];
        run("ip", &[&["link", "add", &link][..], &peer[..]].concat())?;
        run("ip", &["link", "set", &link, "master", &format!("{}sw", record.rig), "up"])?;
        let inside = |arguments: &[&str]| run("ip", &[&["-n", &namespace][..], arguments].concat());
        inside(&["addr", "add", &format!("{}/24", record.address), "dev", "eth0"])?;
        inside(&["link", "set", "eth0", "up"])?;
        inside(&["link", "set", "lo", "up"])?;
        inside(&["route", "add", "default", "via", &record.gateway.to_string()])?;
        fs::create_dir_all(&record.directory)
            .map_err(HarnessError::file("create", &record.directory))?;
        // This directory works like /run. It is mounted before the engine gets its own mount namespace.
        let memory = record.memory();
        fs::create_dir_all(&memory).map_err(HarnessError::file("create", &memory))?;
        run("mount", &["-t".as_ref(), "tmpfs".as_ref(), "jaco-rig".as_ref(), memory.as_os_str()])?;
        Ok(Self::open(record))
    }

    pub(crate) fn open(record: HostRecord) -> Self {
        let engine = Engine::at(record.socket(), record.release.clone());
        let pid = fs::read_to_string(record.pid_file()).ok().and_then(|p| p.trim().parse().ok());
        let dockerd = pid.filter(|p| alive(*p)).map(|p| Process::adopt(p, &record.engine_log()));
        Self { record, engine, dockerd, sshd: None, flags: String::new() }
    }

    pub(crate) fn detach(&mut self) {
        if let Some(dockerd) = &mut self.dockerd {
            dockerd.detach();
        }
    }

    /// Returns the name, which is also the name of the namespace.
    #[must_use]
    pub fn name(&self) -> String {
        self.record.namespace()
    }

    pub(crate) fn namespace(&self) -> PathBuf {
        self.record.namespace_path()
    }

    /// Returns the address on the switch.
    #[must_use]
    pub fn address(&self) -> Ipv4Addr {
        self.record.address
    }

    /// Returns the directory with the files of the host.
    #[must_use]
    pub fn directory(&self) -> &Path {
        &self.record.directory
    }

    /// Returns a directory in memory that the engine can access, too.
    #[must_use]
    pub fn memory(&self) -> PathBuf {
        self.record.memory()
    }

    /// Returns the engine.
    #[must_use]
    pub fn engine(&self) -> &Engine {
        &self.engine
    }

    /// Returns a command that runs in the network of the host.
    ///
    /// Uses `nsenter` because `ip netns exec` would mount another /sys, which hides the control groups.
    #[must_use]
    pub fn command(&self, program: impl AsRef<std::ffi::OsStr>) -> Command {
        let mut command = Command::new("nsenter");
        command.arg(format!("--net={}", self.record.namespace_path().display())).arg(program);
        command
    }

    /// Starts the engine without waiting for it.
    ///
    /// # Errors
    /// The engine cannot be started.
    pub fn start_engine(&mut self) -> Result<()> {
        self.start_engine_with("")
    }

    /// Starts the engine with further flags, separated by spaces, without waiting for it.
    ///
    /// # Errors
    /// The engine cannot be started.
    pub fn start_engine_with(&mut self, flags: &str) -> Result<()> {
        // The old file of a killed engine would prevent the start.
        let _ = fs::remove_file(self.record.pid_file());
        let directory = &self.record.directory;
        // The configuration of this machine does not apply: it may set the same options, or another image store.
        let configuration = self.record.engine_configuration();
        let text = self.record.images.configuration(is_on_overlay(directory)).to_string();
        fs::write(&configuration, text).map_err(HarnessError::file("write", &configuration))?;
        let mut command = self.command_with_engine_mounts();
        command.arg("dockerd").args(["-H", &self.engine.url(), "--bridge", "none"]);
        command.arg("--config-file").arg(&configuration);
        command.arg("--data-root").arg(directory.join("docker"));
        command.arg("--exec-root").arg(directory.join("exec"));
        command.arg("--pidfile").arg(self.record.pid_file());
        command.args(["--cgroup-parent", &format!("/{}", self.record.cgroup())]);
        let registry = format!("{}:{}", self.record.gateway, registry::PORT);
        command.args(["--insecure-registry", &registry]);
        command.args(flags.split_whitespace());
        self.dockerd = Some(Process::start(&mut command, &self.record.engine_log())?);
        flags.clone_into(&mut self.flags);
        Ok(())
    }

    /// Returns a command that runs its arguments in the network of the host, with the mounts of the engine.
    ///
    /// Containers that still run have their file systems in the mount namespace of the former engine. The next engine
    /// must use the same one, like on a real host. Otherwise it could not run commands or health checks in them.
    ///
    /// A containerd of this machine is out of sight, so that the engine starts its own one. Its images and state are in
    /// the directory of the host.
    fn command_with_engine_mounts(&self) -> Command {
        if let Some(shim) = removal::container_shim(&self.record) {
            let mut command = Command::new("nsenter");
            command.arg(format!("--net={}", self.record.namespace_path().display()));
            command.arg(format!("--mount=/proc/{shim}/ns/mnt"));
            return command;
        }
        let resolv = self.record.resolv.display();
        let script = self.record.release.script();
        let run_directory = self.record.containerd_run_directory();
        let run_directory = run_directory.display();
        let mut command = self.enter_server("unshare").unwrap_or_else(|| self.command("unshare"));
        command.args(["-m", "--propagation", "private", "sh", "-c"]);
        let script = format!(
            "mount --bind {resolv} /etc/resolv.conf && mkdir -p {run_directory} /run/containerd && \
             mount --bind {run_directory} /run/containerd && {script}"
        );
        command.arg(script).arg("sh");
        command
    }

    /// Waits until the engine answers.
    ///
    /// # Errors
    /// The engine does not answer. The error contains its last log lines.
    pub fn wait_for_engine(&self) -> Result<()> {
        until(Timeout::LONG, "the engine to answer", || {
            let seen = |e: HarnessError| format!("{e}\n{}", tail(&self.record.engine_log(), 15));
            self.engine.version().map_err(seen)
        })
        .map(drop)
    }

    /// Checks that the engine keeps its images where it should.
    ///
    /// # Errors
    /// The engine does not answer, or has no such image store.
    pub(crate) fn check_image_store(&self) -> Result<()> {
        let expected = self.record.images;
        if self.engine.image_store()? == expected {
            return Ok(());
        }
        let version = self.engine.version()?;
        Err(HarnessError::UnsupportedImageStore { version, store: expected.name() })
    }

    /// Removes all containers, networks and volumes. Starts the engine if it does not answer. Restarts it if it has further
    /// flags, or does not release something, for example a network of removed containers.
    ///
    /// # Errors
    /// The engine does not start.
    pub fn clear_engine(&mut self) -> Result<()> {
        if self.sshd.is_some() {
            self.power_off()?;
        }
        if self.engine.version().is_err() {
            // A failed test may have left one that still starts, or its containerd.
            self.stop_engine()?;
            self.start_engine()?;
            self.wait_for_engine()?;
        }
        self.engine.remove_everything();
        if self.flags.is_empty() && self.engine.everything()?.is_empty() {
            return Ok(());
        }
        self.stop_engine()?;
        self.start_engine()?;
        self.wait_for_engine()?;
        self.engine.remove_everything();
        Ok(())
    }

    /// Stops the engine like a reboot. Its containers stop, too, unless live restore is enabled.
    ///
    /// # Errors
    /// The engine does not end.
    pub fn stop_engine(&mut self) -> Result<()> {
        self.dockerd.take().map_or(Ok(()), |mut dockerd| dockerd.stop(Timeout::NORMAL))?;
        self.end_containerd();
        Ok(())
    }

    /// Makes the engine stop responding without closing connections, or continue.
    pub fn hang_engine(&mut self, hangs: bool) {
        if let Some(dockerd) = &mut self.dockerd {
            dockerd.signal(if hangs { Signal::STOP } else { Signal::CONT });
        }
    }

    /// Kills the engine and its containerd, like the out-of-memory killer. The containers continue.
    ///
    /// # Errors
    /// The engine does not end.
    pub fn kill_engine(&mut self) -> Result<()> {
        self.dockerd.take().map_or(Ok(()), |mut dockerd| dockerd.kill())?;
        self.end_containerd();
        Ok(())
    }

    /// Ends the containerd of an engine that has ended. A busy machine may have left it behind, or only the file with its id:
    /// the next engine would take any process that has this id by now for its containerd.
    fn end_containerd(&self) {
        let state = self.record.directory.join("exec/containerd");
        let file = state.join("containerd.pid");
        let pid = fs::read_to_string(&file).ok().and_then(|pid| pid.trim().parse().ok());
        let is_containerd = |pid: &i32| {
            fs::read_to_string(format!("/proc/{pid}/comm")).is_ok_and(|name| name == "containerd\n")
        };
        if let Some(pid) = pid.filter(is_containerd) {
            signal_pid(pid, Signal::KILL);
        }
        let _ = fs::remove_file(file);
        let _ = fs::remove_file(state.join("containerd.sock"));
    }

    /// Simulates a power failure: ends all processes and containers and deletes the network state and the
    /// files in memory. Only the connection to the switch stays.
    ///
    /// # Errors
    /// Something cannot be ended.
    pub fn power_off(&mut self) -> Result<()> {
        self.sshd = None;
        self.kill_engine()?;
        removal::kill_rest(&self.record)?;
        removal::unmount_below(&self.record.directory.join("docker"));
        removal::empty(&self.record.memory());
        self.forget_network()
    }

    /// Fetches a page from inside the host's network.
    ///
    /// # Errors
    /// There is no answer, or it is an error.
    pub fn http_get(&self, url: &str) -> Result<String> {
        fetch(&self.record.namespace_path(), ("GET", None), url, "")
    }

    /// Fetches a page of the site `name` from inside the host's network.
    ///
    /// # Errors
    /// There is no answer, or it is an error.
    pub fn http_get_of(&self, name: &str, url: &str) -> Result<String> {
        fetch(&self.record.namespace_path(), ("GET", Some(name)), url, "")
    }

    /// Posts a text from inside the host's network.
    ///
    /// # Errors
    /// There is no answer, or it is an error.
    pub fn http_post(&self, url: &str, body: &str) -> Result<String> {
        fetch(&self.record.namespace_path(), ("POST", None), url, body)
    }
}
