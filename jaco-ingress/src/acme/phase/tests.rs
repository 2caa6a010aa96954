use std::time::Duration;

use jaco_model::model::{
    AcmeOrder, CertificateValidity, Domain, ISSUANCE_TIMEOUT, IssuanceAttempt, IssuancePhase,
    IssuanceProgress, RenewalWindow, Timestamp,
};
use proptest::prelude::*;

use super::*;

const HOUR: Duration = Duration::from_secs(3600);
const DAY: Duration = Duration::from_secs(24 * 3600);
const START: Timestamp = Timestamp(1_800_000_000_000);

fn domain() -> Domain {
    "shop.example.com".parse().unwrap()
}

fn facts(now: Timestamp) -> IssuanceFacts<'static> {
    IssuanceFacts { now, certificate: None, window: None, outcome: None }
}

fn valid(from: Timestamp, life: Duration) -> CertificateValidity {
    CertificateValidity { not_before: from, not_after: from.after(life) }
}

fn failure(kind: IssuanceFailureKind, retry_after: Option<Duration>) -> IssuanceOutcome {
    IssuanceOutcome::Failed(IssuanceFailure { kind, reason: "urn:x: no".to_owned(), retry_after })
}

fn staged() -> IssuanceSettings {
    IssuanceSettings::new(true, LETS_ENCRYPT, None, false)
}

fn direct() -> IssuanceSettings {
    IssuanceSettings::new(true, "https://ca.example/dir", None, false)
}

fn order(directory: &str) -> AcmeOrder {
    AcmeOrder {
        directory: directory.to_owned(),
        url: "https://ca/1".to_owned(),
        sealed_key: vec![7],
    }
}

/// Takes a step without a result.
fn advance(row: &IssuanceProgress, settings: &IssuanceSettings, now: Timestamp) -> IssuanceStep {
    step(row, &domain(), settings, &facts(now))
}

/// Takes a step with the result of the current attempt.
fn finish(
    row: &IssuanceProgress,
    settings: &IssuanceSettings,
    now: Timestamp,
    outcome: &IssuanceOutcome,
) -> IssuanceStep {
    step(
        row,
        &domain(),
        settings,
        &IssuanceFacts { outcome: Some((row.attempt, outcome)), ..facts(now) },
    )
}

fn issue_certificate(settings: &IssuanceSettings, of: CertificateValidity) -> IssuanceProgress {
    let mut at = advance(&IssuanceProgress::new(START), settings, START);
    while at.row.phase != IssuancePhase::Issued {
        at = finish(&at.row, settings, START, &IssuanceOutcome::Obtained(of));
    }
    at.row
}

#[test]
fn a_new_domain_is_tried_at_staging_first_where_there_is_one() {
    let first = advance(&IssuanceProgress::new(START), &staged(), START);
    assert_eq!(
        (first.row.phase, first.action),
        (IssuancePhase::Staging, IssuanceAction::OrderAtStaging)
    );
    let second =
        finish(&first.row, &staged(), START, &IssuanceOutcome::Obtained(valid(START, DAY)));
    assert_eq!(
        (second.row.phase, second.action),
        (IssuancePhase::Promoting, IssuanceAction::OrderAtProduction)
    );
    let third =
        finish(&second.row, &staged(), START, &IssuanceOutcome::Obtained(valid(START, 90 * DAY)));
    assert_eq!(third.row.phase, IssuancePhase::Issued);
    assert_eq!(third.action, IssuanceAction::Wait { until: Some(START.after(60 * DAY)) });

    for settings in [direct(), IssuanceSettings::new(true, LETS_ENCRYPT, None, true)] {
        let first = advance(&IssuanceProgress::new(START), &settings, START);
        assert_eq!(
            (first.row.phase, first.action),
            (IssuancePhase::Promoting, IssuanceAction::OrderAtProduction)
        );
    }
    let place = Some("https://dry.example/dir");
    for directory in ["https://ca.example/dir", LETS_ENCRYPT] {
        let settings = IssuanceSettings::new(true, directory, place, false);
        assert_eq!(
            settings.directory_of(IssuanceAttempt::Staging),
            place,
            "a place that was named"
        );
        let skipped = IssuanceSettings::new(true, directory, place, true);
        assert_eq!(skipped.directory_of(IssuanceAttempt::Staging), None);
    }
}

