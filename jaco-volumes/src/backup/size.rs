//! Measures the disk space that a restore takes.

use std::collections::{BTreeMap, BTreeSet};

use super::{
    BackupSnapshot, Repository,
    blob_table::BlobTable,
    crypto::ContentId,
    pack::BlobKind,
    reader::{BlobReader, MAX_CHUNK_BYTES},
    repository::tolerate_damage,
    tree::TreeNode,
};
use crate::error::Result;

/// No chunk of zeros is larger than this when it is compressed and encrypted.
const MAX_STORED_HOLE_BYTES: u32 = 512;

/// Adds up the sizes of files, without their holes and their further hard links.
struct SizeCounter<'a> {
    table: &'a BlobTable,
    /// The id of a chunk of zeros, by its length.
    hole_ids: BTreeMap<u32, ContentId>,
    /// The counted files that have several paths.
    inodes: BTreeSet<u64>,
    bytes: u64,
}

impl SizeCounter<'_> {
    fn add(&mut self, node: &TreeNode) -> Result<()> {
        if node.links > 1 && !self.inodes.insert(node.inode) {
            return Ok(());
        }

        let mut hole_bytes = 0;
        for &chunk in node.chunks() {
            hole_bytes += self.measure_hole(chunk)?;
        }
        self.bytes = self.bytes.saturating_add(node.size.saturating_sub(hole_bytes));
        Ok(())
    }

    /// Returns the length of a chunk if it has only zeros, and otherwise zero.
    fn measure_hole(&mut self, chunk: ContentId) -> Result<u64> {
        let Some(location) = self.table.find(BlobKind::Data, chunk)? else { return Ok(0) };
        let length = location.blob.uncompressed_length;

        // A hole that is shorter than its stored form is not worth a hash.
        let stored = location.blob.length;
        if stored > MAX_STORED_HOLE_BYTES || length <= stored || length > MAX_CHUNK_BYTES {
            return Ok(0);
        }

        let hash_zeros = || ContentId::of(&vec![0; length as usize]);
        let hole = self.hole_ids.entry(length).or_insert_with(hash_zeros);
        Ok(if *hole == chunk { length.into() } else { 0 })
    }
}

impl Repository {
    /// Returns the bytes that a restore of these directories of a snapshot writes. It reads no
    /// content, and leaves out the directories that are damaged.
    ///
    /// # Errors
    /// Fails if the store does.
    #[doc(hidden)]
    pub fn measure_restore(&self, snapshot: &BackupSnapshot, roots: &[String]) -> Result<u64> {
        let table = &self.load_all_blobs()?;
        let mut blobs = BlobReader::new(self, table);
        let mut counter =
            SizeCounter { table, hole_ids: BTreeMap::new(), inodes: BTreeSet::new(), bytes: 0 };

        let mut trees = Vec::new();
        for node in blobs.read_tree(snapshot.tree)? {
            let node = node?;
            if roots.iter().any(|root| node.name().as_deref() == Some(root.as_bytes())) {
                trees.extend(node.subtree);
            }
        }

        while let Some(tree) = trees.pop() {
            let Some(nodes) = tolerate_damage(blobs.read_tree(tree))? else { continue };
            for node in nodes {
                let node = node?;
                counter.add(&node)?;
                trees.extend(node.subtree);
            }
        }
        Ok(counter.bytes)
    }
}
