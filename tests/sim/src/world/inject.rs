//! Injects faults and ends them.

use std::time::Duration;

use jaco_engine::testing::{cluster::host_name, network::NetworkConditions};
use jaco_model::model::Health;
use jaco_runtime::{
    RuntimeError,
    container::{Container, label},
    testing::Op,
};
use tokio::time::Instant;

use super::{World, WorldError, name};
use crate::scenario::Fault;

/// The action that ends a fault.
#[derive(Debug, Clone, PartialEq)]
pub(super) enum Undo {
    Start(usize),
    EndPartition(Vec<(usize, usize)>),
    RestoreNetwork,
    RestoreLinks(usize),
    FastDisk(usize),
    EmptyDisk(usize),
    RepairDisk(usize),
    ResumeEngine(usize),
    ReconnectEngine(usize),
    RestoreEngineSpeed(usize, Op),
}

impl World {
    /// Injects a fault.
    ///
    /// # Errors
    /// [`WorldError::Start`].
    pub async fn inject_fault(&mut self, fault: Fault) -> Result<(), WorldError> {
        self.note(format_args!("{fault:?}"));
        match fault {
            Fault::Crash(host, power, time) => {
                self.cluster.crash(host).await;
                if power {
                    self.part(self.pairs_of(host), time);
                }
                self.later(time, Undo::Start(host));
            }
            Fault::RestartNode(host, time) => {
                // Half of the nodes announce that they come back, as with `systemctl restart`.
                match time.as_millis().is_multiple_of(2) {
                    true => self.cluster.stop_for_restart(host).await,
                    false => self.cluster.stop(host).await,
                }
                self.later(time, Undo::Start(host));
            }
            Fault::Blackout(time) => {
                for host in 0..self.hosts {
                    self.cluster.crash(host).await;
                    self.later(time, Undo::Start(host));
                }
            }
            Fault::Reinstall(host) => self.reinstall(host).await?,
            Fault::Partition(side, time) => {
                let on = |host: usize| side >> host & 1 == 1;
                let pairs = self.pairs().filter(|(a, b)| on(*a) != on(*b)).collect();
                self.part(pairs, time);
            }
            Fault::OneWay(from, to, time) => self.part(vec![(from, to)], time),
            Fault::Isolate(host, time) => self.part(self.pairs_of(host), time),
            Fault::UnreliableNetwork(delay, lost_permille, time) => {
                let conditions =
                    NetworkConditions { delay: (Duration::ZERO, delay), lost_permille };
                self.cluster.network().set_conditions(conditions);
                self.later(time, Undo::RestoreNetwork);
            }
            Fault::SlowLinks(host, delay, time) => {
                let conditions = NetworkConditions { delay: (delay / 2, delay), lost_permille: 0 };
                for (from, to) in self.pairs_of(host) {
                    let network = self.cluster.network();
                    network.set_conditions_between(&*name(from), &*name(to), conditions);
                }
                self.later(time, Undo::RestoreLinks(host));
            }
            Fault::Skew(host, off) => self.cluster.host(host).set_clock_ahead(off),
            Fault::SlowDisk(host, takes, time) => {
                self.cluster.host(host).disk().set_flush(takes / 8, takes);
                self.later(time, Undo::FastDisk(host));
            }
            Fault::FullDisk(host, time) => {
                self.cluster.host(host).disk().set_full(true);
                self.later(time, Undo::EmptyDisk(host));
            }
            Fault::BrokenDisk(host, time) => {
                self.cluster.host(host).disk().set_broken();
                self.later(time, Undo::RepairDisk(host));
            }
            Fault::HangEngine(..)
            | Fault::DisconnectEngine(..)
            | Fault::EngineStop(..)
            | Fault::SlowEngine(..)
            | Fault::Refuse(..)
            | Fault::PullFails(..) => self.inject_engine_fault(fault),
            Fault::Exit(..) | Fault::RemoveContainer(_) | Fault::FailHealthCheck(_) => {
                self.inject_container_fault(fault);
            }
            Fault::LoseVolume(deployment, drawn) => self.lose_volume(deployment, drawn).await,
        }
        self.update_streams();
        Ok(())
    }

