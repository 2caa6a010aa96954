//! Implements `jaco volume export` and `import`.

use std::{
    fs::{self, File},
    io::{self, IsTerminal as _, Write as _},
    path::{Path, PathBuf},
    time::Duration,
};

use bytes::Bytes;
use clap::Args;
use futures::{StreamExt as _, TryStreamExt as _, stream::BoxStream};
use jaco_client::{
    Client, DumpOptions, ExportOptions, ImportOptions, StartedTransfer, VolumeHandle,
};
use jaco_durable::{Draft, directory_of};
use jaco_model::model::{
    CopyConsistency, CopyId, NodeName, VolumeBackup, VolumeBackupId, VolumeId, VolumeRef,
    VolumeTransfer,
};
use serde::Serialize;

use super::{
    follow::show_progress,
    report::{finish, print_dry_run, print_warnings, warn_if_created},
    transfers::TransferTimeLimit,
};
use crate::{
    archive::chunks::{CopyProgress, read_chunks},
    args::{
        complete,
        hazards::AllowFlag,
        time::{BackupChoice, read_backup_choice},
    },
    cli::Format,
    error::Error,
    output::{Output, style},
};

/// The arguments of `jaco volume export`.
#[derive(Debug, Args)]
pub struct ExportArgs {
    /// Volume ID, such as shop/data.
    #[arg(value_name = "VOLUME", add = complete::volumes())]
    volume: VolumeId,
    /// File to write (default: standard output).
    #[arg(long = "output", value_name = "FILE")]
    file: Option<PathBuf>,
    /// Export the other volumes to which the same container writes too, at the same instant, and
    /// write an archive for each into this directory.
    #[arg(long, value_name = "DIRECTORY", conflicts_with_all = ["file", "copy", "dump"])]
    group: Option<PathBuf>,
    /// Read this copy instead of the volume; see `jaco volume copies`.
    #[arg(long, value_name = "ID")]
    copy: Option<CopyId>,
    /// Source node, if several nodes have the volume.
    #[arg(long, value_name = "NODE", add = complete::nodes())]
    from: Option<NodeName>,
    /// Write the volume's newest dump instead; see `jaco volume backups`.
    #[arg(long, conflicts_with_all = ["copy", "from"])]
    dump: bool,
    /// Use the newest dump up to this time, such as 2h ago, 23:46, yesterday or 2026-12-28 23:46, or the dump with this ID. A date alone stands for its start in UTC.
    #[arg(long, value_name = "TIME", requires = "dump")]
    at: Option<String>,
    // Replaces the global option, whose long name is taken here.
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
    format: Format,
}

/// The arguments of `jaco volume import`.
#[derive(Debug, Args)]
pub struct ImportArgs {
    /// ID of the volume to replace or create, such as shop/data.
    #[arg(value_name = "VOLUME", add = complete::volumes())]
    volume: VolumeId,
    /// Tar archive to read, plain or with gzip (default: standard input).
    #[arg(long, value_name = "FILE")]
    input: Option<PathBuf>,
    /// Remove this number of leading directories from each path, not counting `./`.
    #[arg(long, value_name = "N", default_value_t = 0, hide_default_value = true)]
    strip_components: u32,
    /// Target node, if the volume is new or several nodes have it.
    #[arg(long, value_name = "NODE", add = complete::nodes())]
    to: Option<NodeName>,
    #[command(flatten)]
    allow: AllowFlag,
    /// Show the volume, its node and its services without reading the archive or changing anything.
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    limit: TransferTimeLimit,
}

/// Returns the file of an option, or `None` for the standard stream, which must not be a terminal.
fn choose_file<'a>(
    path: Option<&'a Path>,
    is_terminal: bool,
    option: &str,
) -> Result<Option<&'a Path>, Error> {
    match path.filter(|path| *path != "-") {
        None if is_terminal => Err(Error::Usage {
            message: "a terminal cannot carry an archive or a dump".to_owned(),
            hint: format!("use `{option} FILE` or a pipe"),
        }),
        path => Ok(path),
    }
}

/// The file of an export. A regular file gets its name only when it is complete.
struct ExportFile<'a> {
    path: &'a Path,
    output: ExportOutput,
}

enum ExportOutput {
    /// A device or a pipe, which is written directly.
    Stream(File),
    Draft(Draft),
}

