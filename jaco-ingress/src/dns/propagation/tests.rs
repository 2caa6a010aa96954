//! Tests the wait for a record against a name server on loopback.

use hickory_proto::{
    op::{Message, MessageType, OpCode},
    rr::{
        Record,
        rdata::{A, NS, TXT},
    },
};
use jaco_test_machine::reserve_address;
use tokio::net::UdpSocket;

use super::*;
use crate::testing::FakeDns;

const SHORT_DELAY: Duration = Duration::from_millis(300);

/// What a server knows about every zone. It is also the resolver.
#[derive(Debug, Clone, Copy)]
struct Zone {
    has_name_server: bool,
    is_authoritative: bool,
    text: &'static str,
}

const WORKING: Zone = Zone { has_name_server: true, is_authoritative: true, text: "value" };

fn answer(zone: Zone, question: &Message) -> Message {
    let query = &question.queries[0];
    let data = match query.query_type() {
        RecordType::NS if zone.has_name_server => {
            Some(RData::NS(NS(Name::from_ascii("ns.example.").unwrap())))
        }
        RecordType::A => Some(RData::A(A::new(127, 0, 0, 1))),
        RecordType::TXT => Some(RData::TXT(TXT::try_from(zone.text.to_owned()).unwrap())),
        _ => None,
    };

    let mut response = Message::new(question.id, MessageType::Response, OpCode::Query);
    response.metadata.authoritative = zone.is_authoritative;
    response.add_query(query.clone());
    response.add_answers(data.map(|data| Record::from_rdata(query.name().clone(), 1, data)));
    response
}

/// Starts a server, and returns a provider that asks only this server.
async fn serve(zone: Zone) -> PropagatedDns {
    let address = reserve_address();
    let socket = UdpSocket::bind(address).await.unwrap();
    tokio::spawn(async move {
        let mut buffer = [0; 512];
        while let Ok((length, client)) = socket.recv_from(&mut buffer).await {
            let response = answer(zone, &Message::from_vec(&buffer[..length]).unwrap());
            socket.send_to(&response.to_vec().unwrap(), client).await.unwrap();
        }
    });

    let dns = build_provider(vec![address], Some(SHORT_DELAY));
    PropagatedDns { settling_delay: SHORT_DELAY, port: address.port(), ..dns }
}

fn build_provider(resolvers: Vec<SocketAddr>, timeout: Option<Duration>) -> PropagatedDns {
    PropagatedDns::new(Arc::new(FakeDns::new("example")), resolvers, timeout)
}

async fn publish(dns: &PropagatedDns) -> Result<(RecordVisibility, Duration), DnsError> {
    let record = TxtRecord { domain: "shop.example".parse().unwrap(), value: "value".to_owned() };
    let began = Instant::now();
    let visibility = dns.publish_and_confirm(&record).await?;
    Ok((visibility, began.elapsed()))
}

#[tokio::test(start_paused = true)]
async fn without_a_resolver_the_record_gets_two_minutes_or_the_configured_time() {
    for (timeout, minutes) in [(None, 2), (Some(Duration::from_mins(30)), 30)] {
        let expected = Duration::from_mins(minutes);
        let result = publish(&build_provider(Vec::new(), timeout)).await.unwrap();
        assert_eq!(result, (RecordVisibility::Unchecked(expected), expected));
    }
}

#[tokio::test]
async fn a_zone_without_an_authoritative_server_is_waited_for() {
    let local = Zone { has_name_server: false, ..WORKING };
    let redirected = Zone { is_authoritative: false, ..WORKING };
    for zone in [local, redirected] {
        let (visibility, waited) = publish(&serve(zone).await).await.unwrap();
        assert_eq!(visibility, RecordVisibility::Unchecked(SHORT_DELAY), "{zone:?}");
        assert!(waited >= SHORT_DELAY, "{zone:?}: {waited:?}");
    }
}

#[tokio::test]
async fn a_confirmed_record_gets_time_to_reach_the_other_servers_of_an_address() {
    let (visibility, waited) = publish(&serve(WORKING).await).await.unwrap();
    assert_eq!(visibility, RecordVisibility::Confirmed);
    assert!(waited >= SHORT_DELAY, "{waited:?}");
}

#[tokio::test]
async fn a_server_without_the_record_fails_the_attempt_at_the_configured_time() {
    let error = publish(&serve(Zone { text: "older", ..WORKING }).await).await.unwrap_err();
    assert!(matches!(error, DnsError::NotPropagated { .. }), "{error:?}");
}
