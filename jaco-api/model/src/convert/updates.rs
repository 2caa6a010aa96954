//! Converts the status of images and safety points.

use super::{InvalidMessage, millis, parse};
use crate::{
    model::{
        DeploymentUpdates, ImageUpdate, ImageUpdateState, SafetyPoint, Timestamp, UpdatePolicy,
    },
    pb,
};

impl From<DeploymentUpdates> for pb::DeploymentUpdates {
    fn from(status: DeploymentUpdates) -> Self {
        Self {
            deployment: status.deployment.into(),
            policy: status.policy.to_string(),
            next_update_at: millis(status.next_update_at),
            checked_at: millis(status.checked_at),
            images: status.images.into_iter().map(Into::into).collect(),
            safety_points: status.safety_points.into_iter().map(Into::into).collect(),
            activity: status.activity,
            failure: status.failure,
        }
    }
}

impl TryFrom<pb::DeploymentUpdates> for DeploymentUpdates {
    type Error = InvalidMessage;

    fn try_from(message: pb::DeploymentUpdates) -> Result<Self, InvalidMessage> {
        Ok(Self {
            deployment: parse("deployment", &message.deployment)?,
            policy: UpdatePolicy::from_name(&message.policy).unwrap_or_default(),
            next_update_at: message.next_update_at.map(Timestamp),
            checked_at: message.checked_at.map(Timestamp),
            images: message.images.into_iter().map(TryInto::try_into).collect::<Result<_, _>>()?,
            safety_points: message.safety_points.into_iter().map(Into::into).collect(),
            activity: message.activity,
            failure: message.failure,
        })
    }
}

impl From<ImageUpdate> for pb::ImageUpdate {
    fn from(image: ImageUpdate) -> Self {
        Self {
            service: image.service.into(),
            image: image.image,
            state: image.state.to_string(),
            current_digest: image.current_digest,
            available_digest: image.available_digest,
            first_seen_at: millis(image.first_seen_at),
            reason: image.reason,
        }
    }
}

impl TryFrom<pb::ImageUpdate> for ImageUpdate {
    type Error = InvalidMessage;

    fn try_from(message: pb::ImageUpdate) -> Result<Self, InvalidMessage> {
        Ok(Self {
            service: parse("service", &message.service)?,
            image: message.image,
            state: ImageUpdateState::from_name(&message.state).unwrap_or_default(),
            current_digest: message.current_digest,
            available_digest: message.available_digest,
            first_seen_at: message.first_seen_at.map(Timestamp),
            reason: message.reason,
        })
    }
}

impl From<SafetyPoint> for pb::SafetyPoint {
    fn from(point: SafetyPoint) -> Self {
        Self {
            revision: point.revision,
            taken_at: point.taken_at.0,
            expires_at: point.expires_at.0,
            volumes: point.volumes.iter().map(ToString::to_string).collect(),
            left_out: point.left_out,
            obstacle: point.obstacle,
            is_default: point.is_default,
        }
    }
}

impl From<pb::SafetyPoint> for SafetyPoint {
    fn from(message: pb::SafetyPoint) -> Self {
        Self {
            revision: message.revision,
            taken_at: Timestamp(message.taken_at),
            expires_at: Timestamp(message.expires_at),
            volumes: message.volumes.into_iter().map(Into::into).collect(),
            left_out: message.left_out,
            obstacle: message.obstacle,
            is_default: message.is_default,
        }
    }
}
