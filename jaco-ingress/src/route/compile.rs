//! Compiles configured routes into the routing table.

use super::{
    host::{HostPattern, InvalidHost},
    hosts::HostMap,
    table::Table,
};

/// A route that is not served, with the reason. The other routes are served all the same.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LeftOut {
    /// The domain of the route.
    pub domain: String,
    /// The path of the route.
    pub path: String,
    /// The reason.
    pub reason: Reason,
}

/// The reason for which a route is not served.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Reason {
    /// The domain is invalid.
    #[error(transparent)]
    Domain(#[from] InvalidHost),
    /// The path is invalid.
    #[error("the path must begin with `/` and contain no query, fragment or space")]
    Path,
    /// An earlier route has the same domain and path.
    #[error("another route has this domain and path")]
    Taken,
}

impl<T> Table<T> {
    /// Compiles routes, each given as domain, path and target. Of two routes with the same domain and path, the first
    /// one is served.
    #[must_use]
    pub fn compile<'a>(
        routes: impl IntoIterator<Item = (&'a str, &'a str, T)>,
    ) -> (Self, Vec<LeftOut>) {
        Self::compile_with_literals(routes, |_| false)
    }

    /// Works like [`compile`](Self::compile). The path of a literal route may end within a segment.
    pub(crate) fn compile_with_literals<'a>(
        routes: impl IntoIterator<Item = (&'a str, &'a str, T)>,
        is_literal: impl Fn(&T) -> bool,
    ) -> (Self, Vec<LeftOut>) {
        let mut table =
            Self { exact: HostMap::default(), wildcard: HostMap::default(), any: None, routes: 0 };
        let mut left_out = Vec::new();
        for (domain, path, target) in routes {
            if let Err(reason) = table.add(domain, path, is_literal(&target), target) {
                left_out.push(LeftOut { domain: domain.into(), path: path.into(), reason });
            }
        }
        (table, left_out)
    }

    fn add(&mut self, domain: &str, path: &str, is_literal: bool, target: T) -> Result<(), Reason> {
        let pattern = HostPattern::parse(domain)?;
        let prefix = normalize_prefix(path).ok_or(Reason::Path)?;
        let paths = match pattern {
            HostPattern::Any => self.any.get_or_insert_default(),
            HostPattern::Exact(name) => self.exact.get_or_insert_default(&name),
            HostPattern::Wildcard(parent) => self.wildcard.get_or_insert_default(&parent),
        };
        if !paths.add(prefix, is_literal, target) {
            return Err(Reason::Taken);
        }
        self.routes += 1;
        Ok(())
    }
}

/// Normalizes a prefix like [`super::normal`] and removes its last slash. Returns `None` if it is not a valid path.
fn normalize_prefix(path: &str) -> Option<Box<str>> {
    let legal = path.starts_with('/')
        && path.bytes().all(|b| b.is_ascii_graphic() && !matches!(b, b'?' | b'#'));
    legal.then(|| super::normal(path).trim_end_matches('/').into())
}
