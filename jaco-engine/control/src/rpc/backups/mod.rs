//! `jaco.v1.Backups`: backups of the whole cluster, from any node.
//!
//! In: the recovery keys of the request. Out: an archive in pieces, and then an event in the audit log.

pub(super) mod schedule;

use std::{
    error::Error as _,
    io::{self, BufWriter, Write},
    sync::Arc,
    time::Duration,
};

use bytes::Bytes;
use futures::future::join_all;
use jaco_backup::BackupError;
use jaco_model::{
    convert::parse,
    error::{ApiError, ErrorCode},
    model::{AuditKind, BackupRecipient, Digest, Principal},
    pb::{self, backups_server},
};
use jaco_state::{
    command::{Command, RecordAudit},
    state::payload,
};
use tokio::{sync::mpsc, task::JoinError};
use tonic::{Request, Response, Status};

use super::{
    Api, Membership,
    files::contents::fetch,
    transport::{
        gate::caller,
        stream::{Answers, Gone, StreamClient, answers},
    },
};
use crate::{
    admission,
    backup::{self, BackupSource},
    contents,
};

/// Maximum bytes of one message.
const PIECE_BYTES: usize = 256 << 10;
/// Maximum number of pieces between the thread that writes them and the connection.
const MAX_WAITING_PIECES: usize = 4;
/// Maximum number of files of manifests that are fetched at once.
const MAX_PARALLEL_FETCHES: usize = 4;
/// Time limit for fetching files in a cluster that may have lost its majority. Lost nodes do not answer.
const STALE_FETCH_TIMEOUT: Duration = Duration::from_secs(30);

/// Takes backups.
pub(crate) struct BackupService(pub(crate) Arc<Api>);

#[tonic::async_trait]
impl backups_server::Backups for BackupService {
    type TakeStream = Answers<pb::BackupPiece>;

    async fn take(
        &self,
        request: Request<pb::BackupRequest>,
    ) -> Result<Response<Self::TakeStream>, Status> {
        let who = caller(&request)?;
        // With a key of their own, callers can open everything in the backup.
        admission::permit_unlimited(&who)?;
        let membership = self.0.membership()?;
        let pb::BackupRequest { recipients, stale } = request.into_inner();
        let recipients = parse_recipients(&recipients)?;
        let source = prepare(&self.0, &membership, recipients, stale).await?;
        Ok(answers(&self.0, move |reader| Box::pin(send(source, membership, who, reader))))
    }
}

fn parse_recipients(texts: &[String]) -> Result<Vec<BackupRecipient>, ApiError> {
    let parsed = texts.iter().map(|text| parse::<BackupRecipient>("recipients", text));
    parsed.map(|recipient| recipient.map_err(ApiError::from)).collect()
}

/// Collects a backup of the newest state, and fetches the files of manifests that this node lacks. `recipients` open it
/// besides the recovery keys of the cluster.
///
/// With `stale`, the state is the one that this node knows, although no leader confirms it. Files that no other node
/// sends soon are left out then.
///
/// # Errors
/// `recovery_key_missing` if nobody could open the backup. Unless `stale`, also `no_leader` and `content_missing`.
pub async fn prepare(
    api: &Api,
    membership: &Membership,
    recipients: Vec<BackupRecipient>,
    stale: bool,
) -> Result<BackupSource, ApiError> {
    let state = if stale {
        membership.raft.state_with_rest_of_log().await?
    } else {
        membership.raft.present().await.map_err(|error| {
            error.with("hint", "if the cluster has lost its majority, use `jaco backup --stale`")
        })?
    };
    let term = membership.raft.term_of(state.index()).await?;
    let leader = membership.raft.leader().filter(|_| !stale);
    let source = BackupSource {
        cluster: membership.cluster,
        recipients: backup::recipients(&state, recipients),
        state,
        keyring: membership.keyring.clone(),
        contents: api.contents()?,
        term,
        leader: leader.map(|leader| leader.member.name),
        version: api.version.to_owned(),
        taken_at: api.clock.now(),
        stale,
    };
    check_restorable(api, &source)?;
    fetch_contents(api, membership, source).await
}

