//! The leader's tasks, one file each.

mod announce;
mod backups;
mod cron;
mod drills;
mod edge;
mod former_backups;
mod former_members;
mod liveness;
mod lost;
mod members;
mod previews;
mod rebalance;
mod rekey;
mod schedule;
mod subnets;

pub(super) use announce::Announce;
pub(super) use backups::{BACKUPS, ScheduledBackups};
pub(super) use cron::CronTask;
pub(super) use drills::Drills;
pub(super) use edge::AddressAssigner;
pub(super) use former_backups::FormerBackups;
pub(super) use former_members::FormerMembers;
pub(super) use liveness::Liveness;
pub(super) use members::MembersTask;
pub(super) use previews::PreviewExpiry;
pub(super) use rebalance::Rebalance;
pub(super) use rekey::KeyRotation;
pub(super) use schedule::Schedule;
pub(super) use subnets::Subnets;
