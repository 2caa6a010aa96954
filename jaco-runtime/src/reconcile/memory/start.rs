//! Judges the start of a container by its [`StartCheck`]. Pure.

use std::{collections::BTreeSet, time::Duration};

use jaco_model::model::{AssignedReplica, Health, StartCheck};

use super::WorkerMemory;
use crate::{
    container::{Container, ContainerStatus},
    health::{self, Verdict},
    reconcile::hooks::run_of,
};

/// Time for which ports without a route are awaited.
const UNROUTED_PORT_TIMEOUT: Duration = Duration::from_secs(10);
/// Shortest and longest time between two attempts to connect.
const MIN_CONNECT_INTERVAL: Duration = Duration::from_millis(100);
const MAX_CONNECT_INTERVAL: Duration = Duration::from_secs(1);

impl WorkerMemory {
    /// Returns the check of a run that has not counted as healthy yet. A health check comes first,
    /// but may test another port.
    fn start_check(&self, replica: &AssignedReplica, c: &Container) -> Option<StartCheck> {
        if self.settled == Some(run_of(c)) {
            return None;
        }

        let check = StartCheck::read(replica.spec.as_deref()?);
        match c.health {
            Health::None => Some(check),
            Health::Healthy if check.is_routed => Some(check),
            _ => None,
        }
    }

    /// Lists the ports of which one must accept a connection before a running container gets
    /// clients.
    pub(crate) fn awaited_ports(
        &self,
        replica: &AssignedReplica,
        c: &Container,
        at: Duration,
    ) -> BTreeSet<u16> {
        let run = run_of(c);
        let is_closed =
            c.status == ContainerStatus::Running && self.listening.as_ref() != Some(&run);
        if !is_closed {
            return BTreeSet::new();
        }

        let is_late = self.run.as_ref().is_some_and(|last| last.id == run)
            && self.age(at) >= UNROUTED_PORT_TIMEOUT;
        match self.start_check(replica, c) {
            Some(check) if check.is_routed || !is_late => check.ports,
            _ => BTreeSet::new(),
        }
    }

    /// Judges a running container without regard to its hooks.
    pub(super) fn judge_start(
        &self,
        replica: &AssignedReplica,
        c: &Container,
        at: Duration,
    ) -> Verdict {
        let age = self.age(at);
        if !self.awaited_ports(replica, c, at).is_empty() {
            let interval = (age / 4).clamp(MIN_CONNECT_INTERVAL, MAX_CONNECT_INTERVAL);
            return Verdict::Starting(Some(interval));
        }

        let has_started = self.start_check(replica, c).is_none_or(|check| check.is_immediate);
        health::verdict(c, if has_started { age.max(health::SETTLED) } else { age })
    }
}
