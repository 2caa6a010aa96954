//! The answer of an upstream. Pure.
//!
//! An answer is forwarded as it is: parsing and encoding it again would lose records that the parser does not know, and
//! break signatures. So it is only scanned once for the positions of its records and TTLs. The work is limited by its
//! length; compressed names are skipped and never followed.

#[cfg(test)]
pub(super) mod tests;

use std::time::Duration;

use hickory_proto::{
    op::ResponseCode,
    serialize::binary::{BinEncodable, BinEncoder},
};

use super::QueryKey;
use crate::dns::{
    query::{HEADER_BYTES, Query},
    reply::{EXTENDED_ERROR, edns, opt_len},
};

/// Maximum time in seconds for which an answer is cached.
const MAX_TTL: u32 = 3600;
/// Maximum time in seconds for which it is cached that a name does not exist.
const MAX_NEGATIVE_TTL: u32 = 300;
/// The TTL of an expired answer (RFC 8767).
const STALE_TTL: u32 = 30;

/// The longest extended error that is forwarded. It fits into the smallest datagram together with the longest question.
const MAX_EXPLANATION_BYTES: usize = 128;

const SOA: u16 = 6;
const OPT: u16 = 41;
const ANY: u16 = 255;

/// An answer that can be forwarded, without EDNS.
#[derive(Debug)]
pub(crate) struct ForwardedAnswer {
    bytes: Vec<u8>,
    /// The end of the question section.
    question: usize,
    /// The end of each record, by section.
    sections: [Vec<usize>; 3],
    /// The position and value of each TTL.
    ttls: Vec<(usize, u32)>,
    /// The extended error of the upstream (RFC 8914).
    explanation: Option<Vec<u8>>,
    lifetime: Duration,
    positive: bool,
}

/// A parsed packet from an upstream.
#[derive(Debug)]
pub(crate) enum UpstreamResponse {
    Answer(ForwardedAnswer),
    Truncated,
    Refused {
        code: ResponseCode,
        explanation: Option<Vec<u8>>,
    },
    /// Not a response, or the response to another query.
    Unrelated,
    /// The response to this query, but malformed.
    Malformed,
}

/// The position of a record.
struct RecordSpan {
    kind: u16,
    ttl_at: usize,
    ttl: u32,
    data: std::ops::Range<usize>,
}

/// Parses the response to `key`, which was sent with this ID.
pub(crate) fn parse_response(bytes: Vec<u8>, key: &QueryKey, id: u16) -> UpstreamResponse {
    let Some(header) = bytes.first_chunk::<HEADER_BYTES>() else {
        return UpstreamResponse::Unrelated;
    };
    let [i, d, flags, codes, ..] = *header;
    let is_answer = flags & 0xf8 == 0x80;
    if u16::from_be_bytes([i, d]) != id || !is_answer {
        return UpstreamResponse::Unrelated;
    }
    let code = ResponseCode::from_low(codes & 0x0f);
    let is_error = !matches!(code, ResponseCode::NoError | ResponseCode::NXDomain);
    let end = HEADER_BYTES + key.question.len();
    match be16(&bytes, 4) {
        Some(1) if same_question(bytes.get(HEADER_BYTES..end), &key.question) => {}
        // A server that cannot parse the question does not repeat it.
        Some(0) if is_error => return UpstreamResponse::Refused { code, explanation: None },
        _ => return UpstreamResponse::Unrelated,
    }
    if flags & 0x02 != 0 {
        return UpstreamResponse::Truncated;
    }
    let kind = be16(&key.question, key.question.len().saturating_sub(4)).unwrap_or_default();
    match ForwardedAnswer::walk(bytes, end, kind) {
        None => UpstreamResponse::Malformed,
        Some((answer, high)) if is_error || high != 0 => UpstreamResponse::Refused {
            code: ResponseCode::from(high, codes & 0x0f),
            explanation: answer.explanation,
        },
        Some((answer, _)) => UpstreamResponse::Answer(answer),
    }
}

