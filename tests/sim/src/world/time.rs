//! Lets simulated time pass, and checks everything meanwhile.

use std::time::Duration;

use tokio::time::{Instant, sleep};

use super::World;
use crate::invariants::Checked;

/// The time between two checks of all invariants.
pub(crate) const CHECK_INTERVAL: Duration = Duration::from_millis(200);

impl World {
    /// Waits for some time.
    ///
    /// # Errors
    /// The first invariant that is broken.
    pub async fn pass(&mut self, time: Duration) -> Checked {
        let until = Instant::now() + time;
        loop {
            let left = until - Instant::now();
            sleep(left.min(CHECK_INTERVAL)).await;
            Box::pin(self.step()).await?;
            if left <= CHECK_INTERVAL {
                return Ok(());
            }
        }
    }

    /// Waits until a condition holds. Returns false if that takes too long.
    pub(crate) async fn wait_until(
        &mut self,
        timeout: Duration,
        holds: impl Fn(&Self) -> bool,
    ) -> Checked<bool> {
        self.poll_until(timeout, async |world| holds(world)).await
    }

    /// Works like [`Self::wait_until`], for a condition that needs requests.
    pub(crate) async fn poll_until(
        &mut self,
        timeout: Duration,
        holds: impl AsyncFn(&Self) -> bool,
    ) -> Checked<bool> {
        let deadline = Instant::now() + timeout;
        while Instant::now() < deadline {
            self.pass(CHECK_INTERVAL).await?;
            if holds(self).await {
                return Ok(true);
            }
        }
        Ok(false)
    }

    async fn step(&mut self) -> Checked {
        self.take_due_steps().await;
        self.follow_hosts();
        self.site.upgrade.advance(&self.site.cluster);
        self.collect_answers();

        let entries = self.follow_log()?;
        let acts = self.observed_acts();
        self.show_progress(&entries);
        self.list_containers();
        self.with_invariants(|invariants, world| invariants.check(world, &entries, &acts))?;
        self.retire_operations();
        self.ledger.keep_up(&self.site)
    }
}
