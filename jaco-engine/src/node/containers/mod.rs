//! The containers of a node: what it must run, what it reports, and the API's access to them.
//!
//! In: the newest state. [`assignments`] derives from it what this node runs, and `jaco-runtime` carries that out.
//! Out: [`reports`] about replicas and volumes. [`api`], [`exec`] and [`logs`] answer the API.

pub(super) mod api;
pub(super) mod assignments;
pub(super) mod contents;
pub(super) mod dependency_status;
pub(super) mod documents;
pub(super) mod draining;
pub(super) mod engine_memory;
mod exec;
pub(super) mod fence_record;
pub(super) mod fencing;
pub(super) mod leftovers;
pub(super) mod logs;
pub(super) mod offline;
pub(super) mod reports;
pub(super) mod tasks;
pub(super) mod volumes;
pub(super) mod writer_fence;
