//! Chooses the address under which other hosts reach this host.
//!
//! A public address is the last choice. A member never switches between public and private addresses by itself: an interface that
//! comes up late must not expose it, and a new VPN must not hide it from its peers.
//!
//! A private IPv4 address that shares its interface with a public one is not chosen. Providers add such addresses for their own
//! purposes, like the anchor address of a DigitalOcean Droplet, and other hosts often cannot reach them.

use std::{fmt, fs, io, net::IpAddr, path::Path};

use jaco_model::model::is_public_address;
use jaco_net::edge::{AddressRole, HostInterfaces as _, InterfaceAddress, KernelInterfaces};

/// An address of the host and the interface that has it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct HostAddress {
    /// Name of the interface.
    pub(crate) interface: String,
    /// The address.
    pub(crate) ip: IpAddr,
}

impl HostAddress {
    /// Returns the name of the interface without the label of an alias, such as `:1` in `eth0:1`.
    fn device(&self) -> &str {
        self.interface.split_once(':').map_or(&self.interface, |(device, _)| device)
    }
}

impl fmt::Display for HostAddress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} ({})", self.ip, self.interface)
    }
}

/// The host has no address that can be chosen automatically.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(crate) enum NoAddress {
    /// A member has lost all addresses of its kind, public or private.
    #[error(
        "this node used {0}, but the host now has only {others}; \
         set `advertise_addr` to the address that other hosts must use",
        others = join_addresses(.1)
    )]
    OtherKind(IpAddr, Vec<HostAddress>),
    /// The host has no usable address.
    #[error(
        "this host has no address that other hosts could reach; \
         set `advertise_addr` (127.0.0.1 is fine for a cluster that stays on one host)"
    )]
    None,
}

fn join_addresses(addresses: &[HostAddress]) -> String {
    addresses.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ")
}

/// Rank of an address. The lowest one is chosen.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Rank {
    /// RFC 1918, on an interface of the host itself.
    Lan,
    /// IPv6 unique local.
    UniqueLocal,
    /// An overlay (by name) or carrier-grade NAT range.
    Overlay,
    Public,
}

/// Interfaces of container engines and hypervisors. Their addresses only reach this host.
const LOCAL_BRIDGES: &[&str] =
    &["docker", "br-", "veth", "virbr", "lxcbr", "lxdbr", "cni", "podman", "jaco"];

/// Interfaces of overlay networks.
const OVERLAYS: &[&str] = &["tailscale", "wg", "zt", "nebula", "tun", "utun", "ppp"];

/// Chooses the address for other hosts: RFC 1918 first, then unique local, overlay and carrier-grade NAT, public IPv4 and
/// public IPv6. Among equal addresses, the first one in the system's list wins.
fn choose_by_rank(addresses: &[HostAddress]) -> Result<IpAddr, NoAddress> {
    let ranked = addresses.iter().filter_map(|address| Some((rank(address)?, address.ip)));
    ranked
        .min_by_key(|(rank, ip)| (*rank, *rank == Rank::Public && ip.is_ipv6()))
        .map(|(_, ip)| ip)
        .ok_or(NoAddress::None)
}

/// Chooses the address of a host that is not a member.
fn choose(addresses: &[HostAddress]) -> Result<IpAddr, NoAddress> {
    let mut candidates = addresses.to_vec();
    candidates.retain(|address| !is_beside_public(address, addresses));
    choose_by_rank(&candidates)
}

/// Returns whether an address is a private IPv4 address whose interface also has a public one. Public IPv6 addresses do not
/// count, because they are common in private networks.
fn is_beside_public(address: &HostAddress, all: &[HostAddress]) -> bool {
    let is_public_ipv4 = |other: &HostAddress| other.ip.is_ipv4() && is_public_address(other.ip);
    address.ip.is_ipv4()
        && !is_public_ipv4(address)
        && all.iter().any(|other| other.device() == address.device() && is_public_ipv4(other))
}

/// Chooses the address of a member. It keeps `previous` unless that is gone or another address has a better rank. The other
/// address is public if `previous` is, and otherwise private.
fn choose_like(previous: IpAddr, addresses: &[HostAddress]) -> Result<IpAddr, NoAddress> {
    choose_by_rank(addresses)?;

    // An address beside a public one is kept, because it evidently works, but never adopted.
    let is_alike = |address: &HostAddress| {
        is_public_address(address.ip) == is_public_address(previous)
            && (address.ip == previous || !is_beside_public(address, addresses))
    };
    let usable = addresses.iter().filter(|address| rank(address).is_some()).cloned();
    let (alike, others): (Vec<_>, _) = usable.partition(is_alike);
    let best = choose_by_rank(&alike).map_err(|_| NoAddress::OtherKind(previous, others))?;

    let rank_of = |ip| alike.iter().filter(|address| address.ip == ip).filter_map(rank).min();
    let stays = rank_of(previous).is_some_and(|rank| Some(rank) <= rank_of(best));
    Ok(if stays { previous } else { best })
}

