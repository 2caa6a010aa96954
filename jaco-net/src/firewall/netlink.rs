//! Adds netfilter's header to the messages of `netlink-packet-core`, and reads them in place. Pure.
//!
//! Each message consists of `nlmsghdr`, `nfgenmsg` and attributes.

use netlink_packet_core::{
    DefaultNla, Emitable, NLA_HEADER_SIZE, NetlinkBuffer, NetlinkHeader, NlasIterator,
};

/// Size of `nfgenmsg`.
const GENERIC_HEADER_BYTES: usize = 4;

/// A message without its `nlmsghdr`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Message<'a> {
    pub(super) kind: u16,
    /// The data after `nlmsghdr`. In messages of netfilter, this is `nfgenmsg` and attributes.
    pub(super) body: &'a [u8],
}

impl<'a> Message<'a> {
    /// Returns the address family in `nfgenmsg`.
    pub(super) fn family(&self) -> Option<u8> {
        self.body.first().copied()
    }

    /// Returns the bytes of the attributes.
    pub(super) fn attributes(&self) -> Option<&'a [u8]> {
        self.body.get(GENERIC_HEADER_BYTES..)
    }
}

/// Parses the messages of a datagram. A malformed rest yields `None`.
pub(super) fn messages(mut bytes: &[u8]) -> impl Iterator<Item = Option<Message<'_>>> {
    std::iter::from_fn(move || {
        if bytes.is_empty() {
            return None;
        }
        let Ok(message) = NetlinkBuffer::new_checked(bytes) else {
            bytes = &[];
            return Some(None);
        };
        let length = message.length().next_multiple_of(4);
        bytes = bytes.get(length as usize..).unwrap_or_default();
        Some(Some(Message { kind: message.message_type(), body: message.payload() }))
    })
}

/// Returns the first attribute of this type, unless a malformed one precedes it.
pub(super) fn attribute(bytes: &[u8], kind: u16) -> Option<&[u8]> {
    let found = NlasIterator::new(bytes).flatten().find(|attribute| attribute.kind() == kind)?;
    // `NlaBuffer::value` would borrow from the buffer instead of the datagram.
    let length = usize::from(found.length());
    found.into_inner().get(NLA_HEADER_SIZE..length)
}

/// Encodes a message.
pub(super) fn encode_message(kind: u16, flags: u16, family: u8, attributes: &[u8]) -> Vec<u8> {
    let body = [&[family, 0, 0, 0], attributes].concat();
    let mut header = NetlinkHeader::default();
    header.length = u32::try_from(header.buffer_len() + body.len()).unwrap_or(u32::MAX);
    header.message_type = kind;
    header.flags = flags;
    [encode(&header), body].concat()
}

/// Encodes an attribute.
pub(super) fn encode_attribute(kind: u16, value: &[u8]) -> Vec<u8> {
    encode(&DefaultNla::new(kind, value.to_vec()))
}

fn encode(part: &impl Emitable) -> Vec<u8> {
    let mut bytes = vec![0; part.buffer_len()];
    part.emit(&mut bytes);
    bytes
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_written_is_read() {
        let inner = [encode_attribute(1, b"abc"), encode_attribute(2, &[])].concat();
        let both = [encode_message(7, 1, 2, &inner), encode_message(8, 0, 10, &[])].concat();
        let read: Vec<Message<'_>> = messages(&both).map(Option::unwrap).collect();
        assert_eq!(
            read.iter().map(|m| (m.kind, m.family())).collect::<Vec<_>>(),
            [(7, Some(2)), (8, Some(10))]
        );
        let values = [1, 2, 3].map(|kind| attribute(read[0].attributes().unwrap(), kind));
        assert_eq!(values, [Some(b"abc".as_slice()), Some(b"".as_slice()), None]);
    }

    #[test]
    fn what_is_cut_off_ends_the_reading() {
        let whole = encode_message(7, 1, 2, &encode_attribute(1, b"abc"));
        for end in 1..whole.len() {
            let read: Vec<_> = messages(&whole[..end]).collect();
            assert_eq!(read, [None], "cut after {end} bytes");
        }
        assert_eq!(messages(&[0; 64]).collect::<Vec<_>>(), [None], "a length of zero");
        assert_eq!(attribute(&[0; 8], 0), None);
    }
}
