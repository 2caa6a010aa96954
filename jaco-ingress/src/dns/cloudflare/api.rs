//! Calls version 4 of Cloudflare's API: its envelope, its pages and its rate limit.

use std::{sync::Mutex, time::Duration};

use jaco_https::{
    HttpsError,
    reqwest::{
        Client, Method, Response, StatusCode,
        header::{AUTHORIZATION, CONTENT_TYPE, HeaderValue, RETRY_AFTER},
        redirect::Policy,
    },
};
use jaco_model::sync::LockExt as _;
use serde::{Deserialize, de::DeserializeOwned};
use tokio::time::Instant;

const REQUEST_TIMEOUT: Duration = Duration::from_secs(15);
const MAX_RESPONSE_BYTES: usize = 1 << 20;
const MAX_MESSAGE_CHARS: usize = 300;
const PAGE_SIZE: u32 = 50;
const MAX_PAGES: u32 = 40;
/// Cloudflare blocks a user for this time after 1,200 requests in five minutes.
const BLOCK_TIME: Duration = Duration::from_mins(5);
/// The error code for a malformed token, which comes with the status 400.
const INVALID_HEADERS: u32 = 6003;

/// The reason why a call to Cloudflare has failed.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum CloudflareError {
    /// The token is empty, or has characters that no token has.
    #[error("an API token of Cloudflare is one word of letters, digits, `-` and `_`")]
    MalformedToken,
    /// The connection has failed.
    #[error("Cloudflare cannot be reached")]
    Unreachable(#[source] Box<dyn std::error::Error + Send + Sync>),
    /// The token is wrong, has expired or lacks a permission.
    #[error(
        "Cloudflare refused the API token ({message}); \
         it needs the permissions Zone:Read and DNS:Edit"
    )]
    #[non_exhaustive]
    Unauthorized {
        /// Cloudflare's message.
        message: String,
    },
    /// The account has sent too many requests. No request is sent until the block ends.
    #[error("Cloudflare's rate limit is exceeded, which blocks requests for up to five minutes")]
    RateLimited,
    /// Cloudflare has refused the request.
    #[error("Cloudflare responded with error {code}: {message}")]
    #[non_exhaustive]
    Refused {
        /// Cloudflare's error code.
        code: u32,
        /// Cloudflare's message.
        message: String,
    },
    /// The response is not the API's, as during an outage.
    #[error("Cloudflare sent an unexpected response with the status {status}")]
    #[non_exhaustive]
    UnexpectedResponse {
        /// The HTTP status.
        status: u16,
    },
    /// A list does not end.
    #[error("Cloudflare lists more than {MAX_PAGES} pages of records for one name")]
    TooManyPages,
}

fn explain_failure(error: impl Into<HttpsError>) -> CloudflareError {
    CloudflareError::Unreachable(Box::new(error.into()))
}

#[derive(Deserialize)]
struct ResponseEnvelope<T> {
    result: Option<T>,
    result_info: Option<PageInfo>,
    errors: Option<Vec<ErrorEntry>>,
}

#[derive(Deserialize)]
struct PageInfo {
    total_pages: u32,
}

#[derive(Deserialize)]
struct ErrorEntry {
    code: u32,
    message: String,
}

/// The content of a successful response.
pub(super) struct ResultPage<T> {
    result: T,
    total_pages: u32,
}

#[derive(Debug)]
pub(super) struct CloudflareApi {
    client: Client,
    pub(super) url: String,
    authorization: HeaderValue,
    blocked_until: Mutex<Instant>,
}

impl CloudflareApi {
    pub(super) fn new(token: &str) -> Result<Self, CloudflareError> {
        let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte);
        if token.is_empty() || !token.bytes().all(is_allowed) {
            return Err(CloudflareError::MalformedToken);
        }
        let mut authorization = HeaderValue::try_from(format!("Bearer {token}"))
            .map_err(|_| CloudflareError::MalformedToken)?;
        authorization.set_sensitive(true);

        let client = jaco_https::configure_client(jaco_https::load_system_roots())
            .map_err(explain_failure)?
            .redirect(Policy::none())
            .timeout(REQUEST_TIMEOUT)
            .build()
            .map_err(explain_failure)?;
        let url = "https://api.cloudflare.com/client/v4".to_owned();
        Ok(Self { client, url, authorization, blocked_until: Mutex::new(Instant::now()) })
    }

    /// Returns the items of all pages. The path must have a query.
    pub(super) async fn list<T: DeserializeOwned>(
        &self,
        path: &str,
    ) -> Result<Vec<T>, CloudflareError> {
        let mut items = Vec::new();
        for number in 1..=MAX_PAGES {
            let path = format!("{path}&page={number}&per_page={PAGE_SIZE}");
            let page = self.call::<Vec<T>>(Method::GET, &path, None).await?;
            items.extend(page.result);
            if number >= page.total_pages {
                return Ok(items);
            }
        }
        Err(CloudflareError::TooManyPages)
    }

    pub(super) async fn call<T: DeserializeOwned>(
        &self,
        method: Method,
        path: &str,
        body: Option<serde_json::Value>,
    ) -> Result<ResultPage<T>, CloudflareError> {
        if Instant::now() < *self.blocked_until.lock_anyway() {
            return Err(CloudflareError::RateLimited);
        }

        let mut request = self.client.request(method, format!("{}{path}", self.url));
        request = request.header(AUTHORIZATION, self.authorization.clone());
        if let Some(body) = body {
            request = request.header(CONTENT_TYPE, "application/json").body(body.to_string());
        }
        let response = request.send().await.map_err(explain_failure)?;

        let status = response.status();
        if status == StatusCode::TOO_MANY_REQUESTS {
            let delay = read_retry_delay(&response).unwrap_or(BLOCK_TIME);
            *self.blocked_until.lock_anyway() = Instant::now() + delay.min(BLOCK_TIME);
            return Err(CloudflareError::RateLimited);
        }
        let body = jaco_https::read_body(response, MAX_RESPONSE_BYTES).await;
        open_envelope(status, &body.map_err(explain_failure)?)
    }
}

fn read_retry_delay(response: &Response) -> Option<Duration> {
    let seconds = response.headers().get(RETRY_AFTER)?.to_str().ok()?;
    seconds.parse().ok().map(Duration::from_secs)
}

fn open_envelope<T: DeserializeOwned>(
    status: StatusCode,
    body: &[u8],
) -> Result<ResultPage<T>, CloudflareError> {
    let unexpected = || CloudflareError::UnexpectedResponse { status: status.as_u16() };
    let envelope: ResponseEnvelope<T> = serde_json::from_slice(body).map_err(|_| unexpected())?;

    if let Some(ErrorEntry { code, message }) = envelope.errors.into_iter().flatten().next() {
        let message = message.chars().take(MAX_MESSAGE_CHARS).collect();
        let is_denied = matches!(status, StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN);
        if is_denied || code == INVALID_HEADERS {
            return Err(CloudflareError::Unauthorized { message });
        }
        return Err(CloudflareError::Refused { code, message });
    }

    let total_pages = envelope.result_info.map_or(1, |info| info.total_pages);
    match envelope.result {
        Some(result) if status.is_success() => Ok(ResultPage { result, total_pages }),
        _ => Err(unexpected()),
    }
}
