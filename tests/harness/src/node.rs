//! Runs one `jacod` on a host.

use std::{
    fmt::Write as _,
    fs,
    path::{Path, PathBuf},
    process::Command,
    time::{Duration, Instant},
};

use serde_json::Value;

use crate::{
    Binaries, Cli, HarnessError, Host, Process, Result, Signal, Timeout,
    clock::{self, Skew},
    process::{alive, tail},
    service_manager::ServiceManager,
    until,
};

/// The file in the node's directory that contains the process ID of the daemon.
const PID_FILE: &str = "jacod.pid";

/// The configuration of a node.
#[derive(Debug, Clone)]
pub struct NodeOptions {
    /// The ports of the operator API and of Raft.
    pub ports: (u16, u16),
    /// The data directory. By default, a directory of the host.
    pub data_dir: Option<PathBuf>,
    /// Further lines of jacod.yaml.
    pub config: String,
}

impl Default for NodeOptions {
    fn default() -> Self {
        Self { ports: (7000, 7001), data_dir: None, config: String::new() }
    }
}

/// A daemon with its configuration and data.
#[derive(Debug)]
pub struct Node {
    name: String,
    directory: PathBuf,
    data_dir: PathBuf,
    config: PathBuf,
    programs: Option<PathBuf>,
    enter: Vec<String>,
    server: String,
    binaries: Binaries,
    process: Option<Process>,
    /// The service manager of the daemon, from its first start.
    manager: Option<ServiceManager>,
    /// Variables for the next starts of the daemon.
    pub environment: Vec<(&'static str, String)>,
}

impl Node {
    /// Writes the configuration and directories of the node `name` on `host` without starting the daemon.
    ///
    /// # Errors
    /// The files cannot be written.
    pub fn prepare(
        host: &Host,
        name: &str,
        binaries: &Binaries,
        options: &NodeOptions,
    ) -> Result<Self> {
        let node = Self::at(host, name, binaries, options);
        fs::create_dir_all(node.directory.join("home"))
            .map_err(HarnessError::file("create", &node.directory))?;
        let mut text = format!("node_name: {name}\ndata_dir: {}\n", node.data_dir.display());
        let _ = write!(
            text,
            "unix_socket: {directory}/jaco.sock\nlisten_addr: 0.0.0.0:{api}\n\
             cluster_addr: 0.0.0.0:{raft}\nengine_socket: {engine}\nfiles_dir: {files}\n\
             {level}{quiet}{further}",
            level = if options.config.contains("log_level") { "" } else { "log_level: debug\n" },
            // Nodes cannot reach a certificate authority unless the further lines configure one.
            quiet = if options.config.contains("acme_") { "" } else { "acme_enabled: false\n" },
            directory = node.directory.display(),
            api = options.ports.0,
            raft = options.ports.1,
            engine = host.engine().url(),
            files = host.memory().join(name).display(),
            further = options.config
        );
        fs::write(&node.config, text).map_err(HarnessError::file("write", &node.config))?;
        Ok(node)
    }

    /// Opens a node that another run of the harness has prepared, with its daemon if that still runs.
    ///
    /// # Errors
    /// The host has no node with this name.
    pub fn open(host: &Host, name: &str, binaries: &Binaries) -> Result<Self> {
        let mut node = Self::at(host, name, binaries, &NodeOptions::default());
        if !node.config.is_file() {
            let name = format!("{name} on {}", host.name());
            return Err(HarnessError::UnknownNode { name });
        }
        let pid = fs::read_to_string(node.pid_file()).ok().and_then(|p| p.trim().parse().ok());
        node.process = pid.filter(|pid| alive(*pid)).map(|pid| Process::adopt(pid, &node.log()));
        Ok(node)
    }

    fn at(host: &Host, name: &str, binaries: &Binaries, options: &NodeOptions) -> Self {
        let directory = host.directory().join(name);
        // The command that enters the host's network. The daemon is appended to it.
        let enter = host.command("");
        let enter = enter.get_args().map(|a| a.to_string_lossy().into_owned());
        Self {
            name: name.to_owned(),
            data_dir: options.data_dir.clone().unwrap_or_else(|| directory.join("data")),
            config: directory.join("jacod.yaml"),
            programs: None,
            enter: enter.filter(|word| !word.is_empty()).collect(),
            server: format!("{}:{}", host.address(), options.ports.0),
            directory,
            binaries: binaries.clone(),
            process: None,
            manager: None,
            environment: Vec::new(),
        }
    }

    /// Returns the name.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Returns the directory with the configuration, the socket and the log.
    #[must_use]
    pub fn directory(&self) -> &Path {
        &self.directory
    }

    /// Returns the data directory.
    #[must_use]
    pub fn data_dir(&self) -> &Path {
        &self.data_dir
    }

    /// Returns the path of the configuration file.
    #[must_use]
    pub fn config(&self) -> &Path {
        &self.config
    }

