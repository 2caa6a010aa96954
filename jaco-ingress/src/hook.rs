//! Runs a script of the operator, without a shell and with a time limit.
//!
//! An exit status other than zero is a failure; the end of its stderr becomes part of the error.

use std::{convert::Infallible, path::PathBuf, process::Stdio, time::Duration};

use tokio::{
    io::{AsyncRead, AsyncReadExt as _},
    process::Command,
    time::timeout,
};

/// The part of stderr that an error includes.
const MAX_STDERR_BYTES: usize = 600;
const MAX_STDOUT_BYTES: usize = 16 << 10;
/// The longest wait for the end of the output after the script has ended. Its child processes may
/// keep the pipes open.
const OUTPUT_TIMEOUT: Duration = Duration::from_millis(500);

/// A script of the operator.
#[derive(Debug, Clone)]
pub struct HookScript {
    program: PathBuf,
    timeout: Duration,
}

/// The reason for which a program failed.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum HookError {
    /// The program could not be started.
    #[error("{} cannot be run", program.display())]
    NotRun {
        /// The path of the program.
        program: PathBuf,
        /// The cause.
        #[source]
        source: std::io::Error,
    },
    /// The program did not end in time and was killed.
    #[error(
        "{} did not exit within {} s{}",
        program.display(),
        timeout.as_secs_f32(),
        format_stderr(.stderr)
    )]
    TimedOut {
        /// The path of the program.
        program: PathBuf,
        /// The time limit.
        timeout: Duration,
        /// The end of its stderr.
        stderr: String,
    },
    /// The program ended with a failure.
    #[error("{} failed with {status}{}", program.display(), format_stderr(.stderr))]
    Failed {
        /// The path of the program.
        program: PathBuf,
        /// The exit status.
        status: std::process::ExitStatus,
        /// The end of its stderr.
        stderr: String,
    },
}

fn format_stderr(stderr: &str) -> String {
    if stderr.is_empty() { String::new() } else { format!(": {stderr}") }
}

impl HookScript {
    /// Creates a script that is killed after `timeout`.
    #[must_use]
    pub fn new(program: impl Into<PathBuf>, timeout: Duration) -> Self {
        Self { program: program.into(), timeout }
    }

    /// Runs the script. Dropping the future kills it.
    ///
    /// # Errors
    /// It cannot be started, fails, or exceeds its time limit.
    pub async fn run(&self, arguments: &[&str]) -> Result<(), HookError> {
        self.run_with(arguments, Stdio::null()).await?;
        Ok(())
    }

    /// Runs the script, and returns its standard output.
    pub(crate) async fn read(&self, arguments: &[&str]) -> Result<String, HookError> {
        self.run_with(arguments, Stdio::piped()).await
    }

    async fn run_with(&self, arguments: &[&str], stdout: Stdio) -> Result<String, HookError> {
        let program = || self.program.clone();
        let not_run = |source| HookError::NotRun { program: program(), source };
        let mut child = Command::new(&self.program)
            .args(arguments)
            .stdin(Stdio::null())
            .stdout(stdout)
            .stderr(Stdio::piped())
            .kill_on_drop(true)
            .spawn()
            .map_err(not_run)?;

        // The pipes are read meanwhile, so that the script never blocks on a full one.
        let mut stdout = OutputTail::new(child.stdout.take(), MAX_STDOUT_BYTES);
        let mut stderr = OutputTail::new(child.stderr.take(), MAX_STDERR_BYTES);
        let reading = async {
            tokio::join!(stdout.read(), stderr.read());
            std::future::pending::<Infallible>().await
        };
        let exit = tokio::select! {
            exit = timeout(self.timeout, child.wait()) => exit,
            never = reading => match never {},
        };
        let _ = timeout(OUTPUT_TIMEOUT, async { tokio::join!(stdout.read(), stderr.read()) }).await;

        let stderr = String::from_utf8_lossy(&stderr.tail).trim().replace(char::is_control, " ");
        match exit {
            Err(_) => {
                Err(HookError::TimedOut { program: program(), timeout: self.timeout, stderr })
            }
            Ok(Err(source)) => Err(not_run(source)),
            Ok(Ok(status)) if status.success() => Ok(String::from_utf8_lossy(&stdout.tail).into()),
            Ok(Ok(status)) => Err(HookError::Failed { program: program(), status, stderr }),
        }
    }
}

/// The last bytes that a pipe has delivered.
struct OutputTail<P> {
    pipe: Option<P>,
    tail: Vec<u8>,
    max_bytes: usize,
}

impl<P: AsyncRead + Unpin> OutputTail<P> {
    fn new(pipe: Option<P>, max_bytes: usize) -> Self {
        Self { pipe, tail: Vec::new(), max_bytes }
    }

    /// Reads the pipe to its end.
    async fn read(&mut self) {
        let Some(pipe) = &mut self.pipe else { return };
        let mut buffer = vec![0; 4096];
        while let Ok(length @ 1..) = pipe.read(&mut buffer).await {
            self.tail.extend_from_slice(&buffer[..length]);
            self.tail.drain(..self.tail.len().saturating_sub(self.max_bytes));
        }
    }
}
