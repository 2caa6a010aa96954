//! A route in the form of jaco.yaml, while it is being put together.

use serde_json::{Value as Json, json};

/// The keys that decide who may pass.
const ACCESS_KEYS: [&str; 3] = ["basic_auth", "auth", "allow"];
/// The keys that refuse some requests of those who may.
const LIMIT_KEYS: [&str; 2] = ["rate_limit", "max_body"];
/// The keys that decide where a request arrives.
const TARGET_KEYS: [&str; 6] = ["service", "port", "protocol", "strip_path", "redirect_to", "tls"];

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct RouteEntry {
    /// A mapping, without the domain and the path.
    pub(super) keys: Json,
    /// True if no label names the port, so that the image may expose a lower one.
    pub(super) has_image_port: bool,
    /// True if its prefix must match whole segments, although Traefik compares characters.
    pub(super) needs_segments: bool,
}

impl RouteEntry {
    pub(super) fn new() -> Self {
        Self { keys: json!({}), has_image_port: false, needs_segments: false }
    }

    pub(super) fn has(&self, key: &str) -> bool {
        !self.keys[key].is_null()
    }

    /// Sets a key. A route has one value for it, so two middlewares must agree.
    pub(super) fn set_once(&mut self, key: &str, value: Json) -> Result<(), &'static str> {
        if self.has(key) && self.keys[key] != value {
            return Err("is the second of its kind, counting the entry point's");
        }
        self.keys[key] = value;
        Ok(())
    }

    pub(super) fn remove(&mut self, key: &str) {
        if let Some(keys) = self.keys.as_object_mut() {
            keys.remove(key);
        }
    }

    pub(super) fn count_guards(&self) -> usize {
        ACCESS_KEYS.iter().chain(&LIMIT_KEYS).filter(|key| self.has(key)).count()
    }

    pub(super) fn restricts_access(&self) -> bool {
        ACCESS_KEYS.iter().any(|key| self.has(key))
    }

    /// Returns whether it admits clients that another route may keep out.
    pub(super) fn lacks_guard_of(&self, other: &Self) -> bool {
        !self.has("redirect_to") && !self.includes(other, &ACCESS_KEYS)
    }

    pub(super) fn has_target_of(&self, other: &Self) -> bool {
        self.has_image_port == other.has_image_port
            && TARGET_KEYS.iter().all(|key| self.keys[key] == other.keys[key])
    }

    /// Returns whether it has the target of another route, and at least its guards.
    pub(super) fn is_as_strict_as(&self, other: &Self) -> bool {
        self.has_target_of(other)
            && self.includes(other, &ACCESS_KEYS)
            && self.includes(other, &LIMIT_KEYS)
    }

    fn includes(&self, other: &Self, keys: &[&str]) -> bool {
        keys.iter().all(|key| !other.has(key) || self.keys[key] == other.keys[key])
    }
}