    /// Returns the path of the socket.
    #[must_use]
    pub fn socket(&self) -> PathBuf {
        self.directory.join("jaco.sock")
    }

    /// Returns the address for TLS connections.
    #[must_use]
    pub fn server(&self) -> &str {
        &self.server
    }

    /// Returns the path of the log file.
    #[must_use]
    pub fn log(&self) -> PathBuf {
        self.directory.join("jacod.log")
    }

    fn pid_file(&self) -> PathBuf {
        self.directory.join(PID_FILE)
    }

    /// Returns a `jaco` that uses the socket of this node.
    #[must_use]
    pub fn cli(&self) -> Cli {
        let home = self.directory.join("home");
        Cli::over_socket(self.binaries.jaco.clone(), &self.socket(), home)
    }

    /// Returns the programs of the node. A changed daemon is used from the next start.
    pub fn binaries_mut(&mut self) -> &mut Binaries {
        &mut self.binaries
    }

    /// Replaces the `PATH` of the daemon from its next start. `None` restores the usual one.
    pub fn set_program_path(&mut self, directory: Option<&Path>) {
        self.programs = directory.map(Path::to_owned);
    }

    /// Starts the daemon without waiting for it.
    ///
    /// # Errors
    /// The daemon cannot be started.
    pub fn spawn(&mut self) -> Result<()> {
        self.release_sockets();
        self.execute()
    }

    /// Starts the daemon with the sockets that the former one has left.
    fn execute(&mut self) -> Result<()> {
        let manager = match self.manager.take() {
            Some(manager) => manager,
            None => ServiceManager::start(&self.directory.join("sd.sock"))?,
        };
        let mut command = self.manager.insert(manager).command()?;
        command.arg("/usr/bin/nsenter").args(&self.enter).arg(&self.binaries.jacod);
        for (name, _) in std::env::vars().filter(|(name, _)| name.starts_with("JACO_")) {
            command.env_remove(name);
        }
        // This setting is meant for the compiler, and would let the daemon use huge pages.
        command.env_remove("MALLOC_CONF");
        command
            .env("JACO_CONFIG", &self.config)
            .env("RUST_BACKTRACE", "1")
            .envs(self.environment.clone());
        if let Some(programs) = &self.programs {
            command.env("PATH", programs);
        }
        clock::apply_skew(&mut command, &self.skew_file())?;
        let process = Process::start(&mut command, &self.log())?;
        let file = self.pid_file();
        // The process ID is that of the daemon because the shell and `nsenter` execute it.
        fs::write(&file, process.pid().to_string()).map_err(HarnessError::file("write", file))?;
        self.process = Some(process);
        Ok(())
    }

    /// Closes the sockets that the service manager keeps for the next daemon.
    fn release_sockets(&self) {
        if let Some(manager) = &self.manager {
            manager.release_sockets();
        }
    }

    fn skew_file(&self) -> PathBuf {
        self.directory.join("skew")
    }

    /// Shifts the clock of the daemon. Measured durations stay right, like on a host with a wrong date.
    /// Restarts a running daemon that was never shifted; any other one follows within two seconds.
    ///
    /// # Errors
    /// The file with the shift cannot be written, or the daemon cannot be restarted.
    pub fn skew(&mut self, skew: Skew) -> Result<()> {
        let file = self.skew_file();
        let follows = file.exists();
        clock::set(skew, &file)?;
        if follows || self.process.is_none() {
            return Ok(());
        }
        self.stop()?;
        self.start()
    }

    /// Starts the daemon and waits until it answers on its socket.
    ///
    /// # Errors
    /// The daemon ends or does not answer in time. The error contains its last log lines.
    pub fn start(&mut self) -> Result<()> {
        self.spawn()?;
        self.wait_for_answer()
    }

    /// Restarts the daemon like `systemctl restart`: the service manager keeps its sockets open meanwhile. Returns how long
    /// it took until the new daemon answers on its socket.
    ///
    /// # Errors
    /// The daemon does not end within 30 seconds, or the new one does not answer in time.
    pub fn restart(&mut self) -> Result<Duration> {
        let started = Instant::now();
        self.begin_restart()?;
        self.wait_for_answer()?;
        Ok(started.elapsed())
    }

    /// Works like [`Self::restart`], but does not wait for the new daemon, which may never answer.
    ///
    /// # Errors
    /// The daemon does not end within 30 seconds, or the new one cannot be started.
    pub fn begin_restart(&mut self) -> Result<()> {
        self.terminate()?;
        self.execute()
    }

