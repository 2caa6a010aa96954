//! Writes the copy or the dump of a transfer into a repository, and then prunes older backups.

use std::{
    collections::BTreeMap,
    io::{self, Read},
    sync::Arc,
};

use base64::prelude::*;
use jaco_api::{
    error::{ApiError, ErrorCode},
    model::{
        BackedUpVolume, BackupRecipient, BackupRetention, TransferKind, VolumeBackup,
        VolumeTransfer, transferred_volume_name,
    },
    sync::LockExt as _,
};
use jaco_volumes::{
    CopyError, Roots,
    backup::{Repository, RepositoryWriter},
};
use tokio_util::sync::CancellationToken;
use x25519_dalek::{PublicKey, StaticSecret};

use super::{NodeTransfers, refuse, repositories::describe_snapshot};
use crate::{command::TransferEvent, state::State};

/// The start of an X25519 public key in DER.
const PUBLIC_KEY_HEADER: &[u8] = b"\x30\x2a\x30\x05\x06\x03\x2b\x65\x6e\x03\x21\x00";

enum BackupContent {
    Files(Roots),
    Dump(Box<dyn Read + Send>),
}

/// Describes the backup that a transfer is about to write. Its volumes are sorted by their paths, which are unique file names.
fn describe_backup(state: &State, transfer: &VolumeTransfer) -> VolumeBackup {
    let mut backup = VolumeBackup::default();
    let mut volumes = BTreeMap::new();
    backup.is_dump = transfer.kind == TransferKind::Dump;
    backup.consistency = transfer.consistency;
    for volume in state.archived_volumes(transfer) {
        let key = volume.id.split_once('/').unwrap_or_default().1.trim_start_matches(['.', '/']);
        let mut path = key.replace('/', "_") + if backup.is_dump { ".dump" } else { "" };
        while path.is_empty() || volumes.contains_key(&path) {
            path.push('_');
        }
        volumes.insert(path, volume.clone());
    }
    backup.volumes = volumes
        .into_iter()
        .map(|(path, volume)| BackedUpVolume { volume, path, bytes: 0 })
        .collect();
    backup.taken_at =
        state.copy(&transfer.copy).and_then(|copy| copy.taken_at).unwrap_or(transfer.changed_at);
    backup.images = state.list_writing_images(&transfer.volumes, &transfer.from);
    backup
}

/// Lets the recovery keys open a repository with restic. The cluster has only their public halves, so each password is the result of
/// a key exchange, which `openssl` can repeat with the secret half and `recovery.pem`.
fn admit_recipients(
    repository: &Repository,
    own: &StaticSecret,
    recipients: &[BackupRecipient],
) -> Result<(), CopyError> {
    let public =
        BASE64_STANDARD.encode([PUBLIC_KEY_HEADER, PublicKey::from(own).as_bytes()].concat());
    repository.write_checked(
        "recovery.pem",
        format!("-----BEGIN PUBLIC KEY-----\n{public}\n-----END PUBLIC KEY-----\n").as_bytes(),
    )?;
    let shared = recipients
        .iter()
        .map(|recipient| (recipient.to_string(), own.diffie_hellman(&recipient.public_key.into())));
    let usable = shared.filter(|(_, secret)| secret.was_contributory());
    repository.add_passwords(
        usable.map(|(name, secret)| (name, BASE64_STANDARD.encode(secret))).collect(),
    )
}

fn write_backup(
    writer: &mut RepositoryWriter,
    backup: &mut VolumeBackup,
    content: BackupContent,
    count: impl Fn(u64),
) -> Result<(), CopyError> {
    let sizes = match content {
        BackupContent::Files(roots) => writer.store_trees(roots, count)?,
        BackupContent::Dump(output) => {
            match writer.store_stream(&backup.volumes[0].path, output, count)? {
                0 => {
                    return Err(io::Error::other(
                        "the dump is empty; its command must write to standard output",
                    )
                    .into());
                }
                bytes => vec![bytes],
            }
        }
    };
    backup.volumes.iter_mut().zip(sizes).for_each(|(volume, bytes)| volume.bytes = bytes);
    backup.added_bytes = writer.added_bytes();
    backup.id = writer.commit(backup.taken_at.to_system_time(), serde_json::json!(backup))?.id;
    Ok(())
}

