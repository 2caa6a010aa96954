//! The configuration that is being served: its routing table, with the state that this node keeps for each route. It is
//! built and replaced as a whole.

use std::{collections::BTreeMap, sync::Arc};

use http::HeaderName;
use jaco_model::model::{DeploymentName, ServiceName, TlsMode};
use sha2::{Digest as _, Sha256};

use super::{
    request::access::AccessControl,
    stats::{CounterRegistry, RouteCounters, RouteKey},
    upstream::endpoint::{EndpointRegistry, UpstreamReplicas},
};
use crate::route::{
    IngressConfig, IngressRouteOptions, LeftOut, PrefixEnd, Route, RoutePolicy, Sticky, Table,
    find_cut_rest, normal,
};

/// A route with its state on this node. The fields that every request reads come first, so that they share a cache
/// line: with many routes, each request has to load it from memory.
#[derive(Debug)]
#[repr(C)]
pub(crate) struct LiveRoute {
    pub(super) counters: Arc<RouteCounters>,
    pub(super) replicas: UpstreamReplicas,
    pub(super) options: Arc<IngressRouteOptions>,
    pub(super) access: Arc<AccessControl>,
    /// All routes without a policy share one value, which therefore stays in the CPU cache.
    pub(super) policy: Arc<LivePolicy>,
    /// True if clients without TLS are redirected to HTTPS.
    pub(super) requires_https: bool,
    pub(super) has_certificate: bool,
    cookie: Option<Box<str>>,
    /// The path of the route in normalized form, without its last slash.
    pub(super) prefix: Box<str>,
    pub(super) deployment: DeploymentName,
    pub(super) service: ServiceName,
}

/// The policy of a route with its state on this node.
#[derive(Debug, Default)]
pub(super) struct LivePolicy {
    /// The rules, whose literal path is normalized.
    pub(super) rules: RoutePolicy,
    /// The headers that authentication sets on any route to the same service; absent if none of them has it.
    pub(super) identity_headers: Option<Vec<HeaderName>>,
    /// The route to the service that authenticates.
    pub(super) auth: Option<Arc<LiveRoute>>,
    pub(super) tls_replicas: Option<UpstreamReplicas>,
}

impl LivePolicy {
    fn new(
        route: &Route,
        identity_headers: Option<Vec<HeaderName>>,
        endpoints: &EndpointRegistry,
    ) -> Self {
        let mut rules = route.options.policy.clone();
        rules.literal_path = rules.literal_path.map(|path| normal(&path).into_owned());
        let auth = rules.auth.as_ref().map(|auth| {
            let OptionsCache { options, access } = OptionsCache::default();
            let replica = auth.upstreams.first().map(|upstream| &upstream.replica);
            Arc::new(LiveRoute {
                counters: Arc::default(),
                replicas: endpoints.replicas(&auth.upstreams, None),
                options,
                access,
                policy: Arc::default(),
                requires_https: false,
                has_certificate: false,
                cookie: None,
                prefix: Box::default(),
                deployment: replica.map_or(&route.deployment, |id| &id.deployment).clone(),
                service: replica.map_or(&route.service, |id| &id.service).clone(),
            })
        });
        let tls_replicas =
            rules.passthrough.as_ref().map(|to| endpoints.replicas(&to.upstreams, None));
        Self { rules, identity_headers, auth, tls_replicas }
    }
}

impl LiveRoute {
    /// Returns whether it matches a normalized path that begins with its prefix.
    fn matches(&self, path: &str, end: PrefixEnd) -> bool {
        let is_exact = self.policy.rules.exact_path;
        match self.literal_path() {
            Some(literal) if is_exact => path == literal,
            Some(literal) => path.starts_with(literal),
            None if is_exact => path.trim_end_matches('/') == &*self.prefix,
            None => end == PrefixEnd::SegmentBorder,
        }
    }

    pub(super) fn literal_path(&self) -> Option<&str> {
        self.policy.rules.literal_path.as_deref()
    }

    pub(super) fn has_upstream_tls(&self) -> bool {
        self.policy.rules.upstream_tls
    }

    pub(super) fn forwards_password(&self) -> bool {
        self.policy.rules.forward_password
    }

