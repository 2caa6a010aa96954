//! Chooses the voters that hold a content. Pure.

use std::{cmp::Reverse, collections::BTreeSet};

use jaco_model::model::{Digest, NodeId};

/// Returns how many of the voters hold a content. After the loss of any minority, at least one of them is left.
pub(crate) fn copies(voters: usize) -> usize {
    voters / 2 + 1
}

/// Orders the voters by their priority to hold a content. A change of the voters moves as few contents as possible.
pub(crate) fn holders(content: &Digest, voters: &BTreeSet<NodeId>) -> Vec<NodeId> {
    let weight = |node: &NodeId| {
        let seed: Vec<u8> = content.0.iter().copied().chain(node.0.to_be_bytes()).collect();
        Digest::of(&seed).0
    };
    let mut holders: Vec<NodeId> = voters.iter().copied().collect();
    holders.sort_by_cached_key(|node| Reverse(weight(node)));
    holders
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_voter_more_moves_no_content_between_the_others() {
        let three: BTreeSet<NodeId> = (1..=3).map(NodeId).collect();
        let four: BTreeSet<NodeId> = (1..=4).map(NodeId).collect();
        let mut first = BTreeSet::new();
        for text in 0..64_u8 {
            let content = Digest::of(&[text]);
            let before = holders(&content, &three);
            let after = holders(&content, &four);
            let left: Vec<_> = after.into_iter().filter(|node| *node != NodeId(4)).collect();
            assert_eq!(before, left);
            first.insert(before[0]);
        }
        assert_eq!(first, three, "every voter has its share");
    }

    #[test]
    fn a_content_outlives_every_minority() {
        for (voters, held) in [(1, 1), (3, 2), (5, 3), (7, 4)] {
            assert_eq!(copies(voters), held);
            assert!(held > voters - held);
        }
    }
}
