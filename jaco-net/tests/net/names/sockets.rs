//! Tests the sockets of the responders, and which clients they answer.

use std::{
    collections::BTreeSet,
    net::SocketAddr,
    process::Command,
    sync::Arc,
    time::{Duration, Instant},
};

use hickory_proto::{op::Message, rr::RecordType};
use jaco_net::{
    dns::{Forwarders, Listening, Resolver, Responders, Zone},
    testing::{Manners, Says},
};
use jaco_test_machine::reserve_address;
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::UdpSocket,
    time::timeout,
};

use crate::names::world::{
    TIMEOUT, TestNode, ask, at, connect, frame, names, query, read, service, upstream,
};

fn no_forwarders() -> Forwarders {
    Forwarders::Given(Vec::new())
}

#[tokio::test]
async fn only_the_block_of_the_bridge_is_answered() {
    let _node = TestNode::of(vec![service("web", &["10.244.0.2"])], no_forwarders()).await;
    let outside = UdpSocket::bind(reserve_address()).await.unwrap();
    let packet = query("web.", RecordType::A, None).to_vec().unwrap();
    outside.send_to(&packet, at(1)).await.unwrap();
    // Datagrams are handled in order. So once this one is answered, the previous one was ignored.
    assert_eq!(ask("web.", RecordType::A).await.answers.len(), 1);
    let nothing = outside.try_recv(&mut [0; 512]).unwrap_err();
    assert_eq!(nothing.kind(), std::io::ErrorKind::WouldBlock);
    let mut stream = tokio::net::TcpStream::connect(at(1)).await.unwrap();
    let end = timeout(TIMEOUT, stream.read(&mut [0; 16])).await.unwrap();
    assert!(matches!(end, Ok(0) | Err(_)), "the stream was not closed: {end:?}");
}

#[tokio::test]
async fn a_stream_takes_many_questions_and_a_slow_one_holds_up_nobody() {
    let outside = upstream(2).await;
    let contents = vec!["192.0.2.1".to_owned()];
    outside.say("slow.example", Says::Records { contents, ttl: 60 });
    outside.behave(Manners { delay: Duration::from_millis(200), ..Manners::default() });
    let forwarders = Forwarders::Given(vec![outside.address()]);
    let _node = TestNode::of(vec![service("web", &["10.244.0.2"])], forwarders).await;
    let mut stream = connect().await.unwrap();
    let slow = query("slow.example.", RecordType::A, None);
    let quick: Vec<Message> = (0..50).map(|_| query("web.", RecordType::A, None)).collect();
    let all: Vec<u8> = std::iter::once(&slow).chain(&quick).flat_map(frame).collect();
    stream.write_all(&all).await.unwrap();
    // The client closes its sending side and still gets all answers.
    stream.shutdown().await.unwrap();
    for query in &quick {
        let reply = Message::from_vec(&read(&mut stream).await.unwrap()).unwrap();
        assert_eq!(reply.metadata.id, query.metadata.id);
    }
    let reply = Message::from_vec(&read(&mut stream).await.unwrap()).unwrap();
    assert_eq!((reply.metadata.id, reply.answers.len()), (slow.metadata.id, 1));
    assert_eq!(timeout(TIMEOUT, stream.read(&mut [0; 16])).await.unwrap().unwrap(), 0);
}

#[tokio::test]
async fn one_client_cannot_take_all_streams() {
    let _node = TestNode::of(vec![service("web", &["10.244.0.2"])], no_forwarders()).await;
    let web = query("web.", RecordType::A, None);
    let mut open = Vec::new();
    for _ in 0..16 {
        let mut stream = connect().await.unwrap();
        stream.write_all(&frame(&web)).await.unwrap();
        read(&mut stream).await.unwrap();
        open.push(stream);
    }
    let mut refused = connect().await.unwrap();
    let end = timeout(TIMEOUT, refused.read(&mut [0; 16])).await.unwrap();
    assert!(matches!(end, Ok(0) | Err(_)), "{end:?}");
    // A new stream is accepted when another one is closed.
    drop(open.pop());
    let deadline = Instant::now() + TIMEOUT;
    loop {
        let mut stream = connect().await.unwrap();
        if stream.write_all(&frame(&web)).await.is_ok() && read(&mut stream).await.is_ok() {
            break;
        }
        assert!(Instant::now() < deadline, "no new stream is accepted");
    }
}

