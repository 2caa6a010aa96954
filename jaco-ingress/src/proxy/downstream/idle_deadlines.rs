//! Lets idle connections share their timers, to save memory.

use std::{collections::BTreeMap, sync::Mutex};

use jaco_model::sync::LockExt as _;
use tokio::time::{Duration, Instant, timeout_at};
use tokio_util::sync::CancellationToken;

/// A connection may stay open this much longer than its timeout.
const MAX_DELAY: Duration = Duration::from_millis(250);

/// The deadlines of the idle connections of one server.
#[derive(Default)]
pub(super) struct IdleDeadlines(Mutex<BTreeMap<Instant, CancellationToken>>);

impl IdleDeadlines {
    /// Returns a token that is cancelled soon after `deadline`, or with the server's `stop`.
    pub(super) fn share(&self, deadline: Instant, stop: &CancellationToken) -> CancellationToken {
        let latest = deadline + MAX_DELAY;
        let mut tokens = self.0.lock_anyway();
        if let Some((_, token)) = tokens.range(deadline..=latest).next() {
            return token.clone();
        }

        let token = stop.child_token();
        *tokens = tokens.split_off(&Instant::now());
        tokens.insert(latest, token.clone());

        let timer = token.clone();
        tokio::spawn(async move {
            let _ = timeout_at(latest, timer.cancelled()).await;
            timer.cancel();
        });
        token
    }
}
