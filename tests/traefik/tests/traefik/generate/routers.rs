//! Generates routers: their entry points, TLS, priorities and services.

use super::{
    SetBuilder,
    dice::Dice,
    middlewares::ENTRY_POINT_GUARD,
    proxy::{PRIVATE_ENTRY_POINT, ProxyLayout},
    rules::{self, MAIN_HOST, RouterRule},
};
use crate::label_set::PROXY;

/// The way in which labels put a rule on the entry points.
#[derive(Clone, Copy)]
pub(super) enum Exposure {
    /// One router that names no entry point.
    Default,
    /// One router with TLS that names no entry point.
    DefaultWithTls,
    Http,
    Https,
    /// One router on both entry points.
    Both,
    /// A router for HTTPS, and a router for HTTP that redirects.
    RedirectingPair,
    /// A router for HTTPS, and a router for HTTP with middlewares of its own.
    IndependentPair,
    Private,
}

pub(super) fn choose_exposure(dice: &mut Dice, layout: &ProxyLayout) -> Exposure {
    let https = u32::from(layout.https.is_some());
    // Behind a redirect, a router for HTTP never gets a request. JACO can know that only if it
    // sees Traefik's options.
    let http = u32::from(layout.is_known() || !layout.redirects_http);
    dice.weigh(&[
        (18, Exposure::Default),
        (8 * https, Exposure::DefaultWithTls),
        (8 * http, Exposure::Http),
        (40 * https, Exposure::Https),
        (7 * https, Exposure::Both),
        (14 * https, Exposure::RedirectingPair),
        (5 * https * http, Exposure::IndependentPair),
        (20 * u32::from(layout.has_private_entry_point), Exposure::Private),
    ])
}

/// A router whose labels are being written.
struct RouterLabels<'a> {
    owner: &'a str,
    name: &'a str,
}

impl SetBuilder {
    fn set_router_option(&mut self, router: &RouterLabels<'_>, option: &str, value: &str) {
        let label = format!("traefik.http.routers.{}.{option}", router.name);
        self.service(router.owner).set_label(label, value);
    }

    /// Adds a rule to a service, with one router or with a pair of them.
    pub(super) fn add_site(&mut self, owner: &str, name: &str, balancer: Option<&str>) {
        let rule = rules::generate_rule(&mut self.dice, owner, name == "web");
        let router = RouterLabels { owner, name };
        self.add_router(&router, &rule, balancer);
        self.add_middlewares(&router, &rule);

        let http = self.layout.http;
        let https = self.layout.https.unwrap_or_default();
        let exposure = if self.dice.chance(65) {
            self.habits.exposure
        } else {
            choose_exposure(&mut self.dice, &self.layout)
        };
        match exposure {
            Exposure::Default => {}
            Exposure::DefaultWithTls => self.add_tls(&router),
            Exposure::Http => self.set_router_option(&router, "entrypoints", http),
            Exposure::Private => {
                self.set_router_option(&router, "entrypoints", PRIVATE_ENTRY_POINT)
            }
            Exposure::Both => {
                self.set_router_option(&router, "entrypoints", &format!("{http},{https}"));
                if self.dice.chance(40) {
                    self.add_tls(&router);
                }
            }
            Exposure::Https | Exposure::RedirectingPair | Exposure::IndependentPair => {
                self.set_router_option(&router, "entrypoints", https);
                if self.dice.chance(if self.layout.has_default_tls { 50 } else { 95 }) {
                    self.add_tls(&router);
                }
            }
        }

        if matches!(exposure, Exposure::RedirectingPair | Exposure::IndependentPair) {
            let plain = RouterLabels { owner, name: &format!("{name}-http") };
            self.add_router(&plain, &rule, balancer);
            self.set_router_option(&plain, "entrypoints", http);
            if matches!(exposure, Exposure::RedirectingPair) {
                let redirect = self.define_https_redirect(owner);
                self.set_router_option(&plain, "middlewares", &redirect);
            } else {
                self.add_middlewares(&plain, &rule);
            }
        }
    }

