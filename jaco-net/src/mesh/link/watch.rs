//! Reports changes of network interfaces.
//!
//! Input is the notifications of rtnetlink; output is a counter that changes. It reads and repairs nothing: that is up
//! to the receiver. Several changes at once may cause one wake. A change by this process wakes the receiver, too, which
//! is harmless.

use std::{
    collections::BTreeSet,
    io,
    sync::{Mutex, PoisonError},
    time::Duration,
};

use futures::StreamExt as _;
use jaco_model::sync::LockExt as _;
use rtnetlink::{
    MulticastGroup,
    packet_core::NetlinkPayload,
    packet_route::{
        RouteNetlinkMessage,
        link::{LinkAttribute, LinkMessage},
        route::RouteAttribute,
    },
    proto::NetlinkUnsolicitedStream,
};
use tokio::{sync::watch, task::JoinHandle};

use super::{Links, unreadable};
use crate::NetError;

/// The notifications about interfaces, their addresses and their routes.
const GROUPS: [MulticastGroup; 5] = [
    MulticastGroup::Link,
    MulticastGroup::Ipv4Ifaddr,
    MulticastGroup::Ipv6Ifaddr,
    MulticastGroup::Ipv4Route,
    MulticastGroup::Ipv6Route,
];
/// Pause before another subscription after one has failed.
const RETRY_DELAY: Duration = Duration::from_secs(1);

/// Selects interfaces by their name.
#[derive(Debug, Clone)]
pub(crate) enum InterfaceFilter {
    /// The interface of this name.
    Named(String),
    /// All interfaces whose names begin with this text.
    Prefix(&'static str),
}

impl InterfaceFilter {
    fn matches(&self, name: &str) -> bool {
        match self {
            Self::Named(own) => name == own,
            Self::Prefix(with) => name.starts_with(with),
        }
    }
}

/// Watches some interfaces and their ports. It starts with the first [`Watcher::subscribe`].
#[derive(Debug)]
pub(crate) struct Watcher {
    filter: InterfaceFilter,
    changed: watch::Sender<u64>,
    listening: Mutex<Option<JoinHandle<()>>>,
}

impl Watcher {
    pub(crate) fn new(filter: InterfaceFilter) -> Self {
        Self { filter, changed: watch::Sender::new(0), listening: Mutex::default() }
    }

    /// Returns a sender for changes that the kernel does not announce.
    #[cfg(feature = "userspace")]
    pub(crate) fn sender(&self) -> watch::Sender<u64> {
        self.changed.clone()
    }

    pub(crate) fn subscribe(&self) -> watch::Receiver<u64> {
        let mut listening = self.listening.lock_anyway();
        // The runtime of the task may be gone.
        if listening.as_ref().is_none_or(JoinHandle::is_finished) {
            // The subscription exists before this function returns, so that no later change is missed.
            let announcements = Announcements::open();
            let filter = self.filter.clone();
            let changed = self.changed.clone();
            *listening = Some(tokio::spawn(listen(filter, changed, announcements)));
        }
        self.changed.subscribe()
    }
}

impl Drop for Watcher {
    fn drop(&mut self) {
        let listening = self.listening.get_mut().unwrap_or_else(PoisonError::into_inner);
        if let Some(task) = listening.take() {
            task.abort();
        }
    }
}

/// A subscription to notifications, and a connection for requests.
struct Announcements {
    links: Links,
    messages: NetlinkUnsolicitedStream<RouteNetlinkMessage>,
}

impl Announcements {
    fn open() -> io::Result<Self> {
        let (connection, handle, messages) = rtnetlink::new_multicast_connection(&GROUPS)?;
        tokio::spawn(connection);
        Ok(Self { links: Links(handle), messages })
    }

    /// Notifies `changed` for each notification about the selected interfaces, until the subscription ends.
    async fn follow(
        mut self,
        filter: &InterfaceFilter,
        changed: &watch::Sender<u64>,
    ) -> Result<(), NetError> {
        let mut watched = WatchedInterfaces { filter, indexes: BTreeSet::new() };
        for link in self.links.all().await? {
            watched.update(&RouteNetlinkMessage::NewLink(link));
        }
        while let Some(received) = self.messages.next().await {
            let received = received.map_err(rtnetlink::Error::NetlinkProtoError);
            let (message, _) = received.map_err(|error| unreadable("interfaces", error))?;
            match message.payload {
                NetlinkPayload::InnerMessage(inner) if watched.update(&inner) => notify(changed),
                // The indexes may be stale now, and only a new subscription lists them again.
                NetlinkPayload::Overrun(_) => break,
                _ => {}
            }
        }
        Ok(())
    }
}

async fn listen(
    filter: InterfaceFilter,
    changed: watch::Sender<u64>,
    mut announcements: io::Result<Announcements>,
) {
    loop {
        let followed = match announcements {
            Ok(announcements) => announcements.follow(&filter, &changed).await,
            Err(source) => {
                Err(NetError::Unavailable { facility: "rtnetlink", source: Box::new(source) })
            }
        };
        if let Err(error) = followed {
            tracing::warn!(%error, ?filter, "cannot watch network interfaces; trying again");
        }
        // The subscription ends when the kernel sent more notifications than were read. Some were lost.
        tokio::time::sleep(RETRY_DELAY).await;
        announcements = Announcements::open();
        notify(&changed);
    }
}

fn notify(changed: &watch::Sender<u64>) {
    changed.send_modify(|n| *n = n.wrapping_add(1));
}

/// The indexes of the selected interfaces.
struct WatchedInterfaces<'a> {
    filter: &'a InterfaceFilter,
    indexes: BTreeSet<u32>,
}

