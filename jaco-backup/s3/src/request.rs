//! Builds the signed HTTP request for each operation on a bucket.

use std::{fmt, ops::Range};

use base64::prelude::*;
use http::{
    Method,
    header::{AUTHORIZATION, CONTENT_LENGTH, HOST, RANGE},
};
use jaco_https::reqwest::{Client, RequestBuilder};
use jaco_model::model::{BackupBucket, Digest, Timestamp};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};

use crate::{
    AccessKey, ListDepth,
    signature::{CONTENT_HEADER, DATE_HEADER, SignedRequest, TOKEN_HEADER, format_time},
    upload::UploadBody,
};

/// The characters that a signature expects to be encoded in a parameter.
const RESERVED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');

/// One request to a store. Names are relative to the prefix of the bucket.
pub(crate) enum StoreRequest<'a> {
    List { beginning: &'a str, depth: ListDepth, continuation: Option<&'a str> },
    Put { name: &'a str, upload: UploadBody },
    Get { name: &'a str, range: Option<Range<u64>> },
    Delete { name: &'a str },
}

/// The kind of a request, for errors.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Operation {
    List,
    Put,
    Get,
    Delete,
}

/// A bucket, and how to address and sign requests for it.
#[derive(Debug)]
pub(crate) struct BucketAccess {
    pub(crate) bucket: BackupBucket,
    /// True if the bucket's name is a part of the host name instead of the path.
    pub(crate) is_host_style: bool,
    pub(crate) key: AccessKey,
}

impl fmt::Display for Operation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::List => "list backups",
            Self::Put => "store a backup",
            Self::Get => "return a backup",
            Self::Delete => "delete a backup",
        })
    }
}

impl StoreRequest<'_> {
    pub(crate) fn operation(&self) -> Operation {
        match self {
            Self::List { .. } => Operation::List,
            Self::Put { .. } => Operation::Put,
            Self::Get { .. } => Operation::Get,
            Self::Delete { .. } => Operation::Delete,
        }
    }

    /// Returns the length of the body.
    pub(crate) fn body_bytes(&self) -> u64 {
        match self {
            Self::Put { upload, .. } => upload.summary.bytes,
            _ => 0,
        }
    }

    fn method(&self) -> Method {
        match self {
            Self::List { .. } | Self::Get { .. } => Method::GET,
            Self::Put { .. } => Method::PUT,
            Self::Delete { .. } => Method::DELETE,
        }
    }
}

impl BucketAccess {
    pub(crate) fn build_request(
        &self,
        http: &Client,
        request: StoreRequest<'_>,
        now: Timestamp,
    ) -> RequestBuilder {
        let method = request.method();
        let host = self.host();
        let path = self.format_path(&request);
        let query = self.format_query(&request);
        let time = format_time(now);
        let summary = match &request {
            StoreRequest::Put { upload, .. } => Some(upload.summary),
            _ => None,
        };
        let content = summary.map_or_else(|| Digest::of(b""), |summary| summary.sha256);
        let md5 = summary.map(|summary| BASE64_STANDARD.encode(summary.md5));

        let signed = SignedRequest {
            method: method.as_str(),
            path: &path,
            query: &query,
            host: &host,
            content,
            md5: md5.as_deref(),
            time: &time,
        };
        let authorization = self.key.sign(&signed, self.bucket.region());

        let scheme = if self.bucket.tls { "https" } else { "http" };
        let separator = if query.is_empty() { "" } else { "?" };
        let mut builder = http
            .request(method, format!("{scheme}://{host}{path}{separator}{query}"))
            .header(AUTHORIZATION, authorization)
            .header(HOST, host)
            .header(CONTENT_HEADER, content.to_string())
            .header(DATE_HEADER, time);
        if let Some(md5) = md5 {
            builder = builder.header("content-md5", md5);
        }
        if let Some(token) = &self.key.session_token {
            builder = builder.header(TOKEN_HEADER, token.as_str());
        }

        match request {
            StoreRequest::Put { upload, .. } => {
                builder.header(CONTENT_LENGTH, upload.summary.bytes).body(upload.body)
            }
            // A range in HTTP includes its end.
            StoreRequest::Get { range: Some(Range { start, end }), .. } => {
                builder.header(RANGE, format!("bytes={start}-{}", end.saturating_sub(1)))
            }
            _ => builder,
        }
    }

    fn host(&self) -> String {
        let BackupBucket { name, authority, .. } = &self.bucket;
        if self.is_host_style { format!("{name}.{authority}") } else { authority.clone() }
    }

    fn format_path(&self, request: &StoreRequest<'_>) -> String {
        let mut segments = Vec::new();
        if !self.is_host_style {
            segments.push(self.bucket.name.clone());
        }
        match request {
            StoreRequest::List { .. } => {}
            StoreRequest::Put { name, .. }
            | StoreRequest::Get { name, .. }
            | StoreRequest::Delete { name } => segments.push(self.bucket.key(name)),
        }
        format!("/{}", segments.join("/"))
    }

    /// Returns the encoded parameters in alphabetical order, as the signature requires.
    fn format_query(&self, request: &StoreRequest<'_>) -> String {
        let StoreRequest::List { beginning, depth, continuation } = request else {
            return String::new();
        };

        let mut parameters = Vec::new();
        let mut add = |name: &str, value: &str| {
            parameters.push(format!("{name}={}", utf8_percent_encode(value, RESERVED)));
        };
        if let Some(token) = continuation {
            add("continuation-token", token);
        }
        if *depth == ListDepth::OneLevel {
            add("delimiter", "/");
        }
        add("list-type", "2");
        add("prefix", &self.bucket.key(beginning));
        parameters.join("&")
    }
}
