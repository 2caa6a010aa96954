//! Compresses response bodies while they are forwarded, without delaying any part of them.

use std::{
    io::Write as _,
    task::{Poll, ready},
};

use bytes::Bytes;
use flate2::{Compression, write::GzEncoder};
use http::{HeaderMap, HeaderValue, Method, StatusCode, header};
use http_body::Frame;

use super::headers::has_token;

/// The smallest body that is worth compressing, in bytes.
const MIN_BODY_BYTES: u64 = 512;

/// The content types that are compressed in addition to `text/*`.
const COMPRESSIBLE_TYPES: &[&str] = &[
    "application/javascript",
    "application/json",
    "application/manifest+json",
    "application/wasm",
    "application/xml",
    "application/xhtml+xml",
    "image/svg+xml",
    "font/ttf",
    "font/otf",
];

/// Types of `text/*` that clients edit: they send the `ETag` back in `If-Match`, where a weak one never matches.
const EDITED_TYPES: &[&str] = &["text/calendar", "text/vcard"];

/// Returns true if the client accepts gzip. `*` stands for the codings that are not named.
pub(crate) fn accepts_gzip(request: &HeaderMap) -> bool {
    let lines = request.get_all(header::ACCEPT_ENCODING).into_iter();
    let members = lines.filter_map(|v| v.to_str().ok()).flat_map(|line| line.split(','));
    let mut gzip = None;
    let mut any = false;
    for member in members {
        let mut parts = member.split(';').map(str::trim);
        let coding = parts.next().unwrap_or_default();
        let refused = parts.any(|p| {
            p.strip_prefix("q=").is_some_and(|q| q.parse::<f32>().is_ok_and(|q| q <= 0.0))
        });
        match coding {
            "*" => any = !refused,
            _ if coding.eq_ignore_ascii_case("gzip") => gzip = Some(!refused),
            _ => {}
        }
    }
    gzip.unwrap_or(any)
}

/// Returns true if a response becomes smaller by compression and may be changed.
pub(crate) fn is_compressible(
    method: &Method,
    status: StatusCode,
    headers: &HeaderMap,
    length: Option<u64>,
) -> bool {
    let kind = headers.get(header::CONTENT_TYPE).and_then(|v| v.to_str().ok()).unwrap_or("");
    let kind = kind.split(';').next().unwrap_or("").trim().to_ascii_lowercase();
    let text = (kind.starts_with("text/") && !EDITED_TYPES.contains(&&*kind))
        || COMPRESSIBLE_TYPES.contains(&&*kind);
    method != Method::HEAD
        && status.is_success()
        && !matches!(status, StatusCode::NO_CONTENT | StatusCode::PARTIAL_CONTENT)
        && text
        && length.is_none_or(|length| length >= MIN_BODY_BYTES)
        && !headers.contains_key(header::CONTENT_ENCODING)
        && !has_token(headers, &header::CACHE_CONTROL, "no-transform")
}

/// Marks the head of a response as compressed. A strong `ETag` becomes weak, because it identifies bytes that are not
/// sent any more.
pub(crate) fn mark_compressed(headers: &mut HeaderMap) {
    headers.remove(header::CONTENT_LENGTH);
    headers.remove(header::ACCEPT_RANGES);
    headers.insert(header::CONTENT_ENCODING, HeaderValue::from_static("gzip"));
    if let Some(tag) = headers.get(header::ETAG)
        && !tag.as_bytes().starts_with(b"W/")
        && let Ok(weak) = HeaderValue::from_bytes(&[b"W/", tag.as_bytes()].concat())
    {
        headers.insert(header::ETAG, weak);
    }
}

/// Compresses a stream of body frames with gzip.
pub(crate) struct Gzip {
    encoder: Option<GzEncoder<Vec<u8>>>,
    trailers: Option<HeaderMap>,
}

impl Default for Gzip {
    fn default() -> Self {
        let encoder = Some(GzEncoder::new(Vec::new(), Compression::new(4)));
        Self { encoder, trailers: None }
    }
}

impl Gzip {
    /// Returns the next compressed frame. Reads as many frames from `source` as it needs.
    pub(crate) fn poll<E>(
        &mut self,
        mut source: impl FnMut() -> Poll<Option<Result<Frame<Bytes>, E>>>,
    ) -> Poll<Option<Result<Frame<Bytes>, E>>> {
        loop {
            let Some(encoder) = &mut self.encoder else {
                return Poll::Ready(self.trailers.take().map(|t| Ok(Frame::trailers(t))));
            };
            match ready!(source()) {
                Some(Err(error)) => return Poll::Ready(Some(Err(error))),
                Some(Ok(frame)) => match frame.into_data() {
                    Ok(data) => {
                        // Writing into memory cannot fail.
                        let _ = encoder.write_all(&data).and_then(|()| encoder.flush());
                        let out = std::mem::take(encoder.get_mut());
                        if !out.is_empty() {
                            return Poll::Ready(Some(Ok(Frame::data(out.into()))));
                        }
                    }
                    Err(frame) => self.trailers = frame.into_trailers().ok(),
                },
                None => {
                    let rest = self.encoder.take().map(GzEncoder::finish);
                    if let Some(Ok(rest)) = rest
                        && !rest.is_empty()
                    {
                        return Poll::Ready(Some(Ok(Frame::data(rest.into()))));
                    }
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{super::headers::tests::header_map, *};

    #[test]
    fn gzip_is_accepted_if_it_is_named_or_everything_else_is() {
        for (accepted, expected) in [
            ("gzip", true),
            ("br, GZIP;q=0.5", true),
            ("*", true),
            ("br", false),
            ("gzip;q=0", false),
            ("gzip;q=0, *", false),
            ("*, gzip; q=0", false),
            ("*;q=0, gzip", true),
        ] {
            let headers = header_map(&[("accept-encoding", accepted)]);
            assert_eq!(accepts_gzip(&headers), expected, "{accepted}");
        }
    }

    #[test]
    fn what_clients_edit_keeps_its_strong_tag() {
        for (kind, expected) in [
            ("text/html; charset=utf-8", true),
            ("application/json", true),
            ("text/calendar; charset=utf-8", false),
            ("text/vcard", false),
            ("image/png", false),
        ] {
            let headers = header_map(&[("content-type", kind)]);
            let found = is_compressible(&Method::GET, StatusCode::OK, &headers, None);
            assert_eq!(found, expected, "{kind}");
        }
    }
}
