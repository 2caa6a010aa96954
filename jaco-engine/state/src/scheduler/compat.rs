//! The functions of the scheduler that take released types, and earlier names. Only released programs use them.

use jaco_model::model::{Deployment, PlannedService, Replica, ServiceName, ServiceSchedule};

use super::{count_desired_replicas, find_misplacement, stays_on_node};
use crate::state::State;

/// Former name of [`count_desired_replicas`].
#[must_use]
#[deprecated(since = "0.1.1", note = "use `count_desired_replicas`")]
#[doc(hidden)]
pub fn wanted(
    state: &State,
    deployment: &Deployment,
    name: &ServiceName,
    planned: &PlannedService,
) -> u32 {
    count_desired_replicas(state, deployment, name, &planned.into())
}

/// Does the same as [`count_desired_replicas`], with the released types.
#[must_use]
#[deprecated(since = "0.1.3", note = "use `count_desired_replicas`")]
#[doc(hidden)]
pub fn desired_replicas(
    state: &State,
    deployment: &Deployment,
    name: &ServiceName,
    planned: &PlannedService,
) -> u32 {
    count_desired_replicas(state, deployment, name, &planned.into())
}

/// Does the same as [`find_misplacement`], with the released types.
#[must_use]
#[deprecated(since = "0.1.3", note = "use `find_misplacement`")]
#[doc(hidden)]
pub fn misplacement(
    state: &State,
    schedule: &ServiceSchedule,
    replica: &Replica,
) -> Option<String> {
    find_misplacement(state, &schedule.clone().into(), replica)
}

/// Does the same as [`stays_on_node`], with the released types.
#[must_use]
#[deprecated(since = "0.1.3", note = "use `stays_on_node`")]
#[doc(hidden)]
pub fn is_bound_to_node(schedule: &ServiceSchedule, replica: &Replica) -> bool {
    stays_on_node(&schedule.clone().into(), replica)
}

/// The items that `scheduler::lost` re-exports.
pub(super) mod of_lost {
    use jaco_model::model::{Node, Placement, Replica, ServiceSchedule, Settings, Span};

    use crate::scheduler::{
        Readings,
        lost::{Fate, decide_fate, delay_before_move, grace_period},
    };

    /// Does the same as [`decide_fate`], with the released types.
    #[must_use]
    #[deprecated(since = "0.1.3", note = "use `decide_fate`")]
    #[doc(hidden)]
    pub fn fate(
        replica: &Replica,
        schedule: &ServiceSchedule,
        placement: &Placement,
        node: &Node,
        settings: &Settings,
        readings: &Readings,
    ) -> Option<Fate> {
        decide_fate(replica, &schedule.clone().into(), placement, node, settings, readings)
    }

    /// Does the same as [`grace_period`], with the released types.
    #[must_use]
    #[deprecated(since = "0.1.3", note = "use `grace_period`")]
    #[doc(hidden)]
    pub fn grace(schedule: &ServiceSchedule, settings: &Settings) -> Span {
        grace_period(&schedule.clone().into(), settings)
    }

    /// Does the same as [`delay_before_move`], with the released types.
    #[must_use]
    #[deprecated(since = "0.1.3", note = "use `delay_before_move`")]
    #[doc(hidden)]
    pub fn move_delay(schedule: &ServiceSchedule, settings: &Settings) -> Span {
        delay_before_move(&schedule.clone().into(), settings)
    }
}

/// The items that `scheduler::filter` re-exports.
pub(super) mod of_filter {
    #![allow(deprecated, reason = "these items use each other")]

    use jaco_model::model::{Node, Placement, ServiceSchedule};

    use crate::scheduler::filter::{
        Pin, PlacementRequirements, Refusal, find_expulsion, find_refusal,
    };

    /// The released form of [`PlacementRequirements`].
    #[derive(Debug, Clone, Copy)]
    #[deprecated(since = "0.1.3", note = "use `PlacementRequirements`")]
    #[doc(hidden)]
    pub struct NodeRequirements<'a> {
        /// The service's schedule.
        pub schedule: &'a ServiceSchedule,
        /// Its placement, or the default placement of the cluster.
        pub placement: &'a Placement,
        /// The nodes of its existing volumes.
        pub pins: &'a [Pin],
    }

    /// Former name of [`NodeRequirements`].
    #[deprecated(since = "0.1.1", note = "use `PlacementRequirements`")]
    #[doc(hidden)]
    pub type Ask<'a> = NodeRequirements<'a>;

    /// Does the same as [`find_refusal`], with the released types.
    #[must_use]
    #[deprecated(since = "0.1.3", note = "use `find_refusal`")]
    #[doc(hidden)]
    pub fn refuses(requirements: &NodeRequirements<'_>, node: &Node) -> Option<Refusal> {
        let NodeRequirements { schedule, placement, pins } = *requirements;
        let schedule = &schedule.clone().into();
        find_refusal(&PlacementRequirements { schedule, placement, pins }, node)
    }

    /// Does the same as [`find_expulsion`], with the released types.
    #[must_use]
    #[deprecated(since = "0.1.3", note = "use `find_expulsion`")]
    #[doc(hidden)]
    pub fn expels(requirements: &NodeRequirements<'_>, node: &Node) -> Option<Refusal> {
        let NodeRequirements { schedule, placement, pins } = *requirements;
        let schedule = &schedule.clone().into();
        find_expulsion(&PlacementRequirements { schedule, placement, pins }, node)
    }
}
