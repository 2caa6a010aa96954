//! Reads and changes bridges through rtnetlink and /proc/sys.
//!
//! The other end of an interface may be in the network namespace of a container. Its addresses are read with the ID of
//! that namespace, which needs CAP_NET_ADMIN. Entering the namespace would need CAP_SYS_ADMIN.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs, io,
    path::{Path, PathBuf},
};

use ipnet::IpNet;
use rtnetlink::{
    LinkBridge, LinkBridgePort, LinkUnspec,
    packet_route::{
        address::{AddressAttribute, AddressMessage},
        link::InfoKind,
    },
};

use super::{
    BridgeChange, BridgeLink,
    interface::{CREATED_ALIAS, InterfaceInfo, InterfaceSnapshot},
    plan::{self, LOOSE_RP_FILTER},
};
use crate::{
    InterfaceName, NetError,
    mesh::link::{
        EEXIST, ENODEV, Links, address_of, errno, ignore_errors, ignore_existing, unreadable,
    },
};

/// `ENODEV`, `EINVAL` and `EACCES`: the other namespace is gone or cannot be read.
const UNREADABLE_ERRNOS: [i32; 3] = [ENODEV, 22, 13];

type Changes = Vec<(InterfaceName, BridgeChange)>;

pub(super) async fn settle(bridges: &[BridgeLink]) -> Result<Changes, NetError> {
    let links = Links::connect()?;
    let snapshot =
        InterfaceSnapshot { links: interfaces(&links).await?, ..InterfaceSnapshot::default() };
    let mut filters = BTreeMap::new();
    for bridge in bridges {
        if let Some(filter) = read(&setting_path(&bridge.name, "rp_filter"))? {
            filters.insert(bridge.name.clone(), filter);
        }
    }
    let changes = plan::missing_settings(bridges, &snapshot, &filters);
    apply_changes(&links, &snapshot, &changes).await?;
    Ok(changes)
}

pub(super) fn forward() -> Result<bool, NetError> {
    let path = Path::new("/proc/sys/net/ipv4/ip_forward");
    if read(path)?.is_none_or(|value| value == "1") {
        return Ok(false);
    }
    write(path, "1", "net.ipv4.ip_forward")?;
    Ok(true)
}

pub(super) async fn damage(
    bridges: &[BridgeLink],
) -> Result<(InterfaceSnapshot, Changes), NetError> {
    let snapshot = read_snapshot(&Links::connect()?, bridges).await?;
    let changes = plan::damage(bridges, &snapshot);
    Ok((snapshot, changes))
}

pub(super) async fn mend(bridges: &[BridgeLink]) -> Result<Changes, NetError> {
    let (snapshot, changes) = damage(bridges).await?;
    apply_changes(&Links::connect()?, &snapshot, &changes).await?;
    Ok(changes)
}

pub(super) async fn remove(bridge: &InterfaceName) -> Result<(), NetError> {
    let links = Links::connect()?;
    let all = interfaces(&links).await?;
    let is =
        |link: &&InterfaceInfo| link.name == bridge.as_str() && link.kind == Some(InfoKind::Bridge);
    match all.iter().find(is) {
        Some(found) if all.iter().all(|link| link.master != Some(found.index)) => {
            links.delete(found.index).await
        }
        _ => Ok(()),
    }
}

pub(super) async fn sweep(desired: &[BridgeLink]) -> Result<(), NetError> {
    let links = Links::connect()?;
    let snapshot =
        InterfaceSnapshot { links: interfaces(&links).await?, ..InterfaceSnapshot::default() };
    for index in plan::orphans(desired, &snapshot) {
        links.delete(index).await?;
    }
    Ok(())
}

async fn interfaces(links: &Links) -> Result<Vec<InterfaceInfo>, NetError> {
    Ok(links.all().await?.iter().map(InterfaceInfo::from).collect())
}

async fn read_snapshot(
    links: &Links,
    bridges: &[BridgeLink],
) -> Result<InterfaceSnapshot, NetError> {
    let mut snapshot =
        InterfaceSnapshot { links: interfaces(links).await?, ..InterfaceSnapshot::default() };
    for bridge in bridges {
        if let Some(index) = snapshot.named(bridge.name.as_str()).map(|seen| seen.index) {
            snapshot.addresses.insert(index, links.addresses(index).await?);
        }
    }
    let detached: Vec<_> =
        snapshot.detached_ports().filter_map(|s| Some((s.index, s.peer?))).collect();
    for (index, peer) in detached {
        snapshot.peer_addresses.insert(index, peer_addresses(links, peer).await?);
    }
    Ok(snapshot)
}

