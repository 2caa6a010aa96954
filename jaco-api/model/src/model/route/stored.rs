//! The JSON in which the log, snapshots and backups store a route.
//!
//! Nodes of all versions must write the same bytes for the same route. The stored form has the keys
//! of every other serialized route, but the options that 0.1.3 has added come last.

use std::mem;

use serde::Serialize;

use super::definition::{RouteDefinition, RouteOptions};

#[derive(Serialize)]
struct OrderedRoute {
    #[serde(flatten)]
    first: RouteDefinition,
    #[serde(flatten)]
    last: RouteOptions,
}

impl RouteDefinition {
    /// Returns a value that serializes to the stored form. The route's own `Deserialize` reads it.
    #[doc(hidden)]
    #[must_use]
    pub fn to_stored(&self) -> impl Serialize + use<> {
        let mut first = self.clone();
        let options = &mut first.options;
        let last = RouteOptions {
            check: options.check.take(),
            literal_path: options.literal_path.take(),
            upstream_tls: mem::take(&mut options.upstream_tls),
            cors: options.cors.take(),
            login_url: options.login_url.take(),
            forward_password: mem::take(&mut options.forward_password),
            port_from_image: mem::take(&mut options.port_from_image),
            ..RouteOptions::default()
        };
        OrderedRoute { first, last }
    }
}
