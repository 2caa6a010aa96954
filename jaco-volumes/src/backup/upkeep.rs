//! Checks the packs of a repository before a backup relies on them, and cleans up after an
//! interrupted writer.

use super::{
    DownloadBudget, RepositoryWriter,
    blob_table::{KnownPack, LivePack},
    budget::CheckPosition,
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
    /// Reads the suspect packs and a share of the others, and adopts those that no index lists.
    /// Damaged packs are dropped.
    pub(super) fn check_packs(&mut self, survey: IndexSurvey, round: u64) -> Result<()> {
        self.remove_drafts()?;

        // The first byte of a pack's id assigns it to a round.
        let rounds = (self.table.total_bytes() / BYTES_PER_ROUND).clamp(1, MAX_ROUNDS);
        let budget = self.repository.budget;
        for pack in self.table.list_packs() {
            let is_due = budget.is_none() && u64::from(pack.id.0[0]) % rounds == round % rounds;
            if is_due || survey.suspect.contains(&pack.id) {
                let bytes = self.read_pack(pack.id)?;
                self.check_pack(pack, &bytes)?;
            }
        }
        if let Some(budget) = budget {
            self.check_within(budget)?;
        }

        if !survey.unlisted.is_empty() {
            tracing::info!(packs = survey.unlisted.len(), "adopting packs that no index lists");
        }
        for (&id, &size) in &survey.unlisted {
            self.adopt_pack(id, size)?;
        }

        if survey.needs_rewrite || !self.damaged.is_empty() {
            self.repository.rewrite_index(&mut self.table)
        } else {
            // If this backup is interrupted too, the next one need not adopt the packs again.
            self.repository.extend_index(&mut self.table)
        }
    }

    /// Continues the check of the packs for as long as today's budget lasts.
    fn check_within(&mut self, budget: DownloadBudget) -> Result<()> {
        let mut record = self.repository.read_budget_record(budget)?;
        let daily_bytes = budget.measure(self.table.total_bytes());
        let allowed_bytes = daily_bytes.saturating_sub(record.checked_bytes);
        if allowed_bytes == 0 {
            return Ok(());
        }

        // The budget is spent first, so that a backup that keeps failing does not spend it again.
        record.checked_bytes = daily_bytes;
        self.repository.write_budget_record(&record)?;

        let mut packs = self.table.list_packs();
        packs.sort_by_key(|pack| pack.id);
        let is_checked = |pack: &LivePack| record.position.is_some_and(|next| pack.id < next.pack);
        let checked_packs = packs.partition_point(is_checked);
        packs.rotate_left(checked_packs);

        // The check may begin in the middle of a pack, and then ends with that pack's beginning.
        let mut read_bytes = 0;
        let mut resumed = record.position;
        for &pack in packs.iter().chain(packs.first()) {
            let start = resumed.take().filter(|at| at.pack == pack.id).map_or(0, |at| at.offset);
            let left_bytes = allowed_bytes.saturating_sub(read_bytes);

            let end = self.check_part(pack, start, left_bytes)?;
            read_bytes += end.saturating_sub(start);
            record.position = Some(CheckPosition { pack: pack.id, offset: end });
            if read_bytes >= allowed_bytes {
                break;
            }
        }

        tracing::info!(read_bytes, "checked today's share of the backup repository");
        self.repository.write_budget_record(&record)
    }

    /// Checks the blobs of a pack that begin within `bytes` from `start`, and the header after the
    /// last blob. Returns the end of the checked part.
    fn check_part(&mut self, pack: LivePack, start: u64, bytes: u64) -> Result<u64> {
        let KnownPack { size, is_dropped, .. } = self.table.packs[pack.position];
        if is_dropped || start >= size {
            return Ok(size);
        }
        self.lock.keep()?;

        let mut blobs = self.table.list_blobs(pack.position)?;
        blobs.retain(|blob| u64::from(blob.offset) >= start);
        let later = blobs.extract_if(.., |blob| u64::from(blob.offset) - start >= bytes);
        let end = later.map(|blob| blob.offset.into()).min().unwrap_or(size);

        let part = self.repository.read(&pack_path(pack.id), Some(start..end));
        let part = tolerate_damage(part)?.unwrap_or_default();
        let key = &self.repository.key;
        let has_blobs = blobs.iter().all(|blob| blob.decrypt(key, &part, start as usize).is_some());
        let has_header = end < size || read_header(key, &part).is_some();

        if !(has_blobs && has_header) {
            let whole = self.read_pack(pack.id)?;
            self.check_pack(pack, &whole)?;
        }
        Ok(end)
    }

    /// Adds a pack that no index lists, so that a backup continues where an interrupted one has
    /// stopped.
    fn adopt_pack(&mut self, id: ContentId, size: u64) -> Result<()> {
        self.lock.keep()?;
        // Without its header, none of a pack's blobs can be found.
        let blobs = self.repository.read_pack_header(id, size)?.unwrap_or_default();
        let position = self.table.add(Some(id), &blobs)?;

        // A store with a budget has compared the pack with its checksum when it arrived.
        let is_whole = !blobs.is_empty() && self.table.packs[position].size == size;
        if is_whole && self.repository.budget.is_some() {
            return Ok(());
        }

        let bytes = self.read_pack(id)?;
        self.check_pack(LivePack { position, id }, &bytes)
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
            if let Some(content) = blob.decrypt(&self.repository.key, bytes, 0) {
                self.add_blob(blob, &content)?;
            }
        }
        self.flush()
    }
}
