//! Keeps the layers that this node has received, so that it passes them on without exporting the
//! image from its engine.
//!
//! This is a cache: whatever it lacks is read from the engine. Each image has a directory, named
//! after its id in the engine. Layer files stay for a day at most. The small list of the image's
//! blobs stays as long as the image. All methods block.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs::{self, File},
    io::{self, Read as _},
    path::{Path, PathBuf},
    sync::{Arc, Mutex},
    time::{Duration, Instant},
};

use jaco_client::ImageLayers;
use jaco_model::{
    model::{Digest, parse_engine_digest},
    sync::LockExt as _,
};
use serde_json::{Value, json};

use super::{archive::LoadedImage, received::free_bytes};

/// The start of the names of the directories.
pub(super) const PREFIX: &str = "kept-";
/// The time for which layer files stay.
pub(super) const LAYER_LIFETIME: Duration = Duration::from_secs(24 * 3600);
/// Layer files take at most this fraction of the free disk space.
const FREE_SPACE_DIVISOR: u64 = 10;

/// The OCI descriptors of layer files, by the digests of the uncompressed layers.
pub(super) type Blobs = BTreeMap<Digest, Value>;

/// Returns the OCI descriptor of a layer file that is named after its digest.
pub(super) fn describe_blob(path: &Path) -> io::Result<Value> {
    let file = File::open(path)?;
    let mut magic = Vec::new();
    (&file).take(4).read_to_end(&mut magic)?;
    let compression = match magic[..] {
        [0x1f, 0x8b, ..] => "+gzip",
        [0x28, 0xb5, 0x2f, 0xfd] => "+zstd",
        _ => "",
    };
    Ok(json!({
        "mediaType": format!("application/vnd.oci.image.layer.v1.tar{compression}"),
        "digest": format!("sha256:{}", path.file_name().unwrap_or_default().display()),
        "size": file.metadata()?.len(),
    }))
}

pub(super) struct KeptImages {
    directory: PathBuf,
    /// The directories that have files, the oldest first. Files of earlier processes do not count:
    /// they were never synced.
    filled: Mutex<Vec<FilledDirectory>>,
}

struct FilledDirectory {
    path: PathBuf,
    since: Instant,
    bytes: u64,
}

impl KeptImages {
    pub(super) fn new(directory: PathBuf) -> Self {
        Self { directory, filled: Mutex::default() }
    }

    fn path(&self, id: &str) -> PathBuf {
        self.directory.join(format!("{PREFIX}{}", Digest::of(id.as_bytes())))
    }

    /// Returns the free space on the disk.
    pub(super) fn free_bytes(&self) -> u64 {
        self.directory.ancestors().find_map(|path| free_bytes(path).ok()).unwrap_or_default()
    }

    /// Takes over the files of an image that the engine has under this id.
    pub(super) fn keep(&self, id: &str, image: &LoadedImage) -> io::Result<()> {
        let path = self.path(id);

        let mut filled = self.filled.lock_anyway();
        if filled.iter().any(|other| other.path == path) {
            return Ok(());
        }
        let files = path.join("files");
        let mut bytes = 0;
        for directory in [&self.directory, &path, &files] {
            jaco_durable::create_private_directory(directory)?;
        }
        for (layer, file) in &image.files {
            bytes += fs::metadata(file)?.len();
            fs::rename(file, files.join(layer.to_string()))?;
        }
        fs::write(files.join("config"), &image.config)?;
        fs::write(path.join("blobs.json"), serde_json::to_vec(&image.blobs)?)?;

        filled.push(FilledDirectory { path, since: Instant::now(), bytes });
        drop(filled);
        self.trim(LAYER_LIFETIME, None)
    }

    /// Returns the blobs that the engine is known to have for an image.
    pub(super) fn blobs(&self, id: &str) -> Option<Blobs> {
        serde_json::from_slice(&fs::read(self.path(id).join("blobs.json")).ok()?).ok()
    }

    /// Opens layers of an image, if all of them are here.
    pub(super) fn open(&self, id: &str, layers: &BTreeSet<Digest>) -> Option<ImageLayers> {
        let path = self.path(id);
        let blobs = self.blobs(id)?;
        let is_filled = self.filled.lock_anyway().iter().any(|entry| entry.path == path);
        if !is_filled {
            return None;
        }

        let files = path.join("files");
        let open = |layer: &Digest| {
            let digest = parse_engine_digest(blobs.get(layer)?["digest"].as_str()?)?;
            let file = File::open(files.join(layer.to_string())).ok()?;
            Some((*layer, (digest, Arc::new(file))))
        };
        Some(ImageLayers {
            config: fs::read(files.join("config")).ok()?,
            files: layers.iter().map(open).collect::<Option<_>>()?,
        })
    }

    /// Deletes the files that are older than `lifetime` or exceed the limit, and everything about
    /// images other than `ids`.
    pub(super) fn trim(&self, lifetime: Duration, ids: Option<Vec<String>>) -> io::Result<()> {
        let existing: Option<BTreeSet<_>> =
            ids.map(|ids| ids.iter().map(|id| self.path(id)).collect());
        let exists = |path: &PathBuf| existing.as_ref().is_none_or(|all| all.contains(path));

        let limit = self.free_bytes() / FREE_SPACE_DIVISOR;
        let mut filled = self.filled.lock_anyway();
        filled.retain(|entry| entry.since.elapsed() < lifetime && exists(&entry.path));
        while filled.iter().map(|entry| entry.bytes).sum::<u64>() > limit {
            filled.remove(0);
        }

        // An image that still exists keeps the list of its blobs.
        for entry in fs::read_dir(&self.directory).into_iter().flatten().flatten() {
            let path = entry.path();
            let is_unused = entry.file_name().to_string_lossy().starts_with(PREFIX)
                && filled.iter().all(|entry| entry.path != path);
            let unused = if exists(&path) { path.join("files") } else { path };
            if is_unused && unused.exists() {
                fs::remove_dir_all(unused)?;
            }
        }
        Ok(())
    }
}
