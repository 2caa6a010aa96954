//! Keeps the images that no registry has beside the backups of the cluster, so that a recovery
//! needs no build.
//!
//! Each build is a snapshot in the repository `<target>/<cluster>/_images`, and is stored once. A
//! restored cluster adds `.<incarnation>`, as for volumes. Each backup leaves a list of the
//! snapshots that it needs in `needed/`, and a snapshot stays while one of these has it.

use std::{
    collections::{BTreeMap, BTreeSet},
    io::{self, BufWriter},
    sync::Arc,
};

use futures::{StreamExt as _, TryStreamExt as _};
use jaco_control::{
    admission::names_one_build,
    rpc::{fetch_image, list_unregistered_images},
};
use jaco_model::{
    error::{ApiError, ErrorCode},
    model::{BackupSettings, BackupTarget, Digest, StoredImage, Timestamp, runs_on},
};
use jaco_runtime::container::ImageRef;
use jaco_volumes::{
    Cancellation, CopyError,
    backup::{BackupSnapshot, BackupStore, DownloadBudget, Repository, RepositoryWriter},
};
use serde::{Deserialize, Serialize};
use tokio::task::spawn_blocking;
use tokio_util::{
    io::{ReaderStream, StreamReader},
    sync::CancellationToken,
};
use x25519_dalek::StaticSecret;

use super::{BackupTargets, StoreUser};
use crate::node::transfers::{BlockingStream, admit_recipients};

/// No deployment can have this name.
const OWNER: &str = "_images";
const NEEDED: &str = "needed";
const CHUNK_BYTES: usize = 64 << 10;

/// The description of a snapshot. Its fields are a stored format.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
struct BackedUpImage {
    name: String,
    platform: String,
    /// With `created`, they tell the builds of one name apart. Ids differ between engines.
    layers: Vec<Digest>,
    created: Option<Timestamp>,
}

impl BackedUpImage {
    fn new(name: &str, build: &StoredImage) -> Self {
        let StoredImage { platform, layers, created, .. } = build.clone();
        Self { name: name.to_owned(), platform, layers, created }
    }

    fn to_reference(&self) -> ImageRef {
        ImageRef { name: self.name.clone(), platform: Some(self.platform.clone()) }
    }
}

/// A repository of images. Dropping it cancels its work.
struct ImageRepository {
    repository: Repository,
    store: Arc<dyn BackupStore>,
    cancellation: Cancellation,
}

impl Drop for ImageRepository {
    fn drop(&mut self) {
        self.cancellation.cancel();
    }
}

fn fail(cause: impl ToString) -> ApiError {
    ApiError::new(ErrorCode::BackupFailed, cause.to_string())
}

impl ImageRepository {
    async fn run<T: Send + 'static>(
        &self,
        job: impl FnOnce(Repository) -> Result<T, CopyError> + Send + 'static,
    ) -> Result<T, ApiError> {
        let repository = self.repository.clone();
        spawn_blocking(move || job(repository)).await.map_err(fail)?.map_err(fail)
    }

    /// Lists the images whose snapshots can be read, by the ids of these.
    async fn list(&self) -> Result<BTreeMap<String, BackedUpImage>, ApiError> {
        let describe = |snapshot: BackupSnapshot| {
            Some((snapshot.id, serde_json::from_value(snapshot.description).ok()?))
        };
        let snapshots = self.run(|repository| repository.snapshots()).await?;
        Ok(snapshots.into_iter().flatten().filter_map(describe).collect())
    }
}

/// Records the snapshots that a backup needs, and returns those of the newest `keep` backups.
fn record_needs(
    store: &dyn BackupStore,
    now: Timestamp,
    needed: &BTreeSet<String>,
    keep: u32,
) -> io::Result<BTreeSet<String>> {
    store.write(&format!("{NEEDED}/{:020}", now.0), &serde_json::to_vec(needed)?)?;

    let mut kept = needed.clone();
    for (age, name) in store.list(NEEDED)?.into_keys().rev().enumerate() {
        let path = format!("{NEEDED}/{name}");
        if age < keep as usize {
            kept.extend(serde_json::from_slice::<Vec<String>>(&store.read(&path, None)?)?);
        } else {
            store.remove(&path)?;
        }
    }
    Ok(kept)
}

