//! Finds the node of each volume of a manifest before anything is created, so that a service goes
//! to its data.

use std::collections::{BTreeMap, BTreeSet};

use jaco_model::{
    error::{ApiError, ErrorCode},
    model::{
        DeploymentDefinition, FILE_VOLUME_PREFIX, MountSource, NodeId, NodeName, ServiceDefinition,
        ServiceName, StorageName, network_address,
    },
};
use jaco_state::{
    scheduler::filter::{PlacementRequirements, find_expulsion},
    state::{State, VolumeRecord, is_host_path, key_in_revision},
};

use super::{FoundVolume, StorageChoice, VolumeCreator, list_names};

/// A volume of the manifest.
struct WantedVolume<'d> {
    name: &'d StorageName,
    id: String,
    is_external: bool,
    /// True if it only describes where its data is.
    has_device: bool,
    /// The services that mount it, without sidecars.
    users: Vec<&'d ServiceDefinition>,
}

impl WantedVolume<'_> {
    /// Returns whether a service must run on the volume's node. A global service has a volume on
    /// every node, and a network volume is reachable from all.
    fn binds_a_service(&self) -> bool {
        self.users.iter().any(|user| !user.is_global() && user.network_address(self.name).is_none())
    }
}

/// Returns the id that a volume of a manifest has or will have.
pub(super) fn describe_volume(
    state: &State,
    document: &DeploymentDefinition,
    name: &StorageName,
) -> String {
    if state.volume(name).is_none() {
        let deployment = &document.deployment;
        let mut paths =
            document.services.values().flat_map(|(schedule, _)| schedule.relative_paths());
        if let Some((_, path)) = paths.find(|(volume, _)| *volume == name) {
            return format!("{deployment}/{path}");
        }
        if let Some((key, _)) = document.volumes.iter().find(|(_, spec)| spec.engine_name == *name)
        {
            return format!("{deployment}/{key}");
        }
    }
    state.describe_volume(name)
}

/// Returns the node that a volume is on once the `found` volumes are recorded.
pub(super) fn find_node(
    state: &State,
    found: &[VolumeRecord],
    name: &StorageName,
) -> Option<NodeName> {
    let new = found.iter().find(|record| record.volume.name == *name && !record.spare);
    if let Some(volume) = new.map(|record| &record.volume).or_else(|| state.volume(name)) {
        return Some(state.node_name(volume.node));
    }

    // The name of a host path begins with its node.
    let (node, _) = name.split_once(':')?;
    node.parse().ok()
}

