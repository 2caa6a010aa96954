//! Implements `jaco secret …` and `jaco config …`.

use std::{
    io::{IsTerminal as _, Read as _, stdin},
    path::{Path, PathBuf},
};

use clap::{Args, Subcommand};
use jaco_client::{Client, SetFile};
use jaco_model::model::{FileKind, FileName, FileSummary, MAX_FILE_BYTES};
use serde::Serialize;

use crate::{
    error::{Error, FileError},
    output::{Output, table::Table},
};

/// The subcommands of `jaco secret` and `jaco config`.
#[derive(Debug, Subcommand)]
pub enum Command {
    /// Create or update a secret or config; services that use it get a rolling update.
    Set(SetArgs),
    /// List secrets or configs (contents are not shown).
    #[command(visible_alias = "ls")]
    List,
    /// Delete a secret or config that is not used by any deployment.
    #[command(visible_alias = "rm")]
    Delete {
        /// Name of the secret or config.
        name: FileName,
    },
}

/// The arguments of `jaco secret set` and `jaco config set`.
#[derive(Debug, Args)]
pub struct SetArgs {
    /// Name of the secret or config.
    pub name: FileName,
    /// Read the content from a file (default, or `-`: standard input). The content cannot be passed
    /// as an argument, where other users of this machine could see it.
    #[arg(long, value_name = "FILE")]
    pub from_file: Option<PathBuf>,
    /// Restrict its use to deployments that match these comma-separated globs (default: its
    /// current limit, or all deployments if it is new). `*` lifts the limit.
    #[arg(long, value_name = "GLOB", value_delimiter = ',')]
    pub deployments: Vec<String>,
}

#[derive(Serialize)]
struct FileDeletionReport<'a> {
    name: &'a FileName,
    deleted: bool,
}

/// Runs a subcommand.
///
/// # Errors
/// Any error of the subcommand.
pub async fn run(
    kind: FileKind,
    command: Command,
    client: &Client,
    out: &mut Output,
) -> Result<(), Error> {
    match command {
        Command::Set(args) => set(kind, args, client, out).await,
        Command::List => list(kind, client, out).await,
        Command::Delete { name } => {
            client.delete_file(kind, &name).await?;
            let done = FileDeletionReport { name: &name, deleted: true };
            out.result(&done, |out| out.line(&format!("Deleted {kind} {name}")))
        }
    }
}

async fn set(
    kind: FileKind,
    args: SetArgs,
    client: &Client,
    out: &mut Output,
) -> Result<(), Error> {
    let from = args.from_file.as_deref().filter(|path| *path != Path::new("-"));
    if from.is_none() && stdin().is_terminal() {
        out.say(&format!("Type the content of {kind} {}, then Ctrl-D:", args.name));
    }
    let content = content(from)?;
    let file = SetFile { kind, name: args.name, content, deployments: args.deployments };
    let set = client.set_file(&file).await?;
    out.result(&set, |out| {
        let FileSummary { name, version, used_by, .. } = &set.file;
        if !set.changed {
            return out.line(&format!("{kind} {name} is unchanged (version {version})"));
        }
        out.line(&format!("Set {kind} {name} (version {version})"))?;
        match used_by.as_slice() {
            [] => Ok(()),
            users => out.line(&format!("Used by {}", users.join(", "))),
        }
    })
}

/// Reads the content. Reads one byte more than allowed, so that the cluster reports the limit.
fn content(from: Option<&Path>) -> Result<Vec<u8>, Error> {
    let mut content = Vec::new();
    let most = MAX_FILE_BYTES as u64 + 1;
    let (path, read) = match from {
        Some(path) => {
            let file = std::fs::File::open(path);
            (path, file.and_then(|f| f.take(most).read_to_end(&mut content)))
        }
        None => (Path::new("standard input"), stdin().take(most).read_to_end(&mut content)),
    };
    read.map_err(|source| Error::File {
        path: path.to_owned(),
        source: FileError::Read { source },
    })?;
    Ok(content)
}

async fn list(kind: FileKind, client: &Client, out: &mut Output) -> Result<(), Error> {
    let files = client.files(kind).await?;
    out.result(&files, |out| {
        let mut table =
            Table::new(&["NAME", "VERSION", "BYTES", "DEPLOYMENTS", "USED BY", "UPDATED"])
                .with_optional(&["BYTES", "VERSION"]);
        for file in &files {
            table.row([
                file.name.as_str().into(),
                file.version.to_string().into(),
                file.size.to_string().into(),
                match file.deployments.as_slice() {
                    [] => "*".into(),
                    globs => globs.join(",").into(),
                },
                file.used_by.join(",").into(),
                file.updated_at.to_string().into(),
            ]);
        }
        let table = table.render(out);
        out.text(&table)
    })
}