    fn inject_engine_fault(&mut self, fault: Fault) {
        let engine = |host: usize| self.cluster.host(host).engine();
        match fault {
            Fault::HangEngine(host, time) => {
                self.cluster.host(host).set_engine_hangs(true);
                self.later(time, Undo::ResumeEngine(host));
            }
            Fault::DisconnectEngine(host, time) => {
                engine(host).disconnect();
                self.later(time, Undo::ReconnectEngine(host));
            }
            Fault::EngineStop(host, time) => {
                engine(host).stop_engine();
                self.later(time, Undo::ReconnectEngine(host));
            }
            Fault::SlowEngine(host, op, takes, time) => {
                engine(host).delay(op, takes);
                self.later(time, Undo::RestoreEngineSpeed(host, op));
            }
            Fault::Refuse(host, op) => {
                let message = "the engine has a bad day".to_owned();
                engine(host).fail_next(op, RuntimeError::Refused { status: 500, message });
            }
            Fault::PullFails(host, time) => {
                let image = "app:1".to_owned();
                let message = "the registry says 500".to_owned();
                let error = RuntimeError::PullFailed { image: image.clone(), message };
                engine(host).drop_image(&image).next_pull(&image, time, Err(error));
            }
            _ => {}
        }
    }

    /// Injects a fault into a random container of the deployments.
    fn inject_container_fault(&mut self, fault: Fault) {
        let (Fault::Exit(drawn, _) | Fault::RemoveContainer(drawn) | Fault::FailHealthCheck(drawn)) =
            fault
        else {
            return;
        };
        let ours = |labels: &jaco_runtime::container::Labels| {
            labels.get(label::CLUSTER).is_some_and(|c| c != super::FOREIGN_CLUSTER)
        };
        let mut all = Vec::new();
        for host in self.cluster.hosts() {
            let alive = host.engine().containers().into_iter().filter(|c| c.status.is_alive());
            all.extend(alive.filter(|c| ours(&c.labels)).map(|c| (host.engine().clone(), c)));
        }
        let Some((engine, container)) = all.get(drawn as usize % all.len().max(1)) else { return };
        match fault {
            Fault::Exit(_, code) => engine.exit(&container.id, code),
            Fault::RemoveContainer(_) => engine.remove_behind(&container.id),
            _ => {
                self.ailing.push((engine.clone(), container.id.clone()));
                engine.set_health(&container.id, Health::Unhealthy)
            }
        };
        let named = container.name.clone();
        if matches!(fault, Fault::Exit(_, 0)) {
            self.exited.push(named.clone());
        }
        self.note(format_args!("... of {named}"));
    }

    /// Lets the health checks pass again that were made to fail. Otherwise a service that depends on such a container would
    /// wait for ever.
    fn cure_containers(&mut self) {
        for (engine, id) in self.ailing.drain(..) {
            let is_ill = |c: &Container| c.id == id && c.health == Health::Unhealthy;
            if engine.containers().iter().any(is_ill) {
                engine.set_health(&id, Health::Healthy);
            }
        }
    }

    /// Deletes the disk of a node; its engine keeps the containers. To keep all committed entries, only one
    /// node may lose its disk at a time, and a voter only if there are at least three.
    async fn reinstall(&mut self, host: usize) -> Result<(), WorldError> {
        let pending = self.reinstalled.is_some_and(|other| other != host);
        let safe = match (self.cluster.host(host).member(), &*self.voters) {
            (Some(id), [voters]) => !voters.contains(&id) || voters.len() >= 3,
            _ => false,
        };
        if !safe || pending {
            self.note(format_args!("... which would lose too much"));
            return Ok(());
        }
        self.cluster.crash(host).await;
        self.cluster.wipe(host);
        self.commits[host] = 0;
        self.reinstalled = Some(host);
        self.start(host).await
    }

    fn pairs(&self) -> impl Iterator<Item = (usize, usize)> + use<> {
        let hosts = self.hosts;
        (0..hosts).flat_map(move |a| (0..hosts).map(move |b| (a, b))).filter(|(a, b)| a != b)
    }

    fn pairs_of(&self, host: usize) -> Vec<(usize, usize)> {
        self.pairs().filter(|(a, b)| *a == host || *b == host).collect()
    }

