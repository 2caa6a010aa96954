//! Writes a backup of this host's data directory to standard output, for `jaco backup --offline`.
//!
//! The daemon must be stopped. Messages go to standard error and have the form of those of `jaco`, which passes them on.

use std::{
    env,
    error::Error as _,
    io::{self, BufWriter},
    path::{Path, PathBuf},
    process::ExitCode,
    time::SystemTime,
};

use jaco_engine::backup::{BackupError, OfflineError, open_stopped};
use jaco_model::{
    build,
    error::ErrorCode,
    model::{BackupRecipient, Timestamp},
};

use crate::config::{self, ConfigError};

/// The variable with the data directory. Without it, the configuration file decides.
const DATA_DIR: &str = "JACO_DATA_DIR";
/// Bytes that are written at once.
const BUFFER_BYTES: usize = 256 << 10;

/// The reason why no backup was written.
#[derive(Debug, thiserror::Error)]
enum ExportError {
    #[error(transparent)]
    Config(#[from] ConfigError),
    #[error(transparent)]
    Open(#[from] OfflineError),
    #[error(transparent)]
    Backup(BackupError),
    #[error("the backup cannot be written")]
    Write(#[source] io::Error),
}

impl ExportError {
    fn code(&self) -> ErrorCode {
        match self {
            Self::Config(_) => ErrorCode::ParseFailed,
            Self::Open(error) => error.code(),
            Self::Backup(error) => error.code().unwrap_or(ErrorCode::BackupFailed),
            Self::Write(_) => ErrorCode::BackupFailed,
        }
    }
}

/// Writes the backup. `recipients` open it besides the recovery keys of the cluster.
pub(crate) fn run(recipients: Vec<BackupRecipient>, config: &Path, is_explicit: bool) -> ExitCode {
    match export(recipients, config, is_explicit) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            report(&error);
            ExitCode::FAILURE
        }
    }
}

fn export(
    recipients: Vec<BackupRecipient>,
    config: &Path,
    is_explicit: bool,
) -> Result<(), ExportError> {
    let data_dir = find_data_dir(config, is_explicit)?;
    let now = Timestamp::from_system_time(SystemTime::now());
    let source = open_stopped(&data_dir, recipients, build::full_version(), now)?;
    let target = BufWriter::with_capacity(BUFFER_BYTES, io::stdout().lock());
    match source.write(target) {
        Ok(_) => Ok(()),
        Err(BackupError::Read(source)) => Err(ExportError::Write(source)),
        Err(error) => Err(ExportError::Backup(error)),
    }
}

/// Returns the data directory of this host.
pub(crate) fn find_data_dir(config: &Path, is_explicit: bool) -> Result<PathBuf, ConfigError> {
    match env::var_os(DATA_DIR).filter(|path| !path.is_empty()) {
        Some(path) => Ok(path.into()),
        None => config::load(config, is_explicit).map(|config| config.data_dir),
    }
}

/// Prints the error with its code, its causes and the hint of the code.
fn report(error: &ExportError) {
    let code = error.code();
    eprintln!("Error: {code}: {error}");
    let mut cause = error.source();
    while let Some(inner) = cause {
        eprintln!("  {inner}");
        cause = inner.source();
    }
    if !code.hint().is_empty() {
        eprintln!("hint: {}", code.hint());
    }
}