fn same_question(ours: Option<&[u8]>, theirs: &[u8]) -> bool {
    let split = |question: &'_ [u8]| question.len().saturating_sub(4);
    ours.is_some_and(|ours| {
        let (our_name, our_kind) = ours.split_at(split(ours));
        let (their_name, their_kind) = theirs.split_at(split(theirs));
        our_kind == their_kind && our_name.eq_ignore_ascii_case(their_name)
    })
}

fn be16(bytes: &[u8], at: usize) -> Option<u16> {
    let two = bytes.get(at..at.checked_add(2)?)?;
    Some(u16::from_be_bytes(two.try_into().ok()?))
}

fn be32(bytes: &[u8], at: usize) -> Option<u32> {
    let four = bytes.get(at..at.checked_add(4)?)?;
    Some(u32::from_be_bytes(four.try_into().ok()?))
}

/// Returns the end of a name. Compression pointers are not followed.
fn skip_name(bytes: &[u8], mut at: usize) -> Option<usize> {
    let start = at;
    loop {
        match *bytes.get(at)? {
            0 => return Some(at + 1),
            length @ 1..=63 => at += 1 + usize::from(length),
            0xc0.. => return bytes.get(at + 1).map(|_| at + 2),
            _ => return None,
        }
        if at - start > 254 {
            return None;
        }
    }
}

fn walk_record(bytes: &[u8], at: usize) -> Option<RecordSpan> {
    let at = skip_name(bytes, at)?;
    let kind = be16(bytes, at)?;
    let ttl = be32(bytes, at + 4)?;
    let start = at + 10;
    let data = start..start + usize::from(be16(bytes, at + 8)?);
    bytes.get(data.clone())?;
    Some(RecordSpan { kind, ttl_at: at + 4, ttl, data })
}

/// Returns the extended error among the EDNS options.
fn explanation(options: &[u8]) -> Option<Vec<u8>> {
    let mut rest = options;
    while let (Some(code), Some(length)) = (be16(rest, 0), be16(rest, 2)) {
        let end = 4 + usize::from(length);
        let data = rest.get(4..end)?;
        if code == EXTENDED_ERROR && (2..=MAX_EXPLANATION_BYTES).contains(&data.len()) {
            return Some(data.to_vec());
        }
        rest = &rest[end..];
    }
    None
}