    /// Returns the `Path` of a cookie that browsers send with every request for this route.
    pub(super) fn cookie_path(&self) -> &str {
        // Browsers match whole segments, so a cookie for `/admin` would miss `/admin.php`.
        let path = match self.literal_path() {
            Some(literal) => literal.rsplit_once('/').map_or("", |(parent, _)| parent),
            None => &self.prefix,
        };
        if path.is_empty() { "/" } else { path }
    }

    /// Returns whether its service terminates TLS.
    pub(super) fn passes_tls(&self) -> bool {
        self.policy.tls_replicas.is_some()
    }

    /// Returns the name of the cookie that keeps clients on one replica, if the route uses one.
    pub(super) fn sticky_cookie(&self) -> Option<&str> {
        // The options are checked first, because they are already in the CPU cache.
        self.options.sticky.filter(|sticky| *sticky == Sticky::Cookie)?;
        self.cookie.as_deref()
    }
}

/// The current configuration.
#[derive(Debug)]
pub(super) struct LiveConfig {
    pub(super) config: Arc<IngressConfig>,
    /// True if any route passes TLS through.
    pub(super) passes_tls: bool,
    pub(super) table: Table<Arc<LiveRoute>>,
    /// All routes, for the work that concerns each of them.
    pub(super) routes: Vec<(RouteKey, Arc<LiveRoute>)>,
    /// The access state of routes with a rate limit. The next configuration continues with it.
    access: BTreeMap<RouteKey, Arc<AccessControl>>,
}

impl LiveConfig {
    pub(super) fn new() -> Self {
        let table = Table::compile([]).0;
        Self {
            config: Arc::default(),
            passes_tls: false,
            table,
            routes: Vec::new(),
            access: BTreeMap::new(),
        }
    }

    /// Returns the route for a host and a normalized path.
    pub(super) fn find_route(&self, host: &str, path: &str) -> Option<&Arc<LiveRoute>> {
        self.table.find_accepted(host, path, |route, end| route.matches(path, end))
    }

    /// Returns whether a path would have another route, or none, without its final slash.
    pub(super) fn depends_on_final_slash(
        &self,
        route: &Arc<LiveRoute>,
        host: &str,
        path: &str,
    ) -> bool {
        match path.strip_suffix('/') {
            None | Some("") => false,
            Some(bare) => {
                self.find_route(host, bare).is_none_or(|found| !Arc::ptr_eq(found, route))
            }
        }
    }

    /// Returns whether stripping a literal path would lead around another route to the same service,
    /// and so around its guards: `/appadmin` would reach the service as `/app/admin` does.
    pub(super) fn bypasses_other_route(
        &self,
        route: &Arc<LiveRoute>,
        host: &str,
        path: &str,
    ) -> bool {
        if route.literal_path().is_none() || !route.options.strip_path {
            return false;
        }
        let Some(rest) = find_cut_rest(path, &route.prefix) else { return false };

        self.find_route(host, &format!("{}/{rest}", route.prefix)).is_some_and(|other| {
            !Arc::ptr_eq(other, route)
                && other.deployment == route.deployment
                && other.service == route.service
        })
    }

    pub(super) fn from_config(
        config: IngressConfig,
        previous: &Self,
        endpoints: &EndpointRegistry,
        registry: &CounterRegistry,
    ) -> (Self, Vec<LeftOut>) {
        let mut limited = BTreeMap::new();
        let mut cache = OptionsCache::default();
        let no_policy = Arc::<LivePolicy>::default();
        let mut identities: BTreeMap<_, Vec<HeaderName>> = BTreeMap::new();
        for route in &config.routes {
            if let Some(auth) = &route.options.policy.auth {
                identities
                    .entry((&route.deployment, &route.service))
                    .or_default()
                    .extend(auth.copy_headers.clone());
            }
        }
        let mut build_route = |route: &Route| {
            let options = &route.options;
            let identity = identities.get(&(&route.deployment, &route.service));
            let policy = if options.policy == no_policy.rules && identity.is_none() {
                Arc::clone(&no_policy)
            } else {
                Arc::new(LivePolicy::new(route, identity.cloned(), endpoints))
            };
            let passthrough = options.policy.passthrough.as_ref();
            let key = RouteKey::from_route(route);
            let access = if options.rate_limit.is_some() {
                let kept = previous.access.get(&key).filter(|kept| kept.matches(options));
                let own = kept.map_or_else(|| Arc::new(AccessControl::new(options)), Arc::clone);
                limited.insert(key.clone(), Arc::clone(&own));
                own
            } else {
                cache.access(options)
            };
            Arc::new(LiveRoute {
                counters: registry.counters(&key),
                replicas: endpoints.replicas(&route.upstreams, options.sticky),
                options: cache.options(options),
                access,
                policy,
                requires_https: passthrough
                    .map_or(route.tls != TlsMode::Off && route.has_certificate, |to| {
                        to.redirects_http
                    }),
                has_certificate: route.has_certificate,
                cookie: (options.sticky == Some(Sticky::Cookie)).then(|| cookie_name(route)),
                prefix: normal(&route.path).trim_end_matches('/').into(),
                deployment: route.deployment.clone(),
                service: route.service.clone(),
            })
        };
        let routes: Vec<_> =
            config.routes.iter().map(|r| (RouteKey::from_route(r), build_route(r))).collect();
        let entries = routes.iter().map(|(key, live)| (&*key.domain, &*key.path, Arc::clone(live)));
        let (table, left_out) =
            Table::compile_with_literals(entries, |route| route.literal_path().is_some());
        let passes_tls = routes.iter().any(|(_, route)| route.passes_tls());
        let config = Arc::new(config);
        (Self { config, passes_tls, table, routes, access: limited }, left_out)
    }
}

