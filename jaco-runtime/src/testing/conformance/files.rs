//! Files of containers.

use std::io::{self, Read as _};

use bytes::Bytes;
use futures::{StreamExt as _, TryStreamExt as _, stream};
use jaco_model::model::{AssignedFile, FileContent};

use super::engine_test::{BrokenRule, EngineTest, check};
use crate::container::{ContainerRequest, PathKind, RuntimeError, TarSource};

/// Size of the pieces of an archive.
const PIECE_BYTES: usize = 30_000;

/// Returns an archive with `app/`, `app/run` (executable), `app/sub/long` and the link `app/link`.
fn archive(long: &[u8]) -> Vec<u8> {
    let mut tar = tar::Builder::new(Vec::new());
    let mut add = |kind, path: &str, mode, content: &[u8]| {
        let mut header = tar::Header::new_gnu();
        header.set_entry_type(kind);
        header.set_mode(mode);
        header.set_size(content.len() as u64);
        tar.append_data(&mut header, path, content).expect("memory");
    };
    add(tar::EntryType::Directory, "app/", 0o755, b"");
    add(tar::EntryType::Regular, "app/run", 0o750, b"#!/bin/sh\n");
    add(tar::EntryType::Directory, "app/sub/", 0o700, b"");
    add(tar::EntryType::Regular, "app/sub/long", 0o644, long);
    let mut link = tar::Header::new_gnu();
    link.set_entry_type(tar::EntryType::Symlink);
    link.set_mode(0o777);
    link.set_size(0);
    tar.append_link(&mut link, "app/link", "sub/long").expect("memory");
    tar.into_inner().expect("memory")
}

fn pieces(tar: &[u8]) -> TarSource {
    let pieces = tar.chunks(PIECE_BYTES).map(|piece| Ok(Bytes::copy_from_slice(piece)));
    stream::iter(pieces.collect::<Vec<_>>()).boxed()
}

/// An entry of an archive.
#[derive(Debug, PartialEq, Eq)]
struct CopiedFile {
    path: String,
    owner: Option<(u64, u64)>,
    /// Permission bits. Those of links do not count.
    mode: Option<u32>,
    content: Vec<u8>,
}

/// Reads an archive. Sorts the entries by path.
fn unpack(tar: &[u8]) -> io::Result<Vec<CopiedFile>> {
    let mut files = Vec::new();
    for entry in tar::Archive::new(tar).entries()? {
        let mut entry = entry?;
        let mut content = Vec::new();
        entry.read_to_end(&mut content)?;
        let header = entry.header();
        let is_link = header.entry_type().is_symlink();
        let mode = header.mode()? & 0o777;
        files.push(CopiedFile {
            path: entry.path()?.to_string_lossy().into_owned(),
            owner: header.uid().ok().zip(header.gid().ok()),
            mode: (!is_link).then_some(mode),
            content,
        });
    }
    files.sort_by(|a, b| a.path.cmp(&b.path));
    Ok(files)
}

impl EngineTest<'_> {
    async fn copy_in(&self, id: &str, tar: &[u8]) -> Result<(), BrokenRule> {
        self.ask("copy files into a container", self.engine.copy_in(id, "/", pieces(tar))).await
    }

    async fn copy_out(&self, id: &str, path: &str) -> Result<Vec<CopiedFile>, BrokenRule> {
        let should = format!("copy {path} out of a container, as a complete archive");
        let pieces = self.ask(&should, self.engine.copy_out(id, path)).await?;
        let pieces: Vec<Bytes> = self.ask(&should, pieces.try_collect()).await?;
        unpack(&pieces.concat())
            .map_err(|error| BrokenRule::new(&should, format!("the archive is invalid: {error}")))
    }
}

