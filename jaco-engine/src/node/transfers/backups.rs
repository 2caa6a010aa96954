//! Writes the copy or the dump of a transfer into a repository, and then prunes older backups.

use std::{
    collections::BTreeMap,
    io::{self, Read},
    sync::Arc,
};

use base64::prelude::*;
use jaco_model::{
    error::{ApiError, ErrorCode},
    model::{
        BackedUpVolume, BackupChange, BackupRecipient, DeploymentName, VolumeBackup, VolumeRef,
        transferred_volume_name,
    },
    sync::LockExt as _,
};
use jaco_state::{
    command::TransferEvent,
    state::{State, Transfer},
};
use jaco_volumes::{
    CopyError, Mirror, MirrorSelection,
    backup::{Repository, RepositoryWriter, SnapshotMark},
};
use tokio::sync::OwnedMutexGuard;
use tokio_util::sync::CancellationToken;
use x25519_dalek::{PublicKey, StaticSecret};

use super::{
    NodeTransfers, error::TransferError, files::FileWorker, repositories::read_backups,
    step::BackupContent,
};

/// The start of an X25519 public key in DER.
const PUBLIC_KEY_HEADER: &[u8] = b"\x30\x2a\x30\x05\x06\x03\x2b\x65\x6e\x03\x21\x00";

/// The data that goes into a backup.
enum BackupInput {
    Files(MirrorSelection),
    Dump(Box<dyn Read + Send>),
}

/// The blocking work of one backup.
struct BackupJob {
    backup: VolumeBackup,
    /// The state from which the rules for older backups are read.
    state: Arc<State>,
    recipients: Vec<BackupRecipient>,
    exchange_key: StaticSecret,
    /// The name under which the repository is locked.
    holder: String,
    /// The number of earlier backups, which selects the old data that is verified this time.
    round: u64,
    _turn: OwnedMutexGuard<()>,
}

impl BackupJob {
    fn run(
        mut self,
        repository: &Repository,
        input: BackupInput,
        count: impl Fn(u64),
    ) -> Result<TransferEvent, CopyError> {
        let mut writer = RepositoryWriter::lock(repository.clone(), &self.holder, self.round)?;
        admit_recipients(repository, &self.exchange_key, &self.recipients)?;
        write_backup(&mut writer, &mut self.backup, input, count)?;

        let warning = prune(repository, &mut writer, &self.backup, &self.state);
        Ok(TransferEvent::Archived { backup: Box::new(self.backup), warning })
    }
}

/// Returns the file name that a volume prefers in a backup: `shop/./pg/data` becomes `pg_data`.
fn name_in_backup(volume: &VolumeRef, content: BackupContent) -> String {
    let key = volume.id.key();
    let name = key.trim_start_matches(['.', '/']).replace('/', "_");
    match content {
        BackupContent::Files => name,
        BackupContent::Dump => format!("{name}.dump"),
    }
}

/// Describes the backup that a transfer is about to write. Its volumes are sorted by their paths,
/// which are unique file names.
fn describe_backup(state: &State, transfer: &Transfer, content: BackupContent) -> VolumeBackup {
    let mut by_path = BTreeMap::new();
    for volume in state.archived_volumes(transfer) {
        let mut path = name_in_backup(volume, content);
        while path.is_empty() || by_path.contains_key(&path) {
            path.push('_');
        }
        by_path.insert(path, volume.clone());
    }

    let mut backup = VolumeBackup::default();
    for (path, volume) in by_path {
        backup.volumes.push(BackedUpVolume { volume, path, bytes: 0 });
    }
    backup.is_dump = content == BackupContent::Dump;
    backup.consistency = transfer.consistency;
    backup.images = state.list_writing_images(&transfer.volumes, &transfer.from);

    backup.is_manual = transfer.operation.as_backup().is_some_and(|operation| operation.is_manual);
    backup.sequence = Some(state.index());
    for BackedUpVolume { volume, .. } in &backup.volumes {
        let lineage = match state.copy(&transfer.copy) {
            Some(copy) => Some(copy.lineages.of(&volume.name)),
            None => state.live_volume(&volume.name, &transfer.from).map(|row| row.data_lineage()),
        };
        backup.lineages.0.extend(lineage.map(|lineage| (volume.name.clone(), lineage)));
    }

    // A dump has no copy, and shows the start of this phase.
    let copied_at = state.copy(&transfer.copy).and_then(|copy| copy.taken_at);
    backup.taken_at = copied_at.unwrap_or(transfer.changed_at);
    backup
}

/// Finds the volumes of a backup in a copy.
async fn find_roots(
    copy: &FileWorker<Mirror>,
    backup: &VolumeBackup,
) -> Result<MirrorSelection, TransferError> {
    let name_root = |stored: &BackedUpVolume| transferred_volume_name(&stored.volume.name);
    let names =
        backup.volumes.iter().map(|stored| (stored.path.clone(), name_root(stored))).collect();
    copy.run(move |copy| copy.select(names)).await
}

