//! Gives a preview its own domains, and tells its application about them.

use std::collections::{BTreeMap, BTreeSet};

use jaco_model::model::{DeploymentDefinition, Password, PreviewSpec, RouteDefinition, TlsMode};

use crate::{
    jaco::JacoDraft,
    report::{Mark, ProblemList},
    route::place,
    yaml::YamlNode,
};

/// The top-level domains for which public CAs issue no certificates.
const PRIVATE_SUFFIXES: [&str; 7] =
    ["internal", "local", "localhost", "lan", "home", "corp", "arpa"];

/// Returns the route of the application itself: the first one for a whole domain that does not
/// redirect.
fn find_main(document: &DeploymentDefinition) -> Option<&RouteDefinition<Password>> {
    document.routes.iter().min_by_key(|route| {
        (route.options.redirect_to.is_some(), route.domain.starts_with('*'), route.path != "/")
    })
}

/// Returns the variables of an isolated preview: `JACO_PREVIEW` and, if it has routes, `JACO_URL`,
/// `JACO_DOMAIN` and `JACO_URL_<SERVICE>`.
#[must_use]
pub fn list_preview_variables(
    document: &DeploymentDefinition,
    spec: &PreviewSpec,
) -> BTreeMap<String, String> {
    let mut variables = BTreeMap::from([("JACO_PREVIEW".to_owned(), spec.name.clone())]);

    if let Some(main) = find_main(document) {
        variables.insert("JACO_URL".to_owned(), main.url());
        variables.insert("JACO_DOMAIN".to_owned(), main.domain.clone());
    }

    // A service's first route is its URL.
    for route in document.routes.iter().filter(|route| route.options.redirect_to.is_none()) {
        let service = route.service.as_str().to_ascii_uppercase().replace(['-', '.'], "_");
        variables.entry(format!("JACO_URL_{service}")).or_insert_with(|| route.url());
    }
    variables
}

/// Returns whether [`list_preview_variables`] may set a variable.
pub(crate) fn is_preview_variable(name: &str) -> bool {
    matches!(name, "JACO_PREVIEW" | "JACO_URL" | "JACO_DOMAIN") || name.starts_with("JACO_URL_")
}

/// Moves the routes, and the URLs by which they refer to each other, to the preview's domains.
pub(super) fn rename(
    document: &mut DeploymentDefinition,
    spec: &PreviewSpec,
    jaco: &JacoDraft,
    report: &mut ProblemList<'_>,
) {
    let domains = choose_domains(document, spec, jaco, report);
    check_domains(&domains, jaco, report);

    for route in &mut document.routes {
        route.domain = domains[&route.domain].clone();
        let inherited = choose_tls(route, jaco);
        route.tls = drop_unobtainable_tls(route, inherited, jaco, report);

        let options = &mut route.options;
        let redirect = options.redirect_to.iter_mut().map(|redirect| &mut redirect.url);
        let origins = options.cors.iter_mut().flat_map(|cors| &mut cors.origins);
        for url in redirect.chain(&mut options.login_url).chain(origins) {
            rename_host(url, &domains);
        }
    }
}

/// Replaces the host of a URL if it is one of the `domains`. A path has no host.
fn rename_host(url: &mut String, domains: &BTreeMap<String, String>) {
    if !url.starts_with('/')
        && let Some(host) = url.split(['/', ':', '?', '#']).nth(3)
        && let Some(new) = domains.get(&host.to_ascii_lowercase())
    {
        *url = url.replacen(&format!("//{host}"), &format!("//{new}"), 1);
    }
}

