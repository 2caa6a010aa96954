//! Finds global services that take over the data of one node. Their other replicas would each
//! start on a new volume of the same name.

use std::sync::Arc;

use jaco_model::model::{DeploymentDefinition, Hazard, Node, ServiceDefinition, ServiceName};
use jaco_state::scheduler::constraint::Constraint;

use super::{Comparison, Finding};
use crate::admission::volumes::{
    access::{DataAccess, DataRoot},
    list_names,
};

/// Returns the definition that places a service, if that is global.
pub(super) fn find_global<'a>(
    document: &'a DeploymentDefinition,
    service: &ServiceName,
) -> Option<&'a ServiceDefinition> {
    let (own, _) = document.services.get(service)?;
    let main = own.beside.as_ref().and_then(|main| document.services.get(main));
    let placed = main.map_or(own, |(schedule, _)| schedule);
    placed.is_global().then_some(placed)
}

fn may_run_on(schedule: &ServiceDefinition, node: &Node) -> bool {
    let mut constraints = schedule.constraints.iter().map(|text| Constraint::parse(text));
    constraints.all(|constraint| constraint.is_some_and(|constraint| constraint.holds(node)))
}

impl Comparison<'_> {
    pub(super) fn find_spread_data(&self) -> Vec<Finding> {
        let is_local =
            |access: &&DataAccess<'_>| access.root != DataRoot::Network && !access.is_absolute();
        let written = self.after.iter().filter(|access| access.writes()).filter(is_local);
        written.filter_map(|access| self.check_global_writer(access)).collect()
    }

    fn check_global_writer(&self, access: &DataAccess<'_>) -> Option<Finding> {
        let schedule = find_global(self.next, access.service)?;
        let name = access.name_storage();
        if !self.would_be_missed(&name) || self.is_preview() {
            return None;
        }

        let is_before = |old: &&DataAccess<'_>| old.writes() && old.name_storage() == name;
        let earlier = Vec::from_iter(self.before.iter().filter(is_before));
        let was_global = |old: &&DataAccess<'_>| {
            self.active.is_some_and(|active| find_global(active, old.service).is_some())
        };
        // The volumes of a global service have no writers in their histories.
        let history = self.state.find_last_history(&name);
        let has_writer = !earlier.is_empty() || history.is_some_and(|own| !own.writers.is_empty());
        if !has_writer || earlier.iter().any(was_global) {
            return None;
        }

        // A lost volume may be restored on any node.
        let is_lost = self.state.is_awaited_volume(&name);
        let lacks_data = |node: &&Arc<Node>| is_lost || !self.state.has_volume_on(&name, node.id);
        let nodes = self.state.servers().filter(|node| is_lost || may_run_on(schedule, node));
        let others = Vec::from_iter(nodes.filter(lacks_data).map(|node| &node.name));
        if others.is_empty() {
            return None;
        }

        let message = format!(
            "{} is global, so it would start without the data of {} on {}",
            access.service,
            self.describe(&name),
            list_names(others),
        );
        let hint = "a global service has its own volume on each node; give it one replica instead";
        Some(Finding::new(true, Hazard::VolumeDetached, message, hint))
    }
}
