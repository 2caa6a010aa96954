//! Tests that six stacks live through everything that happens to hosts and services in a week.
//!
//! Clients request every service through every node. In the end, everything must run without help, nothing
//! acknowledged may be lost, and every failed request must have a known cause.

mod events;
mod load;
mod records;
mod stacks;

use std::{env, iter, time::Duration};

use jaco_e2e::{Fleet, Incident, Outcome, RecordedRequest, explain_failures, is_long_run, times};
use rand::{SeedableRng as _, rngs::StdRng};

use load::SteadyLoad;
use stacks::Stacks;

/// The time in seconds in which disruptions begin, in the usual and in the full run.
const DISRUPTION_SECONDS: (usize, usize) = (60, 540);
/// The variable that repeats the disruptions of an earlier run.
const SEED_VARIABLE: &str = "JACO_SEED";
/// The maximum number of unexplained requests in a report.
const MAX_REPORTED: usize = 20;

pub(crate) fn a_week_loses_nothing(fleet: &mut Fleet) -> Outcome {
    let seed: u64 = match env::var(SEED_VARIABLE) {
        Ok(seed) => seed.parse()?,
        Err(_) => rand::random::<u32>().into(),
    };
    fleet.record(SEED_VARIABLE, seed);
    let _disk = events::form(fleet)?;
    let mut stacks = Stacks::deploy(fleet)?;
    let load = SteadyLoad::start(fleet);
    let mut incidents = Vec::new();
    let outcome = disrupt(fleet, &mut stacks, &load, &mut incidents, seed);
    let began_at = load.began_at();
    let requests = load.finish();
    let records = match &outcome {
        Ok(()) => stacks::records(fleet)?,
        Err(_) => Vec::new(),
    };
    incidents.extend(records::find_crashes(&records, began_at));
    incidents.sort_by_key(|incident| incident.from);
    let unexplained = print_incidents(fleet, &incidents, &requests);
    outcome?;
    let mut problems = records::find_problems(&records, &requests, stacks.site_version());
    problems.extend(unexplained.iter().take(MAX_REPORTED).map(|r| format!("no cause: {r:?}")));
    if problems.is_empty() { Ok(()) } else { Err(problems.join("\n").into()) }
}

/// Disrupts the cluster until the time is over. Then everything must run, also the scheduled service.
fn disrupt(
    fleet: &mut Fleet,
    stacks: &mut Stacks,
    load: &SteadyLoad,
    incidents: &mut Vec<Incident>,
    seed: u64,
) -> Outcome {
    let (usual, full) = DISRUPTION_SECONDS;
    let time = Duration::from_secs(times(usual, full) as u64);
    let mut random = StdRng::seed_from_u64(seed);
    let first = events::draw_disruptions(&mut random);
    // A long run has each kind of disruption, however slow the machine is.
    let required = if is_long_run() { first.len() } else { 0 };
    let further = iter::repeat_with(|| events::draw_disruptions(&mut random)).flatten();
    for (done, disruption) in first.into_iter().chain(further).enumerate() {
        if done >= required && load.elapsed() >= time {
            break;
        }
        disruption.run(fleet, stacks, load, incidents)?;
    }
    stacks::wait_for_scheduled_run(fleet)
}

/// Prints each incident with its failed requests. Returns the failed requests without an incident.
fn print_incidents<'r>(
    fleet: &Fleet,
    incidents: &[Incident],
    requests: &'r [RecordedRequest],
) -> Vec<&'r RecordedRequest> {
    let (counts, unexplained) = explain_failures(incidents, requests);
    for (incident, failed) in incidents.iter().zip(counts) {
        let from = incident.from.as_secs();
        let name = &incident.name;
        fleet.record(&format!("{from:>3} s, {name}"), format!("{failed} requests failed"));
    }
    let total = format!("{} of {} requests failed", unexplained.len(), requests.len());
    fleet.record("without a cause", total);
    unexplained
}