/// Chooses the address at a start, and remembers it for the next one.
pub(crate) fn choose_at_start(
    addresses: &[HostAddress],
    data_dir: &Path,
) -> Result<IpAddr, NoAddress> {
    let file = data_dir.join("cache/address");
    let previous = fs::read_to_string(&file).ok().and_then(|text| text.parse().ok());
    let is_member = data_dir.join("node/member.json").exists();

    let chosen = match previous {
        _ if !is_member => choose(addresses)?,
        Some(previous) => choose_like(previous, addresses)?,
        // The releases that remembered no address chose by rank alone.
        None => choose_by_rank(addresses)?,
    };
    if previous != Some(chosen)
        && let Err(error) = fs::write(&file, chosen.to_string())
    {
        tracing::warn!(%error, "cannot remember the address of this host");
    }
    Ok(chosen)
}

/// Returns the address that replaces `present`. `None` while the host has that one and no better one.
pub(crate) fn successor(present: IpAddr, addresses: &[HostAddress]) -> Option<IpAddr> {
    choose_like(present, addresses).ok().filter(|best| *best != present)
}

fn rank(address: &HostAddress) -> Option<Rank> {
    let named = |prefixes: &[&str]| prefixes.iter().any(|p| address.interface.starts_with(p));
    if named(LOCAL_BRIDGES) || address.ip.is_loopback() || address.ip.is_unspecified() {
        return None;
    }
    match address.ip {
        IpAddr::V4(ip) if ip.is_link_local() => None,
        IpAddr::V6(ip) if ip.is_unicast_link_local() => None,
        _ if named(OVERLAYS) => Some(Rank::Overlay),
        ip if is_public_address(ip) => Some(Rank::Public),
        IpAddr::V4(ip) if ip.is_private() => Some(Rank::Lan),
        // Only the carrier-grade NAT range is left, which Tailscale uses.
        IpAddr::V4(_) => Some(Rank::Overlay),
        IpAddr::V6(_) => Some(Rank::UniqueLocal),
    }
}

/// Returns the host's own addresses.
pub(crate) async fn host_addresses() -> io::Result<Vec<HostAddress>> {
    // A floating address may come or go between two of these calls.
    let kernel = KernelInterfaces::default();
    let mut details = kernel.list_addresses().await.map_err(io::Error::other)?;
    let named = if_addrs::get_if_addrs()?;
    details.extend(kernel.list_addresses().await.map_err(io::Error::other)?);

    let all = named.into_iter().map(|found| HostAddress { ip: found.ip(), interface: found.name });
    Ok(avoid_floating(all.collect(), &details))
}

/// Removes JACO's floating address, and moves those of tools such as keepalived to the end. These
/// have no network of their own, and lie in the network of another address.
fn avoid_floating(mut all: Vec<HostAddress>, details: &[InterfaceAddress]) -> Vec<HostAddress> {
    let find = |ip| details.iter().filter(move |detail| detail.network.addr() == ip);
    let is_guest = |ip: IpAddr| {
        find(ip).any(|detail| detail.network == ip.into())
            && details
                .iter()
                .any(|detail| detail.network.addr() != ip && detail.network.contains(&ip))
    };

    all.retain(|address| find(address.ip).all(|detail| detail.role != AddressRole::Floating));
    all.sort_by_key(|address| is_guest(address.ip));
    all
}

#[cfg(test)]
mod tests {
    use super::*;

    fn host(list: &[(&str, &str)]) -> Vec<HostAddress> {
        list.iter()
            .map(|(interface, ip)| HostAddress {
                interface: (*interface).to_owned(),
                ip: ip.parse().unwrap(),
            })
            .collect()
    }

    #[test]
    fn a_floating_address_is_not_taken_for_the_hosts_own() {
        let details = [
            ("10.0.0.50/32", AddressRole::Floating),
            ("10.0.0.60/32", AddressRole::Own),
            ("10.0.0.1/24", AddressRole::Own),
        ]
        .map(|(text, role)| InterfaceAddress {
            interface: 2,
            network: text.parse().unwrap(),
            role,
        });
        let all = host(&[("eth0", "10.0.0.50"), ("eth0", "10.0.0.60"), ("eth0", "10.0.0.1")]);
        let own = "10.0.0.1".parse().unwrap();
        assert_eq!(choose(&avoid_floating(all.clone(), &details)), Ok(own));

        let without_lease = avoid_floating(all[..1].to_vec(), &details[..1]);
        assert_eq!(successor(own, &without_lease), None);
    }

    #[test]
    fn private_lan_wins_over_overlay_and_public() {
        let all = host(&[
            ("lo", "127.0.0.1"),
            ("tailscale0", "100.101.1.1"),
            ("eth0", "203.0.113.5"),
            ("eth1", "192.168.1.7"),
        ]);
        assert_eq!(choose(&all), Ok("192.168.1.7".parse().unwrap()));
        assert_eq!(choose(&all[..3]), Ok("100.101.1.1".parse().unwrap()));
    }