/// Maps each domain of the routes to the preview's, and reports those that are not valid.
fn choose_domains(
    document: &DeploymentDefinition,
    spec: &PreviewSpec,
    jaco: &JacoDraft,
    report: &mut ProblemList<'_>,
) -> BTreeMap<String, String> {
    let main = find_main(document).map_or("", |route| route.domain.as_str());

    let mut domains = BTreeMap::new();
    for route in &document.routes {
        if domains.contains_key(&route.domain) {
            continue;
        }
        let new = choose_domain(&route.domain, main, spec, jaco.previews.domain.as_deref());
        report.within("the preview's domain", |report| {
            place::domain(&YamlNode::text(Mark::default(), &new), report)
        });
        domains.insert(route.domain.clone(), new);
    }
    domains
}

fn check_domains(
    domains: &BTreeMap<String, String>,
    jaco: &JacoDraft,
    report: &mut ProblemList<'_>,
) {
    let mut taken = BTreeSet::new();
    for (old, new) in domains {
        if !taken.insert(new) {
            report.error_hint(
                Mark::default(),
                format!("{old} and another domain would both become {new}"),
                "remove `previews.domain` from jaco.yaml",
            );
            break;
        }
    }

    if jaco.previews.domain.is_none()
        && let Some(local) = domains.get("")
    {
        let hint = "set `previews.domain` in jaco.yaml".to_owned();
        report.warn_in_general(
            format!("the route for every domain becomes {local}, which only the nodes can resolve"),
            Some(hint),
        );
    }
}

/// Turns TLS off for a domain that has lost its imported certificate, and gets none from a public CA.
fn drop_unobtainable_tls(
    route: &RouteDefinition<Password>,
    chosen: TlsMode,
    jaco: &JacoDraft,
    report: &mut ProblemList<'_>,
) -> TlsMode {
    let suffix = route.domain.rsplit('.').next().unwrap_or_default();
    let has_lost_certificate = matches!(route.tls, TlsMode::Imported(_))
        && chosen == TlsMode::Auto
        && jaco.previews.tls.is_none();
    if !has_lost_certificate || !PRIVATE_SUFFIXES.contains(&suffix) {
        return chosen;
    }

    let message = format!("{} has no certificate, and is served over HTTP", route.domain);
    let hint =
        "set `previews.tls` in jaco.yaml to a wildcard certificate, or to `auto` for your own CA";
    report.warn_in_general(message, Some(hint.to_owned()));
    TlsMode::Off
}

/// Returns the TLS mode of a route that has the preview's domain already.
fn choose_tls(route: &RouteDefinition<Password>, jaco: &JacoDraft) -> TlsMode {
    if route.options.passthrough.is_some() {
        return TlsMode::Off;
    }
    if let Some(tls) = &jaco.previews.tls {
        return tls.clone();
    }

    // An imported certificate covers the new domain only if it is the wildcard of its parent.
    let parent = route.domain.split_once('.').map(|(_, parent)| parent);
    match &route.tls {
        TlsMode::Imported(name) if name.strip_prefix("*.") != parent => {
            if jaco.acme_off {
                TlsMode::Off
            } else {
                TlsMode::Auto
            }
        }
        tls => tls.clone(),
    }
}

/// Returns the preview's counterpart of a domain. Below a `parent`, each is a single label, so that
/// one wildcard covers them.
fn choose_domain(
    domain: &str,
    main: &str,
    PreviewSpec { name, deployment, .. }: &PreviewSpec,
    parent: Option<&str>,
) -> String {
    if let Some(rest) = domain.strip_prefix("*.") {
        return match parent {
            Some(parent) => format!("*.{deployment}.{parent}"),
            None => format!("*.{name}.{rest}"),
        };
    }

    match parent {
        None if domain.is_empty() => format!("{deployment}.localhost"),
        None => format!("{name}.{domain}"),
        Some(parent) if domain == main => format!("{deployment}.{parent}"),
        Some(parent) => {
            let own = domain.strip_suffix(&format!(".{main}")).unwrap_or(domain);
            let label = if own.is_empty() { "default".to_owned() } else { own.replace('.', "-") };
            format!("{deployment}-{label}.{parent}")
        }
    }
}
