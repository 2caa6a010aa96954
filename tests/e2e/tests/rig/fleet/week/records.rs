//! Checks the records of the database and the numbers of the queue.
//!
//! | record | written by |
//! |---|---|
//! | `client/<node>/<number>` | clients |
//! | `migration/<version>/<container>/<time>` | migrations of the site |
//! | `run/<scheduled time>/<container>/<time>` | runs of the scheduled service |
//! | `up/<time>`, `crash/<time>` | the service that crashes |
//!
//! Times are in seconds since 1970.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::{Duration, SystemTime},
};

use jaco_e2e::{Incident, RecordedRequest};

/// Maximum time until the nodes send requests to a restarted container.
const RETURN_TIME: Duration = Duration::from_secs(5);

/// Returns what the services have lost or done twice, of `versions` versions of the site.
pub(super) fn find_problems(
    records: &[String],
    requests: &[RecordedRequest],
    versions: u32,
) -> Vec<String> {
    let records: BTreeSet<&str> = records.iter().map(String::as_str).collect();
    let answers = |service: &'static str| {
        let requests = requests.iter().filter(move |request| request.service == service);
        requests.filter_map(|request| Some((&*request.id, request.answer.as_deref().ok()?)))
    };
    let mut problems = Vec::new();
    for (id, _) in answers("store").filter(|(id, _)| !records.contains(id)) {
        problems.push(format!("the database has lost the record {id}"));
    }
    let mut numbers = BTreeSet::new();
    for (id, answer) in answers("queue") {
        let number = answer.split_once('<').and_then(|(_, rest)| rest.split_once('>'));
        if !number.is_some_and(|(number, _)| numbers.insert(number)) {
            problems.push(format!("the queue has answered {id} with {answer:?}"));
        }
    }
    let migrations = starts(&records, "migration/");
    for version in 1..=versions {
        let count = migrations.get(&*version.to_string()).copied().unwrap_or_default();
        if count != 1 {
            problems.push(format!("the migration of version {version} ran {count} times"));
        }
    }
    for (time, count) in starts(&records, "run/").into_iter().filter(|(_, count)| *count > 1) {
        problems.push(format!("the scheduled run of {time} started {count} times"));
    }
    problems
}

/// Returns how often the container of each version or scheduled time has started.
fn starts<'r>(records: &BTreeSet<&'r str>, kind: &str) -> BTreeMap<&'r str, usize> {
    let mut starts: BTreeMap<&str, usize> = BTreeMap::new();
    for record in records.iter().filter_map(|record| record.strip_prefix(kind)) {
        let (of, _) = record.split_once('/').unwrap_or((record, ""));
        *starts.entry(of).or_default() += 1;
    }
    starts
}

/// Returns the crashes that the database has recorded. `began_at` is the date at which the clients started.
pub(super) fn find_crashes(records: &[String], began_at: SystemTime) -> Vec<Incident> {
    let times = |kind: &str| -> BTreeSet<u64> {
        records.iter().filter_map(|record| record.strip_prefix(kind)?.parse().ok()).collect()
    };
    let crashes = times("crash/");
    let starts = times("up/");
    let began_at = began_at.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
    // Recorded times are rounded down.
    let since_start = |time: u64| Duration::from_secs(time).saturating_sub(began_at);
    let crash = |time: u64| Incident {
        name: "the shaky service crashes".to_owned(),
        from: since_start(time),
        until: match starts.range(time..).next() {
            Some(start) => since_start(start + 1) + RETURN_TIME,
            None => Duration::MAX,
        },
        dark_node: None,
        stopped_services: vec!["shaky"],
        reduced_services: Vec::new(),
        replicas_ended: Duration::ZERO,
    };
    crashes.into_iter().map(crash).collect()
}
