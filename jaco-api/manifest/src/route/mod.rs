//! Decodes `routes[]` of jaco.yaml: domain, path, service and options.
//!
//! In: one item of the list. Out: a [`RouteDraft`], and all its problems. Merging both files checks later that the
//! service exists.

mod access;
mod auth;
mod check;
mod cors;
mod headers;
pub(super) mod place;
mod rate;
mod redirect;

use super::{
    fields::{Schema, Supported, accepted},
    report::{Mark, ProblemList},
    values,
    yaml::{Value, YamlNode},
};
use jaco_model::model::{
    NO_ROUTE_TIMEOUT, Password, RouteOptions, RouteProtocol, Span, Stickiness, TlsMode,
    TlsPassthrough,
};

/// Limit of `timeout`.
const MAX_TIMEOUT: Span = Span::secs(86_400);

/// A route before its service is looked up.
#[derive(Default)]
pub(super) struct RouteDraft {
    pub(super) mark: Mark,
    pub(super) domain: Option<(String, Mark)>,
    pub(super) service: Option<(String, Mark)>,
    pub(super) port: Option<u16>,
    pub(super) path: Option<String>,
    pub(super) tls: Option<(TlsMode, Mark)>,
    pub(super) options: RouteOptions<Password>,

    http_port: Option<u16>,
    is_literal: bool,
    check: Option<check::CheckDraft>,
    /// True if a part is invalid. Then checks that depend on it are skipped.
    pub(super) broken: bool,
}

impl RouteDraft {
    /// Returns whether the route matches a normalized path, if no longer route does.
    pub(super) fn matches_path(&self, path: &str) -> bool {
        let is_exact = self.options.exact_path;
        if let Some(literal) = &self.options.literal_path {
            return if is_exact { path == literal } else { path.starts_with(literal) };
        }

        let prefix = self.path.as_deref().unwrap_or("/").trim_end_matches('/');
        match path.strip_prefix(prefix) {
            Some("" | "/") => true,
            Some(rest) => rest.starts_with('/') && !is_exact,
            None => false,
        }
    }
}

