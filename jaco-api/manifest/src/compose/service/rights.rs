//! The attributes of a service for rights over its host and for shared namespaces.

use super::{ServiceDraft, sorted};
use crate::{
    compose::{devices, host, namespaces},
    fields::{Attribute, accepted},
    privilege::takes_rights_away,
    values,
};

/// Attributes for rights and namespaces.
pub(super) const RIGHTS: &[Attribute<ServiceDraft>] = &[
    accepted(
        "privileged",
        "`true` gives the container full root privileges on the host. Requires `allow-privileged`.",
        |s, n, r| {
            s.spec.privileged = values::boolean(n, r).unwrap_or_default();
            s.privileged_at.push(n.mark);
        },
    ),
    accepted(
        "security_opt",
        "Security options for the engine. \
         All except `no-new-privileges:true` require `allow-privileged`.",
        |s, n, r| {
            s.spec.security_opt = sorted(n, r);
            if !s.spec.security_opt.iter().all(|option| takes_rights_away(option)) {
                s.privileged_at.push(n.mark);
            }
        },
    ),
    accepted(
        "cap_add",
        "Capabilities to add, with or without `CAP_`. \
         A capability that reaches beyond the container requires `allow-privileged`.",
        |s, n, r| {
            s.spec.cap_add = host::capabilities(n, r);
            s.privileged_at.push(host::dangerous(n));
        },
    ),
    accepted("cap_drop", "Capabilities to drop, or `ALL`.", |s, n, r| {
        s.spec.cap_drop = host::capabilities(n, r)
    }),
    accepted(
        "devices",
        "Devices of the host: `/dev/x[:/dev/y[:rwm]]`, the long form, \
         or a CDI name such as `vendor.com/class=name` (Docker 25). Requires `allow-privileged`.",
        devices::devices,
    ),
    accepted(
        "device_cgroup_rules",
        "Cgroup rules for additional devices, such as `c 189:* rmw`. Requires `allow-privileged`.",
        devices::cgroup_rules,
    ),
    accepted(
        "gpus",
        "GPUs of the node: `all`, or a list of device requests. Does not affect placement: \
         label the nodes with GPUs and set a constraint.",
        devices::gpus,
    ),
    accepted(
        "ipc",
        "IPC namespace: `private`, `shareable`, `none` (no `/dev/shm`), `service:<name>` (joins \
         another service as its sidecar), or `host`, which requires `allow-privileged`.",
        namespaces::ipc,
    ),
    accepted(
        "pid",
        "PID namespace: `service:<name>` (joins another service as its sidecar), or `host`, \
         which requires `allow-privileged`.",
        namespaces::pid,
    ),
    accepted(
        "uts",
        "UTS namespace: `host` gives the container the node's hostname. \
         Requires `allow-privileged`.",
        namespaces::uts,
    ),
    accepted(
        "userns_mode",
        "User namespace: `host` disables the engine's user remapping. Requires `allow-privileged`.",
        namespaces::userns,
    ),
    accepted(
        "cgroup",
        "Cgroup namespace: `private`, or `host`, which requires `allow-privileged`.",
        namespaces::cgroup,
    ),
    accepted(
        "cgroup_parent",
        "Parent cgroup. Requires `allow-privileged`, because it can bypass the host's limits.",
        namespaces::cgroup_parent,
    ),
    accepted(
        "runtime",
        "OCI runtime that is configured in the engines, such as `runsc`. \
         Requires `allow-privileged`, because it affects isolation.",
        namespaces::runtime,
    ),
];
