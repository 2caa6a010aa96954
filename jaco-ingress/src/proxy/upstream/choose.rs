//! Chooses the upstream for the next request. Pure: the caller passes the random numbers.

/// A replica that can get the next request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct UpstreamCandidate {
    /// Its index in the list of the route.
    pub(crate) index: usize,
    /// The number of open requests or connections from this node to it.
    pub(crate) in_flight: usize,
    /// True if it runs on this node.
    pub(crate) local: bool,
}

/// Compares two random candidates and chooses the less loaded one. Because the loads are always slightly outdated, this
/// spreads requests better than choosing the least loaded candidate, which all nodes would then overload. A random
/// local candidate is preferred if it is not more loaded.
pub(crate) fn choose(candidates: &[UpstreamCandidate], random: [u32; 3]) -> Option<usize> {
    let pick = |from: usize, random: u32| {
        usize::try_from((u64::from(random) * from as u64) >> 32).unwrap_or(0)
    };
    let winner = match candidates {
        [] => return None,
        [one] => return Some(one.index),
        many => {
            let first = pick(many.len(), random[0]);
            let step = 1 + pick(many.len() - 1, random[1]);
            let a = many[first];
            let b = many[(first + step) % many.len()];
            if b.in_flight < a.in_flight { b } else { a }
        }
    };
    if winner.local {
        return Some(winner.index);
    }
    let local = candidates.iter().filter(|c| c.local).count();
    let nearby = (local > 0)
        .then(|| candidates.iter().filter(|c| c.local).nth(pick(local, random[2])))
        .flatten()
        .filter(|nearby| nearby.in_flight <= winner.in_flight);
    Some(nearby.unwrap_or(&winner).index)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn candidates(loads: &[(usize, bool)]) -> Vec<UpstreamCandidate> {
        let one = |(index, (in_flight, local)): (usize, &(usize, bool))| UpstreamCandidate {
            index,
            in_flight: *in_flight,
            local: *local,
        };
        loads.iter().enumerate().map(one).collect()
    }

    proptest! {
        #[test]
        fn the_most_loaded_of_several_is_never_taken(
            loads in prop::collection::vec((0_usize..50, any::<bool>()), 1..8),
            random in any::<[u32; 3]>(),
        ) {
            let all = candidates(&loads);
            let chosen = choose(&all, random).expect("there is a candidate");
            let busiest = loads.iter().filter(|l| l.0 >= loads[chosen].0).count();
            let alone_at_the_top = loads.iter().all(|l| l.0 <= loads[chosen].0) && busiest == 1;
            prop_assert!(loads.len() == 1 || !alone_at_the_top);
        }

        #[test]
        fn an_idle_local_one_is_always_taken(
            loads in prop::collection::vec(0_usize..50, 1..8),
            random in any::<[u32; 3]>(),
        ) {
            let mut loads: Vec<_> = loads.into_iter().map(|l| (l, false)).collect();
            loads.push((0, true));
            prop_assert_eq!(choose(&candidates(&loads), random), Some(loads.len() - 1));
        }

        #[test]
        fn a_busier_local_one_is_not_taken(random in any::<[u32; 3]>(), busy in 1_usize..9) {
            let chosen = choose(&candidates(&[(0, false), (busy, true), (0, false)]), random);
            prop_assert_ne!(chosen, Some(1));
        }
    }

    #[test]
    fn equally_loaded_ones_are_all_taken() {
        let all = candidates(&[(0, false); 3]);
        let mut seen = [0; 3];
        for a in 0..32_u32 {
            for b in 0..32_u32 {
                let random = [a << 27, b << 27, 0];
                seen[choose(&all, random).expect("there is a candidate")] += 1;
            }
        }
        assert!(seen.iter().all(|n| *n > 200), "{seen:?}");
    }
}