#[test]
fn renewal_is_a_share_of_life_whatever_the_life() {
    for days in [6, 45, 64, 90] {
        let of = valid(START, days * DAY);
        let row = issue_certificate(&direct(), of);
        assert_eq!(row.deadline, START.after(days * DAY * 2 / 3));
        let at = |now| {
            step(&row, &domain(), &direct(), &IssuanceFacts { certificate: Some(of), ..facts(now) })
        };
        assert_eq!(at(Timestamp(row.deadline.0 - 1)).row, row, "nothing is written before");
        assert_eq!(at(row.deadline).action, IssuanceAction::Renew);
    }
}

#[test]
fn the_ca_s_window_comes_before_the_share_and_is_remembered() {
    let of = valid(START, 90 * DAY);
    let window = RenewalWindow { start: START.after(10 * DAY), end: START.after(12 * DAY) };
    let row = issue_certificate(&direct(), of);
    let known = IssuanceFacts { certificate: Some(of), window: Some(window), ..facts(START) };
    let updated = step(&row, &domain(), &direct(), &known).row;
    assert!((window.start..window.end).contains(&updated.deadline), "{updated:?}");
    let unasked = IssuanceFacts { certificate: Some(of), ..facts(START) };
    assert_eq!(
        step(&updated, &domain(), &direct(), &unasked).row,
        updated,
        "a new issuer has not asked yet"
    );

    let late = RenewalWindow { start: START.after(100 * DAY), end: START.after(101 * DAY) };
    let late = IssuanceFacts { certificate: Some(of), window: Some(late), ..facts(START) };
    let updated = step(&row, &domain(), &direct(), &late).row;
    assert_eq!(updated.deadline, START.after(81 * DAY), "never so late that it expires");
}

#[test]
fn a_window_in_the_past_renews_once_and_not_in_a_circle() {
    let of = valid(START, 90 * DAY);
    let past = RenewalWindow { start: Timestamp(1), end: Timestamp(2) };
    let row = issue_certificate(&direct(), of);
    let at = |row: &IssuanceProgress, now| {
        let known = IssuanceFacts { certificate: Some(of), window: Some(past), ..facts(now) };
        step(row, &domain(), &direct(), &known)
    };
    assert_eq!(at(&row, START).action, IssuanceAction::Wait { until: Some(START.after(HOUR)) });
    let now = START.after(HOUR);
    let renewing = at(&row, now);
    assert_eq!(renewing.action, IssuanceAction::Renew);
    let again = finish(&renewing.row, &direct(), now, &IssuanceOutcome::Obtained(of)).row;
    assert_eq!(at(&again, now).action, IssuanceAction::Wait { until: Some(now.after(HOUR)) });
}

#[test]
fn a_failure_waits_longer_each_time_and_a_dry_run_that_passes_forgives_nothing() {
    let mut row = advance(&IssuanceProgress::new(START), &staged(), START).row;
    let mut now = START;
    let mut waits = Vec::new();
    for _ in 0..9 {
        if row.phase == IssuancePhase::Staging {
            row = finish(&row, &staged(), now, &IssuanceOutcome::Obtained(valid(now, DAY))).row;
        }
        let after = finish(&row, &staged(), now, &failure(IssuanceFailureKind::Refused, None));
        assert_eq!(after.action, IssuanceAction::GiveUp { until: after.row.deadline });
        assert_eq!(after.row.reason.as_deref(), Some("urn:x: no"));
        waits.push(after.row.deadline.since(now).as_secs() / 60);
        now = after.row.deadline;
        row = advance(&after.row, &staged(), now).row;
        assert_eq!(
            row.phase,
            IssuancePhase::Staging,
            "a domain at fault is tried out before production"
        );
    }
    assert_eq!(waits, [1, 2, 4, 8, 16, 32, 60, 60, 60]);
}

