//! Keeps the disk of the images free.
//!
//! Images that nothing has needed for some time are removed, and earlier while the disk is nearly full. `usage`
//! decides which ones that are. The cleaner also measures the disk, so that the scheduler avoids a node without space.

use std::{fmt, panic::RefUnwindSafe, sync::Arc, time::Duration};

use jaco_model::{
    delay::backoff,
    model::{ImageOrigin, PrunedImage, PullPolicy, Timestamp},
    sync::replace_if_different,
};
use tokio::{sync::watch, time::Instant};

use super::usage::{ImageLifetimes, ImageUse, NeededImages, find_reason, find_unneeded, review};
use crate::{
    container::{EngineImage, ImageRef, RuntimeError, full_reference},
    reconcile::{
        EngineStatus,
        engine::{EngineConnection, SharedEngine},
    },
};

const DAY: Duration = Duration::from_secs(24 * 3600);
const WEEK: Duration = Duration::from_secs(7 * 24 * 3600);
/// Times for which images stay although nothing needs them. A deployment that is deleted on a Friday may return on Monday.
const LIFETIMES: ImageLifetimes = ImageLifetimes { replaceable: DAY, irreplaceable: WEEK };
/// The same while the disk is nearly full. Deployments that are created and deleted all the time must not fill it.
const FULL_DISK_LIFETIMES: ImageLifetimes =
    ImageLifetimes { replaceable: Duration::ZERO, irreplaceable: DAY };
/// Time from the start of the agent to the first search for such images, and between two searches.
const SEARCH_DELAYS: (Duration, Duration) = (Duration::from_secs(60), Duration::from_secs(3600));
/// Time between two measurements of the disk. A large image can fill it within seconds.
const DISK_CHECK_INTERVAL: Duration = Duration::from_secs(2);
/// Used part of the disk from which on unneeded images are removed at once, in thousandths.
const CLEANING_THRESHOLD: u32 = 850;
/// Used part of the disk at which that ends.
const CLEANING_TARGET: u32 = 800;
/// First and longest delay before another search on a nearly full disk, after one that has found nothing.
const RETRY_DELAYS: (Duration, Duration) = (Duration::from_secs(30), Duration::from_secs(600));

/// Names the images that the deployments of a cluster need.
pub trait ImageNeeds: Send + Sync {
    /// Returns these images with their references as in the compose files. `None` while they are not known. Then no
    /// image is removed.
    fn needed_images(&self) -> Option<NeededImages>;
}

/// Removes images that nothing needs. Leaves all those that the node has neither fetched nor received.
pub struct ImageCleaner {
    engine: Arc<SharedEngine>,
    began: (Instant, Timestamp),
    /// Locked while images are removed.
    cleaning: tokio::sync::Mutex<()>,
    disk_full: watch::Sender<bool>,
}

/// It shares the engine with the workers of replicas, and the agent replaces one that panics. So a panic breaks nothing here
/// either.
impl RefUnwindSafe for ImageCleaner {}

impl fmt::Debug for ImageCleaner {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ImageCleaner").finish_non_exhaustive()
    }
}

impl ImageCleaner {
    pub(crate) fn new(engine: Arc<SharedEngine>, began: (Instant, Timestamp)) -> Self {
        let cleaning = tokio::sync::Mutex::default();
        let disk_full = watch::Sender::default();
        Self { engine, began, cleaning, disk_full }
    }

    /// Returns true while less than 5% of the disk and less than 10 GiB are free.
    #[must_use]
    pub fn disk_full(&self) -> watch::Receiver<bool> {
        self.disk_full.subscribe()
    }

    /// Measures the disk and removes images, until the caller cancels it.
    pub async fn run(&self, needs: &dyn ImageNeeds) {
        let mut link = self.engine.link();
        let mut search_at = Instant::now() + SEARCH_DELAYS.0;
        let mut failures = 0_u32;
        let mut retry_at = Instant::now();
        loop {
            let up = |link: &EngineConnection| matches!(link.status, EngineStatus::Up(_));
            if link.wait_for(up).await.is_err() {
                return;
            }
            let is_nearly_full = self.measure_disk().await >= CLEANING_THRESHOLD;
            let now = Instant::now();
            if !is_nearly_full {
                failures = 0;
                retry_at = now;
            } else if now >= retry_at {
                if self.free_disk(needs).await {
                    failures = 0;
                } else {
                    retry_at = now + backoff(RETRY_DELAYS.0, failures, RETRY_DELAYS.1);
                    failures = failures.saturating_add(1);
                }
            }
            if now >= search_at {
                search_at = now + SEARCH_DELAYS.1;
                self.remove_old_images(needs).await;
            }
            tokio::select! {
                () = tokio::time::sleep(DISK_CHECK_INTERVAL) => {}
                // The image of a new version takes space, and nothing may need an earlier one any more. The search also
                // records that deployments use the images that clients have sent before.
                () = self.engine.image_fetched.notified() => {
                    failures = 0;
                    retry_at = Instant::now();
                    search_at = Instant::now();
                }
            }
        }
    }

