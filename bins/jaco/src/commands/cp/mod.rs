//! Implements `jaco cp`, which copies files between a container and this machine like `docker cp`.
//!
//! If the destination is an existing directory, a copied directory goes into it; otherwise it becomes the
//! destination. `<directory>/.` copies the contents of the directory. `-` is a tar archive on standard
//! input or output.

mod service;

use std::{
    io,
    path::{Path, PathBuf},
};

use bytes::Bytes;
use clap::Args;
use futures::{StreamExt as _, TryStreamExt as _, stream};
use jaco_client::{Client, ErrorCode};
use jaco_model::model::{PathInfo, PathKind, ReplicaId};
use tokio::{sync::mpsc, task::JoinHandle};

use crate::{
    archive::{
        chunks::{CHUNK_BYTES, CopyProgress, Incoming, OutgoingArchive, read_chunks},
        tree::{self, CopyOutcome},
    },
    args::complete,
    error::Error,
    output::{Output, style},
    project::ProjectArgs,
};

/// Maximum number of chunks between the thread that packs or unpacks an archive and the connection.
const MAX_QUEUED_CHUNKS: usize = 8;

/// The arguments of `jaco cp`.
#[derive(Debug, Args)]
pub struct CpArgs {
    /// SERVICE:PATH, REPLICA:PATH, a local path, or `-` to read a tar archive from standard input.
    #[arg(value_name = "SOURCE", add = complete::copy_paths())]
    pub source: String,
    /// SERVICE:PATH, REPLICA:PATH, a local path, or `-` to write a tar archive to standard output.
    #[arg(value_name = "DESTINATION", add = complete::copy_paths())]
    pub destination: String,
    /// Follow a symbolic link in SOURCE instead of copying the link.
    #[arg(short = 'L', long)]
    pub follow_link: bool,
}

/// The source or destination of a copy.
#[derive(Debug, Clone, PartialEq, Eq)]
enum Side {
    /// An absolute path in a container.
    Container(ReplicaId, String),
    Local(PathBuf),
    /// Standard input or output.
    Stdio,
}

impl Side {
    /// Parses an argument. A path that begins with a slash or dot is local even if it contains a colon.
    fn parse(text: &str) -> Self {
        if text == "-" {
            return Self::Stdio;
        }
        let there = text.split_once(':').filter(|(name, _)| !name.starts_with(['/', '.']));
        match there.map(|(name, path)| (name.parse(), path)) {
            Some((Ok(replica), path)) => {
                let path = if path.starts_with('/') { path.to_owned() } else { format!("/{path}") };
                Self::Container(replica, path)
            }
            _ => Self::Local(text.into()),
        }
    }
}

/// Runs `jaco cp`.
///
/// # Errors
/// `path_not_found`, `replica_not_found`, or a problem with a local path.
pub async fn run(
    args: &CpArgs,
    project: &ProjectArgs,
    client: &Client,
    out: &mut Output,
) -> Result<(), Error> {
    for sides in service::list_copies(args, project, client, out).await? {
        copy(sides, args, client, out).await?;
    }
    Ok(())
}

async fn copy(
    sides: (Side, Side),
    args: &CpArgs,
    client: &Client,
    out: &mut Output,
) -> Result<(), Error> {
    match sides {
        (Side::Container(replica, path), Side::Local(to)) => {
            let from = RemoteSource::find(client, replica, &path, args.follow_link).await?;
            let outcome = fetch(client, &from, &to, out).await?;
            report(&outcome, out)
        }
        (Side::Container(replica, path), Side::Stdio) => {
            if out.terminal.is_some() {
                let problem = "cannot write a tar archive to a terminal: redirect the output";
                return Err(Error::Copy { path: "-".into(), problem });
            }
            let from = RemoteSource::find(client, replica, &path, args.follow_link).await?;
            let mut pieces = client.copy_out(&from.replica, &from.path).await?;
            while let Some(piece) = pieces.try_next().await? {
                out.bytes(&piece)?;
            }
            Ok(())
        }
        (Side::Local(from), Side::Container(replica, path)) => {
            let to = (&replica, path.as_str());
            let outcome = send(client, &from, to, args.follow_link, out).await?;
            report(&outcome, out)
        }
        (Side::Stdio, Side::Container(replica, path)) => {
            let pieces = read_chunks(tokio::io::stdin());
            client.copy_in(&replica, &path, pieces).await.map_err(Error::from)
        }
        (Side::Container(..), Side::Container(..))
        | (Side::Local(_) | Side::Stdio, Side::Local(_) | Side::Stdio) => Err(Error::CopySides),
    }
}

