//! Warns about Traefik's labels in a manifest that neither translates them nor runs Traefik.

use super::{
    containers::has_labels,
    label_set::LabelSet,
    messages::LabelReport,
    priority::Candidate,
    proxy::{ProxyConfig, is_traefik},
    router::Translator,
};
use crate::{compose::ComposeDraft, jaco::JacoDraft, report::cut};

/// Warns about routers that nothing serves, and shows the route of the first one.
pub(super) fn warn_unused(
    jaco: &JacoDraft,
    compose: &ComposeDraft,
    messages: &mut LabelReport<'_, '_>,
) {
    if !compose.services.values().any(has_labels) {
        return;
    }
    let Ok(proxy) = ProxyConfig::from_setting(None) else { return };
    let labels = LabelSet::read(jaco, compose, &proxy);
    let translator = Translator::new(&proxy, &labels.objects, &labels.containers);
    let routers: Vec<_> =
        labels.list_routers().filter(|router| !translator.is_irrelevant(router)).collect();

    let first = routers.first().and_then(|router| translator.translate(router).ok());
    let example = first.iter().flatten().find_map(describe_example);

    let owners = routers.iter().filter_map(|router| router.origin.owner());
    for owner in owners.chain(labels.invalid.keys().copied()) {
        if !is_traefik(labels.containers[owner].draft) {
            messages.warn_about_unused(owner, example.as_deref());
        }
    }
}

/// Shows a candidate as a route of jaco.yaml, if it is a whole one.
fn describe_example(candidate: &Candidate<'_>) -> Option<String> {
    let keys = &candidate.entry()?.keys;
    let domain = cut(candidate.matcher.host.as_deref()?);
    let service = cut(keys["service"].as_str()?);
    Some(format!("{{domain: {domain}, service: {service}, port: {}}}", keys["port"].as_u64()?))
}
