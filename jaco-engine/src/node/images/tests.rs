//! Tests transfers between the engines in memory of two hosts.

use std::sync::{
    Arc, Weak,
    atomic::{AtomicUsize, Ordering},
};

use futures::{StreamExt as _, TryStreamExt as _, stream};
use jaco_client::ImageTransfer;
use jaco_control::rpc::{IncomingImage, OwnImages as _};
use jaco_model::{
    error::{ApiError, ErrorCode},
    model::{Digest, ImageOrigin, StoredImage},
    pb::{self, image_piece::Piece},
};
use jaco_runtime::{
    RuntimeError,
    container::{ImageRef, TarStream},
    testing::FakeRuntime,
};
use tokio::sync::watch;

use super::EngineImages;

fn incoming(name: &str, image: &StoredImage) -> IncomingImage {
    IncomingImage {
        name: name.to_owned(),
        id: image.id.clone(),
        origin: ImageOrigin::Client,
        transfer: "test".to_owned(),
    }
}

struct Host {
    engine: FakeRuntime,
    images: EngineImages,
    _scratch: tempfile::TempDir,
}

impl Host {
    fn new() -> Self {
        let engine = FakeRuntime::new();
        let scratch = tempfile::tempdir().unwrap();
        let directory = scratch.path().join("images");
        let cleaner = watch::channel(Weak::new()).1;
        let images = EngineImages::new(Arc::new(engine.clone()), directory, cleaner);
        Self { engine, images, _scratch: scratch }
    }

    /// Sends an image to another host. Returns the number of bytes of its layers that were sent.
    async fn give(&self, other: &Self, name: &str) -> usize {
        self.try_give(other, name).await.unwrap()
    }

    async fn try_give(&self, other: &Self, name: &str) -> Result<usize, ApiError> {
        let found = self.images.find(name, "linux/amd64").await.unwrap().unwrap();
        let incoming = incoming(name, &found);
        let missing = other.images.missing(&incoming, &found.layers).await.unwrap();
        let pieces = if missing.has_image {
            stream::iter([Ok(Piece::End(pb::ImageEnd::default()))]).boxed()
        } else {
            let transfer = ImageTransfer {
                layers: found.layers,
                missing: missing.layers,
                received: missing.files,
                compressed: false,
            };
            self.images.send(&found.id, transfer).unwrap()
        };
        let sent = Arc::new(AtomicUsize::new(0));
        let counter = Arc::clone(&sent);
        let counted = pieces.inspect_ok(move |piece| {
            if let Piece::Data(data) = piece {
                counter.fetch_add(data.len(), Ordering::Relaxed);
            }
        });
        other.images.load(&incoming, counted.boxed()).await?;
        Ok(sent.load(Ordering::Relaxed))
    }
}

#[tokio::test]
async fn only_layers_that_the_engine_lacks_are_sent_even_if_it_loads_only_whole_images() {
    for whole in [false, true] {
        let a = Host::new();
        let b = Host::new();
        b.engine.load_only_whole_archives(whole);
        a.engine.build_image("web:1", &[b"base", b"one"]);
        assert_eq!(a.give(&b, "web:1").await, 7);
        let id = a.engine.build_image("web:2", &[b"base", b"second"]);
        assert_eq!(a.give(&b, "web:2").await, 6);
        assert_eq!(a.give(&b, "web:2").await, 0);
        let found = b.images.find("web:2", "").await.unwrap().unwrap();
        assert_eq!((found.id, found.layers.len()), (id, 2));
        assert_eq!(b.images.list().await.unwrap().len(), 2);
    }
}

#[tokio::test]
async fn an_image_with_a_digest_is_found_by_it_on_the_next_host() {
    let a = Host::new();
    let b = Host::new();
    a.engine.build_image("web:1@sha256:00", &[b"base"]);
    a.give(&b, "web:1@sha256:00").await;
    assert!(b.images.find("web:1@sha256:00", "linux/amd64").await.unwrap().is_some());
}

#[tokio::test]
async fn a_host_sends_to_two_others_at_a_time() {
    let host = Host::new();
    // More than waits for a receiver, so a transfer lasts until it is dropped.
    let layer = vec![0_u8; 4 << 20];
    host.engine.build_image("web:1", &[&layer]);
    let image = host.images.find("web:1", "").await.unwrap().unwrap();
    let transfer = || {
        let layers = image.layers.clone();
        let missing = image.layers.iter().copied().collect();
        let transfer = ImageTransfer { layers, missing, ..ImageTransfer::default() };
        host.images.send(&image.id, transfer)
    };
    let _transfers = (transfer().unwrap(), transfer().unwrap());
    assert_eq!(transfer().map(drop).unwrap_err().code, ErrorCode::RateLimited);
}

