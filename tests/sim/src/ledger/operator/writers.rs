//! Writes in place of the running containers, and checks what they find.

use std::{collections::BTreeSet, path::PathBuf};

use jaco_model::model::MountSource;
use jaco_runtime::container::{ContainerStatus, label};

use super::{Checked, Operator};
use crate::{invariants::Violation, ledger::files};

/// A running container.
pub(super) struct Writer {
    pub(super) deployment: String,
    is_database: bool,
    /// The ids and the directories of the volumes that it writes to.
    pub(super) volumes: Vec<(String, PathBuf)>,
}

impl Operator {
    pub(super) fn list_writers(&self) -> Vec<Writer> {
        let mut writers = Vec::new();
        for at in self.site.hosts() {
            let engine = self.site.cluster.host(at).engine();
            for container in engine.containers() {
                if container.status != ContainerStatus::Running {
                    continue;
                }

                let deployment = container.labels[label::DEPLOYMENT].clone();
                let mut volumes = Vec::new();
                for mount in engine.mounts(&container.id) {
                    if let MountSource::Volume { name, .. } = &mount.source
                        && !mount.read_only
                    {
                        let id = format!("{deployment}{}", mount.target);
                        volumes.push((id, self.site.locate_host(at).join(name)));
                    }
                }
                let is_database = container.labels[label::SERVICE] == "db";
                writers.push(Writer { deployment, is_database, volumes });
            }
        }
        writers
    }

    /// Lets services find older data after their vanished volume has failed over. An apply may ask
    /// for that long after the loss.
    fn accept_failovers_of_vanished(&mut self) {
        let state = self.site.state();
        for failover in state.transfers().filter(|transfer| {
            let failover = transfer.operation.as_failover();
            failover.is_some_and(|failover| failover.has_vanished_source)
                && transfer.has_succeeded()
        }) {
            if self.may_fail_over && !self.accepted_failovers.contains(&failover.id) {
                self.accepted_failovers.push(failover.id.clone());
                self.writes.open(|id| failover.volumes.iter().any(|volume| volume.id == id));
            }
        }
    }

    /// Lets each running container write once to each of its volumes.
    pub(super) fn write(&mut self) -> Checked<()> {
        self.accept_failovers_of_vanished();

        let mut database_files = BTreeSet::new();
        for writer in self.list_writers() {
            // Previews are disposable.
            if self.projects.iter().all(|project| project.name != writer.deployment) {
                continue;
            }

            for (volume, directory) in writer.volumes {
                if writer.is_database && !database_files.insert(directory.clone()) {
                    return Err(Violation {
                        invariant: "a database has one writer",
                        what: format!("two containers write to {volume}"),
                    });
                }

                let found = files::read(&directory).pop();
                self.writes.check_found(&volume, found)?;
                let write = self.writes.acknowledge(&volume, found);
                self.writes.set_time(write, self.site.now());
                files::append(&directory, write);
            }
        }
        Ok(())
    }

    /// Expects the running services to keep their data from now on, if nothing is under way that
    /// could still take it from them.
    pub(super) fn close_expectations(&mut self) {
        let state = self.site.state();
        let is_quiet = self.site.is_whole()
            && self.site.hosts().all(|at| self.site.is_up(at))
            && state.transfers().all(|transfer| transfer.has_ended())
            && state.replicas().all(|replica| replica.is_running());
        if !is_quiet {
            return;
        }

        for (volume, _) in self.list_writers().into_iter().flat_map(|writer| writer.volumes) {
            self.writes.close(&volume);
        }
    }
}
