//! Previews: temporary, isolated copies of a deployment.

use serde::{Deserialize, Serialize};

use super::{DeploymentName, Span};
use crate::error::{ApiError, ErrorCode};

/// The name and the lifetime of a preview.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct PreviewSpec {
    /// The deployment whose manifest it runs, such as `shop`. That deployment need not exist.
    pub of: DeploymentName,
    /// Its name, such as `pr-42`.
    pub name: String,
    /// Its own deployment, such as `shop-pr-42`.
    pub deployment: DeploymentName,
    /// The time from an apply until it is deleted with its volumes.
    pub ttl: Span,
}

impl PreviewSpec {
    /// The lifetime if none is given.
    pub const DEFAULT_TTL: Span = Span::secs(3 * 86_400);
    const MAX_TTL: Span = Span::secs(90 * 86_400);

    /// Describes a preview. The name may be a branch: `Feature/Login` becomes `feature-login`.
    ///
    /// # Errors
    /// `validation_failed` if the name is invalid or too long, or if the lifetime is not from a second to 90 days.
    pub fn new(of: DeploymentName, name: &str, ttl: Span) -> Result<Self, ApiError> {
        let refuse = |message: String, hint| {
            ApiError::new(ErrorCode::ValidationFailed, message).with("hint", hint)
        };
        if !(Span::secs(1)..=Self::MAX_TTL).contains(&ttl) {
            return Err(refuse(
                "the lifetime of a preview must be from 1s to 90d".to_owned(),
                "every apply starts it again",
            ));
        }
        let name = name.trim().to_ascii_lowercase().replace(['/', '_', '.'], "-");
        let deployment =
            DeploymentName::new(&name).and_then(|_| DeploymentName::new(format!("{of}-{name}")));
        let deployment = deployment.map_err(|error| {
            refuse(
                format!("cannot name the preview: {error}"),
                "choose a short name, such as pr-42",
            )
        })?;
        Ok(Self { of, name, deployment, ttl })
    }
}
