//! Notifies the service manager about the daemon's state. Does nothing without one.

use std::time::Duration;

use sd_notify::NotifyState;

use crate::notifier;

/// Time that the service manager must give the daemon to stop, even if its unit has a shorter one. Up to 22 seconds are for
/// questions to other programs, 122 for a load balancer, 16 for open requests, 70 for the last updates of standing copies, 5 for
/// messages to other nodes, 15 for the last log lines and notifications, and 20 for the rest.
const STOP_TIMEOUT: Duration = Duration::from_secs(275);

/// Reports that the daemon is ready.
pub(crate) fn ready(status: &str) {
    notify(&[NotifyState::Ready, NotifyState::Status(status)]);
}

/// Reports what the daemon waits for.
pub(crate) fn status(what: &str) {
    notify(&[NotifyState::Status(what)]);
}

/// Reports that the daemon is stopping.
pub(crate) fn stopping() {
    let timeout = u32::try_from(STOP_TIMEOUT.as_micros()).unwrap_or(u32::MAX);
    notify(&[
        NotifyState::Stopping,
        NotifyState::Status("finishing open requests"),
        NotifyState::ExtendTimeoutUsec(timeout),
    ]);
}

/// Reports that the daemon runs, and asks to be killed unless it does so again within a time.
pub(crate) fn keep_alive(timeout: Duration) {
    let timeout = u32::try_from(timeout.as_micros()).unwrap_or(u32::MAX);
    notify(&[NotifyState::WatchdogUsec(timeout), NotifyState::Watchdog]);
}

/// Reports that the daemon reloads its configuration. [`ready`] ends the reload.
pub(crate) fn reloading() {
    match NotifyState::monotonic_usec_now() {
        Ok(now) => notify(&[NotifyState::Reloading, now]),
        Err(error) => tracing::warn!(%error, "cannot notify systemd of the reload"),
    }
}

/// Sends the states as one message.
pub(crate) fn notify(states: &[NotifyState<'_>]) {
    let text: String = states.iter().map(|state| state.to_string() + "\n").collect();
    if let Err(error) = notifier::send(&text, None) {
        tracing::warn!(%error, "cannot notify systemd");
    }
}
