#![doc = include_str!("../README.md")]
#![deny(missing_docs)]

mod apply;
mod archive;
pub mod backup;
mod diff;
mod error;
mod format;
mod index;
mod inode;
mod last_write;
mod links;
mod mirror;
mod names;
mod quiet;
mod rewrites;
mod source;
mod space;
mod walk;
mod worker;

pub use archive::{ArchiveOutline, UnpackOptions, write_tar};
pub use error::CopyError;
pub use last_write::find_last_write;
pub use mirror::{Mirror, MirrorSelection};
pub use source::{CopyMessage, CopySource, PassKind};
pub use space::{TreeSize, measure, probe_disk, usable_bytes};
pub use walk::Roots;
pub use worker::{Cancellation, LowPriorityThread};
