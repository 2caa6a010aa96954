//! Images of container engines.

pub(super) mod pruned;

use std::{fmt, str::FromStr};

use serde::{Deserialize, Serialize};

use super::{Digest, InvalidName, NodeName, Timestamp};

/// The tag of a name without one.
const DEFAULT_TAG: &str = "latest";
/// Limit of the length of a name without its tag.
const MAX_REPOSITORY_BYTES: usize = 255;
/// Limit of the length of a tag.
const MAX_TAG_BYTES: usize = 128;

/// An image of one container engine.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct StoredImage {
    /// Its id in the engine. Engines with different image stores have different ids for the same image.
    pub id: String,
    /// Its names, each with a tag.
    pub names: Vec<String>,
    /// Its platform, for example `linux/amd64`.
    pub platform: String,
    /// Digests of its uncompressed layers, from the lowest one.
    pub layers: Vec<Digest>,
    /// Its size in bytes, as the engine counts it.
    pub size: u64,
    /// Time of its build.
    pub created: Option<Timestamp>,
    /// Its names with a digest, for example `web@sha256:9f86…`. Docker's own image store has them only for images that a
    /// registry has.
    pub digests: Vec<String>,
}

/// From where a node has an image. This decides how long the image stays there after its last use.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum ImageOrigin {
    /// A registry has it.
    #[default]
    Registry,
    /// Perhaps only this cluster has it: no registry is known for it.
    Cluster,
    /// As [`Self::Cluster`]. A client has sent it, and a deployment has used it.
    Sent,
    /// As [`Self::Sent`], but no deployment has used it yet.
    Client,
}

/// An image and the nodes that have it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ImageSummary {
    /// Its name with a tag.
    pub name: String,
    /// Its platform, for example `linux/amd64`.
    pub platform: String,
    /// Its size in bytes, as the engine of a node counts it.
    pub size: u64,
    /// Time of its build.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub created: Option<Timestamp>,
    /// The nodes that have it.
    pub nodes: Vec<NodeName>,
}

/// The name of an image with its tag, for example `web:1.2` or `ghcr.io/acme/web:1.2`. Parsing adds the tag `latest` to
/// a name without one.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ImageName {
    repository: String,
    tag: String,
}

impl ImageName {
    /// Returns the name without its tag.
    #[must_use]
    pub fn repository(&self) -> &str {
        &self.repository
    }

    /// Returns the deployment that an image belongs to by its name: that of `shop.web:1` belongs to `shop`. A name with a
    /// registry or a namespace belongs to no deployment.
    #[must_use]
    pub fn deployment(&self) -> Option<&str> {
        let (deployment, _) = self.repository.split_once('.')?;
        (!self.repository.contains('/')).then_some(deployment)
    }
}

impl fmt::Display for ImageName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.repository, self.tag)
    }
}

impl FromStr for ImageName {
    type Err = InvalidName;

    fn from_str(text: &str) -> Result<Self, InvalidName> {
        let fail = |problem: &str| Err(InvalidName::new("image name", text, problem));
        if text.contains('@') {
            return fail("must have a tag and no digest");
        }
        // A colon before the last slash belongs to the port of a registry.
        let last = text.rfind('/').map_or(0, |slash| slash + 1);
        let (repository, tag) = match text[last..].find(':') {
            Some(colon) => (&text[..last + colon], &text[last + colon + 1..]),
            None => (text, DEFAULT_TAG),
        };
        if repository.len() > MAX_REPOSITORY_BYTES || !is_repository(repository) {
            return fail("is not of the form `web:1.2` or `ghcr.io/acme/web:1.2`, in lowercase");
        }
        if !is_tag(tag) {
            return fail("has an invalid tag");
        }
        Ok(Self { repository: repository.to_owned(), tag: tag.to_owned() })
    }
}

