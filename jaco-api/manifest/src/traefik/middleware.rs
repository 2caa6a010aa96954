//! Translates middlewares into the options of a route. An option that is not known here refuses the route, because it may be
//! what protects the application.

use jaco_model::model::PasswordScheme;
use serde_json::{Map, Value as Json, json};

use super::{
    labels::{LabelOptions, TraefikConfig, is_true, split_list},
    rule::RuleMatch,
};
use crate::report::cut;

const MAX_MIDDLEWARES: usize = 32;

/// The options that set a response header: to their own value, or to a fixed one if they are true.
const SECURITY_HEADERS: [(&str, &str, Option<&str>); 10] = [
    ("framedeny", "x-frame-options", Some("DENY")),
    ("customframeoptionsvalue", "x-frame-options", None),
    ("contenttypenosniff", "x-content-type-options", Some("nosniff")),
    ("browserxssfilter", "x-xss-protection", Some("1; mode=block")),
    ("custombrowserxssvalue", "x-xss-protection", None),
    ("contentsecuritypolicy", "content-security-policy", None),
    ("contentsecuritypolicyreportonly", "content-security-policy-report-only", None),
    ("referrerpolicy", "referrer-policy", None),
    ("permissionspolicy", "permissions-policy", None),
    ("featurepolicy", "feature-policy", None),
];

/// The options that make no difference here.
const IGNORED: [&str; 12] = [
    "basicauth.realm",
    "basicauth.removeheader",
    "buffering.memrequestbodybytes",
    "buffering.memresponsebodybytes",
    "forwardauth.trustforwardheader",
    "headers.forcestsheader",
    "headers.sslhost",
    "redirectscheme.permanent",
    "retry.attempts",
    "retry.initialinterval",
    "stripprefix.forceslash",
    "compress.minresponsebodybytes",
];

/// A route to which middlewares are being added.
pub(super) struct MiddlewareChain<'a> {
    config: &'a TraefikConfig<'a>,
    protocol: &'a str,
    host: &'a str,
    /// Without its final slash.
    path: &'a str,
    added: usize,
    pub(super) route: Json,
    pub(super) requires_https: bool,
}

impl<'a> MiddlewareChain<'a> {
    pub(super) fn new(
        config: &'a TraefikConfig<'a>,
        protocol: &'a str,
        found: &'a RuleMatch,
        mut route: Json,
    ) -> Self {
        route["domain"] = json!(found.host);
        route["path"] = json!(found.path);
        route["exact_path"] = json!(found.is_exact.then_some(true));
        let host = found.host.as_deref().unwrap_or_default();
        let path = found.path.as_deref().unwrap_or_default().trim_end_matches('/');
        Self { config, protocol, host, path, added: 0, route, requires_https: false }
    }

    pub(super) fn add(&mut self, name: &str) -> Result<(), String> {
        self.added += 1;
        if self.added > MAX_MIDDLEWARES {
            return Err(format!("it has more than {MAX_MIDDLEWARES} middlewares"));
        }
        let found = self.config.find(&format!("{}.middlewares", self.protocol), name);
        let mut options =
            found.map_err(|problem| format!("the middleware {problem}"))?.options.clone();
        split_list(options.remove("chain.middlewares").unwrap_or_default())
            .try_for_each(|inner| self.add(inner))?;
        self.add_headers(&mut options);
        self.add_access(&mut options)
            .and_then(|()| self.add_rewrites(&mut options))
            .map_err(|problem| format!("the middleware `{}` {problem}", cut(name)))?;
        match options.keys().find(|key| !IGNORED.contains(&key.as_str())) {
            Some(key) => {
                Err(format!("`{}` of the middleware `{}` is not supported", cut(key), cut(name)))
            }
            None => Ok(()),
        }
    }

