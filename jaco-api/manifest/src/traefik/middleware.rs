//! Translates middlewares into the options of a route. An option that is not known here refuses the
//! route, because it may be what protects the application.

use jaco_model::model::PasswordScheme;
use serde_json::{Map, Value as Json, json};

use super::{
    labels::{LabelOptions, TraefikConfig, TraefikProtocol, is_true, split_list},
    rule::RuleMatch,
};
use crate::report::cut;

const MAX_MIDDLEWARES: usize = 32;

/// An option of the middleware `headers` that sets a header of the response.
struct SecurityHeader {
    option: &'static str,
    header: &'static str,
    /// The header's value if the option is a switch. Otherwise the option has the value.
    fixed_value: Option<&'static str>,
}

impl SecurityHeader {
    const fn switch(option: &'static str, header: &'static str, value: &'static str) -> Self {
        Self { option, header, fixed_value: Some(value) }
    }

    const fn text(option: &'static str, header: &'static str) -> Self {
        Self { option, header, fixed_value: None }
    }
}

/// Of two options for the same header, the later one applies.
const SECURITY_HEADERS: [SecurityHeader; 10] = [
    SecurityHeader::switch("framedeny", "x-frame-options", "DENY"),
    SecurityHeader::text("customframeoptionsvalue", "x-frame-options"),
    SecurityHeader::switch("contenttypenosniff", "x-content-type-options", "nosniff"),
    SecurityHeader::switch("browserxssfilter", "x-xss-protection", "1; mode=block"),
    SecurityHeader::text("custombrowserxssvalue", "x-xss-protection"),
    SecurityHeader::text("contentsecuritypolicy", "content-security-policy"),
    SecurityHeader::text("contentsecuritypolicyreportonly", "content-security-policy-report-only"),
    SecurityHeader::text("referrerpolicy", "referrer-policy"),
    SecurityHeader::text("permissionspolicy", "permissions-policy"),
    SecurityHeader::text("featurepolicy", "feature-policy"),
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
    protocol: TraefikProtocol,
    host: &'a str,
    /// Without its final slash.
    path: &'a str,
    /// The number of middlewares so far. Its limit also ends a chain that contains itself.
    added: usize,
    pub(super) route: Json,
    pub(super) requires_https: bool,
}

impl<'a> MiddlewareChain<'a> {
    pub(super) fn new(
        config: &'a TraefikConfig<'a>,
        protocol: TraefikProtocol,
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

    /// Adds a middleware. Each step removes the options that it has translated, so those that
    /// remain are unknown.
    pub(super) fn add(&mut self, name: &str) -> Result<(), String> {
        self.added += 1;
        if self.added > MAX_MIDDLEWARES {
            return Err(format!("it has more than {MAX_MIDDLEWARES} middlewares"));
        }

        let kind = format!("{}.middlewares", self.protocol);
        let middleware =
            self.config.find(&kind, name).map_err(|problem| format!("the middleware {problem}"))?;
        let mut options = middleware.options.clone();

        for inner in take_list(&mut options, "chain.middlewares") {
            self.add(inner)?;
        }

        let explain = |problem| format!("the middleware `{}` {problem}", cut(name));
        self.add_headers(&mut options);
        self.add_basic_auth(&mut options).map_err(explain)?;
        self.add_limits(&mut options).map_err(explain)?;
        self.add_forward_auth(&mut options).map_err(explain)?;
        self.add_prefix_removal(&mut options).map_err(explain)?;
        self.add_compression(&mut options).map_err(explain)?;
        self.add_redirects(&mut options).map_err(explain)?;

        if let Some(key) = options.keys().find(|key| !IGNORED.contains(&key.as_str())) {
            return Err(format!(
                "`{}` of the middleware `{}` is not supported",
                cut(key),
                cut(name)
            ));
        }
        Ok(())
    }

    /// Sets a key of the route. A route has one value for it, so two middlewares must agree.
    fn set(&mut self, key: &str, value: Json) -> Result<(), &'static str> {
        let current = &mut self.route[key];
        if !current.is_null() && *current != value {
            return Err("is the second of its kind");
        }
        *current = value;
        Ok(())
    }

