//! Checks the packs of a repository before a backup relies on them, and cleans up after an
//! interrupted writer.

use super::{
    RepositoryWriter,
    blob_table::LivePack,
    crypto::ContentId,
    index::IndexSurvey,
    pack::{pack_path, read_header},
    repository::tolerate_damage,
};
use crate::error::Result;

/// The directory for files that are not complete yet.
pub(super) const DRAFTS: &str = "tmp";
/// The number of rounds in which all packs are read. A smaller repository takes one round for each
/// `BYTES_PER_ROUND`.
const MAX_ROUNDS: u64 = 30;
const BYTES_PER_ROUND: u64 = 256 << 20;

impl RepositoryWriter {
    /// Reads the suspect packs, this round's share of the others, and those that no index lists.
    /// Damaged packs are dropped.
    pub(super) fn check_packs(&mut self, survey: IndexSurvey, round: u64) -> Result<()> {
        self.remove_drafts()?;

        // The first byte of a pack's id assigns it to a round.
        let total_bytes: u64 = self.table.packs.iter().map(|pack| pack.size).sum();
        let rounds = (total_bytes / BYTES_PER_ROUND).clamp(1, MAX_ROUNDS);
        for pack in self.table.list_packs() {
            let is_due = u64::from(pack.id.0[0]) % rounds == round % rounds;
            if is_due || survey.suspect.contains(&pack.id) {
                let bytes = self.read_pack(pack.id)?;
                self.check_pack(pack, &bytes)?;
            }
        }

        if !survey.unlisted.is_empty() {
            tracing::info!(packs = survey.unlisted.len(), "checking packs that no index lists");
        }
        // Adopting unlisted packs lets a backup continue where an interrupted one has stopped.
        for &id in survey.unlisted.keys() {
            let bytes = self.read_pack(id)?;
            // Without its header, none of a pack's blobs can be found.
            let blobs = read_header(&self.repository.key, &bytes).unwrap_or_default();
            let position = self.table.add(Some(id), &blobs)?;
            self.check_pack(LivePack { position, id }, &bytes)?;
        }

        if survey.needs_rewrite || !self.damaged.is_empty() {
            self.repository.rewrite_index(&mut self.table)?;
        }
        Ok(())
    }

    fn remove_drafts(&self) -> Result<()> {
        let store = &self.repository.store;
        for draft in store.list(DRAFTS)?.keys() {
            store.remove(&format!("{DRAFTS}/{draft}"))?;
        }
        Ok(())
    }

    /// Reads a whole pack. A missing pack is read as empty, and thereby fails its check.
    fn read_pack(&mut self, id: ContentId) -> Result<Vec<u8>> {
        self.lock.keep()?;
        let bytes = tolerate_damage(self.repository.read(&pack_path(id), None))?;
        Ok(bytes.unwrap_or_default())
    }

    /// Compares a pack with its id. If they differ, it saves what it can and sets the pack aside.
    fn check_pack(&mut self, pack: LivePack, bytes: &[u8]) -> Result<()> {
        if ContentId::of(bytes) == pack.id {
            return Ok(());
        }

        let path = pack_path(pack.id);
        tracing::warn!(path, "a pack of the backup repository is damaged or missing");
        self.salvage(pack.position, bytes)?;
        if !bytes.is_empty() {
            self.repository.set_aside(&path, bytes)?;
        }
        self.damaged.push(path);
        Ok(())
    }

    /// Drops a damaged pack, and stores its intact blobs again.
    fn salvage(&mut self, position: usize, bytes: &[u8]) -> Result<()> {
        self.table.packs[position].is_dropped = true;
        for blob in self.table.list_blobs(position)? {
            if let Some(content) = blob.decrypt(&self.repository.key, bytes) {
                self.add_blob(blob, &content)?;
            }
        }
        self.flush()
    }
}
