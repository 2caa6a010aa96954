//! Translates a router into what it does with the requests that it matches, at each of its entry
//! points.

use std::{
    cell::{Cell, OnceCell},
    collections::BTreeMap,
};

use jaco_model::model::ServiceName;

use super::{
    containers::LabelledContainer,
    default_rule,
    entry::RouteEntry,
    middleware::{MiddlewareChain, PublicAddress},
    objects::{
        ObjectKind, ObjectOrigin, ObjectProvider, ObjectTable, TraefikObject, TraefikProtocol,
    },
    options::{Refusal, is_listed, is_section_on, is_true, split_complete},
    priority::{Candidate, Outcome, Scheme},
    proxy::{EntryPoint, ProxyConfig, WebPort, is_traefik},
    rule::{self, RuleMatch, RuleSyntax},
    service::is_dashboard,
};
use crate::report::cut;

/// The limit of all middlewares together, counting each once for every route that has it.
pub(super) const MAX_COPIED_BYTES: usize = 8 << 20;

/// The options of a router that are translated, or make no difference here.
const KNOWN_OPTIONS: [&str; 11] = [
    "entrypoints",
    "middlewares",
    "observability.*",
    "priority",
    "rule",
    "rulesyntax",
    "service",
    "tls",
    "tls.certresolver",
    "tls.domains*",
    "tls.options",
];

/// The TLS options that keep no current client out. The ingress has TLS 1.2 and 1.3.
const HARMLESS_TLS_OPTIONS: [&str; 8] = [
    "alpnprotocols",
    "ciphersuites",
    "curvepreferences",
    "disablesessiontickets",
    "maxversion",
    "minversion",
    "preferserverciphersuites",
    "snistrict",
];

/// Everything that Traefik knows, for translating its routers.
pub(super) struct Translator<'a> {
    pub(super) proxy: &'a ProxyConfig,
    pub(super) objects: &'a ObjectTable,
    pub(super) containers: &'a BTreeMap<&'a ServiceName, LabelledContainer<'a>>,
    pub(super) public_addresses: OnceCell<Vec<PublicAddress<'a>>>,
    copied_bytes: Cell<usize>,
}

/// The requests that a router matches.
pub(super) struct RouterRule {
    pub(super) alternatives: Vec<RuleMatch>,
    pub(super) priority: i64,
}

impl<'a> Translator<'a> {
    pub(super) fn new(
        proxy: &'a ProxyConfig,
        objects: &'a ObjectTable,
        containers: &'a BTreeMap<&'a ServiceName, LabelledContainer<'a>>,
    ) -> Self {
        let public_addresses = OnceCell::new();
        Self { proxy, objects, containers, public_addresses, copied_bytes: Cell::new(0) }
    }

    /// Counts bytes that are about to be copied into a route, and refuses them beyond the limit.
    pub(super) fn charge(&self, bytes: usize) -> Result<(), Refusal> {
        self.copied_bytes.set(self.copied_bytes.get() + bytes);
        if self.is_exhausted() {
            return Err(describe_copy_limit());
        }
        Ok(())
    }

    pub(super) fn is_exhausted(&self) -> bool {
        self.copied_bytes.get() > MAX_COPIED_BYTES
    }

    pub(super) fn belongs_to_proxy(&self, router: &TraefikObject) -> bool {
        match &router.origin {
            ObjectOrigin::Labels(owner) => is_traefik(self.containers[owner].draft),
            ObjectOrigin::File(_) | ObjectOrigin::Setting => true,
        }
    }

    /// Returns whether a router can be left out without a change for any application.
    pub(super) fn is_irrelevant(&self, router: &TraefikObject) -> bool {
        if router.option("service").is_some_and(is_dashboard) {
            return true;
        }

        // Traefik makes up such a router for a container that has none. Its host is a name such as
        // `web-shop`, unless `defaultRule` gives it a domain.
        let is_implied = router.options.keys().all(|key| key == "service")
            && self
                .find_container(router)
                .is_some_and(|container| container.traefik_name == router.name);
        let has_domain = self.proxy.settings.default_rule.is_some();
        is_implied && (!has_domain || self.belongs_to_proxy(router))
    }

