//! Images with layers in the engine in memory: it saves and loads them. Of the images that it pulls, only those that have
//! a digest at their registry have layers.

use std::{
    collections::{BTreeMap, BTreeSet},
    io::{self, Read as _},
};

use bytes::Bytes;
use futures::{StreamExt as _, stream};
use jaco_model::model::{Digest, Timestamp, layers_in_config, runs_on};
use serde_json::{Value, json};

use super::FakeRuntime;
use crate::container::{ImageRef, RuntimeError, StoredImage, TarSource, TarStream, loaded_name};

/// Platform of every image.
const PLATFORM: &str = "linux/amd64";
/// Size of the pieces of an archive.
const PIECE_BYTES: usize = 16 << 10;

/// The images with layers.
#[derive(Default)]
pub(super) struct LayeredImages {
    /// Configurations, by id of the image.
    configs: BTreeMap<String, Vec<u8>>,
    /// Contents of the layers.
    layers: BTreeMap<Digest, Vec<u8>>,
    /// Ids, by name of the image.
    names: BTreeMap<String, String>,
    /// Names with a digest, by id of the image. Only images from a registry have them, as in Docker's own store.
    digests: BTreeMap<String, BTreeSet<String>>,
    /// True when an archive must contain every layer.
    whole_archives: bool,
}

impl LayeredImages {
    pub(super) fn forget_name(&mut self, name: &str) {
        self.names.remove(&loaded_name(name));
    }

    /// Returns the id of the image with this name, if it has layers.
    pub(super) fn id_of(&self, name: &str) -> Option<String> {
        self.names.get(&loaded_name(name)).cloned()
    }

    /// Adds the build that a registry has under this digest.
    pub(super) fn add_pulled(&mut self, name: &str, digest: &str, built_at: Timestamp) {
        let layer = Digest::of(digest.as_bytes());
        self.layers.insert(layer, digest.as_bytes().to_vec());
        let config = json!({
            "created": built_at.to_string(),
            "rootfs": {"type": "layers", "diff_ids": [format!("sha256:{layer}")]},
        });
        let tagged = loaded_name(name);
        let repository = tagged.rsplit_once(':').map_or(tagged.as_str(), |(name, _)| name);
        let with_digest = format!("{repository}@{digest}");
        let id = self.add(config.to_string().into_bytes(), &[tagged]);
        self.digests.entry(id).or_default().insert(with_digest);
    }

    /// Finds an image by its name or id.
    fn find(&self, name: &str) -> Option<StoredImage> {
        self.describe(self.names.get(&loaded_name(name)).map_or(name, String::as_str))
    }

    fn describe(&self, id: &str) -> Option<StoredImage> {
        let config = self.configs.get(id)?;
        let details: Value = serde_json::from_slice(config).ok()?;
        let layers = layers_in_config(config)?;
        let names = self.names.iter().filter(|(_, other)| *other == id);
        Some(StoredImage {
            id: id.to_owned(),
            names: names.map(|(name, _)| name.clone()).collect(),
            platform: PLATFORM.to_owned(),
            size: layers.iter().map(|layer| self.layers[layer].len() as u64).sum(),
            created: details["created"].as_str().and_then(|at| at.parse().ok()),
            layers,
            digests: self.digests.get(id).into_iter().flatten().cloned().collect(),
        })
    }

    /// Packs an image like Docker since version 25.
    fn pack(&self, image: &StoredImage) -> io::Result<Vec<u8>> {
        let path = |digest: &Digest| format!("blobs/sha256/{digest}");
        let config = &self.configs[&image.id];
        let config_path = path(&Digest::of(config));
        let layers: Vec<String> = image.layers.iter().map(path).collect();
        let manifest =
            json!([{"Config": config_path, "RepoTags": image.names, "Layers": layers}]).to_string();
        let contents = image.layers.iter().map(|layer| self.layers[layer].as_slice());
        let files = layers.iter().map(String::as_str).zip(contents);
        let documents =
            [(config_path.as_str(), config.as_slice()), ("manifest.json", manifest.as_bytes())];
        let mut tar = tar::Builder::new(Vec::new());
        for (path, content) in files.chain(documents) {
            let mut header = tar::Header::new_gnu();
            header.set_size(content.len() as u64);
            tar.append_data(&mut header, path, content)?;
        }
        tar.into_inner()
    }

