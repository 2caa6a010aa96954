//! Resolves routes: checks their services, and that no two routes have the same domain and path.

use std::collections::BTreeMap;

use super::{Merge, unknown_service};
use crate::{
    compose::SharedNamespace,
    report::{Mark, cut},
    route::RouteDraft,
};
use jaco_model::{
    error::ErrorCode,
    model::{Password, RouteDefinition, ServiceName, TlsMode},
};

impl Merge<'_, '_, '_> {
    /// Returns the routes in the order of the manifest.
    pub(super) fn routes(&mut self) -> Vec<RouteDefinition<Password>> {
        let mut out: Vec<RouteDefinition<Password>> = Vec::new();
        let mut tls_of: BTreeMap<String, String> = BTreeMap::new();
        let mut lines: BTreeMap<(String, String), u32> = BTreeMap::new();
        let jaco = self.jaco;
        for (index, draft) in jaco.routes.iter().enumerate().filter(|(_, d)| !d.broken) {
            let path = format!("routes[{index}]");
            let route = self.route(draft, &path);
            let (domain, prefix, tls) = self.identity(draft);
            let tls = if draft.options.passthrough.is_some() {
                "passthrough".to_owned()
            } else {
                shown(&tls)
            };
            let at = draft.domain.as_ref().map_or(draft.mark, |d| d.1);
            self.jaco_report.within(&path, |report| {
                let key = (domain.clone(), prefix.clone());
                if let Some(line) = lines.insert(key, draft.mark.line) {
                    let message = if domain.is_empty() {
                        format!("a second route for `{prefix}` without a domain, which matches all")
                    } else {
                        format!("a second route for {domain}{prefix}")
                    };
                    let hint = Some(format!("the first is on line {line}"));
                    report.coded(ErrorCode::RouteConflict, at, message, hint);
                }
                let first = tls_of.entry(domain.clone()).or_insert_with(|| tls.clone());
                if *first != tls {
                    let message = format!(
                        "`tls` differs between the routes of {}: {first} and {tls}",
                        if domain.is_empty() { "the catch-all" } else { &domain }
                    );
                    let mark = draft.tls.as_ref().map_or(at, |t| t.1);
                    let hint = Some("set the same `tls` for all routes of a domain".to_owned());
                    report.coded(ErrorCode::RouteTlsMixed, mark, message, hint);
                }
            });
            out.extend(route);
        }
        self.web_ports(&mut out);
        out
    }

    /// Returns domain, path and effective TLS setting. The default without a domain is `off`, because no certificate
    /// can be obtained.
    fn identity(&self, draft: &RouteDraft) -> (String, String, TlsMode) {
        let domain = draft.domain.as_ref().map(|d| d.0.clone()).unwrap_or_default();
        let path = draft.path.clone().unwrap_or_else(|| "/".to_owned());
        let unset =
            if self.jaco.acme_off || domain.is_empty() { TlsMode::Off } else { TlsMode::Auto };
        (domain, path, draft.tls.as_ref().map_or(unset, |t| t.0.clone()))
    }

    fn route(&mut self, draft: &RouteDraft, path: &str) -> Option<RouteDefinition<Password>> {
        let (domain, prefix, tls) = self.identity(draft);
        if let (TlsMode::Auto, Some((_, mark)), true) = (&tls, &draft.tls, domain.is_empty()) {
            self.jaco_report.within(&format!("{path}.tls"), |report| {
                let message = "no certificate can be obtained for a route without a domain";
                report.error_hint(*mark, message, "write `tls: off`, or name the domain");
            });
        }
        let (service, mark) = draft.service.as_ref()?;
        self.check_target(service, *mark, path);
        if let Some(auth) = &draft.options.auth {
            if auth.deployment.is_none() {
                self.check_target(auth.service.as_str(), draft.mark, &format!("{path}.auth"));
            }
            let mut ports =
                self.compose.services.get(service.as_str()).into_iter().flat_map(|s| &s.ports);
            if let Some((_, at)) =
                ports.find(|(port, _)| port.published.is_some() && Some(port.target) == draft.port)
            {
                let message =
                    format!("this port reaches `{service}` without the route's authentication");
                self.report.within(&format!("services.{service}.ports"), |r| {
                    r.warn(*at, message, Some("remove it".to_owned()))
                });
            }
        }
        self.check_login_page(draft, path);
        let mut options = draft.options.clone();

        if let Some(to) = &mut options.passthrough {
            let mut ports =
                self.compose.services.get(&to.service).into_iter().flat_map(|s| &s.web_ports);
            to.proxy_protocol = ports
                .find(|(port, _)| port.target == to.port)
                .and_then(|(port, _)| port.proxy_protocol);
        }
        let service = ServiceName::new(service).ok()?;
        let route = RouteDefinition::new(&domain, &prefix, service, draft.port?);
        Some(route.with_tls(tls).with_options(options))
    }

    /// Warns about a login page that is behind the authentication for which it is meant.
    fn check_login_page(&mut self, draft: &RouteDraft, path: &str) {
        let Some(auth) = &draft.options.auth else { return };
        let Some(url) = &draft.options.login_url else { return };
        // Another deployment may have the route for its own login page.
        if auth.deployment.is_some() || !url.starts_with('/') {
            return;
        }

        let page = url.split(['?', '#']).next().unwrap_or(url);
        let is_public = auth.except.iter().any(|prefix| page.starts_with(prefix));
        let (domain, ..) = self.identity(draft);
        let serving = self
            .jaco
            .routes
            .iter()
            .filter(|other| self.identity(other).0 == domain && other.matches_path(page))
            .max_by_key(|other| other.path.as_ref().map_or(1, String::len));
        if is_public || !serving.is_some_and(|serving| std::ptr::eq(serving, draft)) {
            return;
        }

        let message = format!("the login page `{}` is itself behind `auth`", cut(page));
        let hint = format!("add a route without `auth` that sends it to `{}`", auth.service);
        self.jaco_report.within(&format!("{path}.auth.login_url"), |report| {
            report.warn(draft.mark, message, Some(hint));
        });
    }

    /// Checks that the ingress can send requests to a service.
    fn check_target(&mut self, service: &str, mark: Mark, path: &str) {
        self.jaco_report.within(&format!("{path}.service"), |report| {
            if !self.compose.service_names.contains(service) {
                unknown_service(service, mark, self.compose, self.report.file(), report);
            }
        });
        self.check_reachable(service, mark, path);
        self.check_cron_route(service, mark, path);
    }

    fn check_reachable(&mut self, service: &str, mark: Mark, path: &str) {
        let Some(draft) = self.compose.services.get(service) else { return };
        if let Some(join) = draft.joins.iter().find(|j| j.shared == SharedNamespace::Network) {
            return self.jaco_report.within(path, |report| {
                let main = cut(&join.service);
                let message =
                    format!("`{}` has no own network: it uses that of `{main}`", cut(service));
                report.error_hint(mark, message, format!("write `service: {main}`"));
            });
        }
        let Some(mode) = &draft.spec.network_mode else { return };
        self.jaco_report.within(path, |report| {
            let message =
                format!("a route cannot reach `{}`: its `network_mode` is {mode}", cut(service));
            match mode.as_str() {
                "host" => report.error_hint(mark, message, "its ports are open on its node anyway"),
                _ => report.error(mark, message),
            }
        });
    }
}

fn shown(tls: &TlsMode) -> String {
    match tls {
        TlsMode::Auto => "auto".to_owned(),
        TlsMode::Off => "off".to_owned(),
        TlsMode::Imported(name) => format!("the certificate {}", cut(name)),
    }
}
