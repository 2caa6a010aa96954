//! Defines which replicas fail over. The node that fences them and the node that takes over must agree.

use jaco_model::model::{CopyRole, FailoverPolicy, Replica, TransferKind, VolumeCopy};

use crate::state::State;

impl State {
    /// Returns the conditions under which services start on a copy by themselves, if they ever do.
    pub fn failover_policy(&self, copy: &VolumeCopy) -> Option<FailoverPolicy> {
        let is_possible =
            copy.role == CopyRole::Standing && self.nodes().count() >= FailoverPolicy::MIN_NODES;
        is_possible.then(|| self.copy_policy(&copy.volumes).failover)?
    }

    /// Lists the standing copies of a replica's data.
    pub(crate) fn standing_copies_of<'a>(
        &'a self,
        replica: &'a Replica,
    ) -> impl Iterator<Item = &'a VolumeCopy> {
        self.copies().filter(|copy| {
            copy.role == CopyRole::Standing && self.is_tied_to(replica, &copy.volumes)
        })
    }

    /// Returns whether another node may start a replica while its own node is cut off.
    pub(crate) fn may_fail_over(&self, replica: &Replica) -> bool {
        self.standing_copies_of(replica).any(|copy| self.failover_policy(copy).is_some())
    }

    /// Describes the age of the data, if a failover has started the current generation of a replica.
    pub(crate) fn describe_failover(&self, replica: &Replica) -> Option<String> {
        let failovers =
            self.transfers().filter(|t| t.kind == TransferKind::Failover && t.has_succeeded());
        let own = failovers.filter(|t| {
            (t.started_at..=t.changed_at).contains(&replica.created_at)
                && self.is_tied_to(replica, &t.volumes)
        });
        own.max_by_key(|transfer| transfer.started_at)?.reason.clone()
    }
}
