//! Responds to the health checks of a load balancer. The node decides what they get.

use std::sync::Mutex;

use http::{Response, StatusCode};
use jaco_model::sync::LockExt as _;
use tokio::time::Instant;

use super::request::response::{ResponseBody, text_response};

/// The path of the endpoint, on every domain.
pub(super) const HEALTH_PATH: &str = "/.well-known/jaco/health";

/// The health endpoint of a proxy.
#[derive(Debug, Default)]
pub struct HealthEndpoint {
    refusal: Mutex<Option<&'static str>>,
    checked_at: Mutex<Option<Instant>>,
}

impl HealthEndpoint {
    /// Lets the checks fail for a reason that anybody may read, or pass again.
    pub fn set_refusal(&self, reason: Option<&'static str>) {
        *self.refusal.lock_anyway() = reason;
    }

    /// Returns the time of the last check.
    pub fn checked_at(&self) -> Option<Instant> {
        *self.checked_at.lock_anyway()
    }

    pub(super) fn respond(&self) -> Response<ResponseBody> {
        *self.checked_at.lock_anyway() = Some(Instant::now());
        match *self.refusal.lock_anyway() {
            None => text_response(StatusCode::OK, "ok"),
            Some(reason) => text_response(StatusCode::SERVICE_UNAVAILABLE, reason),
        }
    }
}
