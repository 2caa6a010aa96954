//! Finds the problems of nodes, certificates and notification targets.

use std::time::Duration;

use jaco_model::model::{
    CertificatePhase, CertificateSummary, Node, NodeCondition, ProblemKind, ProblemSubject,
    ServedCertificate, Timestamp,
};

use super::Symptom;
use crate::{state::State, summary};

/// A certificate is about to expire within this time, or within a sixth of a shorter life.
const EXPIRY_WARNING: Duration = Duration::from_hours(14 * 24);

/// Returns the subject of a node's problem if the node cannot run replicas.
pub(super) fn identify_outage(node: &Node) -> Option<ProblemSubject> {
    match node.condition {
        NodeCondition::Ready | NodeCondition::Joining => None,
        _ => Some(ProblemSubject::Node(node.name.clone())),
    }
}

pub(super) fn check_nodes(state: &State) -> Vec<Symptom> {
    let mut found = Vec::new();
    for node in state.nodes() {
        found.extend(check_outage(state, node));
        found.extend(check_disk(state, node));
    }
    found
}

fn check_outage(state: &State, node: &Node) -> Option<Symptom> {
    const NO_RESPONSE: &str = "it does not respond; check the host, its network and jacod";

    let subject = identify_outage(node)?;

    // An empty, drained node is down for maintenance.
    if node.is_being_emptied() && state.load(node.id) == 0 {
        return None;
    }

    let name = &node.name;
    let describe =
        |title| Symptom::new(ProblemKind::NodeDown, subject, title, node.condition_since);
    let symptom = if node.condition == NodeCondition::Down {
        describe(format!("{name} is down"))
            .with_advice(NO_RESPONSE, format!("jaco node inspect {name}"))
    } else {
        let cause = node.reason.as_deref().unwrap_or(NO_RESPONSE);
        describe(format!("{name} cannot run containers"))
            .with_advice(cause, format!("jaco doctor --node {name}"))
    };
    Some(symptom.critical_if(true))
}

/// Reports a disk that is filling as a warning, and a full disk as critical.
fn check_disk(state: &State, node: &Node) -> Option<Symptom> {
    let filling = state.monitoring().filling_disks.get(&node.id);
    let why_full = node.reason.as_ref().filter(|_| node.is_ready_without_space());

    let cause = why_full.or(filling.map(|(_, cause)| cause))?;
    let since = filling.map_or(node.condition_since, |(since, _)| *since);

    let subject = ProblemSubject::Disk(node.name.clone());
    let title = format!("{} is running out of disk space", node.name);
    let symptom = Symptom::new(ProblemKind::DiskFilling, subject, title, since)
        .with_advice(cause, "jaco image prune")
        .critical_if(why_full.is_some());
    Some(symptom)
}

pub(super) fn check_certificates(state: &State, now: Timestamp) -> Vec<Symptom> {
    let certificates = summary::certificates(state);
    certificates
        .iter()
        .filter_map(|(domain, row)| check_certificate(state, domain, row, now))
        .collect()
}

fn check_certificate(
    state: &State,
    domain: &str,
    row: &CertificateSummary,
    now: Timestamp,
) -> Option<Symptom> {
    // A certificate that no route uses is no problem.
    let applied_at = state.active_revision(row.deployments.first()?)?.at;

    let subject = ProblemSubject::Certificate { domain: domain.to_owned() };
    let describe = |title, since| Symptom::new(ProblemKind::Certificate, subject, title, since);
    let symptom = match &row.certificate {
        Some(served) if now >= expiry_warning_time(served) => {
            let has_expired = served.not_after <= now;
            let verb = if has_expired { "expired" } else { "expires" };
            // The first ten characters of a time are its date.
            let title = format!("The certificate of {domain} {verb} on {:.10}", served.not_after);
            describe(title, expiry_warning_time(served)).critical_if(has_expired)
        }
        None if row.failures > 0 || row.phase == CertificatePhase::Missing => {
            describe(format!("{domain} has no certificate"), applied_at).critical_if(true)
        }
        // It is valid, or its first order is still running.
        _ => return None,
    };

    let reason = row.reason.as_deref();
    let symptom = match row.phase {
        CertificatePhase::Imported | CertificatePhase::Missing => symptom.with_advice(
            reason.unwrap_or("imported certificates are not renewed"),
            format!("jaco cert import '{domain}' --cert FILE --key FILE"),
        ),
        _ => symptom.with_advice(
            reason.unwrap_or("it has not been renewed"),
            format!("jaco cert renew '{domain}'"),
        ),
    };
    Some(symptom.affecting(&row.deployments))
}

/// Returns the time from which a certificate is about to expire.
fn expiry_warning_time(served: &ServedCertificate) -> Timestamp {
    let lifetime = served.not_after.since(served.not_before);
    let margin = EXPIRY_WARNING.min(lifetime / 6);
    Timestamp(served.not_after.0 - margin.as_millis() as u64)
}

pub(super) fn check_targets(state: &State) -> Vec<Symptom> {
    let mut found = Vec::new();
    for (name, target) in &state.monitoring().targets {
        let Some((since, _)) = target.failure else { continue };

        let subject = ProblemSubject::NotificationTarget { name: name.clone() };
        let title = format!("Notifications do not reach {name}");
        let symptom = Symptom::new(ProblemKind::Notification, subject, title, since)
            .with_advice("the last delivery has failed", format!("jaco notify test {name}"));
        found.push(symptom);
    }
    found
}
