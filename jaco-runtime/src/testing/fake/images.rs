//! Lists and removes the images of the engine in memory. Each has one name and the same size.

use super::{FakeRuntime, world::FakeContainer};
use crate::container::{DiskSpace, EngineImage, ImageRef, RuntimeError, full_reference};

/// Size of every image.
const IMAGE_BYTES: u64 = 1 << 20;

impl FakeRuntime {
    /// Returns the image that a container was created from. `id` is an id or a name.
    #[doc(hidden)]
    #[must_use]
    pub fn find_image(&self, id: &str) -> String {
        self.lock().find_mut(id).map(|fake| fake.request.spec.image.clone()).unwrap_or_default()
    }

    /// Gives the images a disk with room for this many.
    pub fn set_disk(&self, images: u64) -> &Self {
        self.lock().disk_bytes = Some(images * IMAGE_BYTES);
        self
    }

    /// Returns the names of all images.
    #[must_use]
    pub fn image_names(&self) -> Vec<String> {
        let world = self.lock();
        let present = world.images.iter().filter(|(_, image)| image.present);
        present.map(|(name, _)| name.clone()).collect()
    }

    pub(super) fn list_images(&self) -> Result<Vec<EngineImage>, RuntimeError> {
        self.lock().check_reachable()?;
        let id_of = |name: &str| self.lock().layered_images.id_of(name);
        let mut images: Vec<EngineImage> = Vec::new();
        for name in self.image_names() {
            let id = id_of(&name).unwrap_or_else(|| format!("sha256:{name}"));
            let containers = self.users_of_image(&name);
            let tags = vec![name];
            if let Some(same) = images.iter_mut().find(|image| image.id == id) {
                same.containers.extend(containers);
                same.tags.extend(tags);
            } else {
                images.push(EngineImage {
                    id,
                    containers,
                    tags,
                    digests: Vec::new(),
                    size_bytes: IMAGE_BYTES,
                });
            }
        }
        Ok(images)
    }

    /// Returns the names of the containers that were created with an image.
    fn users_of_image(&self, name: &str) -> Vec<String> {
        let world = self.lock();
        let name = full_reference(name);
        let uses = |f: &&FakeContainer| {
            ImageRef::all(&f.request.spec).any(|image| full_reference(&image.name) == name)
        };
        world.containers.values().filter(uses).map(|f| f.seen.name.clone()).collect()
    }

    pub(super) fn delete_image(&self, image: &EngineImage) -> Result<(), RuntimeError> {
        self.lock().check_reachable()?;
        let name = image.tags.first().cloned().unwrap_or_default();
        if let Some(container) = image.tags.iter().flat_map(|tag| self.users_of_image(tag)).next() {
            let message = format!("image is being used by container {container}");
            return Err(RuntimeError::Conflict { message });
        }
        if !self.image_names().contains(&name) {
            return Err(RuntimeError::NotFound { message: format!("No such image: {name}") });
        }
        for tag in &image.tags {
            self.drop_image(tag);
        }
        Ok(())
    }

    pub(super) fn measure_image_disk(&self) -> Result<Option<DiskSpace>, RuntimeError> {
        let used_bytes = self.image_names().len() as u64 * IMAGE_BYTES;
        let world = self.lock();
        world.check_reachable()?;
        Ok(world
            .disk_bytes
            .map(|all| DiskSpace { used_bytes, available_bytes: all.saturating_sub(used_bytes) }))
    }
}
