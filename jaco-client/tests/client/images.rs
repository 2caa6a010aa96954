//! Pushes images to a cluster in memory.

use std::{
    io::Cursor,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
};

use jaco_client::{Error, PushedImage, testing::FakeCluster};
use jaco_model::model::{Digest, ImageName, StoredImage};

/// An image in a local engine, with the archive in which the engine saves it.
struct SavedImage {
    image: StoredImage,
    archive: Vec<u8>,
    opened: Arc<AtomicUsize>,
}

impl SavedImage {
    fn new(id: &str, contents: &[Vec<u8>]) -> Self {
        let layers: Vec<Digest> = contents.iter().map(|layer| Digest::of(layer)).collect();
        let ids: Vec<String> = layers.iter().map(|layer| format!("sha256:{layer}")).collect();
        let config = format!(r#"{{"rootfs": {{"diff_ids": {ids:?}}}}}"#);
        let path = |digest: &Digest| format!("blobs/sha256/{digest}");
        let paths: Vec<String> = layers.iter().map(path).collect();
        let manifest = format!(r#"[{{"Config": "config.json", "Layers": {paths:?}}}]"#);
        let mut tar = tar::Builder::new(Vec::new());
        let documents =
            [("config.json", config.as_bytes()), ("manifest.json", manifest.as_bytes())];
        let files = paths.iter().map(String::as_str).zip(contents.iter().map(Vec::as_slice));
        for (path, content) in files.chain(documents) {
            let mut header = tar::Header::new_gnu();
            header.set_size(content.len() as u64);
            tar.append_data(&mut header, path, content).unwrap();
        }
        let id = id.to_owned();
        let platform = "linux/amd64".to_owned();
        let image = StoredImage { id, platform, layers, ..StoredImage::default() };
        Self { image, archive: tar.into_inner().unwrap(), opened: Arc::default() }
    }

    async fn push(&self, fake: &FakeCluster) -> Result<PushedImage, Error> {
        let name: ImageName = "web:1".parse().unwrap();
        let archive = self.archive.clone();
        let opened = Arc::clone(&self.opened);
        let open = move || {
            opened.fetch_add(1, Ordering::Relaxed);
            Ok(Cursor::new(archive.clone()))
        };
        fake.client().push_image(&name, &self.image, |_| None, open, |_| ()).await
    }
}

/// Returns bytes that cannot be compressed.
fn noise(seed: u8, length: usize) -> Vec<u8> {
    let blocks = (0..length.div_ceil(32)).flat_map(|block| {
        let seed = [&[seed][..], &block.to_be_bytes()].concat();
        Digest::of(&seed).0
    });
    blocks.take(length).collect()
}

#[tokio::test]
async fn only_what_the_cluster_lacks_is_sent() {
    let fake = FakeCluster::default();
    let first = SavedImage::new("one", &[noise(1, 600_000), noise(2, 5000)]);
    let pushed = first.push(&fake).await.unwrap();
    assert_eq!((pushed.name.as_str(), pushed.sent_bytes), ("web:1", 605_000));
    // The same image again, and one with another layer on top.
    assert_eq!(first.push(&fake).await.unwrap().sent_bytes, 0);
    assert_eq!(first.opened.load(Ordering::Relaxed), 1, "an image that is there is not even read");
    let second = SavedImage::new("two", &[noise(1, 600_000), noise(3, 7000)]);
    assert_eq!(second.push(&fake).await.unwrap().sent_bytes, 7000);
}

#[tokio::test]
async fn an_interrupted_push_continues_where_it_was() {
    let fake = FakeCluster::default();
    fake.edit(|t| t.push_breaks_after = Some(400_000));
    let layer = noise(1, 1_000_000);
    let image = SavedImage::new("one", std::slice::from_ref(&layer));
    let pushed = image.push(&fake).await.unwrap();
    let received = fake.read(|t| t.image_files[&Digest::of(&layer).0.to_vec()].clone());
    assert!(received == layer, "{} of {} bytes", received.len(), layer.len());
    // The first attempt may have counted everything, the second one has sent the rest.
    assert!(pushed.sent_bytes <= 1_600_000, "{}", pushed.sent_bytes);
    assert_eq!(image.opened.load(Ordering::Relaxed), 2);
}

#[tokio::test]
async fn an_archive_that_cannot_be_read_is_reported_as_that() {
    let fake = FakeCluster::default();
    let mut image = SavedImage::new("one", &[noise(1, 100_000)]);
    image.archive.truncate(50_000);
    let error = image.push(&fake).await.unwrap_err();
    assert!(matches!(error, Error::Archive { .. }), "{error:?}");
}
