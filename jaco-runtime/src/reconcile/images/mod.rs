//! Tracks an image and decides when to fetch it. Pure.

pub(super) mod cleaner;
pub(super) mod fetched;
pub(super) mod usage;

use std::time::Duration;

use jaco_model::{
    delay::backoff,
    error::ErrorCode,
    model::{PullPolicy, Reason, Timestamp},
};

use super::memory::reason;
use crate::container::{ImageRef, RuntimeError};

/// First and longest delay between two attempts to fetch an image.
const RETRY_DELAYS: (Duration, Duration) = (Duration::from_secs(1), Duration::from_secs(3600));

/// Number of failed attempts after which an image counts as unavailable. Further ones are not counted.
pub(crate) const PULL_ATTEMPTS: u32 = 3;

/// State of an image on this node.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct NodeImage {
    state: FetchState,
    /// Failures in a row, at most [`PULL_ATTEMPTS`].
    pub(crate) failures: u32,
    attempts: u32,
    /// The engine has a copy, which may be old.
    copy: bool,
    /// The reason why the last attempt failed.
    pub(crate) reason: Option<Reason>,
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
enum FetchState {
    #[default]
    Unknown,
    Missing,
    /// The image exists, but is so old that it has to be fetched again.
    Stale,
    Fetching,
    Present,
    Failed {
        retry_at: Duration,
    },
}

/// The next step for an image.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ImageStep {
    /// Use the image.
    Use,
    /// Check whether the engine has the image.
    Look,
    /// Fetch the image.
    Fetch,
    /// Wait for the running fetch.
    Busy,
    /// Try again at this time.
    Wait(Duration),
}

impl NodeImage {
    /// Returns the next step under a pull policy.
    pub(crate) fn next(&self, policy: PullPolicy, at: Duration) -> ImageStep {
        let begin = match policy {
            PullPolicy::Always => ImageStep::Fetch,
            PullPolicy::Missing | PullPolicy::Never | PullPolicy::Refresh(_) => ImageStep::Look,
        };
        match self.state {
            FetchState::Unknown => begin,
            FetchState::Missing | FetchState::Stale => ImageStep::Fetch,
            FetchState::Fetching => ImageStep::Busy,
            FetchState::Present => ImageStep::Use,
            FetchState::Failed { retry_at } if at >= retry_at => begin,
            FetchState::Failed { retry_at } => ImageStep::Wait(retry_at),
        }
    }

    /// Returns true when the image can be used.
    pub(crate) fn is_present(&self) -> bool {
        self.state == FetchState::Present
    }
    /// Returns true while the image is being fetched.
    pub(crate) fn is_fetching(&self) -> bool {
        self.state == FetchState::Fetching
    }
    /// Returns true when the image counts as unavailable.
    pub(crate) fn is_given_up(&self) -> bool {
        self.failures >= PULL_ATTEMPTS
    }

    /// Records that the image can be used.
    pub(crate) fn found(&mut self) {
        *self = Self { state: FetchState::Present, ..Self::default() };
    }
    /// Records that a fetch has begun.
    pub(crate) fn fetching(&mut self) {
        self.state = FetchState::Fetching;
    }
    /// Records that a fetch was cancelled.
    pub(crate) fn cancel_fetch(&mut self) {
        if self.is_fetching() {
            self.state = FetchState::Unknown;
        }
    }
    /// Allows another attempt at once: the last one may have failed only because of its login.
    pub(crate) fn retry_now(&mut self) {
        self.attempts = 0;
        if matches!(self.state, FetchState::Failed { .. }) {
            *self = Self::default();
        }
    }
    /// Records that the engine does not have the image.
    pub(crate) fn missing(&mut self) {
        self.state = FetchState::Missing;
        self.copy = false;
    }
    /// Records that the image is too old.
    pub(crate) fn stale(&mut self) {
        *self = Self { state: FetchState::Stale, copy: true, ..Self::default() };
    }
    /// Records a failed attempt. An old copy is used instead, if there is one.
    pub(crate) fn failed(&mut self, error: &RuntimeError, at: Duration) {
        if self.copy {
            return self.found();
        }
        let retry_at = at + backoff(RETRY_DELAYS.0, self.attempts, RETRY_DELAYS.1);
        self.state = FetchState::Failed { retry_at };
        self.attempts = self.attempts.saturating_add(1);
        let is_definitive = error.is_definitive_for_image();
        let failures = if is_definitive { PULL_ATTEMPTS } else { self.failures + 1 };
        self.failures = failures.min(PULL_ATTEMPTS);
        self.reason = Some(reason(ErrorCode::ImagePullFailed, &error.to_string()));
    }
}

