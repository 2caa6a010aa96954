//! Orders the tests by how soon they are likely to catch a mutant. Pure.

use std::{collections::BTreeMap, time::Duration};

use super::{
    list::Mutant,
    notes::Notes,
    trial::{Test, Trial},
};

/// A test that waits costs less than one that computes, because others run meanwhile.
const WAITING_DISCOUNT: u32 = 10;
/// The factor by which a test moves up for each sign that it is about the mutant.
const BONUS: f64 = 30.0;
/// Shorter words are in the names of too many tests.
const MIN_WORD_LENGTH: usize = 5;

pub(super) fn estimate_cost(baseline: &Trial) -> Duration {
    baseline.cpu_time + baseline.duration / WAITING_DISCOUNT
}

/// Lists the untried tests that call the mutant's function, with the most promising one first.
pub(super) fn rank_tests<'a>(
    mutant: &Mutant,
    tests: &'a [Test],
    notes: &Notes,
) -> Vec<(&'a Test, Trial)> {
    let site = mutant.site();
    let mut ranked = Vec::new();
    for test in tests {
        let Some(baseline) = notes.baselines.get(&test.id) else { continue };
        if baseline.has_passed && baseline.calls.contains(&site) {
            let promise = estimate_promise(mutant, test, baseline, notes);
            ranked.push((estimate_cost(baseline).as_secs_f64() / promise, test, baseline));
        }
    }
    ranked.sort_by(|a, b| a.0.total_cmp(&b.0));

    // The tests of one module resemble each other, so the modules take turns.
    let mut turns = BTreeMap::new();
    for (price, test, _) in &mut ranked {
        let module = test.id.rsplit_once("::").map(|(module, _)| module);
        let turn = turns.entry(module).or_insert(0.0);
        *turn += 1.0;
        *price *= *turn * *turn;
    }
    ranked.sort_by(|a, b| a.0.total_cmp(&b.0));

    let tried = notes.missed_by.get(&mutant.name);
    ranked.retain(|(_, test, _)| !tried.is_some_and(|tried| tried.contains(&test.id)));
    ranked.into_iter().map(|(_, test, baseline)| (test, baseline.clone())).collect()
}

fn estimate_promise(mutant: &Mutant, test: &Test, baseline: &Trial, notes: &Notes) -> f64 {
    // A test is likely to be about a file if it calls much of that, and little else.
    let nearby = baseline.calls.iter().filter(|call| call.starts_with(&mutant.file)).count() as f64;
    let mut promise = nearby.powi(3) / baseline.calls.len() as f64;

    let mut catchers = notes.catchers.iter();
    if catchers.any(|(caught, catcher)| *catcher == test.id && caught.starts_with(&mutant.file)) {
        promise *= BONUS;
    }

    let file_name = mutant.file.rsplit('/').next().unwrap_or_default();
    let mut words =
        [file_name, &mutant.function].into_iter().flat_map(|name| name.split(['_', '.', ':']));
    if words.any(|word| word.len() >= MIN_WORD_LENGTH && test.id.contains(word)) {
        promise *= BONUS;
    }
    promise
}