    fn find_container(&self, router: &TraefikObject) -> Option<&LabelledContainer<'a>> {
        let ObjectOrigin::Labels(owner) = &router.origin else { return None };
        self.containers.get(owner)
    }

    /// Translates a router. Returns the reason if routes cannot do what it does.
    pub(super) fn translate(
        &self,
        router: &'a TraefikObject,
    ) -> Result<Vec<Candidate<'a>>, Refusal> {
        let is_http = router.kind == ObjectKind::Router(TraefikProtocol::Http);
        let passes_tls = router.kind == ObjectKind::Router(TraefikProtocol::Tcp)
            && router.option("tls.passthrough").is_some_and(is_true);
        if !is_http && !passes_tls {
            return Err("only routers for HTTP and for TLS passthrough become routes".to_owned());
        }

        let is_known =
            |key: &str| is_listed(&KNOWN_OPTIONS, key) || (passes_tls && key == "tls.passthrough");
        if let Some(key) = router.options.keys().find(|key| !is_known(key)) {
            return Err(format!("its option `{}` is not supported", cut(key)));
        }
        if self
            .objects
            .list_namesakes(router)
            .iter()
            .any(|namesake| namesake.options != router.options)
        {
            return Err("another service has a different router of this name".to_owned());
        }

        if is_http { self.translate_http(router) } else { self.translate_passthrough(router) }
    }

    fn translate_http(&self, router: &'a TraefikObject) -> Result<Vec<Candidate<'a>>, Refusal> {
        let target = self.find_target(TraefikProtocol::Http, router)?;
        let entry_points = self.proxy.settings.choose_entry_points(router.option("entrypoints"));
        let entry_points = match entry_points {
            Ok(entry_points) => entry_points,
            // It serves nothing that stays, and takes no public request from another router.
            Err(_) if target.is_none() && self.belongs_to_proxy(router) => return Ok(Vec::new()),
            Err(reason) => return Err(reason),
        };
        let rule = self.read_rule(router)?;

        let mut candidates = Vec::new();
        let mut is_public = false;
        for entry_point in &entry_points {
            entry_point.check()?;
            let Some(scheme) = self.find_scheme(router, entry_point)? else { continue };
            is_public = true;
            for matcher in &rule.alternatives {
                let before = self.copied_bytes.get();
                let outcome =
                    self.find_outcome(router, entry_point, matcher, target.as_ref(), scheme)?;
                candidates.push(Candidate {
                    router: Some(router),
                    matcher: matcher.clone(),
                    priority: rule.priority,
                    scheme,
                    outcome,
                    bytes: self.copied_bytes.get() - before,
                });
            }
        }

        if !is_public && target.is_some() {
            return Err("it has `tls`, but no entry point on the public port 443".to_owned());
        }
        Ok(candidates)
    }

    fn find_outcome(
        &self,
        router: &TraefikObject,
        entry_point: &EntryPoint,
        matcher: &RuleMatch,
        target: Option<&RouteEntry>,
        scheme: Scheme,
    ) -> Result<Outcome, Refusal> {
        let start = target.cloned().unwrap_or_else(RouteEntry::new);
        let mut chain = MiddlewareChain::new(self, TraefikProtocol::Http, matcher, start);
        let finished = chain
            .add_all(&entry_point.list_middlewares()?, self.proxy.provider)
            .and_then(|()| chain.add_all(&list_middlewares(router)?, router.origin.provider()))
            .and_then(|()| chain.check_complete());

        // What follows a redirect is never reached.
        if chain.requires_https && scheme <= Scheme::HttpOnPort443 && !self.is_exhausted() {
            return Ok(Outcome::Upgrade);
        }
        match finished {
            Ok(()) if target.is_some() || chain.entry.has("redirect_to") => {
                Ok(Outcome::Route(chain.entry))
            }
            Err(reason) if target.is_some() || self.is_exhausted() => Err(reason),
            _ => Ok(Outcome::Lost),
        }
    }

    fn translate_passthrough(
        &self,
        router: &'a TraefikObject,
    ) -> Result<Vec<Candidate<'a>>, Refusal> {
        let entry_points = self.proxy.settings.choose_entry_points(router.option("entrypoints"))?;
        let secure = entry_points.iter().find(|point| point.port == Some(WebPort::Https));
        secure.ok_or("it is not on the public port 443")?.check()?;

        let target = self.find_target(TraefikProtocol::Tcp, router)?;
        let mut target = target.ok_or("it leads to Traefik itself")?;
        if !target.has("port") {
            return Err("its port is unknown without `loadbalancer.server.port`".to_owned());
        }
        target.remove("timeout");
        target.keys["tls"] = "passthrough".into();

        let mut candidates = Vec::new();
        for matcher in self.read_rule(router)?.alternatives {
            let mut chain =
                MiddlewareChain::new(self, TraefikProtocol::Tcp, &matcher, target.clone());
            chain.add_all(&list_middlewares(router)?, router.origin.provider())?;
            let outcome = Outcome::Route(chain.entry);
            candidates.push(Candidate {
                router: Some(router),
                matcher,
                // The ingress sees no request of such a connection.
                priority: i64::MAX,
                scheme: Scheme::Https,
                outcome,
                bytes: 0,
            });
        }
        Ok(candidates)
    }

    /// Lists the redirections of the entry points, which compete with the routers.
    pub(super) fn list_redirections(&self) -> Vec<Candidate<'a>> {
        let entry_points = self.proxy.settings.entry_points.iter();
        let plain = entry_points.filter(|point| point.port == Some(WebPort::Http));
        let redirect = |priority| Candidate {
            router: None,
            matcher: RuleMatch::everything(),
            priority,
            scheme: Scheme::Http,
            outcome: Outcome::Upgrade,
            bytes: 0,
        };
        plain.filter_map(EntryPoint::find_redirect_priority).map(redirect).collect()
    }

    pub(super) fn read_rule(&self, router: &TraefikObject) -> Result<RouterRule, Refusal> {
        let settings = &self.proxy.settings;
        let written = router.option("rule").filter(|rule| !rule.is_empty());
        let text = match (written, &settings.default_rule, self.find_container(router)) {
            (Some(rule), ..) => rule.to_owned(),
            (None, Some(template), Some(container)) => default_rule::fill(template, container)?,
            (None, ..) => return Err("it has no rule, and no `defaultRule` is known".to_owned()),
        };

        let own_syntax = router.option("rulesyntax").map(RuleSyntax::parse).transpose()?;
        let alternatives = rule::parse(&text, own_syntax.or(settings.rule_syntax))?;

        // By default, the longer rule wins.
        let priority = match router.option("priority").map(str::parse) {
            None | Some(Ok(0)) => text.len() as i64,
            Some(Ok(priority)) => priority,
            Some(Err(_)) => return Err("its `priority` is not a number".to_owned()),
        };
        Ok(RouterRule { alternatives, priority })
    }

    /// Returns how clients reach a router at an entry point, and checks the options of its TLS.
    /// Returns `None` for TLS on port 80, which no client uses.
    fn find_scheme(
        &self,
        router: &TraefikObject,
        entry_point: &EntryPoint,
    ) -> Result<Option<Scheme>, Refusal> {
        let has_tls = is_section_on(&router.options, "tls")? || entry_point.has_tls()?;
        let is_secure_port = entry_point.port == Some(WebPort::Https);
        let scheme = match (has_tls, is_secure_port) {
            (true, true) => Scheme::Https,
            (true, false) if entry_point.is_known => return Ok(None),
            (false, true) if entry_point.is_known => Scheme::HttpOnPort443,
            (true, false) | (false, true) => Scheme::MaybeHttps,
            (false, false) => return Ok(Some(Scheme::Http)),
        };

        self.check_tls_options(router.option("tls.options"), router.origin.provider())?;
        self.check_tls_options(entry_point.tls_options(), self.proxy.provider)?;
        Ok(Some(scheme))
    }

    /// Checks that a set of TLS options asks for no certificates of clients.
    fn check_tls_options(
        &self,
        reference: Option<&str>,
        from: ObjectProvider,
    ) -> Result<(), Refusal> {
        let found = match reference {
            None | Some("default") => {
                // It need not be defined.
                let Ok(found) = self.objects.find(ObjectKind::TlsOptions, "default@file", from)
                else {
                    return Ok(());
                };
                found
            }
            Some(reference) => self
                .objects
                .find(ObjectKind::TlsOptions, reference, from)
                .map_err(|reason| format!("it has `tls.options`, and {reason}"))?,
        };

        match found.options.keys().find(|key| !is_listed(&HARMLESS_TLS_OPTIONS, key)) {
            None => Ok(()),
            Some(key) => Err(format!(
                "`{}` of the TLS options `{}` is not supported",
                cut(key),
                cut(&found.name)
            )),
        }
    }
}

pub(super) fn list_middlewares(router: &TraefikObject) -> Result<Vec<&str>, Refusal> {
    router.option("middlewares").map_or(Ok(Vec::new()), |list| split_complete("middlewares", list))
}

pub(super) fn describe_copy_limit() -> Refusal {
    let limit = MAX_COPIED_BYTES >> 20;
    format!("the middlewares of all routes together have more than {limit} MiB")
}
