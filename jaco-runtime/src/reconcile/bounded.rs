//! Bounds the requests that the workers of a node send to its engine at the same time.

use std::{
    collections::{BTreeMap, BTreeSet},
    pin::pin,
    sync::Arc,
    time::Duration,
};

use async_trait::async_trait;
use jaco_model::model::Timestamp;
use tokio::{sync::Semaphore, time::timeout};

use crate::container::{
    Container, ContainerRequest, ContainerRuntime, ContainerSummary, Delegate, ImageRef, Labels,
    Network, RuntimeError, StoredImage, Volume, VolumeRequest,
};

/// Maximum number of requests at a time. The others wait in the order in which they came.
const MAX_REQUESTS: usize = 32;
/// Time after which a request no longer counts, so that a few stuck containers cannot block all others.
const STUCK_REQUEST_TIMEOUT: Duration = Duration::from_secs(20);

/// An engine that gets a bounded number of short requests at a time. Pulls, stops and streams take as long as they take, so
/// they do not count.
pub(super) struct BoundedEngine {
    inner: Arc<dyn ContainerRuntime>,
    requests: Semaphore,
}

impl BoundedEngine {
    pub(super) fn new(inner: Arc<dyn ContainerRuntime>) -> Self {
        Self { inner, requests: Semaphore::new(MAX_REQUESTS) }
    }

    async fn send<T>(&self, request: impl Future<Output = T>) -> T {
        let permit = self.requests.acquire().await;
        let mut request = pin!(request);
        let response = timeout(STUCK_REQUEST_TIMEOUT, &mut request).await;
        drop(permit);
        match response {
            Ok(response) => response,
            Err(_) => request.await,
        }
    }
}

macro_rules! bound {
    ($($method:ident($argument:ty) -> $response:ty;)*) => {
        #[async_trait]
        impl Delegate for BoundedEngine {
            fn inner(&self) -> &dyn ContainerRuntime {
                &*self.inner
            }
            $(
                async fn $method(&self, argument: &$argument) -> Result<$response, RuntimeError> {
                    self.send(self.inner.$method(argument)).await
                }
            )*
        }
    };
}

bound! {
    image_present(ImageRef) -> bool;
    image_fetched_at(ImageRef) -> Option<Timestamp>;
    image_volumes(ImageRef) -> BTreeSet<String>;
    image_ports(ImageRef) -> Option<BTreeSet<u16>>;
    stored_image(ImageRef) -> Option<StoredImage>;
    networks(Labels) -> Vec<Network>;
    volume(str) -> Option<Volume>;
    create_volume(VolumeRequest) -> ();
    list(Labels) -> Vec<ContainerSummary>;
    inspect(str) -> Container;
    mounted_volumes(str) -> BTreeMap<String, String>;
    create(ContainerRequest) -> String;
    start(str) -> ();
    remove(str) -> ();
    remove_keeping_volumes(str) -> ();
}

#[cfg(test)]
mod tests {
    use futures::future::join_all;
    use tokio::time::{Instant, sleep};

    use super::*;
    use crate::testing::FakeRuntime;

    /// Returns the time that three times the allowed number of requests take, each of this duration.
    async fn send_many(each: Duration) -> Duration {
        let engine = BoundedEngine::new(Arc::new(FakeRuntime::new()));
        let began = Instant::now();
        join_all((0..3 * MAX_REQUESTS).map(|_| engine.send(async { sleep(each).await }))).await;
        began.elapsed()
    }

    #[tokio::test(start_paused = true)]
    async fn requests_wait_for_their_turn_but_not_for_stuck_ones() {
        assert_eq!(send_many(Duration::from_secs(1)).await, Duration::from_secs(3));
        let hour = Duration::from_secs(3600);
        assert_eq!(send_many(hour).await, hour + 2 * STUCK_REQUEST_TIMEOUT);
    }
}
