//! Formats the options of a route for one column of a table.

use jaco_api::model::{Hidden, NO_ROUTE_TIMEOUT, RouteProtocol, RouteSettings, Stickiness};

/// Formats all options by their keys in the manifest. Returns an empty text without options. Of
/// `basic_auth`, shows only the user names.
#[must_use]
pub(crate) fn format_options(options: &RouteSettings<Hidden>) -> String {
    [list_without_guards(options), options.list_guards()].concat().join("; ")
}

/// Describes each option that is not a guard.
pub(super) fn list_without_guards(options: &RouteSettings<Hidden>) -> Vec<String> {
    let mut parts = Vec::new();
    for (is_set, text) in [
        (options.protocol == RouteProtocol::H2c, "protocol h2c"),
        (options.upstream_tls, "protocol https"),
        (options.strip_path, "strip_path"),
        (options.exact_path, "exact_path"),
        (options.compress, "compress"),
        (options.forward_password, "forward_password"),
    ] {
        if is_set {
            parts.push(text.to_owned());
        }
    }

    if let Some(literal) = &options.literal_path {
        parts.push(format!("literal_path {literal}"));
    }
    if let Some(to) = &options.redirect_to {
        let path = if to.keep_path { "/…" } else { "" };
        let permanent = if to.permanent { " permanent" } else { "" };
        parts.push(format!("redirect_to {}{path}{permanent}", to.url));
    }
    let directions = [&options.headers.request, &options.headers.response];
    let changed: usize = directions.iter().map(|own| own.set.len() + own.remove.len()).sum();
    if changed > 0 {
        parts.push(format!("headers {changed}"));
    }
    match options.timeout {
        Some(NO_ROUTE_TIMEOUT) => parts.push("timeout off".to_owned()),
        Some(timeout) => parts.push(format!("timeout {timeout}")),
        None => {}
    }
    match options.sticky {
        Some(Stickiness::Cookie) => parts.push("sticky cookie".to_owned()),
        Some(Stickiness::Ip) => parts.push("sticky ip".to_owned()),
        None => {}
    }
    if let Some(cors) = &options.cors {
        parts.push(match &cors.origins[..] {
            [only] => format!("cors {only}"),
            many => format!("cors {} origins", many.len()),
        });
    }
    if let Some(url) = &options.login_url {
        parts.push(format!("login_url {url}"));
    }
    if let Some(check) = &options.check {
        parts.push(format!("check {}", check.path));
    }
    if let Some(to) = &options.passthrough {
        parts.push(format!("TLS to {}:{}", to.service, to.port));
    }
    parts
}

#[cfg(test)]
mod tests {
    use jaco_api::model::{CorsPolicy, RedirectSpec, RequestRate, Span};

    use super::*;

    #[test]
    fn options_are_told_by_their_keys() {
        assert_eq!(format_options(&RouteSettings::default()), "");
        let users = ["ann", "bob", "cy", "dee", "eve", "fay"];
        let mut options = RouteSettings::default();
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
            "strip_path; redirect_to https://b.example/… permanent; timeout 30s; sticky cookie; \
             basic_auth ann, bob, cy, dee, eve and 1 more; deny 10.0.0.0/8; \
             rate_limit 10 in 1s, 20 at once; max_body 10m"
        );

        let mut options = RouteSettings::default();
        options.upstream_tls = true;
        options.literal_path = Some("/api/".to_owned());
        options.cors = Some(CorsPolicy::new(vec!["*".to_owned()]));
        assert_eq!(format_options(&options), "protocol https; literal_path /api/; cors *");
    }
}