    /// Removes the images that nothing needs, or only finds them in a dry run. Returns all images, the removed ones
    /// first. `None` while it is not known what is needed.
    ///
    /// # Errors
    /// The engine cannot list its images.
    pub async fn prune(
        &self,
        needs: &dyn ImageNeeds,
        dry_run: bool,
    ) -> Result<Option<Vec<PrunedImage>>, RuntimeError> {
        let _guard = self.cleaning.lock().await;
        let Some(reviewed) = self.review(needs).await? else { return Ok(None) };
        let mut images = Vec::new();
        for (image, image_use) in reviewed {
            let is_unneeded = matches!(image_use, ImageUse::Unneeded { .. });
            let refusal =
                if is_unneeded && !dry_run { self.remove(needs, &image).await.err() } else { None };
            let EngineImage { id, tags, digests, size_bytes, .. } = image;
            let names = [tags, digests, vec![id]].into_iter().find(|names| !names.is_empty());
            images.push(PrunedImage {
                names: names.unwrap_or_default(),
                size_bytes,
                removed: is_unneeded && refusal.is_none(),
                reason: refusal.unwrap_or_else(|| image_use.to_string()),
            });
        }
        images.sort_by(|a, b| (!a.removed, &a.names).cmp(&(!b.removed, &b.names)));
        Ok(Some(images))
    }

    /// Runs `receive`, which loads an image with this name into the engine, and records the image, so that it can be
    /// removed later.
    ///
    /// # Errors
    /// Those of `receive`.
    pub async fn record<T, E>(
        &self,
        name: &str,
        origin: ImageOrigin,
        receive: impl Future<Output = Result<T, E>>,
    ) -> Result<T, E> {
        self.engine.record_image(name, origin, receive).await
    }

    /// Fetches an image as a replica with this policy would, so that it can be removed later.
    ///
    /// # Errors
    /// Neither another node nor the registry provides the image.
    #[doc(hidden)]
    pub async fn fetch(&self, image: &ImageRef, policy: PullPolicy) -> Result<(), RuntimeError> {
        self.engine.fetch(image, policy, self.now()).await
    }

    /// Returns from where this node has the image with this id. `None` if it has not got it by this name.
    #[must_use]
    pub fn origin(&self, id: &str, name: &str) -> Option<ImageOrigin> {
        let record = self.engine.fetched_images.get(id)?;
        record.names.contains(&full_reference(name)).then_some(record.origin)
    }

    fn now(&self) -> Timestamp {
        self.began.1.after(self.began.0.elapsed())
    }

    /// Returns the used part of the disk in thousandths, or zero if it is not known.
    async fn measure_disk(&self) -> u32 {
        let Ok(Some(space)) = self.engine.runtime.image_disk().await else { return 0 };
        let is_full = space.is_full(*self.disk_full.borrow());
        if self.disk_full.send_if_modified(|known| replace_if_different(known, is_full)) {
            if is_full {
                tracing::warn!(?space, "less than 5% of the container engine's disk is free");
            } else {
                tracing::info!(?space, "the container engine's disk has space again");
            }
        }
        space.used_permille()
    }

    /// Removes unneeded images until the disk has enough space. Returns true when it removed any.
    async fn free_disk(&self, needs: &dyn ImageNeeds) -> bool {
        let _guard = self.cleaning.lock().await;
        let mut has_removed = false;
        for image in self.find_images(needs, FULL_DISK_LIFETIMES).await {
            has_removed |= self.remove(needs, &image).await.is_ok();
            if self.measure_disk().await < CLEANING_TARGET {
                break;
            }
        }
        has_removed
    }

    /// Removes the images that nothing has needed for a long time.
    async fn remove_old_images(&self, needs: &dyn ImageNeeds) {
        let _guard = self.cleaning.lock().await;
        for image in self.find_images(needs, LIFETIMES).await {
            // An image that cannot be removed is found again.
            let _ = self.remove(needs, &image).await;
        }
    }

    /// Returns the images whose time without need is over, in the order in which they are removed.
    async fn find_images(
        &self,
        needs: &dyn ImageNeeds,
        lifetimes: ImageLifetimes,
    ) -> Vec<EngineImage> {
        if self.engine.fetched_images.is_empty() {
            return Vec::new();
        }
        match self.review(needs).await {
            Ok(reviewed) => find_unneeded(reviewed.unwrap_or_default(), lifetimes, self.now()),
            Err(error) => {
                tracing::warn!(%error, "cannot find out which images are not needed");
                Vec::new()
            }
        }
    }

    /// Lists the images with their uses. `None` while it is not known what is needed.
    async fn review(
        &self,
        needs: &dyn ImageNeeds,
    ) -> Result<Option<Vec<(EngineImage, ImageUse)>>, RuntimeError> {
        let images = self.engine.runtime.images().await?;
        // The agent reads the records before it connects to the engine.
        let is_up = matches!(self.engine.link().borrow().status, EngineStatus::Up(_));
        if !is_up {
            return Ok(None);
        }
        let Some(needed) = needs.needed_images() else { return Ok(None) };
        let needed = needed.in_full();
        let now = self.now();
        let records = &self.engine.fetched_images;
        Ok(Some(records.change(|records| review(images, records, &needed, now))))
    }

    /// Removes an image that nothing needed a moment ago. The error is the reason why it stays.
    async fn remove(&self, needs: &dyn ImageNeeds, image: &EngineImage) -> Result<(), String> {
        let Some(needed) = needs.needed_images() else {
            return Err("it is not known any more which images are needed".to_owned());
        };
        // A client may have sent the image again since.
        let record = self.engine.fetched_images.get(&image.id);
        let reason = match &record {
            Some(record) => find_reason(image, record, &needed.in_full()),
            None => Some(ImageUse::NotFetched),
        };
        if let Some(reason) = reason {
            return Err(reason.to_string());
        }
        let names = image.tags.join(" ");
        match self.engine.runtime.remove_image(image).await {
            Err(error) if !error.is_not_found() => {
                tracing::warn!(names, id = image.id, %error, "cannot remove an unneeded image");
                Err(error.to_string())
            }
            _ => {
                tracing::info!(names, id = image.id, "removed an image that nothing needs");
                Ok(())
            }
        }
    }
}