#[test]
fn rate_limits_begin_at_a_quarter_of_an_hour_and_retry_after_counts() {
    let row = advance(&IssuanceProgress::new(START), &direct(), START).row;
    for (asked, waits) in
        [(None, HOUR / 4), (Some(HOUR / 2), HOUR / 2), (Some(30 * HOUR), 30 * HOUR)]
    {
        let after =
            finish(&row, &direct(), START, &failure(IssuanceFailureKind::RateLimited, asked)).row;
        assert_eq!(after.deadline.since(START), waits);
        assert_eq!(advance(&after, &direct(), after.deadline).row.phase, IssuancePhase::Promoting);
    }
}

#[test]
fn a_failed_renewal_stays_a_renewal_and_a_failed_production_order_is_not_staged_again() {
    let of = valid(START, 90 * DAY);
    let row = issue_certificate(&staged(), of);
    let known = |now| IssuanceFacts { certificate: Some(of), ..facts(now) };
    let now = row.deadline;
    let renewing = step(&row, &domain(), &staged(), &known(now)).row;
    let after = finish(&renewing, &staged(), now, &failure(IssuanceFailureKind::Refused, None)).row;
    let again = step(&after, &domain(), &staged(), &known(after.deadline));
    assert_eq!(again.action, IssuanceAction::Renew);

    let promoting =
        IssuanceProgress { phase: IssuancePhase::Promoting, ..IssuanceProgress::new(START) };
    let after =
        finish(&promoting, &staged(), START, &failure(IssuanceFailureKind::Unreachable, None)).row;
    assert_eq!(
        advance(&after, &staged(), after.deadline).action,
        IssuanceAction::OrderAtProduction
    );
}

#[test]
fn an_order_is_gone_on_with_unless_the_ca_refused_it() {
    let row = advance(&IssuanceProgress::new(START), &direct(), START).row;
    let row = row.placed(row.attempt, order("https://ca.example/dir")).unwrap();
    assert!(row.placed(row.attempt, order("https://ca.example/dir")).is_none(), "one order only");
    assert!(
        row.placed(row.attempt + 1, order("x")).is_none(),
        "an attempt that is over places nothing"
    );

    let late = advance(&row, &direct(), row.deadline).row;
    assert_eq!((late.phase, late.order.clone()), (IssuancePhase::Failed, row.order.clone()));
    let again = advance(&late, &direct(), late.deadline).row;
    assert_eq!((again.attempt, &again.order), (row.attempt + 1, &row.order), "it is resumed");

    let refused =
        finish(&again, &direct(), START, &failure(IssuanceFailureKind::Refused, None)).row;
    assert_eq!(refused.order, None);
    let elsewhere = IssuanceSettings::new(true, "https://other.example/dir", None, false);
    assert_eq!(advance(&row, &elsewhere, START).row.order, None, "an order belongs to its CA");
}

#[test]
fn news_of_an_earlier_attempt_is_no_news() {
    let row = advance(&IssuanceProgress::new(START), &direct(), START).row;
    let old = failure(IssuanceFailureKind::Refused, None);
    let stale =
        IssuanceFacts { outcome: Some((row.attempt.wrapping_sub(1), &old)), ..facts(START) };
    assert_eq!(step(&row, &domain(), &direct(), &stale).row, row);
}

#[test]
fn a_certificate_that_is_there_is_not_ordered() {
    let of = valid(START, 90 * DAY);
    let known = IssuanceFacts { certificate: Some(of), ..facts(START) };
    let seen = step(&IssuanceProgress::new(START), &domain(), &staged(), &known).row;
    assert_eq!((seen.phase, seen.attempt), (IssuancePhase::Issued, 0));
    let gone = advance(&seen, &staged(), START);
    assert_eq!(gone.row.phase, IssuancePhase::Issued, "the store may be behind");
    assert_eq!(advance(&gone.row, &staged(), gone.row.deadline).row.phase, IssuancePhase::Staging);
}

