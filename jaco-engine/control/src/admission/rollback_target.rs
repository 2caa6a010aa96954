//! Chooses the revision that a rollback restores if the caller names none, and those that it can restore without a
//! registry.
//!
//! The choice is made here and not when the command is applied: members of an earlier version apply a rollback without
//! a revision in another way.

use std::{collections::BTreeSet, sync::Arc};

use jaco_model::{
    error::{ApiError, ErrorCode},
    model::{Deployment, RevisionOrigin, RolloutPhase},
};
use jaco_state::state::{
    State, StoredRevision, StoredService, has_same_content, needed_revisions, was_rolled_back,
};

/// Number of versions whose images stay on the nodes.
const KEPT_VERSIONS: usize = 3;

/// Returns the revisions whose images stay on the nodes, newest first: those that a rollout or a safety point needs, the last three, and
/// the last three that ran with different images. `image` returns that of a service with its digest, if it has one.
pub fn revisions_with_images<'a>(
    state: &'a State,
    deployment: &Deployment,
    image: impl Fn(&StoredService) -> String,
) -> Vec<&'a Arc<StoredRevision>> {
    let mut needed = needed_revisions(deployment);
    needed.extend(state.list_saved_revisions(&deployment.name));
    let mut versions: Vec<BTreeSet<String>> = Vec::new();
    let mut kept = Vec::new();
    for (age, revision) in state.stored_revisions(&deployment.name).rev().enumerate() {
        let images: BTreeSet<String> = revision.services.values().map(&image).collect();
        let is_other_version = versions.len() < KEPT_VERSIONS
            && !versions.contains(&images)
            && !has_failed(state, deployment, revision.number);
        if is_other_version {
            versions.push(images);
        }
        if is_other_version || age < KEPT_VERSIONS || needed.contains(&revision.number) {
            kept.push(revision);
        }
    }
    kept
}

/// Returns the newest revision before the one in force that ran and has other content.
///
/// # Errors
/// `no_previous_revision`.
pub(super) fn previous_revision(state: &State, deployment: &Deployment) -> Result<u64, ApiError> {
    let name = &deployment.name;
    let in_force = state.active_revision(name);
    let found = state.stored_revisions(name).rev().find(|revision| {
        revision.number < deployment.revision
            && !has_failed(state, deployment, revision.number)
            && !in_force.is_some_and(|in_force| has_same_content(revision, in_force))
    });
    found.map(|revision| revision.number).ok_or_else(|| {
        let message = format!("{name} has no other revision that ran");
        let hint =
            format!("`jaco history {name}` lists its revisions; `--to` restores any of them");
        ApiError::new(ErrorCode::NoPreviousRevision, message).with("hint", hint)
    })
}

/// Returns whether the rollout of a revision failed, or was overtaken before it had ended.
fn has_failed(state: &State, deployment: &Deployment, number: u64) -> bool {
    let is_restored = state
        .active_revision(&deployment.name)
        .is_some_and(|r| matches!(r.origin, RevisionOrigin::AutoRollback(_)));
    // The rollout of an automatic rollback begins at the revision that failed.
    let rollout = deployment.rollout.as_ref().filter(|_| !is_restored);
    let unfinished = rollout.map(|rollout| match rollout.phase {
        RolloutPhase::Completed => rollout.from + 1..rollout.to,
        _ => rollout.from + 1..rollout.to + 1,
    });
    was_rolled_back(state, &deployment.name, number)
        || unfinished.is_some_and(|range| range.contains(&number))
}

#[cfg(test)]
mod tests {
    use jaco_model::model::ReplicaState;
    use jaco_raft::testing::world::{World, name, service};
    use jaco_state::command::{Command, Outcome, ScaleDeployment};

    use super::*;
    use crate::admission::{rollback, tests::deployer};

    /// Applies an image to `shop/web` and lets everything settle. The replicas of a broken image fail.
    fn apply(world: &mut World, image: &str, broken: &[&str]) {
        world.deploy("shop", &[("web", service(1), image)]);
        world.settle(broken);
        if !broken.is_empty() {
            let failed = world.state().replicas().next_back().unwrap().id.to_string();
            world.enter(&failed, ReplicaState::Failed, "exited with code 1");
            world.settle(broken);
        }
    }

