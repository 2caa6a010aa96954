//! Reads the manifests and the configurations of images. Pure.
//!
//! The results go into URLs and into the cluster's state, so their form and size are checked.

use std::collections::BTreeMap;

use jaco_model::model::Timestamp;
use serde_json::Value;

const MAX_PLATFORMS: usize = 32;
const MAX_PLATFORM_BYTES: usize = 40;

/// The document to which a tag or a digest points.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum ImageManifest {
    /// The digests of manifests, by platform.
    Index(BTreeMap<String, String>),
    /// An image for one platform, with the digest of its configuration.
    Image { config: String },
}

#[derive(Debug, PartialEq, Eq)]
pub(crate) struct ImageConfig {
    pub(crate) platform: String,
    pub(crate) created_at: Option<Timestamp>,
}

pub(crate) fn is_digest(text: &str) -> bool {
    let is_digit = |byte: u8| matches!(byte, b'0'..=b'9' | b'a'..=b'f');
    text.strip_prefix("sha256:").is_some_and(|hex| hex.len() == 64 && hex.bytes().all(is_digit))
}

fn read_digest(descriptor: &Value) -> Option<String> {
    descriptor["digest"].as_str().filter(|digest| is_digest(digest)).map(str::to_owned)
}

/// Reads a platform. Attestations have the platform `unknown/unknown`, and change with each build.
fn read_platform(value: &Value) -> Option<String> {
    let os = value["os"].as_str().filter(|os| *os != "unknown")?;
    let mut parts = vec![os, value["architecture"].as_str()?];
    parts.extend(value["variant"].as_str());
    let platform = parts.join("/");
    let is_plain = platform.bytes().all(|byte| byte.is_ascii_graphic());
    (is_plain && platform.len() <= MAX_PLATFORM_BYTES).then_some(platform)
}

impl ImageManifest {
    pub(crate) fn parse(body: &[u8]) -> Option<Self> {
        let document: Value = serde_json::from_slice(body).ok()?;
        let Some(entries) = document["manifests"].as_array() else {
            return Some(Self::Image { config: read_digest(&document["config"])? });
        };

        let read = |entry: &Value| Some((read_platform(&entry["platform"])?, read_digest(entry)?));
        Some(Self::Index(entries.iter().filter_map(read).take(MAX_PLATFORMS).collect()))
    }
}

impl ImageConfig {
    pub(crate) fn parse(body: &[u8]) -> Option<Self> {
        let document: Value = serde_json::from_slice(body).ok()?;
        let created =
            document["created"].as_str().and_then(|text| text.parse::<jiff::Timestamp>().ok());
        let created_at = created.and_then(|at| at.try_into().ok()).map(Timestamp::from_system_time);
        Some(Self { platform: read_platform(&document)?, created_at })
    }
}
