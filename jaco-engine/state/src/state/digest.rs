//! Computes the digest by which nodes compare their states.

use jaco_model::model::Digest;

use super::{State, Table, snapshot};

/// The digest of the state at one raft index.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct StateDigest {
    /// The index of the last applied entry.
    pub index: u64,
    /// It depends on the encoding of the rows, so only equal versions may compare it.
    pub digest: Digest,
}

impl State {
    /// Computes the digest of everything from which the cluster decides. This takes about as long
    /// as encoding a snapshot.
    #[must_use]
    pub fn compute_digest(&self) -> StateDigest {
        // These tables keep messages in the words of the version that has applied their entries,
        // which differs between the nodes during an upgrade.
        let without_messages = Self {
            events: Table::default(),
            audit: Table::default(),
            requests: Table::default(),
            ..self.clone()
        };

        let digest = Digest::of(&snapshot::write(&without_messages));
        StateDigest { index: self.index, digest }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::world::{World, service};

    fn build_state() -> State {
        let mut world = World::new(&["a", "b"]);
        world.deploy("shop", &[("web", service(2), "v1")]);
        world.settle(&[]);
        State::clone(world.state())
    }

    #[test]
    fn a_node_that_has_loaded_a_snapshot_has_the_same_digest() {
        let state = build_state();
        let loaded = snapshot::read(&snapshot::write(&state)).unwrap();
        assert_eq!(loaded.compute_digest(), state.compute_digest());
    }

    #[test]
    fn a_missing_row_changes_the_digest_but_a_message_does_not() {
        let state = build_state();

        let mut changed = state.clone();
        changed.replicas.remove(&"shop.web.2".parse().unwrap()).unwrap();
        assert_ne!(changed.compute_digest(), state.compute_digest());

        let mut reworded = state.clone();
        let (sequence, _) = state.audit.iter().next().unwrap();
        reworded.audit.remove(sequence);
        assert_eq!(reworded.compute_digest(), state.compute_digest());
    }
}
