//! Names what would keep an application down after the failover of its volumes.

use std::collections::{BTreeMap, BTreeSet};

use jaco_model::model::{
    ContainerSpec, CopyPolicy, DeploymentDefinition, Mode, Placement, ServiceDefinition,
    ServiceName, image_repository,
};
use jaco_state::{
    scheduler::filter::{PlacementRequirements, find_expulsion},
    state::unbind_from_paths,
};

use super::StorageChoice;
use crate::admission::drill::is_anonymous;

/// The volumes that well-known images declare. Before the first start, no node may have the image.
const IMAGE_VOLUMES: [(&str, &str); 8] = [
    ("mariadb", "/var/lib/mysql"),
    ("mongo", "/data/configdb"),
    ("mongo", "/data/db"),
    ("mysql", "/var/lib/mysql"),
    ("postgres", "/var/lib/postgresql/data"),
    ("rabbitmq", "/var/lib/rabbitmq"),
    ("redis", "/data"),
    ("valkey", "/data"),
];

fn fails_over(policy: &CopyPolicy) -> bool {
    policy.failover.is_some()
}

/// Lists the services that leave their node with a volume that fails over.
fn list_carried(document: &DeploymentDefinition) -> BTreeSet<&ServiceName> {
    let schedules = || document.services.iter().map(|(name, (schedule, _))| (name, schedule));
    let mut carried: BTreeMap<_, _> =
        schedules().filter(|(_, schedule)| schedule.list_policies().any(fails_over)).collect();

    loop {
        let is_connected = |name: &ServiceName, definition: &ServiceDefinition| {
            carried.iter().any(|(other_name, other)| {
                definition.beside.as_ref() == Some(*other_name)
                    || other.beside.as_ref() == Some(name)
                    || definition.local_volumes().any(|volume| other.volumes.contains(volume))
            })
        };
        let next = schedules()
            .find(|(name, schedule)| !carried.contains_key(name) && is_connected(name, schedule));
        let Some((name, schedule)) = next else { return carried.into_keys().collect() };
        carried.insert(name, schedule);
    }
}

impl StorageChoice<'_> {
    pub(super) fn check_failover(&mut self, document: &DeploymentDefinition) {
        let carried = list_carried(document);

        for (service, (schedule, container)) in &document.services {
            self.check_anonymous_rules(service, schedule, container);
            let keeps_serving = schedule.mode == Mode::Service && schedule.replicas > 0;
            if carried.is_empty() || schedule.is_global() || !keeps_serving {
                continue;
            }

            if !carried.contains(service) {
                self.name_staying_volumes(document, service, (schedule, container));
            }
            for path in schedule.written_data().into_iter().filter(|data| data.starts_with('/')) {
                let message = format!(
                    "{service} does not fail over, because it writes to {path} of its host"
                );
                self.warn(message, "use a volume or a relative directory instead");
            }
            self.check_second_node(service, schedule);
        }
    }

    /// Lists the paths at which the containers of a service have anonymous volumes, as far as that
    /// is known.
    fn list_anonymous_paths(
        &self,
        service: &ServiceName,
        container: &ContainerSpec,
    ) -> BTreeSet<String> {
        let (anonymous, others): (Vec<_>, Vec<_>) =
            container.mounts.iter().partition(|mount| is_anonymous(mount));

        let recorded =
            self.state.replica_volumes_of(self.deployment, service).map(|row| &*row.path);
        let image = image_repository(&container.image);
        let declared =
            IMAGE_VOLUMES.iter().filter(|(known, _)| *known == image).map(|(_, path)| *path);
        let listed = anonymous.iter().filter(|mount| !mount.read_only).map(|mount| &*mount.target);

        let paths = recorded.chain(declared).chain(listed).map(|path| path.trim_end_matches('/'));
        let is_covered =
            |path: &str| others.iter().any(|mount| mount.target.trim_end_matches('/') == path);
        paths.filter(|path| !is_covered(path)).map(str::to_owned).collect()
    }

    /// Warns about rules for a path at which the running containers have no volume.
    fn check_anonymous_rules(
        &mut self,
        service: &ServiceName,
        schedule: &ServiceDefinition,
        container: &ContainerSpec,
    ) {
        let known = self.list_anonymous_paths(service, container);
        let has_run = self
            .state
            .replicas_of_service(self.deployment, service)
            .any(|replica| replica.is_running());
        if known.is_empty() && !has_run {
            return;
        }

        for path in schedule.anonymous_policies.by_path.keys().filter(|path| !known.contains(*path))
        {
            let message =
                format!("{service} has no anonymous volume at {path}, so its rules have no effect");
            self.warn(message, "`jaco volume list` shows its volumes");
        }
    }

    fn name_staying_volumes(
        &mut self,
        document: &DeploymentDefinition,
        service: &ServiceName,
        (schedule, container): (&ServiceDefinition, &ContainerSpec),
    ) {
        let stays = |policy: Option<&CopyPolicy>| policy.is_none_or(|policy| !policy.is_disposable);
        let named =
            schedule.local_volumes().filter(|name| stays(schedule.copy_policies.get(*name)));
        let mut ids: Vec<_> = named.map(|name| self.describe_volume(document, name)).collect();

        // Several replicas have their anonymous volumes on several nodes.
        if schedule.replicas == 1 {
            let paths = self.list_anonymous_paths(service, container).into_iter();
            let paths = paths.filter(|path| stays(schedule.anonymous_policies.find(path)));
            ids.extend(paths.map(|path| format!("{}/{service}:{path}", self.deployment)));
        }

        for id in ids {
            let key = id.split_once('/').map_or(&*id, |(_, key)| key);
            let message = format!("{id} does not fail over, so {service} would wait for its node");
            let hint = format!(
                "give it `failover` too, or add `{key}: {{disposable: true}}` to `volumes` in \
                 jaco.yaml if it is a cache"
            );
            self.warn(message, hint);
        }
    }

    fn check_second_node(&mut self, service: &ServiceName, schedule: &ServiceDefinition) {
        let mut schedule = schedule.clone();
        // The directories that bind a service to its node fail over with it.
        unbind_from_paths(&mut schedule, |_| true);
        let placement = schedule.placement.as_ref().unwrap_or(&Placement::Spread);
        let requirements = PlacementRequirements { schedule: &schedule, placement, pins: &[] };

        let mut allowed =
            self.state.servers().filter(|node| find_expulsion(&requirements, node).is_none());
        if let (Some(only), None) = (allowed.next(), allowed.next()) {
            let message =
                format!("{service} does not fail over, because it may run only on {}", only.name);
            self.warn(message, "let its constraints or its `hosts` allow a second node");
        }
    }
}
