//! Shares the layers of large images while this node's engine is still loading them.

use std::{
    collections::BTreeSet,
    fs::File,
    sync::{Arc, Mutex, Weak},
};

use jaco_client::ImageLayers;
use jaco_control::rpc::IncomingImage;
use jaco_model::{
    model::{Digest, StoredImage, parse_engine_digest, runs_on},
    sync::LockExt as _,
};
use serde_json::Value;

use super::archive::LoadedImage;

/// An engine loads smaller layers before another node has fetched them.
const MIN_SHARED_BYTES: u64 = 16 << 20;

/// An image whose missing layers have been received. It is shared until it is dropped.
pub(super) struct ArrivingImage {
    /// The name of its build.
    pub(super) name: String,
    description: StoredImage,
    layers: ImageLayers,
}

impl ArrivingImage {
    /// Returns `None` if the image cannot be described. Other nodes then get it after the load.
    fn open(incoming: &IncomingImage, image: &LoadedImage) -> Option<Self> {
        let mut layers = ImageLayers { config: image.config.clone(), ..ImageLayers::default() };
        let mut size = 0;
        for (layer, path) in &image.files {
            let blob = image.blobs.get(layer)?;
            let digest = parse_engine_digest(blob["digest"].as_str()?)?;
            size += blob["size"].as_u64()?;
            layers.files.insert(*layer, (digest, Arc::new(File::open(path).ok()?)));
        }

        let config: Value = serde_json::from_slice(&image.config).ok()?;
        let description = StoredImage {
            id: image.id(),
            platform: format!("{}/{}", config["os"].as_str()?, config["architecture"].as_str()?),
            layers: image.layers.clone(),
            size,
            created: config["created"].as_str().and_then(|time| time.parse().ok()),
            ..StoredImage::default()
        };
        let name = incoming.name_build(&description.layers, description.created)?;
        Some(Self { name, description, layers })
    }
}

#[derive(Default)]
pub(super) struct ArrivingImages(Mutex<Vec<Weak<ArrivingImage>>>);

impl ArrivingImages {
    /// Shares an image if that saves time.
    pub(super) fn share(
        &self,
        incoming: &IncomingImage,
        image: &LoadedImage,
    ) -> Option<Arc<ArrivingImage>> {
        let arriving = Arc::new(ArrivingImage::open(incoming, image)?);
        if arriving.description.size < MIN_SHARED_BYTES {
            return None;
        }

        let mut shared = self.0.lock_anyway();
        shared.retain(|other| other.strong_count() > 0);
        shared.push(Arc::downgrade(&arriving));
        Some(arriving)
    }

    /// Describes an image by its name or id. An empty platform means any.
    pub(super) fn describe(&self, name: &str, platform: &str) -> Option<StoredImage> {
        let description = self.find(name)?.description.clone();
        runs_on(&description.platform, platform).then_some(description)
    }

    /// Returns the layers of an image, if all wanted ones were received.
    pub(super) fn open(&self, id: &str, wanted: &BTreeSet<Digest>) -> Option<ImageLayers> {
        let layers = self.find(id)?.layers.clone();
        wanted.iter().all(|layer| layers.files.contains_key(layer)).then_some(layers)
    }

    fn find(&self, name: &str) -> Option<Arc<ArrivingImage>> {
        let shared = self.0.lock_anyway();
        let mut images = shared.iter().filter_map(Weak::upgrade);
        images.find(|image| image.name == name || image.description.id == name)
    }
}
