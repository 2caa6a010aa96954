//! Compares the versions that the nodes run. Data that an older version cannot read must not be written.

use jaco_model::model::Feature;

use super::State;

impl State {
    /// Returns whether every member supports a feature. A member whose upgrade is not finished counts with the version
    /// that it can still return to.
    pub fn supports(&self, feature: Feature) -> bool {
        self.members().all(|node| feature.is_supported_by(&node.facts.version))
    }
}

#[cfg(test)]
mod tests {
    use super::Feature;
    use crate::testing::world::World;

    #[test]
    fn one_old_member_is_enough() {
        let mut world = World::new(&["a", "b"]);
        world.set_node("a", |row| row.facts.version = "0.1.1".to_owned());
        world.set_node("b", |row| row.facts.version = "0.1.2".to_owned());
        assert!(world.state().supports(Feature::VolumeRemoval));
        assert!(!world.state().supports(Feature::VolumeIdentity));
    }

    #[test]
    fn a_member_counts_as_new_when_its_upgrade_is_finished() {
        let mut world = World::new(&["a", "b"]);
        world.set_version("0.1.0");
        let mut run = |node: &str, version: &str| {
            world.set_node(node, |row| row.facts.version = version.to_owned());
            world.state().supports(Feature::VolumeRemoval)
        };
        assert!(!run("a", "0.1.1+ab12cd34ef56"));
        assert!(!run("b", "0.1.0+runs.0.1.1.ab12cd34ef56"));
        assert!(run("b", "0.1.1+ab12cd34ef56"));
        assert!(!run("a", "0.1.0+runs.0.1.1.ab12cd34ef56"));
    }
}
