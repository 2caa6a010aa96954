//! Encodes DNS replies. Pure.

use hickory_proto::{
    ProtoError,
    op::{Edns, Header, HeaderCounts, Metadata, ResponseCode},
    rr::{RData, Record, rdata::opt::EdnsOption},
    serialize::binary::{BinEncodable, BinEncoder},
};

use super::{
    query::{MAX_UDP_BYTES, Query},
    zone::{SOA_DATA, TTL, ZoneAnswer},
};

/// The EDNS option for extended errors (RFC 8914).
pub(crate) const EXTENDED_ERROR: u16 = 15;

/// An extended error code, which explains a failure to clients that support it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[repr(u16)]
pub(crate) enum ExtendedError {
    StaleAnswer = 3,
    NotReady = 14,
    NoReachableAuthority = 22,
    NetworkError = 23,
}

impl ExtendedError {
    pub(crate) fn option(self) -> Vec<u8> {
        (self as u16).to_be_bytes().to_vec()
    }
}

/// The content of a reply.
struct ReplyContent {
    code: ResponseCode,
    authoritative: bool,
    answers: Vec<Record>,
    authority: Option<Record>,
    additional: Vec<Record>,
    explanation: Option<Vec<u8>>,
}

/// Writes the answer of the zone. Returns false if the query must be forwarded.
pub(crate) fn write_answer(
    query: &Query,
    answer: ZoneAnswer,
    max_bytes: u16,
    out: &mut Vec<u8>,
) -> bool {
    let owner = query.question.name();
    let record = |data| Record::from_rdata(owner.clone(), TTL, data);
    let soa = |apex: usize| {
        let zone = owner.trim_to(query.name.count().saturating_sub(apex));
        Some(Record::from_rdata(zone, TTL, SOA_DATA.clone()))
    };
    let (code, answers, authority, additional) = match answer {
        ZoneAnswer::Records { data, additional } => {
            let answers = data.into_iter().map(record).collect();
            let additional = additional.into_iter();
            let address = |(name, address)| Record::from_rdata(name, TTL, RData::from(address));
            (ResponseCode::NoError, answers, None, additional.map(address).collect())
        }
        ZoneAnswer::NoData { apex } => (ResponseCode::NoError, Vec::new(), soa(apex), Vec::new()),
        ZoneAnswer::NxDomain { apex } => {
            (ResponseCode::NXDomain, Vec::new(), soa(apex), Vec::new())
        }
        ZoneAnswer::Forward => return false,
    };
    let content = ReplyContent {
        code,
        authoritative: true,
        answers,
        authority,
        additional,
        explanation: None,
    };
    write(query, content, max_bytes, out);
    true
}

/// Writes a reply with an error code and without records.
pub(crate) fn write_refusal(
    query: &Query,
    code: ResponseCode,
    explanation: Option<Vec<u8>>,
    max_bytes: u16,
    out: &mut Vec<u8>,
) {
    let content = ReplyContent {
        code,
        authoritative: false,
        answers: Vec::new(),
        authority: None,
        additional: Vec::new(),
        explanation,
    };
    write(query, content, max_bytes, out);
}

/// Writes a reply that only has a header.
pub(crate) fn write_header(metadata: Metadata, out: &mut Vec<u8>) {
    out.clear();
    let header = Header { metadata, counts: HeaderCounts::default() };
    if header.emit(&mut BinEncoder::new(out)).is_err() {
        out.clear();
    }
}

fn write(query: &Query, content: ReplyContent, max_bytes: u16, out: &mut Vec<u8>) {
    let code = content.code;
    if emit(query, content, max_bytes, out).is_err() {
        let mut metadata = Metadata::response_from_request(&query.header);
        metadata.response_code = if code.high() > 0 { ResponseCode::ServFail } else { code };
        metadata.truncation = true;
        write_header(metadata, out);
    }
}

fn emit(
    query: &Query,
    content: ReplyContent,
    max_bytes: u16,
    out: &mut Vec<u8>,
) -> Result<(), ProtoError> {
    out.clear();
    let edns = query.edns.as_ref().map(|asked| edns(asked, content.code, content.explanation));
    let mut metadata = Metadata::response_from_request(&query.header);
    metadata.response_code = content.code;
    metadata.authoritative = content.authoritative;
    metadata.recursion_available = true;
    let mut encoder = BinEncoder::new(out);
    // Space for the OPT record is reserved, because it tells the client which size it may request.
    encoder.set_max_size(max_bytes - edns.as_ref().map_or(0, opt_len));
    let place = encoder.place::<Header>()?;
    query.question.emit(&mut encoder)?;
    let (answers, cut) = count_written(encoder.emit_iter(&mut content.answers.iter()))?;
    let (authorities, cut_too) = count_written(encoder.emit_iter(&mut content.authority.iter()))?;
    metadata.truncation = cut || cut_too;
    // Additional records may be left out without marking the reply as truncated.
    let (mut additionals, _) = if metadata.truncation {
        (0, true)
    } else {
        count_written(encoder.emit_iter(&mut content.additional.iter()))?
    };
    encoder.set_max_size(max_bytes);
    if let Some(edns) = edns {
        edns.emit(&mut encoder)?;
        additionals += 1;
    }
    let counts = HeaderCounts { queries: 1, answers, authorities, additionals };
    place.replace(&mut encoder, Header { metadata, counts })
}

/// Returns how many records were written, and true if some did not fit.
fn count_written(written: Result<usize, ProtoError>) -> Result<(u16, bool), ProtoError> {
    match written {
        Ok(count) => Ok((count.try_into().unwrap_or(u16::MAX), false)),
        Err(ProtoError::NotAllRecordsWritten { count, .. }) => {
            Ok((count.try_into().unwrap_or(u16::MAX), true))
        }
        Err(error) => Err(error),
    }
}

/// Returns the OPT record of this server.
pub(crate) fn edns(asked: &Edns, code: ResponseCode, explanation: Option<Vec<u8>>) -> Edns {
    let mut edns = Edns::new();
    edns.set_max_payload(MAX_UDP_BYTES);
    edns.set_dnssec_ok(asked.flags().dnssec_ok);
    edns.set_rcode_high(code.high());
    if let Some(explanation) = explanation {
        edns.options_mut().insert(EdnsOption::Unknown(EXTENDED_ERROR, explanation));
    }
    edns
}

/// Returns the size of the OPT record in a message.
pub(crate) fn opt_len(edns: &Edns) -> u16 {
    let options = edns.options().as_ref().iter();
    11 + options.map(|(_, option)| 4 + option.len()).sum::<u16>()
}