impl BackupTargets {
    fn open_images(
        &self,
        target: &BackupTarget,
        name: &str,
        user: impl FnOnce(Cancellation) -> StoreUser,
    ) -> Result<ImageRepository, ApiError> {
        let cancellation = Cancellation::default();
        let location = target.join(&format!("{}/{name}", self.membership.cluster));
        let store = self.open(&location)?.into_store(user(cancellation.clone()));

        let secret = self.derive_secret("repository", OWNER)?;
        let mut repository = Repository::new(Arc::clone(&store), &secret, &self.data_dir)
            .with_cancellation(cancellation.clone());
        if matches!(target, BackupTarget::Bucket(_)) {
            let percent = self.membership.state.newest().backup_settings().volume_download_percent;
            let budget = DownloadBudget::new(percent, self.api.clock.now().to_system_time());
            repository = repository.with_download_budget(budget);
        }
        Ok(ImageRepository { repository, store, cancellation })
    }

    /// Stores the builds that the target lacks, and deletes those that no kept backup needs.
    pub(super) async fn back_up_images(&self, settings: &BackupSettings) -> Result<(), ApiError> {
        let images = list_unregistered_images(&self.api, &self.membership).await?;
        let Some(target) = settings.target.as_ref() else { return Ok(()) };
        if images.values().all(Vec::is_empty) {
            return Ok(());
        }

        let name = match self.membership.state.newest().incarnation() {
            0 => OWNER.to_owned(),
            incarnation => format!("{OWNER}.{incarnation}"),
        };
        let repository = self.open_images(target, &name, StoreUser::Transfer)?;
        let stored = repository.list().await?;

        let mut needed = BTreeSet::new();
        // One image that cannot be exported must not cost the others their backups.
        let mut failure = None;
        for (name, builds) in &images {
            // The nodes that have it may be down.
            if builds.is_empty() {
                let known = stored.iter().filter(|(_, image)| image.name == *name);
                needed.extend(known.map(|(id, _)| id.clone()));
            }

            for image in builds.iter().map(|build| BackedUpImage::new(name, build)) {
                let id = match stored.iter().find(|(_, known)| **known == image) {
                    Some((id, _)) => Ok(id.clone()),
                    None => self.store_image(&repository, image, settings).await,
                };
                match id {
                    Ok(id) => drop(needed.insert(id)),
                    Err(error) => failure = Some(fail(format!("{name}: {}", error.message))),
                }
            }
        }
        if let Some(error) = failure {
            return Err(error);
        }

        let store = Arc::clone(&repository.store);
        let now = self.api.clock.now();
        let keep = settings.keep;
        let holder = format!("node {}", self.api.node);
        let pruning = repository.run(move |repository| {
            let kept = record_needs(&*store, now, &needed, keep)?;
            let outdated: Vec<_> = stored.into_keys().filter(|id| !kept.contains(id)).collect();
            if !outdated.is_empty() {
                let mut writer = RepositoryWriter::lock(repository, &holder, 0)?;
                writer.expire(&outdated)?;
            }
            Ok(())
        });
        pruning.await
    }

