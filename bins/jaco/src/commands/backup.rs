//! Implements `jaco backup`, which writes a backup of the cluster to a file.
//!
//! The file gets its name only after it was read back and found complete. So whatever goes wrong,
//! there is either a good backup or none.

use std::{
    fs::File,
    io::{self, IsTerminal as _, Write as _},
    path::{Path, PathBuf},
    process::{Command, Stdio},
};

use clap::{Args, ValueHint};
use jaco_backup::{BackupArchive, BackupError, OutputFile, RecoveryKey};
use jaco_client::{ApiError, BackupOptions, Client, ErrorCode};
use jaco_model::model::BackupRecipient;
use serde::Serialize;

use crate::{
    archive::chunks::CopyProgress, args::secret::read_secret, cli::Format, dial::Environment,
    error::Error, output::Output, systemd,
};

/// The program that reads a data directory. It is installed beside this one.
const DAEMON: &str = "jacod";

/// The arguments of `jaco backup`.
#[derive(Debug, Args)]
pub struct BackupArgs {
    /// Path to write the backup to. An existing file is replaced only after the backup is complete.
    #[arg(long = "output", value_name = "FILE", value_hint = ValueHint::FilePath)]
    #[arg(
        required = false,
        required_unless_present = "test_target",
        default_value_if("test_target", "true", "-")
    )]
    pub file: PathBuf,
    /// Check that every node can use the targets of scheduled backups and volume backups, and take
    /// no backup.
    #[arg(long, conflicts_with_all = ["file", "passphrase_stdin", "stale", "offline"])]
    pub test_target: bool,
    /// Read a passphrase from standard input and allow it to decrypt this backup too.
    #[arg(long)]
    pub passphrase_stdin: bool,
    /// Back up this node's local state without a quorum (may be stale).
    #[arg(long, conflicts_with = "offline")]
    pub stale: bool,
    /// Back up directly from this host's data directory; jacod must be stopped
    /// [env: JACO_DATA_DIR].
    #[arg(long)]
    pub offline: bool,
    // It replaces the global option of the same id, whose long name means the file here. clap
    // copies its value to the global options.
    /// Output format.
    #[arg(
        id = "output",
        short = 'o',
        value_name = "FORMAT",
        default_value = "table",
        hide_default_value = true,
        help_heading = "Global options",
        display_order = 0
    )]
    pub format: Format,
}

/// A backup that was written.
#[derive(Serialize)]
struct Written {
    bytes: u64,
    file: String,
}

/// Takes a backup through a node.
///
/// # Errors
/// `recovery_key_missing`, `no_leader`, or a problem with the file. No file is left then.
pub async fn run(args: &BackupArgs, client: &Client, out: &mut Output) -> Result<(), Error> {
    if args.test_target {
        let targets = client.test_backup_targets().await?;
        return out.result(&targets, |out| {
            targets.iter().try_for_each(|target| out.line(&format!("{target} works")))
        });
    }
    let mut file = OutputFile::create(&args.file)?;
    let mut options = BackupOptions::default();
    options.recipients = read_recipients(args, out)?;
    options.stale = args.stale;
    let progress = CopyProgress::new(out);
    let write = |piece: &[u8]| {
        progress.add(piece.len());
        file.write_all(piece)
    };
    let received = client.backup(&options, write).await;
    drop(progress);
    received.map_err(|error| match error {
        jaco_client::Error::Write { source } => not_written(&args.file, source),
        other => other.into(),
    })?;
    finish(args, file, out)
}

/// Takes a backup of the data directory on this host.
///
/// # Errors
/// `daemon_running`, `recovery_key_missing`, or a problem with a file. No file is left then.
pub async fn run_offline(
    args: &BackupArgs,
    env: &Environment,
    out: &mut Output,
) -> Result<(), Error> {
    // The unit of the daemon may name another configuration, and that another directory.
    let config = match env.var("JACO_DATA_DIR").filter(|path| !path.is_empty()) {
        Some(_) => None,
        None => systemd::find_daemon_start(env).await.named_config(),
    };
    let mut file = OutputFile::create(&args.file)?;
    let program = find_daemon();
    let mut command = Command::new(&program);
    command.arg("--export-backup").envs(config.map(|config| ("JACO_CONFIG", config)));
    for recipient in read_recipients(args, out)? {
        command.args(["--recipient", &recipient.to_string()]);
    }
    let not_run = |source| Error::Local { operation: "run", path: program.clone(), source };
    let mut daemon =
        command.stdin(Stdio::null()).stdout(Stdio::piped()).spawn().map_err(not_run)?;
    if let Some(mut archive) = daemon.stdout.take()
        && let Err(source) = io::copy(&mut archive, &mut file)
    {
        // It ends before it can complain that nobody reads its output.
        let _ = daemon.kill();
        let _ = daemon.wait();
        return Err(not_written(&args.file, source));
    }
    if !daemon.wait().map_err(not_run)?.success() {
        return Err(Error::ExportFailed);
    }
    finish(args, file, out)
}

/// Returns the daemon beside this program, or the name with which `PATH` is searched.
fn find_daemon() -> PathBuf {
    let beside = std::env::current_exe().map(|exe| exe.with_file_name(DAEMON));
    beside.ok().filter(|path| path.is_file()).unwrap_or_else(|| DAEMON.into())
}

/// Reads the passphrase, if there is one. Only the public half of its key leaves this program.
fn read_recipients(args: &BackupArgs, out: &Output) -> Result<Vec<BackupRecipient>, Error> {
    if !args.passphrase_stdin {
        return Ok(Vec::new());
    }
    let passphrase = read_secret("passphrase", out)?;
    // Nobody sees a typing error on a terminal, and the backup may open with nothing else.
    if io::stdin().is_terminal() && *read_secret("same passphrase again", out)? != *passphrase {
        return Err(Error::PassphrasesDiffer);
    }
    Ok(vec![RecoveryKey::from_passphrase(&passphrase)?.recipient()])
}

fn not_written(file: &Path, source: io::Error) -> Error {
    Error::Local { operation: "write", path: file.to_owned(), source }
}

/// Checks the file, gives it its name, and prints the result.
fn finish(args: &BackupArgs, mut file: OutputFile, out: &mut Output) -> Result<(), Error> {
    let bytes = file.check().map_err(|error| match error {
        BackupError::Truncated => Error::from(jaco_client::Error::from(ApiError::new(
            ErrorCode::BackupFailed,
            "the node stopped before the backup was complete",
        ))),
        other => Error::from(other),
    })?;
    file.publish()?;
    if args.stale || args.offline {
        warn_of_missing_files(&args.file, out)?;
    }
    let written = Written { bytes, file: args.file.display().to_string() };
    out.result(&written, |out| {
        out.line(&format!("Wrote {bytes} bytes to {}", written.file))?;
        out.flush()?;
        out.say("The data of volumes is not in this file; `jaco volume backup` saves it.");
        Ok(())
    })
}

/// Warns if the backup lacks files of manifests, because no node that could be reached has them.
fn warn_of_missing_files(path: &Path, out: &Output) -> Result<(), Error> {
    let archive = File::open(path).map_err(BackupError::from)?;
    let missing = BackupArchive::open(archive)?.meta().missing_contents.len();
    if missing > 0 {
        out.warn(&format!(
            "the backup is missing {missing} of the files that manifests mount; \
             apply those manifests again after restoring it"
        ));
    }
    Ok(())
}
