//! Translates forward authentication, with the login page that oauth2-proxy needs.

use serde_json::{Value as Json, json};

use super::{MiddlewareChain, RemainingOptions, find_type};
use crate::{
    report::cut,
    traefik::{
        entry::RouteEntry,
        objects::{ObjectKind, ObjectOrigin, ObjectProvider, TraefikObject, TraefikProtocol},
        options::Refusal,
        router::{Translator, list_middlewares},
        rule::{PathMatch, RuleMatch},
    },
};

/// The middlewares that pass every request on unchanged, or only add headers.
const TRANSPARENT_TYPES: [&str; 4] = ["compress", "headers", "ratelimit", "redirectscheme"];

/// The statuses for which `errors` may show a login page. A route redirects only for 401.
const LOGIN_STATUSES: [&str; 5] = ["401", "403", "401-401", "401-402", "401-403"];

/// The number of domains of a service on which its login page is looked for.
const MAX_LOGIN_HOSTS: usize = 8;

/// One alternative of a router, as the address of its service.
pub(in crate::traefik) struct PublicAddress<'a> {
    router: &'a TraefikObject,
    matcher: RuleMatch,
    priority: i64,
}

impl<'a> Translator<'a> {
    fn list_public_addresses(&self) -> &[PublicAddress<'a>] {
        self.public_addresses.get_or_init(|| {
            let mut addresses = Vec::new();
            let routers = self.objects.list_routers();
            for router in
                routers.filter(|router| router.kind == ObjectKind::Router(TraefikProtocol::Http))
            {
                // Its own translation reports the problem.
                let Ok(rule) = self.read_rule(router) else { continue };
                for matcher in rule.alternatives {
                    addresses.push(PublicAddress { router, matcher, priority: rule.priority });
                }
            }
            addresses
        })
    }

    /// Returns the service that gets a request for a host and a path as it is.
    fn find_behind(&self, host: Option<&str>, path: &str) -> Option<RouteEntry> {
        let path = PathMatch::exactly(path.split('?').next()?);
        let addresses = self.list_public_addresses().iter();
        let matching = addresses.filter(|address| {
            address.matcher.covers_host(host) && address.matcher.path.covers(&path)
        });
        let router = matching.max_by_key(|address| address.priority)?.router;

        // Behind a rewritten path, another page could approve everybody.
        let kind = ObjectKind::Middleware(TraefikProtocol::Http);
        for name in list_middlewares(router).ok()? {
            let middleware = self.objects.find(kind, name, router.origin.provider()).ok()?;
            if !TRANSPARENT_TYPES.contains(&find_type(middleware).ok()?) {
                return None;
            }
        }
        self.find_target(TraefikProtocol::Http, router).ok()?
    }

    /// Returns the `auth` of a route for the URL that a middleware of a provider asks.
    fn find_auth(&self, address: &str, provider: ObjectProvider) -> Option<Json> {
        let (scheme, rest) = address.split_once("://")?;
        let (authority, path) = rest.split_once('/').unwrap_or((rest, ""));
        let path = format!("/{path}");
        let (host, port) = authority.split_once(':').unwrap_or((authority, "80"));

        if scheme == "http" {
            let mut containers = self.containers.values();
            let container = containers.find(|container| {
                container.name.as_str() == host
                    || container.draft.container_name.as_deref() == Some(host)
            });
            let service = match (provider, host.split_once('.')) {
                // No service of this file may pose as the one that the cluster's setting names.
                (ObjectProvider::Setting, Some((service, deployment)))
                    if !deployment.contains('.') =>
                {
                    Some(format!("{deployment}/{service}"))
                }
                _ => container.map(|container| self.find_listener(container.name).to_owned()),
            };
            if let Some(service) = service {
                return Some(json!({"service": service, "port": port, "path": path}));
            }
        }

        // The ingress asks the service directly, instead of going through its public address.
        let target = self.find_behind(Some(&authority.to_ascii_lowercase()), &path)?;
        if target.has_image_port || target.has("protocol") || provider == ObjectProvider::Setting {
            return None;
        }
        Some(json!({"service": target.keys["service"], "port": target.keys["port"], "path": path}))
    }
}

