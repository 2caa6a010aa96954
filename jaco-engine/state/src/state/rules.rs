//! Decides which release's rules apply. The member with the lowest version determines that.
//!
//! Every member must compute the same state from an entry of the log, whichever version applies
//! it. A release that changes what a command does therefore keeps the earlier behaviour for the
//! entries that were written while a member ran an earlier version.

use std::fmt;

use jaco_model::model::{Node, release_numbers};

use super::State;

/// The behaviour of the state machine in one release. Later releases compare as greater.
///
/// Only the replay of the log may ask for rules up to the oldest supported one, so they are
/// private to this crate. All other code relies on the [version gate](crate::version_gate).
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Rules {
    release: (u64, u64, u64),
}

impl Rules {
    const V0_1_0: Self = Self { release: (0, 1, 0) };
    /// Keeps failed replicas, unused certificates and the revisions that a rollback needs, and
    /// removes single volumes.
    pub(crate) const V0_1_1: Self = Self { release: (0, 1, 1) };
    /// Confirms volumes on their nodes, records the owners of shared resources, watches rollouts,
    /// and keeps the writers of data out of automatic rollbacks.
    pub(crate) const V0_1_2: Self = Self { release: (0, 1, 2) };
    /// Gives data a lineage, a trash and tombstones, records problems, backups and the status of
    /// standing copies, lets rollouts wait for jobs, and delays the reuse of addresses.
    pub(crate) const V0_1_3: Self = Self { release: (0, 1, 3) };
    /// The rules of 0.1.4.
    pub const V0_1_4: Self = Self { release: (0, 1, 4) };

    /// The rules of this version.
    pub const CURRENT: Self = Self::V0_1_4;
    /// The rules of the oldest release with which this version shares a working cluster.
    pub(crate) const OLDEST_SUPPORTED: Self = Self::V0_1_3;

    const ALL: [Self; 5] = [Self::V0_1_0, Self::V0_1_1, Self::V0_1_2, Self::V0_1_3, Self::V0_1_4];

    /// Returns the latest rules that a version, such as `0.1.3+ab12cd34ef56`, knows. A held node
    /// counts with the version that it can return to, and an invalid version as the first release.
    pub(crate) fn from_version(version: &str) -> Self {
        let release = release_numbers(version).unwrap_or_default();
        let known = Self::ALL.into_iter().rfind(|rules| rules.release <= release);
        known.unwrap_or(Self::V0_1_0)
    }

    pub(crate) fn from_node(node: &Node) -> Self {
        Self::from_version(&node.facts.version)
    }
}

impl fmt::Display for Rules {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (major, minor, patch) = self.release;
        write!(f, "{major}.{minor}.{patch}")
    }
}

impl State {
    /// Returns the rules that all members know.
    #[must_use]
    pub fn rules(&self) -> Rules {
        self.members().map(|node| Rules::from_node(node)).min().unwrap_or(Rules::CURRENT)
    }

    /// Returns whether these rules, or later ones, apply.
    #[must_use]
    pub fn follows(&self, rules: Rules) -> bool {
        self.members().all(|node| Rules::from_node(node) >= rules)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{CURRENT_VERSION, world::World};

    #[test]
    fn this_version_has_rules_of_its_own_and_supports_the_release_before_it() {
        assert_eq!(release_numbers(CURRENT_VERSION), Some(Rules::CURRENT.release));
        assert!(Rules::ALL.is_sorted());
        assert!(Rules::ALL.ends_with(&[Rules::OLDEST_SUPPORTED, Rules::CURRENT]));
    }

    #[test]
    fn the_member_with_the_lowest_version_decides() {
        for (version, rules) in [
            ("0.1.1", Rules::V0_1_1),
            ("0.1.2+ab12cd34ef56", Rules::V0_1_2),
            ("0.1.3-rc.1", Rules::V0_1_3),
            ("0.1.3+runs.0.1.4.ab12cd34ef56", Rules::V0_1_3),
            ("0.0.9", Rules::V0_1_0),
            ("latest", Rules::V0_1_0),
            ("99.0.0", Rules::CURRENT),
        ] {
            let mut world = World::new(&["a", "b"]);
            world.set_node("b", |node| version.clone_into(&mut node.facts.version));
            let state = world.state();
            assert_eq!(state.rules(), rules, "{version}");
            for other in Rules::ALL {
                assert_eq!(state.follows(other), other <= rules, "{version} and {other}");
            }
        }
    }

    #[test]
    fn the_former_members_of_a_restored_cluster_do_not_count() {
        let mut world = World::new(&["a", "b"]);
        world.set_version("0.1.1");
        world.restore_on("a");
        assert_eq!(world.state().rules(), Rules::CURRENT);
    }
}
