//! Remembers the responses for which the cluster asks every node.
//!
//! A host that has just been cut off delays these by seconds, which is exactly when the map must
//! stay current. Each session has its own cache, so nothing passes from one token to another.

use std::{sync::Arc, time::Duration};

use jaco_client::{
    Error,
    model::{Exposure, UsageHistory, VolumeDetails},
};
use tokio::{sync::Mutex, time::Instant};

/// An older value is not shown, even while the next one is on its way.
const MAX_AGE: Duration = Duration::from_mins(2);

#[derive(Default)]
pub(crate) struct SessionCache {
    pub(crate) last_day: Cached<UsageHistory>,
    pub(crate) last_minute: Cached<UsageHistory>,
    pub(crate) volumes: Cached<Vec<VolumeDetails>>,
    pub(crate) exposure: Cached<Exposure>,
}

/// A value that is refreshed in the background.
#[derive(Default)]
pub(crate) struct Cached<T>(Arc<Mutex<Option<CacheEntry<T>>>>);

struct CacheEntry<T> {
    value: Arc<T>,
    fetched_at: Instant,
    attempted_at: Instant,
}

impl<T> CacheEntry<T> {
    fn new(value: Arc<T>) -> Self {
        Self { value, fetched_at: Instant::now(), attempted_at: Instant::now() }
    }
}

impl<T: Send + Sync + 'static> Cached<T> {
    /// Returns the last value, and fetches the next one if `interval` has passed.
    pub(crate) async fn read(
        &self,
        interval: Duration,
        fetch: impl Future<Output = Result<T, Error>> + Send + 'static,
    ) -> Result<Arc<T>, Error> {
        let mut slot = self.0.lock().await;
        let Some(entry) = slot.as_mut().filter(|entry| entry.fetched_at.elapsed() < MAX_AGE) else {
            let value = Arc::new(fetch.await?);
            *slot = Some(CacheEntry::new(Arc::clone(&value)));
            return Ok(value);
        };

        if entry.attempted_at.elapsed() >= interval {
            entry.attempted_at = Instant::now();
            let shared = Arc::clone(&self.0);
            tokio::spawn(async move {
                match fetch.await {
                    Ok(value) => *shared.lock().await = Some(CacheEntry::new(value.into())),
                    Err(error) => tracing::debug!(%error, "cannot refresh a part of the overview"),
                }
            });
        }
        Ok(Arc::clone(&entry.value))
    }
}

#[cfg(test)]
mod tests {
    use std::future::{pending, ready};

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_slow_refresh_delays_nobody_until_the_value_is_too_old() {
        let cached = Cached::default();
        cached.read(Duration::ZERO, ready(Ok(1))).await.unwrap();
        assert_eq!(*cached.read(Duration::ZERO, pending()).await.unwrap(), 1);

        tokio::time::advance(MAX_AGE).await;
        assert_eq!(*cached.read(Duration::ZERO, ready(Ok(2))).await.unwrap(), 2);
    }
}
