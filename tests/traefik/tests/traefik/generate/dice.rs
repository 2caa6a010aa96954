//! Makes the random choices of the generator.

use rand::{RngExt as _, SeedableRng as _, rngs::StdRng, seq::IndexedRandom as _};

pub(super) struct Dice(StdRng);

impl Dice {
    pub(super) fn from_seed(seed: u64) -> Self {
        Self(StdRng::seed_from_u64(seed))
    }

    pub(super) fn chance(&mut self, percent: u32) -> bool {
        self.0.random_ratio(percent, 100)
    }

    pub(super) fn pick<T: Clone>(&mut self, choices: &[T]) -> T {
        choices.choose(&mut self.0).expect("at least one choice").clone()
    }

    /// Picks one of several choices, each of which follows its weight.
    pub(super) fn weigh<T: Clone>(&mut self, choices: &[(u32, T)]) -> T {
        let chosen = choices.choose_weighted(&mut self.0, |(weight, _)| *weight);
        let (_, choice) = chosen.expect("a choice with a weight");
        choice.clone()
    }
}
