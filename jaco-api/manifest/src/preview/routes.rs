//! Gives a preview its own domains, and tells its application about them.

use std::collections::BTreeMap;

use jaco_model::model::{DeploymentDefinition, Password, PreviewSpec, RouteDefinition, TlsMode};

use crate::{
    jaco::JacoDraft,
    report::{Mark, ProblemList},
    route::place,
    yaml::YamlNode,
};

/// Returns the route of the application itself: the first one for a whole domain that does not redirect.
fn find_main(document: &DeploymentDefinition) -> Option<&RouteDefinition<Password>> {
    document.routes.iter().min_by_key(|route| {
        (route.options.redirect_to.is_some(), route.domain.starts_with('*'), route.path != "/")
    })
}

/// Returns the variables of an isolated preview: `JACO_PREVIEW` and, if it has routes, `JACO_URL`, `JACO_DOMAIN` and
/// `JACO_URL_<SERVICE>`.
#[must_use]
pub(crate) fn list_preview_variables(
    document: &DeploymentDefinition,
    spec: &PreviewSpec,
) -> BTreeMap<String, String> {
    let served = document.routes.iter().rev().filter(|route| route.options.redirect_to.is_none());
    let name = |route: &RouteDefinition<_>| {
        route.service.as_str().to_ascii_uppercase().replace(['-', '.'], "_")
    };
    let main = find_main(document)
        .into_iter()
        .flat_map(|route| [("JACO_URL", route.url()), ("JACO_DOMAIN", route.domain.clone())]);
    let fixed = main
        .chain([("JACO_PREVIEW", spec.name.clone())])
        .map(|(name, value)| (name.to_owned(), value));
    served.map(|route| (format!("JACO_URL_{}", name(route)), route.url())).chain(fixed).collect()
}

/// Moves the routes, and the redirects between them, to the preview's domains.
pub(super) fn rename(
    document: &mut DeploymentDefinition,
    spec: &PreviewSpec,
    jaco: &JacoDraft,
    report: &mut ProblemList<'_>,
) {
    let main = find_main(document).map(|route| route.domain.clone()).unwrap_or_default();
    let mut domains: BTreeMap<String, String> = BTreeMap::new();
    for route in &document.routes {
        if !domains.contains_key(&route.domain) {
            let new = choose_domain(&route.domain, &main, spec, jaco.previews.domain.as_deref());
            report.within("the preview's domain", |report| {
                place::domain(&YamlNode::text(Mark::default(), &new), report)
            });
            domains.insert(route.domain.clone(), new);
        }
    }
    let mut originals = BTreeMap::new();
    if let Some((old, new)) =
        domains.iter().find(|(old, new)| originals.insert(*new, *old).is_some())
    {
        report.error_hint(
            Mark::default(),
            format!("{old} and another domain would both become {new}"),
            "remove `previews.domain` from jaco.yaml",
        );
    }
    if let (Some(local), None) = (domains.get(""), &jaco.previews.domain) {
        let hint = "set `previews.domain` in jaco.yaml".to_owned();
        report.warn(
            Mark::default(),
            format!("the route for every domain becomes {local}, which only the nodes can resolve"),
            Some(hint),
        );
    }
    for route in &mut document.routes {
        route.domain = domains[&route.domain].clone();
        let parent = route.domain.split_once('.').map(|(_, parent)| parent);
        route.tls = match (&route.tls, &jaco.previews.tls) {
            _ if route.options.passthrough.is_some() => TlsMode::Off,
            (_, Some(tls)) => tls.clone(),
            (TlsMode::Imported(name), None) if name.strip_prefix("*.") != parent => {
                if jaco.acme_off { TlsMode::Off } else { TlsMode::Auto }
            }
            (tls, None) => tls.clone(),
        };
        if let Some(redirect) = &mut route.options.redirect_to
            && let Some(host) = redirect.url.split(['/', ':', '?', '#']).nth(3)
            && let Some(new) = domains.get(&host.to_ascii_lowercase())
        {
            redirect.url = redirect.url.replacen(&format!("//{host}"), &format!("//{new}"), 1);
        }
    }
}

/// Returns the preview's counterpart of a domain. Below a `parent`, each is a single label, so that one wildcard covers them.
fn choose_domain(
    domain: &str,
    main: &str,
    PreviewSpec { name, deployment, .. }: &PreviewSpec,
    parent: Option<&str>,
) -> String {
    if let Some(rest) = domain.strip_prefix("*.") {
        let own = parent
            .map_or_else(|| format!("{name}.{rest}"), |parent| format!("{deployment}.{parent}"));
        return format!("*.{own}");
    }
    match parent {
        None if domain.is_empty() => format!("{deployment}.localhost"),
        None => format!("{name}.{domain}"),
        Some(parent) if domain == main => format!("{deployment}.{parent}"),
        Some(parent) => {
            let own = domain.strip_suffix(&format!(".{main}")).unwrap_or(domain);
            format!(
                "{deployment}-{}.{parent}",
                if own.is_empty() { "default" } else { own }.replace('.', "-")
            )
        }
    }
}