static ROUTE: Schema<RouteDraft> = Schema {
    what: "a route",
    at: &["routes"],
    extensions: false,
    attributes: &[
        accepted(
            "domain",
            "Domain to match. If it is omitted or `*`, the route matches every domain.",
            |o, n, r| {
                o.domain = place::domain(n, r).map(|d| (d, n.mark));
                o.broken |= o.domain.is_none();
            },
        ),
        accepted("service", "Name of the service in the compose file. Required.", |o, n, r| {
            o.service = values::some_text(n, r).map(|s| (s, n.mark))
        }),
        accepted("port", "Port in the container. Required.", |o, n, r| {
            o.port = port(n, r);
        }),
        accepted(
            "path",
            "Path prefix, matched by whole segments; default `/`. The longest prefix wins.",
            |o, n, r| {
                o.path = place::path(n, r);
                o.broken |= o.path.is_none();
            },
        ),
        accepted(
            "exact_path",
            "`true` matches only `path` itself, and nothing below it.",
            |o, n, r| o.options.exact_path = values::boolean(n, r).unwrap_or_default(),
        ),
        accepted(
            "literal_path",
            "`true` compares `path` character by character: `/admin` also matches `/admin.php`.",
            |o, n, r| o.is_literal = values::boolean(n, r).unwrap_or_default(),
        ),
        accepted(
            "tls",
            "`auto` (obtains a certificate), `off`, `passthrough` (the service terminates TLS on \
             `port`), or the name of an imported certificate.",
            |o, n, r| o.tls = place::tls(n, r).map(|t| (t, n.mark)),
        ),
        accepted(
            "http_port",
            "With `tls: passthrough`, the port that gets plain HTTP; \
             default: plain HTTP is redirected to HTTPS.",
            |o, n, r| o.http_port = port(n, r),
        ),
        accepted(
            "protocol",
            "Protocol of the service: `http` (default), `https`, \
             or `h2c` or `grpc` for HTTP/2 without TLS.",
            |o, n, r| protocol(n, &mut o.options, r),
        ),
        accepted(
            "strip_path",
            "`true` removes the route's path prefix before the request is forwarded.",
            |o, n, r| o.options.strip_path = values::boolean(n, r).unwrap_or_default(),
        ),
        accepted(
            "redirect_to",
            "Redirects requests to this URL, or `{url, permanent, keep_path}`.",
            |o, n, r| o.options.redirect_to = redirect::redirect(n, r),
        ),
        accepted(
            "headers",
            "Response headers to set, by name, or `{request, response}` with `{set, remove}` each.",
            |o, n, r| o.options.headers = headers::rules(n, r),
        ),
        accepted(
            "timeout",
            "Response timeout, such as 30s (at most 24h), or `off`; default 60s.",
            |o, n, r| o.options.timeout = timeout(n, r),
        ),
        accepted(
            "max_body",
            "Maximum size of a request body, such as 10m; default: no limit.",
            |o, n, r| o.options.max_body = max_body(n, r),
        ),
        accepted(
            "sticky",
            "Sticky sessions: keeps a client on one replica, by `cookie` or by address (`ip`).",
            |o, n, r| {
                let words = [("cookie", Stickiness::Cookie), ("ip", Stickiness::Ip)];
                o.options.sticky = values::one_of(n, &words, r);
            },
        ),
        accepted(
            "basic_auth",
            "HTTP basic authentication: `{name: password}`. A password may be a hash of `htpasswd` \
             (bcrypt, MD5 or SHA-1). Passwords are stored encrypted.",
            |o, n, r| o.options.basic_auth = access::users(n, r),
        ),
        accepted(
            "forward_password",
            "`true` forwards the `Authorization` header of `basic_auth` to the service.",
            |o, n, r| o.options.forward_password = values::boolean(n, r).unwrap_or_default(),
        ),
        accepted(
            "auth",
            "Forward authentication: a service that must approve each request.",
            |o, n, r| auth::decode(n, &mut o.options, r),
        ),
        accepted(
            "allow_preflight",
            "`true` lets CORS preflight requests pass `basic_auth` and `auth`.",
            |o, n, r| o.options.allow_preflight = values::boolean(n, r).unwrap_or_default(),
        ),
        accepted(
            "cors",
            "Lets scripts of other sites use the route: \
             `{origins, methods, headers, expose_headers, credentials, max_age}`.",
            |o, n, r| o.options.cors = Some(cors::decode(n, r)),
        ),
        accepted(
            "rate_limit",
            "Rate limit per client and node, such as 10/s, or `{requests, per, burst}`.",
            |o, n, r| o.options.rate_limit = rate::rate(n, r),
        ),
        accepted(
            "allow",
            "Client IP addresses and CIDR ranges to allow, such as 10.0.0.0/8. \
             All other clients are denied.",
            |o, n, r| o.options.allow = access::blocks(n, r),
        ),
        accepted(
            "deny",
            "Client IP addresses and CIDR ranges to deny, even if they are in `allow`.",
            |o, n, r| o.options.deny = access::blocks(n, r),
        ),
        accepted(
            "compress",
            "`true` compresses responses for clients that accept it.",
            |o, n, r| {
                o.options.compress = values::boolean(n, r).unwrap_or_default();
            },
        ),
        accepted(
            "check",
            "A path that the cluster requests regularly, or `{path, status, interval}`. \
             A failure becomes a problem.",
            |o, n, r| o.check = Some(check::decode(n, r)),
        ),
    ],
};

/// Lists every key of a route.
pub(super) fn describe() -> impl Iterator<Item = Supported> {
    ROUTE
        .describe()
        .chain(redirect::REDIRECT.describe())
        .chain(headers::describe())
        .chain(rate::RATE.describe())
        .chain(auth::AUTH.describe())
        .chain(cors::CORS.describe())
        .chain(check::CHECK.describe())
}

/// Decodes a route.
pub(super) fn route(node: &YamlNode, report: &mut ProblemList<'_>) -> RouteDraft {
    let mut route = RouteDraft { mark: node.mark, ..RouteDraft::default() };
    ROUTE.decode(node, &mut route, report);
    route.broken |= !matches!(node.value, Value::Map(_));
    for key in ["service", "port"] {
        if ROUTE.lacks(node, key) {
            report.error(node.mark, format!("the route has no `{key}`"));
        }
    }

    // These options are stored only where they change something, because older nodes lack them.
    if route.is_literal && route.path.as_deref().is_some_and(|path| path != "/") {
        let written = node.get("path").and_then(YamlNode::as_text);
        route.options.literal_path = written.map(str::to_owned);
    }
    route.options.forward_password &= !route.options.basic_auth.is_empty();

    warn_about_ignored(node, &route, report);
    if let Some(draft) = route.check.take() {
        check::attach(draft, &mut route, report);
    }
    match (&route.tls, route.http_port) {
        (Some((TlsMode::Imported(word), mark)), _) if word == "passthrough" => {
            route.tls = Some((TlsMode::Off, *mark));
            pass_tls_through(node, &mut route, report);
        }
        (_, Some(_)) => {
            report.error_hint(node.mark, "`http_port` needs `tls: passthrough`", "use `port`")
        }
        _ => {}
    }
    route
}

