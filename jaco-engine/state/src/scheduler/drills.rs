//! Decides which drill comes next. Pure.

use jaco_model::model::{
    CronSchedule, DeploymentName, DeploymentPhase, Drill, DrillStage, Timestamp, Timetable,
};

use crate::state::State;

/// Lists the deployments that have data to drill with.
pub fn list_drillable(state: &State) -> impl Iterator<Item = &DeploymentName> {
    let deployments = state.deployments().filter(|deployment| {
        let name = &deployment.name;
        !matches!(deployment.phase, DeploymentPhase::Deleting { .. })
            && state.list_restorable(name).iter().any(|volume| !state.backup_policy(volume).is_off)
    });
    deployments.map(|deployment| &deployment.name)
}

/// Returns the drill that has begun, or else the one that has waited longest.
#[must_use]
pub fn find_open_drill(state: &State) -> Option<&Drill> {
    let open = state.drills().filter(|drill| drill.stage != DrillStage::Ended);
    open.min_by_key(|drill| (drill.stage == DrillStage::Queued, drill.requested_at))
}

/// Returns the next drill of the schedule. The first one of an application is due with its first
/// backups, and shows whether drills work for it.
#[must_use]
pub fn find_next_drill(state: &State) -> Option<(Timestamp, &DeploymentName)> {
    let schedule = state.backup_settings().drill_schedule.as_deref()?;
    let table = Timetable::of(&CronSchedule::new(schedule))?;

    let times = list_drillable(state).filter_map(|name| {
        let mut volumes = state.list_restorable(name);
        // A recovery needs the hosts for itself.
        if volumes.iter().any(|volume| state.has_lost_data(volume)) {
            return None;
        }
        if let Some(last) = state.drill(name) {
            return Some((
                table.next_after(state.start_of_backup_period(last.requested_at))?,
                name,
            ));
        }

        volumes
            .retain(|volume| !state.backup_policy(volume).is_off && !state.is_uncopyable(volume));
        let mut statuses = volumes.iter().map(|volume| state.backup_status(&volume.name));
        statuses.all(|status| status.is_some()).then_some((Timestamp(0), name))
    });
    times.min()
}
