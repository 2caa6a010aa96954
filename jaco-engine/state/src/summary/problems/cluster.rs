//! Finds the problems of nodes, certificates and notification targets.

use std::time::Duration;

use jaco_model::model::{CertificatePhase, Node, NodeCondition, ProblemKind, Timestamp};

use super::Symptom;
use crate::{state::State, summary};

/// A certificate is about to expire within this time, or within a sixth of a shorter life.
const EXPIRY_WARNING: Duration = Duration::from_hours(14 * 24);

/// Returns the id of a node's problem if it cannot run replicas.
pub(super) fn identify_outage(node: &Node) -> Option<String> {
    (!matches!(node.condition, NodeCondition::Ready | NodeCondition::Joining))
        .then(|| format!("node/{}", node.name))
}

pub(super) fn check_nodes(state: &State) -> Vec<Symptom> {
    let mut found = Vec::new();
    for node in state.nodes() {
        let name = &node.name;
        let since = node.condition_since;
        // An empty, drained node is down for maintenance.
        if let Some(id) =
            identify_outage(node).filter(|_| !node.is_being_emptied() || state.load(node.id) > 0)
        {
            let (title, command) = match node.condition {
                NodeCondition::Down => {
                    (format!("{name} is down"), format!("jaco node inspect {name}"))
                }
                _ => {
                    (format!("{name} cannot run containers"), format!("jaco doctor --node {name}"))
                }
            };
            let cause = node
                .reason
                .as_deref()
                .filter(|_| node.condition != NodeCondition::Down)
                .unwrap_or("it does not respond; check the host, its network and jacod");
            found.push(
                Symptom::new(ProblemKind::NodeDown, id, title, since)
                    .with_advice(cause, command)
                    .with_impact([], true),
            );
        }
        let full = node.reason.clone().filter(|_| node.is_ready_without_space());
        if let Some((since, cause)) = state
            .monitoring()
            .filling_disks
            .get(&node.id)
            .cloned()
            .or(full.clone().map(|cause| (since, cause)))
        {
            let symptom = Symptom::new(
                ProblemKind::DiskFilling,
                format!("disk/{name}"),
                format!("{name} is running out of disk space"),
                since,
            );
            found.push(
                symptom
                    .with_impact([], full.is_some())
                    .with_advice(full.unwrap_or(cause), "jaco image prune"),
            );
        }
    }
    found
}

pub(super) fn check_certificates(state: &State, now: Timestamp) -> impl Iterator<Item = Symptom> {
    summary::certificates(state).into_iter().filter_map(move |(domain, row)| {
        let applied_at = state.active_revision(row.deployments.first()?)?.at;
        let (title, since) = match &row.certificate {
            Some(served) => {
                let margin = EXPIRY_WARNING.min(served.not_after.since(served.not_before) / 6);
                let since = Timestamp(served.not_after.0 - margin.as_millis() as u64);
                let verb = if served.not_after > now { "expires" } else { "expired" };
                (now >= since).then(|| {
                    (
                        format!("The certificate of {domain} {verb} on {:.10}", served.not_after),
                        since,
                    )
                })?
            }
            None => (row.failures > 0 || row.phase == CertificatePhase::Missing)
                .then(|| (format!("{domain} has no certificate"), applied_at))?,
        };
        let (cause, command) = match row.phase {
            CertificatePhase::Imported | CertificatePhase::Missing => (
                "imported certificates are not renewed",
                format!("jaco cert import '{domain}' --cert FILE --key FILE"),
            ),
            _ => ("it has not been renewed", format!("jaco cert renew '{domain}'")),
        };
        let symptom =
            Symptom::new(ProblemKind::Certificate, format!("certificate/{domain}"), title, since);
        Some(symptom.with_advice(row.reason.as_deref().unwrap_or(cause), command).with_impact(
            &row.deployments,
            row.certificate.is_none_or(|served| served.not_after <= now),
        ))
    })
}

pub(super) fn check_targets(state: &State) -> impl Iterator<Item = Symptom> {
    state.monitoring().targets.iter().filter_map(|(name, target)| {
        let symptom = Symptom::new(
            ProblemKind::Notification,
            format!("notify/{name}"),
            format!("Notifications do not reach {name}"),
            target.failure.as_ref()?.0,
        );
        Some(
            symptom.with_advice("the last delivery has failed", format!("jaco notify test {name}")),
        )
    })
}
