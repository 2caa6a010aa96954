//! A domain name in lower case without heap allocations. Pure.

use hickory_proto::rr::Name;

/// The labels of a name in wire format and lower case: each follows its length. The root label is left out.
#[derive(Clone, Copy)]
pub(crate) struct Labels {
    bytes: [u8; Name::MAX_LENGTH],
    len: u8,
    /// The start of each label.
    starts: [u8; Name::MAX_LENGTH / 2],
    count: u8,
}

impl Labels {
    /// Returns the labels of `name`.
    pub(crate) fn of(name: &Name) -> Self {
        let mut labels = Self { bytes: [0; _], len: 0, starts: [0; _], count: 0 };
        for label in name {
            labels.push(label);
        }
        labels
    }

    /// Adds a label, unless the name would exceed the limits of the protocol.
    fn push(&mut self, label: &[u8]) {
        let start = usize::from(self.len);
        let end = start + 1 + label.len();
        if label.is_empty() || end >= self.bytes.len() {
            return;
        }
        let Ok(length) = u8::try_from(label.len()) else { return };
        self.bytes[start] = length;
        self.bytes[start + 1..end].copy_from_slice(label);
        self.bytes[start + 1..end].make_ascii_lowercase();
        self.starts[usize::from(self.count)] = self.len;
        self.count += 1;
        self.len = u8::try_from(end).unwrap_or(u8::MAX);
    }

    /// Returns the number of labels.
    pub(crate) fn count(&self) -> usize {
        self.count.into()
    }

    /// Returns the length in an uncompressed message.
    pub(crate) fn wire_len(&self) -> usize {
        usize::from(self.len) + 1
    }

    /// Returns the start of label `index`, or the end of the name if there is no such label.
    fn at(&self, index: usize) -> usize {
        match self.starts[..self.count()].get(index) {
            Some(start) => usize::from(*start),
            None => usize::from(self.len),
        }
    }

    /// Returns the labels from `first` up to `end`, as a key.
    pub(crate) fn range(&self, first: usize, end: usize) -> &[u8] {
        let first = self.at(first);
        let end = self.at(end);
        self.bytes.get(first..end).unwrap_or_default()
    }

    /// Returns one label without its length.
    pub(crate) fn label(&self, index: usize) -> &[u8] {
        self.range(index, index + 1).get(1..).unwrap_or_default()
    }

    /// Returns one label as text; empty if it is not valid UTF-8.
    pub(crate) fn text(&self, index: usize) -> &str {
        std::str::from_utf8(self.label(index)).unwrap_or_default()
    }

    /// Returns the number of labels before `suffix`, which is a key; `None` if the name has another suffix.
    pub(crate) fn count_before(&self, suffix: &[u8]) -> Option<usize> {
        (0..=self.count()).find(|index| self.range(*index, self.count()) == suffix)
    }
}

/// Encodes a name with dots as [`Labels::range`] does; `None` if it is not a domain name.
pub(crate) fn key(name: &str) -> Option<Box<[u8]>> {
    let mut key = Vec::with_capacity(name.len() + 1);
    for label in name.strip_suffix('.').unwrap_or(name).split('.') {
        let length = u8::try_from(label.len()).ok().filter(|n| (1..=63).contains(n))?;
        key.push(length);
        key.extend(label.bytes().map(|byte| byte.to_ascii_lowercase()));
    }
    (key.len() < Name::MAX_LENGTH).then(|| key.into_boxed_slice())
}

/// Returns the labels of a key.
pub(crate) fn labels_of(key: &[u8]) -> impl Iterator<Item = &[u8]> + Clone {
    let mut rest = key;
    std::iter::from_fn(move || {
        let (length, more) = rest.split_first()?;
        let (label, more) = more.split_at_checked((*length).into())?;
        rest = more;
        Some(label)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn labels_are_found_whatever_their_case() {
        let labels = Labels::of(&Name::from_ascii("1.Web.Shop.jaco.INTERNAL.").unwrap());
        assert_eq!(labels.count(), 5);
        assert_eq!(labels.range(1, 3), &*key("web.shop").unwrap());
        assert_eq!(labels.label(0), b"1");
        assert_eq!(labels.text(4), "internal");
        assert_eq!(labels.text(5), "");
        assert_eq!(labels.count_before(&key("jaco.internal").unwrap()), Some(3));
        assert_eq!(labels.count_before(&key("aco.internal").unwrap()), None);
        assert_eq!(Labels::of(&Name::root()).count(), 0);
        assert_eq!(labels_of(&key("a.bc").unwrap()).collect::<Vec<_>>(), [&b"a"[..], b"bc"]);
    }

    #[test]
    fn what_is_no_domain_name_has_no_key() {
        for text in ["", ".", "a..b", ".a", &"x".repeat(64), &"abcdefg.".repeat(40)] {
            assert!(key(text).is_none(), "{text}");
        }
        assert_eq!(key("a.").unwrap(), key("A").unwrap());
    }
}
