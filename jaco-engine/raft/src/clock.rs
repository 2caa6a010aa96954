//! The trait for time: the system's clock, or a clock that tests control.
//!
//! Deciding code never reads a clock: its caller passes the time in.

use std::{
    sync::Arc,
    time::{Duration, SystemTime},
};

use futures::future::BoxFuture;
use jaco_model::model::Timestamp;

/// Provides the time.
pub trait Clock: Send + Sync + 'static {
    /// Returns the present time.
    fn now(&self) -> Timestamp;
    /// Returns a time that never jumps, and that all processes of the host share until it boots.
    /// By default, this is [`now`](Self::now).
    fn uptime(&self) -> Duration {
        Duration::from_millis(self.now().0)
    }

    /// Returns the modification time that a file gets if a container writes to it now.
    #[doc(hidden)]
    fn file_time(&self) -> SystemTime {
        SystemTime::now()
    }

    /// Waits for this time.
    fn sleep(&self, span: Duration) -> BoxFuture<'static, ()>;
}

/// A clock that several users share.
#[deny(clippy::missing_trait_methods)]
impl<C: Clock + ?Sized> Clock for Arc<C> {
    fn now(&self) -> Timestamp {
        (**self).now()
    }

    fn uptime(&self) -> Duration {
        (**self).uptime()
    }

    fn file_time(&self) -> SystemTime {
        (**self).file_time()
    }

    fn sleep(&self, span: Duration) -> BoxFuture<'static, ()> {
        (**self).sleep(span)
    }
}

/// The time of the operating system.
#[derive(Debug, Clone, Copy, Default)]
pub struct SystemClock;

impl Clock for SystemClock {
    fn now(&self) -> Timestamp {
        Timestamp::from_system_time(SystemTime::now())
    }

    /// Includes the time for which the host was suspended.
    #[cfg(target_os = "linux")]
    fn uptime(&self) -> Duration {
        let time = rustix::time::clock_gettime(rustix::time::ClockId::Boottime);
        time.try_into().unwrap_or_default()
    }
    fn sleep(&self, span: Duration) -> BoxFuture<'static, ()> {
        Box::pin(tokio::time::sleep(span))
    }
}