impl WatchedInterfaces<'_> {
    /// Updates the indexes from a notification. Returns true if it is about a selected interface or one of its ports.
    fn update(&mut self, message: &RouteNetlinkMessage) -> bool {
        match message {
            RouteNetlinkMessage::NewLink(link) | RouteNetlinkMessage::DelLink(link) => {
                let there = matches!(message, RouteNetlinkMessage::NewLink(_));
                self.update_link(link, there)
            }
            RouteNetlinkMessage::NewAddress(address) | RouteNetlinkMessage::DelAddress(address) => {
                self.indexes.contains(&address.header.index)
            }
            RouteNetlinkMessage::NewRoute(route) | RouteNetlinkMessage::DelRoute(route) => {
                let over = |a: &RouteAttribute| {
                    matches!(
                        a,
                        RouteAttribute::Oif(i) if self.indexes.contains(i)
                    )
                };
                route.attributes.iter().any(over)
            }
            _ => false,
        }
    }

    fn update_link(&mut self, link: &LinkMessage, there: bool) -> bool {
        let matches =
            |a: &LinkAttribute| matches!(a, LinkAttribute::IfName(n) if self.filter.matches(n));
        let named = link.attributes.iter().any(matches);
        let index = link.header.index;
        // A selected interface that was renamed counts, too.
        let known =
            if named && there { !self.indexes.insert(index) } else { self.indexes.remove(&index) };
        let port = |a: &LinkAttribute| {
            matches!(
                a,
                LinkAttribute::Controller(i) if self.indexes.contains(i)
            )
        };
        named || known || link.attributes.iter().any(port)
    }
}

#[cfg(test)]
mod tests {
    use rtnetlink::packet_route::{address::AddressMessage, route::RouteMessage};

    use super::*;

    fn link(index: u32, name: &str) -> LinkMessage {
        let mut link = LinkMessage::default();
        link.header.index = index;
        link.attributes.push(LinkAttribute::IfName(name.to_owned()));
        link
    }

    #[test]
    fn only_what_is_about_the_interface_wakes() {
        let filter = InterfaceFilter::Named("jaco0".to_owned());
        let mut watched = WatchedInterfaces { filter: &filter, indexes: BTreeSet::new() };
        let mut seen = |message| watched.update(&message);
        let mut address = AddressMessage::default();
        address.header.index = 7;
        let mut route = RouteMessage::default();
        route.attributes.push(RouteAttribute::Oif(7));

        assert!(!seen(RouteNetlinkMessage::NewAddress(address.clone())), "an unknown index");
        assert!(!seen(RouteNetlinkMessage::NewLink(link(3, "eth0"))));
        assert!(seen(RouteNetlinkMessage::NewLink(link(7, "jaco0"))));
        assert!(seen(RouteNetlinkMessage::DelAddress(address.clone())));
        assert!(seen(RouteNetlinkMessage::DelRoute(route.clone())));
        assert!(seen(RouteNetlinkMessage::DelLink(link(7, "jaco0"))));
        assert!(
            !seen(RouteNetlinkMessage::NewRoute(route)),
            "the index may belong to another interface"
        );

        assert!(seen(RouteNetlinkMessage::NewLink(link(8, "jaco0"))), "created again");
        assert!(seen(RouteNetlinkMessage::NewLink(link(8, "mine"))), "renamed");
        address.header.index = 8;
        assert!(!seen(RouteNetlinkMessage::NewAddress(address)));
    }

    #[test]
    fn a_port_of_an_interface_wakes_as_the_interface_does() {
        let filter = InterfaceFilter::Prefix("jaco-");
        let mut watched = WatchedInterfaces { filter: &filter, indexes: BTreeSet::new() };
        let mut seen = |message| watched.update(&message);
        let mut port = link(9, "veth1");
        port.attributes.push(LinkAttribute::Controller(7));

        assert!(!seen(RouteNetlinkMessage::NewLink(port.clone())), "an unknown bridge");
        assert!(seen(RouteNetlinkMessage::NewLink(link(7, "jaco-a"))));
        assert!(seen(RouteNetlinkMessage::NewLink(link(8, "jaco-b"))));
        assert!(seen(RouteNetlinkMessage::NewLink(port.clone())));
        assert!(seen(RouteNetlinkMessage::DelLink(port.clone())));
        assert!(!seen(RouteNetlinkMessage::NewLink(link(9, "veth1"))), "a port without a bridge");
        assert!(!seen(RouteNetlinkMessage::NewLink(link(3, "jaco0"))));
        assert!(seen(RouteNetlinkMessage::DelLink(link(7, "jaco-a"))));
        assert!(!seen(RouteNetlinkMessage::NewLink(port)));
    }
}
