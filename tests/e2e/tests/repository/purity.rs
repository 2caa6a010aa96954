//! Checks that deciding code is synchronous and pure: no runtime, network, clock, randomness or hash-map order.

use crate::source_text::{self, contains_word, shipped_sources, workspace};

/// Modules that decide, relative to the workspace.
const DECIDING: &[&str] = &[
    "bins/jaco/src/builds/plan.rs",
    "bins/jaco/src/daemon_start.rs",
    "bins/jaco/src/output/layout.rs",
    "bins/jaco/src/upgrades/decide.rs",
    "bins/jaco/src/upgrades/source.rs",
    "bins/jaco/src/upgrades/version.rs",
    "jaco-api/model/src/model",
    "jaco-api/manifest/src",
    "jaco-api/model/src/convert",
    "jaco-backup/s3/src/responses.rs",
    "jaco-backup/s3/src/signature.rs",
    "jaco-engine/state/src/command",
    "jaco-engine/state/src/edge",
    "jaco-engine/state/src/repos",
    "jaco-engine/state/src/updates",
    "jaco-engine/state/src/state",
    "jaco-engine/state/src/scheduler",
    "jaco-engine/state/src/assignment",
    "jaco-engine/state/src/summary",
    "jaco-engine/state/src/version_gate",
    "jaco-engine/control/src/backup/schedule.rs",
    "jaco-engine/control/src/contents/needs.rs",
    "jaco-engine/control/src/contents/spread.rs",
    "jaco-engine/src/node/containers/leftovers/plan.rs",
    "jaco-engine/src/node/ingress/routes.rs",
    "jaco-engine/src/node/metrics/ready.rs",
    "jaco-engine/src/node/metrics/text.rs",
    "jaco-engine/src/node/network/bridge_plan.rs",
    "jaco-engine/src/node/network/dns_forwarders.rs",
    "jaco-engine/src/node/network/dns_zone.rs",
    "jaco-engine/src/node/network/doctor_expectations.rs",
    "jaco-engine/src/node/network/firewall_rules.rs",
    "jaco-engine/src/node/network/mesh_plan.rs",
    "jaco-engine/src/node/network/mesh_status.rs",
    "jaco-engine/src/node/network/plan.rs",
    "jaco-engine/src/node/network/self_test_state.rs",
    "jaco-engine/src/node/transfers/retry.rs",
    "jaco-engine/src/node/transfers/step/mod.rs",
    "jaco-engine/monitoring/src/notifications/wording.rs",
    "jaco-engine/monitoring/src/usage/rings.rs",
    "jaco-engine/raft/src/raft/voters/mod.rs",
    "jaco-engine/state/src/restore/mod.rs",
    "jaco-engine/control/src/rpc/exec/target.rs",
    "jaco-engine/control/src/rpc/images/held.rs",
    "jaco-engine/control/src/rpc/images/summary.rs",
    "jaco-engine/control/src/rpc/logs/order.rs",
    "jaco-engine/control/src/rpc/logs/position.rs",
    "jaco-engine/control/src/rpc/status/rows.rs",
    "jaco-ingress/src/acme/challenge.rs",
    "jaco-ingress/src/acme/phase",
    "jaco-ingress/src/proxy/proxy_header.rs",
    "jaco-ingress/src/proxy/request/forwarded/mod.rs",
    "jaco-ingress/src/proxy/request/headers.rs",
    "jaco-ingress/src/proxy/upstream/choose.rs",
    "jaco-ingress/src/route",
    "jaco-ingress/src/tls/check.rs",
    "jaco-ingress/src/tls/table.rs",
    "jaco-net/src/dns/forward/response/mod.rs",
    "jaco-net/src/dns/labels.rs",
    "jaco-net/src/dns/names.rs",
    "jaco-net/src/dns/query.rs",
    "jaco-net/src/dns/reply.rs",
    "jaco-net/src/dns/zone",
    "jaco-net/src/edge/packets.rs",
    "jaco-net/src/firewall/check/mod.rs",
    "jaco-net/src/firewall/interface.rs",
    "jaco-net/src/firewall/listing/mod.rs",
    "jaco-net/src/firewall/loaded.rs",
    "jaco-net/src/firewall/pins/mod.rs",
    "jaco-net/src/firewall/policy.rs",
    "jaco-net/src/firewall/render.rs",
    "jaco-net/src/firewall/sets/mod.rs",
    "jaco-net/src/firewall/verdict.rs",
    "jaco-runtime/registry/src/challenge.rs",
    "jaco-runtime/src/container/images/name.rs",
    "jaco-runtime/src/pressure/parse.rs",
    "jaco-runtime/src/pressure/replica.rs",
    "jaco-runtime/src/spec",
    "jaco-runtime/src/reconcile/dependencies.rs",
    "jaco-runtime/src/reconcile/hooks.rs",
    "jaco-runtime/src/reconcile/images/usage.rs",
    "jaco-runtime/src/reconcile/last_line.rs",
    "jaco-runtime/src/reconcile/step/mod.rs",
    "jaco-runtime/src/reconcile/diff.rs",
    "jaco-runtime/src/reconcile/sidecar.rs",
];

/// Words that these modules must not contain, and what each of them stands for.
const FORBIDDEN: &[(&str, &str)] = &[
    ("tokio", "an async runtime"),
    ("tonic::transport", "the network"),
    ("async fn", "asynchronous code"),
    (".await", "asynchronous code"),
    ("SystemTime::now", "a clock"),
    ("Instant::now", "a clock"),
    ("rand::", "randomness"),
    ("Uuid::new_v4", "randomness"),
    ("HashMap", "hash-map order"),
    ("HashSet", "hash-map order"),
    ("std::fs", "files"),
    ("std::net::Tcp", "the network"),
    ("std::env", "the process environment"),
];

/// Exceptions: (file suffix, allowed word, the reason why it is harmless).
const EXCEPTIONS: &[(&str, &str, &str)] = &[
    (
        "convert/error.rs",
        "HashMap",
        "the generated ErrorInfo holds one; the model's map is ordered",
    ),
    (
        "jaco-ingress/src/route/hosts.rs",
        "HashMap",
        "its wrapper has no iteration, so its order is never visible",
    ),
];

#[test]
fn deciding_code_names_nothing_impure() {
    let files: Vec<_> =
        DECIDING.iter().flat_map(|module| shipped_sources(&workspace().join(module))).collect();
    let mut found = Vec::new();
    for (file, text) in &files {
        for (number, line) in text.lines().enumerate() {
            if line.trim_start().starts_with("//") {
                continue;
            }
            for (word, what) in FORBIDDEN {
                let excused = EXCEPTIONS
                    .iter()
                    .any(|(suffix, allowed, _)| file.ends_with(suffix) && allowed == word);
                if contains_word(line, word) && !excused {
                    found.push(format!("{}:{}: {what}: {line}", file.display(), number + 1));
                }
            }
        }
    }
    assert!(found.is_empty(), "deciding code is not pure:\n{}", found.join("\n"));
}

#[test]
fn a_test_module_ends_where_its_brace_does() {
    let text = "a\n#[cfg(test)]\nmod tests {\n    fn b() {\n    }\n}\nc\n";
    assert_eq!(source_text::without_test_module(text), "a\n#[cfg(test)]\n\n\n\n\nc\n");
}
