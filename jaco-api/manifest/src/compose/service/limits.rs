//! The attributes of a service for resource limits and weights.

use super::ServiceDraft;
use crate::{
    compose::{deploy, host, limits, toplevel::texts},
    fields::{Attribute, accepted},
    privilege::is_own_sysctl,
    values,
};

/// Attributes for limits and weights.
pub(super) const LIMITS: &[Attribute<ServiceDraft>] = &[
    accepted(
        "sysctls",
        "Kernel parameters: a mapping or a list. All except the namespaced parameters (`net.*`, \
         `fs.mqueue.*`, `kernel.shm*`, …) require `allow-privileged`.",
        |s, n, r| {
            s.spec.sysctls = texts(n, r);
            if !s.spec.sysctls.keys().all(|name| is_own_sysctl(name)) {
                s.privileged_at.push(n.mark);
            }
        },
    ),
    accepted(
        "ulimits",
        "Process limits by name: a number, or `{soft, hard}`; -1 is unlimited.",
        |s, n, r| s.spec.ulimits = host::ulimits(n, r),
    ),
    accepted(
        "oom_score_adj",
        "Adjusts how likely the kernel is to kill the container when memory runs out: \
         from -1000 (least) to 1000 (most). A negative value requires `allow-privileged`.",
        |s, n, r| {
            s.spec.oom_score_adj = values::integer(n, -1000..=1000, r)
                .and_then(|v| i32::try_from(v).ok())
                .unwrap_or_default();
        },
    ),
    accepted(
        "cpus",
        "CPU limit, such as `1.5`; `deploy.resources.limits.cpus` overrides it.",
        |s, n, r| {
            s.old_resources.cpu_millis = deploy::cpus(n, r).unwrap_or_default();
        },
    ),
    accepted(
        "mem_limit",
        "Memory limit, such as `512m`; `deploy.resources.limits.memory` overrides it.",
        |s, n, r| {
            s.old_resources.memory_bytes = values::bytes(n, r).unwrap_or_default();
        },
    ),
    accepted(
        "mem_reservation",
        "Soft memory limit, such as `256m`, which the scheduler reserves. \
         `deploy.resources.reservations.memory` overrides it.",
        |s, n, r| {
            s.old_resources.memory_reservation_bytes = values::bytes(n, r).unwrap_or_default();
        },
    ),
    accepted("memswap_limit", "Combined limit for memory and swap; -1 is unlimited.", |s, n, r| {
        s.old_resources.memory_swap_bytes = values::bytes_or_unlimited(n, r).unwrap_or_default();
    }),
    accepted(
        "pids_limit",
        "Maximum number of processes; -1 is unlimited. \
         `deploy.resources.limits.pids` overrides it.",
        |s, n, r| {
            s.old_resources.pids = values::integer(n, -1..=i64::MAX, r).unwrap_or_default();
        },
    ),
    accepted("cpu_shares", "Relative CPU weight; default 1024.", |s, n, r| {
        s.old_resources.cpu_shares = values::integer(n, 0..=262_144, r).unwrap_or_default();
    }),
    accepted("cpuset", "CPUs that the container may run on, such as `0-3` or `0,2`.", |s, n, r| {
        s.old_resources.cpuset = values::some_text(n, r).unwrap_or_default();
    }),
    accepted(
        "cpu_period",
        "Period of `cpu_quota`: microseconds, or a duration such as `50ms`. \
         Cannot be combined with `cpus`.",
        limits::cpu_period,
    ),
    accepted(
        "cpu_quota",
        "CPU time per period: microseconds, or a duration such as `25ms`; -1 is unlimited. \
         Cannot be combined with `cpus`.",
        limits::cpu_quota,
    ),
    accepted(
        "cpu_rt_period",
        "Period of `cpu_rt_runtime`: microseconds, or a duration such as `1s`. \
         Requires kernel support.",
        limits::rt_period,
    ),
    accepted(
        "cpu_rt_runtime",
        "Real-time CPU time per period: microseconds, or a duration such as `950ms`. \
         Requires `allow-privileged`.",
        limits::rt_runtime,
    ),
    accepted(
        "mem_swappiness",
        "How readily the kernel swaps out the container's memory, from 0 to 100. \
         Not available with cgroup v2.",
        limits::swappiness,
    ),
    accepted(
        "oom_kill_disable",
        "`true` makes a container at its memory limit wait instead of being killed. \
         Without a memory limit, it requires `allow-privileged`. Not available with cgroup v2.",
        limits::oom_kill_disable,
    ),
    accepted("blkio_config", "Block I/O weights and limits.", limits::block_io),
    accepted(
        "storage_opt",
        "Options for the engine's storage driver, such as `size: 10G`. \
         The engine rejects unknown options.",
        |s, n, r| s.spec.storage_opt = texts(n, r),
    ),
];
