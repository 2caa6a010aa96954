//! The platforms for which a service's image exists. Admission stores them in a service label for the scheduler.

use std::collections::BTreeSet;

use crate::model::{ServiceSchedule, runs_on};

impl ServiceSchedule {
    /// The label with the image's platforms.
    pub const IMAGE_PLATFORMS_LABEL: &str = "jaco.io/image-platforms";

    /// Returns the platforms of the service's image. Empty if they are unknown.
    #[must_use]
    pub fn image_platforms(&self) -> Vec<&str> {
        let label = self.service_labels.get(Self::IMAGE_PLATFORMS_LABEL);
        label.into_iter().flat_map(|list| list.split_whitespace()).collect()
    }

    /// Records the platforms of the service's image.
    pub fn set_image_platforms(&mut self, platforms: &BTreeSet<String>) {
        self.service_labels.remove(Self::IMAGE_PLATFORMS_LABEL);
        if !platforms.is_empty() {
            let list = platforms.iter().map(String::as_str).collect::<Vec<_>>().join(" ");
            self.service_labels.insert(Self::IMAGE_PLATFORMS_LABEL.to_owned(), list);
        }
    }

    /// Returns whether the service's image may run on a platform.
    #[must_use]
    pub fn has_image_for(&self, platform: &str) -> bool {
        let known = self.image_platforms();
        known.is_empty() || known.iter().any(|own| runs_on(own, platform))
    }
}