    /// Rolls back without a revision. Returns the revision that was restored, or the code of the error.
    fn roll_back(world: &mut World) -> Result<u64, ErrorCode> {
        let command = rollback(world.state(), &deployer(), name("shop"), None);
        let outcome = world.command(command.map_err(|error| error.code)?);
        world.settle(&[]);
        let Outcome::RolledBack { restored, .. } = outcome else { panic!("{outcome:?}") };
        Ok(restored)
    }

    #[test]
    fn a_rollback_after_an_automatic_one_skips_the_revision_that_failed() {
        let mut world = World::with_health_checks(&["a"]);
        apply(&mut world, "web:1", &[]);
        assert_eq!(roll_back(&mut world), Err(ErrorCode::NoPreviousRevision));
        apply(&mut world, "web:bad", &["web:bad"]);
        let in_force = world.state().active_revision(&name("shop")).unwrap().clone();
        assert_eq!(in_force.origin, RevisionOrigin::AutoRollback(1), "{}", world.transcript());
        assert_eq!(roll_back(&mut world), Err(ErrorCode::NoPreviousRevision), "nothing else ran");

        apply(&mut world, "web:2", &[]);
        apply(&mut world, "web:worse", &["web:worse"]);
        // Revision 4 is `web:2` and in force again as 6; 5 failed, and 3 is `web:1`.
        assert_eq!(roll_back(&mut world), Ok(3));
        assert_eq!(roll_back(&mut world), Ok(6), "and back again");
    }

    fn scale(world: &mut World, count: u32) {
        let replicas = [(name("web"), count)].into();
        let scale = ScaleDeployment { deployment: name("shop"), replicas };
        let outcome = world.command(Command::ScaleDeployment(scale));
        assert!(matches!(outcome, Outcome::Revision { changed: true, .. }), "{outcome:?}");
        world.settle(&[]);
    }

    #[test]
    fn a_rollback_undoes_a_scaling_and_the_version_before_many_stays() {
        let mut world = World::with_health_checks(&["a"]);
        for image in ["web:1", "web:2"] {
            apply(&mut world, image, &[]);
        }
        for count in 2..20 {
            scale(&mut world, count);
        }
        assert_eq!(roll_back(&mut world), Ok(19));
        assert_eq!(world.planned("shop", "web").unwrap().schedule.replicas, 18);
        let first = world.state().stored_revision(&name("shop"), 1).unwrap();
        assert!(first.services.values().all(|service| service.schedule.image == "web:1"));
    }

    #[test]
    fn scalings_do_not_hide_that_a_revision_has_failed() {
        let mut world = World::with_health_checks(&["a"]);
        apply(&mut world, "web:1", &[]);
        apply(&mut world, "web:bad", &["web:bad"]);
        for count in 2..20 {
            scale(&mut world, count);
        }
        let deployment = world.state().deployment(&name("shop")).unwrap();
        assert!(has_failed(world.state(), deployment, 2), "{}", world.transcript());
    }

    /// Returns the images that stay on the nodes.
    fn kept_images(world: &World) -> Vec<String> {
        let deployment = world.state().deployment(&name("shop")).unwrap();
        let image = |service: &StoredService| service.schedule.image.clone();
        let revisions = revisions_with_images(world.state(), deployment, image);
        let services = revisions.iter().flat_map(|revision| revision.services.values());
        let images: BTreeSet<_> = services.map(|service| service.schedule.image.clone()).collect();
        images.into_iter().collect()
    }

    #[test]
    fn the_images_of_the_last_three_versions_that_ran_stay() {
        let mut world = World::with_health_checks(&["a"]);
        for image in ["web:1", "web:2", "web:3", "web:4"] {
            apply(&mut world, image, &[]);
        }
        assert_eq!(kept_images(&world), ["web:2", "web:3", "web:4"]);
        for bad in ["web:bad1", "web:bad2", "web:bad3"] {
            apply(&mut world, bad, &[bad]);
        }
        let kept = kept_images(&world);
        for image in ["web:2", "web:3", "web:4"] {
            assert!(kept.contains(&image.to_owned()), "{kept:?}\n{}", world.transcript());
        }
        assert!(!kept.contains(&"web:bad1".to_owned()), "{kept:?}");
        assert_eq!(roll_back(&mut world), Ok(3), "its image is still there");
    }
}
