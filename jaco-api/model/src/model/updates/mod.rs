//! Updates of images, and the safety points that make them reversible.

pub(super) mod builds;
pub(super) mod rules;

use std::fmt;

use serde::{Deserialize, Serialize};

use super::{DeploymentName, ServiceName, Timestamp, VolumeId};

named_enum! {
    /// The way in which the cluster treats newer images.
    UpdatePolicy {
        /// It asks the registries only on request.
        Off = "off",
        /// It asks the registries daily.
        #[default]
        Check = "check",
        /// It also reports newer images as a problem.
        Notify = "notify",
        /// It installs newer images on a schedule.
        Schedule = "schedule",
    }
}

named_enum! {
    /// The result of comparing the image of a service with its tag.
    ImageUpdateState {
        /// The registry has not been asked since the service last changed.
        #[default]
        Unchecked = "unchecked",
        /// The service has the image to which its tag points.
        Current = "current",
        /// The tag points to a newer image.
        Outdated = "outdated",
        /// The tag is gone, or points to an image that an update would not install.
        Held = "held",
        /// The service follows no tag of a registry.
        Skipped = "skipped",
        /// The registry could not be asked.
        Error = "error",
    }
}

/// The images and the safety points of a deployment.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct DeploymentUpdates {
    /// The deployment.
    pub deployment: DeploymentName,
    /// Its own policy, or else the cluster's.
    pub policy: UpdatePolicy,
    /// The next time of its schedule.
    pub next_update_at: Option<Timestamp>,
    /// The time at which the registries were last asked.
    pub checked_at: Option<Timestamp>,
    /// The image of each service.
    pub images: Vec<ImageUpdate>,
    /// Its safety points, newest first.
    pub safety_points: Vec<SafetyPoint>,
    /// The current step, while a safety point is being taken or restored.
    pub activity: Option<String>,
    /// The reason why restoring a safety point has stopped halfway.
    pub failure: Option<String>,
}

impl DeploymentUpdates {
    /// Creates the status of a deployment without services.
    #[must_use]
    pub fn new(deployment: DeploymentName) -> Self {
        Self {
            deployment,
            policy: UpdatePolicy::default(),
            next_update_at: None,
            checked_at: None,
            images: Vec::new(),
            safety_points: Vec::new(),
            activity: None,
            failure: None,
        }
    }

    /// Lists the services that have a newer image.
    pub fn list_outdated(&self) -> impl Iterator<Item = &ImageUpdate> {
        self.images.iter().filter(|image| image.state == ImageUpdateState::Outdated)
    }
}

/// The image of a service, compared with the image to which its tag points.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct ImageUpdate {
    /// The service.
    pub service: ServiceName,
    /// The image, as the compose file specifies it.
    pub image: String,
    /// The result of the comparison.
    pub state: ImageUpdateState,
    /// The digest that the service has.
    pub current_digest: Option<String>,
    /// The digest to which the tag points, if it differs.
    pub available_digest: Option<String>,
    /// The time at which the cluster first saw that image.
    pub first_seen_at: Option<Timestamp>,
    /// The reason for the state, or the reason why a newer image is left out.
    pub reason: Option<String>,
}

impl ImageUpdate {
    /// Describes an image that has not been checked.
    #[must_use]
    pub fn new(service: ServiceName, image: String) -> Self {
        Self {
            service,
            image,
            state: ImageUpdateState::Unchecked,
            current_digest: None,
            available_digest: None,
            first_seen_at: None,
            reason: None,
        }
    }
}

/// A copy of a deployment's data from just before a new version could write to it.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct SafetyPoint {
    /// The revision to which the data belongs.
    pub revision: u64,
    /// The instant that it shows.
    pub taken_at: Timestamp,
    /// The time at which it is deleted.
    pub expires_at: Timestamp,
    /// The volumes in it.
    pub volumes: Vec<VolumeId>,
    /// The volumes and host paths to which the deployment writes, and that it lacks.
    pub left_out: Vec<String>,
    /// The reason why it cannot be restored now.
    pub obstacle: Option<String>,
    /// True if it belongs to the last update or apply, so that a rollback restores it by default.
    #[serde(rename = "default")]
    pub is_default: bool,
}
