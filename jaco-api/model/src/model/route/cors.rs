//! The rules of a route for cross-origin requests of browsers (CORS).

use serde::{Deserialize, Serialize};

use crate::model::{Span, container::is_default};

/// The sites whose scripts may use a route, and what they may send and read.
///
/// In each list, the single entry [`ANY`](Self::ANY) stands for every value.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct CorsPolicy {
    /// The origins as browsers send them, such as `https://app.example`.
    pub origins: Vec<String>,
    /// The methods besides `GET`, `HEAD` and `POST`, in upper case.
    #[serde(default, skip_serializing_if = "is_default")]
    pub methods: Vec<String>,
    /// The request headers besides those that browsers always allow, in lower case.
    #[serde(default, skip_serializing_if = "is_default")]
    pub headers: Vec<String>,
    /// The response headers that scripts may read besides the usual ones, in lower case.
    #[serde(default, skip_serializing_if = "is_default")]
    pub expose_headers: Vec<String>,
    /// True if requests may carry cookies and passwords.
    #[serde(default, skip_serializing_if = "is_default")]
    pub credentials: bool,
    /// The time for which browsers may cache the response to a preflight request.
    #[serde(default, skip_serializing_if = "is_default")]
    pub max_age: Option<Span>,
}

impl CorsPolicy {
    /// The entry that stands for every origin, method or header.
    pub const ANY: &str = "*";

    /// Creates a policy that allows simple requests without credentials from these origins.
    #[must_use]
    pub fn new(origins: Vec<String>) -> Self {
        Self {
            origins,
            methods: Vec::new(),
            headers: Vec::new(),
            expose_headers: Vec::new(),
            credentials: false,
            max_age: None,
        }
    }
}
