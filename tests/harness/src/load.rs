//! Sends requests at a steady rate and counts the failures.

use std::{
    ops::RangeInclusive,
    path::PathBuf,
    sync::{
        Arc, Mutex, PoisonError,
        atomic::{AtomicBool, Ordering},
    },
    thread::JoinHandle,
    time::{Duration, Instant},
};

use crate::{
    Host, Timeout,
    http::{HttpRequest, REQUEST_TIMEOUT, SUCCESSFUL_STATUSES},
    wait::pause,
};

/// A page to request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Target {
    /// The name for reports.
    pub name: String,
    namespace: PathBuf,
    url: String,
    /// Further headers, each with its line end.
    headers: String,
    expected: RangeInclusive<u16>,
    timeout: Timeout,
}

impl Target {
    /// Creates a target for a page that is requested from inside the network of `host`.
    #[must_use]
    pub fn on(host: &Host, name: &str, url: &str) -> Self {
        Self {
            name: name.to_owned(),
            namespace: host.namespace(),
            url: url.to_owned(),
            headers: String::new(),
            expected: SUCCESSFUL_STATUSES,
            timeout: REQUEST_TIMEOUT,
        }
    }

    /// Adds a header to the requests.
    #[must_use]
    pub fn with_header(self, name: &str, value: &str) -> Self {
        Self { headers: format!("{}{name}: {value}\r\n", self.headers), ..self }
    }

    /// Counts a response as a failure unless it has exactly this status.
    #[must_use]
    pub fn with_expected_status(self, status: u16) -> Self {
        Self { expected: status..=status, ..self }
    }

    /// Sends one request, and returns the body of the response.
    ///
    /// # Errors
    /// There is no response, or it has another status than expected.
    pub fn fetch(&self) -> crate::Result<String> {
        let request = HttpRequest {
            method: "GET",
            url: &self.url,
            host: None,
            headers: &self.headers,
            body: "",
            expected: self.expected.clone(),
        };
        request.send(&self.namespace, self.timeout)
    }

    /// Sets how long clients wait for a response.
    #[must_use]
    pub fn with_timeout(self, timeout: Timeout) -> Self {
        Self { timeout, ..self }
    }
}

/// The current targets. Tests replace them while requests are sent.
#[derive(Debug, Clone, Default)]
pub struct Targets(Arc<Mutex<Vec<Target>>>);

impl Targets {
    /// Replaces the targets.
    pub fn set(&self, targets: Vec<Target>) {
        *self.0.lock().unwrap_or_else(PoisonError::into_inner) = targets;
    }

    /// Returns the number of targets.
    #[must_use]
    pub fn count(&self) -> usize {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).len()
    }

    fn one(&self, number: usize) -> Option<Target> {
        let targets = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let count = targets.len().max(1);
        targets.get(number % count).cloned()
    }
}

/// The results of all requests.
#[derive(Debug, Default)]
pub struct Requests {
    /// The number of successful requests.
    pub answered: usize,
    /// The errors of the other requests, each with the time of the request since the start.
    pub failed: Vec<String>,
    /// The longest time until a response.
    pub slowest: Duration,
}

/// Sends requests in the background. Dropping it ends that.
#[derive(Debug)]
pub struct Load {
    stop: Arc<AtomicBool>,
    sender: Option<JoinHandle<Requests>>,
}

impl Load {
    /// Sends `per_second` requests to the targets in turn. Slow responses do not delay other requests. If
    /// there is no target, the request counts as failed.
    #[must_use]
    pub fn start(per_second: u32, targets: &Targets) -> Self {
        let stop = Arc::new(AtomicBool::new(false));
        let stopped = Arc::clone(&stop);
        let targets = targets.clone();
        let sender = std::thread::spawn(move || send(per_second, &targets, &stopped));
        Self { stop, sender: Some(sender) }
    }

    /// Stops sending and waits for the last responses.
    #[must_use]
    pub fn finish(mut self) -> Requests {
        self.end()
    }

    fn end(&mut self) -> Requests {
        self.stop.store(true, Ordering::Relaxed);
        let sender = self.sender.take().map(JoinHandle::join);
        sender.and_then(Result::ok).unwrap_or_default()
    }
}

impl Drop for Load {
    fn drop(&mut self) {
        let _ = self.end();
    }
}

type Answer = Result<Duration, String>;

fn send(per_second: u32, targets: &Targets, stopped: &AtomicBool) -> Requests {
    let started = Instant::now();
    let mut number = 0u32;
    let mut open = Vec::new();
    let mut requests = Requests::default();
    while !stopped.load(Ordering::Relaxed) {
        let due = Duration::from_secs(1) * number / per_second;
        pause(due.saturating_sub(started.elapsed()));
        let target = targets.one(number as usize);
        number += 1;
        let ask = move || ask(target).map_err(|why| format!("after {due:.1?}: {why}"));
        open.push(std::thread::spawn(ask));
        // Collects finished threads early, so that a long run does not keep many of them.
        let (ended, rest) = open.into_iter().partition(JoinHandle::is_finished);
        count(&mut requests, ended);
        open = rest;
    }
    count(&mut requests, open);
    requests
}

fn ask(target: Option<Target>) -> Answer {
    let target = target.ok_or("no target")?;
    let asked = Instant::now();
    let answer = target.fetch();
    answer.map(|_| asked.elapsed()).map_err(|error| format!("{}: {error}", target.name))
}

fn count(requests: &mut Requests, ended: Vec<JoinHandle<Answer>>) {
    for request in ended {
        match request.join().unwrap_or_else(|_| Err("the thread that asked panicked".to_owned())) {
            Ok(took) => {
                requests.answered += 1;
                requests.slowest = requests.slowest.max(took);
            }
            Err(why) => requests.failed.push(why),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn requests_come_at_the_rate_that_was_asked_for_and_fail_when_nobody_serves() {
        let started = Instant::now();
        let load = Load::start(100, &Targets::default());
        pause(Duration::from_millis(500));
        let requests = load.finish();
        let most = usize::try_from(started.elapsed().as_millis() / 10 + 1).unwrap();
        let sent = requests.failed.len();
        assert!((most / 2..=most).contains(&sent), "{sent} of {most}");
        assert_eq!(requests.answered, 0);
        assert!(requests.failed.iter().all(|why| why.ends_with("no target")));
    }
}
