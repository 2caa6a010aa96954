//! Decides about updates of images. Pure. `docs/design/updates.md` explains the design.
//!
//! In: the state, the responses of registries and the time. Out: verdicts about tags, the services
//! to update, the times of checks and updates, and the content of safety points.

mod safety_points;
mod schedule;
mod selection;
#[cfg(test)]
mod tests;
mod verdict;

pub use safety_points::{SafetyScope, Stranding};
pub use schedule::{EffectiveRules, UpdateWindow, find_due_window, find_obstacle, is_check_due};
pub use selection::{Exclusion, UpdateSelection, describe_images};
pub use verdict::{TagResponse, judge_tag};