    fn set(&mut self, key: &str, value: Json) -> Result<(), &'static str> {
        let previous = std::mem::replace(&mut self.route[key], value);
        if previous.is_null() || previous == self.route[key] {
            Ok(())
        } else {
            Err("is the second of its kind")
        }
    }

    fn add_access(&mut self, options: &mut LabelOptions<'_>) -> Result<(), &'static str> {
        if let Some(users) = options.remove("basicauth.users") {
            let hashed = |user: &str| {
                let (name, hash) = user.split_once(':')?;
                PasswordScheme::from_hash(hash).map(|_| (name.to_owned(), hash.into()))
            };
            let users: Option<Map<_, _>> = split_list(users).map(hashed).collect();
            self.set(
                "basic_auth",
                users
                    .ok_or(
                        "has a user without a valid hash; a compose file needs `$$` for each `$`",
                    )?
                    .into(),
            )?;
        } else if options.keys().any(|key| key.starts_with("basicauth.")) {
            return Err("lists no `users`");
        }
        if let Some(ranges) = options
            .remove("ipallowlist.sourcerange")
            .or_else(|| options.remove("ipwhitelist.sourcerange"))
        {
            self.set("allow", split_list(ranges).collect())?;
        }
        if let Some(requests) = options.remove("ratelimit.average") {
            let per = options.remove("ratelimit.period").map(|period| {
                period
                    .parse::<u32>()
                    .map_or_else(|_| period.to_owned(), |seconds| format!("{seconds}s"))
            });
            self.set("rate_limit", json!({"requests": requests, "per": per, "burst": options.remove("ratelimit.burst")}))?;
        }
        if let Some(bytes) =
            options.remove("buffering.maxrequestbodybytes").filter(|bytes| *bytes != "0")
        {
            self.set("max_body", bytes.into())?;
        }
        if options.keys().any(|key| key.starts_with("forwardauth.")) {
            let auth =
                options.remove("forwardauth.address").and_then(|address| self.find_auth(address));
            let mut auth = auth.ok_or("does not ask a service of this file over plain HTTP")?;
            auth["copy_headers"] =
                split_list(options.remove("forwardauth.authresponseheaders").unwrap_or_default())
                    .collect();
            self.set("auth", auth)?;
        }
        Ok(())
    }

    fn find_auth(&self, address: &str) -> Option<Json> {
        let rest = address.strip_prefix("http://")?;
        let (authority, path) = rest.split_once('/').unwrap_or((rest, ""));
        let (host, port) = authority.split_once(':').unwrap_or((authority, "80"));
        let (service, _) = self.config.services.iter().find(|(name, draft)| {
            name.as_str() == host || draft.container_name.as_deref() == Some(host)
        })?;
        Some(json!({"service": service, "port": port, "path": format!("/{path}")}))
    }

    fn add_rewrites(&mut self, options: &mut LabelOptions<'_>) -> Result<(), &'static str> {
        let mut prefixes = split_list(options.remove("stripprefix.prefixes").unwrap_or_default())
            .map(|prefix| prefix.trim_end_matches('/'));
        match prefixes.find(|prefix| {
            !prefix.is_empty() && (prefix.starts_with(self.path) || self.path.starts_with(prefix))
        }) {
            Some(prefix) if prefix == self.path => self.set("strip_path", true.into())?,
            Some(_) => return Err("strips another prefix than the rule has"),
            None => {}
        }
        if options.remove("compress").is_some_and(is_true) {
            self.set("compress", true.into())?;
        }
        match (options.remove("redirectscheme.scheme"), options.remove("redirectscheme.port")) {
            (None, None) => {}
            (Some("https"), None | Some("443")) => self.requires_https = true,
            _ => return Err("does not redirect to HTTPS on port 443"),
        }
        if let Some(pattern) = options.remove("redirectregex.regex") {
            let replacement = options.remove("redirectregex.replacement").unwrap_or_default();
            let permanent = options.remove("redirectregex.permanent").is_some_and(is_true);
            if let Some(mut to) = translate_redirect(pattern, replacement, self.host)? {
                to["permanent"] = permanent.into();
                self.set("redirect_to", to)?;
            }
        }
        Ok(())
    }

    fn add_headers(&mut self, options: &mut LabelOptions<'_>) {
        let mut take = |option: &str| options.remove(&format!("headers.{option}"));
        self.requires_https |= take("sslredirect").is_some_and(is_true);
        for (option, header, fixed) in SECURITY_HEADERS {
            if let Some(value) = take(option).filter(|value| fixed.is_none() || is_true(value)) {
                self.set_header("response", header, fixed.unwrap_or(value));
            }
        }
        let flags = [("stsincludesubdomains", "; includeSubDomains"), ("stspreload", "; preload")];
        let flags: String = flags
            .into_iter()
            .filter(|(option, _)| take(option).is_some_and(is_true))
            .map(|(_, flag)| flag)
            .collect();
        if let Some(seconds) = take("stsseconds").filter(|seconds| *seconds != "0") {
            self.set_header(
                "response",
                "strict-transport-security",
                &format!("max-age={seconds}{flags}"),
            );
        }
        for direction in ["request", "response"] {
            let prefix = format!("headers.custom{direction}headers.");
            options.retain(|key, value| {
                key.strip_prefix(&prefix)
                    .inspect(|name| self.set_header(direction, name, value))
                    .is_none()
            });
        }
    }

    /// Sets a header. An empty value removes it.
    fn set_header(&mut self, direction: &str, name: &str, value: &str) {
        let changes = &mut self.route["headers"][direction];
        if !value.is_empty() {
            changes["set"][name] = value.into();
        } else if let Some(names) = changes["remove"].as_array_mut() {
            names.extend(Some(name.into()).filter(|name: &Json| !names.contains(name)));
        } else {
            changes["remove"] = json!([name]);
        }
    }
}

/// Translates the usual redirects of a whole domain, such as `^https?://www\.(.*)` to `https://${1}`. Returns `None` if the
/// pattern is for another host.
fn translate_redirect(
    pattern: &str,
    replacement: &str,
    host: &str,
) -> Result<Option<Json>, &'static str> {
    const TOO_COMPLEX: &str = "does not simply redirect a whole domain";
    let pattern = pattern
        .trim_start_matches('^')
        .trim_end_matches('$')
        .replace("\\.", ".")
        .replace("\\/", "/");
    let start = ["(.*)", "(.+)", ".*"]
        .iter()
        .find_map(|rest| pattern.strip_suffix(rest))
        .ok_or(TOO_COMPLEX)?;
    let base = ["${1}", "$1"].iter().find_map(|group| replacement.strip_suffix(group));
    let literal =
        ["https?://", "https://", "http://"].iter().find_map(|scheme| start.strip_prefix(scheme));
    let literal =
        literal.or((start.is_empty() && base.is_none()).then_some("")).ok_or(TOO_COMPLEX)?;
    let is_plain = literal
        .trim_end_matches('/')
        .bytes()
        .all(|byte| byte.is_ascii_alphanumeric() || b".-".contains(&byte));
    if host.is_empty() || !is_plain {
        return Err(TOO_COMPLEX);
    }
    let own = format!("{host}/");
    let Some(rest) = own.strip_prefix(literal) else { return Ok(None) };
    let url = base.map_or_else(|| replacement.to_owned(), |base| format!("{base}{rest}"));
    // A route redirects both schemes, so this would be a loop.
    if url.split('/').nth(2) == Some(host) {
        return Err(TOO_COMPLEX);
    }
    Ok(Some(json!({"url": url, "keep_path": base.is_some()})))
}
