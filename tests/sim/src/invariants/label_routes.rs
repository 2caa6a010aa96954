//! Checks that a route from labels always has its password, and that the cluster reports a problem
//! exactly while that is not the password in `traefik_config`.

use std::sync::Arc;

use jaco_model::model::{DeploymentPhase, Digest, ProblemKind, Timestamp};
use jaco_state::{state::State, summary::problems::find_symptoms};

use super::{Broken, Invariant};
use crate::{
    scenario::{Deployment, Operation},
    world::{World, manifest::traefik_config},
};

#[derive(Default)]
pub(super) struct LabelRoutes {
    checked: Option<Arc<State>>,
}

impl Invariant for LabelRoutes {
    fn name(&self) -> &'static str {
        "a route has the current guard, or a problem says so"
    }

    fn needs_replay(&self) -> bool {
        false
    }

    fn look(&mut self, world: &World) -> Result<(), Broken> {
        let state = world.newest_state();
        if self.checked.as_ref().is_some_and(|checked| Arc::ptr_eq(checked, &state)) {
            return Ok(());
        }
        check(self.checked.insert(state), world.site.now())
    }
}

fn check(state: &State, now: Timestamp) -> Result<(), Broken> {
    let name = Deployment::Wiki.name().parse().expect("our names are valid");
    let Some(revision) = state.active_revision(&name) else { return Ok(()) };
    let routes = revision.routes.iter();
    let users: Vec<_> = routes.flat_map(|route| route.options.basic_auth.keys()).collect();
    let [user] = users[..] else {
        return Err(format!("revision {} of {name} admits {users:?}", revision.number));
    };

    let is_current =
        |user: &&str| Digest::of(traefik_config(user).as_bytes()) == state.traefik_config_digest();
    let current = Operation::USERS.into_iter().find(is_current);
    let is_running = state.deployment(&name).is_some_and(|d| d.phase == DeploymentPhase::Running);
    let is_outdated = is_running && current != Some(user.as_str());

    let symptoms = find_symptoms(state, now);
    let is_reported =
        symptoms.iter().any(|symptom| symptom.problem.kind == ProblemKind::RoutesOutdated);
    if is_reported == is_outdated {
        return Ok(());
    }
    let report = if is_reported { "a problem" } else { "no problem" };
    Err(format!("{name} admits {user}, the setting admits {current:?}, and there is {report}"))
}
