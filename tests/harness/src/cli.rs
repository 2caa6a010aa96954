//! Runs `jaco` like a user.

use std::{
    path::PathBuf,
    process::Command,
    time::{Duration, Instant},
};

use serde_json::Value;

use crate::{Engine, HarnessError, Result, Run, shell::line};

/// Runs `jaco` with the flags for one node and one token.
#[derive(Debug, Clone)]
pub struct Cli {
    program: PathBuf,
    dial: Vec<String>,
    home: PathBuf,
    environment: Vec<(&'static str, String)>,
    /// The network namespace, if it is not this machine's own.
    namespace: Option<PathBuf>,
}

/// The result of running `jaco`.
#[derive(Debug, Clone)]
pub struct CliOutput {
    /// The command line.
    pub line: String,
    /// The exit code; -1 if a signal ended it.
    pub code: i32,
    /// The standard output.
    pub stdout: String,
    /// The standard error.
    pub stderr: String,
    /// The duration.
    pub took: Duration,
}

impl Cli {
    /// Returns a command line that uses its contexts, and prefers the programs in `home`.
    #[must_use]
    pub fn with_contexts(program: PathBuf, home: PathBuf) -> Self {
        let inherited = std::env::var("PATH").unwrap_or_default();
        let environment = vec![("PATH", format!("{}:{inherited}", home.display()))];
        Self { program, dial: Vec::new(), home, environment, namespace: None }
    }

    /// Runs `jaco` over the local socket. `home` keeps its files apart from those of the user.
    #[must_use]
    pub fn over_socket(program: PathBuf, socket: &std::path::Path, home: PathBuf) -> Self {
        let dial = vec!["--socket".to_owned(), socket.display().to_string()];
        Self { program, dial, home, environment: Vec::new(), namespace: None }
    }

    /// Runs `jaco` over TLS with `server` and further flags.
    #[must_use]
    pub fn over_tls(&self, server: &str, flags: &[&str]) -> Self {
        let mut dial = vec!["--server".to_owned(), server.to_owned()];
        dial.extend(flags.iter().map(|flag| (*flag).to_owned()));
        Self { dial, ..self.clone() }
    }

    /// Runs `jaco` on a machine that builds its images with `engine`.
    #[must_use]
    pub fn with_engine(&self, engine: &Engine) -> Self {
        Self { environment: engine.environment(), ..self.clone() }
    }

    /// Runs `jaco` on a host, where it shares loopback with the engine.
    #[must_use]
    pub fn on_host(&self, host: &crate::Host) -> Self {
        self.with_engine(host.engine()).in_network_of(host)
    }

    /// Returns a command line that runs in the network namespace of a host.
    #[must_use]
    pub fn in_network_of(&self, host: &crate::Host) -> Self {
        self.in_network(host.namespace())
    }

    /// Returns a command line that runs in the network namespace with this path.
    #[must_use]
    pub fn in_network(&self, namespace: PathBuf) -> Self {
        Self { namespace: Some(namespace), ..self.clone() }
    }

    /// Runs another `jaco` binary, such as a released one, with the same flags.
    #[must_use]
    pub fn with_binary(&self, binary: impl Into<PathBuf>) -> Self {
        Self { program: binary.into(), ..self.clone() }
    }

    /// Returns the command without running it.
    #[must_use]
    pub fn command(&self, arguments: &[&str]) -> Command {
        let mut command = match &self.namespace {
            Some(namespace) => {
                let mut nsenter = Command::new("nsenter");
                nsenter.arg(format!("--net={}", namespace.display())).arg(&self.program);
                nsenter
            }
            None => Command::new(&self.program),
        };

        // The words after `--` are not for `jaco`.
        let own = arguments.iter().position(|word| *word == "--").unwrap_or(arguments.len());
        command.args(&arguments[..own]).args(&self.dial).args(&arguments[own..]);

        for (name, _) in std::env::vars().filter(|(name, _)| name.starts_with("JACO_")) {
            command.env_remove(name);
        }
        command.env("HOME", &self.home).env("XDG_CONFIG_HOME", self.home.join(".config"));
        command.envs(self.environment.iter().cloned());
        command.env("NO_COLOR", "1").current_dir(&self.home);
        command
    }

    /// Runs `jaco` until it ends, with any exit code.
    ///
    /// # Errors
    /// `jaco` cannot be started.
    pub fn try_run(&self, arguments: &[&str]) -> Result<CliOutput> {
        let mut command = self.command(arguments);
        let started = Instant::now();
        let output = command.everything()?;
        Ok(CliOutput {
            line: line(&command),
            code: output.status.code().unwrap_or(-1),
            stdout: String::from_utf8_lossy(&output.stdout).into_owned(),
            stderr: String::from_utf8_lossy(&output.stderr).into_owned(),
            took: started.elapsed(),
        })
    }

    /// Runs `jaco` and returns its output.
    ///
    /// # Errors
    /// `jaco` fails.
    pub fn run(&self, arguments: &[&str]) -> Result<CliOutput> {
        let output = self.try_run(arguments)?;
        if output.code == 0 {
            return Ok(output);
        }
        Err(HarnessError::Command {
            status: format!("exit code {}", output.code),
            output: format!("{}{}", output.stdout, output.stderr),
            line: output.line,
        })
    }

    /// Runs `jaco` with `-o json` and returns the document.
    ///
    /// # Errors
    /// `jaco` fails or does not print JSON.
    pub fn json(&self, arguments: &[&str]) -> Result<Value> {
        let output = self.run(&[arguments, &["-o", "json"]].concat())?;
        serde_json::from_str(&output.stdout).map_err(|source| HarnessError::NotJson {
            line: output.line,
            output: output.stdout,
            source,
        })
    }
}

impl CliOutput {
    /// Returns the error code that is printed after `Error: `.
    #[must_use]
    pub fn error_code(&self) -> Option<&str> {
        let rest = self.stderr.lines().find_map(|line| line.strip_prefix("Error: "))?;
        rest.split_once(':').map(|(code, _)| code)
    }
}
