//! Deletes snapshots, and the data that no other snapshot needs.

use std::collections::BTreeSet;

use super::{
    BackupSnapshot, RepositoryWriter,
    blob_table::{BlobTable, LivePack},
    crypto::ContentId,
    pack::{BlobKind, PackedBlob, pack_path},
    reader::BlobReader,
    repository::ORIGINALS,
};
use crate::error::{CopyError, Result};

/// A pack is rewritten when more than this percentage of it is unused.
const MAX_UNUSED_PERCENT: u64 = 30;

/// The records of a [`BlobTable`] that a snapshot needs.
struct UsedRecords(Vec<bool>);

impl UsedRecords {
    fn new(table: &BlobTable) -> Self {
        Self(vec![false; table.next_record() as usize])
    }

    fn contains(&self, record: u32) -> bool {
        self.0[record as usize]
    }

    /// Marks a blob. Returns false if it was marked before, or is lost.
    fn mark(&mut self, table: &BlobTable, kind: BlobKind, id: ContentId) -> Result<bool> {
        let Some(location) = table.find(kind, id)? else { return Ok(false) };
        let is_new = !self.contains(location.record);
        self.0[location.record as usize] = true;
        Ok(is_new)
    }
}

impl RepositoryWriter {
    /// Deletes the snapshots with these ids, and frees their space.
    ///
    /// # Errors
    /// Fails before it deletes anything if another snapshot cannot be read, because that may need
    /// any blob.
    pub fn prune(&mut self, forgotten: &[String]) -> Result<()> {
        let snapshots = self.repository.snapshots()?.into_iter().collect::<Result<Vec<_>>>()?;
        let (forgotten, kept): (Vec<_>, Vec<_>) =
            snapshots.into_iter().partition(|snapshot| forgotten.contains(&snapshot.id));
        let used = self.mark_used(kept.iter().map(|snapshot| snapshot.tree).collect())?;

        // Snapshots are deleted first, then index files, then packs, so that nothing ever refers to
        // a missing file.
        for snapshot in &forgotten {
            self.repository.store.remove(&format!("snapshots/{}", snapshot.id))?;
        }
        self.remove_stray_originals(&kept)?;

        let mut obsolete = Vec::new();
        for pack in self.table.list_packs() {
            self.lock.keep()?;
            if self.drop_if_wasteful(pack, &used)? {
                obsolete.push(pack.id);
            }
        }

        if !obsolete.is_empty() {
            self.flush()?;
            self.repository.rewrite_index(&mut self.table)?;
        }

        for id in &obsolete {
            self.lock.keep()?;
            self.repository.store.remove(&pack_path(*id))?;
        }

        if !forgotten.is_empty() || !obsolete.is_empty() {
            tracing::info!(
                deleted_snapshots = forgotten.len(),
                kept_snapshots = kept.len(),
                deleted_packs = obsolete.len(),
                "pruned the backup repository"
            );
        }
        Ok(())
    }

    /// Deletes the second copies of snapshots that are gone, whoever has deleted these.
    fn remove_stray_originals(&self, snapshots: &[BackupSnapshot]) -> Result<()> {
        let needed: BTreeSet<String> = snapshots.iter().map(BackupSnapshot::first_id).collect();
        for id in self.repository.list(ORIGINALS)?.into_keys() {
            if !needed.contains(&id.to_string()) {
                self.repository.store.remove(&format!("{ORIGINALS}/{id}"))?;
            }
        }
        Ok(())
    }

    /// Drops a pack if too much of it is unused, after copying the rest to an open pack. Returns
    /// whether it was dropped.
    fn drop_if_wasteful(&mut self, pack: LivePack, used: &UsedRecords) -> Result<bool> {
        let known = &self.table.packs[pack.position];
        let mut needed = Vec::new();
        let mut unused_bytes = 0;
        for (record, blob) in known.records.clone().zip(self.table.list_blobs(pack.position)?) {
            if used.contains(record) {
                needed.push(blob);
            } else {
                unused_bytes += u64::from(blob.length);
            }
        }

        if !needed.is_empty() {
            if unused_bytes * 100 <= known.size * MAX_UNUSED_PERCENT {
                return Ok(false);
            }
            self.copy_blobs(pack.id, needed)?;
        }
        self.table.packs[pack.position].is_dropped = true;
        Ok(true)
    }

    /// Copies blobs of a stored pack to the open packs.
    fn copy_blobs(&mut self, pack: ContentId, blobs: Vec<PackedBlob>) -> Result<()> {
        let path = pack_path(pack);
        let bytes = self.repository.read(&path, None)?;
        for blob in blobs {
            let Some(content) = blob.decrypt(&self.repository.key, &bytes) else {
                return Err(CopyError::Damaged(path));
            };
            self.add_blob(blob, &content)?;
        }
        Ok(())
    }

    /// Finds the records that the trees need, at any depth. Blobs that are lost already are
    /// ignored.
    fn mark_used(&mut self, mut trees: Vec<ContentId>) -> Result<UsedRecords> {
        let mut used = UsedRecords::new(&self.table);
        let mut blobs = BlobReader::new(&self.repository, &self.table);

        while let Some(tree) = trees.pop() {
            self.lock.keep()?;

            // Snapshots share their unchanged directories, which need to be read only once.
            let is_new = used.mark(&self.table, BlobKind::Tree, tree)?;
            if !is_new {
                continue;
            }

            for node in blobs.read_tree(tree)? {
                let node = node?;
                if let Some(subtree) = node.subtree {
                    trees.push(subtree);
                }
                for &chunk in node.chunks() {
                    used.mark(&self.table, BlobKind::Data, chunk)?;
                }
            }
        }
        Ok(used)
    }
}
