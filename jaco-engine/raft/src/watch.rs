//! Publishes the newest state, level-triggered.
//!
//! In: every state of the state machine. Out: the newest one, when a subscriber has time for it. A slow subscriber
//! skips states: nothing queues, nothing overflows, there is no resync. A wake carries no data: compare with the state
//! that you handled last.

use std::sync::Arc;

use jaco_state::state::State;
use tokio::sync::watch;

use crate::opaque::Opaque;

/// The state machine has stopped, so there will be no newer state.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("the state machine has stopped")]
pub struct Closed;

/// A subscription to the newest state.
#[derive(Debug, Clone)]
pub struct StateWatch {
    receiver: watch::Receiver<Opaque<State>>,
}

/// Publishes the newest state; owned by the state machine.
#[derive(Debug)]
pub struct StatePublisher {
    sender: watch::Sender<Opaque<State>>,
}

/// Creates a publisher and a first subscription.
#[must_use]
pub fn channel(first: Arc<State>) -> (StatePublisher, StateWatch) {
    let (sender, receiver) = watch::channel(Opaque::from_shared(first));
    (StatePublisher { sender }, StateWatch { receiver })
}

impl StateWatch {
    /// Returns the newest state. Only [`Self::changed`] marks it as seen.
    #[must_use]
    pub fn newest(&self) -> Arc<State> {
        self.receiver.borrow().to_shared()
    }
    /// Waits for a state newer than the last one seen through this subscription.
    ///
    /// # Errors
    /// [`Closed`] when there will be no newer one.
    pub async fn changed(&mut self) -> Result<Arc<State>, Closed> {
        self.receiver.changed().await.map_err(|_| Closed)?;
        Ok(self.receiver.borrow_and_update().to_shared())
    }
    /// Waits until the newest state satisfies a condition. Returns at once if it does already.
    ///
    /// # Errors
    /// [`Closed`] when there will be no newer state and the newest one does not satisfy it.
    pub async fn wait_until(
        &mut self,
        mut holds: impl FnMut(&State) -> bool,
    ) -> Result<Arc<State>, Closed> {
        self.receiver.wait_for(|s| holds(s)).await.map(|s| s.to_shared()).map_err(|_| Closed)
    }
    /// Waits until everything up to this raft index is applied.
    ///
    /// # Errors
    /// [`Closed`] when the state machine stops before that.
    pub async fn wait_for_index(&mut self, index: u64) -> Result<Arc<State>, Closed> {
        self.wait_until(|s| s.index() >= index).await
    }
    /// Creates an independent subscription, to which the present state is new.
    #[must_use]
    pub fn subscribe(&self) -> Self {
        let mut receiver = self.receiver.clone();
        receiver.mark_changed();
        Self { receiver }
    }
}

impl StatePublisher {
    /// Replaces the newest state.
    pub fn publish(&self, state: Arc<State>) {
        self.sender.send_replace(Opaque::from_shared(state));
    }
    /// Returns the newest state.
    #[must_use]
    pub fn newest(&self) -> Arc<State> {
        self.sender.borrow().to_shared()
    }
    /// Creates a further subscription.
    #[must_use]
    pub fn subscribe(&self) -> StateWatch {
        StateWatch { receiver: self.sender.subscribe() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn state(index: u64) -> Arc<State> {
        Arc::new(crate::testing::builders::empty_state_at(index))
    }

    #[tokio::test]
    async fn a_slow_subscriber_sees_only_the_newest_state() {
        let (publisher, mut watch) = channel(state(0));
        for index in 1..=1_000 {
            publisher.publish(state(index));
        }
        assert_eq!(watch.changed().await.unwrap().index(), 1_000);
        assert_eq!(watch.subscribe().changed().await.unwrap().index(), 1_000);
        drop(publisher);
        assert_eq!(watch.changed().await.unwrap_err(), Closed);
        assert_eq!(watch.newest().index(), 1_000);
    }
}
