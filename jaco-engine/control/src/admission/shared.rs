//! Checks a manifest against other deployments: shared networks and routes.

use jaco_manifest::Diagnostic;
use jaco_model::{
    error::{ApiError, ErrorCode},
    model::{
        AnonymousPolicies, DeploymentDefinition, FailoverPolicy, Feature, NetworkName,
        PasswordScheme, ServiceDefinition, UpdateRules,
    },
};
use jaco_state::state::State;

use super::OUTDATED_NODES_HINT;

/// Warns about services of a manifest that have the same name as another in a shared network.
pub(super) fn find_duplicate_names(
    state: &State,
    document: &DeploymentDefinition,
) -> Vec<Diagnostic> {
    let mut found = Vec::new();
    let shared =
        document.networks.iter().filter_map(|(own, spec)| Some((own, spec.shared_name()?)));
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

/// Refuses a manifest that nodes of an earlier version would misread, as long as there are such nodes.
///
/// # Errors
/// `version_mismatch`, or `validation_failed` if there are too few nodes for a failover.
pub(super) fn refuse_unknown_to_members(
    state: &State,
    document: &DeploymentDefinition,
) -> Result<(), ApiError> {
    let is_shared = document.networks.values().any(|spec| spec.shared_name().is_some());
    let has_contents = document.services.values().any(|(s, _)| s.contents().next().is_some());
    let has_copies =
        document.services.values().any(|(schedule, _)| !schedule.copy_policies.is_empty());
    let schedules = || document.services.values().map(|(schedule, _)| schedule);
    let policies = || schedules().flat_map(ServiceDefinition::list_policies);
    let has_new_rules = policies().any(|policy| policy.is_disposable)
        || schedules().any(|schedule| schedule.anonymous_policies != AnonymousPolicies::default());
    let mut active = state
        .active_revision(&document.deployment)
        .into_iter()
        .flat_map(|r| r.services.values())
        .flat_map(|s| s.schedule.list_policies());
    // A cluster that has lost a node must still take updates.
    if state.nodes().count() < FailoverPolicy::MIN_NODES
        && policies().any(|p| p.failover.is_some())
        && active.all(|p| p.failover.is_none())
    {
        let message =
            "`failover` needs three nodes or more, so that a majority outlives the volume's node";
        return Err(ApiError::new(ErrorCode::ValidationFailed, message)
            .with("hint", "add nodes, or use only `copy`"));
    }
    let has_extras = document.routes.iter().map(|route| &route.options).any(|options| {
        options.auth.is_some()
            || options.allow_preflight
            || options.exact_path
            || options.passthrough.is_some()
            || options
                .basic_auth
                .values()
                .any(|password| PasswordScheme::from_hash(&password.0).is_some())
    });
    let has_checks = document.routes.iter().any(|route| route.options.check.is_some())
        || schedules().any(|schedule| schedule.ignores_requests);
    let mut backups = policies().filter_map(|policy| policy.backup.as_ref());
    let has_time_zone = backups.any(|backup| backup.timezone.is_some());
    let has_updates = policies().any(|policy| policy.skips_safety_points)
        || schedules().any(|schedule| schedule.updates != UpdateRules::default());
    let needs = [
        (has_updates, Feature::Updates, "`updates` or `safety_point`"),
        (has_time_zone, Feature::BackupTimeZones, "`timezone` for backups"),
        (has_checks, Feature::RequestChecks, "`check` or `watch_requests`"),
        (has_extras, Feature::ExtendedIngress, "all options of these routes"),
        (is_shared, Feature::SharedNetworksAndFiles, "networks that deployments share"),
        (has_contents, Feature::SharedNetworksAndFiles, "files of manifests"),
        (has_copies, Feature::VolumeTransfers, "copies of volumes"),
        (
            has_new_rules,
            Feature::WholeApplicationFailover,
            "`disposable`, rules for anonymous volumes or `failover` for a deployment",
        ),
    ];
    needs
        .iter()
        .filter(|(is_used, ..)| *is_used)
        .try_for_each(|(_, feature, what)| require_feature(state, *feature, what))
}

/// Fails with `version_mismatch` unless all nodes support a feature.
pub(crate) fn require_feature(state: &State, feature: Feature, what: &str) -> Result<(), ApiError> {
    if state.supports(feature) {
        return Ok(());
    }
    let message = format!("some nodes run a version that does not support {what}");
    Err(ApiError::new(ErrorCode::VersionMismatch, message).with("hint", OUTDATED_NODES_HINT))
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

    #[test]
    fn what_earlier_members_would_misread_waits_until_all_are_upgraded() {
        let mut world = world(&["a", "b"]);
        world.set_node("b", |row| row.facts.version = "0.1.0".to_owned());
        let text = "services: {web: {image: 'web:1'}}\nnetworks: {default: {external: true, name: proxy}}\n";
        let refused = apply_named("shop", &world, &deployer(), &compose(text)).unwrap_err();
        assert_eq!(refused.code, ErrorCode::VersionMismatch);
        let plain = compose("services: {web: {image: 'web:1'}}\n");
        apply_named("shop", &world, &deployer(), &plain).unwrap();
    }

    #[test]
    fn a_time_zone_for_backups_waits_for_members_that_would_use_utc() {
        let jaco = "deployment: shop\n\
            volumes: {data: {backup: {schedule: '@daily', timezone: Asia/Tokyo}}}\n";
        let jaco = Source { name: "jaco.yaml".to_owned(), text: jaco.to_owned() };
        let text = "services: {db: {image: 'db:1', volumes: ['data:/data']}}\nvolumes: {data: {}}";
        let document = jaco_manifest::read_storage(&jaco, &compose(text), None);
        let document = document.unwrap().0.document;

        let mut world = world(&["a", "b"]);
        refuse_unknown_to_members(world.state(), &document).unwrap();
        world.set_node("b", |row| row.facts.version = "0.1.2".to_owned());
        let refused = refuse_unknown_to_members(world.state(), &document).unwrap_err();
        assert!(refused.message.contains("`timezone`"), "{refused}");
    }
}
