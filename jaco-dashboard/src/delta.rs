//! Sends an open page only what has changed since its last update.
//!
//! A page is split into *pieces* at each `>`. An update lists new pieces as strings, and runs of the
//! previous pieces as `[start, end]`. The server keeps only hashes of what it has sent.

use std::{
    collections::{HashMap, VecDeque},
    hash::{BuildHasher as _, RandomState},
};

use serde_json::{Value, json};

/// The header in which the script names the version that it has.
pub(crate) const VERSION_HEADER: &str = "jaco-version";
/// A session that polls from more tabs gets whole pages.
const MAX_TABS: usize = 12;
/// The number of pieces that must match before a run is copied from another place.
const ANCHOR_LENGTH: usize = 4;

/// The pages that the tabs of a session have.
#[derive(Default)]
pub(crate) struct SentPages {
    hasher: RandomState,
    last_version: u64,
    pages: VecDeque<(u64, Vec<u64>)>,
}

impl SentPages {
    /// Describes a page by its differences from the version `base`, which may be unknown.
    pub(crate) fn encode(&mut self, base: u64, page: &str) -> Value {
        let position = self.pages.iter().position(|(version, _)| *version == base);
        let (_, old) = position.and_then(|at| self.pages.remove(at)).unwrap_or_default();
        let pieces = Vec::from_iter(page.split('>'));
        let new = Vec::from_iter(pieces.iter().map(|piece| self.hasher.hash_one(piece)));
        let edits = list_edits(&old, &new, &pieces);

        self.last_version += 1;
        self.pages.push_front((self.last_version, new));
        self.pages.truncate(MAX_TABS);
        json!({"version": self.last_version, "edits": edits})
    }
}

fn list_edits(old: &[u64], new: &[u64], pieces: &[&str]) -> Vec<Value> {
    let anchors: HashMap<_, _> = old.windows(ANCHOR_LENGTH).zip(0..).collect();
    let mut edits = Vec::new();
    let mut source = 0;
    let mut next = 0;

    while next < new.len() {
        let measure_run = |start| {
            old.iter().skip(start).zip(&new[next..]).take_while(|(old, new)| old == new).count()
        };
        // Most changes replace one figure. Otherwise, something was added or removed.
        if measure_run(source) == 0
            && let Some(anchor) = new.get(next..next + ANCHOR_LENGTH)
            && let Some(found) = anchors.get(anchor)
        {
            source = *found;
        }

        let length = measure_run(source);
        edits.push(if length == 0 {
            json!(pieces[next])
        } else {
            json!([source, source + length])
        });
        source += length.max(1);
        next += length.max(1);
    }
    edits
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn decode(old: &str, update: &Value) -> String {
        let old = Vec::from_iter(old.split('>'));
        let mut pieces = Vec::new();
        for edit in update["edits"].as_array().unwrap() {
            let bound = |index: usize| edit[index].as_u64().unwrap() as usize;
            match edit.as_str() {
                Some(piece) => pieces.push(piece),
                None => pieces.extend(&old[bound(0)..bound(1)]),
            }
        }
        pieces.join(">")
    }

    proptest! {
        #![proptest_config(ProptestConfig {
            rng_seed: proptest::test_runner::RngSeed::Fixed(1),
            ..ProptestConfig::default()
        })]

        #[test]
        fn an_update_gives_the_new_page(old in "[aä>]{0,80}", new in "[aä>]{0,80}") {
            let mut sent = SentPages::default();
            prop_assert_eq!(&decode("", &sent.encode(0, &old)), &old);
            prop_assert_eq!(&decode(&old, &sent.encode(1, &new)), &new);
            // The browser has not received that response.
            prop_assert_eq!(&decode(&old, &sent.encode(1, &new)), &new);
        }
    }

    #[test]
    fn an_insertion_does_not_resend_the_rest() {
        let old = String::from_iter((0..1000).map(|number| format!("<p>{number}</p>")));
        let mut sent = SentPages::default();
        sent.encode(0, &old);

        let update = sent.encode(1, &old.replace("<p>7<", "<hr><p>seven<")).to_string();

        assert!(update.len() < 100, "{update}");
    }
}
