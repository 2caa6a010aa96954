//! Finds the nodes whose states differ from the others, by the digests in their heartbeats.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use jaco_model::model::{
    Digest, NodeId, OperatorAction, ProblemKind, ProblemSubject, Remedy, Timestamp,
};

use super::Symptom;
use crate::{
    command::ProblemChange,
    state::{State, StateDifference, StateDigest},
};

/// The time in which all nodes report their digests for an index. An earlier verdict could blame
/// the wrong node.
const COLLECTION_TIME: Duration = Duration::from_secs(10);
/// The time for which digests are kept after the last report of their index.
const MAX_REPORT_AGE: Duration = Duration::from_secs(60);
/// The number of other nodes that a problem names.
const MAX_NAMED_NODES: usize = 4;

/// The digests that the nodes of one version have reported for one index.
#[derive(Debug)]
struct DigestComparison {
    first_report: Duration,
    last_report: Duration,
    digests: BTreeMap<NodeId, Digest>,
}

impl DigestComparison {
    /// Returns the digest that more nodes have than any other. Nodes that are known to differ have
    /// no vote, unless there are no others.
    fn find_reference(&self, state: &State) -> Option<Digest> {
        let is_trusted = |node: &NodeId| !state.monitoring().state_differences.contains_key(node);
        let has_trusted = self.digests.keys().any(is_trusted);

        let mut votes: BTreeMap<Digest, usize> = BTreeMap::new();
        for (node, digest) in &self.digests {
            if is_trusted(node) || !has_trusted {
                *votes.entry(*digest).or_default() += 1;
            }
        }

        let most = votes.values().max()?;
        let mut leading = votes.iter().filter(|(_, count)| *count == most);
        let (digest, _) = leading.next()?;
        if leading.next().is_some() { None } else { Some(*digest) }
    }

    /// Returns for each node how it differs, if it does.
    fn judge(&self, state: &State, index: u64) -> BTreeMap<NodeId, Option<StateDifference>> {
        let reference = self.find_reference(state);
        let describe = |reported: Digest| {
            if reference == Some(reported) {
                return None;
            }
            let others = self.digests.iter().filter(|(_, digest)| **digest != reported);
            let others = others.map(|(node, _)| *node).collect();
            Some(StateDifference { index, others, is_outvoted: reference.is_some() })
        };
        self.digests.iter().map(|(node, digest)| (*node, describe(*digest))).collect()
    }
}

/// The digests that the leader has recently heard of, by their index and the nodes' version.
#[derive(Debug, Default)]
pub struct DigestHistory(BTreeMap<(u64, String), DigestComparison>);

impl DigestHistory {
    /// Records the digest of a node that runs this version. `elapsed` is a monotonic time.
    pub fn record(&mut self, node: NodeId, version: String, own: StateDigest, elapsed: Duration) {
        let comparison = self.0.entry((own.index, version)).or_insert(DigestComparison {
            first_report: elapsed,
            last_report: elapsed,
            digests: BTreeMap::new(),
        });
        comparison.last_report = elapsed;
        comparison.digests.insert(node, own.digest);
    }

    /// Returns the changes that bring the recorded differences up to date.
    pub fn judge(&mut self, state: &State, elapsed: Duration) -> Vec<ProblemChange> {
        let is_member = |node: &NodeId| state.node(*node).is_some();
        self.0.retain(|_, comparison| elapsed <= comparison.last_report + MAX_REPORT_AGE);

        // The verdict for a later index replaces an earlier one.
        let mut verdicts = BTreeMap::new();
        for ((index, _), comparison) in &mut self.0 {
            comparison.digests.retain(|node, _| is_member(node));
            let is_complete = elapsed >= comparison.first_report + COLLECTION_TIME;
            if is_complete && comparison.digests.len() > 1 {
                verdicts.extend(comparison.judge(state, *index));
            }
        }

        // A difference ends with the node, or with all nodes from which it differs.
        let recorded = &state.monitoring().state_differences;
        for (node, difference) in recorded {
            if !is_member(node) || !difference.others.iter().any(is_member) {
                verdicts.entry(*node).or_insert(None);
            }
        }

        // Each record is an entry in the log and leads to another index, which is therefore no news.
        let summarize =
            |difference: Option<&StateDifference>| difference.map(|found| found.is_outvoted);
        verdicts
            .retain(|node, verdict| summarize(verdict.as_ref()) != summarize(recorded.get(node)));
        let changes = verdicts.into_iter();
        changes.map(|(node, verdict)| ProblemChange::SetStateDifference(node, verdict)).collect()
    }
}

