//! Deletes snapshots, and the data that no other snapshot needs.

use super::{
    RepositoryWriter,
    crypto::ContentId,
    pack::{BlobKind, name_pack},
    reader::BlobReader,
};
use crate::error::{CopyError, Result};

/// A pack is rewritten when more than this percentage of it is unused.
const MAX_UNUSED_PERCENT: u64 = 30;

impl RepositoryWriter {
    /// Deletes the snapshots with these ids, and frees their space.
    ///
    /// # Errors
    /// Fails before it deletes anything if another snapshot cannot be read, because that may need any blob.
    pub fn prune(&mut self, forgotten: &[String]) -> Result<()> {
        let repository = self.repository.clone();
        let snapshots = repository.snapshots()?.into_iter().collect::<Result<Vec<_>>>()?;
        let (forgotten, kept): (Vec<_>, Vec<_>) =
            snapshots.into_iter().partition(|s| forgotten.contains(&s.id));
        let used = self.mark_used(kept.iter().map(|snapshot| snapshot.tree).collect())?;
        for snapshot in forgotten {
            repository.store.remove(&format!("snapshots/{}", snapshot.id))?;
        }
        let mut obsolete = Vec::new();
        for (at, id) in self.table.list_packs() {
            self.lock.keep()?;
            let blobs = self.table.packs[at].records.clone().zip(self.table.list_blobs(at)?);
            let (needed, unused): (Vec<_>, Vec<_>) =
                blobs.partition(|(record, _)| used[*record as usize]);
            let unused_bytes: u64 = unused.iter().map(|(_, blob)| u64::from(blob.length)).sum();
            if !needed.is_empty()
                && unused_bytes * 100 <= self.table.packs[at].size * MAX_UNUSED_PERCENT
            {
                continue;
            }
            let bytes = if needed.is_empty() {
                Vec::new()
            } else {
                repository.read(&name_pack(id), None)?
            };
            for (_, blob) in needed {
                let content =
                    bytes.get(blob.range()).and_then(|sealed| repository.key.open(sealed));
                self.add_blob(blob, &content.ok_or_else(|| CopyError::Damaged(name_pack(id)))?)?;
            }
            self.table.packs[at].is_dropped = true;
            obsolete.push(id);
        }
        if !obsolete.is_empty() {
            self.flush()?;
            repository.rewrite_index(&mut self.table)?;
        }
        obsolete.into_iter().try_for_each(|id| {
            self.lock.keep().and_then(|()| Ok(repository.store.remove(&name_pack(id))?))
        })
    }

    /// Returns for each record of the table whether one of the trees needs it. Blobs that are lost already are ignored.
    fn mark_used(&mut self, mut trees: Vec<ContentId>) -> Result<Vec<bool>> {
        let mut used = vec![false; self.table.next_record() as usize];
        let mut blobs = BlobReader::new(&self.repository, &self.table);
        let mut mark = |kind, id| {
            self.table.find(kind, id).map(|found| {
                found.is_some_and(|(record, ..)| {
                    !std::mem::replace(&mut used[record as usize], true)
                })
            })
        };
        while let Some(tree) = trees.pop() {
            self.lock.keep()?;
            if mark(BlobKind::Tree, tree)? {
                for node in blobs.read_tree(tree)? {
                    let node = node?;
                    trees.extend(node.subtree);
                    node.content
                        .into_iter()
                        .flatten()
                        .try_for_each(|chunk| mark(BlobKind::Data, chunk).map(drop))?;
                }
            }
        }
        Ok(used)
    }
}
