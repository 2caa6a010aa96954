//! Tests plans as transcripts, and the invariants of all plans.

mod addresses;
mod affected;
mod draining;
mod filters;
mod histories;
mod lost_nodes;
mod placement;
mod properties;
mod rebalancing;
mod restored;
mod rolled_back;
mod rollouts;
mod runs;
mod second_plans;
mod sidecar_properties;
mod sidecars;
mod spreading;
mod successors;
mod tasks;
mod volumes;
mod watched;
