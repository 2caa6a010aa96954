//! Deletes snapshots, and the data that no other snapshot needs.

use std::{collections::BTreeSet, ops::Range};

use super::{
    BackupSnapshot, RepositoryWriter,
    blob_table::{BlobTable, LivePack},
    crypto::ContentId,
    pack::{BlobKind, PackedBlob, measure_pack, pack_path},
    reader::BlobReader,
    repository::ORIGINALS,
};
use crate::error::{CopyError, Result};

/// A pack is rewritten when more than this percentage of it is unused.
const MAX_UNUSED_PERCENT: u64 = 30;
/// A request of its own takes longer than this many unused bytes between two blobs.
const MAX_SKIPPED_BYTES: usize = 32 << 10;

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

/// A pack of which too much is unused.
struct WastefulPack {
    pack: LivePack,
    used_bytes: u64,
}

/// Groups blobs that are close enough to each other for one request.
fn group_for_reading(blobs: &[PackedBlob]) -> impl Iterator<Item = (Range<usize>, &[PackedBlob])> {
    let is_close = |first: &PackedBlob, second: &PackedBlob| {
        let end = first.range().end;
        (end..=end + MAX_SKIPPED_BYTES).contains(&second.range().start)
    };
    blobs
        .chunk_by(is_close)
        .map(|group| (group[0].range().start..group[group.len() - 1].range().end, group))
}

impl RepositoryWriter {
    /// Deletes the snapshots with these ids, and frees their space.
    ///
    /// # Errors
    /// Fails before it deletes anything if another snapshot cannot be read, because that may need
    /// any blob.
    pub fn prune(&mut self, forgotten: &[String]) -> Result<()> {
        let (forgotten, kept) = self.split_snapshots(forgotten)?;
        let used = self.mark_used(kept.iter().map(|snapshot| snapshot.tree).collect())?;

        // Snapshots are deleted first, then index files, then packs, so that nothing ever refers to
        // a missing file.
        self.remove_snapshots(&forgotten, &kept)?;
        let allowed_bytes = match self.repository.budget {
            Some(budget) => budget.measure(self.table.total_bytes()),
            None => {
                // On a full disk, only the packs that nothing needs make room for rewriting others.
                self.delete_wasteful(&used, 0)?;
                u64::MAX
            }
        };
        self.delete_wasteful(&used, allowed_bytes)
    }

    /// Deletes the packs of which too much is unused, and reads at most `allowed_bytes` of them.
    fn delete_wasteful(&mut self, used: &UsedRecords, allowed_bytes: u64) -> Result<()> {
        let obsolete = self.drop_wasteful(used, allowed_bytes)?;
        if obsolete.is_empty() {
            return Ok(());
        }

        self.flush()?;
        self.repository.rewrite_index(&mut self.table)?;
        for id in &obsolete {
            self.lock.keep()?;
            self.repository.store.remove(&pack_path(*id))?;
        }
        tracing::info!(deleted_packs = obsolete.len(), "pruned the backup repository");
        Ok(())
    }

    /// Works like [`prune`](Self::prune), but under a download budget it frees space only once a
    /// day, because that reads the directories of all snapshots.
    ///
    /// # Errors
    /// The same as `prune`.
    #[doc(hidden)]
    pub fn expire(&mut self, forgotten: &[String]) -> Result<()> {
        let Some(budget) = self.repository.budget else { return self.prune(forgotten) };

        let mut record = self.repository.read_budget_record(budget)?;
        if record.is_swept {
            let (forgotten, kept) = self.split_snapshots(forgotten)?;
            return self.remove_snapshots(&forgotten, &kept);
        }

        record.is_swept = true;
        self.repository.write_budget_record(&record)?;
        self.prune(forgotten)
    }

    /// Returns the snapshots with these ids, and the others.
    fn split_snapshots(
        &self,
        ids: &[String],
    ) -> Result<(Vec<BackupSnapshot>, Vec<BackupSnapshot>)> {
        let snapshots = self.repository.snapshots()?.into_iter().collect::<Result<Vec<_>>>()?;
        Ok(snapshots.into_iter().partition(|snapshot| ids.contains(&snapshot.id)))
    }

    fn remove_snapshots(
        &self,
        forgotten: &[BackupSnapshot],
        kept: &[BackupSnapshot],
    ) -> Result<()> {
        for snapshot in forgotten {
            self.repository.store.remove(&format!("snapshots/{}", snapshot.id))?;
        }
        if !forgotten.is_empty() {
            tracing::info!(deleted = forgotten.len(), kept = kept.len(), "deleted snapshots");
        }
        self.remove_stray_originals(kept)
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

    /// Drops the packs of which too much is unused, after copying the rest to open packs. Returns
    /// their ids.
    fn drop_wasteful(
        &mut self,
        used: &UsedRecords,
        mut allowed_bytes: u64,
    ) -> Result<Vec<ContentId>> {
        let mut dropped = Vec::new();
        for WastefulPack { pack, .. } in self.list_wasteful(used)? {
            self.lock.keep()?;

            let needed = self.list_used(pack, used)?;
            let cost: u64 = group_for_reading(&needed).map(|(range, _)| range.len() as u64).sum();
            let Some(left_bytes) = allowed_bytes.checked_sub(cost) else { continue };
            allowed_bytes = left_bytes;

            self.copy_blobs(pack.id, &needed)?;
            self.table.packs[pack.position].is_dropped = true;
            dropped.push(pack.id);
        }
        Ok(dropped)
    }

    /// Lists the packs that are worth rewriting, the cheapest first.
    fn list_wasteful(&self, used: &UsedRecords) -> Result<Vec<WastefulPack>> {
        let mut wasteful = Vec::new();
        for pack in self.table.list_packs() {
            let needed = self.list_used(pack, used)?;
            let used_bytes = measure_pack(&needed);
            let size = self.table.packs[pack.position].size;

            if needed.is_empty() || (size - used_bytes) * 100 > size * MAX_UNUSED_PERCENT {
                wasteful.push(WastefulPack { pack, used_bytes });
            }
        }
        wasteful.sort_by_key(|wasteful| wasteful.used_bytes);
        Ok(wasteful)
    }

    /// Lists the blobs of a pack that a snapshot needs, by their offsets.
    fn list_used(&self, pack: LivePack, used: &UsedRecords) -> Result<Vec<PackedBlob>> {
        let records = self.table.packs[pack.position].records.clone();
        let mut needed = Vec::new();
        for (record, blob) in records.zip(self.table.list_blobs(pack.position)?) {
            if used.contains(record) {
                needed.push(blob);
            }
        }
        needed.sort_by_key(|blob| blob.offset);
        Ok(needed)
    }

    /// Copies blobs of a stored pack to the open packs.
    fn copy_blobs(&mut self, pack: ContentId, blobs: &[PackedBlob]) -> Result<()> {
        let path = pack_path(pack);
        for (range, group) in group_for_reading(blobs) {
            let part = self.repository.read(&path, Some(range.start as u64..range.end as u64))?;
            for &blob in group {
                let Some(content) = blob.decrypt(&self.repository.key, &part, range.start) else {
                    return Err(CopyError::Damaged(path));
                };
                self.add_blob(blob, &content)?;
            }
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
