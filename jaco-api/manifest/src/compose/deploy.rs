//! Decodes `deploy`: replicas, placement, rollouts and resources.

use std::collections::BTreeMap;

use super::{
    devices, rollout,
    rollout::{RestartDraft, UpdateDraft},
    scheduler_labels::{LabelPlace, SchedulerLabels},
    toplevel::texts,
};
use crate::{
    fields::{Schema, Supported, accepted, rejected},
    report::{Mark, ProblemList, cut},
    values,
    yaml::YamlNode,
};
use jaco_model::model::{DeviceRequest, EndpointMode};

/// Limit of the replicas of a service.
pub(super) const MAX_REPLICAS: u32 = 10_000;
/// Limit of the node labels in `placement.preferences`.
const MAX_PREFERENCES: usize = 8;
/// Limit of the processors of a container, in thousandths.
const MAX_CPU_MILLIS: u64 = 100_000_000;

/// `deploy` as the file describes it.
#[derive(Default)]
pub(crate) struct DeployDraft {
    pub(crate) replicas: Option<(u32, Mark)>,
    /// The service attribute `scale`, which is used if `replicas` is not set.
    pub(crate) scale: Option<(u32, Mark)>,
    pub(crate) global: Option<Mark>,
    pub(crate) job: bool,
    pub(crate) labels: BTreeMap<String, String>,
    /// The labels with a meaning for the scheduler, from `deploy.labels` and `labels`.
    pub(crate) scheduler_labels: SchedulerLabels,
    pub(crate) limits: Amounts,
    pub(crate) reservations: Amounts,
    pub(crate) update: UpdateDraft,
    /// The options of rollbacks.
    pub(crate) rollback: Option<UpdateDraft>,
    pub(crate) restart: RestartDraft,
    pub(crate) constraints: Vec<String>,
    pub(crate) max_replicas_per_node: u32,
    /// Node labels over whose values replicas are distributed, in order of priority.
    pub(crate) spread_over: Vec<String>,
    /// The addresses that the name of the service resolves to.
    pub(crate) endpoint: Option<(EndpointMode, Mark)>,
}

#[derive(Default)]
pub(crate) struct Amounts {
    pub(crate) cpu_millis: u64,
    pub(crate) memory_bytes: u64,
    pub(crate) pids: i64,
    pub(crate) devices: Vec<DeviceRequest>,
}

static DEPLOY: Schema<DeployDraft> = Schema {
    what: "`deploy`",
    at: &["services.*.deploy"],
    extensions: true,
    attributes: &[
        accepted(
            "mode",
            "`replicated` (default), `global` (one replica on every eligible node), \
             or a job that runs to completion: `replicated-job` or `global-job`.",
            mode,
        ),
        accepted(
            "replicas",
            "Number of replicas; `replicas` in jaco.yaml overrides it. \
             With 0, nothing runs and data is kept.",
            |d, n, r| d.replicas = replicas(n, r),
        ),
        accepted(
            "labels",
            "Labels of the service, not of its containers. \
             Some labels that begin with `jaco.io/` configure JACO.",
            |d, n, r| {
                d.labels = texts(n, r);
                d.scheduler_labels.read(n, LabelPlace::Service, r);
            },
        ),
        accepted(
            "resources",
            "CPU and memory limits and reservations for each replica.",
            |d, n, r| RESOURCES.decode(n, d, r),
        ),
        accepted("update_config", "Options for rolling updates.", |d, n, r| {
            rollout::UPDATE.decode(n, &mut d.update, r)
        }),
        accepted(
            "restart_policy",
            "Policy for restarting an exited container on its node.",
            |d, n, r| rollout::RESTART.decode(n, &mut d.restart, r),
        ),
        accepted("placement", "Rules for choosing nodes.", |d, n, r| PLACEMENT.decode(n, d, r)),
        accepted(
            "endpoint_mode",
            "Service discovery mode: with `vip` (default), \
             the service name resolves to one virtual address; with `dnsrr`, \
             to the replicas' addresses. Jobs have no virtual address.",
            |d, n, r| {
                let words = [("vip", EndpointMode::Vip), ("dnsrr", EndpointMode::Dnsrr)];
                d.endpoint = values::one_of(n, &words, r).map(|mode| (mode, n.mark));
            },
        ),
        accepted(
            "rollback_config",
            "Options for rollbacks to an earlier revision; default: the same as `update_config`.",
            |d, n, r| {
                rollout::ROLLBACK.decode(n, d.rollback.get_or_insert_default(), r);
            },
        ),
    ],
};

