//! Decides where replicas run and which step a rollout takes next.
//!
//! In: the state, the deployments to check and the leader's time. Out: a [`Plan`] with one batch of actions per
//! deployment, and the time of the next decision if nothing happens before.
//!
//! A second call on the state that results from a plan plans nothing, unless the first plan made a step possible that
//! it could not contain. For example, it gave a rollout up, or released addresses that another service lacks. The tests
//! in `tests/second_plans` have a closed list of these cases. No plan removes or replaces a replica that an earlier one
//! of these calls started.
//!
//! This module must not access nodes, a clock or the log, must not use observations of another generation, and must
//! not plan a step that `apply` would refuse: [`check`] verifies every plan in tests and debug builds.
//!
//! | module | decides |
//! |---|---|
//! | [`filter`] | which nodes can take a replica, and why the others cannot |
//! | [`place`] | which of these nodes takes it |
//! | [`lost`] | when a replica on a lost node is placed elsewhere, or why it waits |
//! | [`drain`] | what prevents a drain, and what is left on the node |
//! | `eviction` | how to explain that a replica cannot stay on its node |
//! | [`rebalance`] | which replica moves from a busy node to another one |
//! | `addresses` | if a service can get the virtual addresses that it needs |
//! | `blocks` | if a node can get the blocks of addresses that a service needs there |
//! | `sidecar` | how replicas of sidecars differ from those of other services |
//! | `successors` | which room stays free for replicas that start only when others have stopped |
//! | `volume_group` | where services go that volumes connect |
//! | `scale_down` | which replicas are removed first if there are too many |
//! | `restart` | if a replica is stable, starting or failed |
//! | `requests` | if the requests to a new version show that it works |
//! | `rollout` | if a rollout continues, has ended or has failed |
//! | [`cron`] | which scheduled services are due |
//! | `runs` | which of their runs start, are given up or are deleted |
//! | `replace` | which replicas of one service are created, replaced and removed now |
//! | [`plan()`] | the batches |

mod addresses;
mod affected;
pub mod backups;
mod blocks;
pub mod check;
mod clients;
pub mod constraint;
pub mod cron;
pub mod disposable;
pub mod drain;
pub mod drills;
mod eviction;
pub mod failover;
pub mod filter;
mod input;
pub mod lost;
mod measurements;
mod pass;
pub mod place;
mod plan;
pub mod rebalance;
mod replace;
mod requests;
mod restart;
mod rollout;
mod runs;
mod safety_points;
mod scale_down;
mod sidecar;
pub mod standby;
mod successors;
mod tasks;
pub mod transfers;
mod volumes;
mod watch;

#[cfg(test)]
mod tests;

pub use affected::touched;
pub use eviction::{describe_loss, find_misplacement, stays_on_node};
pub use input::{count_desired_replicas, may_roll};
pub use measurements::Readings;
#[doc(hidden)]
pub use plan::plan_with_trials;
pub use plan::{Plan, plan, plan_with};
pub(crate) use restart::MAX_PULL_FAILURES;
pub(crate) use rollout::may_replace_outdated;
pub use tasks::place_task;
