//! Limits how long the head of an HTTP/1.1 request takes, and notices when a connection has become idle.
//!
//! hyper starts one timer when it begins to wait for a request. If the client is still silent at its end, the timer of this
//! module marks the connection as idle instead of failing it. Once the first byte has arrived, the head has its own limit.

use std::{
    future::Future,
    pin::Pin,
    sync::{Arc, atomic::Ordering::Relaxed},
    task::{Context, Poll, ready},
    time::Duration,
};

use hyper::rt;
use tokio::time::Instant;

use super::preface::StreamActivity;
use crate::proxy::deadline_timer::{DeadlineTimer, TimerPool};

/// The timer for the `header_read_timeout` of hyper.
#[derive(Debug, Clone)]
pub(crate) struct HeadTimer {
    timers: TimerPool,
    head_time: Duration,
    /// The activity of the connection.
    activity: Arc<StreamActivity>,
}

impl HeadTimer {
    pub(crate) fn new(
        timers: TimerPool,
        head_time: Duration,
        activity: Arc<StreamActivity>,
    ) -> Self {
        Self { timers, head_time, activity }
    }
}

impl rt::Timer for HeadTimer {
    fn sleep(&self, duration: Duration) -> Pin<Box<dyn rt::Sleep>> {
        self.sleep_until(self.now() + duration)
    }

    fn sleep_until(&self, deadline: std::time::Instant) -> Pin<Box<dyn rt::Sleep>> {
        self.activity.has_data.store(false, Relaxed);
        let sleep = self.timers.start(deadline.into());
        Box::pin(HeadSleep { sleep, timer: self.clone(), has_begun: false })
    }

    fn now(&self) -> std::time::Instant {
        Instant::now().into()
    }
}

struct HeadSleep {
    sleep: DeadlineTimer,
    timer: HeadTimer,
    /// True if the head has begun to arrive.
    has_begun: bool,
}

impl Future for HeadSleep {
    type Output = ();

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<()> {
        if !self.has_begun && self.timer.activity.has_data.load(Relaxed) {
            self.has_begun = true;
            let deadline = Instant::now() + self.timer.head_time;
            self.sleep = self.timer.timers.start(deadline);
        }
        ready!(Pin::new(&mut self.sleep).poll(cx));
        if self.has_begun {
            return Poll::Ready(());
        }
        self.timer.activity.is_idle.store(true, Relaxed);
        Poll::Pending
    }
}

impl rt::Sleep for HeadSleep {}