/// Returns true when an image has to be fetched again before a container is created from it. An image with a digest
/// never changes. An image of unknown age counts as old.
pub(crate) fn is_stale(
    image: &ImageRef,
    policy: PullPolicy,
    fetched_at: Option<Timestamp>,
    now: Timestamp,
) -> bool {
    match policy {
        PullPolicy::Always => true,
        PullPolicy::Missing | PullPolicy::Never => false,
        PullPolicy::Refresh(_) if image.name.contains('@') => false,
        PullPolicy::Refresh(age) => fetched_at.is_none_or(|at| now.since(at) > age.to_std()),
    }
}

#[cfg(test)]
mod tests {
    use jaco_model::model::Span;

    use super::*;

    fn refused() -> RuntimeError {
        RuntimeError::PullFailed { image: "x".into(), message: "registry says 500".into() }
    }

    #[test]
    fn failures_count_to_three_and_pauses_double_to_an_hour() {
        let mut image = NodeImage::default();
        let mut at = Duration::ZERO;
        let mut pauses = Vec::new();
        assert_eq!(image.next(PullPolicy::Missing, at), ImageStep::Look);
        for _ in 0..14 {
            image.missing();
            assert_eq!(image.next(PullPolicy::Missing, at), ImageStep::Fetch);
            image.fetching();
            image.failed(&refused(), at);
            let ImageStep::Wait(until) = image.next(PullPolicy::Missing, at) else { panic!() };
            pauses.push((until - at).as_secs());
            at = until;
        }
        assert_eq!(pauses[..4], [1, 2, 4, 8]);
        assert_eq!(pauses[13], 3600);
        assert_eq!(image.failures, 3);
    }

    #[test]
    fn another_login_ends_the_pause_of_a_failed_image_and_of_nothing_else() {
        let mut image = NodeImage::default();
        for _ in 0..9 {
            image.failed(&refused(), Duration::ZERO);
        }
        image.fetching();
        image.retry_now();
        assert!(image.is_fetching(), "the pull goes on");
        image.failed(&refused(), Duration::ZERO);
        let pause = ImageStep::Wait(Duration::from_secs(1));
        assert_eq!(image.next(PullPolicy::Missing, Duration::ZERO), pause, "if it had the old one");
        image.retry_now();
        assert_eq!(image, NodeImage::default());
        image.found();
        image.retry_now();
        assert!(image.is_present());
    }

    #[test]
    fn what_does_not_exist_is_given_up_at_once() {
        let mut image = NodeImage::default();
        image.failed(
            &RuntimeError::ImageNotFound { image: "x".into(), message: "manifest unknown".into() },
            Duration::ZERO,
        );
        assert!(image.is_given_up());
    }

    #[test]
    fn a_copy_is_old_when_its_age_is_over_and_not_before() {
        let image = |name: &str| ImageRef { name: name.to_owned(), platform: None };
        let daily = PullPolicy::Refresh(Span::secs(86_400));
        let at = Timestamp(1_000);
        let day = 86_400_000;
        for (name, policy, fetched_at, now, stale) in [
            ("app:1", daily, Some(at), Timestamp(1_000 + day), false),
            ("app:1", daily, Some(at), Timestamp(1_001 + day), true),
            // A clock that was set back does not make an image old.
            ("app:1", daily, Some(at), Timestamp(0), false),
            ("app:1", daily, None, at, true),
            ("app@sha256:00", daily, Some(at), Timestamp(9 * day), false),
            ("app:1", PullPolicy::Missing, Some(at), Timestamp(9 * day), false),
            ("app:1", PullPolicy::Never, None, at, false),
            ("app:1", PullPolicy::Always, Some(at), at, true),
        ] {
            assert_eq!(is_stale(&image(name), policy, fetched_at, now), stale, "{name} {policy:?}");
        }
    }

    #[test]
    fn an_old_copy_is_fetched_again_and_used_when_that_fails() {
        let daily = PullPolicy::Refresh(Span::secs(86_400));
        let mut image = NodeImage::default();
        assert_eq!(image.next(daily, Duration::ZERO), ImageStep::Look);
        image.stale();
        assert!(!image.is_present());
        assert_eq!(image.next(daily, Duration::ZERO), ImageStep::Fetch);
        image.fetching();
        image.failed(&refused(), Duration::ZERO);
        assert!(image.is_present() && image.reason.is_none());
        // Without a copy the failure counts, as with any other policy.
        image.missing();
        image.fetching();
        image.failed(&refused(), Duration::ZERO);
        assert_eq!((image.is_present(), image.failures), (false, 1));
    }

    #[test]
    fn always_fetches_without_looking_and_once_only() {
        let mut image = NodeImage::default();
        assert_eq!(image.next(PullPolicy::Always, Duration::ZERO), ImageStep::Fetch);
        image.fetching();
        assert_eq!(image.next(PullPolicy::Always, Duration::ZERO), ImageStep::Busy);
        image.found();
        assert_eq!(image.next(PullPolicy::Always, Duration::ZERO), ImageStep::Use);
    }
}