impl MiddlewareChain<'_, '_> {
    pub(super) fn add_forward_auth(
        &mut self,
        options: &mut RemainingOptions<'_>,
    ) -> Result<(), Refusal> {
        let address = options.take("forwardauth.address").unwrap_or_default();
        if address.is_empty() {
            return Err("has no `address`, perhaps because a variable is not set".to_owned());
        }
        let Some(mut auth) = self.translator.find_auth(address, options.provider) else {
            let mut reason = "does not ask a service of this file over plain HTTP".to_owned();
            if options.provider == ObjectProvider::Setting {
                reason.push_str(", nor `http://<service>.<deployment>:<port>`");
            }
            return Err(reason);
        };

        // The ingress asks about the request as the client has sent it.
        if self.entry.has("strip_path") || self.changes_request_headers() {
            return Err("comes after one that changes the request; put it first".to_owned());
        }

        auth["copy_headers"] = options.take_list("forwardauth.authresponseheaders").into();
        let own_url = options.take("forwardauth.authsigninurl").filter(|url| !url.is_empty());
        let page = self.login_url.take();
        if let Some(url) = own_url.map(str::to_owned).or(page) {
            auth["login_url"] = url.into();
        }
        Ok(self.entry.set_once("auth", auth)?)
    }

    /// Returns whether the route changes other headers than those that the ingress writes itself.
    fn changes_request_headers(&self) -> bool {
        let changes = &self.entry.keys["headers"]["request"];
        let set = changes["set"].as_object().into_iter().flat_map(|set| set.keys());
        let removed = changes["remove"].as_array().into_iter().flatten().filter_map(Json::as_str);
        set.map(String::as_str).chain(removed).any(|name| !name.starts_with("x-forwarded-"))
    }

    /// Translates a middleware `errors` that shows a login page to clients who get a 401.
    pub(super) fn add_login_page(
        &mut self,
        options: &mut RemainingOptions<'_>,
    ) -> Result<(), Refusal> {
        let statuses = options.take_complete("errors.status")?;
        let query = options.take("errors.query").unwrap_or_default();
        let is_login = statuses.iter().all(|status| LOGIN_STATUSES.contains(status))
            && statuses.iter().any(|status| status.starts_with("401"))
            && query.starts_with('/')
            && !query.replace("{url}", "").contains('{');
        if !is_login {
            return Err("shows other pages than a login for the status 401".to_owned());
        }
        // They turn the page into a redirect, which a route sends anyway.
        options.take_section("errors.statusrewrites.");

        let translator = self.translator;
        let reference = options.take("errors.service").unwrap_or_default();
        let kind = ObjectKind::Service(TraefikProtocol::Http);
        let service = translator.objects.find(kind, reference, options.provider).ok();
        let Some(service @ TraefikObject { origin: ObjectOrigin::Labels(owner), .. }) = service
        else {
            return Err(format!(
                "needs `{}` as a service of this file; for a login page of another deployment, \
                 set `authSigninURL` in `forwardAuth` instead",
                cut(reference)
            ));
        };
        let target = translator.translate_service(service, owner)?;

        // The client must reach the page by itself, if possible on the same domain.
        let has_page = |host: Option<&str>| {
            translator.find_behind(host, query).is_some_and(|found| found.has_target_of(&target))
        };
        if has_page(self.matcher.host.as_deref()) {
            self.login_url = Some(query.to_owned());
            return Ok(());
        }

        let addresses = translator.list_public_addresses().iter();
        let own = addresses.filter(|address| address.router.origin == service.origin);
        let mut hosts =
            own.filter_map(|address| address.matcher.host.as_deref()).take(MAX_LOGIN_HOSTS);
        let host = hosts.find(|host| !host.starts_with('*') && has_page(Some(host)));
        let host = host.ok_or("shows a login page that no router serves")?;
        self.login_url = Some(format!("https://{host}{query}"));
        Ok(())
    }
}
