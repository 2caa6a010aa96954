//! Lists the code that is mutated.

use std::fmt;

/// What would go wrong if a mutant were shipped.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Area {
    Deletion,
    Retention,
    Fencing,
    Permissions,
}

impl Area {
    pub(super) const ALL: [Self; 4] =
        [Self::Deletion, Self::Retention, Self::Fencing, Self::Permissions];

    /// Returns pairs of a path and a pattern for the functions in it. The empty pattern takes all.
    pub(super) fn list_code(self) -> &'static [(&'static str, &'static str)] {
        match self {
            Self::Deletion => DELETION,
            Self::Retention => RETENTION,
            Self::Fencing => FENCING,
            Self::Permissions => PERMISSIONS,
        }
    }
}

impl fmt::Display for Area {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(&format!("{self:?}"))
    }
}

/// The places in "Every deletion" of `docs/design/volumes.md`, and the decisions that permit them.
const DELETION: &[(&str, &str)] = &[
    ("jaco-engine/src/node/containers/volumes/records.rs", "remove_adopted"),
    ("jaco-engine/src/node/transfers/dumps/loader.rs", "scratch_volumes|remove_"),
    ("jaco-engine/src/node/transfers/install.rs", "has_unbound|exchange_volumes"),
    ("jaco-engine/src/node/transfers/retire.rs", ""),
    ("jaco-engine/src/node/transfers/sweep/mod.rs", ""),
    ("jaco-engine/src/node/transfers/trash.rs", ""),
    ("jaco-engine/state/src/assignment/mod.rs", "volumes_to_remove|trash_to_fill"),
    ("jaco-engine/state/src/command/delete/mod.rs", ""),
    ("jaco-engine/state/src/command/volumes/leftovers/mod.rs", ""),
    ("jaco-engine/state/src/command/volumes/removal.rs", ""),
    ("jaco-engine/state/src/command/volumes/transfers/copies/mod.rs", "RemoveCopy|abandon"),
    ("jaco-engine/state/src/command/volumes/trash/mod.rs", ""),
    ("jaco-engine/state/src/state/transaction/copies.rs", ""),
    ("jaco-runtime/src/reconcile/housekeeping/mod.rs", "remove_volumes_to_go"),
    (
        "jaco-runtime/src/reconcile/volumes/files/delivery/mod.rs",
        "remove_|may_be_assigned|is_mounted",
    ),
    ("jaco-volumes/src/backup/prune.rs", "UsedRecords|RepositoryWriter"),
];

const RETENTION: &[(&str, &str)] = &[
    ("jaco-api/model/src/model/volumes/retention.rs", ""),
    ("jaco-engine/src/node/backups/images.rs", "record_needs"),
    ("jaco-engine/src/node/backups/", "apply_retention|outdated_files"),
    ("jaco-engine/src/node/transfers/backups.rs", "prune|delete_superseded"),
    ("jaco-engine/state/src/command/updates/safety_point/mod.rs", "expire|discard_copies"),
    (
        "jaco-engine/state/src/command/volumes/transfers/copies/mod.rs",
        "supersede|replaced|previous",
    ),
    ("jaco-engine/state/src/scheduler/transfers/mod.rs", "deletion_cause|is_witness|oldest_trash"),
];

const FENCING: &[(&str, &str)] = &[
    ("jaco-api/model/src/model/volumes/copy_policy.rs", "fence_delay"),
    ("jaco-engine/src/node/containers/fence_record/mod.rs", ""),
    ("jaco-engine/src/node/containers/fencing.rs", ""),
    ("jaco-engine/src/node/containers/writer_fence.rs", ""),
    ("jaco-engine/state/src/assignment/fence.rs", ""),
    ("jaco-engine/state/src/command/volumes/transfers/standby/mod.rs", ""),
    ("jaco-engine/state/src/scheduler/failover/mod.rs", "outage|drift|takeover|automatic_failover"),
    ("jaco-engine/state/src/scheduler/lost.rs", "may_serve|delay_before_move|cut_off_until"),
    ("jaco-engine/state/src/state/fence.rs", ""),
    ("jaco-engine/state/src/state/volumes/failover.rs", "policy|fence_delay|writer_status"),
];

const PERMISSIONS: &[(&str, &str)] = &[
    ("jaco-engine/control/src/admission/", "^permit_"),
    ("jaco-engine/control/src/admission/authenticate.rs", ""),
    ("jaco-engine/control/src/admission/gate/commands.rs", ""),
    ("jaco-engine/control/src/admission/gate/domains.rs", ""),
    ("jaco-engine/control/src/admission/gate/mod.rs", ""),
    ("jaco-engine/control/src/admission/gate/owners.rs", ""),
    ("jaco-engine/control/src/admission/gate/previews.rs", ""),
    ("jaco-engine/control/src/admission/gate/resources.rs", ""),
    ("jaco-engine/control/src/admission/visible.rs", ""),
    ("jaco-engine/control/src/admission/volumes/trash.rs", ""),
    ("jaco-engine/control/src/rpc/transport/gate.rs", ""),
    ("jaco-engine/state/src/state/owners.rs", ""),
];