#[test]
fn a_certificate_of_another_ca_is_replaced_at_once_like_a_missing_one() {
    let row = issue_certificate(&direct(), valid(START, 90 * DAY));
    let now = START.after(HOUR / 2);
    let first = advance(&start_over(&row, now), &staged(), now);
    assert_eq!(first.action, IssuanceAction::OrderAtStaging);
    assert!(first.row.attempt > row.attempt, "a late result of an earlier attempt does not count");
    assert_eq!(start_over(&first.row, now), first.row, "an attempt continues");
    let failed = failure(IssuanceFailureKind::Refused, None);
    let failed = finish(&first.row, &staged(), now, &failed).row;
    assert_eq!(start_over(&failed, now), failed, "and so does the wait after a failure");
}

#[test]
fn a_wait_can_be_cut_short_and_a_deadline_of_a_wrong_clock_does_not_hold() {
    let row = advance(&IssuanceProgress::new(START), &direct(), START).row;
    let after = finish(&row, &direct(), START, &failure(IssuanceFailureKind::Local, None)).row;
    assert!(row.without_delay(START).is_none());
    let hurried = after.without_delay(START).unwrap();
    assert_eq!(advance(&hurried, &direct(), START).row.phase, IssuancePhase::Promoting);

    let ahead = IssuanceProgress { deadline: START.after(4000 * DAY), ..row };
    assert_eq!(advance(&ahead, &direct(), START).row.deadline, START.after(ISSUANCE_TIMEOUT));
    let ahead = IssuanceProgress { deadline: START.after(4000 * DAY), ..after };
    assert!(advance(&ahead, &direct(), START).row.deadline <= START.after(7 * DAY));
}

fn kinds() -> impl Strategy<Value = IssuanceFailureKind> {
    prop_oneof![
        Just(IssuanceFailureKind::RateLimited),
        Just(IssuanceFailureKind::Refused),
        Just(IssuanceFailureKind::Unreachable),
        Just(IssuanceFailureKind::Local),
    ]
}

#[derive(Debug, Clone)]
enum Event {
    Pass(u64),
    Obtain { days: u64, current: bool },
    Fail { kind: IssuanceFailureKind, retry_after: Option<u64>, current: bool },
    Place,
    Lose,
    RenewalWindow(u64, u64),
    Enable(bool),
    Directory(bool),
}

fn events() -> impl Strategy<Value = Event> {
    prop_oneof![
        4 => (0..200_000u64).prop_map(Event::Pass),
        1 => (0..8_000_000u64).prop_map(Event::Pass),
        3 => (0..100u64, any::<bool>()).prop_map(|(days, current)| Event::Obtain { days, current }),
        3 => (kinds(), proptest::option::of(0..10_000_000u64), any::<bool>())
            .prop_map(|(kind, retry_after, current)| Event::Fail { kind, retry_after, current }),
        2 => Just(Event::Place),
        1 => Just(Event::Lose),
        1 => (0..100u64, 0..100u64).prop_map(|(a, b)| Event::RenewalWindow(a, b)),
        1 => any::<bool>().prop_map(Event::Enable),
        1 => any::<bool>().prop_map(Event::Directory),
    ]
}

/// A model of one domain with its environment.
struct Model {
    now: Timestamp,
    row: IssuanceProgress,
    settings: IssuanceSettings,
    certificate: Option<CertificateValidity>,
    window: Option<RenewalWindow>,
}

