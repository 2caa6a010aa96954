//! Describes the guards of a route for people. Every view uses these words, which are the keys of
//! jaco.yaml. They name users, but never a password or its hash.

use super::definition::{RouteDefinition, RouteOptions, needs_import};

/// The number of users, addresses or paths that a description names.
const MAX_NAMES: usize = 5;

impl<P> RouteDefinition<P> {
    /// Describes what protects the route, such as `HTTPS; basic_auth ann`, or returns `none`.
    #[must_use]
    #[doc(hidden)]
    pub fn describe_guards(&self) -> String {
        let mut guards = self.options.list_guards();
        let forwards_http = self.options.passthrough.as_ref().is_some_and(|to| !to.redirects_http);
        let transport = match (self.has_https(), guards.is_empty()) {
            _ if needs_import(&self.tls, &self.domain) => {
                "no HTTPS unless a certificate is imported"
            }
            _ if forwards_http => "HTTPS is optional",
            (true, true) => "HTTPS only",
            (true, false) => "HTTPS",
            (false, true) => "none",
            (false, false) => "no HTTPS",
        };
        guards.insert(0, transport.to_owned());
        guards.join("; ")
    }
}

impl<P> RouteOptions<P> {
    /// Describes each option that can refuse a request, and the exceptions from them.
    #[must_use]
    #[doc(hidden)]
    pub fn list_guards(&self) -> Vec<String> {
        let mut guards = Vec::new();
        if !self.basic_auth.is_empty() {
            guards.push(format!("basic_auth {}", join_names(self.basic_auth.keys())));
        }
        if let Some(auth) = &self.auth {
            let mut text = match &auth.deployment {
                Some(deployment) => format!("auth {deployment}/{}", auth.service),
                None => format!("auth {}", auth.service),
            };
            if !auth.except.is_empty() {
                text.push_str(&format!(" except {}", join_names(auth.except.iter())));
            }
            guards.push(text);
        }
        if self.allow_preflight && !guards.is_empty() {
            guards.push("allow_preflight".to_owned());
        }

        for (key, blocks) in [("allow", &self.allow), ("deny", &self.deny)] {
            if !blocks.is_empty() {
                guards.push(format!("{key} {}", join_names(blocks.iter())));
            }
        }
        if let Some(rate) = self.rate_limit {
            guards.push(format!("rate_limit {rate}"));
        }
        if let Some(most) = self.max_body {
            guards.push(format!("max_body {}", format_size(most)));
        }
        guards
    }
}

/// Joins the first names and appends the number of the others.
fn join_names(all: impl ExactSizeIterator<Item = impl ToString>) -> String {
    let more = match all.len().saturating_sub(MAX_NAMES) {
        0 => String::new(),
        more => format!(" and {more} more"),
    };
    let shown: Vec<String> = all.take(MAX_NAMES).map(|name| name.to_string()).collect();
    format!("{}{more}", shown.join(", "))
}

/// Formats a size as manifests write it, with a unit if it is a multiple of one.
fn format_size(size: u64) -> String {
    let units = [("g", 30), ("m", 20), ("k", 10)];
    let fits = |(_, shift): &&(&str, u32)| size >> shift << shift == size && size > 0;
    match units.iter().find(fits) {
        Some((unit, shift)) => format!("{}{unit}", size >> shift),
        None => size.to_string(),
    }
}