    /// Writes a snapshot of an image, and returns its id.
    async fn store_image(
        &self,
        repository: &ImageRepository,
        image: BackedUpImage,
        settings: &BackupSettings,
    ) -> Result<String, ApiError> {
        let reference = image.to_reference();
        let own = self.runtime.stored_image(&reference).await.map_err(fail)?;
        if own.is_none_or(|local| BackedUpImage::new(&image.name, &local) != image) {
            let wanted = (image.name.as_str(), Some(image.platform.as_str()));
            fetch_image(&self.api, &self.membership, wanted, None).await?;
        }

        // The thread blocks on the archive, which must therefore fail when this future ends.
        let ended = CancellationToken::new();
        let _end = ended.clone().drop_guard();
        let archive = self.runtime.save_image(&reference).await.map_err(fail)?;
        let archive = archive.map_err(io::Error::other).take_until(ended.clone().cancelled_owned());
        let archive = BlockingStream::new(StreamReader::new(archive.boxed()));

        let holder = format!("node {}", self.api.node);
        let exchange_key = StaticSecret::from(*self.derive_secret("exchange", OWNER)?);
        let recipients = settings.recipients.clone();
        let now = self.api.clock.now();
        let writing = repository.run(move |repository| {
            let mut writer = RepositoryWriter::lock(repository.clone(), &holder, 0)?;
            admit_recipients(&repository, &exchange_key, &recipients)?;
            writer.store_stream("image.tar", archive, |_| ())?;
            if ended.is_cancelled() {
                return Err(CopyError::Cancelled);
            }
            Ok(writer.commit(now.to_system_time(), serde_json::json!(image))?.id)
        });

        let id = writing.await?;
        tracing::info!(image = reference.name, snapshot = id, "backed up an image");
        Ok(id)
    }

    /// Loads an image from the backups into the engine. Returns false if they do not have it.
    pub(in crate::node) async fn restore_image(&self, wanted: &ImageRef) -> Result<bool, ApiError> {
        let state = self.membership.state.newest();
        let Some(target) = &state.backup_settings().target else { return Ok(false) };
        // Another tag may have moved since the backup, unless the whole state is from then.
        let is_certain = names_one_build(&wanted.name) || state.incarnation() > 0;
        if wanted.name.contains('@') || !is_certain {
            return Ok(false);
        }

        let own = state.node(self.membership.id).map(|node| node.facts.platform.clone());
        let platform = wanted.platform.clone().or(own).unwrap_or_default();
        let directory = target.join(&self.membership.cluster.to_string());

        let mut builds = Vec::new();
        for name in self.open(&directory)?.list("").await? {
            let Some(suffix) = name.strip_prefix(OWNER) else { continue };
            // A later incarnation is a cluster that was restored from this one.
            if suffix.trim_start_matches('.').parse().unwrap_or(0) > state.incarnation() {
                continue;
            }
            for (id, image) in
                self.open_images(target, &name, |_| StoreUser::Command)?.list().await?
            {
                if image.name == wanted.name && runs_on(&image.platform, &platform) {
                    builds.push((image.created, name.clone(), id));
                }
            }
        }

        let Some((_, name, id)) = builds.into_iter().max() else { return Ok(false) };
        tracing::info!(image = wanted.name, snapshot = id, "restoring an image from its backup");
        self.load_image(&self.open_images(target, &name, StoreUser::Transfer)?, id).await?;
        Ok(true)
    }

    async fn load_image(&self, repository: &ImageRepository, id: String) -> Result<(), ApiError> {
        let (writer, reader) = tokio::io::duplex(4 * CHUNK_BYTES);
        let mut writer = BufWriter::with_capacity(CHUNK_BYTES, BlockingStream::new(writer));
        let reading = repository
            .run(move |repository| repository.read_stream(&repository.snapshot(&id)?, &mut writer));
        let loading =
            self.runtime.load_image(ReaderStream::with_capacity(reader, CHUNK_BYTES).boxed());

        // If both fail, the engine has usually just seen the archive end early.
        match tokio::join!(reading, loading) {
            (Err(error), Err(_)) => Err(error),
            (_, loaded) => loaded.map_err(fail),
        }
    }
}

#[cfg(test)]
mod tests {
    use jaco_volumes::backup::DirectoryStore;

    use super::*;

    #[test]
    fn an_image_is_needed_while_one_of_the_kept_backups_has_it() {
        let directory = tempfile::tempdir().unwrap();
        let store = DirectoryStore(directory.path().to_owned());
        let back_up = |at, snapshot: &str| {
            let needed = record_needs(&store, Timestamp(at), &[snapshot.to_owned()].into(), 2);
            Vec::from_iter(needed.unwrap())
        };

        assert_eq!(back_up(9, "a"), ["a"]);
        assert_eq!(back_up(10, "b"), ["a", "b"]);
        assert_eq!(back_up(11, "c"), ["b", "c"]);
        assert_eq!(store.list(NEEDED).unwrap().len(), 2);
    }
}
