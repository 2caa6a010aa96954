//! Keeps a ledger of the volumes' contents outside the cluster.
//!
//! It writes in place of the containers of the deployments that it watches, and knows what must
//! still exist. The nodes copy, back up, prune and delete these files with their own code.
//!
//! | module | task |
//! |---|---|
//! | `files` | what the services write, and where it lies |
//! | `writers` | writes, and checks what each container finds |
//! | `transfers` | what the operator's transfers install and replace |
//! | `writes`, `backups`, `expiries` | what must still exist |
//! | `images` | what images do to the files, and which must not meet them |
//! | `names` | what the ledger calls the data |

pub(crate) mod backups;
mod expiries;
pub(crate) mod files;
mod images;
pub(crate) mod names;
mod transfers;
mod writers;
mod writes;

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use jaco_model::model::{CopyRole, NodeId, Timestamp};
use jaco_state::state::Rules;
use tokio::time::sleep;

use self::{
    backups::BackupLedger, expiries::ExpiryLedger, images::ImageLedger, transfers::OpenTransfer,
    writes::WriteLedger,
};
pub(crate) use self::{
    names::select_volumes,
    writers::{Writer, list_caches, list_writers},
};
use crate::{invariants::Checked, site::Site};

pub(crate) const WEEK: Duration = Duration::from_hours(7 * 24);
/// The time between two writes of a service.
const WRITE_INTERVAL: Duration = Duration::from_millis(700);

/// What the volumes and the backups of a run must contain.
#[derive(Default)]
pub(crate) struct Ledger {
    pub(crate) writes: WriteLedger,
    pub(crate) backups: BackupLedger,
    pub(crate) images: ImageLedger,
    pub(crate) expiries: ExpiryLedger,
    transfers: Vec<OpenTransfer>,
    /// The deployments whose containers write. Previews and drills are disposable.
    watched: BTreeSet<&'static str>,
    /// The deployments whose manifests have asked for automatic failover.
    may_fail_over: BTreeSet<&'static str>,
    /// The ids of the failovers after which services may find older data.
    accepted_failovers: BTreeSet<String>,
    /// The node on which each volume was last written to or installed.
    homes: BTreeMap<String, NodeId>,
    next_write_at: Duration,
}

/// Returns the time until which replaced or deleted data must stay. The nodes began to count
/// shortly before the operator saw the result.
pub(crate) fn in_a_week(site: &Site) -> Timestamp {
    site.now().after(WEEK - Duration::from_hours(13))
}

impl Ledger {
    pub(crate) fn watch(&mut self, deployment: &'static str) {
        self.watched.insert(deployment);
    }

    pub(crate) fn allow_failovers(&mut self, deployment: &'static str) {
        self.may_fail_over.insert(names::to_application(deployment));
    }

    /// Lets the services write if that is due.
    pub(crate) fn keep_up(&mut self, site: &Site) -> Checked {
        if self.watched.is_empty() || site.elapsed() < self.next_write_at {
            return Ok(());
        }
        self.next_write_at = site.elapsed() + WRITE_INTERVAL;
        self.write(site)?;

        // The row of a copy goes while its disk is away, and old members keep no promise.
        let state = site.state();
        if site.has_unmounted_disk() || !state.follows(Rules::CURRENT) {
            self.expiries.release_all();
            return Ok(());
        }
        self.expiries.check(&state, site.latest_time())
    }

    /// Notes that the cluster has gone back to a backup, and knows no transfer that began later.
    pub(crate) fn note_cluster_restore(&mut self) {
        self.transfers.clear();
        self.expiries.release_all();
        self.writes.open(|_| true);
        self.backups.note_cluster_restore();
    }

    /// Claims the standing copies of the volumes whose newest writes a fault has destroyed.
    pub(crate) fn note_destroyed(&mut self, site: &Site, lost: &BTreeSet<files::Write>) {
        let state = site.state();
        let volumes = self.writes.destroy(lost);
        self.images.forget();
        self.expiries.release_all();

        for copy in state.copies().filter(|copy| copy.role == CopyRole::Standing) {
            for volume in copy
                .volumes
                .iter()
                .filter(|volume| volumes.contains(&names::to_ledger_id(&volume.id)))
            {
                let last = files::read(&site.locate_in_copy(copy, &volume.name)).pop();
                let is_of_lost_data = |last: &files::Write| {
                    let record = state.volume(&volume.name);
                    let live = record.map(|record| {
                        site.locate_volume(&state.node_name(record.node), &record.name)
                    });
                    lost.contains(last) && live.is_none_or(|live| files::read(&live).is_empty())
                };
                if let Some(last) = last.filter(is_of_lost_data)
                    && copy.taken_at.is_some()
                {
                    self.writes.claim(&volume.id, last);
                    for open in &mut self.transfers {
                        open.note_survivor(&volume.id, last);
                    }
                }
            }
        }
    }

    /// Checks that the newest writes exist on some disk.
    pub(crate) async fn check_writes(&mut self, site: &Site) -> Checked {
        let mut existing = files::collect(site.locate_all());
        if self.writes.check_existing(&existing, site.now()).is_ok() {
            return Ok(());
        }

        // A node may have renamed a directory during the search. Time passes only when its thread
        // is done.
        for _ in 0..2 {
            sleep(Duration::from_millis(1)).await;
            existing.extend(files::collect(site.locate_all()));
        }
        self.writes.check_existing(&existing, site.now())
    }
}