/// The file or directory of a container to copy.
struct RemoteSource {
    replica: ReplicaId,
    path: String,
    name: String,
    directory: bool,
    /// Copies the contents of the directory, not the directory itself.
    contents: bool,
}

/// Removes `/.` from the end of a path. Returns true if it was there.
fn contents_of(path: &str) -> (&str, bool) {
    match path.strip_suffix("/.") {
        Some(bare) => (if bare.is_empty() { "/" } else { bare }, true),
        None if path == "." => (path, true),
        None => (path, false),
    }
}

/// Splits a path in a container into its directory and its last part.
fn split(path: &str) -> (&str, &str) {
    let bare = path.trim_end_matches('/');
    match bare.rsplit_once('/') {
        Some(("", name)) => ("/", name),
        Some((parent, name)) => (parent, name),
        None => ("/", bare),
    }
}

impl RemoteSource {
    async fn find(
        client: &Client,
        replica: ReplicaId,
        path: &str,
        follow: bool,
    ) -> Result<Self, Error> {
        let (path, contents) = contents_of(path);
        let mut path = path.to_owned();
        let mut info = client.path(&replica, &path).await?;
        let name = info.name.clone();
        if let (PathKind::Link(target), true) = (&info.kind, follow || contents) {
            path = target.clone();
            info = client.path(&replica, &path).await?;
        }
        let directory = info.kind == PathKind::Directory;
        if contents && !directory {
            return Err(Error::Copy { path: path.into(), problem: "not a directory" });
        }
        Ok(Self { replica, path, name, directory, contents })
    }
}

/// Chooses the local path to write to, depending on what exists there.
fn choose_local_path(
    to: &Path,
    name: &str,
    directory: bool,
    contents: bool,
) -> Result<PathBuf, Error> {
    let refused = |problem| Err(Error::Copy { path: to.to_owned(), problem });
    let slashed = to.as_os_str().as_encoded_bytes().ends_with(b"/");
    if to.is_dir() {
        return Ok(if contents { to.to_owned() } else { to.join(name) });
    }
    if to.exists() && directory {
        return refused("not a directory");
    }
    if slashed && !directory {
        return refused("no such directory");
    }
    match to.parent() {
        Some(parent) if !parent.as_os_str().is_empty() && !parent.is_dir() => {
            refused("its parent directory does not exist")
        }
        _ => Ok(to.to_owned()),
    }
}

async fn fetch(
    client: &Client,
    from: &RemoteSource,
    to: &Path,
    out: &Output,
) -> Result<CopyOutcome, Error> {
    let to = choose_local_path(to, &from.name, from.directory, from.contents)?;
    let mut pieces = client.copy_out(&from.replica, &from.path).await?;
    let (sender, receiver) = mpsc::channel(MAX_QUEUED_CHUNKS);
    let has_top = from.path != "/";
    let unpacking = tokio::task::spawn_blocking(move || {
        let incoming = Incoming { receiver, rest: Bytes::new() };
        if !has_top && !to.is_dir() {
            let failed = |source| Error::Local { operation: "create", path: to.clone(), source };
            std::fs::create_dir(&to).map_err(failed)?;
        }
        tree::unpack(incoming, &to, has_top)
    });
    let progress = CopyProgress::new(out);
    let received = async {
        while let Some(piece) = pieces.try_next().await? {
            progress.add(piece.len());
            // The unpacking thread may have failed; it returns the reason.
            if sender.send(Ok(piece)).await.is_err() {
                break;
            }
        }
        Ok(())
    };
    let received: Result<(), jaco_client::Error> = received.await;
    if received.is_err() {
        // Without an error, the thread would take a truncated archive for complete.
        let _ = sender.send(Err(io::ErrorKind::ConnectionReset.into())).await;
    }
    drop(sender);
    let unpacked = join_task(unpacking).await;
    received?;
    unpacked
}

