//! Checks a manifest against other deployments: shared networks and routes.

use jaco_manifest::Diagnostic;
use jaco_model::{
    error::{ApiError, ErrorCode},
    model::{DeploymentDefinition, FailoverPolicy, NetworkName},
};
use jaco_state::state::State;

/// Warns about services of a manifest that have the same name as another in a shared network.
pub(super) fn find_duplicate_names(
    state: &State,
    document: &DeploymentDefinition,
) -> Vec<Diagnostic> {
    let mut found = Vec::new();
    let shared =
        document.networks.iter().filter_map(|(key, spec)| Some((key, spec.shared_name()?)));
    for (own, shared) in shared {
        for other in state.deployments().filter(|other| other.name != document.deployment) {
            let Some(revision) = state.active_revision(&other.name) else { continue };
            let is_same = |theirs: &NetworkName| {
                revision.networks.get(theirs).and_then(|spec| spec.shared_name()).as_ref()
                    == Some(&shared)
            };
            let services =
                document.services.iter().filter(|(_, (s, _))| s.own_networks().any(|n| n == own));
            let duplicates = services.filter(|(name, _)| {
                let theirs = revision.services.get(*name);
                theirs.is_some_and(|theirs| theirs.schedule.own_networks().any(is_same))
            });
            found.extend(duplicates.map(|(name, _)| {
                let message = format!(
                    "deployment {} has a service {name} in the network {shared} too: \
                     here, `{name}` resolves to the service of this deployment",
                    other.name
                );
                Diagnostic::of_cluster(
                    message,
                    Some(format!("`{name}.{}` resolves to the other", other.name)),
                )
            }));
        }
    }
    found
}

/// Refuses to turn on `failover` in a cluster that is too small for it.
///
/// # Errors
/// `validation_failed`.
pub(super) fn refuse_failover_without_majority(
    state: &State,
    document: &DeploymentDefinition,
) -> Result<(), ApiError> {
    let mut requested =
        document.services.values().flat_map(|(schedule, _)| schedule.list_policies());
    let mut active = state
        .active_revision(&document.deployment)
        .into_iter()
        .flat_map(|revision| revision.services.values())
        .flat_map(|service| service.schedule.list_policies());

    // A cluster that has lost a node must still take updates.
    if state.nodes().count() < FailoverPolicy::MIN_NODES
        && requested.any(|policy| policy.failover.is_some())
        && active.all(|policy| policy.failover.is_none())
    {
        let message =
            "`failover` needs three nodes or more, so that a majority outlives the volume's node";
        return Err(ApiError::new(ErrorCode::ValidationFailed, message)
            .with("hint", "add nodes, or use only `copy`"));
    }
    Ok(())
}

/// Refuses a route that another deployment has. Sharing its domain would not help.
///
/// # Errors
/// `route_conflict`, with the name of the other deployment.
pub(super) fn refuse_taken_routes(
    state: &State,
    document: &DeploymentDefinition,
) -> Result<(), ApiError> {
    let taken = document.routes.iter().find_map(|route| {
        let owner =
            state.route_owner(&route.domain, &route.path).filter(|o| **o != document.deployment)?;
        Some((route, owner))
    });
    let Some((route, owner)) = taken else { return Ok(()) };
    if !route.domain.is_empty() {
        let shown = format!("{}{}", route.domain, route.path);
        let message = format!("route {shown} belongs to deployment {owner}");
        return Err(ApiError::new(ErrorCode::RouteConflict, message)
            .with("route", shown)
            .with("owner", owner));
    }
    let message = format!(
        "deployment {owner} already serves every domain on ports 80 and 443, so {} cannot",
        route.service
    );
    let hint = format!(
        "name a domain under `routes` in jaco.yaml: `{{domain: …, service: {}}}`",
        route.service
    );
    Err(ApiError::new(ErrorCode::RouteConflict, message).with("owner", owner).with("hint", hint))
}

#[cfg(test)]
mod tests {
    use jaco_manifest::Source;

    use super::*;
    use crate::admission::tests::{apply_named, deployer, world};

    fn compose(text: &str) -> Source {
        Source { name: "compose.yml".to_owned(), text: text.to_owned() }
    }

    #[test]
    fn a_namesake_in_a_shared_network_is_told_with_the_name_that_leads_to_it() {
        let mut world = world(&["a"]);
        let text = "services: {web: {image: 'web:1', networks: [NET]}}\nnetworks: {NET: {external: true, name: proxy}}\n";
        let first =
            apply_named("blog", &world, &deployer(), &compose(&text.replace("NET", "edge")));
        let first = first.unwrap();
        assert_eq!(first.warnings, []);
        world.command(first.into_command());
        let second =
            apply_named("shop", &world, &deployer(), &compose(&text.replace("NET", "front")));
        let second = second.unwrap();
        let [warning] = &second.warnings[..] else { panic!("{:?}", second.warnings) };
        assert!(warning.message.contains("deployment blog has a service web in the network proxy"));
        assert_eq!(warning.hint.as_deref(), Some("`web.blog` resolves to the other"));
    }

    #[test]
    fn a_second_deployment_at_port_80_is_told_whose_it_is() {
        let mut world = world(&["a"]);
        let text = compose("services: {web: {image: 'web:1', ports: ['80:80']}}\n");
        world.command(apply_named("blog", &world, &deployer(), &text).unwrap().into_command());
        apply_named("blog", &world, &deployer(), &text).unwrap();
        let refused = apply_named("shop", &world, &deployer(), &text).unwrap_err();
        assert_eq!(refused.code, ErrorCode::RouteConflict);
        assert!(refused.message.contains("deployment blog"), "{refused}");
        assert!(refused.hint().is_some_and(|hint| hint.contains("name a domain")), "{refused:?}");
    }
}
