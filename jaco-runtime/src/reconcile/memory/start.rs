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
const CONNECT_INTERVALS: (Duration, Duration) =
    (Duration::from_millis(100), Duration::from_secs(1));

impl WorkerMemory {
    /// Returns the check of a run that has not counted as healthy yet. A health check comes first, but may test another port.
    fn start_check(&self, replica: &AssignedReplica, c: &Container) -> Option<StartCheck> {
        let is_new = self.settled != Some(run_of(c));
        let check = StartCheck::read(replica.spec.as_deref().filter(|_| is_new)?);
        (c.health == Health::None || (c.health == Health::Healthy && check.is_routed))
            .then_some(check)
    }

    /// Lists the ports of which one must accept a connection before a running container gets clients.
    pub(crate) fn awaited_ports(
        &self,
        replica: &AssignedReplica,
        c: &Container,
        at: Duration,
    ) -> BTreeSet<u16> {
        let run = run_of(c);
        let is_late = self.run.as_ref().is_some_and(|last| last.id == run)
            && self.age(at) >= UNROUTED_PORT_TIMEOUT;
        let is_closed = c.status == ContainerStatus::Running && self.listening != Some(run);
        let check =
            self.start_check(replica, c).filter(|check| is_closed && (check.is_routed || !is_late));
        check.map(|check| check.ports).unwrap_or_default()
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
            return Verdict::Starting(Some(
                (age / 4).clamp(CONNECT_INTERVALS.0, CONNECT_INTERVALS.1),
            ));
        }
        let has_started = self.start_check(replica, c).is_none_or(|check| check.is_immediate);
        health::verdict(c, if has_started { age.max(health::SETTLED) } else { age })
    }
}
