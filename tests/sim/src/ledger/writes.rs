//! Knows which writes must still exist, and what each service must find in its volumes. Pure.

use std::collections::{BTreeMap, BTreeSet};

use jaco_model::model::Timestamp;

use super::{
    files::Write,
    names::{to_ledger_id, to_mount_point},
};
use crate::invariants::Violation;

/// The beginning of the history to which a write belongs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum History {
    /// The first write to an empty volume.
    From(Write),
    /// An archive. It continues whichever history it has replaced.
    Imported,
}

/// The newest write of some data.
#[derive(Debug)]
struct Claim {
    volume: String,
    /// The time from which the write may be gone, if a command has named it.
    until: Option<Timestamp>,
}

/// What the next container must find in a volume.
#[derive(Debug, Default)]
struct Expectation {
    last: Option<Write>,
    /// True if a loss or a command has left open which data that is.
    is_open: bool,
    /// True if the volume was deleted. It may then be empty, but must not have older data.
    is_deleted: bool,
}

/// The acknowledged writes.
#[derive(Debug, Default)]
pub(crate) struct WriteLedger {
    histories: BTreeMap<Write, History>,
    claims: BTreeMap<Write, Claim>,
    expected: BTreeMap<String, Expectation>,
    /// The volume that each application has last had at each path.
    mounted: BTreeMap<String, String>,
    acknowledged_at: BTreeMap<Write, Timestamp>,
    /// The write that each one has followed in its volume.
    predecessors: BTreeMap<Write, Write>,
    /// The writes that have replaced all their predecessors.
    ruins: BTreeSet<Write>,
}

impl WriteLedger {
    fn next(&mut self, history: Option<History>) -> Write {
        let write = Write(self.histories.len() as u64 + 1);
        self.histories.insert(write, history.unwrap_or(History::From(write)));
        write
    }

    pub(crate) fn history_of(&self, write: Write) -> History {
        self.histories[&write]
    }

    /// Returns a write for an archive. The operator keeps the archive, so nothing claims it.
    pub(crate) fn create_imported(&mut self) -> Write {
        self.next(Some(History::Imported))
    }

    /// Checks the last write that a container finds in a volume.
    pub(crate) fn check_found(&self, volume: &str, found: Option<Write>) -> Result<(), Violation> {
        if let Some(previous) = self.mounted.get(&to_mount_point(volume))
            && previous != volume
            && !self.expected[previous].is_open
        {
            return Err(Violation {
                invariant: "a service keeps its volume unless its operator is told",
                what: format!("{volume} has taken the place of {previous}"),
            });
        }

        match self.expected.get(volume) {
            Some(expected) if expected.is_deleted && found.is_some() && found != expected.last => {
                Err(Violation {
                    invariant: "older data does not take the place of a deleted volume",
                    what: format!("{volume} ends with {found:?} instead of {:?}", expected.last),
                })
            }
            Some(expected) if !expected.is_open && expected.last != found => Err(Violation {
                invariant: "a service finds the data that it left, or that a command gave it",
                what: format!("{volume} ends with {found:?} instead of {:?}", expected.last),
            }),
            _ => Ok(()),
        }
    }

    /// Acknowledges a write that follows `previous` in a volume.
    pub(crate) fn acknowledge(&mut self, volume: &str, previous: Option<Write>) -> Write {
        let write = self.next(previous.map(|previous| self.history_of(previous)));
        self.predecessors.extend(previous.map(|previous| (write, previous)));

        // The write of a clone does not stand for the original's.
        self.claims.retain(|claimed, claim| Some(*claimed) != previous || claim.volume != volume);
        self.claims.insert(write, Claim { volume: volume.to_owned(), until: None });
        let replaced = self.mounted.insert(to_mount_point(volume), volume.to_owned());
        let expected = self.expected.entry(volume.to_owned()).or_default();
        expected.last = Some(write);
        expected.is_deleted = false;
        // The rollout that has brought this volume may still be undone.
        expected.is_open |= replaced.is_some_and(|replaced| replaced != volume);
        write
    }

    /// Acknowledges a write that has replaced all others, up to `ruined`.
    pub(crate) fn acknowledge_ruin(&mut self, volume: &str, ruined: Option<Write>) -> Write {
        let write = self.acknowledge(volume, ruined);
        self.ruins.insert(write);
        write
    }

    /// Returns whether the data that ends with `last` contains a write.
    pub(crate) fn descends_from(&self, last: Write, write: Write) -> bool {
        let mut chain = self.trace_back(last);
        chain.find(|earlier| *earlier == write || self.ruins.contains(earlier)) == Some(write)
    }

    /// Lists a write and all that it has followed, the newest first.
    fn trace_back(&self, last: Write) -> impl Iterator<Item = Write> {
        std::iter::successors(Some(last), |earlier| self.predecessors.get(earlier).copied())
    }

    /// Checks a promotion of data that ends with `last`, and that was set aside at a time. If the
    /// volume has acknowledged a write since then, that write must follow from this data.
    pub(crate) fn check_promoted(
        &self,
        volume: &str,
        last: Write,
        set_aside_at: Timestamp,
    ) -> Result<(), Violation> {
        let newest = self.expected.get(&to_ledger_id(volume)).and_then(|expected| expected.last);
        let is_later =
            |write: &Write| self.acknowledged_at.get(write).is_some_and(|at| *at > set_aside_at);
        match newest.filter(is_later) {
            Some(newest) if self.trace_back(newest).all(|earlier| earlier != last) => {
                Err(Violation {
                    invariant: "a promotion does not bring back replaced data",
                    what: format!("{volume} gets {last:?}, which {newest:?} does not follow from"),
                })
            }
            _ => Ok(()),
        }
    }

