//! Translates middlewares into the options of a route. An option that is not known here refuses the
//! route, because it may be what protects the application.

mod access;
mod forward_auth;
mod headers;
mod redirect;

use std::collections::BTreeMap;

pub(super) use self::forward_auth::PublicAddress;
use super::{
    entry::RouteEntry,
    objects::{ObjectKind, ObjectProvider, TraefikObject, TraefikProtocol},
    options::{Refusal, is_listed, split_complete, split_list},
    router::Translator,
    rule::RuleMatch,
};
use crate::report::cut;

const MAX_MIDDLEWARES: usize = 32;

/// The options that make no difference here.
const IGNORED: [&str; 24] = [
    "basicauth.realm",
    "buffering.maxresponsebodybytes",
    "buffering.memrequestbodybytes",
    "buffering.memresponsebodybytes",
    "buffering.retryexpression",
    "compress*",
    "contenttype*",
    "forwardauth.addauthcookiestoresponse",
    "forwardauth.maxresponsebodysize",
    "forwardauth.preservelocationheader",
    "forwardauth.tls.insecureskipverify",
    "forwardauth.trustforwardheader",
    "headers.addvaryheader",
    "headers.forcestsheader",
    "headers.hostsproxyheaders",
    "headers.sslhost",
    "headers.sslproxyheaders.*",
    "headers.ssltemporaryredirect",
    "ipallowlist.rejectstatuscode",
    "ratelimit.burst",
    "ratelimit.period",
    "redirectscheme.permanent",
    "retry.*",
    "stripprefix.forceslash",
];

/// The options of a middleware that are not translated yet. Each step takes those that it
/// understands, so those that remain are unknown.
struct RemainingOptions<'o> {
    options: BTreeMap<&'o str, &'o str>,
    provider: ObjectProvider,
}

impl<'o> RemainingOptions<'o> {
    fn new(middleware: &'o TraefikObject) -> Self {
        let options = middleware.options.iter().map(|(key, value)| (&**key, &**value)).collect();
        Self { options, provider: middleware.origin.provider() }
    }

    fn take(&mut self, key: &str) -> Option<&'o str> {
        self.options.remove(key).map(str::trim)
    }

    /// Takes a list that must exist, and have no empty item.
    fn take_complete(&mut self, key: &str) -> Result<Vec<&'o str>, Refusal> {
        let list = self.take(key).ok_or_else(|| format!("has no `{key}`"))?;
        split_complete(key, list).map_err(|reason| format!("is incomplete: {reason}"))
    }

    fn take_list(&mut self, key: &str) -> Vec<&'o str> {
        split_list(self.take(key).unwrap_or_default()).collect()
    }

    /// Takes the options whose keys have a prefix, and returns them by the rest of their keys.
    fn take_section(&mut self, prefix: &str) -> BTreeMap<&'o str, &'o str> {
        let taken = self.options.extract_if(.., |key, _| key.starts_with(prefix));
        taken.map(|(key, value)| (&key[prefix.len()..], value.trim())).collect()
    }
}

/// Returns the type of a middleware, such as `basicauth`.
fn find_type(middleware: &TraefikObject) -> Result<&str, Refusal> {
    let mut types = middleware.options.keys().map(|key| key.split('.').next().unwrap_or(key));
    let first = types.next().ok_or("is empty")?;
    match types.find(|other| *other != first) {
        None => Ok(first),
        Some(other) => {
            Err(format!("is both `{}` and `{}`, which Traefik refuses", cut(first), cut(other)))
        }
    }
}

/// A route to which middlewares are being added, in the order in which a request passes them.
pub(super) struct MiddlewareChain<'t, 'a> {
    translator: &'t Translator<'a>,
    protocol: TraefikProtocol,
    matcher: &'t RuleMatch,
    /// The number of middlewares so far. Its limit also ends a chain that contains itself.
    added: usize,
    /// The page to which an earlier middleware sends the clients that are not logged in.
    login_url: Option<String>,
    pub(super) entry: RouteEntry,
    pub(super) requires_https: bool,
}