    fn part(&mut self, pairs: Vec<(usize, usize)>, time: Duration) {
        for (from, to) in &pairs {
            self.cluster.network().cut_one_way(&*name(*from), &*name(*to));
        }
        self.later(time, Undo::EndPartition(pairs));
    }

    /// Lets the streams between nodes follow the memberships and the partitions.
    pub(super) fn update_streams(&self) {
        let Some(streams) = &self.streams else { return };
        let cut = self.undo.iter().flat_map(|(_, undo)| match undo {
            Undo::EndPartition(pairs) => pairs.as_slice(),
            _ => &[],
        });
        let cut = cut.map(|(from, to)| (host_name(*from), host_name(*to)));
        streams.update(self.cluster.hosts(), cut.collect());
    }

    fn later(&mut self, time: Duration, undo: Undo) {
        self.undo.push((Instant::now() + time, undo));
    }

    /// Ends the faults whose time is over.
    ///
    /// # Errors
    /// [`WorldError::Start`].
    pub async fn end_faults(&mut self) -> Result<(), WorldError> {
        let now = Instant::now();
        self.undo.sort_by_key(|(at, _)| *at);
        while self.undo.first().is_some_and(|(at, _)| *at <= now) {
            let (_, undo) = self.undo.remove(0);
            self.undo(undo).await?;
        }
        Ok(())
    }

    async fn undo(&mut self, undo: Undo) -> Result<(), WorldError> {
        self.note(format_args!("end of {undo:?}"));
        match undo {
            Undo::Start(host) => return self.start(host).await,
            Undo::EndPartition(pairs) => {
                for (from, to) in pairs {
                    self.cluster.network().mend_one_way(&*name(from), &*name(to));
                }
            }
            Undo::RestoreNetwork => {
                let conditions = NetworkConditions { delay: self.delay, lost_permille: 0 };
                self.cluster.network().set_conditions(conditions);
            }
            Undo::RestoreLinks(host) => self.cluster.network().clear_conditions_of(&*name(host)),
            Undo::FastDisk(host) => {
                self.cluster.host(host).disk().set_flush(Duration::ZERO, Duration::ZERO);
            }
            Undo::EmptyDisk(host) => self.cluster.host(host).disk().set_full(false),
            Undo::RepairDisk(host) => {
                self.cluster.crash(host).await;
                self.cluster.host(host).disk().repair();
                return self.start(host).await;
            }
            Undo::ResumeEngine(host) => self.cluster.host(host).set_engine_hangs(false),
            Undo::ReconnectEngine(host) => {
                self.cluster.host(host).engine().reconnect();
            }
            Undo::RestoreEngineSpeed(host, op) => {
                self.cluster.host(host).engine().delay(op, Duration::ZERO);
            }
        }
        Ok(())
    }

    pub(super) fn has_broken_disk(&self, host: usize) -> bool {
        self.undo.iter().any(|(_, undo)| *undo == Undo::RepairDisk(host))
    }

    /// Returns true if the node of a host can kill containers: it runs, belongs to the cluster, and its
    /// engine responds without delay. A node with a broken disk may have stopped by itself.
    #[must_use]
    pub fn can_kill(&self, host: usize) -> bool {
        let engine_ails = self.undo.iter().any(|(_, undo)| match undo {
            Undo::ResumeEngine(at)
            | Undo::ReconnectEngine(at)
            | Undo::RestoreEngineSpeed(at, _) => *at == host,
            _ => false,
        });
        self.cluster.host(host).membership().is_some()
            && !engine_ails
            && !self.has_broken_disk(host)
    }

    /// Ends all remaining faults and corrects the clocks.
    ///
    /// # Errors
    /// [`WorldError::Start`].
    pub async fn end_all_faults(&mut self) -> Result<(), WorldError> {
        self.cluster.network().heal();
        for (_, undo) in std::mem::take(&mut self.undo) {
            self.undo(undo).await?;
        }
        for host in self.cluster.hosts() {
            host.set_clock_ahead(0);
        }
        for host in 0..self.hosts {
            self.start(host).await?;
        }
        self.cure_containers();
        Ok(())
    }
}
