//! Warns about options of `jaco.yaml` that other options defeat.

use jaco_model::model::{HeaderChanges, TlsMode, path_below};

use super::JacoDraft;
use crate::{
    report::{ProblemList, cut},
    route::RouteDraft,
    values,
    yaml::YamlNode,
};

/// An option that does not do what it says.
struct DefeatedOption {
    key: &'static str,
    message: String,
    hint: &'static str,
}

/// Reviews a file that has been decoded without errors.
pub(super) fn review(root: &YamlNode, jaco: &JacoDraft, report: &mut ProblemList<'_>) {
    warn(root, find_unused_contact(root, jaco), report);

    let nodes = root.get("routes").map_or(&[][..], YamlNode::items);
    for (index, (node, route)) in nodes.iter().zip(&jaco.routes).enumerate() {
        let found = [
            find_denied_allowance(route),
            find_needless_preflight(route),
            find_unforwarded_password(node, route),
            find_wrong_exception(route),
            find_misplaced_header_rule(route),
            find_unsent_headers(route),
            find_redirect_loop(route, jaco),
            find_false_certificate(route),
        ];
        report.within(&format!("routes[{index}]"), |report| {
            for option in found {
                warn(node, option, report);
            }
        });
    }
}

fn warn(parent: &YamlNode, option: Option<DefeatedOption>, report: &mut ProblemList<'_>) {
    let Some(DefeatedOption { key, message, hint }) = option else { return };
    let mark = parent.get(key).unwrap_or(parent).mark;
    report.within(key, |report| report.warn(mark, message, Some(hint.to_owned())));
}

fn find_unused_contact(root: &YamlNode, jaco: &JacoDraft) -> Option<DefeatedOption> {
    let asks = |route: &RouteDraft| matches!(route.tls, Some((TlsMode::Auto, _)));
    let may_obtain = !jaco.acme_off
        || jaco.routes.iter().any(asks)
        || root.get("previews").is_some_and(|previews| previews.get("tls").is_some());
    if may_obtain || jaco.acme_email.is_none() {
        return None;
    }
    let message = "`acme_email` has no effect with `acme: off`".to_owned();
    Some(DefeatedOption { key: "acme_email", message, hint: "remove one of them" })
}

/// Finds nginx's `allow …; deny all`, which here denies everybody.
fn find_denied_allowance(route: &RouteDraft) -> Option<DefeatedOption> {
    let deny = &route.options.deny;
    let block =
        route.options.allow.iter().find(|allowed| deny.iter().any(|d| d.contains(*allowed)))?;
    Some(DefeatedOption {
        key: "allow",
        message: format!("`{block}` is not allowed, because `deny` contains it and wins"),
        hint: "`allow` alone denies all other clients",
    })
}

fn find_needless_preflight(route: &RouteDraft) -> Option<DefeatedOption> {
    let options = &route.options;
    if !options.allow_preflight || options.auth.is_some() || !options.basic_auth.is_empty() {
        return None;
    }
    Some(DefeatedOption {
        key: "allow_preflight",
        message: "`allow_preflight` has no effect without `basic_auth` or `auth`".to_owned(),
        hint: "remove it; `cors` adds the headers of CORS",
    })
}

fn find_unforwarded_password(node: &YamlNode, route: &RouteDraft) -> Option<DefeatedOption> {
    let is_asked = values::parse_boolean(node.get("forward_password")?)?;
    if !is_asked || !route.options.basic_auth.is_empty() {
        return None;
    }
    Some(DefeatedOption {
        key: "forward_password",
        message: "`forward_password` has no effect without `basic_auth`".to_owned(),
        hint: "remove it; the service gets the `Authorization` header anyway",
    })
}

/// Finds a public path that contains the whole route, or lies outside it.
fn find_wrong_exception(route: &RouteDraft) -> Option<DefeatedOption> {
    let own = route.path.as_deref().unwrap_or("/");
    let except = &route.options.auth.as_ref()?.except;
    if let Some(public) = except.iter().find(|public| path_below(own, public).is_some()) {
        return Some(DefeatedOption {
            key: "auth",
            message: format!("`auth` protects nothing: `except` has `{}`", cut(public)),
            hint: "each exception is a prefix; give a public page its own route with `exact_path`",
        });
    }

    let outside = except.iter().find(|public| !route.matches_path(public))?;
    Some(DefeatedOption {
        key: "auth",
        message: format!("`{}` in `except` is outside the route, and has no effect", cut(outside)),
        hint: "write the path as a client would send it, with the path of the route",
    })
}

/// Finds `headers: {remove: Server}`, which is the short form for a header named `remove`.
fn find_misplaced_header_rule(route: &RouteDraft) -> Option<DefeatedOption> {
    let set = &route.options.headers.response.set;
    let name = ["set", "add", "remove"].into_iter().find(|name| set.contains_key(*name))?;
    Some(DefeatedOption {
        key: "headers",
        message: format!("this sets a response header with the name `{name}`"),
        hint: "write `headers: {response: {set: {<name>: <value>}, remove: [<name>]}}`",
    })
}

fn find_unsent_headers(route: &RouteDraft) -> Option<DefeatedOption> {
    let options = &route.options;
    if options.redirect_to.is_none() || options.headers.request == HeaderChanges::default() {
        return None;
    }
    Some(DefeatedOption {
        key: "headers",
        message: "`headers.request` has no effect with `redirect_to`".to_owned(),
        hint: "set it on the route that this one redirects to",
    })
}

fn find_redirect_loop(route: &RouteDraft, jaco: &JacoDraft) -> Option<DefeatedOption> {
    let redirect = route.options.redirect_to.as_ref().filter(|redirect| redirect.keep_path)?;
    let (domain, _) = route.domain.as_ref()?;
    let is_plain = route.tls.as_ref().map_or(jaco.acme_off, |(tls, _)| *tls == TlsMode::Off);
    let scheme = if is_plain { "http" } else { "https" };
    if !redirect.url.eq_ignore_ascii_case(&format!("{scheme}://{domain}")) {
        return None;
    }
    Some(DefeatedOption {
        key: "redirect_to",
        message: "the route redirects every request to itself".to_owned(),
        hint: "remove `redirect_to`; a route with TLS redirects HTTP to HTTPS by itself",
    })
}

/// Finds a word such as `letsencrypt`. An imported certificate is named after its domain.
fn find_false_certificate(route: &RouteDraft) -> Option<DefeatedOption> {
    let Some((TlsMode::Imported(name), _)) = &route.tls else { return None };
    let (domain, _) = route.domain.as_ref()?;
    if name.contains('.') || !domain.contains('.') {
        return None;
    }
    Some(DefeatedOption {
        key: "tls",
        message: format!("the route needs a certificate that was imported as `{}`", cut(name)),
        hint: "write `auto` to obtain one, `off` for plain HTTP, or the certificate's domain",
    })
}
