//! The attributes of a service for networks, ports and names.

use super::ServiceDraft;
use crate::{
    compose::{attach, host, ports},
    fields::{Attribute, accepted},
    values,
};

/// Attributes for networks, ports and names.
pub(super) const NETWORK: &[Attribute<ServiceDraft>] = &[
    accepted(
        "networks",
        "Networks of the service: names, or names with options; default `default`. \
         `networks` in jaco.yaml overrides it.",
        |s, n, r| s.networks = attach::decode(n, r),
    ),
    accepted(
        "network_mode",
        "`none`: no network. `service:<name>` or `container:<name>`: \
         a sidecar in that service's network. `host`: the node's network, \
         which requires `allow-privileged`. Otherwise, a shared network.",
        attach::network_mode,
    ),
    accepted(
        "ports",
        "Ports that every node opens for the service: `[address:]8080:80[/udp]`, or the long form. \
         Ports 80 and 443 get the domains that no route claims.",
        ports::decode,
    ),
    accepted(
        "expose",
        "Ports on which the container listens, for documentation: numbers or ranges, \
         optionally with `/udp`.",
        |s, n, r| s.spec.expose = ports::expose(n, r),
    ),
    accepted("hostname", "Hostname of the container; default: the container ID.", |s, n, r| {
        s.spec.hostname = host::name(n, r)
    }),
    accepted("domainname", "Domain name of the container.", |s, n, r| {
        s.spec.domainname = host::name(n, r)
    }),
    accepted(
        "extra_hosts",
        "Extra entries for `/etc/hosts`: a list of `host=address`, or a mapping. `host-gateway` \
         opens the node's ports to the service's networks if the caller has `allow-privileged`.",
        |s, n, r| s.spec.extra_hosts = host::extra_hosts(n, r),
    ),
    accepted(
        "dns",
        "DNS servers for external names: an address or a list. Service names resolve without them.",
        |s, n, r| s.spec.dns = host::dns(n, r),
    ),
    accepted("dns_search", "DNS search domains: a domain or a list.", |s, n, r| {
        s.spec.dns_search = values::string_or_list(n, r).unwrap_or_default();
    }),
    accepted("dns_opt", "Resolver options; `ndots` defaults to 0.", |s, n, r| {
        s.spec.dns_opt = values::string_list(n, r).unwrap_or_default();
    }),
];
