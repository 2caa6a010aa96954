//! Compares the proxies on generated sets.

use std::{collections::BTreeMap, env, ops::Range};

use crate::{
    comparison::{Comparison, Fault, RequestCounts},
    generate,
    rule::FaultKind,
    shrink::shrink,
    traefik::StaticOptions,
};

const DEFAULT_SEEDS: Range<u64> = 0..48;
/// The number of faults of each kind that are shrunk and printed.
const MAX_PRINTED_FAULTS: usize = 3;

/// A translation that refused every file or request would keep the rule. These floors apply from
/// the default number of seeds on.
const MIN_ACCEPTED_PERCENT: usize = 45;
const MIN_SERVED_PERCENT: usize = 70;

#[derive(Default)]
struct Totals {
    sets: usize,
    accepted: usize,
    requests: RequestCounts,
    /// The seeds of the refused sets, by their reason.
    refusals: BTreeMap<String, Vec<u64>>,
    faults: BTreeMap<FaultKind, BTreeMap<u64, Fault>>,
}

impl Totals {
    fn accepted_percent(&self) -> usize {
        percent(self.accepted, self.sets)
    }

    /// Returns the share of the requests that Traefik serves which JACO serves too.
    fn served_percent(&self) -> usize {
        percent(self.requests.served_by_both, self.requests.served_by_traefik)
    }

    fn print(&self) {
        let RequestCounts { sent, served_by_traefik, served_by_both, guarded } = self.requests;
        println!(
            "JACO accepts {} of {} sets ({}%)",
            self.accepted,
            self.sets,
            self.accepted_percent()
        );
        for (reason, seeds) in &self.refusals {
            println!("  {:4} refused, such as seed {}: {reason}", seeds.len(), seeds[0]);
        }

        println!("Of {sent} requests, Traefik refuses {guarded} and serves {served_by_traefik}");
        println!("JACO serves {served_by_both} of those ({}%)", self.served_percent());
        for (kind, faults) in &self.faults {
            println!("{kind:?} in {} sets", faults.len());
            for (seed, fault) in faults {
                println!("  seed {seed}: {}", fault.request);
            }
        }
    }
}

fn percent(part: usize, whole: usize) -> usize {
    part * 100 / whole.max(1)
}

fn read_seeds() -> Range<u64> {
    let Ok(seeds) = env::var("JACO_TEST_SEEDS") else { return DEFAULT_SEEDS };
    let parse = |seed: &str| seed.parse().expect("JACO_TEST_SEEDS is like `17` or `0..2000`");
    match seeds.split_once("..") {
        Some((start, end)) => parse(start)..parse(end),
        None => parse(&seeds)..parse(&seeds) + 1,
    }
}

/// Removes the names that a reason quotes, so that similar refusals add up.
fn summarize_refusal(reason: &str) -> String {
    reason.split('`').step_by(2).collect::<Vec<_>>().join("…")
}

#[tokio::test]
async fn generated_sets_are_never_less_guarded_than_under_traefik() {
    let Some(mut comparison) = Comparison::start().await else { return };

    // In this order, the sets with equal static options share a process.
    let mut sets: Vec<_> = read_seeds().map(|seed| (seed, generate::generate_set(seed))).collect();
    sets.sort_by_cached_key(|(_, set)| StaticOptions::from_service(set.proxy()));

    let mut totals = Totals { sets: sets.len(), ..Totals::default() };
    for (seed, set) in sets {
        let requests = generate::generate_requests(seed, &set);
        match comparison.run(&set, &requests).await {
            Ok(report) => {
                totals.accepted += 1;
                totals.requests.add(&report.counts);
                for (kind, fault) in report.faults {
                    totals.faults.entry(kind).or_default().insert(seed, fault);
                }
            }
            Err(reason) => {
                totals.refusals.entry(summarize_refusal(&reason)).or_default().push(seed);
            }
        }
    }
    totals.print();

    let has_faults = !totals.faults.is_empty();
    for faults in std::mem::take(&mut totals.faults).into_values() {
        for (seed, fault) in faults.into_iter().take(MAX_PRINTED_FAULTS) {
            println!("\n=== seed {seed}: {}", shrink(&mut comparison, fault).await);
        }
    }
    assert!(!has_faults, "JACO breaks the rule; JACO_TEST_SEEDS=<seed> repeats one set");

    if totals.sets >= DEFAULT_SEEDS.count() {
        assert!(totals.accepted_percent() >= MIN_ACCEPTED_PERCENT, "JACO refuses too many sets");
        assert!(totals.served_percent() >= MIN_SERVED_PERCENT, "JACO serves too few requests");
        assert!(totals.requests.guarded > 0, "no request has met a guard");
    }
}
