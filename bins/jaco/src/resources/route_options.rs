//! Formats the options of a route for one column of a table.

use jaco_model::model::{Hidden, NO_ROUTE_TIMEOUT, RouteOptions, RouteProtocol, Stickiness};

/// Formats the options by their keys in the manifest. Returns an empty text without options. Of
/// `basic_auth`, shows only the user names.
#[must_use]
pub(crate) fn format_options(options: &RouteOptions<Hidden>) -> String {
    let mut parts = Vec::new();

    let mut add = |given: bool, text: &dyn Fn() -> String| {
        if given {
            parts.push(text());
        }
    };
    add(options.protocol == RouteProtocol::H2c, &|| "protocol h2c".to_owned());
    add(options.strip_path, &|| "strip_path".to_owned());
    if let Some(to) = &options.redirect_to {
        let path = if to.keep_path { "/…" } else { "" };
        let permanent = if to.permanent { " permanent" } else { "" };
        add(true, &|| format!("redirect_to {}{path}{permanent}", to.url));
    }
    let request = &options.headers.request;
    let response = &options.headers.response;
    let changed = request.set.len() + request.remove.len() + response.set.len();
    let changed = changed + response.remove.len();
    add(changed > 0, &|| format!("headers {changed}"));
    if let Some(timeout) = options.timeout {
        add(true, &|| {
            if timeout == NO_ROUTE_TIMEOUT {
                "timeout off".to_owned()
            } else {
                format!("timeout {timeout}")
            }
        });
    }
    if let Some(most) = options.max_body {
        add(true, &|| format!("max_body {}", bytes(most)));
    }
    if let Some(by) = options.sticky {
        let by = match by {
            Stickiness::Cookie => "cookie",
            Stickiness::Ip => "ip",
        };
        add(true, &|| format!("sticky {by}"));
    }
    let users: Vec<&str> = options.basic_auth.keys().map(String::as_str).collect();
    add(!users.is_empty(), &|| format!("basic_auth {}", join_names(&users)));
    if let Some(rate) = options.rate_limit {
        add(true, &|| format!("rate_limit {rate}"));
    }
    for (key, blocks) in [("allow", &options.allow), ("deny", &options.deny)] {
        let blocks: Vec<String> = blocks.iter().map(ToString::to_string).collect();
        add(!blocks.is_empty(), &|| format!("{key} {}", join_names(&blocks)));
    }
    add(options.compress, &|| "compress".to_owned());
    add(options.exact_path, &|| "exact_path".to_owned());
    add(options.allow_preflight, &|| "allow_preflight".to_owned());
    if let Some(check) = &options.check {
        parts.push(format!("check {}", check.path));
    }
    if let Some(auth) = &options.auth {
        parts.push(match &auth.deployment {
            Some(deployment) => format!("auth {deployment}/{}", auth.service),
            None => format!("auth {}", auth.service),
        });
    }
    if let Some(to) = &options.passthrough {
        parts.push(format!("TLS to {}:{}", to.service, to.port));
    }
    parts.extend(list_proxy_options(options));
    parts.join("; ")
}

/// Describes the options that routes from Traefik's labels often have.
fn list_proxy_options(options: &RouteOptions<Hidden>) -> Vec<String> {
    let mut parts = Vec::new();
    if options.upstream_tls {
        parts.push("protocol https".to_owned());
    }
    if let Some(literal) = &options.literal_path {
        parts.push(format!("literal_path {literal}"));
    }
    if let Some(cors) = &options.cors {
        parts.push(format!("cors {}", join_names(&cors.origins)));
    }
    if let Some(url) = &options.login_url {
        parts.push(format!("login_url {url}"));
    }
    if options.forward_password {
        parts.push("forward_password".to_owned());
    }
    parts
}

/// Joins the first names and appends the number of the others.
fn join_names(all: &[impl AsRef<str>]) -> String {
    const MAX_NAMES: usize = 3;
    let shown: Vec<&str> = all.iter().take(MAX_NAMES).map(AsRef::as_ref).collect();
    let more = match all.len().saturating_sub(MAX_NAMES) {
        0 => String::new(),
        more => format!(" and {more} more"),
    };
    format!("{}{more}", shown.join(", "))
}

/// Formats a size as manifests write it, with a unit if it is a multiple of one.
fn bytes(size: u64) -> String {
    let units = [("g", 30), ("m", 20), ("k", 10)];
    let fits = |(_, shift): &&(&str, u32)| size >> shift << shift == size && size > 0;
    match units.iter().find(fits) {
        Some((unit, shift)) => format!("{}{unit}", size >> shift),
        None => size.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use jaco_model::model::{CorsPolicy, RedirectSpec, RequestRate, Span};

    use super::*;

    #[test]
    fn options_are_told_by_their_keys() {
        assert_eq!(format_options(&RouteOptions::default()), "");
        let users = ["ann", "bob", "cy", "dee"];
        let mut options = RouteOptions::default();
        options.strip_path = true;
        options.redirect_to = Some(RedirectSpec {
            url: "https://b.example".to_owned(),
            permanent: true,
            keep_path: true,
        });
        options.timeout = Some(Span::secs(30));
        options.max_body = Some(10 << 20);
        options.sticky = Some(Stickiness::Cookie);
        options.basic_auth = users.map(|user| (user.to_owned(), Hidden)).into();
        options.rate_limit = Some(RequestRate { requests: 10, per: Span::secs(1), burst: 20 });
        options.deny = vec!["10.0.0.0/8".parse().unwrap()];
        assert_eq!(
            format_options(&options),
            "strip_path; redirect_to https://b.example/… permanent; timeout 30s; max_body 10m; \
             sticky cookie; basic_auth ann, bob, cy and 1 more; rate_limit 10 in 1s, 20 at once; \
             deny 10.0.0.0/8"
        );
        assert_eq!((bytes(1500), bytes(3 << 30)), ("1500".to_owned(), "3g".to_owned()));

        let mut options = RouteOptions::default();
        options.upstream_tls = true;
        options.literal_path = Some("/api/".to_owned());
        options.cors = Some(CorsPolicy::new(vec!["*".to_owned()]));
        assert_eq!(format_options(&options), "protocol https; literal_path /api/; cors *");
    }
}
