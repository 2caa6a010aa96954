//! DNS: a responder on the gateway of each local bridge.
//!
//! Input is [`Names`], plain data derived from replicated state; output is answers to containers. Names of the cluster
//! are answered from a [`Zone`], all others are forwarded. A responder must never answer any client but the containers
//! behind its bridge, and never give the names of one network to another. It must never report that a name does not
//! exist because an upstream cannot be reached.
//!
//! Queries are parsed by hickory-proto; forwarded answers are only scanned. `docs/design/names.md` explains why this
//! crate has its own sockets.

mod counters;
mod forward;
mod labels;
mod names;
mod query;
mod reply;
mod resolver;
mod server;
mod zone;

pub use counters::{QueryCounters, QueryOutcome};
pub use forward::Forwarders;
pub use names::{Bridge, Container, Endpoint, NamedPort, NamedReplica, NamedService, Names};
pub use resolver::{ContainerForwarders, FORWARDER_TIMEOUT, Resolver};
pub use server::{DnsSockets, ListenError, Listening, Responders};
pub use zone::Zone;

/// Internals for the fuzz targets.
#[cfg(feature = "testing")]
pub(crate) mod sealed {
    pub(crate) use super::{
        forward::{QueryKey, UpstreamResponse, nameservers, parse_response},
        query::{Query, QueryTransport},
        resolver::PacketAction,
    };
}