/// Lets the recovery keys open a repository with restic. The cluster has only their public halves,
/// so each password is the result of a key exchange, which `openssl` can repeat with the secret
/// half and `recovery.pem`.
pub(in crate::node) fn admit_recipients(
    repository: &Repository,
    own: &StaticSecret,
    recipients: &[BackupRecipient],
) -> Result<(), CopyError> {
    let der = [PUBLIC_KEY_HEADER, PublicKey::from(own).as_bytes()].concat();
    let encoded = BASE64_STANDARD.encode(der);
    let pem = format!("-----BEGIN PUBLIC KEY-----\n{encoded}\n-----END PUBLIC KEY-----\n");
    repository.write_checked("recovery.pem", pem.as_bytes())?;

    let mut passwords = BTreeMap::new();
    for recipient in recipients {
        let shared = own.diffie_hellman(&recipient.public_key.into());
        // A degenerate public key yields a password that everybody knows.
        if shared.was_contributory() {
            passwords.insert(recipient.to_string(), BASE64_STANDARD.encode(shared));
        }
    }
    repository.add_passwords(passwords)
}

/// Writes a snapshot, and completes `backup` with its id and its sizes.
fn write_backup(
    writer: &mut RepositoryWriter,
    backup: &mut VolumeBackup,
    input: BackupInput,
    count: impl Fn(u64),
) -> Result<(), CopyError> {
    let sizes = match input {
        BackupInput::Files(roots) => writer.store_mirror(roots, count)?,
        BackupInput::Dump(output) => {
            let bytes = writer.store_stream(&backup.volumes[0].path, output, count)?;
            if bytes == 0 {
                let message = "the dump is empty; its command must write to standard output";
                return Err(io::Error::other(message).into());
            }
            vec![bytes]
        }
    };
    for (volume, bytes) in backup.volumes.iter_mut().zip(sizes) {
        volume.bytes = bytes;
    }
    backup.added_bytes = writer.added_bytes();

    let snapshot = writer.commit(backup.taken_at.to_system_time(), serde_json::json!(backup))?;
    backup.id = snapshot.id;
    Ok(())
}

/// Deletes the backups that a new one supersedes, or returns a warning if something is wrong.
fn prune(
    repository: &Repository,
    writer: &mut RepositoryWriter,
    new: &VolumeBackup,
    state: &State,
) -> Option<String> {
    let location = new.location();
    let checked = writer.mark_incomplete();

    // Nothing is deleted before a person could hear of new damage.
    if let Some(first) = writer.damaged_packs().first() {
        let count = writer.damaged_packs().len();
        let effect = match checked {
            Ok(incomplete) if incomplete.is_empty() => "no backup has lost data".to_owned(),
            Ok(incomplete) => describe_damage(incomplete.len()),
            Err(error) => format!("older backups may be incomplete: {error}"),
        };
        return Some(format!(
            "{count} of the files in {location} were damaged or missing, such as {first}; {effect}"
        ));
    }

    let pruned = checked.and_then(|_| delete_superseded(repository, writer, new, state));
    match pruned.and_then(|()| count_damaged(repository, new)) {
        Ok(0) => None,
        Ok(count) => Some(describe_damage(count)),
        Err(error) => Some(format!("old backups were not deleted from {location}: {error}")),
    }
}

fn describe_damage(count: usize) -> String {
    let subject = if count == 1 { "older backup is" } else { "older backups are" };
    format!("{count} {subject} damaged; `jaco volume backups` shows which")
}

/// Counts the damaged backups that have a volume of a new one.
fn count_damaged(repository: &Repository, new: &VolumeBackup) -> Result<usize, CopyError> {
    if repository.list_marked(SnapshotMark::Incomplete)?.is_empty() {
        return Ok(0);
    }

    let shares_volume = |old: &VolumeBackup| {
        new.volumes.iter().any(|stored| old.find_volume(&stored.volume.name).is_some())
    };
    let all = read_backups(repository)?.into_iter().flatten();
    Ok(all.filter(|old| old.is_damaged && shares_volume(old)).count())
}

fn delete_superseded(
    repository: &Repository,
    writer: &mut RepositoryWriter,
    new: &VolumeBackup,
    state: &State,
) -> Result<(), CopyError> {
    // A snapshot that cannot be read may be the reason to keep another one.
    let all = read_backups(repository)?.into_iter().collect::<Result<Vec<_>, _>>()?;

    let superseded = new
        .list_expired(&all, |volume, lineage| Some(vec![state.find_retention(volume, lineage)?]));
    if superseded.is_empty() {
        return Ok(());
    }
    writer.expire(&superseded)
}

