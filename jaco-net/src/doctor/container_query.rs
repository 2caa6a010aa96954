//! Checks that the DNS server of this node answers containers.
//!
//! A firewall of the host may drop the queries of containers although the host itself gets answers. So this check asks
//! like a container: from an interface that it connects to a bridge, with an address that no container has. The query
//! and its answer meet all rules of the host. The kernel removes the interface at the end.

use std::{
    net::{IpAddr, Ipv4Addr, SocketAddrV4},
    time::Duration,
};

use ipnet::{IpNet, Ipv4Net};
use jaco_model::model::{Check, Finding, FindingOutcome};

use super::{
    DNS_PORT, DesiredNetwork,
    container_interface::ContainerInterface,
    ethernet::{ReceivedFrame, datagram},
    names,
};
use crate::{
    Bridge, InterfaceName, NetError,
    firewall::{InputChain, suspicious_input_chains},
};

/// Time limit for an answer.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(1);
/// Time limit for the hardware address of the gateway.
const GATEWAY_TIMEOUT: Duration = Duration::from_millis(500);
/// The source port of the query.
const QUERY_PORT: u16 = 50053;

/// Asks the DNS server of this node for a name as a container does. One network stands for all.
///
/// Returns `None` if there is no network yet, if its gateway does not answer this host either, or if this host cannot
/// create an interface for the query. The caller needs a tokio runtime whose threads are in the network namespace of the
/// node.
pub async fn check_container_query(desired: &DesiredNetwork) -> Option<Finding> {
    for (name, bridge) in desired.bridges.iter().filter(|_| desired.names) {
        match names::check(bridge, DNS_PORT).await.outcome {
            FindingOutcome::Ok => {}
            // The bridge does not exist yet.
            FindingOutcome::Skipped { .. } => continue,
            _ => return None,
        }
        let (block, gateway) = ipv4_block(bridge)?;
        return match is_answered(name, block, gateway).await {
            Ok(Some(true)) => Some(Finding::ok(Check::Names, &bridge.scope)),
            Ok(Some(false)) => {
                let pools = desired.rules.iter().flat_map(|rules| &rules.pools);
                let pool = pools.copied().find(|pool| pool.contains(&IpAddr::V4(gateway)));
                let pool = pool.unwrap_or(IpNet::V4(block));
                let (cause, fix) = explain(gateway, pool, &suspicious_input_chains().await);
                Some(Finding::failed(Check::Names, &bridge.scope, cause, fix))
            }
            Ok(None) => None,
            Err(error) => {
                tracing::debug!(%error, "cannot ask for a name as a container does");
                None
            }
        };
    }
    None
}

pub(super) fn ipv4_block(bridge: &Bridge) -> Option<(Ipv4Net, Ipv4Addr)> {
    bridge.blocks.iter().find_map(|(block, gateway)| match (block, gateway) {
        (IpNet::V4(block), IpAddr::V4(gateway)) => Some((*block, *gateway)),
        _ => None,
    })
}

/// Returns the cause and the fix of a query without an answer. `chains` are those that may have dropped it.
fn explain(gateway: Ipv4Addr, pool: IpNet, chains: &[InputChain]) -> (String, String) {
    let cause = format!(
        "a firewall of this host drops the queries of containers to {gateway}:{DNS_PORT}, \
         so they resolve no names"
    );
    let Some(InputChain { path, drops }) = chains.first() else {
        let fix = format!(
            "allow UDP and TCP port {DNS_PORT} from {pool} there; \
             `nft list ruleset` and `iptables -S` show all rules"
        );
        return (cause, fix);
    };
    let policy = if *drops { ", whose policy is drop" } else { "" };
    let cause = format!("{cause}: probably the chain {path}{policy}");
    if path.starts_with("inet firewalld ") {
        let add = format!("firewall-cmd --permanent --zone=trusted --add-source={pool}");
        return (cause, format!("run `{add}` and `firewall-cmd --reload`"));
    }
    let rule = format!("ip saddr {pool} meta l4proto {{ tcp, udp }} th dport {DNS_PORT} accept");
    let fix = format!(
        "run `nft insert rule {path} {rule}`, and add this rule to the file from which that \
         firewall is loaded, such as /etc/nftables.conf"
    );
    (cause, fix)
}

/// Returns true if a query from behind the bridge is answered; `None` if the gateway cannot be found from there.
async fn is_answered(
    bridge: &InterfaceName,
    block: Ipv4Net,
    gateway: Ipv4Addr,
) -> Result<Option<bool>, NetError> {
    let number = rand::random::<u16>();
    let server = SocketAddrV4::new(gateway, DNS_PORT);
    let is_answer = |frame: ReceivedFrame<'_>| {
        matches!(
            frame,
            ReceivedFrame::Datagram {
                source,
                content,
            } if source == server && content.starts_with(&number.to_be_bytes())
        )
    };
    send_as_container(
        bridge,
        (block, gateway),
        server,
        &names::build_query(number),
        ANSWER_TIMEOUT,
        is_answer,
    )
    .await
}

/// Sends a datagram from a free address of a bridge, and returns whether a reply arrives. `None` if it cannot be sent.
pub(super) async fn send_as_container(
    bridge: &InterfaceName,
    (block, gateway): (Ipv4Net, Ipv4Addr),
    to: SocketAddrV4,
    content: &[u8],
    limit: Duration,
    is_reply: impl Fn(ReceivedFrame<'_>) -> bool,
) -> Result<Option<bool>, NetError> {
    let Some(interface) = ContainerInterface::connect(bridge).await? else { return Ok(None) };
    let Some(own) = interface.find_free_address(block).await? else { return Ok(None) };
    let found = interface.find_owner(own, gateway, GATEWAY_TIMEOUT).await?;
    let Some(hardware) = found else { return Ok(None) };
    let frame = datagram(
        [interface.hardware(), hardware],
        [SocketAddrV4::new(own, QUERY_PORT), to],
        content,
    );
    Ok(Some(
        interface.exchange(&frame, limit, |frame| is_reply(frame).then_some(())).await?.is_some(),
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_firewall_is_named_with_the_rule_that_it_lacks() {
        let explained = |chains: &[(&str, bool)]| {
            let chain = |(path, drops): &(&str, bool)| InputChain {
                path: (*path).to_owned(),
                drops: *drops,
            };
            let chains: Vec<_> = chains.iter().map(chain).collect();
            explain([10, 244, 0, 1].into(), "10.244.0.0/14".parse().unwrap(), &chains)
        };
        let (cause, fix) = explained(&[("inet filter input", true)]);
        assert!(cause.ends_with("the chain inet filter input, whose policy is drop"), "{cause}");
        let rule = "ip saddr 10.244.0.0/14 meta l4proto { tcp, udp } th dport 53 accept";
        assert!(fix.contains(&format!("`nft insert rule inet filter input {rule}`")), "{fix}");
        let (_, fix) = explained(&[("inet firewalld filter_INPUT", false)]);
        assert!(fix.contains("--add-source=10.244.0.0/14"), "{fix}");
        let (cause, fix) = explained(&[]);
        assert!(cause.contains("10.244.0.1:53") && fix.contains("10.244.0.0/14"), "{cause}: {fix}");
    }
}
