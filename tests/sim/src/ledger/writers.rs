//! Writes in place of the running containers, and checks what they find.

use std::{collections::BTreeSet, path::PathBuf};

use jaco_model::model::{Availability, Intent, Node, NodeId, RevisionOrigin};
use jaco_raft::clock::Clock as _;
use jaco_runtime::container::{ContainerStatus, label};
use jaco_state::state::{Rules, State};

use super::{
    Ledger, files,
    names::{DATABASE, RENAMED, TABLES_PATH, identify, to_application, to_ledger_id},
};
use crate::{
    invariants::{Checked, require},
    site::{Site, is_foreign},
};

/// A running container.
pub(crate) struct Writer {
    pub(crate) deployment: String,
    pub(crate) image: String,
    host: usize,
    pub(crate) is_database: bool,
    /// The ids and the directories of the volumes that it writes to.
    pub(crate) volumes: Vec<(String, PathBuf)>,
}

fn is_database(service: &str) -> bool {
    service.trim_end_matches(RENAMED) == DATABASE
}

pub(crate) fn list_writers(site: &Site) -> Vec<Writer> {
    let mut writers = Vec::new();
    for host in site.hosts() {
        let engine = site.cluster.host(host).engine();
        for container in engine.containers() {
            if container.status != ContainerStatus::Running || is_foreign(&container) {
                continue;
            }

            let deployment = container.labels[label::DEPLOYMENT].clone();
            let mut volumes = Vec::new();
            for mount in engine.mounts(&container.id).iter().filter(|mount| !mount.read_only) {
                if let Some((id, location)) = identify(to_application(&deployment), mount) {
                    volumes.push((id, site.locate_host(host).join(location)));
                }
            }
            let is_database = is_database(&container.labels[label::SERVICE]);
            let image = engine.find_image(&container.id);
            writers.push(Writer { deployment, image, host, is_database, volumes });
        }
    }
    writers
}

/// Lists the volumes that the active revisions call disposable.
pub(crate) fn list_caches(state: &State) -> BTreeSet<String> {
    let mut caches = Vec::new();
    for (deployment, service, own) in state.services_in_force() {
        let named = own.schedule.copy_policies.iter().filter(|(_, policy)| policy.is_disposable);
        caches.extend(named.map(|(name, _)| state.describe_volume(name)));
        if own.schedule.anonymous_policies.find(TABLES_PATH).is_some_and(|own| own.is_disposable) {
            caches.push(format!("{deployment}/{service}.1:{TABLES_PATH}"));
        }
    }
    caches.iter().map(|id| to_ledger_id(id)).collect()
}

impl Ledger {
    /// Notes what the cluster has done to data by itself, or has completed for an operator.
    pub(crate) fn follow_cluster(&mut self, site: &Site) {
        let state = site.state();
        self.follow_transfers(site);
        self.accept_failovers(&state);
        self.accept_removals(&state);
        self.accept_rollbacks(&state);
    }

    /// Lets each running container write once to each of its volumes.
    pub(crate) fn write(&mut self, site: &Site) -> Checked {
        self.follow_cluster(site);
        let state = site.state();
        let caches = list_caches(&state);
        caches.iter().for_each(|cache| self.writes.give_up(cache));

        let mut database_files = BTreeSet::new();
        for writer in list_writers(site) {
            let application = to_application(&writer.deployment);
            if !self.watched.contains(application) {
                continue;
            }

            let host = site.cluster.host(writer.host);
            let node = state.node_named(host.name());
            for (position, (volume, directory)) in writer.volumes.into_iter().enumerate() {
                // Only the simulated hosts share their absolute paths.
                let files = (writer.host, directory.clone());
                let is_alone = !writer.is_database || database_files.insert(files);
                require(is_alone, "a database has one writer", || {
                    format!("two write to {volume}")
                })?;

                let found = files::read(&directory).pop();
                self.writes.check_found(&volume, found)?;
                let has_tables = writer.is_database && position == 0;
                // Any image may start on a cache.
                let is_cache = caches.contains(&volume);
                let tables = found.filter(|_| !is_cache);
                let write =
                    if has_tables && self.images.check_start(application, &writer.image, tables)? {
                        files::ruin(&directory);
                        self.writes.acknowledge_ruin(&volume, found)
                    } else {
                        self.writes.acknowledge(&volume, found)
                    };
                if !is_cache {
                    self.images.set_author(write, &writer.image);
                }
                self.writes.set_time(write, site.now());
                files::append(&directory, write, host.clock().file_time());
                self.homes.extend(node.map(|node| (volume, node.id)));
            }
        }
        Ok(())
    }