static RESOURCES: Schema<DeployDraft> = Schema {
    what: "`resources`",
    at: &["services.*.deploy.resources"],
    extensions: true,
    attributes: &[
        accepted("limits", "Resource limits for each replica.", |d, n, r| {
            LIMITS.decode(n, &mut d.limits, r)
        }),
        accepted(
            "reservations",
            "Resources reserved for each replica. \
             A replica is placed only on a node that has them available.",
            |d, n, r| RESERVATIONS.decode(n, &mut d.reservations, r),
        ),
    ],
};

static LIMITS: Schema<Amounts> = Schema {
    what: "`limits`",
    at: &["services.*.deploy.resources.limits"],
    extensions: true,
    attributes: &[
        accepted("cpus", "Number of CPUs, such as `0.5`.", |a, n, r| {
            a.cpu_millis = cpus(n, r).unwrap_or_default()
        }),
        accepted(
            "memory",
            "Memory, such as `512M`. A container that exceeds it is killed.",
            |a, n, r| a.memory_bytes = values::bytes(n, r).unwrap_or_default(),
        ),
        accepted("pids", "Number of processes; -1 is unlimited.", |a, n, r| {
            a.pids = values::integer(n, -1..=i64::MAX, r).unwrap_or_default();
        }),
    ],
};

static RESERVATIONS: Schema<Amounts> = Schema {
    what: "`reservations`",
    at: &["services.*.deploy.resources.reservations"],
    extensions: true,
    attributes: &[
        accepted("cpus", "Number of CPUs, such as `0.25`.", |a, n, r| {
            a.cpu_millis = cpus(n, r).unwrap_or_default()
        }),
        accepted("memory", "Memory, such as `128M`.", |a, n, r| {
            a.memory_bytes = values::bytes(n, r).unwrap_or_default()
        }),
        accepted(
            "devices",
            "Devices from a driver of the engine, such as GPUs. Does not affect placement: \
             label the nodes that have them and set a constraint.",
            |a, n, r| a.devices = devices::reserved(n, r),
        ),
        rejected("generic_resources", "Custom resources of nodes.", NO_GENERIC, LABEL_NODES),
    ],
};

const NO_GENERIC: &str = "is not supported: nodes have no custom resources";
const LABEL_NODES: &str = "label the nodes that have them and set `placement.constraints`";

static GENERIC: Schema<()> = Schema {
    what: "a generic resource",
    at: &["services.*.deploy.resources.reservations.generic_resources"],
    extensions: true,
    attributes: &[rejected(
        "discrete_resource_spec",
        "Amount of a custom resource.",
        NO_GENERIC,
        LABEL_NODES,
    )],
};

static DISCRETE: Schema<()> = Schema {
    what: "`discrete_resource_spec`",
    at: &["services.*.deploy.resources.reservations.generic_resources.discrete_resource_spec"],
    extensions: true,
    attributes: &[
        rejected("kind", "Name of the resource.", NO_GENERIC, LABEL_NODES),
        rejected("value", "Amount.", NO_GENERIC, LABEL_NODES),
    ],
};

static PLACEMENT: Schema<DeployDraft> = Schema {
    what: "`placement`",
    at: &["services.*.deploy.placement"],
    extensions: true,
    attributes: &[
        accepted(
            "constraints",
            "Conditions that a node must meet: `node.labels.<name>`, `node.id`, `node.hostname`, \
             `node.platform.os` or `node.platform.arch`, with `==` or `!=`. \
             `node.role` has no effect.",
            |d, n, r| d.constraints = constraints(n, r),
        ),
        accepted(
            "max_replicas_per_node",
            "Maximum number of replicas on one node; 0 means no limit.",
            |d, n, r| {
                d.max_replicas_per_node = values::count(n, MAX_REPLICAS, r).unwrap_or_default();
            },
        ),
        accepted(
            "preferences",
            "Node labels to spread replicas evenly across, in order of priority.",
            |d, n, r| d.spread_over = preferences(n, r),
        ),
    ],
};

static PREFERENCE: Schema<Option<String>> = Schema {
    what: "a preference",
    at: &["services.*.deploy.placement.preferences"],
    extensions: true,
    attributes: &[accepted("spread", "A node label, such as `node.labels.zone`.", |p, n, r| {
        *p = spread(n, r)
    })],
};

/// Lists every key below `deploy`.
pub(super) fn describe() -> Vec<Supported> {
    let mut out: Vec<Supported> = DEPLOY.describe().collect();
    out.extend(RESOURCES.describe());
    out.extend(LIMITS.describe());
    out.extend(RESERVATIONS.describe());
    out.extend(GENERIC.describe());
    out.extend(DISCRETE.describe());
    out.extend(rollout::UPDATE.describe());
    out.extend(rollout::ROLLBACK.describe());
    out.extend(rollout::RESTART.describe());
    out.extend(PLACEMENT.describe());
    out.extend(PREFERENCE.describe());
    out
}