    fn add_basic_auth(&mut self, options: &mut LabelOptions<'_>) -> Result<(), &'static str> {
        let Some(listed) = options.remove("basicauth.users") else {
            if options.keys().any(|key| key.starts_with("basicauth.")) {
                return Err("lists no `users`");
            }
            return Ok(());
        };

        let mut users = Map::new();
        for user in split_list(listed) {
            if let Some((name, hash)) = user.split_once(':')
                && PasswordScheme::from_hash(hash).is_some()
            {
                users.insert(name.to_owned(), hash.into());
            } else {
                return Err(
                    "has a user without a valid hash; a compose file needs `$$` for each `$`",
                );
            }
        }
        self.set("basic_auth", users.into())
    }

    /// Adds the limits on the addresses of clients, the rate of requests and the size of bodies.
    fn add_limits(&mut self, options: &mut LabelOptions<'_>) -> Result<(), &'static str> {
        let ranges = options
            .remove("ipallowlist.sourcerange")
            .or_else(|| options.remove("ipwhitelist.sourcerange"));
        if let Some(ranges) = ranges {
            self.set("allow", split_list(ranges).collect())?;
        }

        if let Some(requests) = options.remove("ratelimit.average") {
            let per = options.remove("ratelimit.period").map(translate_period);
            let burst = options.remove("ratelimit.burst");
            self.set("rate_limit", json!({"requests": requests, "per": per, "burst": burst}))?;
        }

        if let Some(bytes) = options.remove("buffering.maxrequestbodybytes")
            && bytes != "0"
        {
            self.set("max_body", bytes.into())?;
        }
        Ok(())
    }

    fn add_forward_auth(&mut self, options: &mut LabelOptions<'_>) -> Result<(), &'static str> {
        if !options.keys().any(|key| key.starts_with("forwardauth.")) {
            return Ok(());
        }

        let address = options.remove("forwardauth.address");
        let Some(mut auth) = address.and_then(|address| self.find_auth(address)) else {
            return Err("does not ask a service of this file over plain HTTP");
        };
        auth["copy_headers"] = take_list(options, "forwardauth.authresponseheaders").collect();
        self.set("auth", auth)
    }

    /// Returns the `auth` of a route for a URL whose host is a service or a container of this file.
    fn find_auth(&self, address: &str) -> Option<Json> {
        let rest = address.strip_prefix("http://")?;
        let (authority, path) = rest.split_once('/').unwrap_or((rest, ""));
        let (host, port) = authority.split_once(':').unwrap_or((authority, "80"));
        let (service, _) = self.config.services.iter().find(|(name, draft)| {
            name.as_str() == host || draft.container_name.as_deref() == Some(host)
        })?;
        Some(json!({"service": service, "port": port, "path": format!("/{path}")}))
    }

    fn add_prefix_removal(&mut self, options: &mut LabelOptions<'_>) -> Result<(), &'static str> {
        for prefix in take_list(options, "stripprefix.prefixes") {
            // A middleware may be shared, and list prefixes that no request of this route has.
            let prefix = prefix.trim_end_matches('/');
            let overlaps = prefix.starts_with(self.path) || self.path.starts_with(prefix);
            if prefix.is_empty() || !overlaps {
                continue;
            }

            if prefix != self.path {
                return Err("strips another prefix than the rule has");
            }
            return self.set("strip_path", true.into());
        }
        Ok(())
    }

    fn add_compression(&mut self, options: &mut LabelOptions<'_>) -> Result<(), &'static str> {
        if options.remove("compress").is_some_and(is_true) {
            self.set("compress", true.into())?;
        }
        Ok(())
    }

    fn add_redirects(&mut self, options: &mut LabelOptions<'_>) -> Result<(), &'static str> {
        let scheme = options.remove("redirectscheme.scheme");
        let port = options.remove("redirectscheme.port");
        match (scheme, port) {
            (None, None) => {}
            (Some("https"), None | Some("443")) => self.requires_https = true,
            _ => return Err("does not redirect to HTTPS on port 443"),
        }

        if let Some(pattern) = options.remove("redirectregex.regex") {
            let replacement = options.remove("redirectregex.replacement").unwrap_or_default();
            let permanent = options.remove("redirectregex.permanent").is_some_and(is_true);
            if let Some(mut redirect) = translate_redirect(pattern, replacement, self.host)? {
                redirect["permanent"] = permanent.into();
                self.set("redirect_to", redirect)?;
            }
        }
        Ok(())
    }

    fn add_headers(&mut self, options: &mut LabelOptions<'_>) {
        let mut take = |option: &str| options.remove(&format!("headers.{option}"));
        if take("sslredirect").is_some_and(is_true) {
            self.requires_https = true;
        }

        for SecurityHeader { option, header, fixed_value } in SECURITY_HEADERS {
            let Some(value) = take(option) else { continue };
            match fixed_value {
                None => self.set_header("response", header, value),
                Some(fixed) if is_true(value) => self.set_header("response", header, fixed),
                Some(_) => {}
            }
        }

        let mut directives = String::new();
        if take("stsincludesubdomains").is_some_and(is_true) {
            directives.push_str("; includeSubDomains");
        }
        if take("stspreload").is_some_and(is_true) {
            directives.push_str("; preload");
        }
        if let Some(seconds) = take("stsseconds")
            && seconds != "0"
        {
            let value = format!("max-age={seconds}{directives}");
            self.set_header("response", "strict-transport-security", &value);
        }

        for direction in ["request", "response"] {
            let prefix = format!("headers.custom{direction}headers.");
            for (key, value) in options.iter() {
                if let Some(name) = key.strip_prefix(&prefix) {
                    self.set_header(direction, name, value);
                }
            }
            options.retain(|key, _| !key.starts_with(&prefix));
        }
    }

    /// Sets a header. An empty value removes it.
    fn set_header(&mut self, direction: &str, name: &str, value: &str) {
        let changes = &mut self.route["headers"][direction];
        if !value.is_empty() {
            changes["set"][name] = value.into();
        } else if let Some(names) = changes["remove"].as_array_mut() {
            if !names.iter().any(|removed| removed == name) {
                names.push(name.into());
            }
        } else {
            changes["remove"] = json!([name]);
        }
    }
}

/// Removes an option, and returns the items of its list.
fn take_list<'a>(
    options: &mut LabelOptions<'a>,
    key: &str,
) -> impl Iterator<Item = &'a str> + use<'a> {
    split_list(options.remove(key).unwrap_or_default())
}

/// Gives a bare number of seconds its unit.
fn translate_period(period: &str) -> String {
    match period.parse::<u32>() {
        Ok(seconds) => format!("{seconds}s"),
        Err(_) => period.to_owned(),
    }
}

/// Translates the usual redirects of a whole domain, such as `^https?://www\.(.*)` to
/// `https://${1}`. Returns `None` if the pattern is for another host.
fn translate_redirect(
    pattern: &str,
    replacement: &str,
    host: &str,
) -> Result<Option<Json>, &'static str> {
    const TOO_COMPLEX: &str = "does not simply redirect a whole domain";

    // The pattern must be a scheme, the literal start of a host, and a wildcard.
    let pattern = pattern
        .trim_start_matches('^')
        .trim_end_matches('$')
        .replace("\\.", ".")
        .replace("\\/", "/");
    let before_wildcard = ["(.*)", "(.+)", ".*"]
        .iter()
        .find_map(|wildcard| pattern.strip_suffix(wildcard))
        .ok_or(TOO_COMPLEX)?;
    let after_scheme = ["https?://", "https://", "http://"]
        .iter()
        .find_map(|scheme| before_wildcard.strip_prefix(scheme));

    // The replacement may end with what the wildcard has matched.
    let before_group = ["${1}", "$1"].iter().find_map(|group| replacement.strip_suffix(group));
    let keeps_path = before_group.is_some();

    let literal = match after_scheme {
        Some(literal) => literal,
        // A wildcard alone sends every request to one URL.
        None if before_wildcard.is_empty() && !keeps_path => "",
        None => return Err(TOO_COMPLEX),
    };
    let is_plain = literal
        .trim_end_matches('/')
        .bytes()
        .all(|byte| byte.is_ascii_alphanumeric() || b".-".contains(&byte));
    if host.is_empty() || !is_plain {
        return Err(TOO_COMPLEX);
    }

    // Applying the redirect to the root of the host yields its target.
    let root = format!("{host}/");
    let Some(matched) = root.strip_prefix(literal) else { return Ok(None) };
    let url = match before_group {
        Some(start) => format!("{start}{matched}"),
        None => replacement.to_owned(),
    };

    // A route redirects both schemes, so this would be a loop.
    if url.split('/').nth(2) == Some(host) {
        return Err(TOO_COMPLEX);
    }
    Ok(Some(json!({"url": url, "keep_path": keeps_path})))
}