#[tokio::test]
async fn a_question_that_is_too_long_ends_the_stream() {
    let _node = TestNode::of(Vec::new(), no_forwarders()).await;
    let mut stream = connect().await.unwrap();
    stream.write_all(&[0xff, 0xff, 0, 0]).await.unwrap();
    let end = timeout(Duration::from_secs(5), stream.read(&mut [0; 16])).await.unwrap();
    assert!(matches!(end, Ok(0) | Err(_)), "{end:?}");
}

#[tokio::test]
async fn the_set_of_addresses_is_converged_to() {
    let resolver = Resolver::new(Zone::new(&names(at(1).ip(), Vec::new())), no_forwarders());
    let responders = Responders::start(resolver);
    let mut status = responders.watch();
    let mut wait = async |what: &str, desired: &[(SocketAddr, bool)]| {
        let desired: Vec<_> = desired.to_vec();
        let reached = status.wait_for(|all| {
            all.iter().map(|(at, how)| (*at, how.is_bound())).collect::<Vec<_>>() == desired
        });
        let reached = timeout(TIMEOUT, reached).await;
        assert!(reached.is_ok(), "{what}: {:?}", responders.status());
    };
    responders.set([at(1), at(2)].into());
    wait("both", &[(at(1), true), (at(2), true)]).await;
    // Another socket uses the third address.
    let occupant = UdpSocket::bind(at(3)).await.unwrap();
    responders.set([at(2), at(3)].into());
    wait("one goes, one cannot come", &[(at(2), true), (at(3), false)]).await;
    let Listening::Failed(why) = responders.status()[&at(3)].clone() else { panic!("bound") };
    assert_eq!(why.to_string(), "UDP cannot be listened on");
    drop(occupant);
    wait("it comes when it can", &[(at(2), true), (at(3), true)]).await;
    // A released address can be bound by others.
    let deadline = Instant::now() + TIMEOUT;
    while UdpSocket::bind(at(1)).await.is_err() {
        assert!(Instant::now() < deadline, "the address is still in use");
        tokio::task::yield_now().await;
    }
    responders.set(BTreeSet::new());
    wait("nothing", &[]).await;
    responders.stop().await;
    UdpSocket::bind(at(3)).await.unwrap();
}

/// Runs in its own network namespace, so that the address can appear after the responder has started.
#[test]
fn an_address_is_answered_at_as_soon_as_it_exists() {
    const INSIDE: &str = "JACO_TEST_INSIDE_NETNS";
    if std::env::var_os(INSIDE).is_some() {
        return tokio::runtime::Runtime::new().unwrap().block_on(bind_before_it_exists());
    }
    let this = std::env::current_exe().unwrap();
    let mut inside = Command::new("unshare");
    inside.args(["--net", "--", "sh", "-c", "ip link set lo up && exec \"$@\"", "sh"]).arg(this);
    let name = "names::sockets::an_address_is_answered_at_as_soon_as_it_exists";
    inside.args(["--exact", name, "--nocapture"]).env(INSIDE, "1");
    let able = Command::new("unshare").args(["--net", "true"]).output();
    if !able.is_ok_and(|output| output.status.success()) {
        eprintln!(
            "SKIPPED: no network of its own without root; an address that comes later was not tested"
        );
        return;
    }
    let output = inside.output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
}

async fn bind_before_it_exists() {
    let ip = |arguments: &str| {
        let done = Command::new("ip").args(arguments.split(' ')).output().unwrap();
        assert!(done.status.success(), "ip {arguments}: {done:?}");
    };
    let gateway: SocketAddr = "10.244.7.1:53".parse().unwrap();
    let known = names(gateway.ip(), vec![service("web", &["10.244.7.2"])]);
    let resolver = Resolver::new(Zone::new(&known), no_forwarders());
    let responders = Responders::start(Arc::clone(&resolver));
    responders.set([gateway].into());
    let mut status = responders.watch();
    let failed = status.wait_for(|all| all.get(&gateway).is_some_and(|how| !how.is_bound()));
    timeout(TIMEOUT, failed).await.unwrap().unwrap();
    ip("link add jdns-br0 type bridge");
    ip("addr add 10.244.7.1/24 dev jdns-br0");
    ip("link set jdns-br0 up");
    timeout(Duration::from_secs(2), responders.bound(gateway)).await.unwrap();
    let client = UdpSocket::bind("10.244.7.1:0").await.unwrap();
    client.connect(gateway).await.unwrap();
    client.send(&query("web.", RecordType::A, None).to_vec().unwrap()).await.unwrap();
    let mut reply = [0; 512];
    let length = timeout(TIMEOUT, client.recv(&mut reply)).await.unwrap().unwrap();
    assert_eq!(Message::from_vec(&reply[..length]).unwrap().answers.len(), 1);
}
