//! Finds the problems of certificates, notification targets and versions.

use std::time::Duration;

use jaco_model::model::{
    CertificatePhase, CertificateSummary, OperatorAction, ProblemKind, ProblemSubject,
    ServedCertificate, Timestamp,
};

use super::Symptom;
use crate::{state::State, summary, version_gate::OutdatedMembers};

/// A certificate is about to expire within this time, or within a sixth of a shorter life.
const EXPIRY_WARNING: Duration = Duration::from_hours(14 * 24);
/// The time within which a leader that may contact a CA begins an order.
const ORDER_GRACE: Duration = Duration::from_mins(10);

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
        None if row.attempts == 0 && now.since(applied_at) >= ORDER_GRACE => {
            let title = format!("{domain} has no certificate, and is served over plain HTTP");
            let cause = "the leader has not ordered one; if its jacod.yaml has \
                         `acme_enabled: false`, import one or set `tls: 'off'`";
            let import = OperatorAction::ImportCertificate { domain: domain.to_owned() };
            let symptom = describe(title, applied_at).with_advice(cause, import);
            return Some(symptom.affecting(&row.deployments));
        }
        // It is valid, or its first order is still running.
        _ => return None,
    };

    let reason = row.reason.as_deref();
    let symptom = match row.phase {
        CertificatePhase::Imported | CertificatePhase::Missing => symptom.with_advice(
            reason.unwrap_or("imported certificates are not renewed"),
            OperatorAction::ImportCertificate { domain: domain.to_owned() },
        ),
        _ => symptom.with_advice(
            reason.unwrap_or("it has not been renewed"),
            OperatorAction::RenewCertificate { domain: domain.to_owned() },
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
        let symptom = Symptom::new(ProblemKind::Notification, subject, title, since).with_advice(
            "the last delivery has failed",
            OperatorAction::TestNotification { target: name.clone() },
        );
        found.push(symptom);
    }
    found
}

/// The version gate keeps this problem out of the log, so it has no record and sends no message.
pub(super) fn check_versions(state: &State, now: Timestamp) -> Option<Symptom> {
    let members = OutdatedMembers::find(state)?;
    let title = "The cluster accepts no changes".to_owned();
    let cause = format!("{members}; {}", members.advise());
    let symptom = Symptom::new(ProblemKind::NodeOutdated, ProblemSubject::Versions, title, now);
    Some(symptom.with_advice(cause, OperatorAction::ShowCluster).critical_if(true))
}