/// Decodes `deploy`.
pub(super) fn decode(draft: &mut DeployDraft, node: &YamlNode, report: &mut ProblemList<'_>) {
    DEPLOY.decode(node, draft, report);
}

fn mode(draft: &mut DeployDraft, node: &YamlNode, report: &mut ProblemList<'_>) {
    let words = [
        ("replicated", (false, false)),
        ("global", (true, false)),
        ("replicated-job", (false, true)),
        ("global-job", (true, true)),
    ];
    if let Some((global, job)) = values::one_of(node, &words, report) {
        draft.global = global.then_some(node.mark);
        draft.job = job;
    }
}

/// Decodes a number of replicas and returns it with its position.
pub(crate) fn replicas(node: &YamlNode, report: &mut ProblemList<'_>) -> Option<(u32, Mark)> {
    values::count(node, MAX_REPLICAS, report).map(|n| (n, node.mark))
}

/// Decodes a number of processors and returns it in thousandths.
pub(super) fn cpus(node: &YamlNode, report: &mut ProblemList<'_>) -> Option<u64> {
    values::thousandths(node, MAX_CPU_MILLIS, report)
}

/// Decodes the node labels over which replicas are distributed, in order.
fn preferences(node: &YamlNode, report: &mut ProblemList<'_>) -> Vec<String> {
    let mut out = Vec::new();
    values::items(node, report, |item, report| {
        let mut label = None;
        PREFERENCE.decode(item, &mut label, report);
        match label {
            Some(label) if out.contains(&label) => {
                let message = format!("the preference for `{}` is listed twice", cut(&label));
                report.warn(item.mark, message, Some("remove it".to_owned()));
            }
            other => out.extend(other),
        }
    });
    values::at_most(&mut out, MAX_PREFERENCES, node, report);
    out
}

/// Decodes the label in `spread: node.labels.zone`.
fn spread(node: &YamlNode, report: &mut ProblemList<'_>) -> Option<String> {
    let text = values::text(node, report)?;
    let label = text.trim().strip_prefix("node.labels.");
    let label = label.filter(|l| !l.is_empty() && !l.contains(char::is_whitespace));
    if label.is_none() {
        let message = format!("`{}` is not a node label", cut(text));
        report.error_hint(node.mark, message, "write for example `spread: node.labels.zone`");
    }
    label.map(str::to_owned)
}

/// The subject of Swarm's constraints on the role of a node.
const ROLE: &str = "node.role";

/// Decodes placement constraints, sorts them and removes duplicates.
pub(crate) fn constraints(node: &YamlNode, report: &mut ProblemList<'_>) -> Vec<String> {
    let mut out = Vec::new();
    values::items(node, report, |item, report| {
        let Some(text) = values::text(item, report) else { return };
        if text.split(['=', '!']).next().is_some_and(|key| key.trim() == ROLE) {
            // Every node has both roles of Swarm, so such a constraint excludes no node.
            return report.notice(item.mark, ROLE, "every node is a manager and a worker");
        }
        match constraint(text) {
            Ok(constraint) => out.push(constraint),
            Err(problem) => report.error_hint(
                item.mark,
                problem,
                "write for example `node.labels.disk == ssd` or `node.hostname != a`",
            ),
        }
    });
    out.sort_unstable();
    out.dedup();
    out
}

/// Parses a constraint and returns it in its normal form: `node.labels.disk == ssd`.
pub(crate) fn constraint(text: &str) -> Result<String, String> {
    let (key, operator, value) = text
        .split_once("==")
        .map(|(k, v)| (k, "==", v))
        .or_else(|| text.split_once("!=").map(|(k, v)| (k, "!=", v)))
        .ok_or_else(|| format!("the constraint `{}` has neither == nor !=", cut(text)))?;
    let key = key.trim();
    let value = value.trim();
    let label = key.strip_prefix("node.labels.").is_some_and(|l| !l.is_empty());
    let known = ["node.id", "node.hostname", "node.platform.os", "node.platform.arch"];
    if !label && !known.contains(&key) {
        return Err(format!(
            "unknown attribute `{}` in a constraint; known are node.labels.<name>, {}",
            cut(key),
            known.join(", ")
        ));
    }
    if value.is_empty() {
        return Err(format!("the constraint `{}` has no value", cut(text)));
    }
    if value.contains(char::is_whitespace) {
        return Err(format!("the value in the constraint `{}` contains a space", cut(text)));
    }
    Ok(format!("{key} {operator} {value}"))
}
