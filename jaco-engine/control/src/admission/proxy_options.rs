//! Keeps the route options of [`Feature::ProxyOptions`] from nodes that would ignore them.

use jaco_api::{
    error::ApiError,
    manifest::Diagnostic,
    model::{DeploymentDefinition, Feature, Password, RouteSettings},
};

use super::shared::require_feature;
use crate::state::State;

const APPLY_AGAIN_HINT: &str = "finish the upgrade, and apply the deployment again";

/// Refuses the options while a node lacks them. Routes from labels lose `literal_path` and
/// `forward_password` instead, with a warning: earlier versions translated the same labels without
/// these options, and their files must still apply.
///
/// `written` has the options of the routes that jaco.yaml lists itself.
///
/// # Errors
/// `version_mismatch`.
pub(super) fn adapt_to_members(
    state: &State,
    document: &mut DeploymentDefinition,
    written: &[RouteSettings<Password>],
) -> Result<Vec<Diagnostic>, ApiError> {
    if state.supports(Feature::ProxyOptions) {
        return Ok(Vec::new());
    }

    let all = || document.routes.iter().map(|route| &route.options);
    for (is_used, what) in [
        (all().any(|options| options.upstream_tls), "`protocol: https`"),
        (all().any(|options| options.cors.is_some()), "`cors`"),
        (all().any(|options| options.login_url.is_some()), "`login_url`"),
        (written.iter().any(|options| options.literal_path.is_some()), "`literal_path`"),
        (written.iter().any(|options| options.forward_password), "`forward_password`"),
    ] {
        if is_used {
            require_feature(state, Feature::ProxyOptions, what)?;
        }
    }

    let mut effects = Vec::new();
    for route in &mut document.routes {
        let url = route.url();
        if let Some(literal) = route.options.literal_path.take() {
            let difference = describe_difference(&route.path, &literal, &route.options);
            effects.push(format!("the route {url} {difference}"));
        }
        if std::mem::take(&mut route.options.forward_password) {
            let service = &route.service;
            effects.push(format!("the route {url} does not forward `Authorization` to {service}"));
        }
    }

    let warn = |effect| {
        let message = format!("until all nodes are upgraded, {effect}");
        Diagnostic::of_cluster(message, Some(APPLY_AGAIN_HINT.to_owned()))
    };
    Ok(effects.into_iter().map(warn).collect())
}

/// Says which requests a route matches differently without its literal path.
fn describe_difference(path: &str, literal: &str, options: &RouteSettings<Password>) -> String {
    if literal != path {
        format!("also matches {path}, without the final slash")
    } else if options.exact_path {
        format!("also matches {path}/")
    } else if options.list_guards().is_empty() {
        format!("does not match paths such as {path}.php or {path}x")
    } else {
        format!("neither matches nor guards paths such as {path}.php or {path}x")
    }
}

#[cfg(test)]
mod tests {
    use jaco_api::{error::ErrorCode, manifest::Source};

    use super::*;
    use crate::{
        admission::{
            AdmittedManifest, admit_manifest,
            tests::{deployer, world},
        },
        seal::Keyring,
        testing::world::World,
    };

    fn mixed_world() -> World {
        let mut world = world(&["a", "b"]);
        world.set_node("b", |row| row.facts.version = "0.1.2".to_owned());
        world
    }

    fn admit(world: &World, jaco: &str, labels: &str) -> Result<AdmittedManifest, ApiError> {
        let jaco =
            Source { name: "jaco.yaml".to_owned(), text: format!("deployment: shop\n{jaco}") };
        let text = format!("services: {{web: {{image: 'web:1', labels: [{labels}]}}}}");
        let compose = Source { name: "compose.yml".to_owned(), text };
        admit_manifest(world.state(), &deployer(), &Keyring::ephemeral(), &jaco, &compose)
    }

    fn route_with(keys: &str) -> String {
        format!("routes: [{{domain: shop.example, service: web, port: 80, {keys}}}]")
    }

    #[test]
    fn options_in_jaco_yaml_wait_until_all_nodes_are_upgraded() {
        for (keys, named) in [
            ("protocol: https", "protocol: https"),
            ("cors: {origins: '*'}", "cors"),
            ("auth: {service: web, port: 1, path: /, login_url: 'https://a.test'}", "login_url"),
            ("path: /admin, literal_path: true", "literal_path"),
            ("basic_auth: {ann: a}, forward_password: true", "forward_password"),
        ] {
            let refused = admit(&mixed_world(), &route_with(keys), "").unwrap_err();
            assert_eq!(refused.code, ErrorCode::VersionMismatch, "{keys}");
            assert!(refused.message.contains(named), "{refused}");

            let admitted = admit(&world(&["a"]), &route_with(keys), "").unwrap();
            assert_eq!(admitted.warnings, []);
        }
    }

    #[test]
    fn routes_from_labels_lose_what_earlier_versions_did_without() {
        let keys = "path: /admin, literal_path: true, basic_auth: {ann: a}, forward_password: true";
        let complete = admit(&world(&["a"]), &route_with(keys), "").unwrap().document;

        let mut document = complete.clone();
        assert_eq!(adapt_to_members(world(&["a"]).state(), &mut document, &[]).unwrap(), []);
        assert_eq!(document, complete);

        let warnings = adapt_to_members(mixed_world().state(), &mut document, &[]).unwrap();
        let released = route_with("path: /admin, basic_auth: {ann: a}");
        assert_eq!(document, admit(&mixed_world(), &released, "").unwrap().document);
        let [path, password] = &warnings[..] else { panic!("{warnings:?}") };
        assert!(path.message.contains("nor guards paths such as /admin.php"), "{path:?}");
        assert!(password.message.contains("`Authorization` to web"), "{password:?}");
    }

    #[test]
    fn labels_that_an_earlier_version_applied_still_apply_during_its_upgrade() {
        let labels = "'traefik.enable=true', \
            'traefik.http.routers.web.rule=Host(`shop.example`) && PathPrefix(`/admin`)', \
            'traefik.http.routers.web.middlewares=lock', \
            'traefik.http.middlewares.lock.basicauth.users=ann:{SHA}/vNB+F2HQ559kaLUZbmHHvZrXpg=', \
            'traefik.http.services.web.loadbalancer.server.port=80'";
        let admitted = admit(&mixed_world(), "routes_from_labels: traefik", labels).unwrap();

        let options = &admitted.command().routes[0].options;
        assert!(options.literal_path.is_none() && !options.forward_password);
        assert!(options.basic_auth.contains_key("ann"));
    }
}
