//! Exposes private parsers to the fuzzer.

use crate::{
    challenge::LoginChallenge,
    documents::{ImageConfig, ImageManifest},
};

/// Reads how a registry wants clients to log in. Returns the URL of its server for tokens, if it has one.
pub fn token_realm(header: &str) -> Option<String> {
    match LoginChallenge::from_headers([header])? {
        LoginChallenge::Bearer { realm, .. } => Some(realm),
        LoginChallenge::Basic => None,
    }
}

/// Reads a response as a configuration and as a manifest, and returns the digests in it.
pub fn list_digests(body: &[u8]) -> Vec<String> {
    ImageConfig::parse(body);
    match ImageManifest::parse(body) {
        Some(ImageManifest::Index(platforms)) => platforms.into_values().collect(),
        Some(ImageManifest::Image { config }) => vec![config],
        None => Vec::new(),
    }
}
