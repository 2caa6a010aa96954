//! Calculates the next row and action of a domain.

use std::time::Duration;

use jaco_model::{
    hash::{FNV_START, fnv1a},
    model::{
        CertificateValidity, Domain, ISSUANCE_TIMEOUT, IssuanceAttempt, IssuancePhase,
        IssuanceProgress, RenewalWindow, Timestamp,
    },
};

use super::{
    IssuanceFailure, IssuanceFailureKind, IssuanceSettings,
    backoff::{MAX_RETRY_AFTER, RETRY_DELAY, delay},
};

/// The shortest time between two renewals, even if the CA suggests an earlier one. For short-lived certificates it is a
/// tenth of their lifetime.
const MIN_RENEWAL_INTERVAL: Duration = Duration::from_secs(60 * 60);
/// Failures after which an unreachable staging CA is skipped.
const MAX_STAGING_FAILURES: u32 = 3;
/// Failures after which the delay for a domain without a valid certificate grows to a day.
const MAX_HOURLY_FAILURES: u32 = 48;

/// The result of an attempt.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum IssuanceOutcome {
    /// The attempt obtained a certificate. It is already in the store, except after a dry run.
    Obtained(CertificateValidity),
    /// The attempt failed.
    Failed(IssuanceFailure),
}

/// The current facts.
#[derive(Debug, Clone, Copy)]
pub struct IssuanceFacts<'a> {
    /// The time of the issuer.
    pub now: Timestamp,
    /// The validity of the stored certificate.
    pub certificate: Option<CertificateValidity>,
    /// The renewal window of that certificate. `None` if the CA was not asked or suggests none.
    pub window: Option<RenewalWindow>,
    /// The number of an attempt that has ended, with its result.
    pub outcome: Option<(u32, &'a IssuanceOutcome)>,
}

/// The action to take after the row was replicated.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum IssuanceAction {
    /// Do nothing until this time. Without a time, there is nothing to do at all.
    Wait {
        /// The time of the next step.
        until: Option<Timestamp>,
    },
    /// Make a dry run: place an order, or continue the one in the row.
    OrderAtStaging,
    /// Obtain the first certificate: place an order, or continue the one in the row.
    OrderAtProduction,
    /// Renew the certificate: place an order, or continue the one in the row.
    Renew,
    /// Do nothing until this time, because the last attempt failed.
    GiveUp {
        /// The time of the next attempt.
        until: Timestamp,
    },
}

/// The result of a step.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct IssuanceStep {
    /// The next row. It only has to be replicated if it has changed.
    pub row: IssuanceProgress,
    /// The action to take then. An action that is already in progress must not be started again.
    pub action: IssuanceAction,
}

/// Returns the next row and action of a domain.
///
/// Another step with the same facts returns the same row and action.
#[must_use]
pub fn step(
    row: &IssuanceProgress,
    domain: &Domain,
    settings: &IssuanceSettings,
    facts: &IssuanceFacts<'_>,
) -> IssuanceStep {
    step_with_extra_time(row, domain, settings, facts, Duration::ZERO)
}

struct IssuanceRules<'a> {
    settings: &'a IssuanceSettings,
    /// The time limit of an attempt.
    timeout: Duration,
}

