//! Asks the question that every deletion passes: may this be the last copy of some writes?
//!
//! If so, only a person who was told deletes it. An expiry that the cluster has shown is a promise.

use std::time::Duration;

use jaco_model::model::{
    CopyId, CopyRole, DeletionCause, Lineage, NodeName, ProblemSubject, Timestamp, VolumeCopy,
};

use super::{RestoreCheck, VolumeRecord};
use crate::state::{Rules, State, was_rolled_back};

/// The time that an operator gets to free a disk after its problem has been recorded.
pub const FULL_DISK_GRACE: Duration = Duration::from_mins(1);

impl State {
    /// Returns the reason why a copy must not be deleted for a cause.
    pub fn find_reason_to_keep(
        &self,
        copy: &VolumeCopy,
        cause: DeletionCause,
        now: Timestamp,
    ) -> Option<&'static str> {
        const LAST: &str = "may be the last copy of its data";
        let keeps_promises = self.follows(Rules::V0_1_4);
        match cause {
            DeletionCause::Expired | DeletionCause::Unwanted if self.is_last_copy(copy) => {
                Some(LAST)
            }
            DeletionCause::OutOfSpace if copy.role != CopyRole::Trash => Some(LAST),
            _ if !keeps_promises => None,

            DeletionCause::Expired | DeletionCause::Unwanted | DeletionCause::Superseded
                if copy.expires_at.is_some_and(|at| now < at) =>
            {
                Some("has not expired")
            }
            DeletionCause::OutOfSpace if !self.has_reported_disk(&copy.node, now) => {
                Some("stays until a problem has reported its disk")
            }
            // The other causes are a person's command, or the end of a transfer that has its data.
            _ => None,
        }
    }

    pub(crate) fn has_reported_disk(&self, node: &NodeName, now: Timestamp) -> bool {
        let problem = self.monitoring().find_open(&ProblemSubject::Disk(node.clone()).to_string());
        // A problem stays open for a while after its end, when nobody acts on it any more.
        let current = problem.filter(|problem| problem.recovered_at.or(problem.ended_at).is_none());
        current.is_some_and(|problem| now.since(problem.since) >= FULL_DISK_GRACE)
    }

    /// Returns whether a copy that a person removes goes to the trash instead.
    pub(crate) fn deserves_trash(&self, copy: &VolumeCopy) -> bool {
        let is_needed = self.follows(Rules::V0_1_4) && self.is_needed_safety_point(copy);
        self.is_last_copy(copy) || (copy.role == CopyRole::Previous && is_needed)
    }

    /// Returns whether a copy has the data from before a version that has failed, or may still turn
    /// out to be bad. Older safety points are deleted to make room.
    fn is_needed_safety_point(&self, copy: &VolumeCopy) -> bool {
        let Some(name) = copy.volumes.first().map(|volume| &volume.deployment) else {
            return false;
        };
        let has = |id: &CopyId| *id == copy.id;
        let points = &self.updates(name).points;
        points
            .iter()
            .filter(|point| point.parts.iter().any(|part| has(&part.copy)))
            .any(|point| points.last() == Some(point) || was_rolled_back(self, name, point.guarded))
    }

    /// Returns whether the rules of a cache or a preview may delete the data of a volume. They do
    /// not reach what was written under other rules, or what a restored cluster has not seen yet.
    pub fn is_expendable(&self, record: &VolumeRecord) -> bool {
        record.check == RestoreCheck::Passed && !self.is_lasting(&record.data_lineage())
    }

    /// Returns whether some data may have been written outside caches and previews.
    pub(crate) fn is_lasting(&self, data: &Lineage) -> bool {
        let is_unknown = || self.follows(Rules::V0_1_4) && data.began_at < self.restored_at();
        self.data_history(data).map_or_else(is_unknown, |history| history.is_lasting)
    }
}