fn is_repository(text: &str) -> bool {
    let is_host = |part: &str| part.contains(['.', ':']) || part == "localhost";
    let path = match text.split_once('/') {
        Some((host, path)) if is_host(host) => {
            if !host.bytes().all(|b| b.is_ascii_alphanumeric() || b".-:[]".contains(&b)) {
                return false;
            }
            path
        }
        _ => text,
    };
    path.split('/').all(|part| {
        let is_inner = |b: u8| b.is_ascii_lowercase() || b.is_ascii_digit() || b"._-".contains(&b);
        let is_edge = |b: Option<u8>| b.is_some_and(|b| b.is_ascii_alphanumeric());
        part.bytes().all(is_inner) && is_edge(part.bytes().next()) && is_edge(part.bytes().last())
    })
}

fn is_tag(text: &str) -> bool {
    let is_word = |b: u8| b.is_ascii_alphanumeric() || b == b'_';
    (1..=MAX_TAG_BYTES).contains(&text.len())
        && text.bytes().next().is_some_and(is_word)
        && text.bytes().all(|b| is_word(b) || b".-".contains(&b))
}

/// Parses a digest as container engines write it: `sha256:` with 64 hexadecimal digits.
#[must_use]
pub fn parse_engine_digest(text: &str) -> Option<Digest> {
    text.strip_prefix("sha256:")?.parse().ok()
}

/// Returns the digests of the uncompressed layers that the configuration of an image lists, from the lowest one. `None`
/// if this is not a configuration.
#[must_use]
pub fn layers_in_config(config: &[u8]) -> Option<Vec<Digest>> {
    #[derive(Deserialize)]
    struct ImageConfig {
        rootfs: RootFs,
    }
    #[derive(Deserialize)]
    struct RootFs {
        diff_ids: Option<Vec<String>>,
    }
    let config: ImageConfig = serde_json::from_slice(config).ok()?;
    let layers = config.rootfs.diff_ids.unwrap_or_default();
    layers.iter().map(|layer| parse_engine_digest(layer)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_has_a_tag_and_the_form_that_engines_accept() {
        for (text, expected) in [
            ("web", "web:latest"),
            ("shop.web:1.2", "shop.web:1.2"),
            ("acme/web:V1", "acme/web:V1"),
            ("localhost:5000/web", "localhost:5000/web:latest"),
            ("ghcr.io/acme/my_web-x:1", "ghcr.io/acme/my_web-x:1"),
        ] {
            assert_eq!(text.parse::<ImageName>().unwrap().to_string(), expected);
        }
        for text in [
            "",
            "Web",
            "web:",
            "web:a b",
            "web@sha256:00",
            "a//b",
            "-web",
            "web/",
            "we$b/x:1",
            ":1",
        ] {
            assert!(text.parse::<ImageName>().is_err(), "{text}");
        }
    }

    #[test]
    fn only_a_plain_name_with_a_dot_belongs_to_a_deployment() {
        for (text, expected) in [
            ("shop.web:1", Some("shop")),
            ("shop.my.service", Some("shop")),
            ("shop-web:1", None),
            ("ghcr.io/shop.web:1", None),
            ("shop/web:1", None),
        ] {
            assert_eq!(text.parse::<ImageName>().unwrap().deployment(), expected, "{text}");
        }
    }

    #[test]
    fn the_layers_of_an_image_are_in_its_configuration() {
        let one = Digest::of(b"1");
        let two = Digest::of(b"2");
        let config = format!(r#"{{"rootfs": {{"diff_ids": ["sha256:{one}", "sha256:{two}"]}}}}"#);
        assert_eq!(layers_in_config(config.as_bytes()), Some(vec![one, two]));
        assert_eq!(layers_in_config(br#"{"rootfs": {"diff_ids": null}}"#), Some(Vec::new()));
        for config in ["{}", r#"{"rootfs": {"diff_ids": ["md5:00"]}}"#, "no"] {
            assert_eq!(layers_in_config(config.as_bytes()), None, "{config}");
        }
    }
}