/// Chooses the path in a container to write to, depending on what exists there. Returns the directory to
/// unpack the archive in and the name of its top entry.
fn choose_container_path(
    there: Option<&PathInfo>,
    path: &str,
    name: &str,
    directory: bool,
    contents: bool,
) -> Result<(String, String), Error> {
    let refused = |problem| Err(Error::Copy { path: path.into(), problem });
    let (parent, last) = split(path);
    let beside = || Ok((parent.to_owned(), last.to_owned()));
    match there.map(|info| &info.kind) {
        Some(PathKind::Directory) => {
            let top = if contents { "" } else { name };
            Ok((path.to_owned(), top.to_owned()))
        }
        Some(_) if directory => refused("not a directory"),
        Some(_) => beside(),
        None if path.ends_with('/') && !directory => refused("no such directory"),
        None => beside(),
    }
}

/// Returns what is at a path of a container, after following links, or `None`.
async fn find_path(
    client: &Client,
    replica: &ReplicaId,
    path: &str,
) -> Result<Option<PathInfo>, Error> {
    let read_info = async |path: &str| match client.path(replica, path).await {
        Ok(info) => Ok(Some(info)),
        Err(error) if error.code() == Some(ErrorCode::PathNotFound) => Ok(None),
        Err(error) => Err(Error::from(error)),
    };
    match read_info(path).await? {
        Some(PathInfo { kind: PathKind::Link(target), .. }) => read_info(&target).await,
        other => Ok(other),
    }
}

async fn send(
    client: &Client,
    from: &Path,
    (replica, path): (&ReplicaId, &str),
    follow: bool,
    out: &Output,
) -> Result<CopyOutcome, Error> {
    let text = from.to_string_lossy();
    let (bare, contents) = contents_of(&text);
    let failed = |source| Error::Local { operation: "read", path: from.to_owned(), source };
    let mut source = PathBuf::from(bare);
    if follow || contents || source.file_name().is_none() {
        source = source.canonicalize().map_err(failed)?;
    }
    let directory = source.symlink_metadata().map_err(failed)?.is_dir();
    if contents && !directory {
        return Err(Error::Copy { path: source, problem: "not a directory" });
    }
    let name = Path::new(bare).file_name().or(source.file_name()).unwrap_or_default();
    let there = find_path(client, replica, path).await?;
    let name = name.to_string_lossy();
    let (into, top) = choose_container_path(there.as_ref(), path, &name, directory, contents)?;
    let (sender, receiver) = mpsc::channel(MAX_QUEUED_CHUNKS);
    let packing = tokio::task::spawn_blocking(move || {
        let outgoing =
            io::BufWriter::with_capacity(CHUNK_BYTES, OutgoingArchive { sender: sender.clone() });
        let packed = tree::pack(&source, &top, outgoing);
        if let Err(error) = &packed {
            // Without an error, the node would take a truncated archive for complete.
            let _ = sender.blocking_send(Err(io::Error::other(error.to_string())));
        }
        packed
    });
    let progress = CopyProgress::new(out);
    let pieces =
        stream::unfold(
            receiver,
            |mut receiver| async move { Some((receiver.recv().await?, receiver)) },
        );
    let counted = progress.counter();
    let pieces = pieces.inspect(move |piece: &io::Result<Bytes>| {
        counted.inc(piece.as_ref().map_or(0, |bytes| bytes.len() as u64));
    });
    let sent = client.copy_in(replica, &into, pieces).await;
    let packed = join_task(packing).await;
    match sent {
        Err(jaco_client::Error::Archive { .. }) if packed.is_err() => packed,
        Err(error) => Err(error.into()),
        Ok(()) => packed,
    }
}