impl<'a> ExportFile<'a> {
    fn create(path: &'a Path) -> Result<Self, Error> {
        let fail = |source| cannot_write(path, source);
        let is_stream = path.starts_with("/dev/fd")
            || path == "/dev/stdout"
            || path.metadata().is_ok_and(|status| !status.is_file());
        if is_stream {
            let stream = File::create(path).map_err(fail)?;
            return Ok(Self { path, output: ExportOutput::Stream(stream) });
        }

        let draft = Draft::create_unique(directory_of(path), path, 0o600).map_err(fail)?;
        Ok(Self { path, output: ExportOutput::Draft(draft) })
    }

    fn write(&mut self, chunk: &[u8]) -> Result<(), Error> {
        let written = match &mut self.output {
            ExportOutput::Stream(stream) => stream.write_all(chunk),
            ExportOutput::Draft(draft) => draft.write_all(chunk),
        };
        written.map_err(|source| cannot_write(self.path, source))
    }

    /// Gives a regular file its name, and returns that name.
    fn complete(self) -> Result<Option<&'a Path>, Error> {
        let ExportOutput::Draft(draft) = self.output else { return Ok(None) };

        draft.publish().map_err(|source| cannot_write(self.path, source))?;
        Ok(Some(self.path))
    }
}

fn cannot_write(path: &Path, source: io::Error) -> Error {
    Error::Local { operation: "write", path: path.to_owned(), source }
}

pub(super) async fn export(
    args: ExportArgs,
    client: &Client,
    out: &mut Output,
) -> Result<(), Error> {
    if let Some(directory) = &args.group {
        return export_group(&args, directory, client, out).await;
    }

    // A file that cannot be created must fail the command before the volume's writers are paused.
    let path = choose_file(args.file.as_deref(), out.terminal.is_some(), "--output")?;
    let file = path.map(ExportFile::create).transpose()?;
    let archive = open_download(&args, client, out).await?;

    let Some(report) = save(args.volume.as_str(), archive, file, out).await? else {
        return out.flush();
    };
    out.result(&report, |out| out.line(&report.describe()))
}

/// Exports one instant of the volumes to which one container writes.
async fn export_group(
    args: &ExportArgs,
    directory: &Path,
    client: &Client,
    out: &mut Output,
) -> Result<(), Error> {
    fs::create_dir_all(directory).map_err(|source| cannot_write(directory, source))?;

    let options = ExportOptions::new().with_source_node(args.from.clone());
    let started = client.volume(&args.volume).start_group_export(&options).await?;
    let done = wait_for_copy(&started, out).await?;

    let saved = save_group(&done, directory, client, out).await;
    // The cluster has removed the copy of a single volume, and any other one expires.
    let _ = client.remove_copy(done.copy.as_str()).await;

    let reports = saved?;
    out.result(&reports, |out| reports.iter().try_for_each(|report| out.line(&report.describe())))
}

async fn save_group(
    export: &VolumeTransfer,
    directory: &Path,
    client: &Client,
    out: &mut Output,
) -> Result<Vec<ExportReport>, Error> {
    let options = ExportOptions::new().with_copy(CopyId::from(export.copy.as_str()));
    let mut names = Vec::new();
    let mut paths = Vec::new();
    for volume in &export.volumes {
        let key = volume.id.key();
        let mut name = key.trim_start_matches(['.', '/']).replace(['/', ':'], "_");
        while name.is_empty() || names.contains(&name) {
            name.push('_');
        }
        let path = directory.join(format!("{name}.tar"));
        names.push(name);

        // The caller has not chosen these names, and an earlier export may have the only good data.
        if path.exists() {
            return Err(cannot_write(&path, io::ErrorKind::AlreadyExists.into()));
        }
        paths.push(path);
    }

    let mut reports = Vec::new();
    for (volume, path) in export.volumes.iter().zip(paths) {
        let file = ExportFile::create(&path)?;
        let archive = client.volume(volume.id.clone()).start_export(&options).await?;
        reports.extend(save(&volume.id, archive.download().await?, Some(file), out).await?);
    }
    Ok(reports)
}

#[derive(Serialize)]
struct ExportReport {
    bytes: u64,
    file: String,
    volume: String,
}

impl ExportReport {
    fn describe(&self) -> String {
        format!("Exported {} to {} ({})", self.volume, self.file, style::bytes(self.bytes))
    }
}

