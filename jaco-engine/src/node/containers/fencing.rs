//! Decides when this node stops what must not run twice, because the other nodes may consider it
//! down.
//!
//! In: the lease of the node and the newest state. Out: whether its singletons and its jobs must
//! stop. Jobs stop later, because they have to begin again. A mark on disk tells a restarted daemon
//! that the node was cut off: it does not know for how long.

use std::{fs, io, path::PathBuf};

use jaco_control::control::Lease;
use jaco_model::model::{NodeCondition, NodeId};
use jaco_state::state::{JOB_FENCE_DELAY, State};
use tokio::{
    sync::watch,
    time::{Instant, sleep_until},
};

/// Decides what this node must stop.
pub(crate) struct Fencing {
    lease: watch::Receiver<Lease>,
    /// The oldest entry that this node has not applied, as a lease that began then.
    behind: Option<Lease>,
    /// Time at which jobs must stop. `None` while the node is not fenced.
    jobs_end: Option<Instant>,
    /// True until the first lease if the daemon before this one was cut off.
    was_cut_off: bool,
    /// Time at which the result changes without a new state or lease.
    next_change: Option<Instant>,
    mark: PathBuf,
}

impl Fencing {
    /// Creates the fence. `mark` is the path of a file that exists while the node is fenced.
    pub(crate) fn new(lease: watch::Receiver<Lease>, mark: PathBuf) -> Self {
        // In doubt, the node waits for its first lease.
        let was_cut_off = mark.try_exists().unwrap_or(true);
        let jobs_end = was_cut_off.then(Instant::now);
        Self { lease, behind: None, jobs_end, was_cut_off, next_change: None, mark }
    }

    /// Returns whether singletons must not run.
    pub(super) fn is_fenced(&self) -> bool {
        self.jobs_end.is_some()
    }

    /// Returns whether jobs must not run either.
    pub(super) fn includes_jobs(&self) -> bool {
        self.jobs_end.is_some_and(|end| Instant::now() >= end)
    }

    /// Updates the decision from the newest state and lease.
    pub(super) fn update(&mut self, state: &State, node: NodeId) {
        let lease = *self.lease.borrow_and_update();
        let now = Instant::now();

        self.behind = track_lag(self.behind, state.index(), lease.commit, now);
        let mut fence_at = lease.fence_at();
        if let Some(behind) = self.behind {
            fence_at = fence_at.min(behind.fence_at());
        }

        // The lease of a daemon that has just started is an assumption, without a commit index.
        if lease.commit != 0 {
            self.was_cut_off = false;
        }
        // It is certain again what the node owns once it has a lease and has applied all that was
        // committed then.
        let is_unsure = self.was_cut_off || (self.is_fenced() && state.index() < lease.commit);
        let is_down = state.node(node).is_none_or(|row| row.condition == NodeCondition::Down);
        let fenced = now >= fence_at || is_down || is_unsure;

        if fenced != self.is_fenced() {
            tracing::info!(fenced, "fencing has changed: a fenced node runs no singletons");
            // The delay of jobs counts from the end of the lease, even if this call comes later.
            self.jobs_end = if fenced { Some(fence_at.min(now) + JOB_FENCE_DELAY) } else { None };
            if let Err(error) = self.set_mark(fenced) {
                tracing::warn!(
                    %error,
                    path = %self.mark.display(),
                    "cannot record that fencing has changed"
                );
            }
        }

        self.next_change = match self.jobs_end {
            None => Some(fence_at),
            Some(end) if now < end => Some(end),
            Some(_) => None,
        };
    }

    /// Waits until the decision may change without a new state.
    pub(super) async fn changed(&mut self) {
        let is_fenced = self.is_fenced();
        let next_change = self.next_change;
        let passes = async {
            match next_change {
                Some(at) => sleep_until(at).await,
                None => std::future::pending().await,
            }
        };
        tokio::select! {
            () = passes => {}
            Ok(()) = self.lease.changed(), if is_fenced => {}
        }
    }

    fn set_mark(&self, fenced: bool) -> io::Result<()> {
        if fenced {
            if let Some(directory) = self.mark.parent() {
                jaco_durable::create_private_directory(directory)?;
            }
            return fs::write(&self.mark, "");
        }
        match fs::remove_file(&self.mark) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
            _ => Ok(()),
        }
    }
}

