//! Publishes DNS records with a program of the operator.
//!
//! The program is called as `program present|cleanup DOMAIN RECORD VALUE`. It must return when all authoritative
//! servers answer accordingly. An exit status other than zero is a failure; the end of its stderr becomes part of the
//! error.

use std::{path::PathBuf, process::Stdio, time::Duration};

use async_trait::async_trait;
use tokio::{
    io::{AsyncRead, AsyncReadExt as _},
    process::Command,
};

use super::{DnsError, DnsProvider, TxtRecord};

/// The part of stderr that an error includes, in bytes.
const MAX_STDERR_BYTES: usize = 600;
/// The longest wait for the end of stderr after the program has ended. Its child processes may keep stderr open.
const STDERR_TIMEOUT: Duration = Duration::from_millis(500);

/// A DNS provider that calls a program.
#[derive(Debug, Clone)]
pub struct ExecDns {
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

impl ExecDns {
    /// Creates a provider that calls `program` and kills it after `timeout`.
    #[must_use]
    pub fn new(program: impl Into<PathBuf>, timeout: Duration) -> Self {
        Self { program: program.into(), timeout }
    }

    async fn run_hook(&self, verb: &str, name: &str, record: &TxtRecord) -> Result<(), DnsError> {
        let result = self.run(verb, name, record).await;
        result.map_err(|source| DnsError::Refused { name: name.to_owned(), source: source.into() })
    }

    async fn run(&self, verb: &str, name: &str, record: &TxtRecord) -> Result<(), HookError> {
        let program = || self.program.clone();
        let not_run = |source| HookError::NotRun { program: program(), source };
        let mut child = Command::new(&self.program)
            .args([verb, record.domain.as_str(), name, &record.value])
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(Stdio::piped())
            .kill_on_drop(true)
            .spawn()
            .map_err(not_run)?;
        let mut stderr = child.stderr.take();
        let mut tail = Vec::new();
        let exit = tokio::select! {
            exit = tokio::time::timeout(self.timeout, child.wait()) => exit,
            () = read_tail(&mut stderr, &mut tail, true) => unreachable!("it does not end"),
        };
        let _ =
            tokio::time::timeout(STDERR_TIMEOUT, read_tail(&mut stderr, &mut tail, false)).await;
        let stderr = String::from_utf8_lossy(&tail).trim().replace(char::is_control, " ");
        match exit {
            Err(_) => {
                Err(HookError::TimedOut { program: program(), timeout: self.timeout, stderr })
            }
            Ok(Err(source)) => Err(not_run(source)),
            Ok(Ok(status)) if status.success() => Ok(()),
            Ok(Ok(status)) => Err(HookError::Failed { program: program(), status, stderr }),
        }
    }
}

/// Reads `source` to its end and keeps the last bytes in `tail`. So the program never blocks on a full pipe. With
/// `forever` this never returns.
async fn read_tail(source: &mut Option<impl AsyncRead + Unpin>, tail: &mut Vec<u8>, forever: bool) {
    let mut buffer = [0; 4096];
    if let Some(source) = source {
        while let Ok(length @ 1..) = source.read(&mut buffer).await {
            tail.extend_from_slice(&buffer[..length]);
            tail.drain(..tail.len().saturating_sub(MAX_STDERR_BYTES));
        }
    }
    if forever {
        std::future::pending::<()>().await;
    }
}

#[async_trait]
impl DnsProvider for ExecDns {
    async fn publish(&self, record: &TxtRecord) -> Result<(), DnsError> {
        self.publish_at(&record.name(), record).await
    }

    async fn withdraw(&self, record: &TxtRecord) -> Result<(), DnsError> {
        self.withdraw_at(&record.name(), record).await
    }

    async fn publish_at(&self, name: &str, record: &TxtRecord) -> Result<(), DnsError> {
        self.run_hook("present", name, record).await
    }

    async fn withdraw_at(&self, name: &str, record: &TxtRecord) -> Result<(), DnsError> {
        self.run_hook("cleanup", name, record).await
    }
}