pub(super) async fn copy(test: &EngineTest<'_>) -> Result<(), BrokenRule> {
    let id = test.create(&test.request("c", "sleep 1000")).await?;
    let long = b"0123456789".repeat(50_000);
    // Once before the container runs, once while it runs.
    for is_running in [false, true] {
        if is_running {
            test.start(&id).await?;
        }
        test.copy_in(&id, &archive(&long)).await?;
        let found = test.copy_out(&id, "/app").await?;
        let found: Vec<_> =
            found.iter().map(|f| (f.path.as_str(), f.mode, f.content.len())).collect();
        let expected = [
            ("app/", Some(0o755), 0),
            ("app/link", None, 0),
            ("app/run", Some(0o750), 10),
            ("app/sub/", Some(0o700), 0),
            ("app/sub/long", Some(0o644), long.len()),
        ];
        let should =
            format!("copy a directory out with these paths, modes and sizes: {expected:?}");
        check(found == expected, &should, &found)?;
        let found = test.copy_out(&id, "/app/run").await?;
        let is_same =
            matches!(&found[..], [file] if file.path == "run" && file.mode == Some(0o750));
        check(is_same, "copy a file out under its name, with its mode", &found)?;
    }
    for (path, expected) in [
        ("/app/run", PathKind::File),
        ("/app/sub", PathKind::Directory),
        ("/app/link", PathKind::Link("/app/sub/long".to_owned())),
        ("/", PathKind::Directory),
    ] {
        let should = format!("describe {path} as {expected:?}");
        let found = test.ask(&should, test.engine.path(&id, path)).await?;
        check(found.kind == expected, &should, &found)?;
        if path == "/app/run" {
            let is_same = (found.name.as_str(), found.size, found.mode) == ("run", 10, 0o750);
            check(is_same, "describe a file by its name, size and mode", &found)?;
        }
    }
    test.remove(&id).await
}

pub(super) async fn missing(test: &EngineTest<'_>) -> Result<(), BrokenRule> {
    const MISSING: &str = "/no/such/path";
    let engine = test.engine;
    let tar = archive(b"x");
    let id = test.run(&test.request("c", "sleep 1000")).await?;
    test.copy_in(&id, &tar).await?;
    let is_missing = |error: &RuntimeError| matches!(error, RuntimeError::NoSuchPath { .. });
    let should = "return `NoSuchPath` for a missing path";
    test.refuse(should, engine.path(&id, MISSING), is_missing).await?;
    test.refuse(should, engine.copy_out(&id, MISSING), is_missing).await?;
    test.refuse(should, engine.copy_in(&id, MISSING, pieces(&tar)), is_missing).await?;
    let is_refused = |e: &RuntimeError| matches!(e, RuntimeError::Refused { status: 400, .. });
    let should = "return `Refused` with status 400 if the destination is not a directory";
    test.refuse(should, engine.copy_in(&id, "/app/run", pieces(&tar)), is_refused).await?;
    test.remove(&id).await?;
    let should = "return `NotFound` for a path in a missing container";
    test.refuse(should, engine.path(&id, "/"), RuntimeError::is_not_found).await
}

pub(super) async fn interrupted(test: &EngineTest<'_>) -> Result<(), BrokenRule> {
    let id = test.run(&test.request("c", "sleep 1000")).await?;
    let tar = archive(&b"x".repeat(100_000));
    let half = Bytes::copy_from_slice(&tar[..tar.len() / 2]);
    let lost = io::Error::from(io::ErrorKind::ConnectionReset);
    let broken = stream::iter([Ok(half), Err(lost)]).boxed();
    let is_interrupted = |error: &RuntimeError| matches!(error, RuntimeError::BrokenOff { .. });
    let should = "return `BrokenOff` if an archive ends with an error";
    test.refuse(should, test.engine.copy_in(&id, "/", broken), is_interrupted).await?;
    test.ask("answer a ping after an incomplete archive", test.engine.ping()).await?;
    test.remove(&id).await
}

pub(super) async fn memory(test: &EngineTest<'_>) -> Result<(), BrokenRule> {
    let file = |target: &str, content: &[u8], (uid, gid), mode| AssignedFile {
        target: target.to_owned(),
        content: FileContent(content.into()),
        uid,
        gid,
        mode,
    };
    let request = ContainerRequest {
        files: vec![
            file("/etc/app.toml", b"", (0, 0), 0o444),
            file("/run/secrets/key", &[0xff, 0, b'\n'], (101, 102), 0o440),
        ],
        ..test.request("c", "sleep 1000")
    };
    let id = test.create(&request).await?;
    for state in ["new", "stopped"] {
        let should = format!("restore the files of a {state} container");
        test.ask(&should, test.engine.restore_files(&id, &request.files)).await?;
        test.start(&id).await?;
        for file in &request.files {
            let found = test.copy_out(&id, &file.target).await?;
            let is_same = |found: &CopiedFile| {
                found.owner == Some((file.uid.into(), file.gid.into()))
                    && found.mode == Some(file.mode)
                    && found.content == *file.content.0
            };
            let should = format!(
                "keep {} in a {state} container, with owner {}:{}, mode {:o} and its content",
                file.target, file.uid, file.gid, file.mode
            );
            check(found.first().is_some_and(is_same), &should, &found)?;
        }
        test.ask("stop a container", test.engine.stop(&id)).await?;
    }
    test.remove(&id).await
}
