//! Builds the policies of a node's routes from their options, and from the maintenance and the pages of their deployments. Pure.

use std::collections::BTreeMap;

use bytes::Bytes;
use jaco_ingress::{
    IngressConfig,
    route::{AuthEndpoint, PassthroughTarget, RoutePolicies, RoutePolicy},
};
use jaco_model::model::{DEFAULT_PAGE, MAINTENANCE_PAGE, PasswordScheme};
use jaco_state::assignment::{Entrance, ServedFrontends};

use super::routes::{convert_proxy_protocol, list_reachable};

/// Returns the policies for a configuration that was built from `served`, and moves its hashed passwords into them.
pub(super) fn build_policies(
    served: &ServedFrontends,
    config: &mut IngressConfig,
    meshed: bool,
) -> RoutePolicies {
    let with_pages: BTreeMap<_, _> =
        served.extras.pages.iter().map(|(name, pages)| (name, convert_pages(pages))).collect();
    let reachable = |backends: Option<&Vec<_>>| {
        list_reachable(served, backends.map_or(&[], Vec::as_slice), meshed)
    };
    let policies = served.frontends.routes.iter().zip(&mut config.routes).map(|(front, route)| {
        let mut policy = with_pages.get(&route.deployment).cloned().unwrap_or_default();
        let options = &front.spec.options;
        policy.exact_path = options.exact_path;
        policy.literal_path.clone_from(&options.literal_path);
        policy.upstream_tls = options.upstream_tls;
        policy.cors.clone_from(&options.cors);
        policy.forward_password = options.forward_password;
        policy.login_url.clone_from(&options.login_url);
        policy.allow_preflight = options.allow_preflight;
        policy.maintenance = served.extras.maintenance.get(&route.deployment).cloned();
        if let Some(users) = &mut route.options.basic_auth {
            policy.hashed_users.extend(
                users.extract_if(.., |user| PasswordScheme::from_hash(&user.password).is_some()),
            );
        }
        policy.auth = options.auth.as_ref().map(|auth| AuthEndpoint {
            upstreams: reachable(served.extras.auth.get(&Entrance::from_route(&front.spec))),
            path: auth.path.clone(),
            copy_headers: auth.copy_headers.iter().filter_map(|name| name.parse().ok()).collect(),
            except: auth.except.clone(),
        });
        policy.passthrough = options.passthrough.as_ref().map(|to| PassthroughTarget {
            upstreams: reachable(served.extras.tls.get(&route.domain)),
            proxy_header: to.proxy_protocol.map(convert_proxy_protocol),
            redirects_http: to.redirects_http,
        });
        ((route.domain.clone(), route.path.clone()), policy)
    });
    // A deployment that is being deleted may have the same route as its successor. The ingress serves the first.
    let mut policies: RoutePolicies = policies.rev().collect();
    policies.retain(|_, policy| *policy != RoutePolicy::default());
    policies
}

fn convert_pages(pages: &BTreeMap<String, String>) -> RoutePolicy {
    let mut policy = RoutePolicy::default();
    for (name, html) in pages {
        let html = Bytes::from(html.clone());
        match name.as_str() {
            MAINTENANCE_PAGE => policy.maintenance_page = Some(html),
            DEFAULT_PAGE => policy.error_pages.extend([(None, html)]),
            status => policy.error_pages.extend(status.parse().map(|status| (Some(status), html))),
        }
    }
    policy
}
