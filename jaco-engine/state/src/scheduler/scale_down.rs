//! Decides in which order replicas are removed if there are too many.
//!
//! Placement adds a replica where the fewest are, and removal reverses that. Among replicas of equal worth, the
//! first to go is in the largest group: by the labels that replicas are spread over, then by node. Within that
//! group, the youngest goes first.

use std::{cmp::Reverse, collections::BTreeMap};

use jaco_model::model::Replica;

use crate::state::{State, StoredService};

/// Returns the replicas in the order of their removal. Those of little `worth` come first.
pub(super) fn scale_down_order<'a, W: Ord>(
    state: &State,
    planned: &StoredService,
    replicas: &[&'a Replica],
    worth: impl Fn(&Replica) -> W,
) -> Vec<&'a Replica> {
    let labels = &planned.schedule.spread_over;
    // Ranks each replica in its node, then among the nodes with the same values of all labels, then
    // of all labels but the last, and so on.
    let mut ranks: Vec<Vec<usize>> = vec![Vec::new(); replicas.len()];
    rank(replicas, &worth, &mut ranks, |r| (r.node.0, Vec::new()));
    for depth in (1..=labels.len()).rev() {
        let group = |r: &Replica| {
            let node = state.node(r.node);
            let value = |label| node.and_then(|n| n.labels.get(label)).map(String::as_str);
            (0, labels[..depth].iter().map(value).collect())
        };
        rank(replicas, &worth, &mut ranks, group);
    }
    let mut order: Vec<_> = replicas.iter().copied().zip(ranks).collect();
    order.sort_by_cached_key(|(replica, ranks)| {
        let group_ranks: Vec<_> = ranks.iter().rev().copied().collect();
        (worth(replica), Reverse(group_ranks), Reverse(replica.id.slot.clone()))
    });
    order.into_iter().map(|(replica, _)| replica).collect()
}

/// Adds the rank of each replica in its group. Those that stay longest come first.
fn rank<'a, 's, W: Ord>(
    replicas: &[&'a Replica],
    worth: &impl Fn(&Replica) -> W,
    ranks: &mut [Vec<usize>],
    group: impl Fn(&'a Replica) -> (u64, Vec<Option<&'s str>>),
) {
    let mut groups: BTreeMap<_, Vec<usize>> = BTreeMap::new();
    for (at, replica) in replicas.iter().enumerate() {
        groups.entry(group(replica)).or_default().push(at);
    }
    for mut members in groups.into_values() {
        members.sort_by_cached_key(|at| {
            let replica = replicas[*at];
            (Reverse(worth(replica)), ranks[*at].last().copied(), replica.id.slot.clone())
        });
        for (position, at) in members.into_iter().enumerate() {
            ranks[at].push(position);
        }
    }
}
