//! Checks the packs of a repository before a backup relies on them, and cleans up after an interrupted writer.

use super::{
    RepositoryWriter,
    crypto::ContentId,
    index::IndexSurvey,
    pack::{name_pack, read_header},
    repository::tolerate_damage,
};
use crate::error::Result;

/// The directory for files that are not complete yet.
pub(super) const DRAFTS: &str = "tmp";
/// The number of rounds in which all packs are read. A smaller repository takes one round for each `BYTES_PER_ROUND`.
const MAX_ROUNDS: u64 = 30;
const BYTES_PER_ROUND: u64 = 256 << 20;

impl RepositoryWriter {
    pub(super) fn check_packs(&mut self, mut survey: IndexSurvey, round: u64) -> Result<()> {
        let repository = self.repository.clone();
        for draft in repository.store.list(DRAFTS)?.keys() {
            repository.store.remove(&format!("{DRAFTS}/{draft}"))?;
        }
        let rounds = (self.table.packs.iter().map(|pack| pack.size).sum::<u64>() / BYTES_PER_ROUND)
            .clamp(1, MAX_ROUNDS);
        let listed = self.table.list_packs().into_iter().filter(|(_, id)| {
            survey.suspect.remove(id) || u64::from(id.0[0]) % rounds == round % rounds
        });
        for (at, id) in listed
            .map(|(at, id)| (Some(at), id))
            .chain(survey.unlisted.keys().map(|id| (None, *id)))
        {
            self.lock.keep()?;
            let bytes = tolerate_damage(repository.read(&name_pack(id), None))?.unwrap_or_default();
            if at.is_none() {
                // This lets a backup continue where an interrupted one has stopped.
                self.table.add(
                    Some(id),
                    &read_header(&repository.key, &bytes).unwrap_or_default(),
                    false,
                )?;
            }
            if ContentId::of(&bytes) != id {
                self.salvage(at.unwrap_or(self.table.packs.len() - 1), &bytes)?;
                self.damaged.push(name_pack(id));
                if !bytes.is_empty() {
                    repository.set_aside(&name_pack(id), &bytes)?;
                }
            }
        }
        if survey.needs_rewrite || !self.damaged.is_empty() {
            repository.rewrite_index(&mut self.table)?;
        }
        Ok(())
    }

    /// Drops a damaged pack, and stores its intact blobs again.
    fn salvage(&mut self, pack: usize, bytes: &[u8]) -> Result<()> {
        self.table.packs[pack].is_dropped = true;
        for blob in self.table.list_blobs(pack)? {
            if let Some(content) =
                bytes.get(blob.range()).and_then(|sealed| self.repository.key.open(sealed))
            {
                self.add_blob(blob, &content)?;
            }
        }
        self.flush()
    }
}
