//! Finds the route of a request by its host and path.

use super::{
    hosts::HostMap,
    path::{find_cut_rest, prefix_ends},
};

/// Finds a route by host and path. The time for a lookup hardly grows with the number of routes. `T` is the target of a
/// route.
///
/// The host is matched first: by its exact name, then by a wildcard for one label, then by the route for every name.
/// Only the routes of the best match are searched for the path. A path without a route there does not fall back to the
/// wildcard, whose owner would otherwise see requests that are meant for another service.
#[derive(Debug, Clone)]
pub struct Table<T> {
    pub(super) exact: HostMap<PathPrefixes<T>>,
    /// The routes of wildcards, by the name after `*.`.
    pub(super) wildcard: HostMap<PathPrefixes<T>>,
    pub(super) any: Option<PathPrefixes<T>>,
    pub(super) routes: usize,
}

/// The place in a request's path at which a prefix ends.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum PrefixEnd {
    SegmentBorder,
    WithinSegment,
}

/// The path prefixes of one host. `/` is stored as the empty string, so that every prefix ends at a segment border.
#[derive(Debug, Clone)]
pub(super) struct PathPrefixes<T> {
    /// Sorted by prefix. A vector, because most hosts have only one and then a lookup reads nothing else.
    prefixes: Vec<(Box<str>, T)>,
    /// The length of the longest prefix. A `u32`, so that the flag below takes no room.
    longest: u32,
    /// True if a prefix may also end within a segment.
    has_literal: bool,
}

impl<T> Default for PathPrefixes<T> {
    fn default() -> Self {
        Self { prefixes: Vec::new(), longest: 0, has_literal: false }
    }
}

impl<T> PathPrefixes<T> {
    /// Adds a prefix. Returns false if it exists already.
    pub(super) fn add(&mut self, prefix: Box<str>, is_literal: bool, target: T) -> bool {
        let Err(place) = self.search(&prefix) else { return false };
        self.longest = self.longest.max(u32::try_from(prefix.len()).unwrap_or(u32::MAX));
        self.has_literal |= is_literal;
        self.prefixes.insert(place, (prefix, target));
        true
    }

    fn find(&self, path: &str, accepts: impl Fn(&T, PrefixEnd) -> bool) -> Option<&T> {
        let longest = self.longest as usize;
        let target_of = |prefix: &str| Some(&self.prefixes[self.search(prefix).ok()?].1);
        if !self.has_literal {
            let mut targets = prefix_ends(path, longest).filter_map(|end| target_of(&path[..end]));
            return targets.find(|target| accepts(target, PrefixEnd::SegmentBorder));
        }

        (0..=longest.min(path.len())).rev().find_map(|length| {
            let prefix = path.get(..length)?;
            let end = match find_cut_rest(path, prefix) {
                Some(_) => PrefixEnd::WithinSegment,
                None => PrefixEnd::SegmentBorder,
            };
            target_of(prefix).filter(|target| accepts(target, end))
        })
    }

    fn search(&self, prefix: &str) -> Result<usize, usize> {
        self.prefixes.binary_search_by(|(known, _)| (**known).cmp(prefix))
    }
}

impl<T> Table<T> {
    /// Returns the target for a request. `host` comes from [`host_of`](super::host_of) and `path` from
    /// [`normal`](super::normal).
    #[must_use]
    pub fn find(&self, host: &str, path: &str) -> Option<&T> {
        self.find_accepted(host, path, |_, end| end == PrefixEnd::SegmentBorder)
    }

    /// Returns the target with the longest prefix among those that accept the request. Prefixes
    /// that end within a segment are tried only for hosts with a literal route.
    pub(crate) fn find_accepted(
        &self,
        host: &str,
        path: &str,
        accepts: impl Fn(&T, PrefixEnd) -> bool,
    ) -> Option<&T> {
        self.find_host(host)?.find(path, accepts)
    }

    /// Returns true if any route matches this host.
    #[must_use]
    pub fn knows(&self, host: &str) -> bool {
        self.find_host(host).is_some()
    }

    fn find_host(&self, host: &str) -> Option<&PathPrefixes<T>> {
        if let Some(paths) = self.exact.get(host) {
            return Some(paths);
        }
        let parent = || host.split_once('.').filter(|(label, _)| !label.is_empty());
        if !self.wildcard.is_empty()
            && let Some(paths) = parent().and_then(|(_, name)| self.wildcard.get(name))
        {
            return Some(paths);
        }
        self.any.as_ref()
    }

    /// Returns the number of routes.
    #[must_use]
    pub fn len(&self) -> usize {
        self.routes
    }

    /// Returns true if there are no routes.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.routes == 0
    }
}
