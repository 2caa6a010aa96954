//! Records what the nodes promise about a standing copy.

use jaco_model::{
    convert::{InvalidMessage, parse},
    model::{CopyId, NodeName, Span, StopCause, VolumeCopy, WriterStatus},
    pb::{
        self,
        report_standby::{Empty, FenceDelay, Report},
    },
};

use crate::{
    command::{Outcome, rejection::Rejection},
    state::{
        Transaction,
        row::{Row, required},
    },
};

/// Changes the standby status of a standing copy.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ReportStandby {
    /// The copy.
    pub copy: CopyId,
    /// The reporting node.
    pub node: NodeName,
    /// The change.
    pub report: StandbyReport,
}

/// A report from the node of a copy's volumes, unless it says otherwise.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum StandbyReport {
    /// The writers may run again.
    Released,
    /// The daemon stops, and leaves the writers running.
    Unattended,
    /// No writer may start from now on.
    Stopping(StopCause),
    /// The node knows that no writer may start, and has seen that none runs.
    Stopped,
    /// The node fences the services within this time, or no longer at all.
    FenceDelay(Option<Span>),
    /// The copy's own node stops, or sees that the node of the volumes is away after a drain, or back.
    Suspended(bool),
}

impl ReportStandby {
    pub(in crate::command) fn apply(&self, tx: &mut Transaction<'_>) -> Result<Outcome, Rejection> {
        let state = tx.view();
        let is_own = |copy: &&VolumeCopy| match self.report {
            StandbyReport::Suspended(_) => copy.node == self.node,
            _ => state.find_copy_source(copy).is_some_and(|source| source.name == self.node),
        };
        let Some(mut copy) = state.copy(&self.copy).filter(is_own).cloned() else {
            return Err(Rejection::conflict("the standing copy has changed"));
        };

        let standby = &mut copy.standby;
        match (self.report, &mut standby.writers) {
            (StandbyReport::Released, writers) => *writers = WriterStatus::Running,
            (StandbyReport::Unattended, writers) => *writers = WriterStatus::Unattended,
            (StandbyReport::Stopping(new), WriterStatus::Stopped { cause, .. }) => *cause = new,
            (StandbyReport::Stopping(cause), writers) => *writers = WriterStatus::Stopping(cause),
            (StandbyReport::Stopped, writers) => {
                let WriterStatus::Stopping(cause) = *writers else {
                    return Err(Rejection::conflict("the writers are not stopping"));
                };
                *writers = WriterStatus::Stopped { cause, at: tx.at(), is_copied: false };
            }
            (StandbyReport::FenceDelay(delay), _) => {
                standby.fence_delay = delay;
                copy.fails_over &= delay.is_some();
            }
            (StandbyReport::Suspended(is_suspended), _) => standby.is_suspended = is_suspended,
        }

        if !copy.standby.writers.is_stopped() {
            abandon_final_update(tx, &copy);
        }
        tx.put_copy(copy);
        Ok(Outcome::Done)
    }
}

/// Ends the update that relies on stopped writers. They need not wait for it, and it has not failed.
fn abandon_final_update(tx: &mut Transaction<'_>, copy: &VolumeCopy) {
    let state = tx.view().clone();
    for transfer in state.transfers() {
        if transfer.operation.is_final_update() && transfer.copy == copy.id {
            tx.remove_transfer(&transfer.id);
        }
    }
}

impl Row for ReportStandby {
    type Message = pb::ReportStandby;

    fn write(&self) -> pb::ReportStandby {
        let report = match self.report {
            StandbyReport::Released => Report::Released(Empty {}),
            StandbyReport::Unattended => Report::Unattended(Empty {}),
            StandbyReport::Stopping(cause) => Report::Stopping(cause.to_string()),
            StandbyReport::Stopped => Report::Stopped(Empty {}),
            StandbyReport::FenceDelay(delay) => {
                Report::FenceDelay(FenceDelay { ms: delay.map(|delay| delay.0) })
            }
            StandbyReport::Suspended(is_suspended) => Report::Suspended(is_suspended),
        };

        pb::ReportStandby {
            copy: self.copy.to_string(),
            node: self.node.to_string(),
            report: Some(report),
        }
    }

    fn read(m: pb::ReportStandby) -> Result<Self, InvalidMessage> {
        let report = match required("report", m.report)? {
            Report::Released(_) => StandbyReport::Released,
            Report::Unattended(_) => StandbyReport::Unattended,
            Report::Stopping(cause) => StandbyReport::Stopping(parse("stopping", &cause)?),
            Report::Stopped(_) => StandbyReport::Stopped,
            Report::FenceDelay(delay) => StandbyReport::FenceDelay(delay.ms.map(Span)),
            Report::Suspended(is_suspended) => StandbyReport::Suspended(is_suspended),
        };

        Ok(Self { copy: m.copy.into(), node: parse("node", &m.node)?, report })
    }
}

#[cfg(test)]
mod tests;