impl StorageChoice<'_> {
    /// Records the volumes that nodes have and the state lacks. Warns about volumes that are not
    /// where they belong.
    pub(super) fn locate_volumes(
        &mut self,
        document: &DeploymentDefinition,
    ) -> Result<(), ApiError> {
        if self.facts.inventories.is_some() {
            self.locate_named_volumes(document)?;
        }
        for (service, (schedule, _)) in &document.services {
            self.check_service_data(service, schedule);
        }
        self.check_anonymous_volumes(document)?;
        self.check_split_services(document)
    }

    fn locate_named_volumes(&mut self, document: &DeploymentDefinition) -> Result<(), ApiError> {
        let schedules = document.services.values().map(|(schedule, _)| schedule);
        let mains: Vec<_> = schedules.filter(|schedule| schedule.beside.is_none()).collect();
        let names: BTreeSet<&StorageName> = mains.iter().flat_map(|main| &main.volumes).collect();

        for name in names {
            let spec = document.volumes.values().find(|spec| spec.engine_name == *name);
            let wanted = WantedVolume {
                name,
                id: self.describe_volume(document, name),
                is_external: spec.is_some_and(|spec| spec.external),
                has_device: spec.is_some_and(|spec| spec.driver_opts.contains_key("device")),
                users: mains.iter().copied().filter(|main| main.volumes.contains(name)).collect(),
            };

            if !is_host_path(name) && !name.starts_with(FILE_VOLUME_PREFIX) {
                self.locate(&wanted)?;
            }
            self.check_recorded(&wanted);
            if wanted.binds_a_service()
                && let Some(volume) = self.state.volume(name)
            {
                self.suggest_move(&wanted.id, &wanted.users, volume.node);
            }
        }
        Ok(())
    }

    /// Warns if a service may not run where its anonymous volumes are, or has lost its data.
    fn check_service_data(&mut self, service: &ServiceName, schedule: &ServiceDefinition) {
        let state = self.state;
        if schedule.volumes.is_empty() && !schedule.is_global() {
            for row in state.replica_volumes_of(self.deployment, service) {
                self.suggest_move(&state.describe_volume(&row.name), &[schedule], row.node);
            }
        }

        if let Some(loss) = state.data_loss(self.deployment, service)
            && loss.successor.is_none()
            && !state.is_awaiting_restore(self.deployment, service)
        {
            let hint = "if a node has a copy, `jaco volume adopt` selects it";
            self.warn(format!("{service} starts without its data: {}", loss.description), hint);
        }
    }

    pub(super) fn describe_volume(
        &self,
        document: &DeploymentDefinition,
        name: &StorageName,
    ) -> String {
        describe_volume(self.state, document, name)
    }

    /// Records the volumes with the wanted name that nodes have, and selects one of them.
    fn locate(&mut self, wanted: &WantedVolume<'_>) -> Result<(), ApiError> {
        let WantedVolume { name, id, users, .. } = wanted;
        let found = self.find(name);
        if !wanted.binds_a_service() {
            for (node, volume) in found {
                if !self.state.has_volume_on(name, node) {
                    self.record(wanted, node, volume, false);
                }
            }
            return Ok(());
        }

        // A namesake of lost data may be outdated, so only an operator selects it.
        if self.state.is_awaited_volume(name) {
            return Ok(());
        }

        // An existing record decides, unless it is unconfirmed and its node lacks the volume.
        let is_present = |node: NodeId| {
            self.inventory(node).is_none_or(|inventory| inventory.volumes.contains_key(*name))
        };
        let mut records = self.state.volume_records_named(name).filter(|record| !record.spare);
        if records.any(|record| {
            record.confirmed || record.volume.removing || is_present(record.volume.node)
        }) {
            return Ok(());
        }

        if found.is_empty() {
            return self.check_absent(wanted);
        }
        let Some(chosen) = self.choose_node(wanted, &found)? else { return Ok(()) };
        for (node, found) in found {
            if node != chosen {
                if !found.is_empty {
                    self.record(wanted, node, found, true);
                }
                continue;
            }

            self.record(wanted, node, found, false);
            let is_from_compose = matches!(found.creator, VolumeCreator::Compose { .. });
            if !self.may_run_on(users, node) {
                self.suggest_move(id, users, node);
            } else if is_from_compose && !wanted.is_external {
                let there = self.state.node_name(node);
                let hint = "`jaco delete --volumes` keeps it, and `jaco volume remove` deletes it";
                self.warn(
                    format!("{id} takes over the volume {name} of Docker Compose on {there}"),
                    hint,
                );
            }
        }
        Ok(())
    }

    /// Chooses among the nodes that have a volume. Returns `None` if the scheduler may choose any
    /// node.
    fn choose_node(
        &self,
        wanted: &WantedVolume<'_>,
        found: &[(NodeId, &FoundVolume)],
    ) -> Result<Option<NodeId>, ApiError> {
        let has_own_data = |found: &FoundVolume| {
            !found.is_empty
                && network_address(&found.options).is_none()
                && matches!(found.driver.as_str(), "" | "local")
        };

        let is_allowed = |node: &NodeId| self.may_run_on(&wanted.users, *node);
        let with_data: Vec<NodeId> =
            found.iter().filter(|(_, found)| has_own_data(found)).map(|(node, _)| *node).collect();
        let allowed: Vec<NodeId> = with_data.iter().copied().filter(is_allowed).collect();

        // The others are spares that a deletion has left with it.
        let has_last_data = |node: &&NodeId| {
            self.inventory(**node).is_some_and(|found| found.left_data.contains_key(wanted.name))
        };
        if let Some(node) = with_data.iter().find(has_last_data) {
            return Ok(Some(*node));
        }

        match (with_data.as_slice(), allowed.as_slice()) {
            ([only], _) | (_, [only]) => Ok(Some(*only)),
            ([], _) => {
                let having: Vec<NodeId> =
                    found.iter().map(|(node, _)| *node).filter(is_allowed).collect();
                let is_everywhere = self
                    .state
                    .servers()
                    .map(|node| node.id)
                    .filter(is_allowed)
                    .all(|node| having.contains(&node));
                let has_no_record = self.state.volume(wanted.name).is_none();
                if having.len() > 1 && is_everywhere && has_no_record {
                    return Ok(None);
                }
                Ok(having.first().copied())
            }
            _ => {
                let nodes = list_names(with_data.iter().map(|node| self.state.node_name(*node)));
                let message =
                    format!("{} could be any of the volumes {} on {nodes}", wanted.id, wanted.name);
                let hint = "bind its service to the node with the right data: \
                            `placement: {constraints: [node.hostname == …]}`";
                Err(ApiError::new(ErrorCode::Conflict, message).with("hint", hint))
            }
        }
    }

    fn may_run_on(&self, services: &[&ServiceDefinition], node: NodeId) -> bool {
        let allows = |schedule: &&ServiceDefinition| {
            let placement =
                schedule.placement.as_ref().unwrap_or(&self.state.settings().default_placement);
            let requirements = PlacementRequirements { schedule, placement, pins: &[] };
            self.state.node(node).is_some_and(|node| find_expulsion(&requirements, node).is_none())
        };
        services.iter().all(allows)
    }

    fn record(
        &mut self,
        wanted: &WantedVolume<'_>,
        node: NodeId,
        found: &FoundVolume,
        spare: bool,
    ) {
        let record = match self.state.volume_record(wanted.name, node) {
            Some(record) => VolumeRecord::clone(record),
            None => VolumeRecord::new(wanted.name, node, self.deployment, wanted.is_external),
        };
        self.records.push(VolumeRecord {
            adopted: found.is_foreign(),
            confirmed: true,
            spare,
            ..record
        });
    }

    /// Checks a volume that no node has reported.
    fn check_absent(&mut self, wanted: &WantedVolume<'_>) -> Result<(), ApiError> {
        let WantedVolume { name, id, .. } = wanted;
        let revision = self.state.active_revision(self.deployment);
        let is_planned = self
            .state
            .services_in_force()
            .any(|(.., service)| service.schedule.volumes.iter().any(|v| v == *name));
        if is_planned || revision.is_some_and(|revision| key_in_revision(revision, name).is_some())
        {
            return Ok(());
        }

        let silent = list_names(
            self.state
                .nodes()
                .filter(|node| self.inventory(node.id).is_none())
                .map(|node| &node.name),
        );
        if !silent.is_empty() {
            let hint = format!(
                "if its data is there, run `jaco volume adopt {id} --node …` when the node is back"
            );
            self.warn(format!("{id} is new, unless it is on {silent}, which did not answer"), hint);
        } else if wanted.is_external {
            let hint = format!(
                "run `docker volume create {name}` on the node that is to store it, \
                 or remove `external: true`"
            );
            return Err(ApiError::new(
                ErrorCode::VolumeNotFound,
                format!("no node has the external volume {name}"),
            )
            .with("hint", hint));
        }
        Ok(())
    }

    /// Warns about a recorded volume that has vanished, and about other volumes with its name.
    fn check_recorded(&mut self, WantedVolume { name, id, has_device, .. }: &WantedVolume<'_>) {
        for record in
            self.state.volume_records_named(name).filter(|record| record.confirmed && !has_device)
        {
            let node = record.volume.node;
            let there = self.state.node_name(record.volume.node);
            let is_present = self.inventory(node).map(|inventory| inventory.has_recorded(name));
            let is_selected = self.records.iter().any(|new| new.volume.name == **name);

            if !record.spare && is_present == Some(false) {
                let hint = format!(
                    "put it back and run `jaco volume adopt {id} --node {there}`, or run \
                     `jaco volume forget {id} --node {there}` to start with an empty one"
                );
                self.warn(
                    format!("{id} has vanished from {there}, and its services wait for it"),
                    hint,
                );
            } else if record.spare
                && is_present != Some(false)
                && !is_selected
                && !is_host_path(name)
            {
                let removal = if record.volume.external {
                    format!("`docker volume rm {name}` on {there}")
                } else {
                    format!("`jaco volume remove {id} --node {there}`")
                };
                let hint = format!(
                    "`jaco volume adopt {id} --node {there}` selects it, and {removal} deletes it"
                );
                self.warn(format!("{there} has another volume {id}, which no service uses"), hint);
            }
        }
    }

    /// Checks that each service has all its data on one node. Refuses a new host directory that
    /// would separate it.
    fn check_split_services(&mut self, document: &DeploymentDefinition) -> Result<(), ApiError> {
        let placed = document
            .services
            .iter()
            .filter(|(_, (schedule, _))| !schedule.is_global() && schedule.beside.is_none());
        for (service, (schedule, _)) in placed {
            let names =
                || schedule.local_volumes().filter(|name| !name.starts_with(FILE_VOLUME_PREFIX));
            let by_node: BTreeMap<NodeName, &StorageName> =
                names().filter_map(|name| Some((self.find_node(name)?, name))).collect();

            let is_on = |node: &NodeName, name: &StorageName| {
                let mut records =
                    self.state.volume_records_named(name).filter(|record| !record.spare);
                self.find_node(name).is_none_or(|found| found == *node)
                    || records.any(|r| self.state.node_name(r.volume.node) == *node)
            };
            if by_node.len() < 2 || by_node.keys().any(|node| names().all(|name| is_on(node, name)))
            {
                continue;
            }

            let places =
                list_names(by_node.iter().map(|(node, name)| {
                    format!("{} on {node}", self.describe_volume(document, name))
                }));
            let message =
                format!("{service} cannot run, because its data is on several nodes: {places}");
            if by_node.values().any(|name| is_host_path(name) && !self.exists(name)) {
                let hint = "apply the manifest on the node that has the service's data, \
                            or on a machine that is not a node";
                return Err(ApiError::new(ErrorCode::Conflict, message).with("hint", hint));
            }
            self.warn(message, "`jaco volume move <volume> --to <node>` brings them together");
        }
        Ok(())
    }

    /// Refuses a volume on another node than the anonymous volumes of its service, which would then
    /// begin without them.
    fn check_anonymous_volumes(&self, document: &DeploymentDefinition) -> Result<(), ApiError> {
        for row in self.state.anonymous_volumes_of(self.deployment) {
            let service = &row.replica.service;
            let here = self.state.node_name(row.node);
            let Some((schedule, container)) = document.services.get(service) else { continue };

            let target = container.mounts.iter().find(|mount| mount.target == row.path);
            let is_kept = match target.map(|mount| &mount.source) {
                Some(MountSource::Volume { name, .. }) => name.is_empty(),
                Some(_) => false,
                // The new image may declare it, even if the previous manifest did.
                None => true,
            };

            // A sidecar runs wherever the volumes of its main service are.
            let main = schedule.beside.as_ref().and_then(|main| document.services.get(main));
            let schedule = main.map_or(schedule, |(main, _)| main);
            let active = |service| self.state.active_service(self.deployment, service);
            let before = active(service)
                .map(|planned| planned.schedule.beside.as_ref().and_then(active).unwrap_or(planned))
                .map(|planned| &planned.schedule.volumes);
            let mut added = schedule
                .local_volumes()
                .filter(|name| before.is_none_or(|before| !before.contains(name)));
            let elsewhere = added
                .find_map(|name| Some((name, self.find_node(name).filter(|node| *node != here)?)));
            let is_split = |(name, _): &(&StorageName, NodeName)| {
                is_kept && !schedule.is_global() && !self.state.has_volume_on(name, row.node)
            };
            if let Some((name, there)) = elsewhere.filter(is_split) {
                let own = self.state.describe_volume(&row.name);
                let id = self.describe_volume(document, name);
                let message = format!(
                    "{service} cannot run, because its data is on several nodes: {own} on {here}, \
                     {id} on {there}"
                );
                let hint = format!(
                    "to discard the anonymous volume, \
                     run `jaco stop {}` and `jaco volume forget {own}`",
                    self.deployment
                );
                return Err(ApiError::new(ErrorCode::Conflict, message).with("hint", hint));
            }
        }
        Ok(())
    }

    pub(super) fn find_node(&self, name: &StorageName) -> Option<NodeName> {
        find_node(self.state, &self.records, name)
    }

    /// Warns if the placement of services excludes the node of their volume.
    fn suggest_move(&mut self, id: &str, users: &[&ServiceDefinition], node: NodeId) {
        if self.may_run_on(users, node) {
            return;
        }

        let target = self.state.servers().find(|other| self.may_run_on(users, other.id));
        let there = self.state.node_name(node);
        let target = target.map_or("<node>", |target| target.name.as_str());
        let message = format!(
            "{id} is on {there}, where the placement of its services does not let them run"
        );
        self.warn(
            message,
            format!("`jaco volume move {id} --to {target}` moves it with its services"),
        );
    }
}