    #[test]
    fn an_overlay_with_a_private_address_comes_after_the_lan() {
        let all = host(&[("wg0", "10.9.0.1"), ("enp3s0", "172.16.4.2")]);
        assert_eq!(choose(&all), Ok("172.16.4.2".parse().unwrap()));
        assert_eq!(choose(&all[..1]), Ok("10.9.0.1".parse().unwrap()));
    }

    #[test]
    fn a_private_address_beside_a_public_one_is_not_chosen() {
        for anchor_interface in ["eth0", "eth0:1"] {
            let droplet = host(&[
                ("eth0", "203.0.113.5"),
                (anchor_interface, "10.10.0.5"),
                ("eth1", "10.110.0.2"),
            ]);
            assert_eq!(choose(&droplet), Ok(droplet[2].ip));
            assert_eq!(choose(&droplet[..2]), Ok(droplet[0].ip));
        }

        let dual_stack = host(&[("eth0", "2001:db8::5"), ("eth0", "192.168.1.7")]);
        assert_eq!(choose(&dual_stack), Ok(dual_stack[1].ip));
    }

    #[test]
    fn a_member_keeps_an_address_beside_a_public_one_but_never_moves_to_it() {
        let all = host(&[("eth0", "203.0.113.5"), ("eth0", "10.10.0.5"), ("eth1", "10.110.0.2")]);
        let beside = all[1].ip;
        let apart = all[2].ip;
        let start = |previous: Option<IpAddr>, addresses: &[HostAddress]| {
            let data = tempfile::tempdir().unwrap();
            fs::create_dir_all(data.path().join("node/member.json")).unwrap();
            fs::create_dir(data.path().join("cache")).unwrap();
            if let Some(previous) = previous {
                fs::write(data.path().join("cache/address"), previous.to_string()).unwrap();
            }
            choose_at_start(addresses, data.path())
        };

        assert_eq!(start(Some(beside), &all), Ok(beside));
        assert_eq!(start(None, &all), Ok(beside));
        assert_eq!(successor(beside, &all), None);

        assert_eq!(start(Some(apart), &all), Ok(apart));
        assert!(start(Some(apart), &all[..2]).is_err(), "eth1 may come up late");
        assert_eq!(successor(apart, &all[..2]), None);
    }

    #[test]
    fn bridges_of_container_engines_are_never_chosen() {
        let all = host(&[
            ("docker0", "172.17.0.1"),
            ("br-0a1b2c", "172.18.0.1"),
            ("veth12ab", "10.0.0.9"),
            ("virbr0", "192.168.122.1"),
        ]);
        assert_eq!(choose(&all), Err(NoAddress::None));
    }

    #[test]
    fn a_member_keeps_to_public_or_to_private_addresses() {
        let all = host(&[
            ("eth0", "2001:db8::5"),
            ("eth0", "203.0.113.5"),
            ("tailscale0", "100.101.1.1"),
        ]);
        let restart = |first: &[HostAddress], second: &[HostAddress]| {
            let data = tempfile::tempdir().unwrap();
            fs::create_dir(data.path().join("cache")).unwrap();
            choose_at_start(first, data.path()).unwrap();
            fs::create_dir_all(data.path().join("node/member.json")).unwrap();
            choose_at_start(second, data.path())
        };
        assert_eq!(restart(&all[..2], &all), Ok(all[1].ip));
        assert_eq!(successor(all[1].ip, &all), None);
        let error = restart(&all, &all[..2]).unwrap_err();
        assert_eq!(error, NoAddress::OtherKind(all[2].ip, all[..2].to_vec()));
        assert!(error.to_string().contains("advertise_addr"), "{error}");
    }

    #[test]
    fn another_address_is_chosen_when_the_present_one_is_gone_or_a_better_one_has_come() {
        let present = "192.168.1.7".parse().unwrap();
        let next = |list: &[(&str, &str)]| successor(present, &host(list)).map(|ip| ip.to_string());
        assert_eq!(next(&[("eth1", "192.168.1.5"), ("eth0", "192.168.1.7")]), None);
        assert_eq!(next(&[("eth0", "192.168.1.9")]).as_deref(), Some("192.168.1.9"));
        assert_eq!(next(&[("lo", "127.0.0.1")]), None, "there is none at the moment");
        assert_eq!(next(&[("eth0", "203.0.113.5")]), None, "a private node stays private");
        let overlay = host(&[("wg0", "10.9.0.1"), ("eth0", "192.168.1.7")]);
        assert_eq!(successor(overlay[0].ip, &overlay), Some(present));
        assert_eq!(successor(overlay[0].ip, &overlay[..1]), None);
    }

    #[test]
    fn borders_of_the_ranges() {
        for (ip, private) in [
            ("172.15.255.255", false),
            ("172.16.0.0", true),
            ("172.31.255.255", true),
            ("172.32.0.0", false),
            ("100.63.255.255", false),
            ("100.64.0.0", true),
            ("100.127.255.255", true),
            ("100.128.0.0", false),
            ("fc00::1", true),
            ("fe00::1", false),
        ] {
            assert_eq!(!is_public_address(ip.parse().unwrap()), private, "{ip}");
        }
    }
}
