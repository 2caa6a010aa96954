//! Runs a program in the background of a machine, without a service manager.

use super::{Machine, quote};
use crate::Result;

/// What can be done to a [`BackgroundService`].
#[derive(Debug, Clone, Copy)]
pub enum ServiceAction {
    /// Starts the program, unless it runs.
    Start,
    /// Sends `SIGTERM`, and waits for the end.
    Stop,
    /// Sends `SIGKILL`, and waits for the end.
    Kill,
    /// Sends `SIGSTOP`.
    Freeze,
    /// Sends `SIGCONT`.
    Thaw,
}

/// A program that outlives the shell that starts it. Its output is in `<name>.log`.
#[derive(Debug, Clone)]
pub struct BackgroundService {
    machine: Machine,
    name: &'static str,
}

impl BackgroundService {
    /// Stores the command line on the machine, without starting it.
    ///
    /// # Errors
    /// The files cannot be written.
    pub fn define(machine: &Machine, name: &'static str, command: &[&str]) -> Result<Self> {
        machine.write("service.sh", include_str!("service.sh"))?;
        machine.write(&format!("{name}.command"), &format!("exec {}\n", quote(command)))?;
        Ok(Self { machine: machine.clone(), name })
    }

    /// Starts the program or sends it a signal. A signal for an ended program does nothing.
    ///
    /// # Errors
    /// The machine cannot be reached, or the program does not end.
    pub fn control(&self, action: ServiceAction) -> Result<()> {
        let word = match action {
            ServiceAction::Start => "start",
            ServiceAction::Stop => "stop",
            ServiceAction::Kill => "KILL",
            ServiceAction::Freeze => "STOP",
            ServiceAction::Thaw => "CONT",
        };
        self.machine.run(&["sh", "service.sh", word, self.name]).map(drop)
    }

    /// Returns the process ID while the program runs.
    ///
    /// # Errors
    /// The machine cannot be reached.
    pub fn find_pid(&self) -> Result<Option<u32>> {
        let printed = self.machine.run(&["sh", "service.sh", "pid", self.name])?;
        Ok(printed.parse().ok())
    }

    /// Returns the command with which another program on the machine restarts this one.
    #[must_use]
    pub fn restart_command(&self) -> String {
        quote(&["sh", &self.machine.path("service.sh"), "restart", self.name])
    }

    /// Returns the last lines of the log, or the reason why they cannot be read.
    #[must_use]
    pub fn tail(&self) -> String {
        let lines = self.machine.run(&["tail", "-n20", &format!("{}.log", self.name)]);
        lines.unwrap_or_else(|error| error.to_string())
    }
}