    /// Adds the image of an archive. Returns its names.
    fn unpack(&mut self, archive: &[u8]) -> Result<Vec<String>, String> {
        let mut files = BTreeMap::new();
        for entry in tar::Archive::new(archive).entries().map_err(|e| e.to_string())? {
            let mut entry = entry.map_err(|e| e.to_string())?;
            let path = String::from_utf8_lossy(&entry.path_bytes()).into_owned();
            let mut content = Vec::new();
            entry.read_to_end(&mut content).map_err(|e| e.to_string())?;
            files.insert(path, content);
        }
        let file = |path: &Value| files.get(path.as_str().unwrap_or_default());
        let manifest = file(&json!("manifest.json")).map(Vec::as_slice).unwrap_or_default();
        let manifest: Value = serde_json::from_slice(manifest).map_err(|e| e.to_string())?;
        let image = &manifest[0];
        let config = file(&image["Config"]).ok_or("the configuration is missing")?;
        let digests = layers_in_config(config).ok_or("the configuration is invalid")?;
        let paths = image["Layers"].as_array().map(Vec::as_slice).unwrap_or_default();
        if paths.len() != digests.len() {
            return Err("the number of layers differs from the configuration".to_owned());
        }
        for (digest, path) in digests.iter().zip(paths) {
            match file(path) {
                Some(content) if Digest::of(content) == *digest => {
                    self.layers.insert(*digest, content.clone());
                }
                None if !self.whole_archives && self.layers.contains_key(digest) => {}
                _ => return Err(format!("layer {digest} is missing or another one")),
            }
        }
        let names = image["RepoTags"].as_array().into_iter().flatten().filter_map(Value::as_str);
        let names: Vec<String> = names.map(str::to_owned).collect();
        self.add(config.clone(), &names);
        Ok(names)
    }

    /// Returns the id of the image.
    fn add(&mut self, config: Vec<u8>, names: &[String]) -> String {
        let id = format!("sha256:{}", Digest::of(&config));
        self.names.extend(names.iter().map(|name| (name.clone(), id.clone())));
        self.configs.insert(id.clone(), config);
        id
    }
}

impl FakeRuntime {
    /// Adds an image with these layers, from the lowest one. Another image loses the name. Returns its id.
    pub fn build_image(&self, name: &str, layers: &[&[u8]]) -> String {
        let digests: Vec<Digest> = layers.iter().map(|layer| Digest::of(layer)).collect();
        let diff_ids: Vec<String> =
            digests.iter().map(|digest| format!("sha256:{digest}")).collect();
        let config = json!({
            "created": self.now().to_string(),
            "os": "linux",
            "architecture": "amd64",
            "rootfs": {"type": "layers", "diff_ids": diff_ids},
        });
        self.add_image(name);
        let mut world = self.lock();
        let contents = layers.iter().map(|layer| layer.to_vec());
        world.layered_images.layers.extend(digests.into_iter().zip(contents));
        world.layered_images.add(config.to_string().into_bytes(), &[loaded_name(name)])
    }

    /// Sets whether the engine loads only archives with all layers, like the image store of containerd.
    pub fn load_only_whole_archives(&self, whole: bool) -> &Self {
        self.lock().layered_images.whole_archives = whole;
        self
    }

    pub(super) fn find_layered_image(
        &self,
        image: &ImageRef,
    ) -> Result<Option<StoredImage>, RuntimeError> {
        let world = self.lock();
        world.check_reachable()?;
        let fits = |found: &StoredImage| {
            image.platform.as_ref().is_none_or(|wanted| runs_on(wanted, &found.platform))
        };
        Ok(world.layered_images.find(&image.name).filter(fits))
    }

    pub(super) fn all_layered_images(&self) -> Result<Vec<StoredImage>, RuntimeError> {
        let world = self.lock();
        world.check_reachable()?;
        let images = &world.layered_images;
        Ok(images.configs.keys().filter_map(|id| images.describe(id)).collect())
    }

    pub(super) fn add_name(&self, id: &str, name: &str) -> Result<(), RuntimeError> {
        let mut world = self.lock();
        world.check_reachable()?;
        let Some(image) = world.layered_images.find(id) else {
            return Err(RuntimeError::NotFound { message: format!("No such image: {id}") });
        };
        world.layered_images.names.insert(name.to_owned(), image.id);
        drop(world);
        self.add_image(name);
        Ok(())
    }

    pub(super) fn save(&self, image: &ImageRef) -> Result<TarStream, RuntimeError> {
        let Some(found) = self.find_layered_image(image)? else {
            let message = format!("No such image: {}", image.name);
            return Err(RuntimeError::NotFound { message });
        };
        let archive = self.lock().layered_images.pack(&found);
        let archive =
            archive.map_err(|source| RuntimeError::Files { operation: "pack", source })?;
        let pieces: Vec<_> =
            archive.chunks(PIECE_BYTES).map(|piece| Ok(Bytes::copy_from_slice(piece))).collect();
        Ok(stream::iter(pieces).boxed())
    }

    pub(super) async fn load(&self, mut archive: TarSource) -> Result<(), RuntimeError> {
        let mut bytes = Vec::new();
        while let Some(piece) = archive.next().await {
            let piece = piece.map_err(|e| RuntimeError::BrokenOff { source: e.into() })?;
            bytes.extend_from_slice(&piece);
        }
        let mut world = self.lock();
        world.check_reachable()?;
        let names = world.layered_images.unpack(&bytes);
        drop(world);
        let names = names.map_err(|message| RuntimeError::Refused { status: 500, message })?;
        for name in &names {
            self.add_image(name);
        }
        Ok(())
    }

    pub(super) fn completes_layered_images(&self) -> bool {
        !self.lock().layered_images.whole_archives
    }
}