    pub(crate) fn set_time(&mut self, write: Write, at: Timestamp) {
        self.acknowledged_at.insert(write, at);
    }

    /// Returns whether a service has acknowledged a write before a time.
    pub(crate) fn is_older(&self, write: Write, time: Timestamp) -> bool {
        self.acknowledged_at.get(&write).is_some_and(|at| *at < time)
    }

    /// Records that a command has given a volume the data that ends with a write.
    pub(crate) fn expect(&mut self, volume: &str, last: Option<Write>) {
        self.expected.insert(to_ledger_id(volume), Expectation { last, ..Expectation::default() });
    }

    /// Lets containers find any data in the selected volumes, until [`Self::close`].
    pub(crate) fn open(&mut self, selects: impl Fn(&str) -> bool) {
        for (volume, expected) in &mut self.expected {
            if selects(volume) {
                expected.is_open = true;
                expected.is_deleted = false;
            }
        }
    }

    /// Works like [`Self::open`] for one volume.
    pub(crate) fn open_volume(&mut self, volume: &str) {
        let id = to_ledger_id(volume);
        self.open(|other| other == id);
    }

    /// Works like [`Self::open`] for the volumes that have an archive to which no service has added.
    pub(crate) fn open_imported(&mut self, selects: impl Fn(&str) -> bool) {
        for (volume, expected) in &mut self.expected {
            let is_imported =
                expected.last.is_some_and(|last| !self.acknowledged_at.contains_key(&last));
            expected.is_open |= is_imported && selects(volume);
        }
    }

    /// Records that a command has deleted a directory's volume. The directory itself stays.
    pub(crate) fn note_deleted(&mut self, volume: &str) {
        self.expected.entry(to_ledger_id(volume)).and_modify(|expected| expected.is_deleted = true);
    }

    /// Gives up all writes of a cache.
    pub(crate) fn give_up(&mut self, volume: &str) {
        let id = to_ledger_id(volume);
        self.claims.retain(|_, claim| claim.volume != id);
        self.open_volume(volume);
    }

    /// Returns whether a container may find any data in a volume.
    pub(crate) fn is_open(&self, volume: &str) -> bool {
        self.expected.get(&to_ledger_id(volume)).is_none_or(|expected| expected.is_open)
    }

    /// Expects a volume to keep the data that its running container has.
    pub(crate) fn close(&mut self, volume: &str) {
        if let Some(expected) = self.expected.get_mut(volume) {
            expected.is_open = false;
        }
    }

    /// Records that a confirmed command has named writes of the selected volumes. They must stay
    /// until a time.
    pub(crate) fn release(
        &mut self,
        named: &BTreeSet<Write>,
        selects: impl Fn(&str) -> bool,
        until: Timestamp,
    ) {
        for (write, claim) in &mut self.claims {
            if named.contains(write) && selects(&claim.volume) {
                claim.until = Some(claim.until.map_or(until, |earlier| earlier.min(until)));
            }
        }
    }

    /// Records that confirmed commands have replaced data of the selected volumes. What their
    /// services no longer write to must stay until a time.
    pub(crate) fn release_replaced(&mut self, selects: impl Fn(&str) -> bool, until: Timestamp) {
        let mut replaced = BTreeSet::from_iter(self.claims.keys().copied());
        for last in self.expected.values().filter_map(|expected| expected.last) {
            replaced.remove(&last);
        }
        self.release(&replaced, selects, until);
    }

    /// Records that a fault has destroyed writes. Returns the volumes that have lost their newest.
    pub(crate) fn destroy(&mut self, lost: &BTreeSet<Write>) -> BTreeSet<String> {
        let destroyed = self.claims.extract_if(.., |write, _| lost.contains(write));
        let unnamed = destroyed.filter(|(_, claim)| claim.until.is_none());
        unnamed.map(|(_, claim)| claim.volume).collect()
    }

    /// Claims the newest write that is left of a destroyed volume.
    pub(crate) fn claim(&mut self, volume: &str, write: Write) {
        self.claims.entry(write).or_insert(Claim { volume: to_ledger_id(volume), until: None });
    }

    /// Checks that all claimed writes are among the existing ones.
    pub(crate) fn check_existing(
        &mut self,
        existing: &BTreeSet<Write>,
        now: Timestamp,
    ) -> Result<(), Violation> {
        self.claims.retain(|_, claim| claim.until.is_none_or(|until| now < until));

        let Some((write, claim)) = self.claims.iter().find(|(write, _)| !existing.contains(write))
        else {
            return Ok(());
        };
        let promise = match claim.until {
            Some(until) => format!("it was to stay until {until}"),
            None => "no command has named it".to_owned(),
        };
        Err(Violation {
            invariant: "the newest acknowledged write exists",
            what: format!("{write:?} of {} is on no disk, and {promise}", claim.volume),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_replaced_write_is_owed_until_its_time_and_an_abandoned_one_for_good() {
        let mut ledger = WriteLedger::default();
        let backed_up = ledger.acknowledge("shop/data", None);
        let newest = ledger.acknowledge("shop/data", Some(backed_up));
        let restored = ledger.acknowledge("shop/data", Some(backed_up));
        let existing = BTreeSet::from([backed_up, restored]);
        assert!(ledger.check_existing(&existing, Timestamp(u64::MAX)).is_err());

        ledger.release(&BTreeSet::from([newest]), |_| true, Timestamp(10));
        assert!(ledger.check_existing(&existing, Timestamp(9)).is_err());
        assert!(ledger.check_existing(&existing, Timestamp(10)).is_ok());
    }
}
