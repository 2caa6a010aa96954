//! Checks that a gateway answers DNS queries, over UDP and TCP.
//!
//! The query comes from the gateway's own address, because a responder answers only the block of its bridge. The check
//! covers the responder alone: `container_query` covers the way from a container to the gateway.

use std::{
    io,
    net::{IpAddr, SocketAddr},
    time::Duration,
};

use hickory_proto::{
    op::{Message, MessageType, OpCode, Query, ResponseCode},
    rr::{Name, RecordType},
};
use jaco_model::model::{Check, Finding};
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::{TcpSocket, UdpSocket},
    time::timeout,
};

use super::join_first;
use crate::Bridge;

/// Time limit for an answer.
const ANSWER_TIMEOUT: Duration = Duration::from_millis(1500);
/// Time after which an unanswered datagram is sent again.
const RESEND_INTERVAL: Duration = Duration::from_millis(400);
/// The longest answer that is read.
const MAX_ANSWER_BYTES: usize = 4096;

/// The result of a query.
#[derive(Debug)]
enum DnsResponse {
    /// The gateway answered with these bytes.
    Answer(Vec<u8>),
    /// This node does not have the address of the gateway.
    NoGateway,
    /// No answer arrived in time.
    Timeout,
    /// The socket reported an error.
    Error(io::Error),
}

/// Queries every gateway of a bridge.
pub(super) async fn check(bridge: &Bridge, port: u16) -> Finding {
    let mut wrong = Vec::new();
    for gateway in bridge.blocks.values() {
        let at = SocketAddr::new(*gateway, port);
        let number = rand::random();
        let query_bytes = build_query(number);
        let (udp, tcp) = tokio::join!(
            await_response(query_udp(at, &query_bytes)),
            await_response(query_tcp(at, &query_bytes)),
        );
        if matches!((&udp, &tcp), (DnsResponse::NoGateway, _) | (_, DnsResponse::NoGateway)) {
            let why = format!("this node does not have the address of the gateway, {gateway}");
            return Finding::skipped(Check::Names, &bridge.scope, why);
        }
        wrong.extend(
            [judge("UDP", at, number, &udp), judge("TCP", at, number, &tcp)].into_iter().flatten(),
        );
    }
    if wrong.is_empty() {
        return Finding::ok(Check::Names, &bridge.scope);
    }
    let fix = format!(
        "the repair starts the DNS responder again; if that does not help, \
         find the program that uses the port with `ss -lnptu 'sport = :{port}'`. \
         A DNS server of the host that listens on all addresses, such as dnsmasq or named, \
         must exclude the bridges (`bind-interfaces`, `listen-on`)"
    );
    Finding::failed(Check::Names, &bridge.scope, join_first(wrong), fix)
}

pub(super) fn build_query(number: u16) -> Vec<u8> {
    let mut message = Message::new(number, MessageType::Query, OpCode::Query);
    let mut apex = Name::root();
    for label in ["internal", "jaco"] {
        // Two short labels always fit.
        apex = apex.prepend_label(label).unwrap_or_default();
    }
    message.add_query(Query::query(apex, RecordType::SOA));
    message.to_vec().unwrap_or_default()
}

/// Returns what is wrong with a response; `None` if it is correct.
fn judge(transport: &str, at: SocketAddr, number: u16, response: &DnsResponse) -> Option<String> {
    let answer = match response {
        DnsResponse::Answer(answer) => answer,
        DnsResponse::NoGateway => return None,
        DnsResponse::Timeout => return Some(format!("{at} does not answer over {transport}")),
        DnsResponse::Error(error) if error.kind() == io::ErrorKind::ConnectionRefused => {
            return Some(format!("nothing listens on {at} over {transport}"));
        }
        DnsResponse::Error(error) => return Some(format!("{at} over {transport}: {error}")),
    };
    let soa =
        |message: &Message| message.answers.iter().any(|r| r.record_type() == RecordType::SOA);
    match Message::from_vec(answer) {
        Ok(message) if message.metadata.id == number && soa(&message) => None,
        Ok(message) if message.metadata.response_code == ResponseCode::NoError => Some(format!(
            "{at} over {transport} does not know jaco.internal: another program listens there"
        )),
        Ok(message) => Some(format!(
            "{at} over {transport} answers {} for jaco.internal: another program listens there",
            message.metadata.response_code
        )),
        Err(_) => Some(format!(
            "{at} sends an invalid answer over {transport}: another program listens there"
        )),
    }
}

