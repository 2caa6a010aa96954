//! Checks that packets reach another node and come back, starting from either end.
//!
//! This node sends a request to the responder of the other node. Before it answers, the other node sends a ping back
//! and reports if that was answered. So the check can tell a path that is blocked in one direction from one that is
//! blocked in both.

use std::{
    io,
    net::{IpAddr, SocketAddr},
    time::Duration,
};

use jaco_model::model::{Check, Finding};
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::{TcpSocket, UdpSocket},
    time::timeout,
};

use super::{
    DesiredMesh, DesiredPeer, own_address,
    wire::{EthernetFrame, FRAME_BYTES, FrameKind},
};

/// Time limit for an answer, including the ping that the other node sends back.
const ANSWER_TIMEOUT: Duration = Duration::from_millis(1800);
/// Time after which an unanswered datagram is sent again.
const RESEND_INTERVAL: Duration = Duration::from_millis(300);
/// Time limit for the ping that is sent back. It suffices for a handshake of both ends.
const PROBE_BACK_TIMEOUT: Duration = Duration::from_millis(1000);

/// The result of a request.
#[derive(Debug)]
pub(super) enum ProbeResult {
    /// The other node answered. `back` is true if its own ping was answered, too.
    Answer { back: bool },
    /// This node does not have its mesh address.
    NoAddress,
    /// No answer arrived in time.
    Timeout,
    /// The socket reported an error.
    Error(io::Error),
}

/// Probes one peer over UDP and TCP.
pub(super) async fn check(mesh: &DesiredMesh, peer: &DesiredPeer) -> Finding {
    let Some(own) = own_address(mesh, peer.address) else {
        let why = format!("this node has no mesh address of the same family as {}", peer.address);
        return Finding::skipped(Check::Probe, &peer.name, why);
    };
    let to = SocketAddr::new(peer.address, mesh.probe_port);
    let (udp, tcp) = tokio::join!(
        await_answer(ANSWER_TIMEOUT, request_udp(own, to, FrameKind::ProbeBack)),
        await_answer(ANSWER_TIMEOUT, request_tcp(own, to, FrameKind::ProbeBack)),
    );
    judge(mesh, peer, &udp, &tcp)
}

/// Sends a ping to `to` over UDP and returns true if it was answered.
pub(super) async fn probe_back_udp(own: IpAddr, to: SocketAddr) -> bool {
    let result = await_answer(PROBE_BACK_TIMEOUT, request_udp(own, to, FrameKind::Ping)).await;
    matches!(result, ProbeResult::Answer { .. })
}

/// Sends a ping to `to` over TCP and returns true if it was answered.
pub(super) async fn probe_back_tcp(own: IpAddr, to: SocketAddr) -> bool {
    let result = await_answer(PROBE_BACK_TIMEOUT, request_tcp(own, to, FrameKind::Ping)).await;
    matches!(result, ProbeResult::Answer { .. })
}

async fn await_answer(
    time_limit: Duration,
    request: impl Future<Output = io::Result<EthernetFrame>>,
) -> ProbeResult {
    match timeout(time_limit, request).await {
        Ok(Ok(frame)) => ProbeResult::Answer { back: frame.answered },
        Ok(Err(error)) if error.kind() == io::ErrorKind::AddrNotAvailable => ProbeResult::NoAddress,
        Ok(Err(error)) => ProbeResult::Error(error),
        Err(_) => ProbeResult::Timeout,
    }
}

async fn request_udp(own: IpAddr, to: SocketAddr, kind: FrameKind) -> io::Result<EthernetFrame> {
    let socket = UdpSocket::bind(SocketAddr::new(own, 0)).await?;
    socket.connect(to).await?;
    let question = EthernetFrame::new(kind, rand::random());
    let mut answer = [0; FRAME_BYTES];
    loop {
        socket.send(&question.bytes()).await?;
        let Ok(received) = timeout(RESEND_INTERVAL, socket.recv(&mut answer)).await else {
            continue;
        };
        let frame = EthernetFrame::read(&answer[..received?]);
        if let Some(frame) = frame.filter(|frame| frame.number == question.number) {
            return Ok(frame);
        }
    }
}

async fn request_tcp(own: IpAddr, to: SocketAddr, kind: FrameKind) -> io::Result<EthernetFrame> {
    let socket = match own {
        IpAddr::V4(_) => TcpSocket::new_v4()?,
        IpAddr::V6(_) => TcpSocket::new_v6()?,
    };
    socket.bind(SocketAddr::new(own, 0))?;
    let mut stream = socket.connect(to).await?;
    let question = EthernetFrame::new(kind, rand::random());
    stream.write_all(&question.bytes()).await?;
    let mut answer = [0; FRAME_BYTES];
    stream.read_exact(&mut answer).await?;
    EthernetFrame::read(&answer)
        .filter(|frame| frame.number == question.number)
        .ok_or_else(|| io::Error::new(io::ErrorKind::InvalidData, "another program answers there"))
}