/// Does the same as [`step`], but gives each attempt more time.
#[must_use]
pub fn step_with_extra_time(
    row: &IssuanceProgress,
    domain: &Domain,
    settings: &IssuanceSettings,
    facts: &IssuanceFacts<'_>,
    extra: Duration,
) -> IssuanceStep {
    let rules = &IssuanceRules { settings, timeout: ISSUANCE_TIMEOUT + extra };
    if !rules.settings.enabled {
        return IssuanceStep { row: row.clone(), action: IssuanceAction::Wait { until: None } };
    }
    let mut row = next_row(row, domain, rules, facts);
    if row.phase == IssuancePhase::Failed {
        // The stored certificate may still be valid for long enough.
        row = next_row(&row, domain, rules, &IssuanceFacts { outcome: None, ..*facts });
    }
    if row.phase == IssuancePhase::Failed
        && facts.outcome.is_some()
        && row.retry != Some(IssuanceAttempt::Staging)
        && facts.certificate.is_none_or(|validity| validity.not_after <= facts.now)
    {
        // Let's Encrypt pauses a name after about 50 days of hourly failures.
        let hours = row.failures.saturating_sub(MAX_HOURLY_FAILURES).min(24);
        row.deadline =
            row.deadline.max(row.since.min(facts.now).after(Duration::from_hours(hours.into())));
    }
    let action = match row.phase {
        IssuancePhase::Pending | IssuancePhase::Issued => {
            IssuanceAction::Wait { until: Some(row.deadline) }
        }
        IssuancePhase::Staging => IssuanceAction::OrderAtStaging,
        IssuancePhase::Promoting => IssuanceAction::OrderAtProduction,
        IssuancePhase::Renewing => IssuanceAction::Renew,
        IssuancePhase::Failed => IssuanceAction::GiveUp { until: row.deadline },
    };
    IssuanceStep { row, action }
}

/// Returns the row of a domain whose certificate comes from another CA. The domain starts over, so pass no certificate
/// to the next [`step`]. An attempt or a wait in progress continues.
#[must_use]
pub fn start_over(row: &IssuanceProgress, now: Timestamp) -> IssuanceProgress {
    match row.phase {
        IssuancePhase::Issued => {
            IssuanceProgress { attempt: row.attempt, ..IssuanceProgress::new(now) }
        }
        _ => row.clone(),
    }
}

fn next_row(
    row: &IssuanceProgress,
    domain: &Domain,
    rules: &IssuanceRules<'_>,
    facts: &IssuanceFacts<'_>,
) -> IssuanceProgress {
    let now = facts.now;
    if let Some(attempt) = row.phase.attempt() {
        return match facts.outcome.filter(|(number, _)| *number == row.attempt) {
            Some((_, IssuanceOutcome::Obtained(_))) if attempt == IssuanceAttempt::Staging => {
                begin(
                    &IssuanceProgress { order: None, ..row.clone() },
                    IssuanceAttempt::Promoting,
                    rules,
                    now,
                )
            }
            Some((_, IssuanceOutcome::Obtained(validity))) => {
                set_issued(row, *validity, None, domain, now)
            }
            Some((_, IssuanceOutcome::Failed(failure))) => {
                set_failed(row, attempt, failure, rules, now)
            }
            None => continue_attempt(row, attempt, rules, now),
        };
    }
    let due =
        |validity: CertificateValidity| renewal_time(validity, facts.window.or(row.window), domain);
    match (row.phase, facts.certificate) {
        (IssuancePhase::Issued, Some(validity)) => {
            let row = set_issued(row, validity, facts.window.or(row.window), domain, now);
            if row.deadline <= now {
                begin(&row, IssuanceAttempt::Renewing, rules, now)
            } else {
                row
            }
        }
        // The store may not have the new certificate yet. It must not be ordered twice.
        (IssuancePhase::Issued, None) if now < row.since.after(ISSUANCE_TIMEOUT) => {
            IssuanceProgress { deadline: row.since.after(ISSUANCE_TIMEOUT), ..row.clone() }
        }
        // Another issuer, the cache or an operator has stored a certificate.
        (IssuancePhase::Pending | IssuancePhase::Failed, Some(validity)) if now < due(validity) => {
            set_issued(row, validity, facts.window, domain, now)
        }
        (IssuancePhase::Failed, _) if now < row.deadline => IssuanceProgress {
            deadline: row.deadline.min(now.after(MAX_RETRY_AFTER)),
            ..row.clone()
        },
        (_, Some(_)) => begin(row, IssuanceAttempt::Renewing, rules, now),
        (_, None) => {
            let retry = row
                .retry
                .filter(|a| *a == IssuanceAttempt::Promoting || rules.settings.staging.is_some());
            let retry = retry.filter(|a| *a != IssuanceAttempt::Renewing);
            begin(row, retry.unwrap_or_else(|| rules.settings.first_attempt()), rules, now)
        }
    }
}