    /// Waits until the spawned daemon answers on its socket.
    pub(crate) fn wait_for_answer(&mut self) -> Result<()> {
        let cli = self.cli();
        let process = self.process.as_mut().expect("it was spawned above");
        let mut ended = false;
        let answer = until(Timeout::NORMAL, "jacod to answer", || {
            ended = !process.alive();
            if ended {
                return Ok(());
            }
            match cli.try_run(&["cluster", "status"]) {
                Ok(output) if output.code == 0 => Ok(()),
                Ok(output) => Err(format!("{}\n{}", output.stderr, process.tail(20))),
                Err(error) => Err(error.to_string()),
            }
        });
        if ended {
            return Err(HarnessError::Command {
                line: "jacod".to_owned(),
                status: format!("{:?}", process.exit_code()),
                output: process.tail(20),
            });
        }
        answer
    }

    /// Returns the daemon from its start until it is stopped.
    pub fn process(&mut self) -> Option<&mut Process> {
        self.process.as_mut()
    }

    /// Keeps the daemon running after this process ends.
    pub fn detach(&mut self) {
        if let Some(process) = &mut self.process {
            process.detach();
        }
    }

    /// Stops the daemon and returns how long that took.
    ///
    /// # Errors
    /// The daemon does not end within 30 seconds.
    pub fn stop(&mut self) -> Result<Duration> {
        let started = Instant::now();
        self.terminate()?;
        self.release_sockets();
        Ok(started.elapsed())
    }

    fn terminate(&mut self) -> Result<()> {
        let Some(mut process) = self.process.take() else { return Ok(()) };
        process.signal(Signal::TERM);
        // The daemon first finishes the requests of its clients.
        process.wait(Timeout::NORMAL)?;
        Ok(())
    }

    /// Kills the daemon.
    ///
    /// # Errors
    /// The daemon still exists after ten seconds.
    pub fn kill(&mut self) -> Result<()> {
        let killed = self.process.take().map_or(Ok(()), |mut process| process.kill());
        self.release_sockets();
        killed
    }

    /// Freezes the daemon, and then acts like its unit: kills it when its watchdog fires, and runs `jacod --fence`.
    ///
    /// # Errors
    /// The watchdog does not fire, or a command fails.
    pub fn freeze_until_watchdog(&mut self) -> Result<()> {
        if let Some(process) = &mut self.process {
            process.signal(Signal::STOP);
        }
        until(Timeout::LONG, "the watchdog", || {
            let has_fired = self.manager.as_ref().is_some_and(ServiceManager::has_watchdog_fired);
            if has_fired { Ok(()) } else { Err("it has not fired".to_owned()) }
        })?;
        self.kill()?;

        let mut fence = Command::new(&self.binaries.jacod);
        fence.arg("--fence").arg("--config").arg(&self.config).env("SERVICE_RESULT", "watchdog");
        for (name, _) in std::env::vars().filter(|(name, _)| name.starts_with("JACO_")) {
            fence.env_remove(name);
        }
        Process::start(&mut fence, &self.directory.join("fence.log"))?.wait(Timeout::NORMAL)
    }

    /// Empties the data directory except for its cache. The daemon must not run.
    ///
    /// # Errors
    /// A file cannot be removed.
    pub fn delete_state(&self) -> Result<()> {
        let error = || HarnessError::file("empty", &self.data_dir);
        for entry in fs::read_dir(&self.data_dir).map_err(error())? {
            let path = entry.map_err(error())?.path();
            if path.file_name().is_some_and(|name| name == "cache") {
                continue;
            }
            let removed = match path.is_dir() {
                true => fs::remove_dir_all(&path),
                false => fs::remove_file(&path),
            };
            removed.map_err(error())?;
        }
        Ok(())
    }

    /// Returns the last lines of the log.
    #[must_use]
    pub fn tail(&self, lines: usize) -> String {
        tail(&self.log(), lines)
    }

    /// Returns the status and the last log lines for the report of a failed test.
    #[must_use]
    pub fn report(&self) -> String {
        let status = match self.cli().try_run(&["status"]) {
            Ok(output) => format!("{}{}", output.stdout, output.stderr),
            Err(error) => error.to_string(),
        };
        let rule = "-".repeat(20);
        format!("{rule} status of {}\n{status}\n{rule} its log\n{}\n", self.name, self.tail(40))
    }

    /// Repeats `jaco … -o json` until `holds` accepts the document, and returns it.
    ///
    /// # Errors
    /// No document is accepted in time. The error contains the last document, the status and the last log lines.
    pub fn wait_for(
        &self,
        timeout: Timeout,
        what: &str,
        arguments: &[&str],
        mut holds: impl FnMut(&Value) -> bool,
    ) -> Result<Value> {
        let cli = self.cli();
        let looked = until(timeout, what, || {
            let document = cli.json(arguments).map_err(|error| error.to_string())?;
            if holds(&document) { Ok(document) } else { Err(document.to_string()) }
        });
        looked.map_err(|error| match error {
            HarnessError::Timeout { what, waited, report } => {
                let report = format!("{report}\n{}", self.report());
                HarnessError::Timeout { what, waited, report }
            }
            other => other,
        })
    }
}
