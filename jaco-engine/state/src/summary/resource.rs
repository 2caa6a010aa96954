//! Summarizes the volumes and the published ports of deployments.

use std::sync::Arc;

use jaco_model::model::{
    PortSummary, Volume, VolumeDetails, VolumeOrigin, VolumeState, VolumeSummary, VolumeUser,
};

use crate::state::{ServiceInForce, State, StorageCondition, VolumeRecord};

/// Lists the volumes of all nodes by name, also those of deleted deployments.
#[must_use]
pub fn volumes(state: &State) -> Vec<VolumeSummary> {
    state.volume_records().map(|record| summarize(state, record)).collect()
}

fn summarize(state: &State, record: &VolumeRecord) -> VolumeSummary {
    let volume = &record.volume;
    let own =
        list_users(state, record).filter(|(deployment, ..)| **deployment == volume.deployment);
    VolumeSummary {
        name: if record.is_replaced_path() {
            record.location().into()
        } else {
            volume.name.clone()
        },
        node: state.node_name(volume.node),
        deployment: volume.deployment.clone(),
        services: own.map(|(_, service, _)| service.clone()).collect(),
        kept: state.deployment(&volume.deployment).is_none(),
        external: volume.external,
        removing: volume.removing,
    }
}

/// Lists the rows of all volumes, each with its identity and all its users.
pub fn volume_details(state: &State) -> Vec<(Arc<VolumeRecord>, VolumeDetails)> {
    let describe = |record: &Arc<VolumeRecord>| {
        let name = &record.volume.name;
        let user = |(deployment, service, planned): ServiceInForce<'_>| {
            let schedule = &planned.schedule;
            let is_named = schedule.volumes.contains(name) && schedule.describes_storage();
            let writes = !is_named || schedule.written_data().contains(&name);
            VolumeUser { deployment: deployment.clone(), service: service.clone(), writes }
        };
        let mut details = VolumeDetails::from_summary(summarize(state, record));
        details.id = state.volume_id(record);
        details.kind = state.volume_kind(record);
        details.users = list_users(state, record).map(user).collect();
        let copies = state
            .copies()
            .filter(|copy| !record.spare && copy.is_listed() && copy.find_volume(name).is_some());
        details.copies = copies.cloned().collect();
        details.backup = state.backup_status(name).filter(|_| !record.spare).cloned();
        if record.adopted && !record.volume.external {
            details.origin = VolumeOrigin::Adopted;
        }
        details.state = match details.state {
            VolumeState::Removing => VolumeState::Removing,
            _ if record.condition == StorageCondition::Missing => VolumeState::Missing,
            _ if record.spare => VolumeState::Spare,
            _ if state.find_placeholder(name).is_some() => VolumeState::Missing,
            _ if !details.users.is_empty() => VolumeState::InUse,
            other => other,
        };
        (Arc::clone(record), details)
    };
    state.volume_records().map(describe).collect()
}

/// Lists the services that mount a volume. An anonymous volume whose replica was removed has none.
fn list_users<'a>(
    state: &'a State,
    record: &'a VolumeRecord,
) -> impl Iterator<Item = ServiceInForce<'a>> {
    let Volume { name, node, deployment, .. } = &*record.volume;
    let mut anonymous =
        state.anonymous_volumes_of(deployment).filter(|row| row.name == *name && row.node == *node);
    let is_abandoned = anonymous.any(|row| state.replica(&row.replica).is_none());
    state.volume_users(record).filter(move |_| !is_abandoned)
}

/// Lists the ports that every node opens for services, by number.
#[must_use]
pub fn ports(state: &State) -> Vec<PortSummary> {
    let mut found = Vec::new();
    for deployment in state.deployments() {
        let Some(revision) = state.active_revision(&deployment.name) else { continue };
        for (service, planned) in &revision.services {
            let published = planned.schedule.ports.iter().filter_map(|port| {
                Some(PortSummary {
                    port: port.published?,
                    protocol: port.protocol,
                    deployment: deployment.name.clone(),
                    service: service.clone(),
                    target: port.target,
                })
            });
            found.extend(published);
        }
    }
    found.sort_by_key(|port| (port.port, port.protocol));
    found
}

#[cfg(test)]
mod tests {
    use jaco_model::model::{Protocol, PublishedPort, ServiceDefinition};

    use super::*;
    use crate::{
        command::{Command, DeleteDeployment},
        testing::world::{World, name, service, stateful},
    };

    #[test]
    fn volumes_outlive_their_deployment_in_the_list() {
        let mut world = World::new(&["a"]);
        world.deploy("data", &[("db", stateful(1, "data_db"), "db:1")]);
        world.settle(&[]);
        let found = volumes(world.state());
        let [volume] = &found[..] else { panic!("{found:?}") };
        assert_eq!((volume.name.as_str(), volume.kept), ("data_db", false));
        assert_eq!(volume.services, [name::<jaco_model::model::ServiceName>("db")]);
        let delete = DeleteDeployment { deployment: name("data"), volumes: false };
        world.command(Command::DeleteDeployment(delete));
        world.settle(&[]);
        let found = volumes(world.state());
        let [volume] = &found[..] else { panic!("{found:?}") };
        assert_eq!((volume.kept, volume.services.len()), (true, 0));
    }

    #[test]
    fn published_ports_name_their_services() {
        let port = |published, target, protocol| PublishedPort {
            published,
            target,
            protocol,
            proxy_protocol: None,
        };
        let ports_of_web = vec![
            port(Some(8443), 443, Protocol::Tcp),
            port(None, 9000, Protocol::Tcp),
            port(Some(53), 5353, Protocol::Udp),
        ];
        let mut world = World::new(&["a"]);
        let web = ServiceDefinition { ports: ports_of_web, ..service(1) };
        world.deploy("shop", &[("web", web, "web:1")]);
        let found: Vec<_> =
            ports(world.state()).iter().map(|p| (p.port, p.protocol, p.target)).collect();
        assert_eq!(found, [(53, Protocol::Udp, 5353), (8443, Protocol::Tcp, 443)]);
    }
}