impl ForwardedAnswer {
    /// Scans an answer to a question of this type. Also returns the upper bits of its response code.
    fn walk(mut bytes: Vec<u8>, question: usize, kind: u16) -> Option<(Self, u8)> {
        let mut answer = Self {
            bytes: Vec::new(),
            question,
            sections: Default::default(),
            ttls: Vec::new(),
            explanation: None,
            lifetime: Duration::ZERO,
            positive: false,
        };
        let mut at = question;
        let mut high = 0;
        let mut shortest = MAX_TTL;
        let mut absence = None;
        'walk: for section in 0..3 {
            for _ in 0..be16(&bytes, 6 + 2 * section)? {
                let record = walk_record(&bytes, at)?;
                if record.kind == OPT {
                    // The OPT record only concerns this connection. It comes last; records behind it are dropped,
                    // because their compressed names could point to wrong positions.
                    high = (record.ttl >> 24).try_into().unwrap_or_default();
                    answer.explanation = explanation(&bytes[record.data]);
                    break 'walk;
                }
                // A TTL whose first bit is set counts as zero (RFC 2181).
                let ttl = if record.ttl >> 31 == 1 { 0 } else { record.ttl };
                if section < 2 {
                    shortest = shortest.min(ttl);
                }
                if section == 0 {
                    answer.positive |= record.kind == kind || kind == ANY;
                }
                if section == 1 && record.kind == SOA {
                    let minimum = be32(&bytes, record.data.end.checked_sub(4)?)?;
                    absence = Some(ttl.min(minimum).min(MAX_NEGATIVE_TTL));
                }
                at = record.data.end;
                answer.ttls.push((record.ttl_at, ttl));
                answer.sections[section].push(at);
            }
        }
        bytes.truncate(at);
        let nx_domain = bytes.get(3)? & 0x0f == 3;
        answer.positive &= !nx_domain;
        let lifetime = match answer.positive {
            true => shortest,
            // The SOA record tells how long a name does not exist. Without one, this is unknown (RFC 2308).
            false => absence.map_or(0, |absence| absence.min(shortest)),
        };
        answer.lifetime = Duration::from_secs(lifetime.into());
        answer.bytes = bytes;
        Some((answer, high))
    }

    /// Returns how long the answer may be cached.
    pub(super) fn lifetime(&self) -> Duration {
        self.lifetime
    }

    /// Returns true if the answer has records of the requested type.
    pub(super) fn is_positive(&self) -> bool {
        self.positive
    }

    /// Returns the approximate memory that the answer takes.
    pub(super) fn size(&self) -> usize {
        self.bytes.len() + 24 * self.ttls.len()
    }

    /// Writes the answer to `query`, which arrived as `packet`. The TTLs are reduced by `age`; without an age, the
    /// answer has expired and gets [`STALE_TTL`].
    pub(crate) fn write(
        &self,
        query: &Query,
        packet: &[u8],
        age: Option<u32>,
        explanation: Option<Vec<u8>>,
        max_bytes: u16,
        out: &mut Vec<u8>,
    ) {
        let explanation = explanation.or_else(|| self.explanation.clone());
        let opt = query.edns.as_ref().map(|asked| edns(asked, ResponseCode::NoError, explanation));
        let max_bytes = usize::from(max_bytes - opt.as_ref().map_or(0, opt_len));
        let (counts, end, cut) = self.fit(max_bytes);
        out.clear();
        out.extend(&self.bytes[..end]);
        out[..2].copy_from_slice(&query.header.id.to_be_bytes());
        let header = &query.header;
        out[2] = 0x80 | u8::from(cut) << 1 | u8::from(header.recursion_desired);
        // A client that did not request the authentic data bit ignores it (RFC 6840).
        let wants_authentic = header.authentic_data || query.wants_dnssec();
        let authentic = if wants_authentic { out[3] & 0x20 } else { 0 };
        let checked = u8::from(header.checking_disabled) << 4;
        out[3] = 0x80 | authentic | checked | (out[3] & 0x0f);
        for (section, count) in counts.into_iter().enumerate() {
            out[6 + 2 * section..][..2].copy_from_slice(&count.to_be_bytes());
        }
        // The name in the question keeps the upper and lower case of the client.
        if let Some(question) = packet.get(HEADER_BYTES..self.question) {
            out[HEADER_BYTES..self.question].copy_from_slice(question);
        }
        for (at, ttl) in self.ttls.iter().filter(|(at, _)| *at < end) {
            let left = age.map_or(STALE_TTL, |age| ttl.saturating_sub(age));
            out[*at..at + 4].copy_from_slice(&left.to_be_bytes());
        }
        if let Some(opt) = opt {
            let mut tail = Vec::with_capacity(32);
            if opt.emit(&mut BinEncoder::new(&mut tail)).is_ok() {
                out.extend(tail);
                let additionals = counts[2] + 1;
                out[10..12].copy_from_slice(&additionals.to_be_bytes());
            }
        }
    }

    /// Returns how many records of each section fit, where they end, and if the answer must be marked as truncated.
    fn fit(&self, max_bytes: usize) -> ([u16; 3], usize, bool) {
        let mut counts = [0; 3];
        let mut end = self.question;
        for (section, ends) in self.sections.iter().enumerate() {
            let fitting = ends.partition_point(|end| *end <= max_bytes);
            counts[section] = u16::try_from(fitting).unwrap_or(u16::MAX);
            if let Some(last) = fitting.checked_sub(1) {
                end = ends[last];
            }
            if fitting < ends.len() {
                // Additional records may be left out without marking the answer as truncated.
                return (counts, end, section < 2);
            }
        }
        (counts, end, false)
    }
}

#[cfg(test)]
impl ForwardedAnswer {
    /// Returns an answer with one address that is valid for `ttl` seconds.
    pub(super) fn example(ttl: u32) -> Self {
        tests::address(ttl)
    }
}