impl Model {
    fn facts(&self) -> IssuanceFacts<'static> {
        IssuanceFacts {
            now: self.now,
            certificate: self.certificate,
            window: self.window,
            outcome: None,
        }
    }

    fn step(&self, outcome: Option<(u32, &IssuanceOutcome)>) -> IssuanceStep {
        step(&self.row, &domain(), &self.settings, &IssuanceFacts { outcome, ..self.facts() })
    }

    /// Takes a step and checks the invariants.
    fn take_step(&mut self, outcome: Option<(u32, &IssuanceOutcome)>) {
        let before = self.row.clone();
        let IssuanceStep { row, action } = self.step(outcome);
        self.row = row;
        let again = self.step(None);
        assert_eq!((&again.row, &again.action), (&self.row, &action), "without news nothing moves");
        if !self.settings.enabled {
            assert_eq!((&self.row, action), (&before, IssuanceAction::Wait { until: None }));
            return;
        }
        assert_ne!(
            self.row.phase,
            IssuancePhase::Pending,
            "something is always under way or waited for"
        );
        assert_eq!(
            self.row.phase.attempt().is_some(),
            matches!(
                action,
                IssuanceAction::OrderAtStaging
                    | IssuanceAction::OrderAtProduction
                    | IssuanceAction::Renew
            )
        );
        assert!(self.row.deadline > self.now, "what is due is begun at once: {:?}", self.row);
        let ended = outcome.is_some_and(|(attempt, _)| attempt == before.attempt);
        let moved = before.order.as_ref().is_some_and(|o| {
            Some(o.directory.as_str())
                != before.phase.attempt().and_then(|a| self.settings.directory_of(a))
        });
        let unplaceable =
            before.phase.attempt().is_some_and(|a| self.settings.directory_of(a).is_none());
        if before.phase.attempt().is_some()
            && self.now < before.deadline
            && !ended
            && !moved
            && !unplaceable
        {
            assert_eq!(
                (self.row.attempt, self.row.phase),
                (before.attempt, before.phase),
                "within its deadline an attempt stays"
            );
            assert_eq!(self.row.order, before.order, "and has one order");
        }
        if let (Some(old), Some(new)) = (&before.order, &self.row.order) {
            assert_eq!(old, new, "an order is never replaced, only dropped");
        }
    }

    fn apply(&mut self, event: &Event) {
        match *event {
            Event::Pass(seconds) => self.now = self.now.after(Duration::from_secs(seconds)),
            Event::Obtain { days, current } => {
                let of = valid(self.now, u32::try_from(days).unwrap() * DAY);
                let served =
                    matches!(self.row.phase, IssuancePhase::Promoting | IssuancePhase::Renewing);
                if current && served && self.settings.enabled {
                    self.certificate = Some(of);
                    self.window = None;
                }
                let attempt = self.row.attempt.wrapping_sub(u32::from(!current));
                return self.take_step(Some((attempt, &IssuanceOutcome::Obtained(of))));
            }
            Event::Fail { kind, retry_after, current } => {
                let attempt = self.row.attempt.wrapping_sub(u32::from(!current));
                let outcome = failure(kind, retry_after.map(Duration::from_secs));
                return self.take_step(Some((attempt, &outcome)));
            }
            Event::Place => {
                let directory =
                    self.row.phase.attempt().and_then(|a| self.settings.directory_of(a));
                let placed = directory.and_then(|d| self.row.placed(self.row.attempt, order(d)));
                self.row = placed.unwrap_or_else(|| self.row.clone());
            }
            Event::Lose => (self.certificate, self.window) = (None, None),
            Event::RenewalWindow(start, length) if self.certificate.is_some() => {
                let start = START.after(u32::try_from(start).unwrap() * DAY);
                let end = start.after(u32::try_from(length).unwrap() * DAY);
                self.window = Some(RenewalWindow { start, end });
            }
            Event::RenewalWindow(..) => {}
            Event::Enable(enabled) => self.settings.enabled = enabled,
            Event::Directory(lets_encrypt) => {
                let directory = if lets_encrypt { LETS_ENCRYPT } else { "https://ca.example/dir" };
                self.settings =
                    IssuanceSettings::new(self.settings.enabled, directory, None, false);
            }
        }
        self.take_step(None);
    }
}

