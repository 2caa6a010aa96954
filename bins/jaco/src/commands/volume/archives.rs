//! Implements `jaco volume export` and `import`.

use std::{
    fs::File,
    io::{self, IsTerminal as _, Write as _},
    path::{Path, PathBuf},
};

use clap::Args;
use futures::{StreamExt as _, TryStreamExt as _};
use jaco_api::model::{CopyConsistency, NodeName};
use jaco_client::{Client, TransferOptions};

use super::{
    follow::show_progress,
    transfers::{TransferWait, finish},
};
use crate::{
    archive::chunks::{CopyProgress, read_chunks},
    args::{complete, time},
    cli::Format,
    error::Error,
    output::{Output, style},
};

/// The arguments of `jaco volume export`.
#[derive(Debug, Args)]
pub struct ExportArgs {
    /// Volume ID, such as shop/data.
    #[arg(value_name = "VOLUME", add = complete::volumes())]
    volume: String,
    /// File to write (default: standard output).
    #[arg(long = "output", value_name = "FILE")]
    file: Option<PathBuf>,
    /// Read this copy instead of the volume; see `jaco volume copies`.
    #[arg(long, value_name = "ID")]
    copy: Option<String>,
    /// Source node, if several nodes have the volume.
    #[arg(long, value_name = "NODE", add = complete::nodes())]
    node: Option<NodeName>,
    /// Write the volume's newest dump instead; see `jaco volume backups`.
    #[arg(long, conflicts_with_all = ["copy", "node"])]
    dump: bool,
    /// Use the newest dump up to this time: an RFC 3339 timestamp, a date, or an age such as 2d.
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
    volume: String,
    /// Tar archive to read, plain or with gzip (default: standard input).
    #[arg(long, value_name = "FILE")]
    input: Option<PathBuf>,
    /// Node of the volume, if it is new or several nodes have it.
    #[arg(long, value_name = "NODE", add = complete::nodes())]
    node: Option<NodeName>,
    #[command(flatten)]
    wait: TransferWait,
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

/// Opens a private file that gets its name when it is complete. A device or a pipe is written directly.
fn create(path: &Path) -> io::Result<(File, Option<tempfile::TempPath>)> {
    if path.starts_with("/dev/fd")
        || path == "/dev/stdout"
        || path.metadata().is_ok_and(|status| !status.is_file())
    {
        return Ok((File::create(path)?, None));
    }
    let (file, draft) = tempfile::Builder::new()
        .prefix(".jaco-export")
        .tempfile_in(path.with_file_name(""))?
        .into_parts();
    Ok((file, Some(draft)))
}

pub(super) async fn export(
    args: ExportArgs,
    client: &Client,
    out: &mut Output,
) -> Result<(), Error> {
    let path = choose_file(args.file.as_deref(), out.terminal.is_some(), "--output")?;
    let fail = |source| Error::Local {
        operation: "write",
        path: args.file.clone().unwrap_or_default(),
        source,
    };
    let mut file = path.map(create).transpose().map_err(fail)?;
    let mut options = TransferOptions::default();
    options.from = args.node;
    options.copy = args.copy;
    let mut show = show_progress(out);
    let mut is_live = false;
    let mut archive = if args.dump {
        client
            .read_dump(&args.volume, args.at.map(|at| time::point(&at, out.now())).transpose()?)
            .await?
    } else {
        let exporting = client.export_volume(&args.volume, &options, |transfer| {
            is_live = transfer.consistency == CopyConsistency::Live;
            show(transfer);
        });
        exporting.await?
    };
    drop(show);
    if is_live {
        out.warn("the archive is not of one instant, because the volume has `consistency: live`");
    }
    let progress = CopyProgress::new(out);
    let mut bytes = 0;
    while let Some(chunk) = archive.try_next().await? {
        match &mut file {
            Some((file, _)) => file.write_all(&chunk).map_err(fail)?,
            None => out.bytes(&chunk)?,
        }
        progress.add(chunk.len());
        bytes += chunk.len() as u64;
    }
    drop(progress);
    let (Some(path), Some((file, Some(draft)))) = (path, file) else { return out.flush() };
    file.sync_all().and_then(|()| Ok(draft.persist(path)?)).map_err(fail)?;
    let report =
        serde_json::json!({"volume": args.volume, "file": path.to_string_lossy(), "bytes": bytes});
    out.result(&report, |out| {
        out.line(&format!(
            "Exported {} to {} ({})",
            args.volume,
            path.display(),
            style::bytes(bytes)
        ))
    })
}

pub(super) async fn import(
    args: ImportArgs,
    client: &Client,
    out: &mut Output,
) -> Result<(), Error> {
    let archive =
        match choose_file(args.input.as_deref(), io::stdin().is_terminal(), "--input")? {
            Some(path) => read_chunks(tokio::fs::File::open(path).await.map_err(|source| {
                Error::Local { operation: "read", path: path.to_owned(), source }
            })?)
            .boxed(),
            None => read_chunks(tokio::io::stdin()).boxed(),
        };
    let options = args.node.map(TransferOptions::with_target).unwrap_or_default();
    let progress = CopyProgress::new(out);
    let transfer = client
        .import_volume(
            &args.volume,
            &options,
            archive.inspect_ok(move |chunk| progress.add(chunk.len())),
        )
        .await?;
    finish(&transfer, args.wait.wait, client, out).await
}
