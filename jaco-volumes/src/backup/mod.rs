//! Encrypted, deduplicated backups in version 2 of restic's repository format.
//!
//! A [`Repository`] lists and restores snapshots, and a [`RepositoryWriter`] adds and prunes them.
//! Their methods block. Files are written in the order packs, index, snapshot, and deleted in
//! reverse, so an interruption never damages an existing snapshot.

mod blob_table;
mod budget;
mod content;
mod crypto;
#[cfg(any(test, feature = "fuzzing"))]
#[doc(hidden)]
pub mod fuzzing;
mod incomplete;
mod index;
mod known_chunks;
mod lock;
mod pack;
mod prune;
mod reader;
mod repository;
mod restore;
mod size;
mod store;
#[cfg(test)]
mod tests;
mod tree;
mod upkeep;
mod writer;

#[doc(hidden)]
pub use budget::DownloadBudget;
pub use repository::{BackupSnapshot, Repository, SnapshotMark};
pub use restore::DamagedFiles;
pub use store::{BackupStore, DirectoryStore};
pub use writer::RepositoryWriter;