proptest! {
    #[test]
    fn whatever_happens_it_stands_still_without_news_and_gets_there_in_the_end(
        events in proptest::collection::vec(events(), 1..60),
        lets_encrypt: bool,
        answers: bool,
    ) {
        let directory = if lets_encrypt { LETS_ENCRYPT } else { "https://ca.example/dir" };
        let settings = IssuanceSettings::new(true, directory, None, false);
        let mut model =
            Model { now: START, row: IssuanceProgress::new(START), settings, certificate: None, window: None };
        for event in &events {
            model.apply(event);
        }

        // From now on the CA either answers every request or none.
        model.apply(&Event::Enable(true));
        for _ in 0..4 {
            if model.row.phase.attempt().is_none() && model.row.phase != IssuancePhase::Issued {
                model.now = model.row.deadline;
                model.take_step(None);
            }
            if model.row.phase.attempt().is_some() && answers {
                model.apply(&Event::Obtain { days: 90, current: true });
            } else if model.row.phase.attempt().is_some() {
                model.now = model.row.deadline;
                model.take_step(None);
            }
        }
        if answers {
            prop_assert_eq!(model.row.phase, IssuancePhase::Issued);
        } else {
            let row = &model.row;
            prop_assert!(matches!(row.phase, IssuancePhase::Failed | IssuancePhase::Issued), "{:?}", row);
            prop_assert!(row.phase == IssuancePhase::Issued || row.retry.is_some());
        }
    }

    #[test]
    fn waits_grow_up_to_their_cap(kind in kinds(), failures in 1..100u32, asked in proptest::option::of(0..3600u64)) {
        let failure = IssuanceFailure { kind, reason: String::new(), retry_after: asked.map(Duration::from_secs) };
        let now = delay(&failure, failures);
        let next = delay(&failure, failures + 1);
        prop_assert!(now <= next && next <= RETRY_DELAY_CAP);
        prop_assert!(now >= failure.retry_after.unwrap_or_default());
        let shortest = if kind == IssuanceFailureKind::RateLimited { RATE_LIMIT_DELAY } else { RETRY_DELAY };
        prop_assert!(now >= shortest);
    }
}

/// Fails an attempt after some earlier failures.
fn fail_again(
    phase: IssuancePhase,
    failures: u32,
    kind: IssuanceFailureKind,
    valid_until: Option<u64>,
) -> IssuanceProgress {
    let now = Timestamp(1000);
    let outcome =
        IssuanceOutcome::Failed(IssuanceFailure { kind, reason: String::new(), retry_after: None });
    let row = IssuanceProgress { phase, failures, ..IssuanceProgress::new(now) };
    let certificate = valid_until
        .map(|end| CertificateValidity { not_before: Timestamp(0), not_after: Timestamp(end) });
    let facts =
        IssuanceFacts { now, certificate, window: None, outcome: Some((row.attempt, &outcome)) };
    step(
        &row,
        &"a.example".parse().unwrap(),
        &IssuanceSettings::new(true, LETS_ENCRYPT, None, false),
        &facts,
    )
    .row
}

#[test]
fn an_unreachable_staging_ca_is_skipped() {
    let retry = |failures, kind| fail_again(IssuancePhase::Staging, failures, kind, None).retry;
    assert_eq!(retry(1, IssuanceFailureKind::Unreachable), Some(IssuanceAttempt::Staging));
    assert_eq!(retry(2, IssuanceFailureKind::Unreachable), Some(IssuanceAttempt::Promoting));
    assert_eq!(retry(9, IssuanceFailureKind::Refused), Some(IssuanceAttempt::Staging));
}

#[test]
fn an_expired_certificate_is_retried_daily() {
    for (valid_until, hours) in [(1001, 1), (999, 24)] {
        let row = fail_again(
            IssuancePhase::Renewing,
            700,
            IssuanceFailureKind::Refused,
            Some(valid_until),
        );
        assert_eq!(row.deadline.since(row.since), Duration::from_hours(hours));
    }
}
