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
    /// The packs that no readable index lists.
    pub(super) unlisted: BTreeMap<ContentId, u64>,
    /// The listed packs that are missing, or have another size.
    pub(super) suspect: BTreeSet<ContentId>,
    /// True if an index file is damaged, or repeats another.
    pub(super) needs_rewrite: bool,
}

impl Repository {
    pub(super) fn load_index(&self) -> Result<(BlobTable, IndexSurvey)> {
        let mut table = BlobTable::new(&self.scratch)?;
        let mut listed = BTreeSet::new();
        let mut survey = IndexSurvey { unlisted: self.list("data")?, ..IndexSurvey::default() };
        for id in self.list("index")?.into_keys() {
            let file = tolerate_damage(self.read_json::<IndexFile>(&format!("index/{id}")))?;
            survey.needs_rewrite |= file.is_none();
            for IndexedPack { id, blobs } in file.unwrap_or_default().packs {
                if !listed.insert(id) {
                    survey.needs_rewrite = true;
                    continue;
                }
                table.add(Some(id), &blobs, true)?;
                if survey.unlisted.remove(&id) != table.packs.last().map(|pack| pack.size) {
                    survey.suspect.insert(id);
                }
            }
        }
        Ok((table, survey))
    }

    /// Writes index files for the packs that have none.
    pub(super) fn extend_index(&self, table: &mut BlobTable) -> Result<()> {
        let mut file = IndexFile::default();
        let mut count = 0;
        let mut packs = table.list_packs();
        packs.retain(|(at, _)| !std::mem::replace(&mut table.packs[*at].is_indexed, true));
        while let Some((at, id)) = packs.pop() {
            count += table.packs[at].records.len();
            file.packs.push(IndexedPack { id, blobs: table.list_blobs(at)? });
            if count >= BLOBS_PER_FILE || packs.is_empty() {
                self.write_json("index", &file)?;
                (file, count) = Default::default();
            }
        }
        Ok(())
    }

    /// Replaces all index files, so that none lists a dropped pack.
    pub(super) fn rewrite_index(&self, table: &mut BlobTable) -> Result<()> {
        let old = self.list("index")?;
        table.packs.iter_mut().for_each(|pack| pack.is_indexed = false);
        self.extend_index(table)?;
        old.keys().try_for_each(|id| Ok(self.store.remove(&format!("index/{id}"))?))
    }
}