fn judge(mesh: &DesiredMesh, peer: &DesiredPeer, udp: &ProbeResult, tcp: &ProbeResult) -> Finding {
    let name = &peer.name;
    let interface = &mesh.interface;
    let to = SocketAddr::new(peer.address, mesh.probe_port);
    let failed = |cause: String, fix: String| Finding::failed(Check::Probe, name, cause, fix);
    let refused = |result: &ProbeResult| match result {
        ProbeResult::Error(error) => error.kind() == io::ErrorKind::ConnectionRefused,
        _ => false,
    };
    let there = |result: &ProbeResult| matches!(result, ProbeResult::Answer { .. });
    let tables = format!(
        "check the firewalls of both hosts besides the table inet jaco (`nft list ruleset`): \
         they must allow packets between mesh addresses over {interface}"
    );
    match (udp, tcp) {
        (ProbeResult::Answer { back: true }, ProbeResult::Answer { back: true }) => {
            Finding::ok(Check::Probe, name)
        }
        (ProbeResult::NoAddress, _) | (_, ProbeResult::NoAddress) => {
            let why = format!("the mesh address is not on {interface}: see the check mesh");
            Finding::skipped(Check::Probe, name, why)
        }
        (udp, tcp) if there(udp) && there(tcp) => {
            failed(format!("this node reaches {name}, but {name} does not reach this node"), tables)
        }
        (udp, tcp) if there(udp) != there(tcp) => {
            let (works, fails) = if there(udp) { ("UDP", "TCP") } else { ("TCP", "UDP") };
            failed(format!("{name} answers over {works} and not over {fails} ({to})"), tables)
        }
        (udp, tcp) if refused(udp) || refused(tcp) => {
            let fix = format!(
                "check that jacod runs on {name} and has the same version as here \
                 (`jaco node list`)"
            );
            failed(format!("{name} is reachable, but nothing listens on {to}"), fix)
        }
        (ProbeResult::Error(error), _) if error.kind() == io::ErrorKind::HostUnreachable => failed(
            format!("packets to {to} are rejected: {error}"),
            format!(
                "if the checks route and mesh pass, the firewall of {name} rejects them; {}",
                advise_firewalld(mesh)
            ),
        ),
        (ProbeResult::Error(error), _) => {
            let fix =
                "see the checks route and mesh: the kernel cannot send to this node".to_owned();
            failed(format!("packets to {to} cannot be sent: {error}"), fix)
        }
        _ => {
            let fix = format!(
                "see the check mesh for {name} first; \
                 then check that jacod runs there (`jaco doctor {name}`) and that UDP port {} is \
                 open in both directions between the hosts",
                mesh.config.listen_port
            );
            failed(format!("no answer from {to}"), fix)
        }
    }
}

pub(super) fn advise_firewalld(mesh: &DesiredMesh) -> String {
    format!(
        "with firewalld, run `firewall-cmd --permanent --zone=trusted --change-interface={} && \
         firewall-cmd --reload`",
        mesh.interface
    )
}

#[cfg(test)]
mod tests {
    use jaco_model::model::FindingOutcome;

    use super::*;
    use crate::MeshConfig;

    fn judged(udp: &ProbeResult, tcp: &ProbeResult) -> String {
        let mesh = DesiredMesh {
            interface: "jaco0".parse().unwrap(),
            config: MeshConfig { listen_port: 51820, ..MeshConfig::default() },
            peers: Default::default(),
            probe_port: 51821,
        };
        let peer =
            DesiredPeer { name: "node-b".parse().unwrap(), address: "10.243.0.2".parse().unwrap() };
        match judge(&mesh, &peer, udp, tcp).outcome {
            FindingOutcome::Failed { cause, fix } => {
                assert!(!fix.is_empty());
                cause
            }
            FindingOutcome::Skipped { why } => format!("skipped: {why}"),
            _ => String::new(),
        }
    }

    #[test]
    fn each_way_in_which_it_fails_is_told() {
        let there = ProbeResult::Answer { back: true };
        let one_way = ProbeResult::Answer { back: false };
        let refused = || ProbeResult::Error(io::ErrorKind::ConnectionRefused.into());
        let unroutable = || ProbeResult::Error(io::ErrorKind::NetworkUnreachable.into());
        assert_eq!(judged(&there, &there), "");
        for (udp, tcp) in [(&one_way, &there), (&there, &one_way), (&one_way, &one_way)] {
            assert!(judged(udp, tcp).contains("does not reach this node"), "{udp:?} {tcp:?}");
        }
        assert!(judged(&there, &ProbeResult::Timeout).contains("over UDP and not over TCP"));
        assert!(judged(&refused(), &one_way).contains("over TCP and not over UDP"));
        assert_eq!(
            judged(&ProbeResult::Timeout, &ProbeResult::Timeout),
            "no answer from 10.243.0.2:51821"
        );
        assert!(judged(&refused(), &refused()).contains("nothing listens on 10.243.0.2:51821"));
        let cause = judged(&unroutable(), &unroutable());
        assert!(cause.starts_with("packets to 10.243.0.2:51821 cannot be sent"), "{cause}");
        let skipped = judged(&ProbeResult::NoAddress, &ProbeResult::NoAddress);
        assert!(skipped.starts_with("skipped: the mesh address"), "{skipped}");
    }
}