/// Makes `port` the TLS port of a route, and refuses the options that need to see its requests.
fn pass_tls_through(node: &YamlNode, route: &mut RouteDraft, report: &mut ProblemList<'_>) {
    const POSSIBLE: [&str; 8] =
        ["domain", "service", "port", "http_port", "tls", "allow", "deny", "rate_limit"];
    let others = node
        .entries()
        .iter()
        .filter(|entry| !POSSIBLE.contains(&&*entry.key) && !entry.value.is_null());
    for entry in others.filter(|entry| (&*entry.key, entry.value.as_text()) != ("path", Some("/")))
    {
        let message = format!(
            "`{}` cannot work with `tls: passthrough`: the ingress does not see the requests",
            super::report::cut(&entry.key)
        );
        report.error_hint(entry.mark, message, "configure it in the service, or write `tls: auto`");
    }
    let service = route.service.as_ref().and_then(|(name, _)| name.parse().ok());
    let redirects_http = route.http_port.is_none();
    route.options.passthrough = service.zip(route.port).map(|(service, port)| TlsPassthrough {
        service,
        port,
        proxy_protocol: None,
        redirects_http,
    });
    route.port = route.http_port.or(route.port);
}

fn port(node: &YamlNode, report: &mut ProblemList<'_>) -> Option<u16> {
    values::integer(node, 1..=65_535, report).and_then(|port| u16::try_from(port).ok())
}

fn protocol(node: &YamlNode, options: &mut RouteOptions<Password>, report: &mut ProblemList<'_>) {
    #[derive(Clone, Copy)]
    enum Scheme {
        Http,
        Https,
        H2c,
    }

    let words = [
        ("http", Scheme::Http),
        ("https", Scheme::Https),
        ("h2c", Scheme::H2c),
        ("grpc", Scheme::H2c),
    ];
    match values::one_of(node, &words, report) {
        Some(Scheme::Https) => options.upstream_tls = true,
        Some(Scheme::H2c) => options.protocol = RouteProtocol::H2c,
        Some(Scheme::Http) | None => {}
    }
}

/// Warns about options without effect.
fn warn_about_ignored(node: &YamlNode, route: &RouteDraft, report: &mut ProblemList<'_>) {
    let written = |key: &str| node.get(key).filter(|n| !n.is_null()).map(|n| n.mark);
    if route.options.redirect_to.is_some() {
        for key in ["strip_path", "timeout", "max_body", "sticky", "compress", "protocol"] {
            if let Some(mark) = written(key) {
                let message = format!("`{key}` has no effect with `redirect_to`");
                report.within(key, |report| report.warn(mark, message, None));
            }
        }
    } else if route.options.strip_path
        && route.path.as_deref().is_none_or(|path| path == "/")
        && !route.broken
        && let Some(mark) = written("strip_path")
    {
        let message = "`strip_path` has no effect: the path of the route is `/`";
        report.within("strip_path", |report| report.warn(mark, message, None));
    }

    if route.options.cors.is_some()
        && route.options.headers.response.set.contains_key("access-control-allow-origin")
        && let Some(mark) = written("headers")
    {
        let message = "`Access-Control-Allow-Origin` has no effect: `cors` replaces it";
        report.within("headers", |report| report.warn(mark, message, None));
    }
}

fn timeout(node: &YamlNode, report: &mut ProblemList<'_>) -> Option<Span> {
    if node.as_text().is_some_and(|text| ["off", "false"].contains(&&*text.to_ascii_lowercase())) {
        return Some(NO_ROUTE_TIMEOUT);
    }
    let span = values::duration(node, report)?;
    if !(Span(1)..=MAX_TIMEOUT).contains(&span) {
        return values::wrong(node, "a time from 1ms to 24h, or `off`", report);
    }
    Some(span)
}

fn max_body(node: &YamlNode, report: &mut ProblemList<'_>) -> Option<u64> {
    let size = values::size(node, report)?;
    if size == 0 {
        let message = "`max_body` of 0 blocks every request with a body";
        report.error_hint(node.mark, message, "remove it for no limit");
        return None;
    }
    Some(size)
}
