//! Keeps the route options of [`Feature::ProxyOptions`] from nodes that would ignore them.

use std::fmt;

use jaco_manifest::Diagnostic;
use jaco_model::{
    error::ApiError,
    model::{DeploymentDefinition, Feature, Password, RouteDefinition, RouteOptions},
};
use jaco_state::state::{State, has_guards_of};

use super::shared::require_feature;

const APPLY_AGAIN_HINT: &str = "finish the upgrade, and apply the deployment again";

/// Refuses the options while a node lacks them. Routes from labels lose `literal_path` and
/// `forward_password` instead, with a warning: earlier versions translated the same labels without
/// these options, and their files must still apply, unless requests would then escape a guard.
///
/// `written` has the options of the routes that jaco.yaml lists itself.
///
/// # Errors
/// `version_mismatch`.
pub(super) fn adapt_to_members(
    state: &State,
    document: &mut DeploymentDefinition,
    written: &[RouteOptions<Password>],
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

    for route in &document.routes {
        if let Some(example) = find_unguarded_path(state, document, route) {
            let what = format!("Traefik's paths, so {}{example} would lose a guard", route.domain);
            require_feature(state, Feature::ProxyOptions, &what)?;
        }
    }

    let mut effects = Vec::new();
    for route in &mut document.routes {
        let url = route.url();
        if let Some(literal) = route.options.literal_path.take() {
            let difference = PathDifference::of(&route.path, &literal, &route.options);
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

/// The requests that a route matches differently without its literal path.
enum PathDifference {
    /// It takes this path from a shorter prefix.
    Gains(String),
    /// It leaves paths like this one to a shorter prefix.
    Loses(String),
}

impl PathDifference {
    fn of(path: &str, literal: &str, options: &RouteOptions<Password>) -> Self {
        if literal != path {
            Self::Gains(path.to_owned())
        } else if options.exact_path {
            Self::Gains(format!("{path}/"))
        } else {
            Self::Loses(format!("{path}.php"))
        }
    }
}

impl fmt::Display for PathDifference {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Gains(path) => write!(f, "also matches {path}"),
            Self::Loses(path) => write!(f, "does not match paths such as {path}"),
        }
    }
}

/// Returns a path that would be served with fewer guards if a route lost its literal path.
fn find_unguarded_path(
    state: &State,
    document: &DeploymentDefinition,
    route: &RouteDefinition<Password>,
) -> Option<String> {
    let options = &route.options;
    let literal = options.literal_path.as_ref()?;
    let encloses = |domain: &str, path: &str| {
        domain == route.domain && path != route.path && route.path.starts_with(path)
    };

    // The passwords of other deployments are encrypted, so their guards count as different ones.
    let mut own = document.routes.iter().filter(|outer| encloses(&outer.domain, &outer.path));
    let mut foreign = state.active_routes_of_domain(&route.domain).filter(|(owner, outer)| {
        **owner != document.deployment && encloses(&outer.domain, &outer.path)
    });
    match PathDifference::of(&route.path, literal, options) {
        PathDifference::Gains(path) => {
            let escapes = own.any(|outer| !is_as_strict(options, &outer.options))
                || foreign.any(|(_, outer)| is_guarded(&outer.options));
            escapes.then_some(path)
        }
        PathDifference::Loses(path) => {
            let escapes = own.any(|outer| !is_as_strict(&outer.options, options))
                || (is_guarded(options) && foreign.next().is_some());
            escapes.then_some(path)
        }
    }
}

/// Returns whether a route refuses every client that another one of its manifest refuses.
fn is_as_strict(own: &RouteOptions<Password>, other: &RouteOptions<Password>) -> bool {
    has_guards_of(own, other) && (other.basic_auth.is_empty() || own.basic_auth == other.basic_auth)
}

fn is_guarded<P>(options: &RouteOptions<P>) -> bool {
    !has_guards_of(&RouteOptions::<Password>::default(), options)
}

#[cfg(test)]
mod tests {
    use jaco_manifest::Source;
    use jaco_model::error::ErrorCode;
    use jaco_raft::testing::world::World;
    use jaco_state::seal::Keyring;

    use super::*;
    use crate::admission::{
        AdmittedManifest, admit_manifest,
        tests::{deployer, world},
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
        assert!(path.message.contains("not match paths such as /admin.php"), "{path:?}");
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

    /// Returns the labels of a router with a rule for the path, and with a password if `is_locked`.
    fn router(name: &str, path_rule: &str, is_locked: bool) -> String {
        let router = format!("traefik.http.routers.{name}");
        let mut labels = format!("'{router}.rule=Host(`shop.example`) && {path_rule}', ");
        if is_locked {
            labels.push_str(&format!("'{router}.middlewares=lock', "));
        }
        labels
    }

    fn admit_routers(world: &World, routers: &[String]) -> Result<AdmittedManifest, ApiError> {
        let shared = "'traefik.enable=true', \
            'traefik.http.middlewares.lock.basicauth.users=ann:{SHA}/vNB+F2HQ559kaLUZbmHHvZrXpg=', \
            'traefik.http.services.web.loadbalancer.server.port=80'";
        admit(world, "routes_from_labels: traefik", &(routers.concat() + shared))
    }

    #[test]
    fn labels_wait_for_the_upgrade_if_a_path_would_lose_its_guard() {
        for (rule, is_locked, is_site_locked, unguarded) in [
            ("PathPrefix(`/admin`)", true, false, Some("/admin.php")),
            ("PathPrefix(`/public/`)", false, true, Some("/public ")),
            ("Path(`/healthz`)", false, true, Some("/healthz/")),
            ("PathPrefix(`/admin`)", true, true, None),
            ("PathPrefix(`/admin/`)", true, false, None),
            ("PathPrefix(`/public`)", false, true, None),
        ] {
            let site = router("site", "PathPrefix(`/`)", is_site_locked);
            let routers = [site, router("part", rule, is_locked)];
            admit_routers(&world(&["a"]), &routers).unwrap();

            match (admit_routers(&mixed_world(), &routers), unguarded) {
                (Ok(_), None) => {}
                (Err(refused), Some(path)) => {
                    assert_eq!(refused.code, ErrorCode::VersionMismatch);
                    assert!(refused.message.contains(&format!("shop.example{path}")), "{refused}");
                }
                (result, _) => panic!("{rule}: {result:?}"),
            }
        }
    }

    #[test]
    fn a_guarded_path_does_not_fall_to_another_deployment_during_the_upgrade() {
        let mut world = mixed_world();
        let source = |text: &str| Source { name: "file".to_owned(), text: text.to_owned() };
        let jaco = source(&format!("deployment: blog\n{}", route_with("path: /")));
        let compose = source("services: {web: {image: 'web:1'}}");
        let keyring = Keyring::ephemeral();
        let blog = admit_manifest(world.state(), &deployer(), &keyring, &jaco, &compose).unwrap();
        world.command(blog.into_command());

        let locked = [router("part", "PathPrefix(`/admin`)", true)];
        let refused = admit_routers(&world, &locked).unwrap_err();
        assert_eq!(refused.code, ErrorCode::VersionMismatch, "{refused}");
    }
}
