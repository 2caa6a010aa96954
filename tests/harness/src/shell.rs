//! Runs programs until they end.

use std::{
    ffi::OsStr,
    io,
    process::{Command, Output, Stdio},
};

use crate::{HarnessError, Result};

/// Runs a command until it ends.
pub trait Run {
    /// Runs the command and returns its standard output.
    ///
    /// # Errors
    /// The command cannot be started or fails.
    fn text(&mut self) -> Result<String>;

    /// Runs the command and returns its whole output, with any exit code.
    ///
    /// # Errors
    /// The command cannot be started.
    fn everything(&mut self) -> Result<Output>;
}

impl Run for Command {
    fn text(&mut self) -> Result<String> {
        let output = self.everything()?;
        check_output(self, output)
    }

    fn everything(&mut self) -> Result<Output> {
        self.stdin(Stdio::null()).output().map_err(|source| start_error(self, source))
    }
}

/// Runs a program until it ends and returns its standard output.
///
/// # Errors
/// The program cannot be started or fails.
pub fn run<S: AsRef<OsStr>>(program: &str, arguments: &[S]) -> Result<String> {
    Command::new(program).args(arguments).text()
}

/// Returns the standard output of a command that has succeeded.
pub(crate) fn check_output(command: &Command, output: Output) -> Result<String> {
    if output.status.success() {
        return Ok(String::from_utf8_lossy(&output.stdout).into_owned());
    }
    Err(HarnessError::Command {
        line: line(command),
        status: output.status.to_string(),
        output: [output.stdout, output.stderr]
            .map(|bytes| String::from_utf8_lossy(&bytes).trim_end().to_owned())
            .join("\n"),
    })
}

pub(crate) fn start_error(command: &Command, source: io::Error) -> HarnessError {
    let program = command.get_program().to_string_lossy().into_owned();
    if source.kind() == io::ErrorKind::NotFound {
        return HarnessError::Missing { program };
    }
    HarnessError::Start { program, source }
}

pub(crate) fn line(command: &Command) -> String {
    let words = std::iter::once(command.get_program()).chain(command.get_args());
    words.map(OsStr::to_string_lossy).collect::<Vec<_>>().join(" ")
}
