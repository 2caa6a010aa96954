//! Opens a new connection to a site fifty times a second, and never retries.

use std::{
    io::{self, Read as _, Write as _},
    net::{SocketAddr, TcpStream},
    sync::mpsc::{self, RecvTimeoutError},
    thread,
    time::{Duration, Instant},
};

use jaco_e2e::{Fleet, Outcome};
use jaco_harness::Timeout;

const VISIT_INTERVAL: Duration = Duration::from_millis(20);
const VISIT_TIMEOUT: Duration = Duration::from_secs(5);

/// The experience of the clients.
#[derive(Debug)]
pub(in crate::fleet) struct Visits {
    served: usize,
    failures: Vec<String>,
    /// The longest time in which no client was served.
    pub(super) longest_gap: Duration,
}

impl Visits {
    /// Visits `peer.test` from before some work until the site is served after it.
    pub(in crate::fleet) fn during(
        fleet: &mut Fleet,
        site: SocketAddr,
        work: impl FnOnce(&mut Fleet) -> Outcome,
    ) -> Outcome<Self> {
        let mut times = vec![wait_for_page(fleet, site)?];
        let (running, ended) = mpsc::channel::<()>();
        let (sender, results) = mpsc::channel();
        thread::spawn(move || {
            while ended.recv_timeout(VISIT_INTERVAL) == Err(RecvTimeoutError::Timeout) {
                let sender = sender.clone();
                thread::spawn(move || sender.send(visit(site)));
            }
        });
        work(fleet)?;
        let end = wait_for_page(fleet, site)?;
        times.push(end);
        drop(running);

        let mut failures = Vec::new();
        for result in results {
            match result {
                Ok(time) => times.push(time.min(end)),
                Err(error) => failures.push(error.to_string()),
            }
        }
        times.sort();
        let longest_gap = times.windows(2).map(|pair| pair[1] - pair[0]).max().unwrap_or_default();
        Ok(Self { served: times.len(), failures, longest_gap })
    }

    pub(in crate::fleet) fn assert_all_served(&self, fleet: &Fleet, occasion: &str) {
        assert!(self.failures.is_empty(), "{occasion}: {self:?}");
        let Self { served, longest_gap, .. } = self;
        fleet.record(occasion, format!("all {served} served, longest pause {longest_gap:.1?}"));
    }
}

pub(super) fn wait_for_page(fleet: &Fleet, site: SocketAddr) -> Outcome<Instant> {
    let attempt = || visit(site).map_err(|error| error.to_string());
    Ok(fleet.cluster().until(Timeout::NORMAL, "a page", attempt)?)
}

/// Returns the time at which the page has arrived.
fn visit(site: SocketAddr) -> io::Result<Instant> {
    let mut stream = TcpStream::connect_timeout(&site, VISIT_TIMEOUT)?;
    stream.set_read_timeout(Some(VISIT_TIMEOUT))?;
    stream.write_all(b"GET / HTTP/1.1\r\nHost: peer.test\r\nConnection: close\r\n\r\n")?;
    let mut page = String::new();
    stream.read_to_string(&mut page)?;
    if page.starts_with("HTTP/1.1 200") { Ok(Instant::now()) } else { Err(io::Error::other(page)) }
}
