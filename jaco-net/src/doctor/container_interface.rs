//! An interface behind a bridge, like that of a container.
//!
//! Input and output are Ethernet frames. It needs /dev/net/tun and CAP_NET_ADMIN. Entering the network namespace of a
//! container would need CAP_SYS_ADMIN.

use std::{io, net::Ipv4Addr, time::Duration};

use ipnet::Ipv4Net;
use rtnetlink::LinkUnspec;
use tokio::time::{interval, timeout};
use tun_rs::{AsyncDevice, DeviceBuilder, Layer};

use super::ethernet::{HardwareAddress, ReceivedFrame, arp_request};
use crate::{
    InterfaceName, NetError,
    mesh::link::{Links, refused},
};

/// Time after which nobody has an address.
const FREE_ADDRESS_TIMEOUT: Duration = Duration::from_millis(100);
/// Maximum number of addresses that are tried.
const MAX_ADDRESSES: usize = 3;
/// Time after which an unanswered frame is sent again.
const RESEND_INTERVAL: Duration = Duration::from_millis(150);
/// The longest frame that is read.
const MAX_FRAME_BYTES: usize = 2048;

/// An interface that is a port of a bridge. It disappears when dropped.
pub(super) struct ContainerInterface {
    device: AsyncDevice,
    hardware: HardwareAddress,
}

impl ContainerInterface {
    /// Connects an interface to a bridge; `None` if the bridge is missing or down.
    pub(super) async fn connect(bridge: &InterfaceName) -> Result<Option<Self>, NetError> {
        let links = Links::connect()?;
        let found = links.find(bridge.as_str()).await?;
        let Some(bridge) = found.filter(|bridge| bridge.up) else { return Ok(None) };
        let device = DeviceBuilder::new().layer(Layer::L2).enable(false).build_async();
        let device = device.map_err(unusable)?;
        let index = device.if_index().map_err(unusable)?;
        // A bridge may take over the lowest hardware address and the smallest MTU of its ports, so this port must not
        // have them.
        let mut hardware: HardwareAddress = rand::random();
        hardware[0] = 0xfe;
        let connected = LinkUnspec::new_with_ifindex(index)
            .address(hardware.to_vec())
            .mtu(bridge.mtu)
            .controller(bridge.index)
            .up()
            .build();
        links.0.link().set(connected).execute().await.map_err(refused("port of a bridge"))?;
        Ok(Some(Self { device, hardware }))
    }

    pub(super) fn hardware(&self) -> HardwareAddress {
        self.hardware
    }

    /// Returns an address of the block that no container has; `None` if all attempts met a container.
    pub(super) async fn find_free_address(
        &self,
        block: Ipv4Net,
    ) -> Result<Option<Ipv4Addr>, NetError> {
        for _ in 0..MAX_ADDRESSES {
            let Some(address) = pick_address(block, rand::random()) else { return Ok(None) };
            // A question without a sender changes no tables (RFC 5227).
            let nobody = Ipv4Addr::UNSPECIFIED;
            if self.find_owner(nobody, address, FREE_ADDRESS_TIMEOUT).await?.is_none() {
                return Ok(Some(address));
            }
        }
        Ok(None)
    }

    /// Returns the hardware address of the interface that has the address `target`.
    pub(super) async fn find_owner(
        &self,
        own: Ipv4Addr,
        target: Ipv4Addr,
        limit: Duration,
    ) -> Result<Option<HardwareAddress>, NetError> {
        let question = arp_request(self.hardware, own, target);
        let owner = |frame: ReceivedFrame<'_>| match frame {
            ReceivedFrame::ArpReply { hardware, address } => {
                (address == target).then_some(hardware)
            }
            _ => None,
        };
        self.exchange(&question, limit, owner).await
    }

    /// Sends a frame repeatedly until `accept` finds its answer; `None` if there is none within the limit.
    pub(super) async fn exchange<T>(
        &self,
        frame: &[u8],
        limit: Duration,
        accept: impl Fn(ReceivedFrame<'_>) -> Option<T>,
    ) -> Result<Option<T>, NetError> {
        let mut resend = interval(RESEND_INTERVAL);
        let mut buffer = vec![0; MAX_FRAME_BYTES];
        let answer = async {
            loop {
                tokio::select! {
                    _ = resend.tick() => {
                        self.device.send(frame).await?;
                    }
                    length = self.device.recv(&mut buffer) => {
                        let received = buffer.get(..length?).and_then(ReceivedFrame::read);
                        if let Some(answer) = received.and_then(&accept) {
                            return Ok::<T, io::Error>(answer);
                        }
                    }
                }
            }
        };
        match timeout(limit, answer).await {
            Ok(answer) => answer.map(Some).map_err(unusable),
            Err(_) => Ok(None),
        }
    }
}

fn unusable(source: io::Error) -> NetError {
    NetError::Refused { what: "interface for a query", source: Box::new(source) }
}

/// Returns an address in the upper half of a block. Container engines assign the lower ones first.
fn pick_address(block: Ipv4Net, random: u32) -> Option<Ipv4Addr> {
    let half = 1_u32 << 31_u8.checked_sub(block.prefix_len())?;
    // The last address is for broadcasts.
    let offset = half + random.checked_rem(half - 1)?;
    Some(Ipv4Addr::from(u32::from(block.network()) + offset))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_address_is_in_the_block_and_nobody_is_likely_to_have_it() {
        let picked = |block: &str, random| {
            let address = pick_address(block.parse().unwrap(), random);
            address.map(|address| address.to_string()).unwrap_or_default()
        };
        assert_eq!(picked("10.244.1.0/24", 0), "10.244.1.128");
        assert_eq!(picked("10.244.1.0/24", 126), "10.244.1.254");
        assert_eq!(picked("10.244.1.0/24", 127), "10.244.1.128");
        assert_eq!(picked("10.244.1.8/30", u32::MAX), "10.244.1.10");
        assert_eq!((picked("10.244.1.8/31", 0), picked("10.244.1.8/32", 0)), Default::default());
    }
}