/// Returns the addresses of an interface in another network namespace.
async fn peer_addresses(
    links: &Links,
    (index, namespace): (u32, i32),
) -> Result<BTreeSet<IpNet>, NetError> {
    let there = AddressAttribute::TargetNetNsId(namespace);
    let mut question = AddressMessage::default();
    question.header.index = index;
    question.attributes.push(there.clone());
    match links.dump_addresses(question).await {
        // An old kernel ignores the namespace and returns local addresses.
        Ok(held) => Ok(held
            .iter()
            .filter(|message| message.attributes.contains(&there))
            .filter_map(address_of)
            .collect()),
        Err(error) if errno(&error).is_some_and(|n| UNREADABLE_ERRNOS.contains(&n)) => {
            Ok(BTreeSet::new())
        }
        Err(error) => Err(unreadable("addresses of a container", error)),
    }
}

/// Applies all changes. Continues after an error and returns the first one.
async fn apply_changes(
    links: &Links,
    snapshot: &InterfaceSnapshot,
    changes: &[(InterfaceName, BridgeChange)],
) -> Result<(), NetError> {
    let mut outcome = Ok(());
    let known = |name: &InterfaceName| Some((name.clone(), snapshot.named(name.as_str())?.index));
    let mut indexes: BTreeMap<_, _> = changes.iter().filter_map(|(name, _)| known(name)).collect();
    for (name, change) in changes {
        if *change == BridgeChange::Missing {
            match create_bridge(links, name).await {
                Ok(index) => drop(indexes.insert(name.clone(), index)),
                Err(error) => outcome = outcome.and(Err(error)),
            }
        } else if let Some(index) = indexes.get(name) {
            outcome = outcome.and(apply_change(links, snapshot, (name, *index), change).await);
        }
    }
    outcome
}

async fn apply_change(
    links: &Links,
    snapshot: &InterfaceSnapshot,
    (name, bridge): (&InterfaceName, u32),
    change: &BridgeChange,
) -> Result<(), NetError> {
    let index_of = |port: &str| snapshot.named(port).map(|seen| seen.index);
    match change {
        BridgeChange::Missing => Ok(()),
        BridgeChange::Address(address) => {
            let add = links.0.address().add_ip(bridge, address.addr(), address.prefix_len());
            ignore_existing(add.execute().await, "address")
        }
        BridgeChange::Port(name) => {
            let Some(index) = index_of(name) else { return Ok(()) };
            let joined = LinkUnspec::new_with_ifindex(index).controller(bridge).up().build();
            ignore_errors(links.0.link().set(joined).execute().await, &[ENODEV], "port of a bridge")
        }
        BridgeChange::Down => {
            let up = LinkUnspec::new_with_ifindex(bridge).up().build();
            ignore_errors(links.0.link().set(up).execute().await, &[ENODEV], "bridge")
        }
        BridgeChange::Filter => {
            write(&setting_path(name, "rp_filter"), LOOSE_RP_FILTER, "rp_filter")
        }
        BridgeChange::Hairpin(name) => {
            let Some(index) = index_of(name) else { return Ok(()) };
            let on = LinkBridgePort::new(index).hairpin(true).build();
            let set = links.0.link().set_port(on).execute().await;
            ignore_errors(set, &[ENODEV], "port of a bridge")
        }
    }
}

/// Creates a bridge that is down, and returns its index.
async fn create_bridge(links: &Links, name: &InterfaceName) -> Result<u32, NetError> {
    // A fixed hardware address. Otherwise the bridge would take that of a port, and change it when that port goes.
    let mut hardware = rand::random::<[u8; 6]>();
    hardware[0] = (hardware[0] & !1) | 2;
    let message = LinkBridge::new(name.as_str()).address(hardware.to_vec()).down().build();
    let made = links.0.link().add(message).execute().await;
    ignore_errors(made, &[EEXIST], "bridge")?;
    // Containers still know the hardware address of the previous bridge. With this setting, the bridge announces its
    // own when it comes up.
    write(&setting_path(name, "arp_notify"), "1", "arp_notify")?;
    let all = interfaces(links).await?;
    let found = all.iter().find(|link| link.name == name.as_str());
    let index = found.map(|link| link.index).ok_or_else(|| NetError::Refused {
        what: "bridge",
        source: "it disappeared right after its creation".into(),
    })?;
    let set_alias = LinkUnspec::new_with_ifindex(index).alias(CREATED_ALIAS).build();
    ignore_errors(links.0.link().set(set_alias).execute().await, &[ENODEV], "bridge")?;
    Ok(index)
}

fn setting_path(bridge: &InterfaceName, key: &str) -> PathBuf {
    ["/proc/sys/net/ipv4/conf", bridge.as_str(), key].iter().collect()
}

/// Reads a setting of the kernel; `None` if the interface does not exist. These files are in memory, so this never
/// blocks.
fn read(path: &Path) -> Result<Option<String>, NetError> {
    match fs::read_to_string(path) {
        Ok(text) => Ok(Some(text.trim().to_owned())),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => {
            Err(NetError::Unreadable { what: "settings of a bridge", source: Box::new(error) })
        }
    }
}

fn write(path: &Path, value: &str, what: &'static str) -> Result<(), NetError> {
    match fs::write(path, value) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => {
            Err(NetError::Refused { what, source: Box::new(error) })
        }
        _ => Ok(()),
    }
}
