//! Tells the user that long work goes on, and how long a first build takes.

use std::{
    path::Path,
    sync::mpsc::{RecvTimeoutError, sync_channel},
    thread,
    time::{Duration, Instant},
};

use crate::say;

/// Time between two reminders. One large crate or a suite of tests can print nothing for many times as long.
const REMINDER_INTERVAL: Duration = Duration::from_secs(60);

/// Does some work, and says every minute that it still runs.
pub(crate) fn with_reminders<T>(name: &str, work: impl FnOnce() -> T) -> T {
    let started = Instant::now();
    let remind = || {
        let minutes = started.elapsed().as_secs() / 60;
        say::meanwhile(&format!("... still running after {minutes} min: {name}"));
    };
    repeat_during(work, REMINDER_INTERVAL, remind)
}

/// Calls `remind` at each interval until `work` has ended.
fn repeat_during<T>(work: impl FnOnce() -> T, interval: Duration, remind: impl Fn() + Send) -> T {
    thread::scope(|scope| {
        // Nothing is sent. The sender is dropped when the work ends, also if it panics.
        let (_working, ended) = sync_channel::<()>(0);
        scope.spawn(move || {
            while ended.recv_timeout(interval) == Err(RecvTimeoutError::Timeout) {
                remind();
            }
        });
        work()
    })
}

/// Says how long a build is likely to take, if it has never written this program.
pub(crate) fn announce_first_build(program: &Path, minutes_on_two_cores: u32) {
    if !program.exists() {
        say::note(&format!(
            "The first build takes about {minutes_on_two_cores} minutes on two cores, \
             and less on more. Later runs reuse it."
        ));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reminders_come_while_the_work_runs() {
        let (sender, reminders) = sync_channel(0);
        let remind = move || {
            let _ = sender.send(());
        };
        let work = move || reminders.iter().take(3).count();
        assert_eq!(repeat_during(work, Duration::from_millis(1), remind), 3);
    }

    #[test]
    fn short_work_does_not_wait_for_a_reminder() {
        repeat_during(|| (), Duration::from_hours(1), || panic!("too early"));
    }
}
