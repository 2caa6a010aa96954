//! Warns about applies and rollbacks after which an address admits more clients.

use jaco_manifest::Diagnostic;
use jaco_model::model::{DeploymentName, RouteDefinition};
use jaco_state::{
    command::{ApplyDeployment, Command},
    state::{State, WeakenedAddress, list_weakened_addresses},
};

/// Warns about the guarded routes that an apply removes, although their service stays reachable at
/// that address. Its differences show all other changes of guards.
pub(super) fn warn_about_removed_guards(state: &State, apply: &ApplyDeployment) -> Vec<Diagnostic> {
    let warn = |address: WeakenedAddress| {
        let message = format!("a route is removed, and a broader one now serves {address}");
        let hint = "keep the route, or add its guards to the broader one";
        Diagnostic::of_cluster(message, Some(hint.to_owned()))
    };
    let weakened = list_weakened(state, &apply.deployment, &apply.routes).into_iter();
    weakened.filter(|address| address.has_lost_route).map(warn).collect()
}

/// Warns about the guards that a rollback removes.
pub(crate) fn warn_about_restored_routes(state: &State, command: &Command) -> Vec<Diagnostic> {
    let Command::RollbackDeployment(rollback) = command else { return Vec::new() };
    let name = &rollback.deployment;
    let restored = rollback.to.and_then(|number| state.stored_revision(name, number));
    let Some(restored) = restored else { return Vec::new() };

    let warn = |address| {
        let message = format!("revision {} admits more clients to {address}", restored.number);
        let hint =
            format!("`jaco maintenance {name} on` closes it until you apply the guard again");
        Diagnostic::of_cluster(message, Some(hint))
    };
    list_weakened(state, name, &restored.routes).into_iter().map(warn).collect()
}

fn list_weakened(
    state: &State,
    deployment: &DeploymentName,
    routes: &[RouteDefinition],
) -> Vec<WeakenedAddress> {
    let active = state.active_revision(deployment);
    active.map(|active| list_weakened_addresses(&active.routes, routes)).unwrap_or_default()
}
