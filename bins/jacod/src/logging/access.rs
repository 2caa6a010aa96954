//! Diverts the events of requests to the access log's queue.

use std::{cell::RefCell, sync::Arc};

use jaco_ingress::proxy::ACCESS_LOG;
use tracing::{Event, Subscriber};
use tracing_subscriber::{Layer, layer::Context};

use super::queue::LineQueue;

/// Appends a log line to a buffer.
pub(super) type Encode = fn(&Event<'_>, &mut Vec<u8>);

/// The layer that takes the events of requests. No other layer sees them.
pub(super) struct AccessLog {
    pub(super) queue: Arc<LineQueue>,
    pub(super) encode: Encode,
}

impl<S: Subscriber> Layer<S> for AccessLog {
    fn event_enabled(&self, event: &Event<'_>, _: Context<'_, S>) -> bool {
        thread_local!(static LINE: RefCell<Vec<u8>> = const { RefCell::new(Vec::new()) });
        if event.metadata().target() != ACCESS_LOG {
            return true;
        }

        // The buffer is gone only while its thread ends.
        let _ = LINE.try_with(|line| {
            let mut line = line.borrow_mut();
            self.queue.push_with(|| {
                line.clear();
                (self.encode)(event, &mut line);
                &line
            });
        });
        false
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Mutex;

    use tracing_subscriber::layer::SubscriberExt as _;

    use super::*;
    use crate::logging::queue::{Batch, LogKind};

    #[test]
    fn requests_do_not_wait_for_the_log_and_only_an_overflow_is_dropped() {
        for (requests, expected) in [(100, 100..=100), (10_000, 4096..=8192)] {
            let written = Arc::new(Mutex::new(0));
            let counter = Arc::clone(&written);
            let blocked = written.lock().unwrap();
            let count = move |batch: &Batch| {
                *counter.lock().unwrap() += batch.lines().filter(|line| line.len() == 1024).count()
            };
            let (queue, guard) = LineQueue::start(LogKind::Access, count).unwrap();
            let layer = AccessLog { queue, encode: |_, line| line.resize(1024, b'x') };
            tracing::subscriber::with_default(tracing_subscriber::registry().with(layer), || {
                tracing::info!("another line");
                (0..requests).for_each(|_| tracing::info!(target: ACCESS_LOG, "request"));
            });
            drop((blocked, guard));
            assert!(expected.contains(&*written.lock().unwrap()), "{written:?}");
        }
    }
}
