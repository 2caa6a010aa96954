//! Finds the snapshots that have lost data with a damaged pack.

use std::collections::BTreeSet;

use super::{
    BackupSnapshot, RepositoryWriter, SnapshotMark, crypto::ContentId, pack::BlobKind,
    reader::BlobReader, repository::tolerate_damage,
};
use crate::error::Result;

impl RepositoryWriter {
    /// Marks the snapshots that need lost data, and returns them. Call it after a commit: that may
    /// have stored the data again, and then takes their marks away.
    ///
    /// # Errors
    /// Fails if the store does.
    #[doc(hidden)]
    pub fn mark_incomplete(&mut self) -> Result<Vec<BackupSnapshot>> {
        let marked = self.repository.list_marked(SnapshotMark::Incomplete)?;
        if marked.is_empty() && self.damaged.is_empty() {
            return Ok(Vec::new());
        }

        let mut whole_trees = BTreeSet::new();
        let mut incomplete = Vec::new();
        for snapshot in self.repository.snapshots()?.into_iter().flatten() {
            let was_marked = marked.contains(&snapshot.first_id());
            if !was_marked && self.damaged.is_empty() {
                continue;
            }

            let is_incomplete = !self.is_whole(snapshot.tree, &mut whole_trees)?;
            if is_incomplete != was_marked {
                tracing::warn!(snapshot = snapshot.id, is_incomplete, "checked a snapshot");
                self.repository.set_mark(&snapshot, SnapshotMark::Incomplete, is_incomplete)?;
            }
            if is_incomplete {
                incomplete.push(snapshot);
            }
        }
        Ok(incomplete)
    }

    /// Returns whether the repository has everything below a tree. `whole_trees` collects the trees
    /// for which that is known, because snapshots share most of theirs.
    fn is_whole(&mut self, top: ContentId, whole_trees: &mut BTreeSet<ContentId>) -> Result<bool> {
        let mut blobs = BlobReader::new(&self.repository, &self.table);
        let mut visited = BTreeSet::new();
        let mut pending = vec![top];

        while let Some(tree) = pending.pop() {
            if whole_trees.contains(&tree) || !visited.insert(tree) {
                continue;
            }
            self.lock.keep()?;

            let Some(nodes) = tolerate_damage(blobs.read_tree(tree))? else { return Ok(false) };
            for node in nodes {
                let node = node?;
                pending.extend(node.subtree);
                for &chunk in node.chunks() {
                    if self.table.find(BlobKind::Data, chunk)?.is_none() {
                        return Ok(false);
                    }
                }
            }
        }

        whole_trees.append(&mut visited);
        Ok(true)
    }
}