    fn add_router(&mut self, router: &RouterLabels<'_>, rule: &RouterRule, balancer: Option<&str>) {
        if let Some(text) = &rule.text {
            self.set_router_option(router, "rule", text);
        }
        if let Some(balancer) = balancer
            && self.dice.chance(35)
        {
            let provider = self.dice.weigh(&[(85, ""), (15, "@docker")]);
            self.set_router_option(router, "service", &format!("{balancer}{provider}"));
        }
        if self.dice.chance(10) {
            let priority = self.dice.pick(&["-1", "0", "1", "10", "30", "100", "100", "1000"]);
            self.set_router_option(router, "priority", priority);
        }
    }

    fn add_tls(&mut self, router: &RouterLabels<'_>) {
        let (option, value) = self.dice.weigh(&[
            (45, ("tls", "true")),
            (45, ("tls.certresolver", "le")),
            (4, ("tls.domains[0].main", MAIN_HOST)),
            (2, ("tls", "")),
            (1, ("tls.options", "default")),
        ]);
        self.set_router_option(router, option, value);
    }

    fn add_middlewares(&mut self, router: &RouterLabels<'_>, rule: &RouterRule) {
        let names = self.define_middlewares(router.owner, router.name, rule);
        if !names.is_empty() {
            let separator = self.dice.weigh(&[(85, ","), (15, ", ")]);
            self.set_router_option(router, "middlewares", &names.join(separator));
        }
    }

    /// Adds the routers and middlewares of Traefik's own container.
    pub(super) fn add_proxy_labels(&mut self) {
        if self.layout.has_entry_point_guard {
            self.define_guard(PROXY, ENTRY_POINT_GUARD);
            self.service(PROXY).set_label("traefik.http.middlewares.gzip.compress", "true");
        }

        if !self.layout.is_outside {
            if self.dice.chance(20) {
                self.add_dashboard();
            }
            if self.layout.https.is_some() && self.dice.chance(8) {
                self.add_global_redirect();
            }
            if self.dice.chance(6) {
                self.add_foreign_router();
            }
        }

        // The label is easily forgotten, and Traefik then ignores its own container.
        let has_labels = !self.service(PROXY).labels.is_empty();
        if has_labels && (self.layout.is_outside || self.dice.chance(92)) {
            self.service(PROXY).set_label("traefik.enable", "true");
            if self.layout.has_constraints && (self.layout.is_outside || self.dice.chance(80)) {
                self.service(PROXY).set_label("tier", "public");
            }
        }
    }

    fn add_dashboard(&mut self) {
        let router = RouterLabels { owner: PROXY, name: "dashboard" };
        let rule = self.dice.weigh(&[
            (85, "Host(`traefik.example.com`)"),
            (15, "Host(`example.com`) && (PathPrefix(`/api`) || PathPrefix(`/dashboard`))"),
        ]);
        self.set_router_option(&router, "rule", rule);
        self.set_router_option(&router, "service", "api@internal");
        self.define_guard(PROXY, "dashboard-guard");
        self.set_router_option(&router, "middlewares", "dashboard-guard");
    }

    /// Adds the router with which older files redirect all of HTTP.
    fn add_global_redirect(&mut self) {
        let router = RouterLabels { owner: PROXY, name: "catchall" };
        let rule = self.dice.pick(&["HostRegexp(`.+`)", "PathPrefix(`/`)"]);
        self.set_router_option(&router, "rule", rule);
        self.set_router_option(&router, "entrypoints", self.layout.http);
        let redirect = self.define_https_redirect(PROXY);
        self.set_router_option(&router, "middlewares", &redirect);
        if self.dice.chance(50) {
            self.set_router_option(&router, "priority", "5000");
        }
        if self.dice.chance(50) {
            self.set_router_option(&router, "service", "noop@internal");
        }
    }

    /// Adds a router to Traefik's container that guards a part of another service.
    fn add_foreign_router(&mut self) {
        let router = RouterLabels { owner: PROXY, name: "protected" };
        let rule = rules::generate_rule(&mut self.dice, "web", false);
        self.add_router(&router, &rule, None);

        let labels = &self.file.services["web"].labels;
        let balancer = labels.keys().find_map(|label| {
            label.strip_prefix("traefik.http.services.")?.strip_suffix(".loadbalancer.server.port")
        });
        // Without labels, Traefik names the service after the container's service and project.
        let balancer = balancer.unwrap_or("web-shop").to_owned();
        self.set_router_option(&router, "service", &balancer);

        self.define_guard(PROXY, "protected-guard");
        self.set_router_option(&router, "middlewares", "protected-guard");
        if self.dice.chance(50) {
            self.add_tls(&router);
        }
    }
}