impl NodeTransfers {
    /// Refuses a backup that nobody could open after the loss of the cluster.
    pub(super) fn require_recovery_key(&self) -> Result<(), TransferError> {
        if self.state().backup_settings().recipients.is_empty() {
            return Err(TransferError::Fail(ApiError::new(
                ErrorCode::RecoveryKeyMissing,
                "backups need a recovery key; `jaco cluster set recovery-key` creates one",
            )));
        }
        Ok(())
    }

    /// Writes the backup of a transfer, and returns the report.
    pub(super) async fn archive(
        &self,
        transfer: &Transfer,
        content: BackupContent,
    ) -> Result<TransferEvent, TransferError> {
        self.require_recovery_key()?;
        let job = self.prepare_backup(transfer, content).await?;
        let repository = self.open_repository(&job.backup).await?;

        // The worker's thread blocks on a dump, which must therefore end with this future.
        let ended = CancellationToken::new();
        let _end = ended.clone().drop_guard();
        // The copy stays unchanged while it is open.
        let copy;
        let input = match content {
            BackupContent::Dump => BackupInput::Dump(Box::new(self.request_dump(transfer, ended))),
            BackupContent::Files => {
                copy = self.open_mirror(&transfer.copy).await?;
                BackupInput::Files(find_roots(&copy, &job.backup).await?)
            }
        };

        let count = self.progress.restart_count(&transfer.id);
        let obstacle = self.find_restore_obstacle(transfer, &job.backup);
        let mut event = repository.run(move |repository| job.run(repository, input, count)).await?;
        if let TransferEvent::Archived { warning: warning @ None, .. } = &mut event {
            *warning = obstacle;
        }
        Ok(event)
    }

    /// Says why this node could not restore a backup, so that nobody learns it in an emergency.
    fn find_restore_obstacle(&self, transfer: &Transfer, backup: &VolumeBackup) -> Option<String> {
        let check = |stored: &BackedUpVolume| self.check_partial_mounts(transfer, &stored.volume);
        let refusal = backup.volumes.iter().try_for_each(check).err()?;
        Some(format!("a restore would fail: {}", refusal.message()))
    }

    /// Gathers what a backup needs from the state, and waits for the turn at its repository.
    async fn prepare_backup(
        &self,
        transfer: &Transfer,
        content: BackupContent,
    ) -> Result<BackupJob, TransferError> {
        let state = self.state();
        let mut backup = describe_backup(&state, transfer, content);
        let Some(first) = backup.volumes.first().map(|stored| stored.volume.clone()) else {
            return Err(TransferError::fail("its backups were turned off"));
        };
        let owner = &first.deployment;
        self.choose_repository(&mut backup, owner)?;

        let turn = self.wait_for_repository(owner).await;
        Ok(BackupJob {
            backup,
            state: Arc::clone(&state),
            recipients: state.backup_settings().recipients.clone(),
            exchange_key: StaticSecret::from(*self.derive_secret("exchange", owner)?),
            holder: self.name_lock_holder(),
            round: state.backup_status(&first.name).map_or(0, |status| status.count),
            _turn: turn,
        })
    }

    /// Marks or deletes a backup, because an operator has named it.
    pub(super) async fn change_snapshot(
        &self,
        backup: &VolumeBackup,
        change: BackupChange,
    ) -> Result<(), TransferError> {
        let repository = self.open_repository(backup).await?;
        let turn = self.wait_for_repository(&backup.volumes[0].volume.deployment).await;
        let holder = self.name_lock_holder();
        let id = backup.id.clone();

        let work = repository.run(move |repository| {
            let _turn = turn;
            // Under the lock, no other node is about to prune the backup.
            let mut writer = RepositoryWriter::lock(repository.clone(), &holder, 0)?;
            let snapshot = repository.snapshot(&id)?;
            if change == BackupChange::Remove {
                writer.prune(std::slice::from_ref(&id))?;
                repository.set_mark(&snapshot, SnapshotMark::Incomplete, false)?;
            }
            // Taking the lock has checked some packs, and only this writer knows the result.
            writer.mark_incomplete()?;
            repository.set_mark(&snapshot, SnapshotMark::Kept, change == BackupChange::Keep)
        });
        work.await?;

        tracing::info!(backup = backup.id, %change, "changed a backup");
        Ok(())
    }

    fn name_lock_holder(&self) -> String {
        format!("node {}", self.api.node)
    }

    async fn wait_for_repository(&self, owner: &DeploymentName) -> OwnedMutexGuard<()> {
        let lock =
            Arc::clone(self.repository_locks.lock_anyway().entry(owner.clone()).or_default());
        lock.lock_owned().await
    }
}