/// Returns true if an answer is correct. For the fuzz targets.
#[cfg(feature = "testing")]
pub(super) fn is_right(answer: &[u8], number: u16) -> bool {
    let at = SocketAddr::from(([10, 244, 0, 1], 53));
    judge("UDP", at, number, &DnsResponse::Answer(answer.to_vec())).is_none()
}

async fn await_response(query: impl Future<Output = io::Result<Vec<u8>>>) -> DnsResponse {
    match timeout(ANSWER_TIMEOUT, query).await {
        Ok(Ok(answer)) => DnsResponse::Answer(answer),
        Ok(Err(error)) if error.kind() == io::ErrorKind::AddrNotAvailable => DnsResponse::NoGateway,
        Ok(Err(error)) => DnsResponse::Error(error),
        Err(_) => DnsResponse::Timeout,
    }
}

async fn query_udp(at: SocketAddr, query_bytes: &[u8]) -> io::Result<Vec<u8>> {
    let socket = UdpSocket::bind(SocketAddr::new(at.ip(), 0)).await?;
    socket.connect(at).await?;
    let mut answer = vec![0; MAX_ANSWER_BYTES];
    loop {
        socket.send(query_bytes).await?;
        if let Ok(received) = timeout(RESEND_INTERVAL, socket.recv(&mut answer)).await {
            answer.truncate(received?);
            return Ok(answer);
        }
    }
}

async fn query_tcp(at: SocketAddr, query_bytes: &[u8]) -> io::Result<Vec<u8>> {
    let socket = match at.ip() {
        IpAddr::V4(_) => TcpSocket::new_v4()?,
        IpAddr::V6(_) => TcpSocket::new_v6()?,
    };
    socket.bind(SocketAddr::new(at.ip(), 0))?;
    let mut stream = socket.connect(at).await?;
    let length = u16::try_from(query_bytes.len()).unwrap_or(u16::MAX);
    stream.write_all(&[&length.to_be_bytes()[..], query_bytes].concat()).await?;
    let length = stream.read_u16().await?;
    let mut answer = vec![0; length.into()];
    stream.read_exact(&mut answer).await?;
    Ok(answer)
}

#[cfg(test)]
mod tests {
    use hickory_proto::rr::{RData, Record, rdata};

    use super::*;

    fn at() -> SocketAddr {
        "10.244.0.1:53".parse().unwrap()
    }

    fn judged(response: &DnsResponse) -> String {
        judge("UDP", at(), 7, response).unwrap_or_default()
    }

    fn answer(id: u16, code: ResponseCode, record: Option<RData>) -> DnsResponse {
        let mut message = Message::new(id, MessageType::Response, OpCode::Query);
        message.metadata.response_code = code;
        let record = record.map(|data| Record::from_rdata(Name::root(), 1, data));
        message.answers.extend(record);
        DnsResponse::Answer(message.to_vec().unwrap())
    }

    #[test]
    fn the_authority_of_the_zone_is_the_only_right_answer() {
        let soa = || RData::SOA(rdata::SOA::new(Name::root(), Name::root(), 1, 2, 3, 4, 5));
        assert_eq!(judged(&answer(7, ResponseCode::NoError, Some(soa()))), "");
        assert!(judged(&answer(8, ResponseCode::NoError, Some(soa()))).contains("another program"));
        assert!(judged(&answer(7, ResponseCode::NoError, None)).contains("does not know"));
        assert!(judged(&answer(7, ResponseCode::Refused, None)).contains("Refused"));
        assert!(judged(&DnsResponse::Answer(b"hello".to_vec())).contains("invalid answer"));
    }

    #[test]
    fn silence_and_refusal_are_told_apart() {
        assert_eq!(judged(&DnsResponse::Timeout), "10.244.0.1:53 does not answer over UDP");
        let refused = DnsResponse::Error(io::ErrorKind::ConnectionRefused.into());
        assert_eq!(judged(&refused), "nothing listens on 10.244.0.1:53 over UDP");
        let query = Message::from_vec(&build_query(7)).unwrap();
        assert_eq!(query.queries[0].name().to_ascii(), "jaco.internal.");
    }
}