    /// Lets services find older data after a failover that their manifest has asked for.
    fn accept_failovers(&mut self, state: &State) {
        let failovers = state.transfers().filter(|transfer| transfer.operation.is_failover());
        for failover in failovers.filter(|failover| failover.has_succeeded()) {
            let is_asked = self
                .may_fail_over
                .contains(to_application(failover.volumes[0].deployment.as_str()));
            if is_asked && self.accepted_failovers.insert(failover.id.clone()) {
                failover.volumes.iter().for_each(|volume| self.writes.open_volume(&volume.id));
            }
        }
    }

    /// Lets a database that has failed return to its previous image.
    fn accept_rollbacks(&mut self, state: &State) {
        for (deployment, ..) in state.services_in_force() {
            let origin = state.active_revision(deployment).map(|revision| revision.origin);
            let rollout = state.deployment(deployment).and_then(|row| row.rollout.as_ref());
            let rolling = rollout.filter(|rollout| rollout.ended_at.is_none());
            let mut failed = rolling.into_iter().flat_map(|rollout| rollout.failures.keys());
            let has_failed = failed.any(|service| is_database(service.as_str()));
            if has_failed && matches!(origin, Some(RevisionOrigin::AutoRollback(_))) {
                self.images.open(to_application(deployment.as_str()));
            }
        }
    }

    /// Lets services find any data after their node has left, unless they wait for their own.
    fn accept_removals(&mut self, state: &State) {
        // While all daemons are down, the state has no nodes.
        if state.cluster().is_none() {
            return;
        }

        let is_given_up = |node: &Node| node.availability == Availability::Leaving && node.forced;
        // A volume may have moved since its last write.
        for record in state.volume_records().filter(|record| !record.spare) {
            if let Some(home) = self.homes.get_mut(&to_ledger_id(&state.volume_id(record)))
                && state.node(*home).is_some_and(|node| !is_given_up(node))
            {
                *home = record.volume.node;
            }
        }

        // The rows of a node go when the cluster has decided about their data.
        let has_left = |id: NodeId| {
            let has_rows = state.volumes().any(|volume| volume.node == id);
            state.node(id).is_none_or(|node| is_given_up(node) && !has_rows)
        };
        for (volume, _) in self.homes.extract_if(.., |_, id| has_left(*id)) {
            let is_awaited =
                state.list_awaited_volumes().any(|own| to_ledger_id(&own.id) == volume);
            if !is_awaited || !state.follows(Rules::CURRENT) {
                self.writes.open_volume(&volume);
            }
            self.images.forget();
        }
    }

    /// Expects the running services to keep their data from now on, if nothing is under way that
    /// could still take it from them.
    pub(crate) fn close_expectations(&mut self, site: &Site) -> Checked {
        let state = site.state();
        let is_quiet = site.is_whole()
            && site.hosts().all(|at| site.is_up(at))
            && state.transfers().all(|transfer| transfer.has_ended());
        if !is_quiet {
            return Ok(());
        }

        // A container may have started since the last write.
        self.write(site)?;
        let caches = list_caches(&state);
        for writer in list_writers(site) {
            let mut replicas =
                state.replicas().filter(|row| row.id.deployment == *writer.deployment);
            let is_current = replicas.all(|replica| {
                replica.intent == Intent::Run && replica.is_running() && state.is_current(replica)
            });
            let mut rows = state.deployments().filter(|row| row.name == *writer.deployment);
            let has_settled =
                rows.all(|row| row.rollout.as_ref().is_none_or(|r| r.ended_at.is_some()));
            if is_current && has_settled {
                self.images.close(to_application(&writer.deployment));
                // The next command may replace a cache without a word.
                let lasting = writer.volumes.iter().filter(|(volume, _)| !caches.contains(volume));
                lasting.for_each(|(volume, _)| self.writes.close(volume));
            }
        }
        Ok(())
    }
}
