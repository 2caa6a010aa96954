//! Builds the policies of a node's routes from their options, and from the maintenance and the
//! pages of their deployments. Pure.

use std::collections::BTreeMap;

use bytes::Bytes;
use jaco_ingress::route::{AuthEndpoint, PassthroughTarget, RoutePolicy};
use jaco_model::model::{DEFAULT_PAGE, DeploymentName, MAINTENANCE_PAGE};
use jaco_state::assignment::{Entrance, RouteFrontend, ServedFrontends};

use super::routes::{convert_proxy_protocol, list_reachable};

/// Builds the policies of the routes of one configuration.
pub(super) struct PolicyBuilder<'a> {
    served: &'a ServedFrontends,
    meshed: bool,
    /// A policy with only the pages of each deployment. Its routes share their bytes.
    with_pages: BTreeMap<&'a DeploymentName, RoutePolicy>,
}

impl<'a> PolicyBuilder<'a> {
    pub(super) fn new(served: &'a ServedFrontends, meshed: bool) -> Self {
        let pages = served.extras.pages.iter();
        let with_pages = pages.map(|(name, pages)| (name, convert_pages(pages))).collect();
        Self { served, meshed, with_pages }
    }

    /// Returns the policy of a route, without its users.
    pub(super) fn build(&self, route: &RouteFrontend) -> RoutePolicy {
        let extras = &self.served.extras;
        let options = &route.spec.options;
        let reachable = |backends: Option<&Vec<_>>| {
            list_reachable(self.served, backends.map_or(&[], Vec::as_slice), self.meshed)
        };

        let mut policy = self.with_pages.get(&route.deployment).cloned().unwrap_or_default();
        policy.exact_path = options.exact_path;
        policy.literal_path.clone_from(&options.literal_path);
        policy.upstream_tls = options.upstream_tls;
        policy.cors.clone_from(&options.cors);
        policy.forward_password = options.forward_password;
        policy.login_url.clone_from(&options.login_url);
        policy.allow_preflight = options.allow_preflight;
        policy.maintenance = extras.maintenance.get(&route.deployment).cloned();
        policy.auth = options.auth.as_ref().map(|auth| AuthEndpoint {
            upstreams: reachable(extras.auth.get(&Entrance::from_route(&route.spec))),
            path: auth.path.clone(),
            copy_headers: auth.copy_headers.iter().filter_map(|name| name.parse().ok()).collect(),
            except: auth.except.clone(),
        });
        policy.passthrough = options.passthrough.as_ref().map(|to| PassthroughTarget {
            upstreams: reachable(extras.tls.get(&route.spec.domain)),
            proxy_header: to.proxy_protocol.map(convert_proxy_protocol),
            redirects_http: to.redirects_http,
        });
        policy
    }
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