async fn join_task(work: JoinHandle<Result<CopyOutcome, Error>>) -> Result<CopyOutcome, Error> {
    let stopped = |e| Error::Local {
        operation: "process",
        path: "the archive".into(),
        source: io::Error::other(e),
    };
    work.await.map_err(stopped)?
}

fn report(outcome: &CopyOutcome, out: &mut Output) -> Result<(), Error> {
    for path in &outcome.skipped {
        out.warn(&format!("skipped {}: it is not a file, directory or link", path.display()));
    }
    let copied = outcome.copied;
    out.result(&copied, |out| {
        let entries = if copied.entries == 1 { "entry" } else { "entries" };
        let size = style::bytes(copied.bytes);
        out.say(&format!("copied {} {entries}, {size}", copied.entries));
        Ok(())
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_side_is_a_replica_and_a_path_or_a_path_here() {
        let there = |path: &str| Side::Container("shop.web.1".parse().unwrap(), path.to_owned());
        for (text, side) in [
            ("shop.web.1:/etc/x", there("/etc/x")),
            ("shop.web.1:etc/x", there("/etc/x")),
            ("shop.web.1:", there("/")),
            ("-", Side::Stdio),
            ("./shop.web.1:x", Side::Local("./shop.web.1:x".into())),
            ("/tmp/a:b", Side::Local("/tmp/a:b".into())),
            ("notes:today", Side::Local("notes:today".into())),
            ("site", Side::Local("site".into())),
        ] {
            assert_eq!(Side::parse(text), side, "{text}");
        }
    }

    #[test]
    fn what_is_in_a_container_decides_where_a_copy_goes() {
        let info = |kind| PathInfo { name: String::new(), kind, size: 0, mode: 0, modified: None };
        let file = info(PathKind::File);
        let dir = info(PathKind::Directory);
        let place = |there: Option<&PathInfo>, path: &str, directory, contents| {
            choose_container_path(there, path, "src", directory, contents)
                .map(|(into, top)| format!("{into} + {top}"))
                .unwrap_or_else(|e| e.to_string())
        };
        for (there, path, directory, contents, expected) in [
            (Some(&dir), "/srv", false, false, "/srv + src"),
            (Some(&dir), "/srv", true, false, "/srv + src"),
            (Some(&dir), "/srv", true, true, "/srv + "),
            (Some(&file), "/srv/x", false, false, "/srv + x"),
            (Some(&file), "/srv/x", true, false, "/srv/x: not a directory"),
            (None, "/srv/new", false, false, "/srv + new"),
            (None, "/srv/new/", true, false, "/srv + new"),
            (None, "/srv/new", true, true, "/srv + new"),
            (None, "/new", false, false, "/ + new"),
            (None, "/srv/new/", false, false, "/srv/new/: no such directory"),
        ] {
            assert_eq!(place(there, path, directory, contents), expected, "{path} {directory}");
        }
    }

    #[test]
    fn what_is_here_decides_where_a_copy_goes() {
        let here = tempfile::tempdir().unwrap();
        let dir = here.path();
        std::fs::write(dir.join("file"), "x").unwrap();
        let place = |to: &str, directory, contents| {
            choose_local_path(&dir.join(to), "src", directory, contents)
                .map(|path| path.strip_prefix(dir).unwrap().display().to_string())
                .map_err(|_| ())
        };
        assert_eq!(place("", false, false), Ok("src".to_owned()));
        assert_eq!(place("", true, true), Ok(String::new()));
        assert_eq!(place("new", true, false), Ok("new".to_owned()));
        assert_eq!(place("file", false, false), Ok("file".to_owned()));
        assert_eq!(place("file", true, false), Err(()));
        assert_eq!(place("new/", false, false), Err(()));
        assert_eq!(place("no/such/new", false, false), Err(()));
    }
}
