//! Decides what the target of a transfer needs before it receives data. Pure.

use jaco_state::state::TransferOperation;

/// The free space that a target needs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum SpaceNeed {
    /// None, because the transfer writes no copy.
    Nothing,
    /// The size of the volumes.
    WholeCopy,
    /// The size of the volumes, unless the target has a standing copy that the transfer updates.
    UnlessStandingCopy,
}

impl SpaceNeed {
    pub(super) const fn from_operation(operation: &TransferOperation) -> Self {
        match operation {
            TransferOperation::Dump(_)
            | TransferOperation::Reinstate { .. }
            | TransferOperation::Failover(_) => Self::Nothing,
            TransferOperation::Move | TransferOperation::Backup(_) => Self::UnlessStandingCopy,
            TransferOperation::StandingCopy { .. }
            | TransferOperation::SafetyPoint
            | TransferOperation::Export
            | TransferOperation::Clone { .. }
            | TransferOperation::Import { .. }
            | TransferOperation::Restore(_) => Self::WholeCopy,
        }
    }
}

/// The need of a target for the images of the services, before it receives their data.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum ImageNeed {
    /// The services stay where they are.
    Nothing,
    /// They may fail over later, but their copy matters more than their images.
    Wanted,
    /// They are about to start there.
    Required,
}

impl ImageNeed {
    /// Returns the need for images. `fails_over` is true if the volumes have a failover policy.
    pub(super) const fn from_operation(operation: &TransferOperation, fails_over: bool) -> Self {
        if operation.is_move() {
            Self::Required
        } else if fails_over {
            Self::Wanted
        } else {
            Self::Nothing
        }
    }
}