/// Continues an attempt without a result.
fn continue_attempt(
    row: &IssuanceProgress,
    attempt: IssuanceAttempt,
    rules: &IssuanceRules<'_>,
    now: Timestamp,
) -> IssuanceProgress {
    let Some(directory) = rules.settings.directory_of(attempt) else {
        return begin(row, IssuanceAttempt::Promoting, rules, now);
    };
    if now >= row.deadline {
        let reason =
            format!("the order was not finished within {} minutes", rules.timeout.as_secs() / 60);
        let timeout =
            IssuanceFailure { kind: IssuanceFailureKind::Unreachable, reason, retry_after: None };
        return set_failed(row, attempt, &timeout, rules, now);
    }
    if row.order.as_ref().is_some_and(|order| order.directory != directory) {
        return begin(row, attempt, rules, now);
    }
    // The deadline may come from a clock that was ahead. It must not delay the domain.
    IssuanceProgress { deadline: row.deadline.min(now.after(rules.timeout)), ..row.clone() }
}

fn begin(
    row: &IssuanceProgress,
    attempt: IssuanceAttempt,
    rules: &IssuanceRules<'_>,
    now: Timestamp,
) -> IssuanceProgress {
    let directory = rules.settings.directory_of(attempt);
    IssuanceProgress {
        phase: attempt.into(),
        since: now,
        deadline: now.after(rules.timeout),
        attempt: row.attempt.wrapping_add(1),
        retry: None,
        order: row.order.clone().filter(|order| Some(order.directory.as_str()) == directory),
        ..row.clone()
    }
}

fn set_failed(
    row: &IssuanceProgress,
    attempt: IssuanceAttempt,
    failure: &IssuanceFailure,
    rules: &IssuanceRules<'_>,
    now: Timestamp,
) -> IssuanceProgress {
    let failures = row.failures.saturating_add(1);
    // If the domain itself is at fault, the next dry run finds out without counting against the production limits.
    let retry = match (attempt, failure.kind) {
        (IssuanceAttempt::Promoting, IssuanceFailureKind::Refused) => {
            rules.settings.first_attempt()
        }
        (IssuanceAttempt::Staging, IssuanceFailureKind::Unreachable)
            if failures >= MAX_STAGING_FAILURES =>
        {
            IssuanceAttempt::Promoting
        }
        (attempt, _) => attempt,
    };
    // A refused order cannot be used again. Any other may be further than this row says, so it is continued.
    let order = row.order.clone().filter(|_| failure.kind != IssuanceFailureKind::Refused);
    IssuanceProgress {
        phase: IssuancePhase::Failed,
        since: now,
        deadline: now.after(delay(failure, failures)),
        failures,
        retry: Some(retry),
        order,
        reason: Some(failure.reason.clone()),
        ..row.clone()
    }
}

fn set_issued(
    row: &IssuanceProgress,
    validity: CertificateValidity,
    window: Option<RenewalWindow>,
    domain: &Domain,
    now: Timestamp,
) -> IssuanceProgress {
    let since = if row.phase == IssuancePhase::Issued { row.since } else { now };
    let earliest = since.after((validity.lifetime() / 10).clamp(RETRY_DELAY, MIN_RENEWAL_INTERVAL));
    IssuanceProgress {
        phase: IssuancePhase::Issued,
        since,
        deadline: renewal_time(validity, window, domain).max(earliest),
        failures: 0,
        retry: None,
        order: None,
        window,
        reason: None,
        ..row.clone()
    }
}

/// Returns the time at which a certificate is renewed: a point in the window of the CA that differs between domains,
/// else two thirds of its lifetime. In any case a tenth of the lifetime is left.
fn renewal_time(
    validity: CertificateValidity,
    window: Option<RenewalWindow>,
    domain: &Domain,
) -> Timestamp {
    let Some(window) = window else {
        return validity.renew_at();
    };
    let width = window.end.0.saturating_sub(window.start.0).max(1);
    let point =
        Timestamp(window.start.0.saturating_add(fnv1a(FNV_START, domain.as_str().bytes()) % width));
    point.min(validity.not_before.after(validity.lifetime() * 9 / 10))
}