/// Returns the time since which this node is behind, as a lease that began then. A node can get one
/// lease after the other without knowing what it has lost, for example after a start while it does
/// not receive the log.
fn track_lag(before: Option<Lease>, index: u64, commit: u64, now: Instant) -> Option<Lease> {
    match before {
        Some(behind) if index < behind.commit => Some(behind),
        _ if index < commit => Some(Lease { granted: now, commit }),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use jaco_control::control::LEASE;
    use jaco_state::scheduler::lost::FENCE_MARGIN;
    use tokio::time::advance;

    use super::*;
    use crate::testing::world::World;

    const NODE: NodeId = NodeId(1);

    #[test]
    fn a_lease_is_worth_nothing_to_who_never_catches_up() {
        let start = Instant::now();
        let at = |ms| start + Duration::from_millis(ms);
        assert_eq!(track_lag(None, 7, 7, at(0)), None);
        let behind = track_lag(None, 7, 9, at(0)).unwrap();
        // More entries are committed all the time. The first missing one counts.
        let still = track_lag(Some(behind), 8, 40, at(2_900)).unwrap();
        assert_eq!(still, behind);
        assert!(at(3_000) >= still.fence_at());
        // A node that applies entries is never behind for long.
        let follows = track_lag(Some(behind), 9, 12, at(2_900)).unwrap();
        assert!(at(5_000) < follows.fence_at());
        assert_eq!(track_lag(Some(follows), 12, 12, at(3_000)), None);
    }

    /// Returns the decision about singletons and jobs.
    fn decide(fencing: &mut Fencing, world: &World) -> (bool, bool) {
        fencing.update(world.state(), NODE);
        (fencing.is_fenced(), fencing.includes_jobs())
    }

    #[tokio::test(start_paused = true)]
    async fn jobs_outlive_a_short_cut_and_end_before_the_leader_replaces_them() {
        let dir = tempfile::tempdir().unwrap();
        let world = World::new(&["a"]);
        let granted = || Lease { granted: Instant::now(), commit: world.state().index() };
        let (leases, lease) = watch::channel(granted());
        let mut fencing = Fencing::new(lease, dir.path().join("agent/cut-off"));
        assert_eq!(decide(&mut fencing, &world), (false, false));
        let began = Instant::now();
        fencing.changed().await;
        assert_eq!(decide(&mut fencing, &world), (true, false));
        leases.send_replace(granted());
        fencing.changed().await;
        assert_eq!(decide(&mut fencing, &world), (false, false));

        let began = began.max(leases.borrow().granted);
        while !decide(&mut fencing, &world).1 {
            fencing.changed().await;
        }
        let replaced = LEASE + JOB_FENCE_DELAY + FENCE_MARGIN;
        let margin = replaced.saturating_sub(began.elapsed());
        assert!(margin >= FENCE_MARGIN, "{margin:?}");
        assert!(began.elapsed() >= JOB_FENCE_DELAY);
        assert_eq!(fencing.next_change, None, "only a new lease changes anything now");
    }

    #[tokio::test(start_paused = true)]
    async fn a_daemon_that_was_cut_off_before_its_start_gives_jobs_no_time() {
        let dir = tempfile::tempdir().unwrap();
        let world = World::new(&["a"]);
        let mark = dir.path().join("agent/cut-off");
        let (_leases, lease) = watch::channel(Lease::at_start());
        let mut fencing = Fencing::new(lease, mark.clone());
        advance(Duration::from_secs(3)).await;
        assert_eq!(decide(&mut fencing, &world), (true, false));
        drop(fencing);

        let (leases, lease) = watch::channel(Lease::at_start());
        let mut fencing = Fencing::new(lease, mark.clone());
        assert_eq!(decide(&mut fencing, &world), (true, true));
        let commit = world.state().index();
        leases.send_replace(Lease { granted: Instant::now(), commit });
        assert_eq!(decide(&mut fencing, &world), (false, false));
        assert!(!mark.exists());
    }

    #[tokio::test(start_paused = true)]
    async fn a_fenced_node_stays_so_until_it_has_caught_up() {
        let dir = tempfile::tempdir().unwrap();
        let world = World::new(&["a"]);
        let index = world.state().index();
        let (leases, lease) = watch::channel(Lease { granted: Instant::now(), commit: index });
        let mut fencing = Fencing::new(lease, dir.path().join("agent/cut-off"));
        advance(LEASE).await;
        assert_eq!(decide(&mut fencing, &world), (true, false));

        leases.send_replace(Lease { granted: Instant::now(), commit: index + 1 });
        assert_eq!(decide(&mut fencing, &world), (true, false));
    }

    #[tokio::test(start_paused = true)]
    async fn a_node_that_cannot_look_for_its_mark_counts_as_cut_off() {
        let dir = tempfile::tempdir().unwrap();
        let world = World::new(&["a"]);
        fs::write(dir.path().join("agent"), "").unwrap();

        let (_leases, lease) = watch::channel(Lease { granted: Instant::now(), commit: 0 });
        let mut fencing = Fencing::new(lease, dir.path().join("agent/cut-off"));
        assert_eq!(decide(&mut fencing, &world), (true, true));
    }
}