impl<'t, 'a> MiddlewareChain<'t, 'a> {
    pub(super) const fn new(
        translator: &'t Translator<'a>,
        protocol: TraefikProtocol,
        matcher: &'t RuleMatch,
        entry: RouteEntry,
    ) -> Self {
        Self {
            translator,
            protocol,
            matcher,
            added: 0,
            login_url: None,
            entry,
            requires_https: false,
        }
    }

    /// Adds the middlewares to which an object of the provider `from` refers.
    pub(super) fn add_all(&mut self, names: &[&str], from: ObjectProvider) -> Result<(), Refusal> {
        for name in names {
            self.added += 1;
            if self.added > MAX_MIDDLEWARES {
                return Err(format!("it has more than {MAX_MIDDLEWARES} middlewares"));
            }

            let kind = ObjectKind::Middleware(self.protocol);
            let middleware = self.translator.objects.find(kind, name, from)?;
            self.translator.charge(middleware.count_bytes())?;
            self.add(middleware)?;
        }
        Ok(())
    }

    fn add(&mut self, middleware: &TraefikObject) -> Result<(), Refusal> {
        let name = cut(&middleware.name);
        let explain = |problem: Refusal| format!("the middleware `{name}` {problem}");
        let options = &mut RemainingOptions::new(middleware);

        let added = match find_type(middleware).map_err(explain)? {
            "chain" => {
                let inner = options.take_complete("chain.middlewares").map_err(explain)?;
                self.add_all(&inner, options.provider)?;
                Ok(())
            }
            "basicauth" => self.add_basic_auth(options),
            "buffering" => self.add_body_limit(options),
            "compress" => self.add_compression(options),
            "errors" => self.add_login_page(options),
            "forwardauth" => self.add_forward_auth(options),
            "headers" => self.add_headers(options),
            list @ ("ipallowlist" | "ipwhitelist") => self.add_address_list(list, options),
            "ratelimit" => self.add_rate_limit(options),
            "redirectregex" => self.add_redirect(options),
            "redirectscheme" => self.add_scheme_redirect(options),
            "stripprefix" => self.add_prefix_removal(options),
            _ => Ok(()),
        };
        added.map_err(explain)?;

        match options.options.keys().find(|key| !is_listed(&IGNORED, key)) {
            None => Ok(()),
            Some(key) => Err(format!("`{}` of the middleware `{name}` is not supported", cut(key))),
        }
    }

    /// Checks that no middleware waits for a later one.
    pub(super) fn check_complete(&self) -> Result<(), Refusal> {
        if self.login_url.is_some() {
            return Err("its middleware `errors` is only supported before `forwardAuth`".to_owned());
        }
        Ok(())
    }

    fn add_prefix_removal(&mut self, options: &mut RemainingOptions<'_>) -> Result<(), Refusal> {
        let path = &self.matcher.path;
        for written in options.take_complete("stripprefix.prefixes")? {
            // A middleware may be shared, and list prefixes that no request of this route has.
            let prefix = written.trim_end_matches('/');
            let overlaps = prefix.starts_with(path.key()) || path.key().starts_with(prefix);
            if !overlaps {
                continue;
            }
            // Traefik stops at the first prefix that matches.
            if prefix.is_empty() {
                return Ok(());
            }

            if prefix != path.key() || self.entry.has("strip_path") {
                return Err("strips another prefix than the rule has".to_owned());
            }
            // Traefik would not make `/admin` of `/appadmin` then.
            self.entry.needs_segments = written.len() > path.text.len() && !path.is_exact;
            self.entry.keys["strip_path"] = true.into();
            return Ok(());
        }
        Ok(())
    }

    fn add_compression(&mut self, options: &mut RemainingOptions<'_>) -> Result<(), Refusal> {
        let switch = options.take("compress").unwrap_or_default();
        if !switch.is_empty() && !switch.eq_ignore_ascii_case("true") {
            return Err("is turned off, which Traefik refuses".to_owned());
        }
        self.entry.keys["compress"] = true.into();
        Ok(())
    }
}
