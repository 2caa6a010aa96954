//! Collects the routers, services and middlewares of all services of a compose file.

use std::collections::{BTreeMap, BTreeSet};

use jaco_model::model::ServiceName;

use super::{
    containers::{ContainerReading, LabelledContainer},
    objects::{ObjectOrigin, ObjectTable, TraefikObject},
    options::Refusal,
    proxy::{ProxyConfig, is_traefik},
};
use crate::{compose::ComposeDraft, jaco::JacoDraft};

/// The labels of a compose file, as a Traefik reads them.
pub(super) struct LabelSet<'a> {
    pub(super) containers: BTreeMap<&'a ServiceName, LabelledContainer<'a>>,
    pub(super) objects: ObjectTable,
    /// The services whose labels Traefik uses.
    pub(super) exposed: BTreeSet<&'a ServiceName>,
    /// The services whose labels cannot be used, with the reason.
    pub(super) invalid: BTreeMap<&'a ServiceName, Refusal>,
}

impl<'a> LabelSet<'a> {
    pub(super) fn read(
        jaco: &'a JacoDraft,
        compose: &'a ComposeDraft,
        proxy: &ProxyConfig,
    ) -> Self {
        let settings = &proxy.settings;

        // The labels of a preview mean what they mean in its deployment.
        let original = compose.preview.as_ref().map(|preview| &preview.spec.of);
        let project = original.or(jaco.deployment.as_ref()).map_or("", |name| name.as_str());

        let named = jaco.list_named_services();
        let mut containers = BTreeMap::new();
        for (name, draft) in &compose.services {
            // Traefik's own labels may define guards, even if a profile keeps it from running.
            if draft.profiles.is_empty() || named.contains(name.as_str()) || is_traefik(draft) {
                containers.insert(name, LabelledContainer::new(name, draft, project, settings));
            }
        }

        // Only Swarm's labels can be `@swarm`, but Traefik 2 calls them `@docker` too.
        let has_swarm_labels =
            containers.values().any(|container| !container.draft.deploy.labels.is_empty());
        let suffix = settings.provider_suffix.or((!has_swarm_labels).then_some("docker"));
        let mut objects = ObjectTable::new(suffix);
        objects.extend(proxy.objects.clone());
        let mut exposed = BTreeSet::new();
        let mut invalid = BTreeMap::new();
        let others_opt_in = containers.values().any(LabelledContainer::opts_in);
        for (name, container) in &containers {
            match container.read(settings, others_opt_in) {
                Ok(ContainerReading::Unlabelled | ContainerReading::Hidden) => {}
                Ok(ContainerReading::Exposed(own)) => {
                    objects.extend(own);
                    exposed.insert(*name);
                }
                Err(reason) => drop(invalid.insert(*name, reason)),
            }
        }

        // Routes in jaco.yaml replace the routers of their service. Others may use its middlewares.
        let routed = jaco.list_routed_services();
        exposed.retain(|name| !routed.contains(name.as_str()));
        invalid.retain(|name, _| !routed.contains(name.as_str()));
        Self { containers, objects, exposed, invalid }
    }

    /// Lists the routers that jaco.yaml does not replace.
    pub(super) fn list_routers(&self) -> impl Iterator<Item = &TraefikObject> {
        self.objects.list_routers().filter(|router| match &router.origin {
            ObjectOrigin::Labels(owner) => self.exposed.contains(owner),
            ObjectOrigin::File(_) | ObjectOrigin::Setting => true,
        })
    }
}
