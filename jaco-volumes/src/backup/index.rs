//! Reads and writes the index files, which list the blobs of each pack.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::{
    Repository, blob_table::BlobTable, crypto::ContentId, pack::PackedBlob,
    repository::tolerate_damage,
};
use crate::error::Result;

/// An index file is written when it has this number of blobs.
const BLOBS_PER_FILE: usize = 20_000;

#[derive(Default, Serialize, Deserialize)]
struct IndexFile {
    packs: Vec<IndexedPack>,
}

#[derive(Serialize, Deserialize)]
struct IndexedPack {
    id: ContentId,
    blobs: Vec<PackedBlob>,
}

/// The result of comparing the index files with the packs.
#[derive(Debug, Default)]
pub(super) struct IndexSurvey {
    /// The packs that no readable index lists, with their sizes.
    pub(super) unlisted: BTreeMap<ContentId, u64>,
    /// The listed packs that are missing, or have another size.
    pub(super) suspect: BTreeSet<ContentId>,
    /// True if an index file is damaged, or repeats another.
    pub(super) needs_rewrite: bool,
}

impl Repository {
    /// Reads all index files, and compares them with the list of stored packs.
    pub(super) fn load_index(&self) -> Result<(BlobTable, IndexSurvey)> {
        let mut table = BlobTable::new(&self.scratch)?;
        let mut listed = BTreeSet::new();
        // Every stored pack counts as unlisted until an index file lists it.
        let mut survey = IndexSurvey { unlisted: self.list("data")?, ..IndexSurvey::default() };

        for file_id in self.list("index")?.into_keys() {
            let path = format!("index/{file_id}");
            let Some(file) = tolerate_damage(self.read_json::<IndexFile>(&path))? else {
                tracing::warn!(path, "an index of the backup repository is damaged");
                survey.needs_rewrite = true;
                continue;
            };

            for IndexedPack { id, blobs } in file.packs {
                // An interrupted rewrite leaves both the previous and the new index files.
                let is_repeated = !listed.insert(id);
                if is_repeated {
                    survey.needs_rewrite = true;
                    continue;
                }

                let position = table.add(Some(id), &blobs)?;
                let pack = &mut table.packs[position];
                pack.is_indexed = true;

                let stored_size = survey.unlisted.remove(&id);
                if stored_size != Some(pack.size) {
                    survey.suspect.insert(id);
                }
            }
        }
        Ok((table, survey))
    }

    /// Writes index files for the packs that have none.
    pub(super) fn extend_index(&self, table: &mut BlobTable) -> Result<()> {
        let mut pending = table.list_packs();
        pending.retain(|pack| !table.packs[pack.position].is_indexed);
        for pack in &pending {
            table.packs[pack.position].is_indexed = true;
        }

        let mut file = IndexFile::default();
        let mut blob_count = 0;
        while let Some(pack) = pending.pop() {
            let blobs = table.list_blobs(pack.position)?;
            blob_count += blobs.len();
            file.packs.push(IndexedPack { id: pack.id, blobs });

            if blob_count >= BLOBS_PER_FILE || pending.is_empty() {
                self.write_json("index", &file)?;
                file.packs.clear();
                blob_count = 0;
            }
        }
        Ok(())
    }

    /// Replaces all index files, so that none lists a dropped pack.
    pub(super) fn rewrite_index(&self, table: &mut BlobTable) -> Result<()> {
        let previous = self.list("index")?;

        // The new files come first, so that every pack is listed at all times.
        for pack in &mut table.packs {
            pack.is_indexed = false;
        }
        self.extend_index(table)?;

        for id in previous.keys() {
            self.store.remove(&format!("index/{id}"))?;
        }
        Ok(())
    }
}
