//! Writes in place of the running containers, and checks what they find.

use std::{collections::BTreeSet, path::PathBuf};

use jaco_model::model::{Availability, MountSource, Node};
use jaco_raft::clock::Clock as _;
use jaco_runtime::container::{ContainerStatus, label};
use jaco_state::state::State;

use super::{Ledger, files};
use crate::{
    invariants::{Checked, require},
    site::{Site, is_foreign},
};

/// A running container.
pub(crate) struct Writer {
    pub(crate) deployment: String,
    host: usize,
    is_database: bool,
    /// The ids and the directories of the volumes that it writes to.
    pub(crate) volumes: Vec<(String, PathBuf)>,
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
            for mount in engine.mounts(&container.id) {
                if let MountSource::Volume { name, .. } = &mount.source
                    && !mount.read_only
                {
                    let id = format!("{deployment}{}", mount.target);
                    volumes.push((id, site.locate_host(host).join(name)));
                }
            }
            let is_database = container.labels[label::SERVICE] == "db";
            writers.push(Writer { deployment, host, is_database, volumes });
        }
    }
    writers
}

impl Ledger {
    /// Lets each running container write once to each of its volumes.
    pub(crate) fn write(&mut self, site: &Site) -> Checked {
        let state = site.state();
        self.follow_transfers(site);
        self.accept_failovers(&state);
        self.accept_removals(&state);

        let mut database_files = BTreeSet::new();
        for writer in list_writers(site) {
            if !self.watched.contains(writer.deployment.as_str()) {
                continue;
            }

            let host = site.cluster.host(writer.host);
            let node = state.node_named(host.name());
            for (volume, directory) in writer.volumes {
                let is_alone = !writer.is_database || database_files.insert(directory.clone());
                require(is_alone, "a database has one writer", || {
                    format!("two write to {volume}")
                })?;

                let found = files::read(&directory).pop();
                self.writes.check_found(&volume, found)?;
                let write = self.writes.acknowledge(&volume, found);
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
            let is_asked = self.may_fail_over.contains(failover.volumes[0].deployment.as_str());
            if is_asked && self.accepted_failovers.insert(failover.id.clone()) {
                self.writes.open(|id| failover.volumes.iter().any(|volume| volume.id == id));
            }
        }
    }

    /// Lets services find any data after their node has been removed by force.
    fn accept_removals(&mut self, state: &State) {
        let is_given_up = |node: &Node| node.availability == Availability::Leaving && node.forced;
        let homeless =
            self.homes.extract_if(.., |_, id| state.node(*id).is_none_or(|node| is_given_up(node)));
        for (volume, _) in homeless {
            self.writes.open(|other| other == volume);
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
        for writer in list_writers(site) {
            let mut replicas =
                state.replicas().filter(|row| row.id.deployment == *writer.deployment);
            if replicas.all(|replica| replica.is_running()) {
                writer.volumes.iter().for_each(|(volume, _)| self.writes.close(volume));
            }
        }
        Ok(())
    }
}