/// Refuses a backup that could not be restored.
fn check_restorable(api: &Api, source: &BackupSource) -> Result<(), ApiError> {
    if source.recipients.is_empty() {
        return Err(convert(&BackupError::NoRecipient));
    }
    let Some(key) = source.missing_key() else { return Ok(()) };
    let message = format!("node {} does not have data key {key} yet", api.node);
    let hint = if source.stale {
        "take the backup from another surviving host, or run `jaco backup --offline` on the disk \
         of a lost host; otherwise, restore an older backup"
    } else {
        "try again, or take the backup from another node"
    };
    Err(ApiError::new(ErrorCode::BackupFailed, message).with("hint", hint))
}

/// Fetches the files of manifests that this node lacks, or has only damaged.
async fn fetch_contents(
    api: &Api,
    membership: &Membership,
    source: BackupSource,
) -> Result<BackupSource, ApiError> {
    for content in contents::named(&source.state) {
        // Files that were used recently are not deleted, even if no manifest names them any more.
        source.contents.touch(&content);
    }
    let checking = tokio::task::spawn_blocking(move || (source.missing_contents(), source));
    let (missing, source) = checking.await.map_err(stopped)?;
    let fetching = fetch_all(api, membership, &missing);
    if source.stale {
        // The backup names the files that it lacks.
        let _ = tokio::time::timeout(STALE_FETCH_TIMEOUT, fetching).await;
        return Ok(source);
    }
    fetching.await.map_err(|error| {
        error.with("hint", "apply its manifest again; `jaco backup --stale` leaves the file out")
    })?;
    Ok(source)
}

/// Converts the error of a thread that has ended too early.
fn stopped(error: JoinError) -> ApiError {
    ApiError::new(ErrorCode::BackupFailed, error.to_string())
}

/// Tries to fetch every file. Returns the first error.
async fn fetch_all(api: &Api, membership: &Membership, missing: &[Digest]) -> Result<(), ApiError> {
    let mut result = Ok(());
    for group in missing.chunks(MAX_PARALLEL_FETCHES) {
        let fetched = join_all(group.iter().map(|content| fetch(api, membership, *content))).await;
        result = fetched.into_iter().fold(result, Result::and);
    }
    result
}

/// Sends the archive to the client, and records it in the audit log.
async fn send(
    source: BackupSource,
    membership: Arc<Membership>,
    who: Principal,
    reader: StreamClient<pb::BackupPiece>,
) -> Result<(), Gone> {
    let index = source.state.index();
    let stale = source.stale;
    let (sender, mut pieces) = mpsc::channel(MAX_WAITING_PIECES);
    let writing = tokio::task::spawn_blocking(move || {
        source.write(BufWriter::with_capacity(PIECE_BYTES, BackupPieceWriter { sender }))
    });
    while let Some(data) = pieces.recv().await {
        // If the client is gone, the receiver is dropped, which ends the thread.
        reader.send(pb::BackupPiece { data }).await?;
    }
    let result = match writing.await {
        // No leader could record the event.
        Ok(Ok(_)) if stale => Ok(()),
        Ok(Ok(bytes)) => record(&membership, &who, index, bytes).await,
        Ok(Err(error)) => Err(convert(&error)),
        Err(panicked) => Err(stopped(panicked)),
    };
    if let Err(error) = result {
        reader.fail(error).await;
    }
    Ok(())
}

async fn record(
    membership: &Membership,
    who: &Principal,
    index: u64,
    bytes: u64,
) -> Result<(), ApiError> {
    let payload = payload([("index", index.to_string()), ("bytes", bytes.to_string())]);
    let command = Command::RecordAudit(RecordAudit { kind: AuditKind::BackupTaken, payload });
    membership.submit(who, "", command).await?;
    Ok(())
}

fn convert(error: &BackupError) -> ApiError {
    if let Some(code) = error.code() {
        return ApiError::new(code, error.to_string());
    }
    let failed = ApiError::new(ErrorCode::BackupFailed, "the backup cannot be written");
    match error.source() {
        Some(cause) => failed.with("cause", cause),
        None => failed,
    }
}

/// Passes what is written to the task that sends it. Waits while the client is slow.
struct BackupPieceWriter {
    sender: mpsc::Sender<Bytes>,
}

impl Write for BackupPieceWriter {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let piece = Bytes::copy_from_slice(bytes);
        match self.sender.blocking_send(piece) {
            Ok(()) => Ok(bytes.len()),
            Err(_) => Err(io::ErrorKind::BrokenPipe.into()),
        }
    }
    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
