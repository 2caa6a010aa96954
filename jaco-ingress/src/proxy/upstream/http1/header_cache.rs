//! Caches the header lines of a connection, because a replica repeats most of them in every response.

use std::ops::RangeInclusive;

use bytes::Bytes;
use http::{HeaderMap, HeaderName, HeaderValue};
use httparse::Header;

use super::response::StatusLine;

/// The largest number of cached lines, and the longest head from which lines are cached, in bytes. Each cached line
/// keeps the bytes of its whole head in memory.
const MAX_CACHED_LINES: usize = 16;
const MAX_CACHED_HEAD_BYTES: usize = 2 * 1024;
/// The capacities of header maps that are reused. A smaller map would have to grow for most responses, and a larger one
/// would waste memory.
const MAP_CAPACITY: RangeInclusive<usize> = 8..=24;

/// Parsed header lines, and an empty header map that can be reused.
#[derive(Debug, Default)]
pub(crate) struct HeadCache {
    start: Option<(Bytes, StatusLine)>,
    lines: Vec<CachedLine>,
    map: HeaderMap,
}

/// A header line.
#[derive(Debug)]
struct CachedLine {
    /// The bytes of the line, with its end.
    raw: Bytes,
    name: HeaderName,
    value: HeaderValue,
}

impl CachedLine {
    fn is_prefix_of(&self, text: &[u8]) -> bool {
        text.starts_with(&self.raw)
    }

    fn header(&self) -> (HeaderName, HeaderValue) {
        (self.name.clone(), self.value.clone())
    }
}

/// The start of a head that is already cached.
#[derive(Debug)]
pub(crate) struct CachedHead {
    pub(crate) start: StatusLine,
    /// The number of cached header lines.
    pub(crate) lines: usize,
    /// The length of the cached start, in bytes.
    pub(crate) length: usize,
}

impl HeadCache {
    /// Finds the cached start of a head, which may be incomplete. Returns `None` if its status line is not cached.
    pub(crate) fn match_head(&self, head: &[u8]) -> Option<CachedHead> {
        let (raw, start) = self.start.as_ref().filter(|(raw, _)| head.starts_with(raw))?;
        let mut lines = 0;
        let mut length = raw.len();
        for line in &self.lines {
            if !line.is_prefix_of(&head[length..]) {
                break;
            }
            lines += 1;
            length += line.raw.len();
        }
        Some(CachedHead { start: start.clone(), lines, length })
    }

    /// Returns an empty map with room for `capacity` more headers.
    pub(crate) fn take_map(&mut self, capacity: usize) -> HeaderMap {
        let mut map = std::mem::take(&mut self.map);
        map.reserve(capacity);
        map
    }

    /// Clears a header map and keeps it for reuse.
    pub(crate) fn keep_map(&mut self, mut map: HeaderMap) {
        if MAP_CAPACITY.contains(&map.capacity()) {
            map.clear();
            self.map = map;
        }
    }

    /// Creates a reader for a complete head.
    pub(crate) fn reader<'a>(&'a mut self, head: &'a [u8]) -> HeadReader<'a> {
        HeadReader { cache: self, head, copy: None, lines_read: 0 }
    }
}

/// Reads the lines of a head. New lines are copied out of the read buffer in one piece, so that they do not keep that
/// buffer in memory.
pub(crate) struct HeadReader<'a> {
    cache: &'a mut HeadCache,
    head: &'a [u8],
    copy: Option<Bytes>,
    /// The number of header lines that were read.
    lines_read: usize,
}

impl HeadReader<'_> {
    /// Caches the status line.
    pub(crate) fn keep_start(&mut self, start: &StatusLine) {
        // An empty line may precede the status line.
        if self.head.len() <= MAX_CACHED_HEAD_BYTES && self.head.starts_with(b"HTTP") {
            let raw = self.copy_part(first_line(self.head));
            self.cache.start = Some((raw, start.clone()));
        }
    }

    /// Returns the next `lines` headers from the cache.
    pub(crate) fn take_known(
        &mut self,
        lines: usize,
    ) -> impl Iterator<Item = (HeaderName, HeaderValue)> {
        let from = self.lines_read;
        self.lines_read += lines;
        self.cache.lines[from..self.lines_read].iter().map(CachedLine::header)
    }

    /// Returns the name and value of the next header line, which must be a part of the head. Returns `None` if it is
    /// invalid.
    pub(crate) fn read(&mut self, line: &Header<'_>) -> Option<(HeaderName, HeaderValue)> {
        let at = self.lines_read;
        self.lines_read += 1;
        let from = &self.head[line.name.as_ptr().addr() - self.head.as_ptr().addr()..];
        if let Some(known) = self.cache.lines.get(at).filter(|known| known.is_prefix_of(from)) {
            return Some(known.header());
        }
        let line = CachedLine {
            raw: self.copy_part(first_line(from)),
            name: HeaderName::from_bytes(line.name.as_bytes()).ok()?,
            value: HeaderValue::from_maybe_shared(self.copy_part(line.value)).ok()?,
        };
        let header = line.header();
        self.remember(at, line);
        Some(header)
    }

    /// Copies a part of the head.
    fn copy_part(&mut self, part: &[u8]) -> Bytes {
        // An empty part may not point into the head.
        if part.is_empty() {
            return Bytes::new();
        }
        let from = part.as_ptr().addr() - self.head.as_ptr().addr();
        let copy = self.copy.get_or_insert_with(|| Bytes::copy_from_slice(self.head));
        copy.slice(from..from + part.len())
    }

    fn remember(&mut self, at: usize, line: CachedLine) {
        let lines = &mut self.cache.lines;
        if self.head.len() > MAX_CACHED_HEAD_BYTES || at >= MAX_CACHED_LINES {
            return;
        }
        match lines.get_mut(at) {
            Some(before) => *before = line,
            None => lines.push(line),
        }
    }
}

/// Returns the first line of a text, with its end.
fn first_line(text: &[u8]) -> &[u8] {
    let end = text.iter().position(|byte| *byte == b'\n');
    &text[..end.map_or(text.len(), |at| at + 1)]
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(cache: &mut HeadCache, value: &str, lines: usize) {
        let head = format!("x: {value}\r\n");
        let line = Header { name: &head[..1], value: &head.as_bytes()[3..head.len() - 2] };
        let mut reader = cache.reader(head.as_bytes());
        for _ in 0..lines {
            assert_eq!(reader.read(&line).expect("a header").1, value);
        }
    }

    #[test]
    fn what_is_kept_has_bounds() {
        let mut cache = HeadCache::default();
        read(&mut cache, &"a".repeat(MAX_CACHED_HEAD_BYTES), 1);
        assert_eq!(cache.lines.len(), 0);
        read(&mut cache, "a", MAX_CACHED_LINES + 4);
        assert_eq!(cache.lines.len(), MAX_CACHED_LINES);
        let max = *MAP_CAPACITY.end();
        for (capacity, kept) in [(1, 0), (max + 1, 0), (max, max)] {
            cache.keep_map(HeaderMap::with_capacity(capacity));
            assert_eq!(cache.map.capacity(), kept, "{capacity}");
        }
    }

    #[test]
    fn a_kept_map_is_empty() {
        let mut cache = HeadCache::default();
        let mut map = HeaderMap::with_capacity(*MAP_CAPACITY.start());
        map.append("x", HeaderValue::from_static("1"));
        map.append("x", HeaderValue::from_static("2"));
        cache.keep_map(map);
        assert!(cache.map.capacity() > 0 && cache.take_map(1).is_empty());
    }
}