pub(super) fn check_digests(state: &State, now: Timestamp) -> Vec<Symptom> {
    let mut found = Vec::new();
    for (node, difference) in &state.monitoring().state_differences {
        let Some(node) = state.node(*node).map(|node| &node.name) else { continue };

        let advice = if difference.is_outvoted {
            format!("remove {node} and let it join again with an empty data directory")
        } else {
            "it is unknown which is right; compare `jaco status` on the nodes, and let the wrong \
             one join again with an empty data directory"
                .to_owned()
        };
        let cause = format!(
            "at Raft index {}, its digest did not match {}, which points to faulty hardware or a \
             bug in JACO; save `jaco doctor --report FILE`; {advice}",
            difference.index,
            name_nodes(state, &difference.others),
        );

        let subject = ProblemSubject::State(node.clone());
        let title = format!("The cluster state on {node} differs from other nodes");
        let inspect = OperatorAction::InspectNode { node: node.clone() };
        let symptom = Symptom::new(ProblemKind::StateDiffers, subject, title, now)
            .with_advice(cause, Remedy::new(inspect, "shows the host and what runs there"));
        found.push(symptom);
    }
    found
}

fn name_nodes(state: &State, nodes: &BTreeSet<NodeId>) -> String {
    if nodes.len() > MAX_NAMED_NODES {
        return format!("{} other nodes", nodes.len());
    }
    let members = nodes.iter().filter_map(|node| state.node(*node));
    Vec::from_iter(members.map(|node| node.name.as_str())).join(", ")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{command::UpdateMonitoring, testing::world::World};

    const NODES: [&str; 3] = ["a", "b", "c"];

    struct Leader {
        world: World,
        history: DigestHistory,
        elapsed: Duration,
    }

    impl Leader {
        fn new() -> Self {
            let world = World::new(&NODES);
            Self { world, history: DigestHistory::default(), elapsed: Duration::ZERO }
        }

        fn hear(&mut self, node: &str, version: &str, index: u64, content: char) {
            let digest = StateDigest { index, digest: Digest::of(&[content as u8]) };
            self.history.record(self.world.node_id(node), version.to_owned(), digest, self.elapsed);
        }

        /// Hears a letter for the state of each node, or `-` if the node skips the index.
        fn compare(&mut self, index: u64, states: &str) -> usize {
            for (node, content) in NODES.into_iter().zip(states.chars()) {
                if content != '-' {
                    self.hear(node, "1.0.0", index, content);
                }
            }
            self.judge_after(COLLECTION_TIME)
        }

        /// Applies the changes that are due, and returns their number.
        fn judge_after(&mut self, time: Duration) -> usize {
            self.elapsed += time;
            let changes = self.history.judge(self.world.state(), self.elapsed);
            let count = changes.len();
            self.world.command(UpdateMonitoring::Track(changes).into());
            count
        }

        fn list_problems(&self) -> Vec<String> {
            let symptoms = check_digests(self.world.state(), self.world.now());
            symptoms.into_iter().map(|symptom| symptom.problem.id).collect()
        }
    }

    #[test]
    fn the_minority_is_blamed_and_everyone_in_a_tie() {
        for (states, expected) in [
            ("xxx", vec![]),
            ("x--", vec![]),
            ("yxx", vec!["state/a"]),
            ("xxy", vec!["state/c"]),
            ("xy-", vec!["state/a", "state/b"]),
            ("xyz", vec!["state/a", "state/b", "state/c"]),
        ] {
            let mut leader = Leader::new();
            leader.compare(7, states);
            assert_eq!(leader.list_problems(), expected, "{states}");
            assert_eq!(leader.judge_after(Duration::from_secs(1)), 0, "{states}");
        }
    }

    #[test]
    fn a_difference_is_recorded_once_and_lasts_until_the_node_agrees() {
        let mut leader = Leader::new();
        leader.compare(7, "xxy");

        assert_eq!(leader.compare(8, "ppq"), 0);
        assert_eq!(leader.compare(9, "r-s"), 0, "the known difference makes no tie");
        assert_eq!(leader.compare(10, "tt-"), 0);
        assert_eq!(leader.judge_after(MAX_REPORT_AGE * 2), 0, "silence is no agreement");
        assert_eq!(leader.list_problems(), ["state/c"]);

        leader.compare(11, "uuu");
        assert_eq!(leader.list_problems(), Vec::<String>::new());
    }

    #[test]
    fn a_third_node_decides_a_tie() {
        let mut leader = Leader::new();
        leader.compare(7, "xy-");
        leader.compare(8, "pqq");
        assert_eq!(leader.list_problems(), ["state/a"]);
    }

    #[test]
    fn a_slower_node_is_awaited() {
        let mut leader = Leader::new();
        leader.hear("a", "1.0.0", 7, 'x');
        leader.hear("b", "1.0.0", 7, 'y');
        assert_eq!(leader.judge_after(Duration::from_secs(3)), 0);

        leader.compare(7, "--y");
        assert_eq!(leader.list_problems(), ["state/a"]);
    }

    #[test]
    fn other_versions_and_other_indexes_are_not_compared() {
        let mut leader = Leader::new();
        leader.hear("a", "1.0.0", 7, 'x');
        leader.hear("b", "1.0.1", 7, 'y');
        leader.hear("c", "1.0.0", 8, 'z');
        assert_eq!(leader.judge_after(COLLECTION_TIME), 0);
    }
}