#[tokio::test]
async fn an_image_that_does_not_fit_leaves_no_files() {
    let a = Host::new();
    let b = Host::new();
    a.engine.build_image("web:1", &[b"base"]);
    let image = a.images.find("web:1", "").await.unwrap().unwrap();
    let incoming = incoming("web:1", &image);
    let received = async || b.images.missing(&incoming, &image.layers).await.unwrap().files.len();

    let file = |size| Piece::File(pb::ImageFile { digest: vec![1; 32], size, offset: 0 });
    let layer = Digest::of(b"base").0.to_vec();
    let first = Piece::File(pb::ImageFile { digest: layer, size: 4, offset: 0 });
    let data = || Piece::Data(b"base".as_slice().into());
    for (size, expected, left) in
        [(4, ErrorCode::ValidationFailed, 2), (1 << 60, ErrorCode::DiskFull, 0)]
    {
        let pieces = [first.clone(), data(), file(size)].map(Ok);
        let error = b.images.load(&incoming, stream::iter(pieces).boxed()).await.unwrap_err();
        assert_eq!((error.code, received().await), (expected, left));
    }

    // The files fit, but the engine has too little space to load them.
    b.engine.set_disk(1);
    let error = a.try_give(&b, "web:1").await.unwrap_err();
    assert_eq!((error.code, received().await), (ErrorCode::DiskFull, 0));
}

#[tokio::test]
async fn a_host_sends_no_image_whose_copy_would_fill_its_disk() {
    let host = Host::new();
    host.engine.build_image("web:1", &[b"base"]);
    let image = host.images.find("web:1", "").await.unwrap().unwrap();
    for (disk, is_sent) in [(2, true), (1, false)] {
        host.engine.set_disk(disk);
        let transfer = ImageTransfer { layers: image.layers.clone(), ..ImageTransfer::default() };
        let pieces: Vec<_> = host.images.send(&image.id, transfer).unwrap().collect().await;
        assert_eq!(pieces.iter().all(Result::is_ok), is_sent, "{pieces:?}");
    }
}

/// An engine that cannot export images.
struct WithoutExport(FakeRuntime);

#[async_trait::async_trait]
impl jaco_runtime::Delegate for WithoutExport {
    fn inner(&self) -> &dyn jaco_runtime::ContainerRuntime {
        &self.0
    }
    async fn save_image(&self, _: &ImageRef) -> Result<TarStream, RuntimeError> {
        Err(RuntimeError::Refused { status: 500, message: "content not found".to_owned() })
    }
}

fn host_without_export() -> Host {
    let mut host = Host::new();
    host.images.runtime = Arc::new(WithoutExport(host.engine.clone()));
    host
}

#[tokio::test]
async fn received_layers_are_passed_on_without_an_export_until_they_are_trimmed() {
    let a = Host::new();
    let b = host_without_export();
    let c = Host::new();
    for (name, top, bytes) in [("web:1", &b"one"[..], 7), ("web:2", b"second", 6)] {
        a.engine.build_image(name, &[b"base", top]);
        assert_eq!((a.give(&b, name).await, b.give(&c, name).await), (bytes, bytes));
    }
    assert_eq!(c.give(&Host::new(), "web:2").await, 10, "the engine has what is not kept");
    b.images.trim_kept(std::time::Duration::ZERO).await;
    assert_eq!(b.try_give(&Host::new(), "web:1").await.unwrap_err().code, ErrorCode::EngineError);
}

#[tokio::test]
async fn the_sender_is_asked_for_layers_that_the_engine_cannot_export() {
    let a = Host::new();
    let b = host_without_export();
    b.engine.load_only_whole_archives(true).build_image("db:1", &[b"base", b"db"]);
    a.engine.build_image("web:1", &[b"base", b"one"]);
    assert_eq!(a.try_give(&b, "web:1").await.unwrap_err().code, ErrorCode::ContentMissing);
    assert_eq!(a.give(&b, "web:1").await, 4, "the first attempt has sent the other layer");
}
