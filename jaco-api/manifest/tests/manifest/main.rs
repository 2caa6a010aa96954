//! Tests the public API for manifests: accepted and refused manifests, and the messages.
#![allow(clippy::unwrap_used, reason = "a panic is how a test fails")]

mod accepted;
mod attributes;
mod causes;
mod checks;
mod cron;
mod differences;
mod documented;
mod every_key;
mod explained;
mod explosions;
mod files;
mod folding;
mod large;
mod lifecycle;
mod meaning;
mod ordinary;
mod overrides;
mod previews;
mod privileges;
mod properties;
mod proxies;
mod proxy_protocol;
mod refused;
mod routes;
mod schema;
mod speed;
mod stable;
mod support;
mod tolerated;
mod traefik;
mod variables;
mod warnings;
