//! Acts in the background: clients write, and a monitor asks for problems and measures the daemons.

use std::{
    collections::BTreeSet,
    sync::atomic::{AtomicBool, Ordering::Relaxed},
    thread,
    time::{Duration, SystemTime},
};

use jaco_harness::{Daemon, http_post};
use serde_json::Value;

use crate::{ledger::Request, pause, report::Report, resources::Usage, site::Site};

const REQUEST_INTERVAL: Duration = Duration::from_millis(100);
const MONITOR_INTERVAL: Duration = Duration::from_secs(5);

/// Sends writes to all addresses in turn. A slow response does not delay the others.
pub(crate) fn send_writes(site: &Site, is_over: &AtomicBool) {
    thread::scope(|scope| {
        for (id, url) in (1..).zip(site.urls().into_iter().cycle()) {
            if is_over.load(Relaxed) {
                return;
            }
            scope.spawn(move || {
                let sent = SystemTime::now();
                let error = match http_post("ledger.test", &format!("{url}/{id}")) {
                    Ok(body) if body == "committed" => None,
                    Ok(body) => Some(body),
                    Err(error) => Some(error.to_string()),
                };
                let mut ledger = site.ledger();
                ledger.record(Request { id, url, period: sent..SystemTime::now(), error });
            });
            pause(REQUEST_INTERVAL);
        }
    });
}

/// Counts in a label, which is a write to Raft, and returns the last acknowledged number. Ends at
/// the first failure, because a later write would hide a loss.
pub(crate) fn count_in_raft(node: &Daemon, mut count: u64, is_over: &AtomicBool) -> u64 {
    while !is_over.load(Relaxed) {
        if node.run(&format!("node label node1 count={}", count + 1)).is_err() {
            break;
        }
        count += 1;
        pause(REQUEST_INTERVAL);
    }
    count
}

/// Returns whether a problem tells the operator that the application is down.
fn explains_outage(problem: &Value) -> bool {
    let mut deployments = problem["deployments"].as_array().into_iter().flatten();
    // A node without a leader cannot know what is affected.
    let is_relevant = problem["kind"] == "no_leader" || deployments.any(|name| name == "ledger");
    is_relevant && problem["critical"] == true && problem["recovered_at"].is_null()
}

/// Watches the problems that one node lists, and returns the usage of its daemon over time.
pub(crate) fn monitor(
    site: &Site,
    node: &Daemon,
    report: &Report,
    is_over: &AtomicBool,
) -> Vec<Usage> {
    let mut samples = Vec::new();
    let mut known = BTreeSet::new();
    while !is_over.load(Relaxed) {
        pause(MONITOR_INTERVAL);
        // Both fail while the node is down.
        samples.extend(Usage::measure(node));
        let Ok(problems) = node.json("problems --timeout 3s") else { continue };

        let mut is_explained = site.is_closed.load(Relaxed);
        let mut listed = BTreeSet::new();
        for problem in problems.as_array().into_iter().flatten() {
            is_explained |= explains_outage(problem);
            let id = problem["id"].to_string();
            if !known.contains(&id) && node.name == site.first().name {
                report.note(&format!("  problem: {}: {}", problem["title"], problem["cause"]));
            }
            listed.insert(id);
        }
        known = listed;
        if is_explained {
            site.ledger().explained.insert(SystemTime::now());
        }
    }
    samples
}