/// Shares the options of the previous route with the next one if they are equal. Most routes have no options.
struct OptionsCache {
    options: Arc<IngressRouteOptions>,
    access: Arc<AccessControl>,
}

impl Default for OptionsCache {
    fn default() -> Self {
        let options = Arc::<IngressRouteOptions>::default();
        Self { access: Arc::new(AccessControl::new(&options)), options }
    }
}

impl OptionsCache {
    fn options(&mut self, requested: &IngressRouteOptions) -> Arc<IngressRouteOptions> {
        if *self.options != *requested {
            self.options = Arc::new(requested.clone());
        }
        Arc::clone(&self.options)
    }

    fn access(&mut self, requested: &IngressRouteOptions) -> Arc<AccessControl> {
        if !self.access.matches(requested) {
            self.access = Arc::new(AccessControl::new(requested));
        }
        Arc::clone(&self.access)
    }
}

fn cookie_name(route: &Route) -> Box<str> {
    let digest = Sha256::digest(format!("{}/{}", route.deployment, route.service));
    format!("jaco-{}", encode_hex(&digest[..4])).into()
}

pub(super) fn encode_hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::route::RateLimit;

    fn route(domain: &str, options: &IngressRouteOptions) -> Route {
        Route {
            domain: domain.to_owned(),
            path: "/".to_owned(),
            tls: TlsMode::Off,
            has_certificate: false,
            deployment: "shop".parse().expect("a deployment name"),
            service: "web".parse().expect("a service name"),
            upstreams: Vec::new(),
            options: options.clone(),
        }
    }

    #[test]
    fn routes_share_what_they_ask_for_but_not_whom_they_count() {
        let per = Duration::from_secs(60);
        let limit = RateLimit { requests: 1, per, burst: 1 };
        let limited =
            IngressRouteOptions { rate_limit: Some(limit), ..IngressRouteOptions::default() };
        let open = IngressRouteOptions::default();
        let routes = [("a", &open), ("b", &open), ("c", &limited), ("d", &limited)];
        let routes = routes.map(|(domain, options)| route(domain, options)).to_vec();
        let config = IngressConfig { routes, ..IngressConfig::default() };
        let next = |previous: &LiveConfig| {
            let endpoints = EndpointRegistry::default();
            let registry = CounterRegistry::default();
            LiveConfig::from_config(config.clone(), previous, &endpoints, &registry).0
        };
        let first = next(&LiveConfig::new());
        let [a, b, c, d] =
            ["a", "b", "c", "d"].map(|host| first.table.find(host, "/").expect("a route"));
        assert!(Arc::ptr_eq(&a.options, &b.options) && Arc::ptr_eq(&a.access, &b.access));
        assert!(Arc::ptr_eq(&a.policy, &d.policy));
        assert!(Arc::ptr_eq(&c.options, &d.options) && !Arc::ptr_eq(&c.access, &d.access));
        let second = next(&first);
        let kept = second.table.find("c", "/").expect("the same route");
        assert!(Arc::ptr_eq(&c.access, &kept.access), "the counted requests are kept");
    }
}
