//! Sends HTTP requests to a CA. Limits the time and size of each response and keeps the last error response.

use std::{
    future::Future,
    pin::Pin,
    sync::{Arc, Mutex},
    time::{Duration, SystemTime},
};

use bytes::Bytes;
use http::{HeaderMap, Request, header::RETRY_AFTER};
use http_body_util::{BodyExt as _, Limited};
use instant_acme::{BodyWrapper, BytesResponse, HttpClient};
use jaco_https::{
    HttpsError,
    reqwest::{self, Client},
};
use jaco_model::sync::LockExt as _;

use super::error::Cause;

/// The largest response, in bytes. Certificate chains and problem documents have some kilobytes.
const MAX_RESPONSE_BYTES: usize = 1 << 20;
const MAX_ERROR_CHARS: usize = 200;

/// An HTTP error response.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CaErrorResponse {
    /// The HTTP status.
    pub status: u16,
    /// The time for which the server asks to wait.
    pub retry_after: Option<Duration>,
    /// The beginning of the body.
    pub text: String,
}

#[derive(Debug, thiserror::Error)]
pub(super) enum HttpError {
    #[error("no response in time")]
    TimedOut,
    #[error("the connection failed: {}", .0.describe())]
    Transport(HttpsError),
    #[error("the response cannot be read: {0}")]
    Body(Cause),
}

/// An HTTP client for a CA. Sessions share its connections but not the last error.
pub(super) struct AcmeHttpClient {
    client: Client,
    timeout: Duration,
    error_response: Arc<Mutex<Option<CaErrorResponse>>>,
}

impl AcmeHttpClient {
    pub(super) fn new(
        roots: Vec<rustls::pki_types::CertificateDer<'static>>,
        timeout: Duration,
    ) -> Result<Self, HttpsError> {
        let client = jaco_https::configure_client(roots)?
            .https_only(true)
            .connect_timeout(timeout / 2)
            .build()?;
        Ok(Self { client, timeout, error_response: Arc::default() })
    }

    /// Returns a client with the same connections, and a handle for its last error response.
    pub(super) fn session(&self) -> (Self, LastError) {
        let error_response = Arc::default();
        let last_error = LastError(Arc::clone(&error_response));
        (Self { client: self.client.clone(), timeout: self.timeout, error_response }, last_error)
    }
}

/// The last error response of a session.
#[derive(Clone)]
pub(super) struct LastError(Arc<Mutex<Option<CaErrorResponse>>>);

impl LastError {
    pub(super) fn take(&self) -> Option<CaErrorResponse> {
        self.0.lock_anyway().take()
    }
}

impl HttpClient for AcmeHttpClient {
    fn request(
        &self,
        request: Request<BodyWrapper<Bytes>>,
    ) -> Pin<Box<dyn Future<Output = Result<BytesResponse, instant_acme::Error>> + Send>> {
        let client = self.client.clone();
        let (head, body) = request.into_parts();
        let timeout = self.timeout;
        let error_response = Arc::clone(&self.error_response);
        let answer = async move {
            let Ok(body) = body.collect().await;
            let sent = client
                .request(head.method, head.uri.to_string())
                .headers(head.headers)
                .body(body.to_bytes())
                .send();
            let response = sent.await.map_err(|error| {
                if error.is_timeout() {
                    HttpError::TimedOut
                } else {
                    HttpError::Transport(error.into())
                }
            })?;
            let (parts, body) = http::Response::<reqwest::Body>::from(response).into_parts();
            let body =
                Limited::new(body, MAX_RESPONSE_BYTES).collect().await.map_err(HttpError::Body)?;
            let body = body.to_bytes();
            let error = (!parts.status.is_success()).then(|| CaErrorResponse {
                status: parts.status.as_u16(),
                retry_after: retry_after(&parts.headers, SystemTime::now()),
                text: String::from_utf8_lossy(&body).chars().take(MAX_ERROR_CHARS).collect(),
            });
            *error_response.lock_anyway() = error;
            Ok(BytesResponse { parts, body: Box::new(body) })
        };
        Box::pin(async move {
            let answer = tokio::time::timeout(timeout, answer).await;
            answer
                .unwrap_or(Err(HttpError::TimedOut))
                .map_err(|error: HttpError| instant_acme::Error::Other(Box::new(error)))
        })
    }
}

/// Returns the value of `Retry-After`, which is a number of seconds or a date.
fn retry_after(headers: &HeaderMap, now: SystemTime) -> Option<Duration> {
    let text = headers.get(RETRY_AFTER)?.to_str().ok()?.trim();
    if let Ok(seconds) = text.parse() {
        return Some(Duration::from_secs(seconds));
    }
    httpdate::parse_http_date(text).ok()?.duration_since(now).ok()
}
