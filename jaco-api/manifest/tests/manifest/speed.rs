//! The time for resolving a manifest grows linearly with its size. It is measured relative to the YAML parser in the
//! same run, so that the machine and the build profile do not matter.

use std::time::Duration;

use granit_parser::Parser;
use jaco_manifest::{render, resolve};
use rustix::time::{ClockId, clock_gettime};

use crate::{
    large,
    support::{Memory, NAME, compose, jaco},
};

/// Returns the processor time of this thread, which hardly depends on the load of the machine.
pub(crate) fn thread_time() -> Duration {
    let used = clock_gettime(ClockId::ThreadCPUTime);
    used.try_into().unwrap()
}

/// Number of runs of which the shortest counts. Disturbances can only make a run slower.
const RUNS: usize = 5;

/// Returns the processor time of one run in seconds.
fn timed(work: impl FnOnce()) -> f64 {
    let began = thread_time();
    work();
    thread_time().saturating_sub(began).as_secs_f64()
}

/// Returns the time for resolving a manifest, as a multiple of the time for parsing its YAML. Stops as soon as it is below
/// `limit`, because further runs could only make it shorter.
fn cost(text: &str, limit: f64) -> f64 {
    let jaco = jaco(NAME);
    let compose = compose(text);
    let files = Memory::default();
    let parse = |_| timed(|| assert!(Parser::new_from_str(text).all(|event| event.is_ok())));
    let events = (0..RUNS).map(parse).fold(f64::INFINITY, f64::min);
    let mut cost = f64::INFINITY;
    for _ in 0..RUNS {
        let whole = timed(|| drop(resolve(&jaco, &compose, &files)));
        cost = cost.min(whole / events);
        if cost < limit {
            break;
        }
    }
    cost
}

#[test]
fn a_manifest_of_one_mebibyte_costs_a_few_times_what_its_parser_does() {
    let text = large::compose(500);
    assert!((900_000..1_200_000).contains(&text.len()), "{}", text.len());
    let resolved = resolve(&jaco(NAME), &compose(&text), &Memory::default())
        .unwrap_or_else(|p| panic!("{}", render(&p, false)));
    assert_eq!(resolved.document.services.len(), 500);
    let limit = 12.0;
    let cost = cost(&text, limit);
    assert!(cost < limit, "{cost:.1} times the parser");
}

/// Returns `head`, `count` items and `tail`.
fn repeated(head: &str, count: usize, item: fn(usize) -> String, tail: &str) -> String {
    let items: String = (0..count).map(item).collect();
    format!("{head}{items}{tail}")
}

/// The name of a kind of file, and a function that generates one with a number of parts.
type Shape = (&'static str, fn(usize) -> String);

const SHAPES: [Shape; 8] = [
    ("services", |n| large::compose(n / 8)),
    ("variables of one service", |n| {
        let item = |i| format!("      KEY_{i}: \"${{A:-value}} {i}\"\n");
        repeated("services:\n  web:\n    image: a\n    environment:\n", n, item, "")
    }),
    ("one list", |n| {
        let item = |i| format!("      - \"KEY_{i}=value {i}\"\n");
        repeated("services:\n  web:\n    image: a\n    environment:\n", n, item, "")
    }),
    ("one long text", |n| {
        let item = |i| format!("      echo ${{A:-{i}}} $$x\n");
        repeated("services:\n  web:\n    image: a\n    command:\n    - |\n", n, item, "")
    }),
    ("one long line", |n| {
        let item = |i| format!("KEY_{i}: 'v', ");
        repeated("services: {web: {image: a, environment: {", n, item, "}}}\n")
    }),
    ("aliases", |n| {
        let item = |i| format!("  x{i}: *c\n");
        repeated("services: {web: {image: a}}\nx-c: &c {a: b, c: d}\nx-all:\n", n, item, "")
    }),
    ("notices", |n| {
        let item = |i| format!("  s{i}:\n    image: a\n    restart: always\n    links: [s0]\n");
        repeated("services:\n", n / 8, item, "")
    }),
    ("problems", |n| {
        let item =
            |i| format!("  s{i}:\n    imagee: a\n    networks: [no{i}]\n    depends_on: [no]\n");
        repeated("services:\n", n / 8, item, "")
    }),
];

#[test]
fn sixteen_times_the_file_costs_sixteen_times_as_much() {
    for (what, shape) in SHAPES {
        let small = cost(&shape(400), 0.0);
        // With quadratic growth, the relative time would be 16 times as long.
        let limit = 4.0 * small.max(1.0);
        let large = cost(&shape(6_400), limit);
        assert!(large < limit, "{what}: {small:.1}, then {large:.1}");
    }
}