/// Writes an archive to a file, or else to standard output.
async fn save(
    volume: &str,
    mut archive: BoxStream<'static, Result<Bytes, jaco_client::Error>>,
    mut file: Option<ExportFile<'_>>,
    out: &mut Output,
) -> Result<Option<ExportReport>, Error> {
    let progress = CopyProgress::new(out);
    let mut bytes = 0;
    while let Some(chunk) = archive.try_next().await? {
        match &mut file {
            Some(file) => file.write(&chunk)?,
            None => out.bytes(&chunk)?,
        }
        progress.add(chunk.len());
        bytes += chunk.len() as u64;
    }
    drop(progress);

    // A stream may be standard output, where a report would damage the archive.
    let Some(file) = file else { return Ok(None) };
    let Some(path) = file.complete()? else { return Ok(None) };

    let file = path.to_string_lossy().into_owned();
    Ok(Some(ExportReport { bytes, file, volume: volume.to_owned() }))
}

/// Waits until a node has made the copy for an export.
async fn wait_for_copy(export: &StartedTransfer, out: &Output) -> Result<VolumeTransfer, Error> {
    print_warnings(export.accepted(), out);

    let done = export.wait_with_progress(Duration::MAX, show_progress(out)).await?;
    if done.consistency == CopyConsistency::Live {
        out.warn("the archive is not of one instant, because the volume has `consistency: live`");
    }
    Ok(done)
}

/// Finds the dump whose id has this beginning.
async fn find_dump(volume: &VolumeHandle, id: &VolumeBackupId) -> Result<VolumeBackup, Error> {
    let mut backups = volume.backups().await?.backups.into_iter();
    let dump = backups.find(|backup| backup.is_dump && backup.id.starts_with(id.as_str()));
    dump.ok_or_else(|| {
        Error::refused(
            format!("the volume has no dump {id}"),
            "`jaco volume backups` shows the IDs",
        )
    })
}

/// Returns the volume's dump, or its archive as soon as its node has prepared that.
async fn open_download(
    args: &ExportArgs,
    client: &Client,
    out: &Output,
) -> Result<BoxStream<'static, Result<Bytes, jaco_client::Error>>, Error> {
    let volume = client.volume(&args.volume);
    if args.dump {
        let latest_time =
            match args.at.as_deref().map(|at| read_backup_choice(at, out)).transpose()? {
                Some(BackupChoice::UpTo(time)) => Some(time),
                Some(BackupChoice::Id(id)) => Some(find_dump(&volume, &id).await?.taken_at),
                None => None,
            };
        return Ok(volume.read_dump(&DumpOptions::new().with_latest_time(latest_time)).await?);
    }

    let options =
        ExportOptions::new().with_source_node(args.from.clone()).with_copy(args.copy.clone());
    let export = volume.start_export(&options).await?;

    if let Some(transfer) = export.transfer() {
        wait_for_copy(transfer, out).await?;
    }
    Ok(export.download().await?)
}

pub(super) async fn import(
    args: ImportArgs,
    client: &Client,
    out: &mut Output,
) -> Result<(), Error> {
    let volume = client.volume(args.volume);
    let options = ImportOptions::new()
        .with_target_node(args.to)
        .with_strip_components(args.strip_components)
        .with_allowed(args.allow.allow);

    if args.dry_run {
        // A mistyped file would fail the real command.
        if let Some(path) = args.input.as_deref().filter(|path| *path != "-") {
            open_archive(path).await?;
        }
        let plan = volume.plan_import(&options).await?;
        print_warnings(&plan, out);
        warn_if_created(&plan, client, out).await?;
        return print_dry_run(&plan, &describe_import(&plan), out);
    }

    let archive = match choose_file(args.input.as_deref(), io::stdin().is_terminal(), "--input")? {
        Some(path) => read_chunks(open_archive(path).await?).boxed(),
        None => read_chunks(tokio::io::stdin()).boxed(),
    };
    let progress = CopyProgress::new(out);
    let archive = archive.inspect_ok(move |chunk| progress.add(chunk.len()));

    let started = volume.start_import(archive, &options).await?;
    print_warnings(started.accepted(), out);
    finish(started.accepted(), args.limit.wait, client, out).await
}

fn describe_import(plan: &VolumeTransfer) -> String {
    let action = format!("import into {} on {}", VolumeRef::join(&plan.volumes), plan.to);
    if plan.services.is_empty() {
        return action;
    }
    format!("{action}, and restart {}", plan.services.join(", "))
}

async fn open_archive(path: &Path) -> Result<tokio::fs::File, Error> {
    let opened = tokio::fs::File::open(path).await;
    opened.map_err(|source| Error::Local { operation: "read", path: path.to_owned(), source })
}