/// Deletes the backups that a new one supersedes, unless something is wrong. Returns a warning then.
fn prune(
    repository: &Repository,
    writer: &mut RepositoryWriter,
    new: &VolumeBackup,
    rules: &[BackupRetention],
) -> Option<String> {
    if let all @ [first, ..] = writer.damaged_packs() {
        return Some(format!(
            "older backups may be incomplete: {} of the files in {} were damaged or missing, such as {first}",
            all.len(),
            new.location()
        ));
    }
    let pruned = repository.snapshots().and_then(|snapshots| {
        let all: Vec<_> = snapshots
            .into_iter()
            .collect::<Result<Vec<_>, _>>()?
            .into_iter()
            .filter_map(describe_snapshot)
            .collect();
        let superseded = new.list_superseded(&all, rules);
        if superseded.is_empty() { Ok(()) } else { writer.prune(&superseded) }
    });
    pruned
        .err()
        .map(|error| format!("old backups were not deleted from {}: {error}", new.location()))
}

impl NodeTransfers {
    /// Refuses a backup that nobody could open after the loss of the cluster.
    pub(super) fn require_recovery_key(&self, transfer: &VolumeTransfer) -> Result<(), ApiError> {
        if transfer.kind.is_backup() && self.state().backup_settings().recipients.is_empty() {
            return Err(ApiError::new(
                ErrorCode::RecoveryKeyMissing,
                "backups need a recovery key; `jaco cluster set recovery-key` creates one",
            ));
        }
        Ok(())
    }

    pub(super) async fn archive(
        self: &Arc<Self>,
        transfer: &VolumeTransfer,
    ) -> Result<TransferEvent, ApiError> {
        self.require_recovery_key(transfer)?;
        let state = self.state();
        let ended = CancellationToken::new();
        let mut backup = describe_backup(&state, transfer);
        let _end = ended.clone().drop_guard();
        let owner = backup
            .volumes
            .first()
            .ok_or_else(|| refuse("its backups were turned off"))?
            .volume
            .deployment
            .clone();
        self.choose_repository(&mut backup, &owner);
        let turn = Arc::clone(self.writers.lock_anyway().entry(owner.clone()).or_default());
        let turn = turn.lock_owned().await;
        let repository = self.open_repository(&backup).await?;
        // The copy stays unchanged while it is open.
        let (content, _copy) = if backup.is_dump {
            (BackupContent::Dump(Box::new(self.request_dump(transfer, ended))), None)
        } else {
            let copy = self.open_mirror(&transfer.copy).await?;
            let volumes = backup.volumes.clone();
            let roots = copy.run(|copy| {
                volumes
                    .into_iter()
                    .map(|v| Ok((v.path, copy.root(&transferred_volume_name(&v.volume.name))?)))
                    .collect()
            });
            (BackupContent::Files(roots.await?), Some(copy))
        };
        let rules: Vec<_> = backup
            .volumes
            .iter()
            .filter_map(|stored| state.backup_policy(&stored.volume).keep)
            .collect();
        let round =
            state.backup_status(&backup.volumes[0].volume.name).map_or(0, |status| status.count);
        let exchange_key = StaticSecret::from(*self.derive_secret("exchange", &owner)?);
        let settings = Arc::clone(state.backup_settings());
        let holder = format!("node {}", self.api.node);
        let count = self.count_progress(transfer);
        repository
            .run(move |repository| {
                let _turn = turn;
                let mut writer = RepositoryWriter::lock(repository.clone(), &holder, round)?;
                admit_recipients(repository, &exchange_key, &settings.recipients)?;
                write_backup(&mut writer, &mut backup, content, count)?;
                let warning = prune(repository, &mut writer, &backup, &rules);
                Ok(TransferEvent::Archived { backup: Box::new(backup), warning })
            })
            .await
    }
}
